//! The surroundings that the steps of all addresses share.

use std::sync::Arc;

use dataplane::floating::{Host, Interface};
use gossip::floating::{Peer, Stance};
use swim::{Cluster, Presence};
use tokio::sync::Notify;

use super::Wanted;
use super::links::Links;
use super::nodes::Nodes;
use super::paths::Paths;
use super::probe::{self, Question};

pub(super) struct Round<'a> {
    pub(super) host: &'a mut Host,
    pub(super) wanted: &'a Wanted,
    pub(super) nodes: &'a Nodes<'a>,
    pub(super) gossip: &'a Cluster,
    pub(super) paths: &'a Paths,
    pub(super) links: &'a mut Links,
    /// Whether the host has just been observed.
    pub(super) is_tick: bool,
    /// Starts a round at the end of a probe.
    pub(super) probed: &'a Arc<Notify>,
    /// The node's Ethernet addresses, once a probe has needed them.
    pub(super) macs: Option<Arc<[[u8; 6]]>>,
}

impl Round<'_> {
    pub(super) async fn link(&mut self, interface: &Interface) -> Result<Question, Stance> {
        let macs = match self.macs.take() {
            Some(macs) => macs,
            None => self.host.macs().await.map_err(probe::failed)?.into(),
        };
        Ok(Question::Link(
            interface.clone(),
            self.macs.insert(macs).clone(),
        ))
    }
}

/// Whether other nodes live and none knows the address: it may have been removed while this node was away.
pub(super) fn is_forgotten(round: &Round<'_>, peers: &[Peer<'_>]) -> bool {
    let mut others = round
        .nodes
        .snapshot
        .liveness
        .iter()
        .filter(|(name, _)| **name != round.wanted.node);
    others.any(|(_, it)| it.presence == Presence::Alive) && !peers.iter().any(|it| it.is_alive)
}
