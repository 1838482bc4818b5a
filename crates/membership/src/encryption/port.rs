//! Tests the port of the tunnel before a node enters a cluster that encrypts all networks.
//!
//! The port has to be free. A joining node also listens there for a manager's probe, which shows that no firewall or NAT
//! is in the way. Without this test the node would join, and all packets between it and the others would be dropped.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use control::JoiningEnd;
use model::Protocol;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrIn6, sockopt};
use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::keeper::missing;
use crate::ports::{ATTEMPTS, PAUSE};
use crate::{MembershipError, NodeContext};

/// Payload of a probe. WireGuard has no message that begins like it.
const PROBE: &[u8] = b"netd: probe of the tunnel's port";
/// Timeout for a probe that a manager has sent before its answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The port of this node's tunnel, while no tunnel has it.
#[derive(Debug)]
pub(crate) struct TunnelPort(UdpSocket);

impl TunnelPort {
    /// Makes sure that this node can encrypt, and opens the port.
    pub(crate) async fn open(context: &NodeContext) -> Result<Self, MembershipError> {
        if let Some(reason) = missing() {
            return Err(MembershipError::CannotEncrypt(reason));
        }
        let port = context.managed.tunnel_port;
        let containers = context.containers.published();
        let mut published = containers.iter().flat_map(|container| &container.ports);
        if published.any(|other| (other.port, other.protocol) == (port.get(), Protocol::Udp)) {
            return Err(MembershipError::TunnelPortTaken(port));
        }
        for _ in 0..ATTEMPTS {
            match bind(port.get()) {
                Ok(socket) => return Ok(Self(socket)),
                Err(error) if error.kind() == ErrorKind::AddrInUse => sleep(PAUSE).await,
                Err(error) => {
                    let error = anyhow::Error::from(error).context(format!("open {port}/udp"));
                    return Err(error.into());
                }
            }
        }
        Err(MembershipError::TunnelPortTaken(port))
    }

    /// Whether a probe arrives in time.
    pub(crate) async fn is_probed(&self) -> bool {
        let mut buffer = [0; PROBE.len() + 1];
        let probed = async {
            // Nodes may still send to the tunnel of a former membership.
            while let Ok(length) = self.0.recv(&mut buffer).await {
                if buffer[..length] == *PROBE {
                    return true;
                }
            }
            false
        };
        timeout(PROBE_TIMEOUT, probed).await.unwrap_or(false)
    }
}

/// Binds the port at all addresses of both families, as the tunnel does.
fn bind(port: u16) -> io::Result<UdpSocket> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let descriptor = socket::socket(AddressFamily::Inet6, SockType::Datagram, flags, None)?;
    socket::setsockopt(&descriptor, sockopt::Ipv6V6Only, &false)?;
    let any = SockaddrIn6::from(SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0));
    socket::bind(descriptor.as_raw_fd(), &any)?;
    UdpSocket::from_std(descriptor.into())
}

/// Sends a probe from a manager to a node that has shown a join token.
pub(crate) async fn send_probe(end: JoiningEnd) {
    let any: IpAddr = match end.address {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let to = SocketAddr::new(end.address, end.port);
    let sending = async { UdpSocket::bind((any, 0)).await?.send_to(PROBE, to).await };
    if let Err(error) = sending.await {
        warn!(%to, %error, "cannot probe the tunnel's port of a joining node");
    }
}
