//! Addresses that a cloud routes.

use model::edge::Floating;

use super::machine::{Machine, Program, ROUTED};
use super::network::ALL;
use super::simulate;
use super::world::World;
use crate::floating::{HookVerb, Stance};

fn cloud(machines: &mut [Machine]) {
    for machine in machines {
        (machine.address, machine.hook) = (ROUTED, Some(Program::Succeeds));
    }
}

/// Whether the cloud routes the address to a node that has it.
fn is_served(world: &World) -> bool {
    world
        .routed_to
        .is_some_and(|node| world.holders().contains(&node))
}

fn count(world: &World, node: usize, verb: HookVerb) -> usize {
    let calls = world.calls.iter();
    calls.filter(|call| **call == (node, verb)).count()
}

#[test]
fn a_former_holder_answers_until_the_next_take_has_succeeded_and_then_releases_once() {
    simulate(2, cloud, |world| {
        world.calls.clear();
        world.change(0, |machine| machine.exclude(Floating::DRAINED));
        world.always(5.0, is_served);
        assert_eq!((world.holders(), world.routed_to), (vec![1], Some(1)));
        assert_eq!(count(world, 0, HookVerb::Release), 1);
    });
}

#[test]
fn an_address_leaves_a_hook_that_fails_three_times_or_hangs() {
    for (program, calls, seconds) in [(Program::Fails, 3, 14.0), (Program::Hangs, 1, 60.0)] {
        simulate(2, cloud, |world| {
            world.machines[1].hook = Some(program);
            world.calls.clear();
            world.move_to(1);
            world.within(seconds, |world| {
                assert!(is_served(world));
                matches!(world.stance(1), Some(Stance::Unfit(_)))
            });
            assert!(world.says(1, "hook take 203.0.113.50: "));
            assert_eq!(count(world, 1, HookVerb::Take), calls);
            world.always(20.0, is_served);
            assert_eq!(world.holders(), [0]);
        });
    }
}

#[test]
fn a_routed_address_stays_while_all_hooks_fail() {
    simulate(2, cloud, |world| {
        for machine in &mut world.machines {
            machine.hook = Some(Program::Fails);
        }
        world.change(0, |machine| machine.exclude(Floating::DRAINED));
        world.always(30.0, is_served);
        assert_eq!(world.holders(), [0, 1]);
        // A restart is no `take`.
        world.kill(1);
        world.start(1);
        world.always(10.0, is_served);
        assert!(world.holders() == [0, 1] && world.says(1, "hook take"));
        world.machines[1].hook = Some(Program::Succeeds);
        world.within(7.0, |world| world.holders() == [1] && is_served(world));

        world.machines[1].hook = Some(Program::Fails);
        world.change(1, |machine| machine.is_removed = true);
        world.within(1.0, |world| {
            world.says(1, "may still route the address to it: hook release")
        });
    });
}

#[test]
fn the_stronger_side_undoes_the_take_of_the_weaker() {
    simulate(3, cloud, |world| {
        world.partition(&[2], ALL);
        world.within(6.0, |world| world.routed_to == Some(2));
        world.within(3.6, |world| world.routed_to == Some(0));
        world.always(70.0, |world| world.routed_to == Some(0));
    });
}

#[test]
fn a_node_without_a_hook_does_not_follow_one_with_a_hook() {
    let mixed = |machines: &mut [Machine]| machines[0].hook = Some(Program::Succeeds);
    simulate(2, mixed, |world| {
        world.power_off(0);
        world.always(10.0, |world| world.holders().is_empty());
        assert!(world.says(1, Stance::OTHER_SETTINGS));
    });
}
