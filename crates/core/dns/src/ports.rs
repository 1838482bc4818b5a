//! Names of ports for SRV queries, and the ports of a service inside its network.

use model::{EndpointMode, PortMapping, Protocol};
use serde::{Deserialize, Serialize};
use topology::Service;

/// Service names of ports, as IANA registers them. Other ports are found by their number: `_8080._tcp.web`.
const NAMED: &[(&str, u16)] = &[
    ("amqp", 5672),
    ("amqps", 5671),
    ("domain", 53),
    ("ftp", 21),
    ("http", 80),
    ("http-alt", 8080),
    ("https", 443),
    ("imap", 143),
    ("imaps", 993),
    ("kerberos", 88),
    ("ldap", 389),
    ("ldaps", 636),
    ("mqtt", 1883),
    ("ms-sql-s", 1433),
    ("mysql", 3306),
    ("nfs", 2049),
    ("ntp", 123),
    ("pop3s", 995),
    ("postgresql", 5432),
    ("redis", 6379),
    ("sip", 5060),
    ("sips", 5061),
    ("smtp", 25),
    ("ssh", 22),
    ("submission", 587),
    ("syslog", 514),
    ("xmpp-client", 5222),
    ("xmpp-server", 5269),
];

/// A service's port for clients inside its network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Dialled {
    pub(super) protocol: Protocol,
    /// Numbers by which the port is found: the published one and that of the backends.
    numbers: [u16; 2],
    /// The port to connect to.
    pub(super) port: u16,
}

/// The first two labels of an SRV name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    number: u16,
    protocol: Protocol,
}

impl Wanted {
    /// Parses `_http` and `_tcp`; `None` if they cannot name a port.
    pub(super) fn new(port: &[u8], protocol: &[u8]) -> Option<Self> {
        let text = |label| Some(std::str::from_utf8(label).ok()?.to_ascii_lowercase());
        let (port, protocol) = (text(port)?, text(protocol)?);
        let port = port.strip_prefix('_')?;
        let named = NAMED.iter().find(|(name, _)| *name == port);
        Some(Self {
            number: match named {
                Some((_, number)) => *number,
                None => port.parse().ok()?,
            },
            protocol: protocol.strip_prefix('_')?.parse().ok()?,
        })
    }

    pub(super) fn is(self, dialled: &Dialled) -> bool {
        self.protocol == dialled.protocol && dialled.numbers.contains(&self.number)
    }
}

/// Ports of a service's VIPs.
pub(super) fn at_vip(service: &Service) -> Vec<Dialled> {
    let own = service.ports.iter().map(|it| dialled(it, it.port.get()));
    let published = service.published.iter().filter_map(|it| {
        let target = |port: &&PortMapping| {
            (port.target, port.protocol) == (it.mapping.target, it.mapping.protocol)
        };
        // A VIP without ports of its own accepts all, and changes none.
        let port = match service.ports.iter().find(target) {
            Some(port) => port.port,
            None if service.ports.is_empty() => it.mapping.target,
            None => return None,
        };
        Some(dialled(&it.mapping, port.get()))
    });
    let published: Vec<_> = published.collect();
    match service.endpoint_mode {
        EndpointMode::Vip => own.chain(published).collect(),
        EndpointMode::RoundRobin => at_tasks(service),
    }
}

/// Ports of a service's tasks.
pub(super) fn at_tasks(service: &Service) -> Vec<Dialled> {
    let published = service.published.iter().map(|it| &it.mapping);
    let all = service.ports.iter().chain(published);
    all.map(|it| dialled(it, it.target.get())).collect()
}

fn dialled(mapping: &PortMapping, port: u16) -> Dialled {
    Dialled {
        protocol: mapping.protocol,
        numbers: [mapping.port.get(), mapping.target.get()],
        port,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_goes_by_its_name_or_its_number() {
        let http = Wanted::new(b"_HTTP", b"_tcp");
        assert_eq!(http, Wanted::new(b"_80", b"_TCP"));
        assert!(http.is_some());
        assert_ne!(http, Wanted::new(b"_80", b"_udp"));
        for (port, protocol) in [("http", "_tcp"), ("_gopher9", "_tcp"), ("_80", "_sctp")] {
            assert_eq!(Wanted::new(port.as_bytes(), protocol.as_bytes()), None);
        }
    }
}
