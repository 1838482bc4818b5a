//! Matches the members of the log with the roles of nodes.
//!
//! The state has the desired role of each node, and the log its members. One step after the other brings them together.
//! Each can be interrupted: the next leader calculates the remaining ones.

use std::collections::BTreeMap;

use model::Id;
use model::spec::Role;

use crate::object::{Manager, Node};
use crate::state::State;

/// The leader's next action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Set the present role of a node.
    SetRole(Id, Role),
    /// Add a member to the log, and make it a voter.
    AddVoter(Manager),
    /// Remove the member with this identifier from the log.
    RemoveMember(u64),
    /// Transfer the leadership to another manager, which can remove this one.
    TransferLeadership,
}

/// The next step, if there is one. `members` has the identifiers of the log's members, and whether they are voters;
/// `own` is the leader's identifier.
#[must_use]
pub fn next_step(state: &State, members: &BTreeMap<u64, bool>, own: u64) -> Option<Step> {
    let node = |node: &Node| of_node(node, members, own);
    if let Some(step) = state.manager_nodes().find_map(|it| node(it)) {
        return Some(step);
    }
    let is_known = |raft: u64| state.managers().any(|manager| manager.raft == raft);
    // The node was removed, or has joined again with a new identifier.
    let unknown = members.keys().find(|it| **it != own && !is_known(**it));
    unknown.map(|raft| Step::RemoveMember(*raft))
}

fn of_node(node: &Node, members: &BTreeMap<u64, bool>, own: u64) -> Option<Step> {
    let manager = node.manager.as_ref();
    match (node.role, node.spec.role) {
        (Role::Worker, Role::Manager) => Some(Step::SetRole(node.id, Role::Manager)),
        (Role::Manager, Role::Worker) => Some(match manager {
            Some(it) if it.raft == own => Step::TransferLeadership,
            Some(it) if members.contains_key(&it.raft) => Step::RemoveMember(it.raft),
            _ => Step::SetRole(node.id, Role::Worker),
        }),
        (Role::Manager, Role::Manager) => {
            let votes = |it: &&Manager| members.get(&it.raft) == Some(&true);
            manager.filter(|it| !votes(it)).cloned().map(Step::AddVoter)
        }
        (Role::Worker, Role::Worker) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Draft;
    use crate::command::{register_manager, set_node_role, update_node};
    use crate::testing::{World, node};

    /// Managers 1 to `count`, all members of the log.
    fn managers(count: u64) -> (World, BTreeMap<u64, bool>) {
        let mut world = World::default();
        for number in 1..=count {
            let mut node = node(number.into());
            (node.role, node.spec.role) = (Role::Manager, Role::Manager);
            world.put(node);
            seat(&mut world, number, number);
        }
        (world, (1..=count).map(|it| (it, true)).collect())
    }

    fn seat(world: &mut World, number: u64, raft: u64) {
        let place = (raft, format!("192.0.2.{number}:2377"));
        let seat = |draft: &mut Draft| register_manager(draft, Id::new(number.into()), place);
        world.ask(seat).unwrap();
    }

    fn order(world: &mut World, number: u64, role: Role) {
        let node = world
            .state
            .get::<Node>(Id::new(number.into()))
            .unwrap()
            .clone();
        let mut spec = node.spec.clone();
        spec.role = role;
        let change = |draft: &mut Draft| update_node(draft, node.id, node.meta.version, spec);
        world.ask(change).unwrap();
    }

    #[test]
    fn a_promoted_node_gets_its_role_then_a_vote() {
        let (mut world, mut members) = managers(1);
        world.put(node(2));
        assert_eq!(next_step(&world.state, &members, 1), None);
        order(&mut world, 2, Role::Manager);
        let step = next_step(&world.state, &members, 1);
        assert_eq!(step, Some(Step::SetRole(Id::new(2), Role::Manager)));
        let turn = |draft: &mut Draft| set_node_role(draft, Id::new(2), Role::Manager);
        world.ask(turn).unwrap();
        assert_eq!(
            next_step(&world.state, &members, 1),
            None,
            "it has no log yet"
        );
        seat(&mut world, 2, 77);
        for votes in [None, Some(false)] {
            members.extend(votes.map(|it| (77, it)));
            let step = next_step(&world.state, &members, 1);
            assert!(matches!(step, Some(Step::AddVoter(it)) if it.raft == 77));
        }
        members.insert(77, true);
        assert_eq!(next_step(&world.state, &members, 1), None);
    }

    #[test]
    fn a_demoted_manager_leaves_the_log_before_it_is_a_worker() {
        let (mut world, mut members) = managers(3);
        order(&mut world, 3, Role::Worker);
        assert_eq!(
            next_step(&world.state, &members, 1),
            Some(Step::RemoveMember(3))
        );
        assert_eq!(
            next_step(&world.state, &members, 3),
            Some(Step::TransferLeadership)
        );
        members.remove(&3);
        let step = next_step(&world.state, &members, 1);
        assert_eq!(step, Some(Step::SetRole(Id::new(3), Role::Worker)));
        let turn = |draft: &mut Draft| set_node_role(draft, Id::new(3), Role::Worker);
        world.ask(turn).unwrap();
        let node = world.state.get::<Node>(Id::new(3)).unwrap();
        assert_eq!((node.role, &node.manager), (Role::Worker, &None));
        assert_eq!(next_step(&world.state, &members, 1), None);
    }

    #[test]
    fn a_member_that_no_node_is_leaves_the_log() {
        let (mut world, mut members) = managers(3);
        seat(&mut world, 2, 9);
        members.insert(9, true);
        assert_eq!(
            next_step(&world.state, &members, 1),
            Some(Step::RemoveMember(2))
        );
    }
}
