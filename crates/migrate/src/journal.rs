//! The record of a takeover. It is a config of netd's cluster, so any manager can go on.
//!
//! Configs cannot change: each write creates `netd-migrate.N` with the next number, and then removes the one before.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use api::Client;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::spec::{
    BORROWED_LABEL, IN_SWARM_LABEL, JOURNAL_LABEL, LEAVING_LABEL, RETURNING_LABEL, SwarmClaim,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::code::Code;
use crate::engine::Call;
use crate::error::{Error, Result};
use crate::objects::{Object, list, text};

/// The start of the names of its configs.
pub const JOURNAL_PREFIX: &str = "netd-migrate.";

/// The progress of a group.
///
/// ```text
/// Swarm ─► Starting ─► Switching ─► Moved ─► Returning ─► Resuming ─► Swarm
/// ```
///
/// `back` leads from `Starting` to `Swarm`, and from `Switching` to `Returning`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// The swarm runs it.
    #[default]
    Swarm,
    /// netd may have services of it, without their ports and data. The swarm is unchanged.
    Starting,
    /// Ports and volumes pass to netd, and the swarm's tasks stop.
    Switching,
    /// netd runs it.
    Moved,
    /// netd's tasks stop, and volumes pass to the swarm.
    Returning,
    /// The swarm has the volumes, and its tasks start.
    Resuming,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Journal {
    #[serde(skip)]
    number: u64,
    /// The parts of [`IN_SWARM_LABEL`] as this command has found them, by the IDs of services; those of none under an empty one.
    #[serde(skip)]
    pub(crate) claims: BTreeMap<String, Vec<SwarmClaim>>,
    /// The sockets of the swarm's daemons, by the IDs of their nodes in netd.
    #[serde(default)]
    pub(crate) sockets: BTreeMap<String, PathBuf>,
    /// The directories of those daemons.
    #[serde(default)]
    pub(crate) roots: BTreeSet<PathBuf>,
    /// The groups that the swarm does not simply run.
    pub(crate) groups: Vec<Group>,
    /// The numbers of tasks that the swarm has failed to start after a return, by the IDs of their services.
    #[serde(default)]
    pub(crate) awaited: BTreeMap<String, usize>,
    /// Whether `finish` has ended the way back.
    pub(crate) is_final: bool,
    /// From then on the volumes on devices. Prunes spare them, as those of dockerd do: only netd knows their options now.
    #[serde(default)]
    pub(crate) devices: BTreeSet<String>,
    /// From then on the IDs that nodes have had in the swarm, by those in netd.
    pub(crate) nodes: BTreeMap<String, String>,
}

/// Services that move together.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) stacks: BTreeSet<String>,
    pub(crate) phase: Phase,
    /// Whether the old tasks have to stop before the new ones start.
    pub(crate) stops_first: bool,
    /// Whether all volumes have reached netd.
    pub(crate) has_taken: bool,
    /// Whether a return is about to remove its services from netd.
    #[serde(default)]
    pub(crate) is_leaving: bool,
    /// The names of the services in each step of a stop, in either cluster.
    #[serde(default)]
    pub(crate) stops: Vec<BTreeSet<String>>,
    /// By name.
    pub(crate) services: BTreeMap<String, Member>,
}

/// The facts about a service that end with its tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    /// In the swarm.
    pub(crate) id: String,
    /// `None` for global services and jobs.
    pub(crate) replicas: Option<u64>,
    /// The number of tasks that ran.
    pub(crate) running: usize,
    /// The names of the nodes on which it has to stay; empty for any.
    pub(crate) nodes: BTreeSet<String>,
    /// Whether it has no data there, and stays only during a move, for its ports or its reservations.
    #[serde(default)]
    pub(crate) is_loose: bool,
    pub(crate) volumes: BTreeSet<VolumeCopy>,
    /// Those that its tasks have had, by node and name in dockerd.
    #[serde(default)]
    pub(crate) mounted: BTreeSet<(String, String)>,
    /// The nodes of its tasks in netd when a return has begun. They run on without their daemon.
    #[serde(default)]
    pub(crate) started_on: BTreeSet<String>,
    /// The TCP ports on which all its tasks have listened.
    #[serde(default)]
    pub(crate) listeners: BTreeSet<u16>,
    /// Those on 127.0.0.1. In a task of netd, `localhost` is `::1` too.
    #[serde(default)]
    pub(crate) local_listeners: BTreeSet<u16>,
    /// Whether the swarm has a registry login for it.
    #[serde(default)]
    pub(crate) has_login: bool,
    /// The IDs of its networks, secrets and configs in the swarm. netd has them, unless the operator has removed them.
    #[serde(default)]
    pub(crate) copied: BTreeSet<String>,
    /// The name by which netd finds its image, if that is another.
    pub(crate) image: Option<String>,
    /// The ID of the image that its tasks have run in the swarm.
    pub(crate) image_id: Option<String>,
    /// A hash of its spec in the swarm, which parking does not change.
    pub(crate) origin: u64,
    /// A hash of its spec in netd as the move has written it.
    pub(crate) fingerprint: Option<u64>,
}

/// A volume on one node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct VolumeCopy {
    pub(crate) node: String,
    /// Its name in dockerd.
    pub(crate) source: String,
    /// Its name in netd, and in dockerd after a return.
    pub(crate) name: String,
    /// The path of one that the service has not named.
    pub(crate) unnamed_at: Option<String>,
    pub(crate) had_files: bool,
}

impl Member {
    /// The number of tasks that a cluster starts for it.
    pub(crate) fn tasks(&self) -> usize {
        self.replicas
            .and_then(|it| it.try_into().ok())
            .unwrap_or(self.running)
    }

    /// Whether its files and its constraint for them leave it this node.
    pub(crate) fn may_run_on(&self, node: &str) -> bool {
        if self.volumes.is_empty() {
            self.nodes.is_empty() || self.nodes.contains(node)
        } else {
            self.volumes.iter().any(|it| it.node == node)
        }
    }

    /// The nodes without which the swarm would start it on other data: those of its volumes, or else its only one.
    pub(crate) fn data_nodes(&self) -> BTreeSet<&String> {
        let is_bound = self.volumes.is_empty() && !self.is_loose && self.nodes.len() == 1;
        let bound = self.nodes.iter().filter(|_| is_bound);
        self.volumes
            .iter()
            .map(|it| &it.node)
            .chain(bound)
            .collect()
    }
}

impl Group {
    pub(crate) fn name(&self) -> String {
        list(&self.stacks)
    }

    /// Each once, though services may share them.
    pub(crate) fn volumes(&self) -> BTreeSet<&VolumeCopy> {
        self.services.values().flat_map(|it| &it.volumes).collect()
    }

    pub(crate) fn has(&self, service_id: &str) -> bool {
        self.services.values().any(|it| it.id == service_id)
    }

    /// Whether some of its services may run in neither cluster.
    pub(crate) fn may_be_down(&self) -> bool {
        self.stops_first
            && matches!(
                self.phase,
                Phase::Switching | Phase::Returning | Phase::Resuming
            )
    }

    pub(crate) fn has_started_on(&self, node: &str) -> bool {
        self.services
            .values()
            .any(|it| it.started_on.contains(node))
    }

    pub(crate) fn unfinished(&self, cause: Error) -> Error {
        Error::Unfinished {
            group: self.name(),
            cause: cause.into(),
        }
    }
}

impl Journal {
    pub(crate) async fn read(netd: &Client) -> Result<Self> {
        let Some((number, id)) = versions(netd).await?.pop_last() else {
            return Ok(Self::default());
        };
        let config: Object = Call::get(format!("/configs/{id}")).to(netd).await?;
        let content = STANDARD
            .decode(text(&config.spec["Data"]))
            .unwrap_or_default();
        let claims = SwarmClaim::read_all(text(&config.spec["Labels"][IN_SWARM_LABEL]));
        Ok(Self {
            number,
            claims: [(String::new(), claims.collect())].into(),
            ..serde_json::from_slice(&content)?
        })
    }

    /// Counts a version as its own whose answer has not arrived. Only a command with the hold may do that.
    pub(crate) async fn catch_up(&mut self, netd: &Client) -> Result<()> {
        let newest = versions(netd).await?.pop_last();
        self.number = self.number.max(newest.map_or(0, |it| it.0));
        Ok(())
    }

    pub(crate) fn exists(&self) -> bool {
        self.number > 0
    }

    /// Whether a node has been in the ended swarm, and is in no other.
    pub(crate) fn covers(&self, node: &str, swarm_id: &str) -> bool {
        self.nodes
            .get(node)
            .is_some_and(|it| swarm_id.is_empty() || it == swarm_id)
    }

    pub(crate) fn has_moved(&self, service_id: &str) -> bool {
        self.groups
            .iter()
            .any(|it| it.phase == Phase::Moved && it.has(service_id))
    }

    /// Records a group in a phase.
    pub(crate) async fn enter(
        &mut self,
        netd: &Client,
        group: &mut Group,
        phase: Phase,
    ) -> Result<()> {
        group.phase = phase;
        self.awaited
            .retain(|id, _| phase == Phase::Swarm || !group.has(id));
        self.groups
            .retain(|it| !it.services.values().any(|it| group.has(&it.id)));
        // A service that both clusters had lost has come again. The earlier record only keeps its volumes.
        for earlier in &mut self.groups {
            for name in group.services.keys() {
                if let Some(member) = earlier.services.remove(name) {
                    let former = format!("{name} ({})", member.id);
                    earlier.services.insert(former, member);
                }
            }
        }
        self.groups
            .extend((phase != Phase::Swarm).then(|| group.clone()));
        self.write(netd).await
    }

    /// Records the two parts of a group in its place.
    pub(crate) async fn split(&mut self, netd: &Client, rest: &Group, part: &Group) -> Result<()> {
        self.groups
            .retain(|it| !it.services.values().any(|it| rest.has(&it.id)));
        self.groups.extend([part.clone(), rest.clone()]);
        self.catch_up(netd).await?;
        self.write(netd).await
    }

    /// Managers let only a journal without claims go.
    pub(crate) async fn remove(self, netd: &Client) -> Result<()> {
        let mut empty = Self {
            number: self.number,
            ..Self::default()
        };
        empty.write(netd).await?;
        for id in versions(netd).await?.values() {
            Call::delete(format!("/configs/{id}"))
                .to::<Value>(netd)
                .await?;
        }
        Ok(())
    }

    pub(crate) async fn write(&mut self, netd: &Client) -> Result<()> {
        let earlier = versions(netd).await?;
        if earlier.keys().any(|it| *it > self.number) {
            return Err(Error::blocked(
                Code::Concurrent,
                "another `netctl migrate` has changed the journal",
            ));
        }
        let is_open = !self.is_final && !self.groups.is_empty();
        // A Compose file may state the name that an unnamed volume has got at a return.
        let renamed = self
            .groups
            .iter()
            .flat_map(Group::volumes)
            .filter(|it| it.source != it.name)
            .map(|it| SwarmClaim::Volume(it.source.clone()));
        let in_swarm = self
            .claims
            .iter()
            .filter(|it| !self.has_moved(it.0))
            .flat_map(|it| it.1)
            .cloned()
            .chain(renamed)
            .map(|it| it.to_string());
        let borrowed = self
            .groups
            .iter()
            .filter(|_| is_open)
            .flat_map(Group::volumes);
        let leaving = self.groups.iter().filter(|it| it.is_leaving && is_open);
        let returning = leaving.clone().flat_map(Group::volumes);
        let leaving = leaving.flat_map(|it| it.services.keys().map(String::as_str));
        let labels = json!({
            LEAVING_LABEL: Vec::from_iter(leaving).join(","),
            RETURNING_LABEL: Vec::from_iter(BTreeSet::from_iter(returning.map(|it| &*it.name))).join(","),
            JOURNAL_LABEL: is_open.to_string(),
            IN_SWARM_LABEL: Vec::from_iter(BTreeSet::from_iter(in_swarm)).join(","),
            BORROWED_LABEL: Vec::from_iter(BTreeSet::from_iter(borrowed.map(|it| &it.name).chain(&self.devices).map(String::as_str))).join(","),
        });
        let spec = json!({"Name": format!("{JOURNAL_PREFIX}{}", self.number + 1), "Labels": labels, "Data": STANDARD.encode(serde_json::to_vec(self)?)});
        Call::post("/configs/create", spec)
            .to::<Value>(netd)
            .await?;
        self.number += 1;
        for id in earlier.values() {
            Call::delete(format!("/configs/{id}"))
                .to::<Value>(netd)
                .await?;
        }
        Ok(())
    }
}

/// The IDs of the journal's configs, by number.
async fn versions(netd: &Client) -> Result<BTreeMap<u64, String>> {
    let configs: Vec<Object> = Call::get("/configs").to(netd).await?;
    Ok(configs
        .into_iter()
        .filter_map(|it| Some((it.name().strip_prefix(JOURNAL_PREFIX)?.parse().ok()?, it.id)))
        .collect())
}
