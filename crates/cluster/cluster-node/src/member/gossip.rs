//! Gossip of the node: settings, keys, and the name by which other nodes know it.

use model::{Id, Port};
use swim::Discovery;
use tracing::{error, warn};

use super::MemberTask;
use crate::NodeContext;
use crate::state_dir::{GossipSettings, NodeRecord, StateDir, first_key};
use agent::Gossip;

impl MemberTask {
    /// Uses the name that the managers have assigned: the host's, or that with a number if another node has it.
    pub(super) fn take_name(&mut self, name: &str) {
        let host = self.context.config.node.as_str();
        let stem = name.rsplit_once('-').map_or("", |(stem, _)| stem);
        let is_numbered = !stem.is_empty() && host.starts_with(stem);
        if name.is_empty() || name != host && !is_numbered {
            // The managers' name is from before the host was renamed.
            return;
        }
        let renamed = (name != host).then(|| (host.to_owned(), name.to_owned()));
        let was_named = std::mem::replace(&mut self.is_named, true);
        if was_named && renamed == self.node.record.renamed {
            return;
        }
        if renamed.is_some() {
            warn!(name, "another node has this host's name");
        }
        self.node.record.renamed = renamed;
        self.save_record();
        if let Some(settings) = self.node.record.gossip.clone() {
            self.start_gossip(&settings);
        }
    }

    pub(super) fn handle_gossip(&mut self) {
        let Some((settings, keys)) = self.received.gossip.borrow_and_update().clone() else {
            return;
        };
        let has_new_keys = self.dir.update_keys(&keys).unwrap_or_else(|error| {
            error!(%error, "write the gossip keys");
            false
        });
        let before = self.node.record.gossip.replace(settings.clone());
        let port = before.map(|it| it.data_path_port);
        self.save_record();
        if self.is_named && (port != Some(settings.data_path_port) || !self.agent.has_gossip()) {
            self.start_gossip(&settings);
        } else if has_new_keys && let Some(gossip) = &*self.context.gossip.borrow() {
            gossip.reload_keys();
        }
        let key = first_key(&keys).unwrap_or_default();
        let mut is_rotated = false;
        self.context.rotation.key.send_if_modified(|known| {
            let is_new = known != key;
            is_rotated = is_new && !known.is_empty();
            key.clone_into(known);
            is_new
        });
        if is_rotated {
            self.context.rotate_tunnel_key();
        }
    }

    /// A removed node forgets the other nodes, and closes published ports: it would forward to outdated backends.
    pub(super) fn handle_removal(&mut self) {
        if *self.received.is_removed.borrow_and_update() {
            self.is_active = false;
            self.agent.end_gossip();
            self.agent.publish(&self.context);
        } else if !self.agent.has_gossip() {
            // The managers that refused this node were behind.
            self.handle_gossip();
        }
    }

    /// Has the agent start gossip, or start it anew.
    pub(super) fn start_gossip(&mut self, settings: &GossipSettings) {
        let place = (self.node.tls.identity().cluster, &self.node.record);
        let Some(gossip) = gossip(&self.context, &self.dir, place, settings) else {
            return warn!("managers have sent unusable gossip settings");
        };
        self.agent.set_gossip(gossip);
        self.agent.publish(&self.context);
    }
}

/// Configuration of gossip for the agent; `None` if the settings are unusable.
pub(crate) fn gossip(
    context: &NodeContext,
    dir: &StateDir,
    (cluster, record): (Id, &NodeRecord),
    settings: &GossipSettings,
) -> Option<Gossip> {
    let seeds = settings
        .seeds
        .iter()
        .filter_map(|it| it.to_string().parse().ok());
    let renamed = record.renamed.as_ref();
    let renamed = renamed.filter(|(host, _)| *host == context.config.node.as_str());
    Some(Gossip {
        node: renamed.and_then(|(_, name)| name.parse().ok()),
        seeds: Discovery::Static(seeds.collect()),
        address: Some(record.advertise.ip()),
        port: context.managed.port,
        data_path_port: Port::try_from(i64::from(settings.data_path_port)).ok()?,
        key_file: dir.keys(),
        cluster: cluster.to_string().parse().ok()?,
    })
}
