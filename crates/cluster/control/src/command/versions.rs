//! The check that a client's update overwrites no other client's update.

use crate::Refusal;
use crate::object::Stored;

/// Refuses a client that has read `version` of an object, if the object's spec has changed since. What the leader has
/// recorded meanwhile, such as an allocated port, is no reason: the update keeps it.
///
/// # Errors
/// "update out of sequence".
pub fn check_version<T: Stored>(object: &T, version: u64) -> Result<(), Refusal> {
    let (kind, id) = (T::KIND, object.id());
    let is_current = object.meta().versions_of_spec().contains(&version);
    is_current.then_some(()).ok_or(Refusal::Stale { kind, id })
}

#[cfg(test)]
mod tests {
    use formats::Format;
    use model::spec::{Mode, PublishSpec, RestartCondition};
    use model::{Id, PublishMode};

    use super::*;
    use crate::command::{CommandErrorKind, create_service, update_service};
    use crate::testing::{World, port, service, signer};
    use crate::{Cluster, Draft, Node, NodeState, Service};

    const WEB: Id = Id::new(20);

    #[test]
    fn an_allocated_port_refuses_no_update_and_another_spec_does() {
        let mut world = world_with_automatic_port();
        let created = version::<Service>(&world, WEB);
        world.lead();
        assert_eq!(
            world
                .state
                .get::<Service>(WEB)
                .unwrap()
                .endpoint
                .ports
                .len(),
            1
        );
        let allocated = version::<Service>(&world, WEB);
        world.decide(|draft| draft.change(WEB, |web: &mut Service| web.has_audit_gap = true));
        let last = version::<Service>(&world, WEB);
        assert_eq!(accepted::<Service>(&world, WEB), [created, allocated, last]);

        world.decide(|draft| draft.change(WEB, |web: &mut Service| web.spec.task.force = 1));
        assert_eq!(
            accepted::<Service>(&world, WEB),
            [version::<Service>(&world, WEB)]
        );
    }

    #[test]
    fn the_status_of_a_node_and_the_keys_of_the_cluster_refuse_no_update() {
        let mut world = world_with_automatic_port();
        let (node, cluster) = (Id::new(1), world.state.cluster().unwrap().id);
        let read = [
            version::<Node>(&world, node),
            version::<Cluster>(&world, cluster),
        ];
        world.decide(|draft| {
            draft.change(node, |node: &mut Node| node.status.state = NodeState::Down);
            draft.change(cluster, |cluster: &mut Cluster| {
                cluster.trust.next = Some(signer(2))
            });
        });
        assert!(
            version::<Node>(&world, node) > read[0]
                && version::<Cluster>(&world, cluster) > read[1]
        );
        assert_eq!(
            [
                accepted::<Node>(&world, node)[0],
                accepted::<Cluster>(&world, cluster)[0]
            ],
            read
        );
    }

    #[test]
    fn a_repeated_request_does_not_start_a_job_twice() {
        let mut world = world_with_automatic_port();
        let mut spec = service(0, "job", 1).spec;
        spec.mode = Mode::GlobalJob;
        spec.task.restart.condition = RestartCondition::OnFailure;
        let job = world
            .ask(|draft| create_service(draft, spec.clone()))
            .unwrap();
        let read = version::<Service>(&world, job);
        let rerun = |draft: &mut Draft| update_service(draft, job, read, spec.clone());
        world.ask(rerun).unwrap();
        assert_eq!(world.refusal(rerun).0, CommandErrorKind::OutOfSequence);
    }

    fn world_with_automatic_port() -> World {
        let mut world = World::with_nodes(1);
        world.decide(|draft| draft.raise(Format::NEWEST));
        let mut web = service(WEB.get(), "web", 0);
        web.spec.endpoint.ports.push(PublishSpec {
            mode: PublishMode::Host,
            published: None,
            ..port(80)
        });
        world.put(web);
        world
    }

    fn version<T: Stored>(world: &World, id: Id) -> u64 {
        world.state.get::<T>(id).unwrap().meta().version
    }

    /// The versions that an update of an object may state.
    fn accepted<T: Stored>(world: &World, id: Id) -> Vec<u64> {
        let object = world.state.get::<T>(id).unwrap();
        (0..100)
            .filter(|version| check_version(&**object, *version).is_ok())
            .collect()
    }
}
