//! The part of a stack that its objects do not show.

use std::collections::BTreeMap;

use model::Id;
use model::spec::{Labels, PublishSpec, ServiceSpec};
use serde::{Deserialize, Serialize};

use super::{Meta, Outcome, Release, Revision};
use crate::Time;

/// The label with the name of an object's stack, as `docker stack` sets it.
pub const STACK_LABEL: &str = model::spec::STACK_LABEL;

/// The stack of an object with these labels.
#[must_use]
pub fn stack_of(labels: &Labels) -> Option<&str> {
    labels.get(STACK_LABEL).map(String::as_str)
}

/// The history of a stack. It exists while the stack has services, a deploy holds it, or it has records of removed services.
///
/// Fields that name format 9 are read by `crate::format9`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StackHistory {
    pub id: Id,
    pub meta: Meta,
    /// Name of the stack.
    pub name: String,
    /// Format 9: the stack before its last deploy or rollback.
    pub previous: Option<Revision>,
    /// Format 9: whether a deploy has begun and not finished.
    pub is_deploying: bool,
    /// The deploy or rollback that alone may change the stack.
    #[serde(default)]
    pub hold: Option<StackHold>,
    /// The services that differ from the running release, since other clients have changed them.
    #[serde(default)]
    pub changed_by_others: Vec<String>,
    /// The volumes of each service of the last deploy that has several: they have to get one owner.
    #[serde(default)]
    pub volume_groups: Vec<Vec<String>>,
    /// Whether a rollback has begun and not finished. A further one goes on with it.
    #[serde(default)]
    pub is_rolling_back: bool,
    /// Format 9: the nodes of the directories that removed services have written, by their paths.
    #[serde(default)]
    pub removed_ties: BTreeMap<String, model::spec::Constraint>,
    /// Format 9: the restricted ports of removed services.
    #[serde(default)]
    pub removed_ports: Vec<PublishSpec>,
    /// Format 9: the removed services that have had constraints from a takeover.
    #[serde(default)]
    pub removed_services: Vec<PrunedService>,
    /// Format 9: whether `previous` is an unfinished deploy that a rollback has undone.
    #[serde(default)]
    pub is_previous_unfinished: bool,
    /// The oldest first.
    #[serde(default)]
    pub releases: Vec<Release>,
    /// The number of the release that the last deploy has made, or the last rollback has restored; 0 for none.
    #[serde(default)]
    pub running: u64,
}

/// A service that has been removed, and may return.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PrunedService {
    pub(crate) spec: ServiceSpec,
    pub(crate) time: Time,
}

impl StackHistory {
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
            removed_ties: BTreeMap::new(),
            removed_ports: Vec::new(),
            removed_services: Vec::new(),
            is_previous_unfinished: false,
            releases: Vec::new(),
            running: 0,
        }
    }

    /// The part that outlasts the stack's services.
    pub(crate) fn emptied(&self) -> Self {
        Self {
            meta: self.meta,
            removed_ties: self.removed_ties.clone(),
            removed_ports: self.removed_ports.clone(),
            removed_services: self.removed_services.clone(),
            ..Self::new(self.id, &self.name)
        }
    }

    /// The hold that keeps other deploys out at this time.
    #[must_use]
    pub fn held_at(&self, now: Time) -> Option<&StackHold> {
        self.hold.as_ref().filter(|it| it.until > now)
    }

    #[must_use]
    pub fn release(&self, number: u64) -> Option<&Release> {
        self.releases
            .iter()
            .find(|release| release.number == number)
    }

    pub(crate) fn running_mut(&mut self) -> Option<&mut Release> {
        let running = self.running;
        let mut releases = self.releases.iter_mut();
        releases.find(|release| release.number == running)
    }

    /// Whether the last deploy or rollback has no good outcome.
    #[must_use]
    pub fn is_unfinished(&self) -> bool {
        let running = self.release(self.running);
        self.is_rolling_back || running.is_some_and(|release| release.outcome != Outcome::Good)
    }

    /// Notes that a deploy or a rollback has followed a refused deploy.
    pub(crate) fn forget_refusal(&mut self) {
        let running = self.running;
        if let Some(refusal) = self
            .releases
            .last_mut()
            .filter(|last| last.number > running)
        {
            refusal.same_as = None;
        }
    }

    /// The release that a rollback without a number restores.
    #[must_use]
    pub fn rollback_target(&self) -> Option<&Release> {
        if self.is_rolling_back {
            return self.release(self.running);
        }
        // A refused deploy has changed nothing, so there is nothing to undo.
        let is_refused = |release: &&Release| {
            release.number > self.running && release.same_as == Some(self.running)
        };
        let refusal = self.releases.last().filter(is_refused);
        let running = refusal.and(self.release(self.running));
        if let Some(running) =
            running.filter(|release| matches!(release.outcome, Outcome::Good | Outcome::Settling))
        {
            return Some(running);
        }
        // After another client's change, the stack is no longer the running release.
        let end = self.running + u64::from(!self.changed_by_others.is_empty());
        self.releases.iter().rfind(|release| {
            release.number < end && release.outcome == Outcome::Good && release.revision.is_some()
        })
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
