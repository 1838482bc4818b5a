//! Desired state of the agent, from the worker, the encrypted networks and the observed host.

use std::net::IpAddr;
use std::sync::Arc;

use control::{EncryptingNode, Encryption};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use topology::{NodePart, Topology};
use tunnel::inner_address;

use crate::NodeContext;
use crate::description::Observed;
use crate::encryption::{Switches, Tunnel};
use agent::DesiredState;
use agent::Gossip;

pub(super) struct AgentInput {
    desired_state: DesiredState,
    /// Endpoints of the node's tasks, as a part of the topology.
    topology: watch::Receiver<NodePart>,
    observed: watch::Receiver<Option<Observed>>,
    encryption: EncryptionInput,
}

/// Encrypted networks, as managers have sent them last.
pub(super) struct EncryptionInput {
    cluster: String,
    /// UDP port of the tunnel.
    port: u16,
    /// As of the last run of netd.
    recorded: Encryption,
    received: watch::Receiver<Option<Encryption>>,
    switches: Switches,
    /// All nodes that encrypt. While the last network is switched to plain text, managers send none.
    nodes: Vec<EncryptingNode>,
    /// Time of the last step; `None` before the first.
    updated: Option<Instant>,
    /// Whether managers have sent the networks in this run. What they send first may be old news for other nodes.
    has_heard: bool,
}

impl EncryptionInput {
    pub(super) fn new(
        (cluster, port): (String, u16),
        recorded: Encryption,
        received: watch::Receiver<Option<Encryption>>,
    ) -> Self {
        Self {
            cluster,
            port,
            recorded,
            received,
            switches: Switches::default(),
            nodes: Vec::new(),
            updated: None,
            has_heard: false,
        }
    }

    fn latest(&self) -> Encryption {
        let received = self.received.borrow();
        received.as_ref().unwrap_or(&self.recorded).clone()
    }

    /// Takes the next step of networks that are being switched. `topology` has the networks in use.
    fn update(&mut self, topology: Option<&Topology>, now: Instant) -> dataplane::Encryption {
        if self.updated.replace(now).is_none() {
            let recorded = &self.recorded.networks;
            self.switches.update(recorded, |_| false, now);
        }
        let latest = self.latest();
        if !latest.nodes.is_empty() {
            self.nodes = latest.nodes;
        }
        let is_first = !self.has_heard;
        self.has_heard = self.received.borrow().is_some();
        let is_plain = |vni| !is_first && topology.is_some_and(|it| has_network(it, vni));
        self.switches.update(&latest.networks, is_plain, now);
        let inner = |address: IpAddr| (address, inner_address(&self.cluster, address));
        dataplane::Encryption {
            nodes: self.nodes.iter().map(|it| inner(it.address)).collect(),
            networks: self.switches.traffic(now),
            port: if self.switches.is_empty() {
                0
            } else {
                self.port
            },
        }
    }

    fn tunnel(&self) -> Tunnel {
        if self.switches.is_empty() {
            return Tunnel::default();
        }
        Tunnel {
            cluster: self.cluster.clone(),
            nodes: self.nodes.clone(),
        }
    }
}

/// Has a node whose manager is locked go on as in the last run of netd.
pub(crate) fn resume_encryption(
    context: &NodeContext,
    cluster: String,
    recorded: Encryption,
) -> Arc<dataplane::Encryption> {
    let (_, received) = watch::channel(None);
    let mut input = EncryptionInput::new(
        (cluster, context.managed.tunnel_port.get()),
        recorded,
        received,
    );
    let encryption = input.update(None, Instant::now());
    context.tunnel.send_replace(Some(input.tunnel()));
    Arc::new(encryption)
}

fn has_network(topology: &Topology, vni: u32) -> bool {
    let mut networks = topology.networks.values();
    let ingress = topology.ingress.as_ref();
    networks.any(|it| it.vni.get() == vni) || ingress.is_some_and(|it| it.vni.get() == vni)
}

impl AgentInput {
    pub(super) fn new(
        context: &NodeContext,
        topology: watch::Receiver<NodePart>,
        encryption: EncryptionInput,
    ) -> Self {
        let observed = context.observed.subscribe();
        let host = observed.borrow().clone().unwrap_or_default().host;
        Self {
            desired_state: DesiredState {
                is_part_coming: true,
                host,
                ..DesiredState::default()
            },
            topology,
            observed,
            encryption,
        }
    }

    /// Returns when there is something to publish.
    pub(super) async fn changed(&mut self) {
        // One that is due already is taken at once.
        let updated = self.encryption.updated;
        let step = updated.and_then(|it| self.encryption.switches.next_step(it));
        loop {
            tokio::select! {
                Ok(()) = self.topology.changed() => {
                    let topology = self.topology.borrow_and_update().clone();
                    self.desired_state.part = Some(Arc::new(topology));
                    return;
                }
                Ok(()) = self.observed.changed() => {
                    let observed = self.observed.borrow_and_update().clone();
                    let host = observed.unwrap_or_default().host;
                    if self.desired_state.host != host {
                        self.desired_state.host = host;
                        return;
                    }
                }
                () = sleep_until(step.unwrap_or_else(Instant::now)), if step.is_some() => return,
                else => return std::future::pending().await,
            }
        }
    }

    pub(super) const fn has_gossip(&self) -> bool {
        self.desired_state.gossip.is_some()
    }

    /// The encrypted networks, as managers have sent them last.
    pub(super) fn encryption(&self) -> Encryption {
        self.encryption.latest()
    }

    /// Has the agent start gossip anew with the next [`publish`](Self::publish), also with equal settings.
    pub(super) fn set_gossip(&mut self, gossip: Gossip) {
        self.desired_state.gossip = Some(Arc::new(gossip));
    }

    /// Has the agent leave gossip with the next [`publish`](Self::publish).
    pub(super) fn end_gossip(&mut self) {
        self.desired_state.gossip = None;
    }

    pub(super) fn publish(&mut self, context: &NodeContext) {
        let topology = context.agent.borrow().topology.clone();
        let encryption = self.encryption.update(topology.as_deref(), Instant::now());
        let tunnel = Some(self.encryption.tunnel());
        context.tunnel.send_if_modified(|known| {
            let is_new = *known != tunnel;
            *known = tunnel;
            is_new
        });
        self.desired_state.encryption = Arc::new(encryption);
        context
            .desired_state
            .send_replace(self.desired_state.clone());
    }
}
