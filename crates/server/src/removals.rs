//! The services that clients have just removed from stacks. A refused `docker stack deploy --prune` gets them back.
//!
//! They stay in memory: the log keeps no password of a removed service.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use api::Caller;
use control::command::prune_window;
use control::{Service, State};
use model::Id;

#[derive(Debug, Default)]
pub(crate) struct Removals(Mutex<Vec<(Caller, Instant, Arc<Service>)>>);

impl Removals {
    /// Leaves out jobs and services without a running task: a finished migration must not run again.
    pub(crate) fn note(&self, before: &State, id: Id) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let expired = all.partition_point(|it| it.1.elapsed() > prune_window(Some(Duration::MAX)));
        all.drain(..expired);
        if let Some(service) = before.get::<Service>(id)
            && control::stack_of(&service.spec.labels).is_some()
            && !service.spec.mode.is_job()
            && before.tasks_of(id).any(|it| !it.status.state.has_ended())
        {
            all.push((Caller::current(), Instant::now(), service.clone()));
        }
    }

    /// Those of the command that a client runs now.
    pub(crate) fn of(&self, caller: &Caller) -> Vec<Arc<Service>> {
        let window = prune_window(caller.age());
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let own = all
            .iter()
            .filter(|it| it.0 == *caller && it.1.elapsed() <= window);
        own.map(|it| it.2.clone()).collect()
    }
}
