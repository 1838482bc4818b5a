//! Events of this node's containers and of the daemon, and on managers of the cluster's objects.
//!
//! ```text
//! containers, requests ─┐              ┌─► clients that follow them
//! cluster (the log) ────┼─► Events ────┼─► store ─► journals on disk
//! daemon (the agent) ───┘              └─► netd's log, if they have a message
//! ```

mod daemon;
mod journal;
mod store;
mod task;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use api::Event;
use model::spec::STACK_LABEL;
use runtime::{Condition, Signal};
use tokio::sync::broadcast::{self, Receiver};
use tracing::{info, warn};

use crate::host::lock;
use store::Store;

pub use daemon::follow_agent;
pub use journal::Past;
pub use store::Selection;
pub use task::describe_task;

/// Events after which a slow client loses some.
const QUEUE: usize = 1024;
/// Most bytes of a message.
const MAX_MESSAGE: usize = 1024;
const SERVICE_LABEL: &str = "com.docker.swarm.service.name";

/// All events. Clones share them. The default has no history.
#[derive(Clone, Debug)]
pub struct Events(Arc<Hub>);

#[derive(Debug)]
struct Hub {
    /// Locked so that no event is both in a new client's past and in its future.
    live: Mutex<broadcast::Sender<Event>>,
    store: Option<Store>,
}

impl Default for Events {
    fn default() -> Self {
        Self::new(None)
    }
}

impl Events {
    /// Events whose history is in a state directory.
    pub(crate) fn open(state: &Path) -> Self {
        let store = Store::start(&state.join(dataplane::DAEMON_STATE_DIR).join("history"));
        Self::new(
            store
                .inspect_err(|error| warn!(%error, "cannot keep a history"))
                .ok(),
        )
    }

    fn new(store: Option<Store>) -> Self {
        let live = Mutex::new(broadcast::Sender::new(QUEUE));
        Self(Arc::new(Hub { live, store }))
    }

    /// Records an event, and logs its message.
    pub fn publish(&self, event: Event) {
        match (one_line(&event.message).as_str(), event.is_warning) {
            ("", _) => {}
            (message, false) => info!("{message}"),
            (message, true) => warn!("{message}"),
        }
        self.record(event);
    }

    /// Records an event without a line in the log.
    pub fn record(&self, mut event: Event) {
        event.message = one_line(&event.message);
        let live = lock(&self.0.live);
        if live.receiver_count() > 0 {
            // The last client may have left just now.
            let _ = live.send(event.clone());
        }
        // A task passes ten states, which are for clients that follow it.
        let is_kept = event.kind != "task" || !event.message.is_empty();
        if let Some(store) = self.0.store.as_ref().filter(|_| is_kept) {
            store.append(event);
        }
    }

    /// The events from now on.
    pub fn subscribe(&self) -> Receiver<Event> {
        lock(&self.0.live).subscribe()
    }

    /// The events so far, and all later ones.
    ///
    /// # Errors
    /// When the files cannot be opened, or too many writes wait for the disk.
    pub async fn past(&self, selection: Selection) -> io::Result<(Past, Receiver<Event>)> {
        let (past, future) = {
            let live = lock(&self.0.live);
            (
                self.0.store.as_ref().map(|it| it.read(selection)),
                live.subscribe(),
            )
        };
        let past = match past {
            Some(past) => past
                .await
                .map_err(|_| io::Error::other("the disk is too slow"))??,
            None => Past::default(),
        };
        Ok((past, future))
    }

    /// Notes what has happened to a container of this node, with Docker's attributes.
    pub(crate) fn container(&self, action: &str, container: api::Container) {
        let mut attributes = container.spec.task.labels;
        attributes.insert("name".to_owned(), container.name);
        attributes.insert("image".to_owned(), container.image);
        self.publish(labelled(
            Event::now("container", action, &container.id),
            attributes,
        ));
    }

    /// The same with further attributes.
    pub fn container_with(
        &self,
        action: &str,
        mut container: api::Container,
        more: &[(&str, &str)],
    ) {
        let more = more
            .iter()
            .map(|&(name, value)| (name.into(), value.into()));
        container.spec.task.labels.extend(more);
        self.container(action, container);
    }

    /// Notes that a container is sent a signal.
    pub(crate) fn kill(&self, container: api::Container, signal: Signal) {
        let number = signal.number().to_string();
        self.container_with("kill", container, &[("signal", &number)]);
    }

    /// Notes the result of a container's health check.
    pub(crate) fn health(&self, container: api::Container, condition: Condition) {
        if condition != Condition::Starting {
            self.container(&format!("health_status: {}", condition.as_str()), container);
        }
    }

    /// Notes that a container or task lives on after the kernel has killed one of its processes.
    pub(crate) fn oom_kill(
        &self,
        (kind, id): (&str, &str),
        name: &str,
        mut labels: BTreeMap<String, String>,
    ) {
        labels.insert("name".to_owned(), name.to_owned());
        let message = format!("a process of {name} was killed: out of memory");
        self.publish(Event {
            message,
            is_warning: true,
            ..labelled(Event::now(kind, "oom", id), labels)
        });
    }

    /// Notes that a container's process has ended.
    pub(crate) fn die(&self, mut container: api::Container) {
        if container.out_of_memory {
            self.container("oom", container.clone());
        }
        let attributes = &mut container.spec.task.labels;
        attributes.extend(
            container
                .exit
                .map(|it| ("exitCode".to_owned(), it.to_string())),
        );
        if let Some((end, start)) = container.finished.zip(container.started) {
            let seconds = end.0.duration_since(start.0).unwrap_or_default().as_secs();
            attributes.insert("execDuration".to_owned(), seconds.to_string());
        }
        self.container("die", container);
    }

    /// Notes what has happened to an image, a volume or a network of this node.
    pub fn object(&self, kind: &str, action: &str, (id, name): (&str, &str)) {
        self.publish(Event {
            attributes: BTreeMap::from([("name".to_owned(), name.to_owned())]),
            ..Event::now(kind, action, id)
        });
    }
}

/// An event with these attributes, and with the service and the stack that they name.
fn labelled(event: Event, attributes: BTreeMap<String, String>) -> Event {
    let label = |name| attributes.get(name).cloned().unwrap_or_default();
    Event {
        service: label(SERVICE_LABEL),
        stack: label(STACK_LABEL),
        attributes,
        ..event
    }
}

/// Messages quote the output of programs, which must not forge lines of the log or control a terminal.
fn one_line(text: &str) -> String {
    let text = text[..text.floor_char_boundary(MAX_MESSAGE)].trim_end();
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn clients_get_the_past_once_and_then_the_future() {
        let state = tempfile::tempdir().unwrap();
        let before = Events::open(state.path());
        before.object("volume", "create", ("data", "data"));
        before.publish(Event::now("task", "update", "1"));
        before.publish(Event {
            message: "one\ntwo\x1b\n".to_owned(),
            ..Event::now("task", "update", "2")
        });
        before.past(Selection::All).await.unwrap();

        let events = Events::open(state.path());
        let (all, mut live) = events.past(Selection::All).await.unwrap();
        let (notable, _) = events.past(Selection::Notable).await.unwrap();
        events.object("volume", "destroy", ("data", "data"));
        assert_eq!(messages(&all), ["one two ", ""]);
        assert_eq!(messages(&notable), ["one two "]);
        assert_eq!(live.try_recv().unwrap().action, "destroy");
        assert!(live.try_recv().is_err());
    }

    fn messages(past: &Past) -> Vec<String> {
        let mut all = Vec::new();
        let visit = |line: &str| {
            all.push(serde_json::from_str::<Event>(line).unwrap().message);
            true
        };
        past.visit(None, visit).unwrap();
        all
    }
}
