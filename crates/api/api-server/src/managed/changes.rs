//! Lets a client wait until some objects change.
//!
//! The manager keeps nothing for the client: it compares a digest of the objects' versions with the one that the client has seen.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use api::{Mark, Subject};
use control::command::stack_members;
use control::{Key, Network, Node, Service, State, Stored, Task, TaskState, Volume};
use tokio::time::{Instant, timeout_at};

use crate::ThisNode;
use crate::refusal::Refusal;

const MAX_WAIT: Duration = Duration::from_secs(60);

pub(crate) async fn wait(
    agent: &ThisNode,
    kind: Subject,
    names: &[String],
    since: Option<u64>,
    limit: Duration,
) -> Result<Mark, Refusal> {
    let (manager, end) = (agent.manager()?, Instant::now() + limit.min(MAX_WAIT));
    // The client's own command has to be in the state.
    manager.latest().await?;
    let (state, digest) = loop {
        let (index, state) = manager.indexed_state();
        let digest = digest(&state, kind, names);
        if since != Some(digest) || Instant::now() >= end {
            break (state, digest);
        }
        let _ = timeout_at(end, manager.changed(index)).await;
    };
    let services = if kind == Subject::Service {
        found::<Service>(&state, names)
    } else {
        Vec::new()
    };
    let tasks = services
        .iter()
        .flat_map(|service| state.all_tasks_of(service.id));
    let placed = tasks
        .filter(|task| (TaskState::Assigned..=TaskState::Running).contains(&task.status.state));
    let unchanged = placed
        .map(|task| manager.now().since(task.meta.updated))
        .min();
    Ok(Mark {
        digest,
        is_settled: kind == Subject::Service
            && services
                .iter()
                .all(|service| control::is_settled(&state, service)),
        unchanged_ms: unchanged.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
    })
}

fn found<T: Stored>(state: &State, names: &[String]) -> Vec<Arc<T>> {
    names
        .iter()
        .filter_map(|name| state.find(name).ok())
        .collect()
}

fn digest(state: &State, kind: Subject, names: &[String]) -> u64 {
    let mut versions = Versions {
        state,
        hasher: DefaultHasher::new(),
    };
    match kind {
        Subject::Service => found(state, names)
            .iter()
            .for_each(|service| versions.add_service(service)),
        Subject::Stack => {
            let services = names.iter().flat_map(|name| stack_members(state, name));
            services.for_each(|service| versions.add_service(&service));
        }
        Subject::Node => {
            for node in found::<Node>(state, names) {
                versions.add(&node);
                state.tasks_on(node.id).for_each(|task| versions.add(task));
                state
                    .candidates::<Volume>(Key::Node(node.id))
                    .for_each(|volume| versions.add(volume));
            }
        }
        Subject::Volume => found::<Volume>(state, names)
            .iter()
            .for_each(|volume| versions.add(volume)),
        Subject::Network => found::<Network>(state, names)
            .iter()
            .for_each(|network| versions.add(network)),
    }
    versions.hasher.finish()
}

struct Versions<'a> {
    state: &'a State,
    hasher: DefaultHasher,
}

impl Versions<'_> {
    fn add<T: Stored>(&mut self, object: &Arc<T>) {
        (object.id(), object.meta().version).hash(&mut self.hasher);
    }

    fn add_service(&mut self, service: &Arc<Service>) {
        let state = self.state;
        self.add(service);
        for task in state.all_tasks_of(service.id) {
            self.add::<Task>(task);
            task.node
                .and_then(|node| state.get::<Node>(node))
                .inspect(|node| self.add(node));
            state
                .volumes_of(task.id)
                .for_each(|volume| self.add(volume));
        }
    }
}
