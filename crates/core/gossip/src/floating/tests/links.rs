//! Addresses on a link that gossip does not use.

use super::machine::{Machine, PUBLIC};
use super::network::{ROUTER, Traffic};
use super::simulate;
use super::world::World;
use crate::floating::Stance;

const FAULT: &str = "no machine answers it on pub";

fn public(machines: &mut [Machine]) {
    for machine in machines {
        machine.address = PUBLIC;
    }
}

/// Drops the frames that a node sends on the link.
fn mute(world: &mut World, node: usize) {
    for other in world.others(node).chain([ROUTER]) {
        world.drop_from(node, other, &[Traffic::Arp]);
    }
}

#[test]
fn an_address_avoids_a_standby_whose_link_passes_frames_one_way_and_leaves_such_a_holder() {
    simulate(2, public, |world| {
        mute(world, 1);
        world.within(6.0, |world| world.says(1, FAULT));
        world.always(10.0, |world| world.holders() == [0]);
        world.heal();
        world.within(4.0, |world| world.stance(1) == Some(Stance::Standby));
        mute(world, 0);
        world.always(6.0, |world| world.holders() == [0]);
        world.within(6.0, |world| world.holders() == [1] && world.leads_to(1));
        assert!(world.says(0, FAULT));
    });
}

#[test]
fn an_address_stays_if_the_link_is_silent_for_all() {
    simulate(2, public, |world| {
        mute(world, 0);
        mute(world, 1);
        world.always(20.0, |world| world.holders() == [0]);
        assert!(world.says(0, FAULT));
    });
}
