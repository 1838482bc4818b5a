//! Choice of the node's ports for a container.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

use api::{ContainerPort, Protocol};
use model::firewall::Firewall;
use model::{BadPort, Port, PortMapping};
use topology::LocalPort;

use super::PlaceError;

/// Ephemeral node ports for containers that specify none, as in Docker.
pub(super) const FREE_PORTS: std::ops::Range<u16> = 32768..60999;

/// Gives each port a number, and the address `default` unless it states one. Other containers have `published`.
pub(super) fn choose(
    wanted: &[ContainerPort],
    default: Option<IpAddr>,
    published: &[&LocalPort],
) -> Result<Vec<ContainerPort>, PlaceError> {
    let others = published
        .iter()
        .map(|it| (it.mapping.port.get(), protocol(it.mapping.protocol)));
    let single = wanted.iter().filter(|it| it.last_port.is_none());
    let single = single.filter_map(|it| Some((it.port?, it.protocol)));
    let mut used: BTreeSet<(u16, Protocol)> = others.chain(single).collect();
    let mut chosen = Vec::new();
    for port in wanted {
        let mut port = port.clone();
        port.address = port.address.or(default);
        let number = match (port.port, port.last_port.take()) {
            (Some(number), None) => first_free(&port, number..=number, &BTreeSet::new()),
            (Some(first), Some(last)) => first_free(&port, first..=last, &used),
            (None, _) => {
                let [low, high, ..] = crate::host::random().to_le_bytes();
                let count = FREE_PORTS.end - FREE_PORTS.start;
                let start = FREE_PORTS.start + u16::from_le_bytes([low, high]) % count;
                let numbers = (start..FREE_PORTS.end).chain(FREE_PORTS.start..start);
                first_free(&port, numbers, &used)
            }
        }?;
        used.insert((number, port.protocol));
        port.port = Some(number);
        chosen.push(port);
    }
    Ok(chosen)
}

fn first_free(
    port: &ContainerPort,
    numbers: impl Iterator<Item = u16>,
    used: &BTreeSet<(u16, Protocol)>,
) -> Result<u16, PlaceError> {
    let mut socket = SocketAddr::new(address(port), port.port.unwrap_or_default());
    for number in numbers {
        socket.set_port(number);
        if used.contains(&(number, port.protocol)) {
            continue;
        }
        match try_bind(socket, port.protocol) {
            Ok(()) => return Ok(number),
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
                return Err(PlaceError::Foreign(socket));
            }
            Err(_) => {}
        }
    }
    Err(PlaceError::Taken(socket))
}

/// Published ports as the data plane has them.
pub(super) fn local(ports: &[ContainerPort]) -> Result<Vec<LocalPort>, BadPort> {
    let port = |it: &ContainerPort| {
        Ok(LocalPort {
            firewall: Firewall::Obey,
            mapping: PortMapping {
                port: Port::try_from(i64::from(it.port.unwrap_or_default()))?,
                target: Port::try_from(i64::from(it.target))?,
                protocol: match it.protocol {
                    Protocol::Tcp => model::Protocol::Tcp,
                    Protocol::Udp => model::Protocol::Udp,
                },
            },
            addresses: it
                .address
                .filter(|it| !it.is_unspecified())
                .into_iter()
                .collect(),
        })
    };
    ports.iter().map(port).collect()
}

const fn protocol(protocol: model::Protocol) -> Protocol {
    match protocol {
        model::Protocol::Tcp => Protocol::Tcp,
        model::Protocol::Udp => Protocol::Udp,
    }
}

fn address(port: &ContainerPort) -> IpAddr {
    port.address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED))
}

/// Whether no process of the host listens there. A published port would take its place.
fn try_bind(address: SocketAddr, protocol: Protocol) -> io::Result<()> {
    match protocol {
        Protocol::Tcp => TcpListener::bind(address).map(drop),
        Protocol::Udp => UdpSocket::bind(address).map(drop),
    }
}
