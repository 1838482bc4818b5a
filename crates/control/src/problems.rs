//! The one list of a cluster's problems, which netctl, the web UI, `doctor`, the metrics and the alerts read.
//!
//! Each problem follows from the state and from a manager's [`Observations`]. Planned work, such as a deploy or a drain, is no
//! problem however long it takes: a missing task counts only if a record says why it is missing. A [`Tracker`] works on the
//! differences between states.

mod code;
mod data;
mod nodes;
mod services;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use model::Id;

use crate::command_line::netctl;
use crate::object::{
    Alert, BackupRecord, Cluster, Network, Node, ProblemRecord, Service, Task, TaskEndings,
};
use crate::state::{Key, State};
use crate::time::Time;
pub use code::Code;
pub(crate) use services::is_short;
pub use services::{given_up, is_late, recent_failures};

/// Maximum length of a cause in bytes. It may quote the output of programs.
const MAX_CAUSE: usize = 1024;

/// Something that needs the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The code's topic and the object, as in `service/web`. It stays the same while the problem lasts, even if the code changes.
    pub key: String,
    pub code: Code,
    /// The name of the node, service, volume, address or alert.
    pub object: String,
    pub title: String,
    pub cause: String,
    pub since: Time,
    /// Whether something is down, or data is in danger.
    pub is_critical: bool,
    /// A command line that works in the present state.
    pub next: String,
    /// The node on which that command has to run; `None` for any manager.
    pub next_on: Option<String>,
    /// The key of the problem that causes this one. That problem is no effect itself.
    pub effect_of: Option<String>,
    /// The ended task whose output may explain the problem.
    pub task: Option<Id>,
}

/// Facts that a manager has besides the state.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// `None` while the manager has a quorum.
    pub isolation: Option<Isolation>,
    /// The faults of floating addresses, from gossip.
    pub addresses: Vec<(IpAddr, String)>,
}

/// The view of a manager without a quorum, whose state no longer says which nodes are down.
#[derive(Clone, Debug)]
pub struct Isolation {
    /// The name of this manager.
    pub manager: String,
    pub since: Time,
    /// The nodes that do not answer it, each with the start of its silence.
    pub silent: BTreeMap<Id, Time>,
}

/// The problems of the last state, by object.
#[derive(Debug, Default)]
pub struct Tracker {
    state: State,
    of_nodes: BTreeMap<Id, Vec<Problem>>,
    of_services: BTreeMap<Id, Problem>,
    /// The services that can get a problem without a change of the state.
    timed: BTreeSet<Id>,
}

impl Tracker {
    /// All problems: the critical ones first, then the oldest, each followed by its effects.
    pub fn list(&mut self, state: &State, observed: &Observations, now: Time) -> Vec<Problem> {
        let seen = observed
            .isolation
            .as_ref()
            .map(|isolation| nodes::as_seen(state, isolation));
        let state = seen.as_ref().unwrap_or(state);
        self.update(state, now);
        let known = self.of_nodes.values().flatten();
        let mut all = Vec::from_iter(known.chain(self.of_services.values()).cloned());
        all.extend(data::of_volumes(state, now));
        all.extend(data::of_backups(state, now));
        all.extend(of_addresses(&observed.addresses, now));
        all.extend(state.all::<Alert>().filter_map(|alert| of_alert(alert)));
        let records = open_records(state);
        for problem in &mut all {
            if let Some(record) = records.get(problem.key.as_str()) {
                problem.since = record.since;
            }
        }
        if let Some(isolation) = &observed.isolation {
            nodes::add_lost_quorum(state, isolation, &mut all);
        }
        group(all)
    }

    /// Whether the last list can change by time alone.
    #[must_use]
    pub fn depends_on_time(&self) -> bool {
        let has_due_backup = || {
            crate::backups::subjects(&self.state)
                .into_iter()
                .filter_map(|subject| subject.record(&self.state))
                .any(BackupRecord::is_pending)
        };
        !self.of_services.is_empty() || !self.timed.is_empty() || has_due_backup()
    }

    fn update(&mut self, state: &State, now: Time) {
        let old = std::mem::replace(&mut self.state, state.clone());
        let mut nodes = BTreeSet::from_iter(state.changed_since::<Node>(&old).map(|node| node.id));
        let mut services = BTreeSet::from_iter(self.of_services.keys().copied());
        services.extend(&self.timed);
        services.extend(state.changed_since::<Service>(&old).map(|new| new.id));
        services.extend(state.changed_since::<TaskEndings>(&old).map(|new| new.id));
        services.extend(state.changed_since::<Task>(&old).map(|task| task.service));
        let on_nodes = nodes.iter().flat_map(|node| state.tasks_on(*node));
        services.extend(on_nodes.map(|task| task.service));
        if !nodes.is_empty() {
            services.extend(state.candidates::<Service>(Key::Global).map(|any| any.id));
        }
        // These wait for the tasks of other services.
        services.extend(
            state
                .candidates::<Service>(Key::Guest)
                .map(|guest| guest.id),
        );
        let claimants = state
            .changed_since::<crate::Volume>(&old)
            .flat_map(|volume| &volume.services)
            .filter_map(|name| state.named::<Service>(name));
        services.extend(claimants.map(|service| service.id));
        nodes.extend(self.of_nodes.keys());
        if state.changed_since::<Network>(&old).next().is_some()
            || state.changed_since::<Cluster>(&old).next().is_some()
        {
            nodes.extend(state.all::<Node>().map(|node| node.id));
        }
        for id in nodes {
            let problems = state.get(id).map(|node| nodes::of(state, node));
            match problems.filter(|problems| !problems.is_empty()) {
                Some(problems) => self.of_nodes.insert(id, problems),
                None => self.of_nodes.remove(&id),
            };
        }
        for id in services {
            let service = state.get::<Service>(id);
            match service.and_then(|service| services::of(state, service, now)) {
                Some(problem) => self.of_services.insert(id, problem),
                None => self.of_services.remove(&id),
            };
            if service.is_some_and(|service| services::depends_on_time(state, service)) {
                self.timed.insert(id);
            } else {
                self.timed.remove(&id);
            }
        }
    }
}

impl Problem {
    fn new(code: Code, object: &str, cause: &str, since: Time, next: String) -> Self {
        Self {
            key: code.key(object),
            code,
            object: object.to_owned(),
            title: code.title(object),
            cause: cause[..cause.floor_char_boundary(MAX_CAUSE)].to_owned(),
            since,
            is_critical: code.is_critical(),
            next,
            next_on: None,
            effect_of: None,
            task: None,
        }
    }
}

/// The records of the problems that have not ended, by key.
pub(crate) fn open_records(state: &State) -> BTreeMap<&str, &Arc<ProblemRecord>> {
    let open = state
        .all::<ProblemRecord>()
        .filter(|record| record.ended.is_none());
    open.map(|record| (record.key.as_str(), record)).collect()
}

/// Sorts the problems, and makes each effect name a first cause that is in the list.
fn group(mut all: Vec<Problem>) -> Vec<Problem> {
    let rank = |problem: &Problem| (!problem.is_critical, problem.since, problem.key.clone());
    let known = BTreeMap::from_iter(all.iter().map(|problem| {
        let entry = (problem.effect_of.clone(), rank(problem));
        (problem.key.clone(), entry)
    }));
    for problem in &mut all {
        let listed = |key: &Option<String>| key.clone().filter(|key| known.contains_key(key));
        let causes = std::iter::successors(listed(&problem.effect_of), |key| listed(&known[key].0));
        problem.effect_of = causes.last();
    }
    all.sort_by_cached_key(|problem| {
        let first = problem.effect_of.as_ref().unwrap_or(&problem.key);
        (&known[first].1, problem.effect_of.is_some(), rank(problem))
    });
    all
}

fn of_addresses(faults: &[(IpAddr, String)], now: Time) -> impl Iterator<Item = Problem> {
    faults
        .chunk_by(|one, next| one.0 == next.0)
        .map(move |faults| {
            let causes = Vec::from_iter(faults.iter().map(|(_, fault)| fault.as_str()));
            Problem::new(
                Code::AddressFault,
                &faults[0].0.to_string(),
                &causes.join("; "),
                now,
                netctl(&["address", "ls", "--no-trunc"]),
            )
        })
}

fn of_alert(alert: &Alert) -> Option<Problem> {
    let failure = alert.delivery.as_ref();
    let failure = failure.filter(|delivery| !delivery.error.is_empty())?;
    let cause = format!(
        "{}; a successful `netctl alert test {}` ends this problem",
        failure.error, alert.name
    );
    let next = netctl(&["alert", "ls"]);
    Some(Problem::new(
        Code::AlertFails,
        &alert.name,
        &cause,
        failure.since,
        next,
    ))
}
