//! Services that share one network namespace, as by `network_mode: service:NAME`.
//!
//! The *provider* has the namespace, with its addresses and ports. Each task of a *guest* belongs to one task of the provider: it
//! starts on that task's node when that task runs, and is replaced when that task is to end.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Id;
use model::spec::{Availability, Constraint, Operator};

use crate::constraint::meets;
use crate::draft::Draft;
use crate::new_tasks::NewTasks;
use crate::object::{Node, NodeState, Service, Task, TaskState, TaskStatus, Volume};
use crate::state::{Key, State};
use crate::volumes::{claim, ties};

const WAITING: &str = "waiting for a running task of service";

/// The guests by the name of their provider.
#[derive(Debug)]
pub(crate) struct Guests(BTreeMap<String, Vec<Arc<Service>>>);

impl Guests {
    pub(crate) fn of(state: &State) -> Self {
        let mut guests = BTreeMap::<String, Vec<_>>::new();
        for service in state.candidates::<Service>(Key::Guest) {
            if let Some(provider) = service.spec.task.network_provider() {
                guests
                    .entry(provider.to_ascii_lowercase())
                    .or_default()
                    .push(service.clone());
            }
        }
        Self(guests)
    }

    pub(crate) fn get(&self, provider: &str) -> &[Arc<Service>] {
        self.0
            .get(&provider.to_ascii_lowercase())
            .map_or(&[], Vec::as_slice)
    }

    /// Replaces the provider of a waiting task, if some guest cannot run on the provider's node, and another node suits them all.
    pub(crate) fn move_provider(&self, draft: &mut Draft, guest: &Task) -> Option<()> {
        let provider = running_provider(draft, guest)?.clone();
        let service = draft.get::<Service>(provider.service)?.clone();
        let members = self
            .get(service.spec.name.as_str())
            .iter()
            .chain([&service]);
        let needs = Vec::from_iter(members.flat_map(|member| needs(draft, member)));
        let is_open = |node: &Node| {
            node.spec.availability == Availability::Active && node.status.state == NodeState::Ready
        };
        let is_misplaced = !meets(draft.get::<Node>(provider.node?)?, &needs);
        (is_misplaced
            && draft
                .all::<Node>()
                .any(|node| is_open(node) && meets(node, &needs)))
        .then(|| {
            draft.change(provider.id, |task: &mut Task| {
                task.desired = TaskState::Shutdown
            });
            let mut next = NewTasks::of(&service).task(draft, provider.slot);
            next.desired = TaskState::Ready;
            draft.put(next);
        })
    }

    /// A task as the scheduler has to place it: with the ties of its service, and where the others in its namespace can run.
    /// With a `node`, only there. `None` if that adds no constraint.
    pub(crate) fn constrained(&self, state: &State, task: &Task, node: Option<Id>) -> Option<Task> {
        let tied = ties::constrained(state, task);
        let mut added = Vec::new();
        let provider = task
            .spec
            .network_provider()
            .and_then(|name| state.named::<Service>(name));
        let host = provider.or_else(|| state.get(task.service));
        if let Some(host) = host.filter(|_| !self.0.is_empty()) {
            let members = self.get(host.spec.name.as_str()).iter().chain([host]);
            for other in members.filter(|other| other.id != task.service) {
                added.extend(needs(state, other));
            }
        }
        added.extend(node.and_then(|node| on_active(state, node)));
        if added.is_empty() {
            return tied;
        }
        let mut task = tied.unwrap_or_else(|| task.clone());
        Arc::make_mut(&mut task.spec)
            .placement
            .constraints
            .extend(added);
        Some(task)
    }
}

/// The constraints of a service, with those for its directories and volumes.
fn needs(state: &State, service: &Service) -> Vec<Constraint> {
    let mut needs = service.spec.task.placement.constraints.clone();
    needs.extend(ties::holding(&service.ties, &service.spec).map(|(_, tie)| tie.constraint()));
    for claim in claim::first(service) {
        let volume = state.named::<Volume>(&claim.name);
        let home = volume.and_then(|volume| {
            volume
                .moving
                .as_ref()
                .map(|moving| moving.to)
                .or(volume.owner)
        });
        needs.extend(home.and_then(|node| on_active(state, node)));
    }
    needs
}

/// The constraint for one node; `None` if that node is drained, so that all leave it.
fn on_active(state: &State, node: Id) -> Option<Constraint> {
    state
        .get::<Node>(node)
        .filter(|node| node.spec.availability != Availability::Drain)?;
    Some(Constraint {
        key: "node.id".to_owned(),
        operator: Operator::Equal,
        value: node.to_string(),
    })
}

/// The task in whose namespace the task of a guest can start now.
pub(crate) fn running_provider<'a>(state: &'a State, guest: &Task) -> Option<&'a Arc<Task>> {
    let provider = state.named::<Service>(guest.spec.network_provider()?)?;
    let tasks = state.tasks_of(provider.id);
    let running = tasks.filter(|task| {
        task.is_wanted()
            && task.status.state == TaskState::Running
            && task.status.message != TaskStatus::STOPPING
    });
    running.max_by_key(|task| task.age())
}

/// Why the task of a guest cannot be placed yet.
pub(crate) fn reason_to_wait(state: &State, guest: &Task) -> Option<String> {
    let name = guest.spec.network_provider()?;
    let node = running_provider(state, guest).and_then(|provider| provider.node);
    let is_missing = node.and_then(|node| on_active(state, node)).is_none();
    is_missing.then(|| format!("{WAITING} {name}, whose network it shares"))
}

/// Whether a task has no node only because its provider is not up yet.
pub(crate) fn is_waiting(guest: &Task) -> bool {
    guest.status.error.starts_with(WAITING)
}

/// Whether the task in whose namespace a task runs has ended, or is to end.
pub(crate) fn has_lost_provider(state: &State, guest: &Task) -> bool {
    let is_gone = |id| {
        state
            .get::<Task>(id)
            .is_none_or(|provider| !provider.is_wanted() || provider.status.state.has_ended())
    };
    guest.node.is_some()
        && guest.status.state != TaskState::Complete
        && guest.network_of.is_some_and(is_gone)
}
