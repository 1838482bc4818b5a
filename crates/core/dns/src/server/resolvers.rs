//! Upstream resolvers of the node.

use std::fs;
use std::net::{IpAddr, SocketAddr, SocketAddrV6, UdpSocket};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

use dataplane::RESOLVER_ADDRESS;
use rustix::net::netdevice::name_to_index;

/// Default DNS port.
const PORT: u16 = 53;
/// How long a look at the file is good for.
const GLANCE: Duration = Duration::from_secs(1);

/// A parsed resolv.conf(5).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Resolvers {
    /// In the order in which they are to be asked.
    pub(super) servers: Vec<SocketAddr>,
    /// Domains in which a name of one label may be, too.
    pub(super) search: Vec<String>,
}

/// The node's own resolv.conf, followed.
#[derive(Debug)]
pub(super) struct Source {
    file: PathBuf,
    /// Servers configured by the operator; they override the file.
    chosen: Vec<SocketAddr>,
    said: Rc<Resolvers>,
    looked_at: Option<Instant>,
    /// Changes when the file is written or replaced.
    version: Option<(u64, i64, i64)>,
}

impl Source {
    pub(super) fn new(file: PathBuf, chosen: &[SocketAddr]) -> Self {
        Self {
            file,
            chosen: chosen.to_vec(),
            said: Rc::default(),
            looked_at: None,
            version: None,
        }
    }

    /// The resolvers as of now.
    pub(super) fn at(&mut self, now: Instant) -> Rc<Resolvers> {
        let is_fresh = |at: Instant| now.saturating_duration_since(at) < GLANCE;
        if self.looked_at.is_some_and(is_fresh) {
            return Rc::clone(&self.said);
        }
        let metadata = fs::metadata(&self.file).ok();
        let version = metadata.map(|it| (it.ino(), it.mtime(), it.mtime_nsec()));
        if self.looked_at.is_none() || self.version != version {
            let mut said = parse(&fs::read_to_string(&self.file).unwrap_or_default());
            if !self.chosen.is_empty() {
                said.servers.clone_from(&self.chosen);
            }
            // That one is us.
            let is_other = |it: &SocketAddr| it.ip().to_canonical() != IpAddr::V4(RESOLVER_ADDRESS);
            said.servers.retain(is_other);
            self.said = Rc::new(said);
        }
        self.looked_at = Some(now);
        self.version = version;
        Rc::clone(&self.said)
    }
}

fn parse(text: &str) -> Resolvers {
    let mut said = Resolvers::default();
    for line in text.lines() {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        match words[..] {
            ["nameserver", address, ..] => said.servers.extend(server(address)),
            // The last one counts.
            ["search" | "domain", ref domains @ ..] => {
                let domains = domains.iter().map(|it| it.trim_matches('.'));
                let domains = domains.filter(|it| !it.is_empty());
                said.search = domains.map(ToOwned::to_owned).collect();
            }
            _ => {}
        }
    }
    said
}

/// Reads an address, perhaps one that is of an interface: `fe80::1%eth0`.
fn server(address: &str) -> Option<SocketAddr> {
    let Some((address, interface)) = address.split_once('%') else {
        return Some(SocketAddr::new(address.parse().ok()?, PORT));
    };
    let index = interface.parse().ok().or_else(|| {
        let socket = UdpSocket::bind("[::]:0").ok()?;
        name_to_index(socket, interface).ok()
    });
    let address = SocketAddrV6::new(address.parse().ok()?, PORT, 0, index?);
    Some(address.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# comment\n\
                        domain gone.example\n\
                        nameserver 192.0.2.53\n\
                        nameserver 127.0.0.11\n\
                        nameserver ::ffff:127.0.0.11\n\
                        nameserver fe80::1%lo trailing\n\
                        nameserver nonsense\n\
                        search corp.example. . lab.example\n\
                        options ndots:3\n";

    fn addresses(said: &Resolvers) -> Vec<String> {
        said.servers.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn the_file_is_read_again_when_it_changes() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("resolv.conf");
        fs::write(&file, TEXT).unwrap();
        let (mut source, start) = (Source::new(file.clone(), &[]), Instant::now());
        let said = source.at(start);
        assert_eq!(addresses(&said), ["192.0.2.53:53", "[fe80::1%1]:53"]);
        assert_eq!(said.search, ["corp.example", "lab.example"]);
        fs::write(&file, "nameserver 2001:db8::53\n").unwrap();
        assert_eq!(source.at(start), said, "one look is good for a while");
        let said = source.at(start + GLANCE);
        assert_eq!(addresses(&said), ["[2001:db8::53]:53"]);
        fs::remove_file(&file).unwrap();
        assert_eq!(*source.at(start + 2 * GLANCE), Resolvers::default());
    }

    #[test]
    fn servers_that_were_chosen_count_whatever_the_file_says() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("resolv.conf");
        fs::write(&file, TEXT).unwrap();
        let chosen = [
            "192.0.2.1:5353".parse().unwrap(),
            "127.0.0.11:53".parse().unwrap(),
        ];
        let said = Source::new(file, &chosen).at(Instant::now());
        assert_eq!(said.servers, chosen[..1]);
        assert_eq!(said.search, ["corp.example", "lab.example"]);
    }
}
