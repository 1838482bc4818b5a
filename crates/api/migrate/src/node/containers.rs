//! The things that dockerd's API does not show: the sockets of its containers and of their node, their mounts, and the files of their logs.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io, iter};

use ipnetwork::IpNetwork;
use model::FIRST_EPHEMERAL;
use model::spec::{clean_path, holds_data};
use serde_json::Value;
use walkdir::{DirEntry, WalkDir};

use super::files::crosses_mounts;
use super::{Daemons, blocking};
use crate::engine::Call;
use crate::error::Result;
use crate::objects::{Container, items, text};
use crate::prefixes::prefixes;
use crate::step::{Listener, Sender};

const SELF: &str = "/proc/self";
/// States of include/net/tcp_states.h.
const ESTABLISHED: &str = "01";
const TIME_WAIT: &str = "06";
const CLOSE: &str = "07";
const LISTEN: &str = "0A";

pub(super) async fn listeners(node: &Daemons<'_>) -> Result<Vec<Listener>> {
    let theirs: Vec<Container> = Call::get("/containers/json").to(&node.dockerd).await?;
    let own = node.netd.all_containers().await?;
    let ingress = own.iter().filter_map(|it| it.addresses.get("ingress"));
    let ingress = Vec::from_iter(ingress.flatten().copied());
    blocking("/proc".into(), move |proc| {
        let processes = processes(proc)?;
        let theirs = theirs.iter().filter_map(|it| {
            Some((
                it.name().to_owned(),
                false,
                find(&processes, it)?.to_owned(),
            ))
        });
        let own = own
            .into_iter()
            .filter_map(|it| Some((it.name, true, proc.join(it.pid?.to_string()))));
        let listener = |(task, is_in_netd, process): (String, bool, PathBuf)| {
            let all = sockets(&process, "tcp", LISTEN).into_iter().map(|it| it.0);
            let all = Vec::from_iter(all);
            let ports = |is_meant: &dyn Fn(IpAddr) -> bool| {
                let meant = all.iter().filter(|it| is_meant(it.ip()));
                meant.map(SocketAddr::port).collect()
            };
            let is_reached = |address: IpAddr| {
                if is_in_netd {
                    ingress.contains(&address)
                } else {
                    !address.is_loopback() && !address.is_unspecified()
                }
            };
            let connected = [
                ("tcp", ESTABLISHED),
                ("tcp", TIME_WAIT),
                ("udp", ESTABLISHED),
            ];
            let connected = connected.map(|(protocol, state)| sockets(&process, protocol, state));
            // Clients may be many.
            let outgoing = connected
                .iter()
                .flatten()
                .filter(|it| all.iter().all(|own| own.port() != it.0.port()));
            let unconnected = sockets(&process, "udp", CLOSE).into_iter();
            let unconnected =
                unconnected.filter(|it| !it.0.ip().is_loopback() && it.0.port() < FIRST_EPHEMERAL);
            Listener {
                udp_ports: unconnected.map(|it| it.0.port()).collect(),
                peers: outgoing.map(|it| it.1).collect(),
                task,
                is_in_netd,
                ports: ports(&|it| it.is_unspecified()),
                bound_ports: ports(&is_reached),
                local_ports: ports(&|it| it == Ipv4Addr::LOCALHOST),
            }
        };
        Ok(theirs.chain(own).map(listener).collect())
    })
    .await
}

pub(super) fn senders() -> BTreeSet<Sender> {
    let sender = |(local, peer): (SocketAddr, SocketAddr)| {
        let is_local = peer.ip().is_loopback() || peer.ip() == local.ip();
        Sender { peer, is_local }
    };
    sockets(Path::new(SELF), "udp", ESTABLISHED)
        .into_iter()
        .map(sender)
        .collect()
}

pub(super) fn has_public_ipv6() -> bool {
    let addresses = read(Path::new(SELF).join("net/if_inet6"));
    addresses.lines().any(|it| it.starts_with(['2', '3']))
}

pub(super) fn servers() -> BTreeSet<(u64, String)> {
    let all = [("tcp", LISTEN), ("udp", CLOSE)].map(|(protocol, state)| {
        let ends = sockets(Path::new(SELF), protocol, state)
            .into_iter()
            .map(|it| it.0);
        let public = ends.filter(|it| !it.ip().is_loopback());
        public.map(|it| (it.port().into(), protocol.to_owned()))
    });
    all.into_iter().flatten().collect()
}

/// The two ends of the sockets in one state, in the namespace of a process.
fn sockets(process: &Path, protocol: &str, state: &str) -> Vec<(SocketAddr, SocketAddr)> {
    let tables = ["", "6"].map(|family| read(process.join(format!("net/{protocol}{family}"))));
    let ends = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
        [_, local, remote, found, ..] if found == state => read_end(local).zip(read_end(remote)),
        _ => None,
    };
    tables.concat().lines().filter_map(ends).collect()
}

/// An address as words in the host's order, and a port.
fn read_end(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    let word = |at: usize| {
        Some(
            u32::from_str_radix(address.get(at..at + 8)?, 16)
                .ok()?
                .to_ne_bytes(),
        )
    };
    let bytes = (0..address.len())
        .step_by(8)
        .map(word)
        .collect::<Option<Vec<_>>>()?
        .concat();
    let address = <[u8; 4]>::try_from(&bytes[..])
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from));
    Some(SocketAddr::new(
        address.ok()?.to_canonical(),
        u16::from_str_radix(port, 16).ok()?,
    ))
}

/// Processes end, and a kernel without IPv6 lacks its files.
fn read(path: PathBuf) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// The directory of each process, with its control groups: dockerd's numbers of processes may be those of another namespace.
fn processes(proc: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let all = fs::read_dir(proc)?.flatten().map(|it| it.path());
    Ok(all.map(|it| (read(it.join("cgroup")), it)).collect())
}

/// The oldest process of a container. Others may end at any time, and numbers wrap around.
fn find<'a>(processes: &'a [(String, PathBuf)], container: &Container) -> Option<&'a Path> {
    /// In `proc_pid_stat(5)`, counted from the end of the name.
    const START_TIME: usize = 19;
    let own = processes.iter().filter(|it| it.0.contains(&container.id));
    let timed = own.filter_map(|(_, process)| {
        let stat = read(process.join("stat"));
        let start = stat
            .rsplit_once(')')?
            .1
            .split_whitespace()
            .nth(START_TIME)?;
        Some((start.parse::<u64>().ok()?, process.as_path()))
    });
    Some(timed.min()?.1)
}

/// The published ports at which dockerd's proxy passes IPv6 clients on to a server without IPv6.
pub(super) fn proxied_ports(proc: &Path, container: &Container) -> io::Result<Vec<u64>> {
    let has_global_address = read(proc.join("self/net/if_inet6"))
        .lines()
        .any(|it| it.split_whitespace().nth(3) == Some("00"));
    let processes = processes(proc)?;
    let Some(process) = find(&processes, container).filter(|_| has_global_address) else {
        return Ok(Vec::new());
    };
    let is_bound = |port: &Value, family: &str| {
        let table = read(process.join(format!("net/{}{family}", text(&port["Type"]))));
        table.contains(&format!(
            "00000000:{:04X} 0000",
            port["PrivatePort"].as_u64().unwrap_or(0)
        ))
    };
    let proxied = items(&container.ports)
        .iter()
        .filter(|it| it["IP"] == "::" && is_bound(it, "") && !is_bound(it, "6"));
    Ok(proxied.filter_map(|it| it["PublicPort"].as_u64()).collect())
}

/// dockerd orders mounts before it follows the image's symbolic links, so one may end up below another. netd would show that one.
pub(super) fn covered_mounts(proc: &Path, container: &Container) -> io::Result<BTreeSet<String>> {
    let table = find(&processes(proc)?, container).map(|it| read(it.join("mountinfo")));
    let mounts = container.visible_mounts();
    let kept = mounts.filter(|it| holds_data(&clean_path(&it.destination)));
    // dockerd's list has no sources of unnamed volumes.
    let sources = Vec::from_iter(kept.map(|it| match &*it.source {
        "" => format!("/{}/_data", it.name),
        source => source.to_owned(),
    }));
    Ok(covered(&table.unwrap_or_default(), &sources))
}

/// The points of the mounts of `sources` that are out of sight, by a table of `proc_pid_mountinfo(5)`.
fn covered(table: &str, sources: &[String]) -> BTreeSet<String> {
    struct Entry<'a> {
        id: &'a str,
        parent: &'a str,
        root: &'a str,
        point: &'a str,
    }
    let all = Vec::from_iter(table.lines().filter_map(|line| {
        let [id, parent, _, root, point, ..] = Vec::from_iter(line.split(' '))[..] else {
            return None;
        };
        Some(Entry {
            id,
            parent,
            root,
            point,
        })
    }));
    // A root is relative to its file system.
    let is_stated = |entry: &&Entry<'_>| {
        let end = || entry.root.rsplit('/').take(2);
        let is_source = |it: &String| it.ends_with(entry.root) || it.rsplit('/').take(2).eq(end());
        entry.root != "/" && sources.iter().any(is_source)
    };
    let is_covered = |inner: &&Entry<'_>| {
        let chain = iter::successors(Some(*inner), |it| {
            all.iter().find(|above| above.id == it.parent)
        });
        let below = Vec::from_iter(chain.take(all.len()).map(|it| it.id));
        all.iter()
            .any(|it| Path::new(inner.point).starts_with(it.point) && !below.contains(&it.id))
    };
    let hidden = all.iter().filter(is_stated).filter(is_covered);
    hidden.map(|it| it.point.to_owned()).collect()
}

/// The prefixes in the files of settings near the top of a container's mounts, by their paths.
pub(super) fn stated_prefixes(container: &Container) -> Vec<(PathBuf, Vec<IpNetwork>)> {
    const ENDINGS: [&str; 9] = [
        "", "cfg", "cnf", "conf", "ini", "json", "toml", "yaml", "yml",
    ];
    const MAX_BYTES: u64 = 256 << 10;
    const MAX_ENTRIES: usize = 2000;
    let entries = container.mounts.iter().flat_map(|mount| {
        let walk = WalkDir::new(&mount.source)
            .max_depth(2)
            .same_file_system(true);
        walk.into_iter().flatten().take(MAX_ENTRIES)
    });
    let is_settings = |it: &DirEntry| {
        let ending = it.path().extension().unwrap_or_default();
        (it.depth() == 0 || ENDINGS.iter().any(|it| ending == *it))
            && fs::metadata(it.path())
                .is_ok_and(|it| it.is_file() && (1..MAX_BYTES).contains(&it.len()))
    };
    let stated = entries.filter(is_settings).map(|it| {
        let mut found = prefixes(&read(it.path().to_owned()));
        found.retain(|it| it.prefix() < 32);
        (it.into_path(), found)
    });
    stated
        .filter(|it| !it.1.is_empty() && it.0.to_str().is_some())
        .collect()
}

/// Links the logs of containers into a directory of dockerd's that outlives them. Returns that, if they have any.
pub(super) async fn keep_logs(
    node: &Daemons<'_>,
    containers: Vec<Container>,
) -> Result<Option<PathBuf>> {
    let info: Value = Call::get("/info").to(&node.dockerd).await?;
    blocking(text(&info["DockerRootDir"]).into(), move |root| {
        let (kept, mut has_logs) = (root.join("moved-logs"), false);
        for it in &containers {
            has_logs |= link_logs(&root.join("containers").join(&it.id), &kept.join(it.name()))?;
        }
        Ok(has_logs.then_some(kept))
    })
    .await
}

fn link_logs(from: &Path, to: &Path) -> io::Result<bool> {
    let entries = [from, &from.join("local-logs")]
        .map(fs::read_dir)
        .into_iter()
        .flatten()
        .flatten()
        .flatten();
    for entry in entries.filter(|it| it.file_name().to_string_lossy().contains(".log")) {
        fs::create_dir_all(to)?;
        let kept = to.join(entry.file_name());
        // A copy from before is shorter.
        let place = |it: &Path| fs::metadata(it).map(|it| (it.dev(), it.ino()));
        let is_copy = place(&kept).is_ok_and(|it| place(&entry.path()).is_ok_and(|own| own != it));
        if is_copy && crosses_mounts(from, to) {
            fs::remove_file(&kept)?;
        }
        match fs::hard_link(entry.path(), &kept) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                fs::copy(entry.path(), kept)?;
            }
            Err(error)
                if [io::ErrorKind::AlreadyExists, io::ErrorKind::NotFound]
                    .contains(&error.kind()) => {}
            other => other?,
        }
    }
    Ok(to.exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_are_read_from_mounted_settings_but_not_from_logs() {
        let place = tempfile::tempdir().unwrap();
        for name in ["nginx.conf", "access.log"] {
            fs::write(place.path().join(name), "allow 10.0.0.0/8; allow 10.1.2.3").unwrap();
        }
        let container = serde_json::json!({"Mounts": [{"Source": place.path()}]});
        assert_eq!(
            stated_prefixes(&serde_json::from_value(container).unwrap()),
            [(
                place.path().join("nginx.conf"),
                vec!["10.0.0.0/8".parse().unwrap()]
            )]
        );
    }

    #[test]
    fn a_container_is_read_through_its_oldest_process() {
        let proc = tempfile::tempdir().unwrap();
        let process = |number: &str, start: Option<u64>| {
            let path = proc.path().join(number);
            fs::create_dir(&path).unwrap();
            if let Some(start) = start {
                let stat = format!("{number} (a) b) S {}{start} 0", "0 ".repeat(18));
                fs::write(path.join("stat"), stat).unwrap();
            }
            ("0::/docker/abc".to_owned(), path)
        };
        let all = [
            process("300", None),
            process("301", Some(900)),
            process("32000", Some(80)),
        ];
        let container = Container {
            id: "abc".to_owned(),
            ..Container::default()
        };
        assert_eq!(find(&all, &container), Some(&*all[2].1));
    }

    #[test]
    fn a_mount_is_covered_by_one_at_or_above_its_point_on_which_it_does_not_stand() {
        let table = "\
            1 0 0:1 / / rw\n\
            2 1 8:1 /volumes/a/_data /same rw\n\
            3 2 8:1 /volumes/b/_data /same rw\n\
            4 1 8:1 /srv/inner /data/inner rw\n\
            5 1 8:1 /volumes/c/_data /data rw\n\
            6 5 8:1 /volumes/d/_data /data/nested rw\n";
        let volumes = ["a", "b", "c", "d"].map(|it| format!("/docker/volumes/{it}/_data"));
        let sources = Vec::from_iter(volumes.into_iter().chain(["/srv/inner".to_owned()]));
        assert_eq!(
            Vec::from_iter(covered(table, &sources)),
            ["/data/inner", "/same"]
        );
    }
}
