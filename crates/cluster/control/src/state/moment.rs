//! Times in a transaction.

use std::sync::Arc;

use super::{Change, Transaction};
use crate::Time;
use crate::object::Object;

impl Transaction {
    /// The same transaction at another time. Managers' clocks differ: the leader's is authoritative.
    #[must_use]
    pub fn at(mut self, time: Time) -> Self {
        let made = std::mem::replace(&mut self.time, time);
        let correct = |it: &mut Time| {
            if *it == made {
                *it = time;
            }
        };
        for change in &mut self.changes {
            if let Change::Put(object) = change {
                object.change_times(correct);
            }
        }
        self
    }
}

impl Object {
    /// Visits all times but those in [`Meta`](crate::Meta).
    pub(crate) fn change_times(&mut self, change: impl Fn(&mut Time)) {
        match self {
            Self::Cluster(cluster) => change(&mut Arc::make_mut(cluster).gossip.since),
            Self::Node(node) => change(&mut Arc::make_mut(node).status.since),
            Self::Service(service) => {
                if let Some(update) = &mut Arc::make_mut(service).update {
                    change(&mut update.started);
                    update.ended.as_mut().map(change);
                }
            }
            Self::Task(task) => {
                let status = &mut Arc::make_mut(task).status;
                change(&mut status.since);
                status.running.as_mut().map(change);
            }
            Self::SavedRevision(_)
            | Self::PortRule(_)
            | Self::LeftTies(_)
            | Self::NodeData(_)
            | Self::Alert(_)
            | Self::Proxy(_)
            | Self::AcmeAccount(_)
            | Self::Certificate(_)
            | Self::ProblemRecord(_)
            | Self::Takeover(_) => {}
            Self::TaskEndings(endings) => {
                let endings = Arc::make_mut(endings);
                endings
                    .failed_at
                    .iter_mut()
                    .chain([&mut endings.last.since])
                    .for_each(change);
            }
            Self::Volume(volume) => {
                if let Some(failure) = &mut Arc::make_mut(volume).failure {
                    change(&mut failure.time);
                }
            }
            Self::Network(_)
            | Self::Secret(_)
            | Self::Config(_)
            | Self::ApiToken(_)
            | Self::StackHistory(_)
            | Self::Edge(_)
            | Self::NodeContainers(_)
            | Self::NodeVolumes(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, service, task};
    use crate::{Draft, State};

    #[test]
    fn what_begins_with_a_transaction_begins_when_the_leader_says() {
        let (hour, now) = (Time(3_600_000), Time(1000));
        let mut draft = Draft::new(&State::default(), hour, 1);
        let web = service(1, "web", 2);
        let [mut new, mut old] = [2, 3].map(|id| task(id, &web, 1));
        new.status.since = hour;
        old.status.since = Time(7);
        draft.put(new);
        draft.put(old);
        let mut world = World::default();
        let transaction = draft.finish().unwrap().at(now);
        assert_eq!(transaction.time, now);
        world.state.apply(transaction, 1).unwrap();
        let tasks = world.state.all::<crate::Task>();
        let since: Vec<_> = tasks.map(|it| it.status.since).collect();
        assert_eq!(since, [now, Time(7)]);
    }
}
