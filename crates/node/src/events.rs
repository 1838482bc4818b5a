//! Events of this node's containers, and on managers of the cluster's objects, for clients of the API.

mod cluster;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use api::{Event, Timestamp};
use control::{Assignment, Service, Task};
use model::Id;
use tokio::sync::broadcast::{self, Receiver};

use crate::worker;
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

    /// Notes what has happened to a container of this node.
    pub fn container(
        &self,
        action: &str,
        id: Id,
        (name, image): (&str, &str),
        more: impl IntoIterator<Item = (String, String)>,
    ) {
        let own = [("name", name), ("image", image)];
        let own = own.map(|(name, value)| (name.to_owned(), value.to_owned()));
        self.publish(Event {
            time: SystemTime::now().into(),
            kind: "container".to_owned(),
            action: action.to_owned(),
            id: id.container_id(),
            is_shared: false,
            attributes: more.into_iter().chain(own).collect(),
        });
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

    /// The same for the container of a task; nothing for a command of the host.
    pub fn task(&self, action: &str, assignment: &Assignment, id: Id, exit: Option<i32>) {
        let task = assignment.get::<Task>(id);
        let container = task.and_then(|it| it.spec.process.container.as_ref());
        let Some((task, container)) = task.zip(container) else {
            return;
        };
        let service = assignment.get::<Service>(task.service);
        let service = service.map_or_else(String::new, |it| it.spec.name.to_string());
        let mut more: BTreeMap<String, String> = task.spec.process.labels.clone();
        more.insert(
            "com.docker.swarm.service.id".to_owned(),
            task.service.to_string(),
        );
        more.insert("com.docker.swarm.service.name".to_owned(), service);
        more.insert("com.docker.swarm.task.id".to_owned(), id.to_string());
        // Tasks have negative numbers for signals, containers those of a shell.
        let exit = exit.map(|code| if code < 0 { 128 - code } else { code });
        more.extend(exit.map(|code| ("exitCode".to_owned(), code.to_string())));
        let name = worker::full_name(assignment, task);
        self.container(action, id, (&name, &container.image), more);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_the_past_once_and_then_the_future() {
        let events = Events::default();
        let publish = |action: &str| events.container(action, Id::new(1), ("box", "web"), None);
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
