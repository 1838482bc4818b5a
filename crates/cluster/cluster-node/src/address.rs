//! Addresses at which other nodes reach this one.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{SockaddrIn6, SockaddrStorage};
use swim::Discovery;

use super::{MembershipError, NodeContext};
use swim::own_address;

/// The port of managers, as in Swarm.
pub(super) const PORT: u16 = 2377;

/// Addresses in a request to create or to join a cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestedAddresses {
    /// Underlay address, and port of the node's manager.
    pub advertise: Option<(IpAddr, Option<u16>)>,
    /// Address at which the node's manager listens.
    pub listen: Option<(IpAddr, Option<u16>)>,
}

/// Addresses of the node's manager.
#[derive(Clone, Copy, Debug)]
pub(super) struct Addresses {
    pub(super) advertise: SocketAddr,
    pub(super) listen: SocketAddr,
}

/// Parses an address with an optional port: `192.0.2.1`, `[2001:db8::1]:2377`, or that of an interface, as in
/// `eth0:2377`.
///
/// # Errors
/// When the text is neither an address nor an interface with one address that other nodes can reach.
pub fn parse_address(text: &str) -> Result<(IpAddr, Option<u16>), BadAddress> {
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Ok((address.ip(), Some(address.port())));
    }
    if let Ok(address) = text.parse() {
        return Ok((address, None));
    }
    let (name, port) = match text.rsplit_once(':') {
        Some((name, port)) => (name, port.parse().ok()),
        None => (text, None),
    };
    let name = name.to_owned();
    let all = getifaddrs().map_err(|error| BadAddress::Host(error.into()))?;
    let mut of_interface = all.filter(|it| it.interface_name == name).peekable();
    if of_interface.peek().is_none() {
        return Err(BadAddress::Unknown(text.to_owned()));
    }
    let found: Vec<_> = of_interface
        .filter_map(|it| address(&it.address?))
        .collect();
    let (v4, v6): (Vec<_>, Vec<_>) = found.into_iter().partition(IpAddr::is_ipv4);
    let candidates = if v4.is_empty() { v6 } else { v4 };
    match candidates.as_slice() {
        [] => Err(BadAddress::None(name)),
        [only] => Ok((*only, port)),
        _ => Err(BadAddress::Several(name, candidates)),
    }
}

/// An unusable address.
#[derive(Debug, thiserror::Error)]
pub enum BadAddress {
    /// It is neither an address nor an interface.
    #[error("{0} is neither an IP address nor an interface of this host")]
    Unknown(String),
    /// The interface has no address that other nodes can reach.
    #[error("interface {0} has no usable IPv4 or IPv6 address")]
    None(String),
    /// The user has to choose one of the interface's addresses.
    #[error("interface {0} has more than one address: {1:?}")]
    Several(String, Vec<IpAddr>),
    /// The interfaces of the host cannot be read.
    #[error("the interfaces of this host")]
    Host(#[source] io::Error),
}

/// The address, unless it is link-local.
fn address(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
    let v6 = address.as_sockaddr_in6().map(SockaddrIn6::ip);
    let v6 = v6.filter(|it| !it.is_unicast_link_local());
    v4.or(v6.map(IpAddr::from))
}

impl Addresses {
    /// Chooses by the request, the node's settings, the listening address, and the route to `peer`, in this order.
    pub(super) async fn choose(
        context: &NodeContext,
        requested: RequestedAddresses,
        peer: Option<&str>,
    ) -> Result<Self, MembershipError> {
        let (address, port) = match requested.advertise {
            Some((address, port)) => (Some(address), port),
            None => {
                let listen = requested.listen.map(|(address, _)| address);
                let listen = listen.filter(|it| !it.is_unspecified());
                (context.managed.address.or(listen), None)
            }
        };
        let address = match address {
            // Docker's users give 127.0.0.1 for a cluster of one node. Its tasks need an address of this machine all the same.
            Some(address) if !address.is_loopback() => address,
            _ => {
                let peer = peer.and_then(|it| it.parse().ok()).into_iter();
                let found = own_address(&Discovery::Static(peer.collect())).await;
                found.map_err(|_| MembershipError::NoAddress)?
            }
        };
        if address.is_unspecified() {
            return Err(MembershipError::ZeroAddress);
        }
        let any: IpAddr = match address {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let listen = requested.listen;
        let listen = listen.map(|(address, port)| SocketAddr::new(address, port.unwrap_or(PORT)));
        let port = port.unwrap_or_else(|| listen.map_or(PORT, |it| it.port()));
        Ok(Self {
            advertise: SocketAddr::new(address, port),
            listen: listen.unwrap_or(SocketAddr::new(any, port)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_given_as_such_or_by_its_interface() {
        let read = |text| parse_address(text).unwrap();
        let loopback = IpAddr::from(Ipv4Addr::LOCALHOST);
        assert_eq!(read("127.0.0.1"), (loopback, None));
        assert_eq!(read("127.0.0.1:7"), (loopback, Some(7)));
        assert_eq!(read("lo:7"), (loopback, Some(7)));
        assert_eq!(read("[::1]:7"), (Ipv6Addr::LOCALHOST.into(), Some(7)));
        let refusal = parse_address("nowhere").unwrap_err().to_string();
        assert!(refusal.contains("neither an IP address nor an interface"));
    }
}
