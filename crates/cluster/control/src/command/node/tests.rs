use super::*;
use crate::command::CommandErrorKind;
use crate::testing::{World, node, service, task};

/// Managers from 1 on, of which those in `unreachable` are unreachable.
fn managers(count: u128, unreachable: &[u128]) -> World {
    let mut world = World::default();
    for number in 1..=count {
        let mut node = node(number);
        (node.role, node.spec.role) = (Role::Manager, Role::Manager);
        node.manager = Some(Manager {
            raft: u64::try_from(number).unwrap(),
            address: format!("192.0.2.{number}:2377"),
            reachability: match unreachable.contains(&number) {
                true => Reachability::Unreachable,
                false => Reachability::Reachable,
            },
        });
        world.put(node);
    }
    world
}

fn demote(
    world: &World,
    number: u128,
) -> impl FnOnce(&mut Draft) -> Result<(), CommandError> + use<> {
    let node = world.state.get::<Node>(Id::new(number)).unwrap().clone();
    let mut spec = node.spec.clone();
    spec.role = Role::Worker;
    move |draft| update_node(draft, node.id, node.meta.version, spec)
}

#[test]
fn a_node_becomes_what_its_spec_says() {
    let mut world = World::with_nodes(1);
    let node = world.state.get::<Node>(Id::new(1)).unwrap().clone();
    let mut spec = node.spec.clone();
    spec.role = Role::Manager;
    spec.labels.insert("rack".to_owned(), "1".to_owned());
    let update = |draft: &mut Draft| update_node(draft, node.id, node.meta.version, spec.clone());
    world.ask(update).unwrap();
    assert_eq!(world.state.get::<Node>(node.id).unwrap().spec, spec);
    assert_eq!(world.refusal(update).0, CommandErrorKind::OutOfSequence);
    let missing = Id::new(7);
    let refusal = world.refusal(|draft| update_node(draft, missing, 1, spec));
    let text = format!("node {missing} not found");
    assert_eq!(refusal, (CommandErrorKind::NotFound, text));
}

#[test]
fn the_last_manager_stays_one() {
    let mut world = managers(1, &[]);
    let expected = "attempting to demote the last manager of the swarm".to_owned();
    let expected = (CommandErrorKind::FailedPrecondition, expected);
    let command = demote(&world, 1);
    assert_eq!(world.refusal(command), expected);
    let mut world = managers(2, &[]);
    let command = demote(&world, 1);
    world.ask(command).unwrap();
    let command = demote(&world, 2);
    assert_eq!(world.refusal(command), expected, "the other is on its way");
}

#[test]
fn enough_managers_stay_that_can_be_reached() {
    let mut world = managers(3, &[3]);
    let command = demote(&world, 1);
    let text = "can't remove member from the raft: this would result in a loss of quorum";
    let expected = (CommandErrorKind::FailedPrecondition, text.to_owned());
    assert_eq!(world.refusal(command), expected);
    let command = demote(&world, 3);
    world.ask(command).unwrap();
}

#[test]
fn a_demotion_cancels_a_promotion() {
    let mut world = managers(1, &[]);
    let mut promoted = node(2);
    promoted.spec.role = Role::Manager;
    world.put(promoted);
    let command = demote(&world, 2);
    world.ask(command).unwrap();
    let node = world.state.get::<Node>(Id::new(2)).unwrap();
    assert_eq!(node.spec.role, Role::Worker);
}

#[test]
fn a_node_that_is_there_is_removed_only_by_force() {
    let mut world = World::with_nodes(1);
    let id = Id::new(1);
    let refusal = world.refusal(|draft| remove_node(draft, id, Removal::Down));
    let text = format!("node {id} is not down and can't be removed");
    assert_eq!(refusal, (CommandErrorKind::FailedPrecondition, text));
    world
        .ask(|draft| remove_node(draft, id, Removal::Forced))
        .unwrap();
    assert!(world.state.get::<Node>(id).is_none());
}

#[test]
fn a_manager_is_not_removed_even_by_force() {
    let mut world = managers(3, &[]);
    let id = Id::new(1);
    let refusal = world.refusal(|draft| remove_node(draft, id, Removal::Forced));
    let text = "is a cluster manager and is a member of the raft cluster. \
                It must be demoted to worker before removal";
    let text = format!("node {id} {text}");
    assert_eq!(refusal, (CommandErrorKind::FailedPrecondition, text));
}

#[test]
fn what_a_removed_node_ran_is_lost() {
    let mut world = World::default();
    let mut gone = node(1);
    gone.status.state = NodeState::Down;
    let mut running = task(5, &service(4, "web", 2), 1);
    running.node = Some(gone.id);
    running.status.state = TaskState::Running;
    let mut ended = running.clone();
    (ended.id, ended.status.state) = (Id::new(6), TaskState::Complete);
    world.put(gone);
    world.put(running);
    world.put(ended);
    world
        .ask(|draft| remove_node(draft, Id::new(1), Removal::Down))
        .unwrap();
    let state = |id| world.state.get::<Task>(Id::new(id)).unwrap().status.state;
    assert_eq!(
        (state(5), state(6)),
        (TaskState::Orphaned, TaskState::Complete)
    );
}
