//! The progress of a takeover. It is a part of the managers' record, so any manager can go on.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use api::{Client, NodeApi as _};
use model::spec::{MovedService, SwarmClaim, TakeoverRecord};
use serde::{Deserialize, Serialize};

use crate::code::Code;
use crate::error::{Error, Result};
use crate::objects::{Object, list};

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
    /// The claims as this command has found them, by the IDs of services; those of none under an empty one.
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
    /// Whether it stays there only for unnamed volumes, which netd follows by itself once a task has started with them.
    #[serde(default)]
    pub(crate) is_followed: bool,
    /// Its entry in the managers' record.
    #[serde(skip)]
    pub(crate) entry: MovedService,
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
    /// The identity of that image, which holds in both of dockerd's stores.
    #[serde(default)]
    pub(crate) image_identity: Option<String>,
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

    /// Whether these services of netd have been created by a move that has not ended.
    pub(crate) fn is_moving(&self, own: &[Object]) -> bool {
        own.iter()
            .all(|service| self.services[service.name()].entry.is_moving)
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
        let record = netd.takeover().await?.unwrap_or_default();
        let mut journal = Self {
            number: record.number,
            claims: [(String::new(), record.claims.into_iter().collect())].into(),
            ..Self::parse(&record.journal)?
        };
        for (name, member) in journal
            .groups
            .iter_mut()
            .flat_map(|group| &mut group.services)
        {
            member.entry = record.services.get(name).cloned().unwrap_or_default();
        }
        Ok(journal)
    }

    /// A record that has come from labels of services alone has no journal.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        Ok(serde_json::from_str(text)?)
    }

    /// Counts a version as its own whose answer has not arrived. Only a command with the hold may do that.
    pub(crate) async fn catch_up(&mut self, netd: &Client) -> Result<()> {
        self.number = netd.takeover().await?.map_or(0, |record| record.number);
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
                if let Some(mut member) = earlier.services.remove(name) {
                    member.entry = MovedService::default();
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

    pub(crate) async fn write(&mut self, netd: &Client) -> Result<()> {
        if !netd.write_takeover(&self.next_record()?).await? {
            return Err(Error::blocked(
                Code::Concurrent,
                "another `netctl migrate` has changed the journal",
            ));
        }
        self.number += 1;
        Ok(())
    }

    fn next_record(&self) -> Result<TakeoverRecord> {
        // A Compose file may state the name that an unnamed volume has got at a return.
        let renamed = self
            .groups
            .iter()
            .flat_map(Group::volumes)
            .filter(|copy| copy.source != copy.name);
        let renamed = renamed.map(|copy| SwarmClaim::Volume(copy.source.clone()));
        let in_swarm = self
            .claims
            .iter()
            .filter(|(service, _)| !self.has_moved(service));
        let open = || self.groups.iter().filter(|_| !self.is_final);
        let leaving = || open().filter(|group| group.is_leaving);
        let name = |copy: &VolumeCopy| copy.name.clone();
        let members = self.groups.iter().flat_map(|group| &group.services);
        Ok(TakeoverRecord {
            number: self.number + 1,
            journal: serde_json::to_string(self)?,
            claims: in_swarm
                .flat_map(|(_, claims)| claims)
                .cloned()
                .chain(renamed)
                .collect(),
            borrowed: open()
                .flat_map(Group::volumes)
                .map(name)
                .chain(self.devices.iter().cloned())
                .collect(),
            leaving: leaving()
                .flat_map(|group| group.services.keys().cloned())
                .collect(),
            returning: leaving().flat_map(Group::volumes).map(name).collect(),
            services: members
                .map(|(name, member)| (name.clone(), member.entry.clone()))
                .collect(),
        })
    }
}
