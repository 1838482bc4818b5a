//! Checks that the ports of a cluster are free before the node enters it. The manager opens its own port at once, but
//! gossip and VXLAN start later, and could only report the conflict.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use model::{Port, Protocol};
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{setsockopt, sockopt::TcpMaxSeg};
use tokio::net::{TcpListener, UdpSocket};
use tokio::time::sleep;

use super::{MembershipError, NodeContext};

/// Sockets of a membership that has just ended may still be closing.
pub(super) const ATTEMPTS: u32 = 10;
pub(super) const PAUSE: Duration = Duration::from_millis(100);

/// Opens a listener for other nodes. Its connections pass a path of 1,280 bytes on which ICMP is filtered.
pub(crate) async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(address).await?;
    setsockopt(&listener, TcpMaxSeg, &model::CONTROL_SEGMENT)?;
    Ok(listener)
}

/// Checks the port of gossip at the node's address, and that of VXLAN if it is known.
pub(super) async fn check(
    context: &NodeContext,
    address: IpAddr,
    data_path: Option<Port>,
) -> Result<(), MembershipError> {
    if context.gossip.borrow().is_none() {
        for protocol in [Protocol::Udp, Protocol::Tcp] {
            check_port((address, context.managed.port), protocol, "gossip").await?;
        }
    }
    if let Some(port) = data_path.filter(|_| !has_own_device()) {
        let any: IpAddr = match address {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        check_port((any, port), Protocol::Udp, "VXLAN").await?;
    }
    Ok(())
}

/// For a manager that starts only after the answer, as that of a restore does.
pub(super) async fn check_manager(listen: SocketAddr) -> Result<(), MembershipError> {
    match Port::try_from(i64::from(listen.port())) {
        Ok(port) => {
            check_port(
                (listen.ip(), port),
                Protocol::Tcp,
                "its manager (see --listen-addr)",
            )
            .await
        }
        // The kernel chooses one.
        Err(_) => Ok(()),
    }
}

/// Whether netd's VXLAN device exists: it remains from an earlier cluster, or serves the node's containers.
fn has_own_device() -> bool {
    let is_tag = |tag: &str| tag.len() == 6 && tag.bytes().all(|it| it.is_ascii_hexdigit());
    let mut interfaces = getifaddrs().into_iter().flatten();
    interfaces.any(|it| it.interface_name.strip_prefix("vx").is_some_and(is_tag))
}

async fn check_port(
    (address, port): (IpAddr, Port),
    protocol: Protocol,
    purpose: &'static str,
) -> Result<(), MembershipError> {
    for _ in 0..ATTEMPTS {
        let bound: io::Result<()> = match protocol {
            Protocol::Tcp => TcpListener::bind((address, port.get())).await.map(drop),
            Protocol::Udp => UdpSocket::bind((address, port.get())).await.map(drop),
        };
        // Behind NAT the address is not the host's.
        if !bound.is_err_and(|it| it.kind() == ErrorKind::AddrInUse) {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
    Err(MembershipError::PortTaken {
        port,
        protocol,
        purpose,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_in_use_is_named() {
        let socket = UdpSocket::bind("127.77.2.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let port = Port::try_from(i64::from(address.port())).unwrap();
        let check = || check_port((address.ip(), port), Protocol::Udp, "gossip");
        let refusal = check().await.unwrap_err().to_string();
        let expected = format!("port {port}/udp, which the cluster needs for gossip, is in use");
        assert!(refusal.starts_with(&expected), "{refusal}");
        drop(socket);
        check().await.unwrap();
    }
}
