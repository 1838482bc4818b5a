//! The part of a stack that its objects do not show.

use std::collections::BTreeMap;
use std::time::Duration;

use model::Id;
use model::spec::{Labels, PublishSpec, ServiceSpec};
use serde::{Deserialize, Serialize};

use super::{Config, Meta, Network, Secret, Service};
use crate::Time;

/// The label with the name of an object's stack, as `docker stack` sets it.
pub const STACK_LABEL: &str = model::spec::STACK_LABEL;

/// The stack of an object with these labels.
#[must_use]
pub fn stack_of(labels: &Labels) -> Option<&str> {
    labels.get(STACK_LABEL).map(String::as_str)
}

/// The history of a stack. It exists only while the stack has services, removed ties or ports, or a deploy holds it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StackHistory {
    pub id: Id,
    pub meta: Meta,
    /// Name of the stack.
    pub name: String,
    /// The stack before its last deploy or rollback; `None` after its first deploy.
    pub previous: Option<Revision>,
    /// Whether a deploy has begun and not finished. A further one keeps `previous`.
    pub is_deploying: bool,
    /// The deploy or rollback that alone may change the stack.
    #[serde(default)]
    pub hold: Option<StackHold>,
    /// Services and networks that other clients have changed since `previous` was saved, which is then more than one release old.
    #[serde(default)]
    pub changed_by_others: Vec<String>,
    /// The volumes of each service of the last deploy that has several: they have to get one owner.
    #[serde(default)]
    pub volume_groups: Vec<Vec<String>>,
    /// Whether a rollback has begun and not finished. A further one waits for it, and does not undo it.
    #[serde(default)]
    pub is_rolling_back: bool,
    /// Whether a deploy has begun, and has neither finished nor changed the release. There is then nothing of it to undo.
    #[serde(default)]
    pub is_stalled: bool,
    /// The nodes of the directories that removed services have written, by their paths.
    #[serde(default)]
    pub removed_ties: BTreeMap<String, model::spec::Constraint>,
    /// The ports of removed services that have had a list of clients or a rate limit.
    #[serde(default)]
    pub removed_ports: Vec<PublishSpec>,
    /// The removed ports of services that have had restrictions, by service: they may return with other numbers, or have none.
    #[serde(default)]
    pub removed_endpoints: BTreeMap<String, Vec<PublishSpec>>,
    #[serde(default)]
    pub removed_services: Vec<PrunedService>,
    /// The start of a deploy that has applied all its services, and whose client has not seen the outcome.
    #[serde(default)]
    pub applied_since: Option<Time>,
    /// Whether a step since `previous` was forced. Only then may another path of a directory have other files.
    #[serde(default)]
    pub was_forced: bool,
    /// Whether `previous` is an unfinished deploy that a rollback has undone.
    #[serde(default)]
    pub is_previous_unfinished: bool,
    /// The reasons for which new services of Docker's client have been refused once, by their names.
    #[serde(default)]
    pub refusals: BTreeMap<String, (Time, String)>,
}

/// A service that has been removed, and may return, also under another name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PrunedService {
    pub(crate) spec: ServiceSpec,
    pub(crate) time: Time,
    #[serde(default)]
    pub(crate) networks: Vec<Network>,
}

impl StackHistory {
    /// Whether it remembers any of removed or refused services.
    pub(crate) fn has_restrictions(&self) -> bool {
        self.removed_ports.len()
            + self.removed_endpoints.len()
            + self.removed_services.len()
            + self.refusals.len()
            > 0
    }

    pub(crate) fn new(id: Id, name: &str) -> Self {
        Self {
            id,
            meta: Meta::default(),
            name: name.to_owned(),
            previous: None,
            is_deploying: false,
            hold: None,
            changed_by_others: Vec::new(),
            volume_groups: Vec::new(),
            is_rolling_back: false,
            is_stalled: false,
            removed_ties: BTreeMap::new(),
            removed_ports: Vec::new(),
            removed_endpoints: BTreeMap::new(),
            removed_services: Vec::new(),
            applied_since: None,
            was_forced: false,
            is_previous_unfinished: false,
            refusals: BTreeMap::new(),
        }
    }

    /// Forgets removed services after 30 days, and refusals after an hour: an old one is no consent.
    pub(crate) fn expire(&mut self, now: Time) {
        const HOUR: Duration = Duration::from_secs(3600);
        self.removed_services
            .retain(|it| now.since(it.time) <= 30 * 24 * HOUR);
        self.refusals.retain(|_, it| now.since(it.0) <= HOUR);
    }

    /// The part that outlasts the stack's services.
    pub(crate) fn emptied(&self) -> Self {
        Self {
            meta: self.meta,
            removed_ties: self.removed_ties.clone(),
            removed_ports: self.removed_ports.clone(),
            removed_endpoints: self.removed_endpoints.clone(),
            removed_services: self.removed_services.clone(),
            refusals: self.refusals.clone(),
            ..Self::new(self.id, &self.name)
        }
    }

    /// The hold that keeps other deploys out at this time.
    #[must_use]
    pub fn held_at(&self, now: Time) -> Option<&StackHold> {
        self.hold.as_ref().filter(|it| it.until > now)
    }
}

/// A lease on a stack, which its client renews.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackHold {
    /// Chosen by the client, which names it in each step.
    pub id: Id,
    /// The client, for people: `ann@laptop, process 4711`.
    pub holder: String,
    pub since: Time,
    pub until: Time,
    /// Whether its command may give directories other files.
    #[serde(default)]
    pub is_forced: bool,
}

/// The objects of a stack at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Revision {
    pub services: Vec<ServiceSpec>,
    /// Its own networks, and the external ones that its services use.
    pub networks: Vec<Network>,
    pub secrets: Vec<Secret>,
    pub configs: Vec<Config>,
    /// For each service with unnamed volumes, by its name.
    #[serde(default)]
    pub unnamed_volumes: BTreeMap<String, UnnamedVolumes>,
    /// The services that had run once, as jobs do.
    #[serde(default)]
    pub completed: Vec<String>,
}

/// The unnamed volumes of a service, for one that takes its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnnamedVolumes {
    pub holder: Id,
    pub paths: Vec<String>,
}

impl UnnamedVolumes {
    pub(crate) fn of(service: &Service) -> Option<Self> {
        let (holder, paths) = (service.volume_holder(), service.unnamed_volumes.clone());
        (!paths.is_empty()).then_some(Self { holder, paths })
    }
}
