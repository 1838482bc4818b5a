//! The end of all tasks and containers before the host powers off.
//!
//! Life cycles stop their processes as usual, tasks after a drain. Records of standalone containers stay as they are, so that
//! restart policies apply after the boot. Processes without a life cycle are stopped by the settings in their directories.

use std::path::Path;
use std::time::Duration;

use api::ContainerState;
use control::Task;
use model::chain;
use runtime::{Executor, Running};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::{Containers, RUNNING, Stop};
use crate::host::{TASKS, shim};

const POLL: Duration = Duration::from_millis(50);
/// Time after the last process for unmounting volumes, and for managers to record the ends of tasks.
const CLEAN_TIMEOUT: Duration = Duration::from_secs(5);

impl Containers {
    /// Stops all tasks and containers, and starts no others. Returns when they have ended.
    pub async fn shut_down(&self) {
        let shared = &*self.0;
        let tasks = shared.tasks.adopt().unwrap_or_default();
        for (_, running) in tasks.iter().filter(|(_, it)| it.is_frozen()) {
            // If it stays paused, it is killed after its grace period.
            let _ = running.freeze(false);
        }
        // Before the worker ends attachments, which would leave restart policies in force.
        self.request_stops();
        shared.assigned.begin_shutdown();
        // Tasks have no life cycle until a manager has answered.
        if !shared.assigned.is_supervised() {
            stop_all(alive(&shared.tasks)).await;
        }
        let has_process = || {
            // A process whose record cannot be read has no life cycle.
            self.list()
                .iter()
                .any(|it| it.process().is_ok_and(|it| it.has_shim()))
                || !alive(&shared.tasks).is_empty()
        };
        while has_process() {
            sleep(POLL).await;
            // A start may have been under way.
            self.request_stops();
        }
        let is_clean = || {
            let assignment = shared.assigned.get();
            let is_recorded = tasks
                .iter()
                .all(|(id, _)| assignment.get::<Task>(*id).is_none());
            is_recorded
                && self
                    .list()
                    .iter()
                    .all(|it| !it.phase.borrow().state.is_active())
        };
        let cleaned = async {
            while !is_clean() {
                sleep(POLL).await;
            }
        };
        if timeout(CLEAN_TIMEOUT, cleaned).await.is_err() {
            warn!("not all ends of tasks and containers are recorded");
        }
    }

    fn request_stops(&self) {
        for container in self.list() {
            if container.phase.borrow().state == ContainerState::Paused {
                // If it stays paused, it is killed after its grace period.
                let _ = container.pause(false);
            }
            container.request.send_if_modified(|request| {
                let is_new = request.stop.is_none();
                request.stop.get_or_insert_with(Stop::default);
                is_new
            });
        }
    }
}

/// Stops the tasks and containers in a state directory whose netd is not running. The next netd finds them ended.
pub async fn stop_unsupervised(state: &Path) {
    let executors = [TASKS, RUNNING].map(|it| Executor::new(shim(), state.join(it)));
    stop_all(executors.iter().flat_map(alive).collect()).await;
}

fn alive(executor: &Executor) -> Vec<Running> {
    let all = executor.adopt().unwrap_or_default().into_iter();
    all.map(|(_, it)| it).filter(Running::has_shim).collect()
}

/// Stops all at once.
async fn stop_all(all: Vec<Running>) {
    let stop = |running: Running| async move {
        if let Err(error) = running.stop_as_started().await {
            let directory = running.directory().display();
            warn!(%directory, error = chain(&error), "cannot stop a task or container");
        }
    };
    all.into_iter()
        .map(stop)
        .collect::<JoinSet<_>>()
        .join_all()
        .await;
}
