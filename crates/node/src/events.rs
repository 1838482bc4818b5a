//! Events of this node's containers, and on managers of the cluster's objects, for clients of the API.

mod cluster;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use api::{Event, Timestamp};
use runtime::{Condition, Signal};
use tokio::sync::broadcast::{self, Receiver};

pub use cluster::follow;

/// Events that are remembered, as in Docker.
const RECENT: usize = 256;
/// Events after which a slow client loses some.
const QUEUE: usize = 1024;

/// All events. Clones share them.
#[derive(Clone, Debug)]
pub struct Events(Arc<Hub>);

#[derive(Debug)]
struct Hub {
    /// The oldest one is the first.
    recent: Mutex<VecDeque<Event>>,
    live: broadcast::Sender<Event>,
}

impl Default for Events {
    fn default() -> Self {
        Self(Arc::new(Hub {
            recent: Mutex::default(),
            live: broadcast::Sender::new(QUEUE),
        }))
    }
}

impl Events {
    fn publish(&self, event: Event) {
        // No event is both in what a new client gets of the past and in its future.
        let mut recent = self.0.recent.lock().unwrap_or_else(PoisonError::into_inner);
        if self.0.live.receiver_count() > 0 {
            // The last client may have left just now.
            let _ = self.0.live.send(event.clone());
        }
        // Those of tasks are too many, and are for clients that follow them.
        if event.kind != "task" {
            if recent.len() == RECENT {
                recent.pop_front();
            }
            recent.push_back(event);
        }
    }

    /// The remembered events since a moment, and those to come.
    pub fn subscribe(&self, since: Option<Timestamp>) -> (Vec<Event>, Receiver<Event>) {
        let recent = self.0.recent.lock().unwrap_or_else(PoisonError::into_inner);
        let is_wanted = |it: &&Event| since.is_some_and(|since| it.time >= since);
        let past = recent.iter().filter(is_wanted).cloned().collect();
        (past, self.0.live.subscribe())
    }

    /// Notes what has happened to a container of this node, with Docker's attributes.
    pub(crate) fn container(&self, action: &str, container: api::Container) {
        let mut attributes = container.spec.task.labels;
        attributes.insert("name".to_owned(), container.name);
        attributes.insert("image".to_owned(), container.image);
        self.publish(Event {
            time: SystemTime::now().into(),
            kind: "container".to_owned(),
            action: action.to_owned(),
            id: container.id,
            is_shared: false,
            attributes,
        });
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
            time: SystemTime::now().into(),
            kind: kind.to_owned(),
            action: action.to_owned(),
            id: id.to_owned(),
            is_shared: false,
            attributes: BTreeMap::from([("name".to_owned(), name.to_owned())]),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_the_past_once_and_then_the_future() {
        let events = Events::default();
        let publish = |action: &str| events.object("volume", action, ("data", "data"));
        (0..RECENT).for_each(|_| publish("create"));
        publish("start");
        let (past, mut live) = events.subscribe(Some(SystemTime::UNIX_EPOCH.into()));
        assert_eq!(
            (past.len(), past.last().unwrap().action.as_str()),
            (RECENT, "start")
        );
        publish("die");
        assert_eq!(live.try_recv().unwrap().action, "die");
        assert!(live.try_recv().is_err());
        assert!(events.subscribe(None).0.is_empty());
    }
}
