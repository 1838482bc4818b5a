//! Answer to one query: the logs of all nodes with tasks of the query, merged by time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use control::{Node, Service, State, Task, TaskState};
use model::Id;
use model::spec::Role;
use raft::Manager;
use rpc::{Error, LogEvent, LogQuery, LogRequest, LogSource, MessageSender};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::merge::{self, Source};
use super::{KEEPALIVE, LogBroker, QUEUE};
use workloads::host::now;

const NANOSECONDS_PER_MILLISECOND: u64 = 1_000_000;

pub(super) struct Reader<'a> {
    broker: &'a LogBroker,
    manager: &'a Manager,
    /// Node of the manager that has sent the query.
    client: Id,
    query: LogQuery,
    sender: MessageSender<LogEvent>,
    /// Requested tasks with their nodes.
    requested: BTreeMap<Id, Id>,
    /// Time of the last line sent of each task: a node that reconnects continues after it.
    last: BTreeMap<Id, u64>,
    /// Whether all lines from before the query have been sent.
    is_caught_up: bool,
}

impl<'a> Reader<'a> {
    pub(super) const fn new(
        broker: &'a LogBroker,
        (manager, client): (&'a Manager, Id),
        query: LogQuery,
        sender: MessageSender<LogEvent>,
    ) -> Self {
        Self {
            broker,
            manager,
            client,
            query,
            sender,
            requested: BTreeMap::new(),
            last: BTreeMap::new(),
            is_caught_up: false,
        }
    }

    pub(super) async fn run(mut self) -> Result<(), Error> {
        if let Some(reason) = self.refusal() {
            return self.refuse(reason).await;
        }
        let start = now().0 * NANOSECONDS_PER_MILLISECOND;
        let mut sources = self.request();
        let missing = merge::past(&mut sources, &mut self.sender, &mut self.last).await?;
        if !self.query.follow {
            return self.sender.send(&LogEvent::End).await;
        }
        // A node that was unreachable continues from here, too: the client knows that earlier lines are missing.
        for task in self.requested.keys() {
            self.last.entry(*task).or_insert(start);
        }
        missing.into_iter().for_each(|node| self.forget(node));
        self.is_caught_up = true;
        self.sender.send(&LogEvent::CaughtUp).await?;
        self.follow(sources).await
    }

    /// Ends the stream with the reason why lines are missing.
    pub(super) async fn refuse(mut self, reason: &str) -> Result<(), Error> {
        let (node, reason) = (Id::new(0), reason.to_owned());
        self.sender
            .send(&LogEvent::Missing { node, reason })
            .await?;
        self.sender.send(&LogEvent::End).await
    }

    /// The reason why this manager cannot answer the query, or not any more.
    fn refusal(&self) -> Option<&'static str> {
        let state = self.manager.state();
        let client = state.get::<Node>(self.client);
        if !self.manager.leads() {
            // Nodes have sessions with the leader only.
            Some("the leader has changed")
        } else if client.is_none_or(|it| it.role != Role::Manager) {
            Some("only managers can read logs")
        } else {
            None
        }
    }

    async fn follow(mut self, sources: Vec<Source>) -> Result<(), Error> {
        let (sender, mut events) = mpsc::channel(QUEUE);
        let mut streams = JoinSet::new();
        for source in sources {
            streams.spawn(source.forward(sender.clone()));
        }
        let mut keepalive = interval(KEEPALIVE);
        keepalive.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut index = 0;
        loop {
            tokio::select! {
                Some(event) = events.recv() => {
                    self.note(&event);
                    self.sender.send(&event).await?;
                    continue;
                }
                Some(_) = streams.join_next() => {}
                changed = self.manager.changed(index) => index = changed,
                _ = keepalive.tick() => self.sender.send(&LogEvent::Lines(Vec::new())).await?,
            }
            if let Some(reason) = self.refusal() {
                return self.refuse(reason).await;
            }
            for source in self.request() {
                streams.spawn(source.forward(sender.clone()));
            }
            if streams.is_empty() && events.is_empty() && self.is_complete() {
                return self.sender.send(&LogEvent::End).await;
            }
        }
    }

    fn note(&mut self, event: &LogEvent) {
        match event {
            LogEvent::Lines(lines) => {
                self.last.extend(lines.iter().map(|it| (it.task, it.time)));
            }
            LogEvent::Missing { node, .. } => self.forget(*node),
            LogEvent::CaughtUp | LogEvent::End => {}
        }
    }

    /// Has the tasks of a node requested again when it is reachable.
    fn forget(&mut self, node: Id) {
        self.requested.retain(|_, of| *of != node);
    }

    /// Requests the logs of all started tasks that have not been requested yet.
    fn request(&mut self) -> Vec<Source> {
        let state = self.manager.state();
        let mut requests: BTreeMap<(Id, u64), BTreeSet<Id>> = BTreeMap::new();
        for (node, task) in started(&state, self.query.source) {
            // The client has been told once that the node is missing.
            let must_wait = self.is_caught_up && !self.broker.is_reachable(node);
            if must_wait || self.requested.contains_key(&task) {
                continue;
            }
            self.requested.insert(task, node);
            let after_last = self.last.get(&task).map(|time| time + 1);
            let since = after_last.unwrap_or(self.query.since);
            requests.entry((node, since)).or_default().insert(task);
        }
        let request = |((node, since), tasks)| {
            let request = LogRequest {
                id: 0,
                tasks,
                // All lines of a task that has started after the query are new.
                tail: self.query.tail.filter(|_| !self.is_caught_up),
                since,
                follow: self.query.follow,
            };
            self.broker.request(node, request)
        };
        requests.into_iter().map(request).collect()
    }

    /// Whether the tasks of the query cannot write any more.
    fn is_complete(&self) -> bool {
        let state = self.manager.state();
        match self.query.source {
            LogSource::Service(id) => state.get::<Service>(id).is_none(),
            LogSource::Task(id) => {
                let task = state.get::<Task>(id);
                task.is_none_or(|task| task.status.state.has_ended())
            }
        }
    }
}

/// Nodes and tasks of a query, without the tasks that have not begun to start.
fn started(state: &State, source: LogSource) -> Vec<(Id, Id)> {
    let place = |task: &Arc<Task>| {
        let has_started = task.status.state >= TaskState::Starting;
        Some((task.node.filter(|_| has_started)?, task.id))
    };
    match source {
        LogSource::Service(id) => state.all_tasks_of(id).filter_map(place).collect(),
        LogSource::Task(id) => state.get(id).and_then(place).into_iter().collect(),
    }
}
