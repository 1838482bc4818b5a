use model::HostNetworks;

use super::*;
use crate::object::{Cluster, Manager};
use crate::testing::World;

/// Lets time pass in steps of half a second, with heartbeats of all nodes but `silent` and a decision in each.
fn pass(world: &mut World, nodes: &mut Nodes, halves: u32, silent: &[u128]) {
    for _ in 0..halves {
        world.wait(Duration::from_millis(500));
        let ids: Vec<Id> = world.state.all::<Node>().map(|node| node.id).collect();
        for id in ids {
            if !silent.iter().any(|number| Id::new(*number) == id) {
                nodes.handle_heartbeat(id, world.time);
            }
        }
        world.decide(|draft| nodes.decide(draft));
    }
}

fn state(world: &World, number: u128) -> NodeState {
    world
        .state
        .get::<Node>(Id::new(number))
        .unwrap()
        .status
        .state
}

#[test]
fn a_node_is_down_after_moments_if_gossip_agrees_and_else_after_long_silence() {
    let (mut world, mut nodes) = (World::with_nodes(6), Nodes::default());
    pass(&mut world, &mut nodes, 2, &[]);
    nodes.handle_gossip(Id::new(1), GossipState::Dead);
    pass(&mut world, &mut nodes, 2, &[1, 2]);
    assert_eq!(state(&world, 1), NodeState::Ready);
    pass(&mut world, &mut nodes, 1, &[1, 2]);
    assert_eq!(state(&world, 1), NodeState::Down);
    pass(&mut world, &mut nodes, 26, &[1, 2]);
    assert_eq!(state(&world, 2), NodeState::Ready);
    pass(&mut world, &mut nodes, 1, &[1, 2]);
    assert_eq!(state(&world, 2), NodeState::Down);
}

#[test]
fn who_is_dead_by_gossip_and_sends_heartbeats_is_ready() {
    let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
    nodes.handle_gossip(Id::new(1), GossipState::Dead);
    pass(&mut world, &mut nodes, 40, &[]);
    assert_eq!(state(&world, 1), NodeState::Ready);
}

#[test]
fn only_a_late_heartbeat_calls_for_a_decision() {
    let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
    pass(&mut world, &mut nodes, 2, &[]);
    pass(&mut world, &mut nodes, 40, &[1]);
    assert_eq!(state(&world, 1), NodeState::Down);
    assert!(nodes.handle_heartbeat(Id::new(1), world.time));
    assert!(!nodes.handle_heartbeat(Id::new(2), world.time));
}

fn connect(world: &mut World, nodes: &mut Nodes, (number, name): (u128, &str), problem: &str) {
    let description = Description {
        hostname: name.to_owned(),
        ..Description::default()
    };
    let description = description.reporting(&HostNetworks::default(), problem);
    let origin = Origin {
        address: [192, 0, 2, 1].into(),
        authority: crate::ca::KeyId::default(),
    };
    nodes.handle_session(Id::new(number), description, origin, world.time);
    world.decide(|draft| nodes.decide(draft));
}

#[test]
fn a_node_that_cannot_run_tasks_says_why_and_is_not_ready() {
    let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
    connect(&mut world, &mut nodes, (1, "n1"), "no kernel for it");
    let status = |world: &World| world.state.get::<Node>(Id::new(1)).unwrap().status.clone();
    assert_eq!(state(&world, 1), NodeState::Unknown);
    assert_eq!(status(&world).message, "no kernel for it");
    pass(&mut world, &mut nodes, 31, &[1]);
    assert_eq!(state(&world, 1), NodeState::Down);
    pass(&mut world, &mut nodes, 1, &[]);
    assert_eq!(state(&world, 1), NodeState::Unknown);
    connect(&mut world, &mut nodes, (1, "n1"), "");
    assert_eq!(
        (state(&world, 1), &*status(&world).message),
        (NodeState::Ready, "")
    );
}

#[test]
fn nodes_of_one_host_name_get_names_of_their_own() {
    let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
    let names = |world: &World| {
        let nodes = world.state.all::<Node>();
        nodes
            .map(|it| it.description.hostname.clone())
            .collect::<Vec<_>>()
    };
    for number in [3, 4, 1, 3] {
        connect(&mut world, &mut nodes, (number, "n1"), "");
    }
    assert_eq!(names(&world), ["n1", "n2", "n1-2", "n1-3"]);
    nodes.handle_leave(Id::new(1));
    connect(&mut world, &mut nodes, (2, "n1"), "");
    assert_eq!(names(&world), ["n1", "n1", "n1-2", "n1-3"], "it is gone");
    connect(&mut world, &mut nodes, (1, "n1"), "");
    assert_eq!(names(&world), ["n1", "n1-4", "n1-2", "n1-3"], "it is back");
    connect(&mut world, &mut nodes, (4, "db"), "");
    assert_eq!(names(&world)[3], "db");
}

#[test]
fn a_node_that_leaves_is_down_at_once_and_stays_so() {
    let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
    pass(&mut world, &mut nodes, 31, &[]);
    nodes.handle_leave(Id::new(1));
    pass(&mut world, &mut nodes, 1, &[1]);
    assert_eq!(state(&world, 1), NodeState::Down);
    pass(&mut world, &mut nodes, 2, &[1]);
    assert_eq!(state(&world, 1), NodeState::Down);
}

#[test]
fn a_node_that_is_heard_again_is_ready_again() {
    let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
    pass(&mut world, &mut nodes, 31, &[3]);
    assert_eq!(state(&world, 3), NodeState::Down);
    pass(&mut world, &mut nodes, 1, &[]);
    assert_eq!(state(&world, 3), NodeState::Ready);
}

#[test]
fn a_failure_of_a_third_of_all_nodes_is_ignored_for_a_while() {
    let (mut world, mut nodes) = (World::with_nodes(5), Nodes::default());
    pass(&mut world, &mut nodes, 1, &[]);
    let gone = [1, 2];
    for number in gone {
        nodes.handle_gossip(Id::new(number), GossipState::Dead);
    }
    pass(&mut world, &mut nodes, 30, &gone);
    assert_eq!(state(&world, 1), NodeState::Ready);
    pass(&mut world, &mut nodes, 4, &gone);
    assert_eq!(
        [1, 2, 3].map(|it| state(&world, it)),
        [NodeState::Down, NodeState::Down, NodeState::Ready]
    );
}

#[test]
fn a_new_leader_gives_present_nodes_time_and_revives_none() {
    let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
    pass(&mut world, &mut nodes, 31, &[3]);
    let mut next = Nodes::default();
    world.wait(Duration::from_secs(60));
    world.decide(|draft| next.decide(draft));
    assert_eq!(state(&world, 1), NodeState::Ready);
    assert_eq!(state(&world, 3), NodeState::Down);
}

#[test]
fn a_stall_of_the_leader_loses_no_node_and_a_lost_one_sets_no_timer() {
    let (mut world, mut nodes) = (World::with_nodes(1), Nodes::default());
    world.decide(|draft| nodes.decide(draft));
    for (is_step, expected) in [(true, NodeState::Ready), (false, NodeState::Down)] {
        world.wait(Duration::from_secs(30));
        if is_step {
            nodes.handle_stall(Duration::MAX);
        }
        world.decide(|draft| nodes.decide(draft));
        assert_eq!(
            world.state.get::<Node>(Id::new(1)).unwrap().status.state,
            expected
        );
    }
    assert_eq!(nodes.due(), None);
}

#[test]
fn nodes_that_fall_silent_together_get_time_though_gossip_and_their_return_are_staggered() {
    let (mut world, mut nodes) = (World::with_nodes(5), Nodes::default());
    pass(&mut world, &mut nodes, 1, &[]);
    for number in [1, 2] {
        nodes.handle_gossip(Id::new(number), GossipState::Dead);
        pass(&mut world, &mut nodes, 10, &[1, 2]);
        assert_eq!(state(&world, 1), NodeState::Ready);
    }
    pass(&mut world, &mut nodes, 6, &[1]);
    assert_eq!(state(&world, 1), NodeState::Ready);
    pass(&mut world, &mut nodes, 3, &[1]);
    assert_eq!(state(&world, 1), NodeState::Down);
}

#[test]
fn a_stalled_leader_waits_for_nodes_that_its_gossip_has_lost() {
    let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
    pass(&mut world, &mut nodes, 1, &[]);
    world.wait(Duration::from_secs(20));
    nodes.handle_stall(Duration::MAX);
    nodes.handle_gossip(Id::new(1), GossipState::Dead);
    pass(&mut world, &mut nodes, 8, &[1]);
    assert_eq!(state(&world, 1), NodeState::Ready);
    pass(&mut world, &mut nodes, 1, &[1]);
    assert_eq!(state(&world, 1), NodeState::Down);
}

#[test]
fn the_heartbeat_period_sets_the_timeout() {
    use GossipState::{Alive, Dead};
    for (seconds, gossip, halves) in [(30, Dead, 180), (30, Alive, 180), (1, Alive, 6)] {
        let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
        world.decide(|draft| {
            draft.change(Id::new(u128::MAX), |it: &mut Cluster| {
                it.spec.heartbeat = Duration::from_secs(seconds);
            });
        });
        nodes.handle_gossip(Id::new(1), gossip);
        pass(&mut world, &mut nodes, halves, &[1]);
        assert_eq!(state(&world, 1), NodeState::Ready);
        pass(&mut world, &mut nodes, 1, &[1]);
        assert_eq!(state(&world, 1), NodeState::Down);
    }
}

#[test]
fn faults_of_a_ready_node_are_shown_for_as_long_as_they_last() {
    let (mut world, mut nodes) = (World::with_nodes(1), Nodes::default());
    let id = Id::new(1);
    let manager = Manager {
        raft: 1,
        address: String::new(),
        reachability: Reachability::Reachable,
    };
    world.decide(|draft| draft.change(id, |it: &mut Node| it.manager = Some(manager)));
    let shown = |world: &World| {
        let node = world.state.get::<Node>(id).unwrap();
        assert_eq!(node.status.state, NodeState::Ready);
        let reachability = node.manager.as_ref().unwrap().reachability;
        (node.status.message.clone(), reachability)
    };
    let (gossip, log) = (true, true);
    nodes.handle_faults(id, Faults { gossip, log });
    pass(&mut world, &mut nodes, 2, &[]);
    let faulty = (GOSSIP_BLOCKED.to_owned(), Reachability::Unreachable);
    assert_eq!(shown(&world), faulty);
    connect(&mut world, &mut nodes, (1, "n1"), "");
    assert_eq!(shown(&world), faulty);
    pass(&mut world, &mut nodes, 1, &[]);
    nodes.handle_faults(id, Faults::default());
    pass(&mut world, &mut nodes, 1, &[]);
    assert_eq!(shown(&world), (String::new(), Reachability::Reachable));
}

fn silence(contact: u64, period: HeartbeatPeriod, length: Duration) -> Silence {
    Silence {
        contact,
        period,
        length,
    }
}

#[test]
fn a_manager_that_reads_its_sessions_late_blames_no_node() {
    let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
    let (id, late) = (Id::new(1), Duration::from_secs(60));
    nodes.handle_contact(id, 7, world.time);
    nodes.handle_gossip(id, GossipState::Dead);
    pass(&mut world, &mut nodes, 120, &[1]);
    assert_eq!(state(&world, 1), NodeState::Ready);
    // The node still has the 0.7 s between an overdue heartbeat and the timeout.
    nodes.handle_silence(id, silence(7, HeartbeatPeriod::SHORTEST, late), world.time);
    pass(&mut world, &mut nodes, 1, &[1]);
    assert_eq!(state(&world, 1), NodeState::Ready);
    assert_eq!(
        nodes.due(),
        Some(world.time.after(Duration::from_millis(200)))
    );
    pass(&mut world, &mut nodes, 1, &[1]);
    assert_eq!(state(&world, 1), NodeState::Down);
    assert!(nodes.handle_contact(id, 8, world.time));
    pass(&mut world, &mut nodes, 1, &[1]);
    assert_eq!(state(&world, 1), NodeState::Ready);
}

#[test]
fn the_end_of_an_old_session_does_not_end_the_contact_of_a_new_one() {
    let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
    let id = Id::new(1);
    for contact in [8, 7] {
        nodes.handle_contact(id, contact, world.time);
    }
    for contact in [6, 7] {
        let ended = silence(contact, HeartbeatPeriod::SHORTEST, Duration::ZERO);
        nodes.handle_silence(id, ended, world.time);
    }
    pass(&mut world, &mut nodes, 40, &[1]);
    assert_eq!(state(&world, 1), NodeState::Ready);
}

#[test]
fn a_partition_is_recognised_although_rare_heartbeats_end_one_by_one() {
    let (mut world, mut nodes) = (World::with_nodes(80), Nodes::default());
    world.decide(|draft| draft.raise(formats::Format::NEWEST));
    let period = HeartbeatPeriod::of(&world.state);
    for number in 1..=80 {
        nodes.handle_contact(Id::new(number), 0, world.time);
    }
    world.wait(Duration::from_secs(60));
    // The heartbeats of 40 nodes become overdue within one period.
    for number in 1..=200 {
        if number <= 40 {
            nodes.handle_gossip(Id::new(number), GossipState::Dead);
            nodes.handle_silence(
                Id::new(number),
                silence(0, period, period.overdue()),
                world.time,
            );
        }
        world.decide(|draft| nodes.decide(draft));
        world.wait(period.get() / 40);
    }
    assert_eq!(state(&world, 1), NodeState::Ready);
    world.wait(OUTAGE_DELAY);
    world.decide(|draft| nodes.decide(draft));
    assert_eq!(
        [40, 41].map(|number| state(&world, number)),
        [NodeState::Down, NodeState::Ready]
    );
}
