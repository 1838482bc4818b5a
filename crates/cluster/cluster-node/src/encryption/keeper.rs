//! Keeps the tunnel's process and device as they have to be, while a network is encrypted.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use control::{EncryptingNode, TunnelEnd};
use dataplane::EncryptedDevice;
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;
use tracing::warn;
use tunnel::{
    PeerSettings, PrivateKey, Settings, Status, configure_kernel, inner_address, inner_prefix,
    is_in_kernel, kernel_status,
};

use super::process::{TunnelProcess, blocking};
use crate::NodeContext;
use agent::Applied;

/// Interval at which process and device are looked at.
const LOOK: Duration = Duration::from_secs(1);
/// The same until the data plane is set up.
const SHORT_LOOK: Duration = Duration::from_millis(50);
/// A host without it has no TUN devices.
const TUN: &str = "/dev/net/tun";
/// A kernel without IPv6 has no such directory.
const IPV6: &str = "/proc/sys/net/ipv6";

/// The nodes of the encrypted underlay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tunnel {
    pub(crate) cluster: String,
    /// All nodes, this one included; none while no network is encrypted.
    pub(crate) nodes: Vec<EncryptingNode>,
}

/// Status of the tunnel; all fields are empty while no network is encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TunnelStatus {
    pub status: Option<Status>,
    /// All nodes that encrypt, as they describe themselves.
    pub nodes: Vec<EncryptingNode>,
    /// Reason why this node cannot encrypt; empty if it can.
    pub problem: String,
}

/// Why this node cannot encrypt.
pub(super) fn missing() -> Option<&'static str> {
    /// Asking for it may load a module, and only hosts without TUN devices need it.
    static IN_KERNEL: LazyLock<bool> = LazyLock::new(is_in_kernel);
    let exists = |path| std::path::Path::new(path).exists();
    if !exists(TUN) && !*IN_KERNEL {
        return Some("this host has no /dev/net/tun: load the module tun");
    }
    (!exists(IPV6)).then_some("this host has no IPv6, which the tunnel uses inside")
}

/// The node's end of the tunnels, for its description.
pub(crate) fn tunnel_end(
    context: &NodeContext,
    implementation: String,
) -> Result<TunnelEnd, String> {
    match missing() {
        Some(reason) => Err(reason.to_owned()),
        None => Ok(TunnelEnd {
            port: context.managed.tunnel_port.get(),
            key: context.tunnel_key.public().to_string(),
            since: context.tunnel_key.since(),
            implementation,
        }),
    }
}

/// Runs for as long as netd. The process outlives it.
pub(crate) async fn keep(context: Arc<NodeContext>) {
    let mut keeper = Keeper {
        key: context.tunnel_key.subscribe(),
        wanted: context.tunnel.subscribe(),
        configured: None,
        process: TunnelProcess::new(&context.config.instance),
        uses_process: false,
        is_removed: false,
        watch: oneshot::channel().1,
        context,
    };
    loop {
        let key = keeper.key.borrow_and_update().clone();
        let wanted = keeper.wanted.borrow_and_update().clone();
        let mut pause = LOOK;
        let is_unused = wanted.as_ref().is_none_or(|it| it.nodes.is_empty());
        match wanted {
            Some(wanted) if wanted.nodes.is_empty() => {
                let status = keeper.take_down().await;
                keeper.publish(status.map(|()| None));
            }
            Some(wanted) => {
                let applied = keeper.context.agent.borrow().applied.clone();
                if let Some(applied) = applied {
                    let status = keeper.bring_up(&wanted, key, &applied).await;
                    keeper.publish(status.map(Some));
                } else {
                    // The data plane is set up within a moment after a start.
                    pause = SHORT_LOOK;
                }
            }
            // The tunnel goes on as before the start of netd.
            None => {}
        }
        if keeper.uses_process && keeper.watch.is_terminated() {
            keeper.watch = keeper.process.watch();
        }
        tokio::select! {
            () = sleep(tick::delay(pause)), if !(is_unused && keeper.is_removed) => {}
            _ = &mut keeper.watch, if !keeper.watch.is_terminated() => {}
            Ok(()) = keeper.wanted.changed() => {}
            Ok(()) = keeper.key.changed() => {}
        }
    }
}

struct Keeper {
    context: Arc<NodeContext>,
    key: watch::Receiver<PrivateKey>,
    wanted: watch::Receiver<Option<Tunnel>>,
    /// The settings of the running process; `None` if they are unknown.
    configured: Option<(Tunnel, String)>,
    process: TunnelProcess,
    /// Whether a process encrypts, and not the kernel.
    uses_process: bool,
    /// Whether nothing is left of the tunnel.
    is_removed: bool,
    /// Closes with the process.
    watch: oneshot::Receiver<()>,
}

impl Keeper {
    async fn bring_up(
        &mut self,
        wanted: &Tunnel,
        key: PrivateKey,
        applied: &Applied,
    ) -> Result<Status, String> {
        let instance = self.context.config.instance.clone();
        self.is_removed = false;
        let in_kernel = EncryptedDevice::create_in_kernel(&instance).await;
        let in_kernel = in_kernel.map_err(|problem| problem.message)?;
        self.uses_process = false;
        let status = if in_kernel {
            let device = EncryptedDevice::name(&instance);
            blocking(move || kernel_status(&device)).await
        } else {
            let status = self.process.status().await;
            status.map(|status| {
                if status.is_none() {
                    self.configured = None;
                }
                status.unwrap_or_default()
            })
        };
        let mut status = status.map_err(|error| format!("start the tunnel: {error}"))?;
        let device = EncryptedDevice {
            address: inner_address(&wanted.cluster, applied.address),
            prefix: inner_prefix(&wanted.cluster).1,
            mac: tunnel::DEVICE_MAC,
            underlay: applied.address,
            underlay_mtu: applied.underlay_mtu,
        };
        let up = device.set_up(&instance).await;
        up.map_err(|problem| problem.message)?;
        let settings = (wanted.clone(), key.public().to_string());
        let others = wanted
            .nodes
            .iter()
            .filter(|it| it.address != applied.address);
        let peers: Vec<_> = others.filter_map(|it| peer(&wanted.cluster, it)).collect();
        // A device that another program has replaced has none.
        let has_all = status.peers.len() >= peers.len();
        let configuration = Settings {
            port: self.context.managed.tunnel_port.get(),
            key,
            peers,
            replaces: None,
        };
        if self.configured.as_ref() != Some(&settings) || !has_all {
            let configuration = configuration.clone();
            let configured = if in_kernel {
                let device = EncryptedDevice::name(&instance);
                let before = self.configured.iter().flat_map(|(it, _)| &it.nodes);
                let before = match self.configured {
                    Some(_) => before.filter_map(|it| peer(&wanted.cluster, it)).collect(),
                    // After a restart, peers with a session stay where they were heard last.
                    None => with_session(&configuration.peers, &status),
                };
                blocking(move || configure_kernel(&device, &configuration, &before)).await
            } else {
                self.process.configure(configuration).await
            };
            status = configured.map_err(|error| format!("configure the tunnel: {error}"))?;
            self.configured = Some(settings);
        }
        if !in_kernel {
            status = self.process.renew(status, configuration).await;
            self.uses_process = true;
        }
        Ok(status)
    }

    async fn take_down(&mut self) -> Result<(), String> {
        if self.is_removed {
            return Ok(());
        }
        (self.configured, self.uses_process) = (None, false);
        self.process.end().await;
        let removed = EncryptedDevice::remove(&self.context.config.instance).await;
        removed.map_err(|problem| problem.message)?;
        self.is_removed = true;
        Ok(())
    }

    fn publish(&self, status: Result<Option<Status>, String>) {
        let wanted = self.wanted.borrow().clone();
        let next = TunnelStatus {
            problem: status.as_ref().err().cloned().unwrap_or_default(),
            status: status.unwrap_or_default(),
            nodes: wanted.map(|it| it.nodes).unwrap_or_default(),
        };
        if next.problem.is_empty() {
            self.context
                .report_tunnel(next.status.as_ref().map(|it| Ok(it.implementation.clone())));
        } else if self.context.tunnel_status.borrow().problem == next.problem {
            // The second attempt has failed, too.
            self.context.report_tunnel(Some(Err(next.problem.clone())));
        }
        self.context.tunnel_status.send_if_modified(|known| {
            if known.problem != next.problem && !next.problem.is_empty() {
                warn!(
                    problem = next.problem,
                    "packets of encrypted networks are dropped"
                );
            }
            let is_new = *known != next;
            *known = next;
            is_new
        });
    }
}

fn with_session(peers: &[PeerSettings], status: &Status) -> Vec<PeerSettings> {
    let sessions = status.peers.iter().filter(|it| it.handshake.is_some());
    let addresses: BTreeSet<_> = sessions.map(|it| it.address).collect();
    let peers = peers.iter().filter(|it| addresses.contains(&it.address));
    peers.cloned().collect()
}

fn peer(cluster: &str, node: &EncryptingNode) -> Option<PeerSettings> {
    Some(PeerSettings {
        address: inner_address(cluster, node.address),
        endpoint: SocketAddr::new(node.address, node.tunnel.port),
        key: node.tunnel.key.parse().ok()?,
    })
}
