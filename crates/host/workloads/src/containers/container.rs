//! A container of this node: its state, the request to end it, and the clients that wait for it.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use api::ContainerState;
use images::ProcessDefaults;
use model::Id;
use runtime::{Files, Running};
use tokio::net::UnixStream;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use super::{ContainerError, Record, lock, record};
use crate::description;
use crate::lifecycle::driver::POLL;
use crate::lifecycle::{Request, Stop};

/// A container of this node.
#[derive(Debug)]
pub struct Container {
    pub id: Id,
    pub(super) directory: PathBuf,
    pub(super) record: Mutex<Record>,
    /// The settings of its image.
    pub(super) image: ProcessDefaults,
    pub phase: watch::Sender<Phase>,
    /// The input of its life cycle.
    pub(super) request: watch::Sender<Request>,
    /// Number of clients that wait for its start, to be attached.
    pub(super) waiting: watch::Sender<usize>,
    /// Its process.
    pub(super) running: Mutex<Option<Running>>,
    /// Whether it stays after its next end though it is to be removed: it is being restarted.
    pub(super) is_kept: AtomicBool,
    /// Held while it is written down; true when it is removed, and nothing is written any more.
    pub(super) writing: Mutex<bool>,
    /// Held while it is started or removed.
    pub(super) turn: tokio::sync::Mutex<()>,
    /// Held while its files are mounted, by a process or for a copy of them.
    pub(super) files: Arc<tokio::sync::Mutex<()>>,
}

/// Files of a container. One that does not run is not started meanwhile.
#[derive(Debug)]
pub struct OpenFiles {
    pub files: Files,
    pub(super) _turn: Option<OwnedMutexGuard<()>>,
}

/// Runtime state of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Phase {
    pub state: ContainerState,
    /// Health status; empty without a health check.
    pub health: &'static str,
    /// Whether it has been removed.
    pub is_gone: bool,
    /// Number of its ends under this netd. A restart can hide the state in between from a waiting client.
    pub ends: u64,
    /// Exit code of the last of them.
    pub exit: Option<i32>,
}

impl Container {
    pub(super) fn new(id: Id, directory: PathBuf, record: Record, image: ProcessDefaults) -> Self {
        let state = match record.started {
            Some(_) => ContainerState::Exited,
            None => ContainerState::Created,
        };
        Self {
            id,
            directory,
            record: Mutex::new(record),
            image,
            phase: watch::Sender::new(Phase {
                state,
                ..Phase::default()
            }),
            request: watch::Sender::default(),
            waiting: watch::Sender::new(0),
            running: Mutex::new(None),
            is_kept: AtomicBool::new(false),
            writing: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            files: Arc::default(),
        }
    }

    /// The container's spec and status.
    pub fn record(&self) -> Record {
        lock(&self.record).clone()
    }

    /// The part of its description that is in its record.
    pub(super) fn stored(&self) -> api::Container {
        let mut record = self.record();
        record.spec.list_directories();
        let container = api::Container {
            image_digest: record.image,
            started: record.started,
            finished: record.finished,
            exit: record.exit,
            out_of_memory: record.out_of_memory,
            error: record.error,
            restarts: record.restarts,
            ports: record.ports,
            ..description::created(self.id, record.name, record.created, record.spec)
        };
        description::with_image(container, &self.image)
    }

    pub(super) fn name(&self) -> String {
        lock(&self.record).name.clone()
    }

    /// Writes down what has become of it, which may be lost in a crash of the host.
    pub(super) fn change(&self, change: impl FnOnce(&mut Record)) {
        change(&mut lock(&self.record));
        let is_removed = lock(&self.writing);
        if *is_removed {
            return;
        }
        if let Err(error) = record::save_state(&self.directory, &self.record()) {
            warn!(container = self.name(), %error, "a change of a container is lost at the next restart");
        }
    }

    /// Writes down what is to become of it, on disk when this returns.
    pub(super) async fn save(self: &Arc<Self>) -> io::Result<()> {
        let container = self.clone();
        let saved = spawn_blocking(move || {
            let is_removed = lock(&container.writing);
            if *is_removed {
                return Err(io::Error::other("the container is being removed"));
            }
            record::save(&container.directory, &container.record())
        });
        saved
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)))
    }

    /// Records whether users want it to run.
    pub(super) async fn want(self: &Arc<Self>, is_wanted: bool) {
        {
            let mut record = lock(&self.record);
            if record.is_wanted == is_wanted {
                return;
            }
            record.is_wanted = is_wanted;
        }
        if let Err(error) = self.save().await {
            warn!(container = self.name(), %error, "cannot save the state of a container; it may be wrong after a restart");
        }
    }

    pub(super) fn set_state(&self, state: ContainerState) {
        self.phase.send_modify(|phase| {
            phase.state = state;
            phase.health = "";
        });
    }

    /// Its process.
    pub fn process(&self) -> Result<Running, ContainerError> {
        let running = lock(&self.running).clone();
        running.ok_or_else(|| ContainerError::NotRunning(self.name()))
    }

    /// Has it end, and returns when it has. It is not started again by itself.
    pub(super) async fn end(&self, stop: Stop) {
        if self.phase.borrow().state == ContainerState::Paused {
            // It cannot end where it is. If it does not go on, it is killed below.
            let _ = self.pause(false);
        }
        self.request
            .send_modify(|request| request.stop = Some(stop));
        self.ended().await;
    }

    /// Stops it for a user, so that it does not restart by itself.
    pub async fn stop(self: &Arc<Self>, stop: Stop) {
        self.want(false).await;
        if self.phase.borrow().state.is_active() {
            self.end(stop).await;
        }
    }

    /// Stops its processes where they are, or has them go on.
    pub fn pause(&self, is_paused: bool) -> Result<(), ContainerError> {
        let running = self.process()?;
        let is_now = self.phase.borrow().state == ContainerState::Paused;
        if is_now == is_paused {
            let word = if is_paused { "already" } else { "not" };
            return Err(ContainerError::Paused(self.name(), word));
        }
        running.freeze(is_paused)?;
        self.phase.send_modify(|phase| {
            phase.state = if is_paused {
                ContainerState::Paused
            } else {
                ContainerState::Running
            };
        });
        Ok(())
    }

    /// Returns when it does not run.
    pub async fn ended(&self) {
        let mut phase = self.phase.subscribe();
        // It lives as long as this container.
        let _ = phase.wait_for(|phase| !phase.state.is_active()).await;
    }

    /// Returns the exit code at its next end, also if a restart follows; at once if it does not run.
    pub(super) async fn next_end(&self) -> Option<i32> {
        let mut phase = self.phase.subscribe();
        let before = phase.borrow().ends;
        let ended = phase.wait_for(|it| !it.state.is_active() || it.ends != before);
        ended.await.ok()?.exit
    }

    /// Returns when it has been removed.
    pub async fn gone(&self) {
        let mut phase = self.phase.subscribe();
        // It lives as long as this container.
        let _ = phase.wait_for(|phase| phase.is_gone).await;
    }

    /// Has the next start wait for a client.
    pub fn queue(self: &Arc<Self>) -> Queued {
        self.waiting.send_modify(|count| *count += 1);
        Queued(self.clone())
    }
}

/// A client that is to be attached to a container, which may not run yet.
#[derive(Debug)]
pub struct Queued(Arc<Container>);

impl Drop for Queued {
    fn drop(&mut self) {
        self.0.waiting.send_modify(|count| *count -= 1);
    }
}

impl Queued {
    /// Connects to the container's input and output as soon as it runs.
    pub async fn connect(self) -> Result<UnixStream, ContainerError> {
        let container = &self.0;
        loop {
            let running = lock(&container.running).clone();
            if let Some(running) = running
                && let Some(stream) = running.attach().await?
            {
                return Ok(stream);
            }
            if container.phase.borrow().is_gone {
                return Err(ContainerError::NotFound(container.name()));
            }
            // The shim listens before the container is marked as running here.
            sleep(POLL).await;
        }
    }
}
