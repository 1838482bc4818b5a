//! Detects the address of this node by its routes.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use crate::discovery::{Discovery, resolve};

/// No route has a usable source address.
#[derive(Debug, thiserror::Error)]
#[error("cannot detect this node's address: set --advertise-addr")]
pub struct NoAddress;

/// The address by which this node would reach the first of the others, or the outside if there are none.
///
/// # Errors
/// When no route has a usable source address.
pub async fn own_address(seeds: &Discovery) -> Result<IpAddr, NoAddress> {
    let seeds = match seeds {
        Discovery::Static(seeds) => seeds.as_slice(),
        Discovery::Dns(name) => std::slice::from_ref(name),
        Discovery::Store(store) => &store.servers,
        Discovery::File(_) => &[],
    };
    // One that cannot be resolved is tried again when it is to be joined.
    let found = resolve(seeds, 0).await;
    let mut sources = found.iter().map(|target| source_towards(target.ip()));
    if let Some(address) = sources.find_map(Result::ok) {
        return Ok(address);
    }
    // Of RFC 5737 and RFC 3849: nothing is sent there, only the route is asked for.
    let outside = [
        IpAddr::from(Ipv4Addr::new(192, 0, 2, 1)),
        IpAddr::from(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
    ];
    let found = outside.into_iter().find_map(|it| source_towards(it).ok());
    found.ok_or(NoAddress)
}

fn source_towards(target: IpAddr) -> io::Result<IpAddr> {
    let any: IpAddr = match target {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect((target, 9))?;
    let address = socket.local_addr()?.ip();
    if address.is_loopback() || address.is_unspecified() {
        return Err(io::ErrorKind::AddrNotAvailable.into());
    }
    Ok(address)
}
