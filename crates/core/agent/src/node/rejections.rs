//! Objects of this node that failed alone: refused records, and objects that the kernel lacks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::AssignedObject;
use dataplane::{Object, Problem};
use model::Failure;
use tokio::time::Instant;
use topology::{ObjectName, TaskId, Topology};
use tracing::warn;

/// Time for a conflict to pass: other nodes withdraw their records a moment after managers have
/// given a port or an address to another object.
const GRACE: Duration = Duration::from_secs(2);

/// Most rejections that are listed: a full map may reject thousands of objects for one reason.
pub(super) const MAX: usize = 256;

/// The objects that the data plane has left out, each with its reason.
pub(super) fn of_kernel<'a>(
    unapplied: &'a BTreeMap<Object, Problem>,
    topology: &'a Topology,
) -> impl Iterator<Item = (ObjectName, String)> + 'a {
    let key = |object: &Object| {
        Some(match object {
            Object::Node(address) => ObjectName::Other(format!("node {address}")),
            Object::Address(_, address) => ObjectName::Other(format!("address {address}")),
            Object::Policy(identity) => ObjectName::Service(identity.clone()),
            Object::Endpoint(name) => ObjectName::Endpoint(name.clone()),
            Object::Network(net) => {
                let mut networks = topology.networks.iter();
                let found = networks.find(|(_, it)| it.vni.get() == net.0);
                found.map_or(ObjectName::Other("ingress".to_owned()), |(name, _)| {
                    ObjectName::Network(name.to_string())
                })
            }
            Object::Task(path) => {
                let is_it = |(id, _): &(&TaskId, _)| id.namespace == *path;
                let (_, task) = topology.tasks.iter().find(is_it)?;
                ObjectName::Endpoint(task.endpoints.first()?.to_string())
            }
            Object::Service(id) => {
                let mut services = topology.services.iter();
                ObjectName::Service(services.find(|(_, it)| it.id.get() == *id)?.0.to_string())
            }
        })
    };
    unapplied
        .iter()
        .filter_map(move |(object, problem)| Some((key(object)?, problem.message.clone())))
}

/// Rejections with the time since when they last.
#[derive(Debug, Default)]
pub(super) struct Rejections {
    since: BTreeMap<ObjectName, Instant>,
    lasting: Arc<Vec<Failure<AssignedObject>>>,
}

impl Rejections {
    /// Takes the rejections of a pass, and logs those that have just outlasted [`GRACE`].
    pub(super) fn update(&mut self, mut all: Vec<Failure<AssignedObject>>, now: Instant) {
        all.dedup_by(|a, b| a.object == b.object);
        let since =
            |it: &Failure<AssignedObject>| self.since.get(&it.object.name).copied().unwrap_or(now);
        self.since = all
            .iter()
            .map(|it| (it.object.name.clone(), since(it)))
            .collect();
        all.retain(|it| self.since[&it.object.name] + GRACE <= now);
        if all != *self.lasting {
            for new in all.iter().filter(|it| !self.lasting.contains(it)) {
                warn!(object = %new.object, "rejected on this node: {}", new.cause);
            }
            self.lasting = Arc::new(all);
        }
    }

    /// Those that have outlasted [`GRACE`].
    pub(super) fn lasting(&self) -> Arc<Vec<Failure<AssignedObject>>> {
        self.lasting.clone()
    }

    /// When the next one will have.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        let ends = self.since.values().map(|since| *since + GRACE);
        ends.filter(|end| *end > now).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rejection_that_lasts_is_reported() {
        let [web, db] = ["web", "db"].map(|object| Failure {
            object: AssignedObject {
                tasks: Vec::new(),
                name: ObjectName::Service(object.to_owned()),
            },
            cause: "the port is taken".to_owned(),
        });
        let (mut rejections, start) = (Rejections::default(), Instant::now());
        rejections.update(vec![web.clone(), db.clone()], start);
        rejections.update(vec![web.clone()], start + GRACE / 2);
        assert_eq!(*rejections.lasting(), []);
        assert_eq!(rejections.due(start), Some(start + GRACE));
        rejections.update(vec![web.clone(), db], start + GRACE);
        assert_eq!(*rejections.lasting(), [web]);
    }
}
