//! Assigns tasks to nodes.
//!
//! Equal tasks of one service are placed as a group: [`fit`] excludes nodes, and [`ranking`] picks the best one for
//! each task. Tasks of global services have a node already, which only has to fit.

mod avoidance;
mod balance;
mod failures;
mod fit;
mod host_ports;
mod node_info;
mod predecessors;
mod ranking;
mod unmatched;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Id;
use model::spec::Availability;

use crate::constraint::meets;
pub(crate) use balance::plan_moves;
pub(crate) use node_info::Room;

use crate::draft::Draft;
use crate::object::{
    Kind, Node, NodeState, Service, Task, TaskState, TaskStatus, Volume, is_placed, is_wanted,
};
use crate::shared_network::{self, Guests};
use crate::state::State;
use crate::volumes::claim::{Claim, claims, data_mounts};
use crate::volumes::{self, ties};
use failures::Failures;
use node_info::NodeSet;
use ranking::Ranking;
use unmatched::Unmatched;

/// Assigns tasks to nodes.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    /// Tasks for which there was no room, or whose node is not committed yet.
    waiting: BTreeSet<Id>,
    /// Those of them that share the network of another task.
    waiting_guests: BTreeSet<Id>,
    /// The other tasks without a node.
    unmatched: Unmatched,
    failures: Failures,
    nodes: NodeSet,
    /// Tasks that wait for host ports of their own.
    crowded: Vec<Id>,
    awaited_restore: Option<ReasonToWait>,
}

/// A reason to wait from a part of the leader that uses the scheduler itself.
type ReasonToWait = fn(&State, &Task) -> Option<&'static str>;

impl Scheduler {
    pub(crate) fn new(awaited_restore: ReasonToWait) -> Self {
        Self {
            awaited_restore: Some(awaited_restore),
            ..Self::default()
        }
    }

    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        let due = self.changed_tasks(draft);
        if !due.is_empty() {
            self.place_all(draft, due);
        }
    }

    pub(crate) fn take_crowded(&mut self) -> Vec<Id> {
        std::mem::take(&mut self.crowded)
    }

    fn place_all(&mut self, draft: &mut Draft, due: Vec<Arc<Task>>) {
        let mut groups: BTreeMap<_, Vec<Arc<Task>>> = BTreeMap::new();
        let mut predecessors = predecessors::Predecessors::default();
        let guests = Guests::of(draft);
        for task in due {
            guests.move_provider(draft, &task);
            if let Some(reason) = predecessors
                .reason_to_wait(draft, &task)
                .or_else(|| (self.awaited_restore?)(draft, &task))
                .map(str::to_owned)
                .or_else(|| ties::reason_to_wait(draft, &task))
                .or_else(|| shared_network::reason_to_wait(draft, &task))
            {
                refuse(draft, &task, &reason);
                continue;
            }
            let provider = shared_network::running_provider(draft, &task).cloned();
            if let Some(provider) = provider
                .as_ref()
                .filter(|provider| task.network_of != Some(provider.id))
            {
                draft.change(task.id, |task: &mut Task| {
                    task.network_of = Some(provider.id)
                });
            }
            let beside = provider.and_then(|provider| provider.node);
            let task = guests
                .constrained(draft, &task, beside)
                .map_or(task, Arc::new);
            // Tasks with a fixed node come first.
            let key = (
                task.node.is_none(),
                task.service,
                task.generation,
                Vec::from_iter(node_info::host_ports(&task)),
            );
            groups.entry(key).or_default().push(task);
        }
        let hosts = &mut self.nodes;
        hosts.update(draft);
        #[cfg(test)]
        hosts.check(draft);
        for ((is_free, service, generation, _), mut group) in groups {
            let stored = draft.get::<Task>(group[0].id);
            let stored = stored.filter(|task| is_free && Unmatched::can_hold(draft, task));
            if let Some(reason) = stored.and_then(|task| fit::unmatched(task, hosts.all_mut())) {
                for task in &group {
                    refuse(draft, task, &format!("no suitable node ({reason})"));
                    self.waiting.remove(&task.id);
                    self.unmatched.insert(task);
                }
                continue;
            }
            // In a takeover, tasks fail until their database is up, and each has its files on its own node.
            let is_moving = draft
                .get::<Service>(service)
                .and_then(|service| draft.moved(&service.spec))
                .is_some_and(|moved| moved.is_moving);
            let failures = self.failures.of(service, generation).filter(|_| !is_moving);
            hosts.select_service(service, draft, failures);
            if is_free && !claims(draft, &group[0]).is_empty() {
                for task in &group {
                    place_with_volumes(draft, hosts, task);
                }
            } else if is_free {
                place_on_owner(draft, hosts, &mut group);
                place(draft, hosts, &group);
            } else {
                confirm(draft, hosts, &group);
            }
            self.crowded
                .extend(host_ports::crowded(draft, hosts.all_mut(), &group));
        }
        hosts.mark_counted(draft);
    }

    /// The tasks to place: new ones, and all waiting ones if there may be room.
    fn changed_tasks(&mut self, draft: &Draft) -> Vec<Arc<Task>> {
        let has_changed = |kind| !draft.changed(kind).is_empty();
        let mut has_room = [Kind::Node, Kind::Volume, Kind::NodeData, Kind::Takeover]
            .into_iter()
            .any(has_changed);
        let (mut new, mut has_started) = (BTreeSet::new(), false);
        for id in draft.changed(Kind::Task) {
            self.unmatched.remove(id);
            let task = draft.get::<Task>(id);
            if task.is_some_and(|task| is_waiting(task)) {
                new.insert(id);
                self.waiting_guests.extend(
                    task.and_then(|task| task.spec.network_provider())
                        .map(|_| id),
                );
                continue;
            }
            self.waiting.remove(&id);
            self.waiting_guests.remove(&id);
            has_started |= task.is_some_and(|task| task.status.state == TaskState::Running);
            has_room |= task.is_none_or(|task| !is_wanted(task) || task.status.state.has_ended());
            if let Some(task) = task {
                self.failures.note(task);
            }
        }
        self.failures.forget(draft.time());
        new.extend(self.waiting_guests.iter().filter(|_| has_started));
        new.extend(self.unmatched.take_due(draft));
        self.waiting.extend(&new);
        let due = if has_room { &self.waiting } else { &new };
        let tasks = due.iter().filter_map(|id| draft.get(*id));
        tasks.cloned().collect()
    }
}

/// Whether the waiting successor of a task would get a node in its place, alone or with all others that find none: two
/// services may swap their places.
pub(crate) fn fits_in_place(draft: &Draft, task: &Arc<Task>) -> bool {
    let is_stuck = |it: &&Arc<Task>| {
        is_waiting(it) && it.desired == TaskState::Ready && !it.status.error.is_empty()
    };
    let all_stuck = || Vec::from_iter(draft.all::<Task>().filter(is_stuck).cloned());
    fit_in_place(draft, vec![task.clone()]) || is_stuck(&task) && fit_in_place(draft, all_stuck())
}

/// Whether all these tasks would be placed once the other tasks of their slots are gone.
fn fit_in_place(before: &Draft, tasks: Vec<Arc<Task>>) -> bool {
    let mut draft = before.clone();
    let slots = tasks
        .iter()
        .flat_map(|it| before.tasks_in(it.service, it.slot));
    for old in slots.filter(|it| it.is_wanted() && is_placed(it)) {
        draft.remove::<Task>(old.id);
    }
    Scheduler::default().place_all(&mut draft, tasks.clone());
    tasks
        .iter()
        .all(|task| draft.get::<Task>(task.id).is_some_and(|it| is_placed(it)))
}

fn is_waiting(task: &Task) -> bool {
    task.status.state == TaskState::Pending && is_wanted(task)
}

/// Places equal tasks as far as there are nodes for them.
fn place(draft: &mut Draft, hosts: &mut NodeSet, group: &[Arc<Task>]) {
    let Some(task) = group.first() else {
        return;
    };
    let places = Ranking::new(hosts.all_mut(), task);
    let nodes: Vec<Id> = places.take(group.len()).collect();
    for (task, node) in group.iter().zip(&nodes) {
        assign(draft, task, *node, "scheduler assigned task to node");
    }
    let left = &group[nodes.len()..];
    if !left.is_empty() {
        let reason = match fit::explain(task, hosts.all_mut()) {
            reason if reason.is_empty() => "no suitable node".to_owned(),
            reason => format!("no suitable node ({reason})"),
        };
        left.iter().for_each(|task| refuse(draft, task, &reason));
    }
}

/// Keeps one replica with the data that its service has had as a single task, and takes it out of the group.
fn place_on_owner(draft: &mut Draft, hosts: &mut NodeSet, group: &mut Vec<Arc<Task>>) {
    let volumes = data_mounts(&group[0].spec).filter_map(|it| draft.named::<Volume>(it.name));
    let owned = volumes
        .filter(|it| it.services.is_empty())
        .find_map(|it| Some((it.owner?, it.name.clone())));
    let Some((owner, name)) = owned else {
        return;
    };
    let writes = data_mounts(&group[0].spec).any(|it| it.name == name && it.writes);
    if let Some(index) = group
        .iter()
        .position(|it| writes && awaits_return(draft, it, owner))
    {
        let owner = draft.node_name(owner);
        let reason = format!(
            "volume data is on {owner} ({name}): the node does not answer, and the task waits for it; to run on another copy without this data, run `netctl node update --availability drain {owner}`"
        );
        return refuse(draft, &group.remove(index), &reason);
    }
    let Some(host) = hosts.get_mut(owner).filter(|it| it.rank().0 == 0) else {
        return;
    };
    let (node, service) = (host.node.id, group[0].service);
    let present: Vec<_> = draft
        .tasks_on(node)
        .filter(|it| it.service == service && it.is_wanted() && is_placed(it))
        .collect();
    // A task that is not yet to run waits for the one in its slot.
    let is_next = |task: &Arc<Task>| {
        present
            .iter()
            .all(|it| it.slot == task.slot && task.desired < TaskState::Running)
    };
    if let Some(index) = group
        .iter()
        .position(|it| is_next(it) && fit::misfit(it, host).is_none())
    {
        let task = group.remove(index);
        host.take(&task);
        assign(
            draft,
            &task,
            node,
            "scheduler assigned task to the node of its volume",
        );
    }
}

/// Whether a task takes the place of one on a silent node. If it ran elsewhere, none would return there.
fn awaits_return(state: &State, task: &Task, node: Id) -> bool {
    let may_return = |it: &Arc<Node>| {
        it.is_silent()
            && it.spec.availability == Availability::Active
            && meets(it, &task.spec.placement.constraints)
    };
    let slot = state.tasks_in(task.service, task.slot);
    let last = slot
        .filter(|it| it.node.is_some())
        .max_by_key(|it| it.age());
    last.is_some_and(|it| it.node == Some(node)) && state.get(node).is_some_and(may_return)
}

/// Places a task on the node that has its data, or anywhere if there is none yet.
fn place_with_volumes(draft: &mut Draft, hosts: &mut NodeSet, task: &Arc<Task>) {
    let claims = claims(draft, task);
    let home = match volumes::home(draft, task, &claims) {
        Ok(home) => home,
        Err(reason) => return refuse(draft, task, &reason),
    };
    let node = home.as_ref().map(|it| it.node);
    let fits = |id: &Id| {
        draft
            .get::<Node>(*id)
            .is_some_and(|it| meets(it, &task.spec.placement.constraints))
    };
    let node = node.or_else(|| {
        let near = [
            volumes::readers(draft, &claims),
            volumes::usage::neighbours(draft, &claims),
        ];
        near.concat().into_iter().find(fits)
    });
    let mut misfit = String::new();
    if let Some(host) = node.and_then(|it| hosts.get_mut(it)) {
        let is_open = host.is_open;
        host.is_open |= home.as_ref().is_some_and(|it| it.is_owner);
        let mut asked = Task::clone(task);
        if is_held_back(draft, task, &claims) {
            Arc::make_mut(&mut asked.spec).placement.constraints.clear();
        }
        misfit = fit::explain(&asked, std::slice::from_ref(host));
        host.is_open = is_open;
        if misfit.is_empty() {
            host.take(task);
            assign(
                draft,
                task,
                host.node.id,
                "scheduler assigned task to the node of its volume",
            );
            return volumes::take(draft, task.id, &claims);
        }
    }
    if let Some(home) = home {
        if draft.is_down(home.node) {
            misfit = format!(
                "node {} is down; start the node, or if the node is lost, see `netctl volume recover --help`",
                draft.node_name(home.node)
            );
        }
        return refuse(draft, task, &format!("{}: {misfit}", home.text));
    }
    place(draft, hosts, std::slice::from_ref(task));
    if draft.get::<Task>(task.id).is_some_and(|it| is_placed(it)) {
        volumes::take(draft, task.id, &claims);
    }
}

/// Whether a task's volume has failed to leave the node on which its slot has run. It then runs there, whatever its constraints.
fn is_held_back(state: &State, task: &Task, claims: &[Claim]) -> bool {
    let mut volumes = claims
        .iter()
        .filter_map(|it| state.named::<Volume>(&it.name));
    volumes.any(|volume| {
        let mut slot = state.tasks_in(task.service, task.slot);
        // The history of the slot may be cut.
        let was_allowed = || {
            let previous = state.get::<Service>(task.service)?.previous.as_ref()?;
            Some(meets(
                state.get::<Node>(volume.owner?)?,
                &previous.task.placement.constraints,
            ))
        };
        volume.failure.is_some()
            && (slot.any(|it| it.node == volume.owner && it.status.running.is_some())
                || was_allowed() == Some(true))
    })
}

/// A node on which all these tasks fit, beside those that are `arriving` there: of those that are allowed, the one with the
/// fewest tasks. The error says why none does.
pub(crate) fn node_for_all(
    state: &State,
    tasks: &[Task],
    is_allowed: impl Fn(Id) -> bool,
    arriving: &[(Id, Task)],
) -> Result<Id, String> {
    let guests = Guests::of(state);
    let constrained = |task: &Task| {
        guests
            .constrained(state, task, None)
            .unwrap_or_else(|| task.clone())
    };
    let tasks = Vec::from_iter(tasks.iter().map(constrained));
    let mut hosts = NodeSet::of(state);
    let mut reasons = BTreeSet::new();
    let mut fitting = Vec::new();
    let hosts = hosts.all_mut().iter_mut();
    for host in hosts.filter(|it| is_allowed(it.node.id)) {
        let node = host.node.id;
        let coming = arriving
            .iter()
            .filter(|(to, _)| *to == node)
            .map(|(_, it)| it);
        coming.clone().for_each(|it| host.take(it));
        let rank = (host.avoided, host.rank());
        let is_available = host.is_open && host.node.status.state == NodeState::Ready;
        let mut reason = (!is_available).then(|| "1 node not available for new tasks".to_owned());
        for (index, task) in tasks.iter().enumerate() {
            let present = state
                .tasks_on(node)
                .filter(|it| is_placed(it) && is_wanted(it));
            let all = present
                .map(AsRef::as_ref)
                .chain(coming.clone())
                .chain(&tasks[..index]);
            host.of_service = all.filter(|it| it.service == task.service).count() as u64;
            let misfit = fit::explain(task, std::slice::from_ref(host));
            reason = reason.or((!misfit.is_empty()).then_some(misfit));
            host.take(task);
        }
        match reason {
            Some(reason) => drop(reasons.insert(reason)),
            None => fitting.push((rank, node)),
        }
    }
    let best = fitting.into_iter().min().map(|(_, node)| node);
    best.ok_or_else(|| Vec::from_iter(reasons).join("; "))
}

/// Assigns tasks to the nodes for which they were created, if they fit.
fn confirm(draft: &mut Draft, hosts: &mut NodeSet, group: &[Arc<Task>]) {
    const CONFIRMED: &str = "scheduler confirmed task can run on preassigned node";
    for task in group {
        let Some(host) = task.node.and_then(|node| hosts.get_mut(node)) else {
            continue;
        };
        if fit::misfit(task, host).is_none() {
            host.take(task);
            assign(draft, task, host.node.id, CONFIRMED);
        } else {
            let reason = fit::explain(task, std::slice::from_ref(host));
            refuse(draft, task, &reason);
        }
    }
}

fn assign(draft: &mut Draft, task: &Task, node: Id, message: &str) {
    let status = TaskStatus {
        state: TaskState::Assigned,
        since: draft.time(),
        message: message.to_owned(),
        ..TaskStatus::default()
    };
    draft.change(task.id, |task: &mut Task| {
        task.node = Some(node);
        task.status = status;
    });
}

fn refuse(draft: &mut Draft, task: &Task, reason: &str) {
    if task.status.error != reason {
        draft.change(task.id, |task: &mut Task| {
            reason.clone_into(&mut task.status.error);
        });
    }
}

#[cfg(test)]
mod tests;
