//! Tests the port of the tunnel before a node enters a cluster that encrypts all networks.
//!
//! The port has to be free. A joining node also listens there for a manager's probe, which shows that no firewall or NAT
//! is in the way. Without this test the node would join, and all packets between it and the others would be dropped.
//! Before a running cluster begins to encrypt, each of its nodes passes the same test.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use api::{Client, NodeApi as _};
use control::{Node, State};
use model::Protocol;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrIn6, sockopt};
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::keeper::missing;
use crate::ports::{ATTEMPTS, PAUSE};
use crate::{MembershipError, NodeContext, OtherNodes};

/// Payload of a probe. WireGuard has no message that begins like it.
const PROBE: &[u8] = b"netd: probe of the tunnel's port";
/// Timeout for a probe that a manager has sent before its answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two probes to a node of the cluster.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for such a node's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);
/// Number of failed nodes that a message names.
const SHOWN: usize = 5;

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

/// Tests the port of the tunnel on all nodes of a cluster that has no encrypted network yet. Only a manager may call this.
///
/// # Errors
/// A sentence that names the nodes which have failed, and the remedy.
pub async fn test_tunnel_ports(others: &OtherNodes, state: &State) -> Result<(), String> {
    // Running tunnels have the port.
    if state.has_encrypted_networks() {
        return Ok(());
    }
    let mut tests = JoinSet::new();
    for node in state.all::<Node>().filter(|node| node.is_present()) {
        let Some(tunnel) = node.description.tunnel() else {
            continue;
        };
        let (others, id, name) = (others.clone(), node.id, node.description.hostname.clone());
        let to = SocketAddr::new(node.advertised(), tunnel.port);
        tests.spawn(async move {
            let failure = test_node(others, id.to_string(), to).await.err()?;
            Some(format!("on node {name}, {failure}"))
        });
    }
    let mut failures = Vec::from_iter(tests.join_all().await.into_iter().flatten());
    if failures.is_empty() {
        return Ok(());
    }
    failures.sort();
    failures.truncate(SHOWN);
    Err(format!(
        "the tunnels between its nodes would not work: {}",
        failures.join("; ")
    ))
}

/// Sends probes until the node has answered.
async fn test_node(others: OtherNodes, node: String, to: SocketAddr) -> Result<(), String> {
    let client = Client::with_dial("its API", move || {
        let (others, node) = (others.clone(), node.clone());
        Box::pin(async move { others.connect(&node).await })
    });
    let mut answer = std::pin::pin!(timeout(ANSWER_TIMEOUT, client.await_tunnel_probe()));
    let answer = loop {
        send_probe(to).await;
        if let Ok(answer) = timeout(PROBE_INTERVAL, &mut answer).await {
            break answer;
        }
    };
    match answer {
        Ok(Ok(true)) => Ok(()),
        Ok(Ok(false)) => Err(format!(
            "no probe has arrived: allow {}/udp between all nodes",
            to.port()
        )),
        Ok(Err(error)) => Err(model::chain(&error)),
        Err(_) => Err("netd does not answer: see `netctl node ls`".to_owned()),
    }
}

/// Sends a probe from a manager to a node of the cluster, or to one that has shown a join token.
pub(crate) async fn send_probe(to: SocketAddr) {
    let any: IpAddr = match to.ip() {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let sending = async { UdpSocket::bind((any, 0)).await?.send_to(PROBE, to).await };
    if let Err(error) = sending.await {
        warn!(%to, %error, "cannot probe the tunnel's port of a node");
    }
}
