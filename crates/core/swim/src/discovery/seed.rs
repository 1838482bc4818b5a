//! Addresses and names of other hosts, and their resolution.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::time::Duration;
use std::{fmt, io};

use tokio::time::timeout;

/// Timeout of a name server: the node starts without seeds whose names do not resolve.
const LOOK_UP: Duration = Duration::from_secs(2);

/// Address of a possible member: `ADDRESS[:PORT]` or `NAME[:PORT]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seed {
    host: String,
    /// `None` for the port on which this node listens.
    port: Option<u16>,
}

/// A text is not a seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a seed is an address or a name, with `:PORT` if it is not the usual one")]
pub struct BadSeed;

impl FromStr for Seed {
    type Err = BadSeed;

    fn from_str(text: &str) -> Result<Self, BadSeed> {
        let seed = |host: &str, port| Self {
            host: host.to_owned(),
            port,
        };
        if let Ok(address) = text.parse::<SocketAddr>() {
            return Ok(seed(&address.ip().to_string(), Some(address.port())));
        }
        let bare = text
            .strip_prefix('[')
            .and_then(|text| text.strip_suffix(']'));
        if let Ok(address) = bare.unwrap_or(text).parse::<IpAddr>() {
            return Ok(seed(&address.to_string(), None));
        }
        let (host, port) = match text.split_once(':') {
            Some((host, port)) => (host, Some(port.parse().map_err(|_| BadSeed)?)),
            None => (text, None),
        };
        let named = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        if host.is_empty() || !host.bytes().all(named) {
            return Err(BadSeed);
        }
        Ok(seed(host, port))
    }
}

impl From<SocketAddr> for Seed {
    fn from(address: SocketAddr) -> Self {
        Self {
            host: address.ip().to_string(),
            port: Some(address.port()),
        }
    }
}

impl Seed {
    /// `HOST:PORT`, with `default` if the seed has no port.
    pub(super) fn with_port(&self, default: u16) -> String {
        let port = self.port.unwrap_or(default);
        match self.host.parse() {
            Ok(address) => SocketAddr::new(address, port).to_string(),
            Err(_) => format!("{}:{port}", self.host),
        }
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => write!(f, "{}:{port}", self.host),
            None => f.write_str(&self.host),
        }
    }
}

/// The addresses of seeds in order, with `port` as the default. A seed that does not resolve within two seconds has
/// none.
pub async fn resolve(seeds: &[Seed], port: u16) -> Vec<SocketAddr> {
    let look_up = |seed: &Seed| {
        let (host, port) = (seed.host.clone(), seed.port.unwrap_or(port));
        async move { Ok(tokio::net::lookup_host((host, port)).await?.collect()) }
    };
    resolve_by(look_up, seeds, LOOK_UP).await
}

async fn resolve_by<L>(
    look_up: impl Fn(&Seed) -> L,
    seeds: &[Seed],
    limit: Duration,
) -> Vec<SocketAddr>
where
    L: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
{
    let look_ups = seeds.iter().map(|seed| timeout(limit, look_up(seed)));
    let look_ups: Vec<_> = look_ups.map(tokio::spawn).collect();
    let mut addresses = Vec::new();
    for (seed, look_up) in seeds.iter().zip(look_ups) {
        let found = look_up.await.expect("a look-up does not panic");
        match found.map_err(io::Error::from).flatten() {
            Ok(found) => addresses.extend(found),
            Err(error) => tracing::debug!(%seed, %error, "resolve a seed"),
        }
    }
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_addresses_or_names_with_or_without_a_port() {
        let read = |text: &str| text.parse::<Seed>().map(|seed| (seed.host, seed.port));
        let is = |host: &str, port| Ok((host.to_owned(), port));
        assert_eq!(read("192.0.2.1"), is("192.0.2.1", None));
        assert_eq!(read("192.0.2.1:80"), is("192.0.2.1", Some(80)));
        assert_eq!(read("2001:db8::1"), is("2001:db8::1", None));
        assert_eq!(read("[2001:db8::1]"), is("2001:db8::1", None));
        assert_eq!(read("[2001:db8::1]:80"), is("2001:db8::1", Some(80)));
        assert_eq!(read("n1.example"), is("n1.example", None));
        assert_eq!(read("n1.example:80"), is("n1.example", Some(80)));
        for text in ["", ":80", "n1:", "n1:x", "n 1", "n1:99999"] {
            assert_eq!(read(text), Err(BadSeed), "{text}");
        }
    }

    #[tokio::test]
    async fn a_name_that_does_not_resolve_delays_no_other() {
        let address = |seed: &Seed| SocketAddr::new(seed.host.parse().unwrap(), 1);
        let look_up = |seed: &Seed| {
            let found = (seed.host != "slow").then(|| Ok(vec![address(seed)]));
            async {
                match found {
                    Some(found) => found,
                    None => std::future::pending().await,
                }
            }
        };
        let seeds = ["192.0.2.2", "slow", "192.0.2.1", "slow"].map(|seed| seed.parse().unwrap());
        let found = resolve_by(look_up, &seeds, Duration::from_millis(20)).await;
        assert_eq!(found, [address(&seeds[0]), address(&seeds[2])]);
    }
}
