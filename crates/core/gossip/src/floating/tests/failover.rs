//! Moves, drains and losses on a network without faults.

use model::Sources;
use model::edge::Floating;

use super::machine::Machine;
use super::world::World;
use super::{equal, simulate};
use crate::floating::Stance;

#[test]
fn a_standby_follows_a_lost_holder_as_soon_as_gossip_knows_and_keeps_the_address() {
    simulate(3, equal, |world| {
        world.power_off(0);
        // The failure detector takes up to 1.9 s.
        world.within(2.0, |world| world.leads_to(1) || world.leads_to(2));
        let holders = world.holders();
        assert_eq!(holders.len(), 1);
        let (backend, holder) = (3 - holders[0], world.machines[holders[0]].underlay());
        world.within(1.0, |world| world.redirects[&backend] == [holder].into());
        world.start(0);
        world.always(15.0, |world| world.holders() == holders);
        assert_eq!(world.stance(0), Some(Stance::Standby));
    });
}

#[test]
fn a_holder_without_a_carrier_is_replaced_and_does_not_return() {
    simulate(2, equal, |world| {
        world.machines[0].has_carrier = false;
        world.within(3.0, |world| world.holders() == [1] && world.leads_to(1));
        assert!(world.says(0, "eth0 has no carrier"));
        world.machines[0].has_carrier = true;
        world.always(10.0, |world| world.holders() == [1]);
    });
}

#[test]
fn a_move_needs_no_time_out_and_a_refused_lease_takes_nothing_from_the_holder() {
    simulate(3, equal, |world| {
        world.machines[2].refuses_leases = true;
        world.change(2, |machine| machine.spec.move_term = 100);
        world.always(8.0, |world| world.holders() == [0]);
        assert!(world.says(2, "no memory"));
        world.change(1, |machine| machine.spec.move_term = 200);
        world.within(0.05, |world| world.leads_to(1));
        world.within(1.0, |world| world.holders() == [1]);
    });
}

#[test]
fn a_drained_or_leaving_holder_hands_over_within_a_second() {
    simulate(2, equal, |world| {
        world.change(0, |machine| machine.exclude(Floating::DRAINED));
        world.within(1.0, |world| world.holders() == [1] && world.leads_to(1));
        world.change(0, |machine| machine.spec.exclusion = None);
        world.always(3.0, |world| world.holders() == [1]);
        world.change(1, |machine| machine.is_leaving = true);
        world.within(1.0, |world| world.holders() == [0] && world.leads_to(0));
    });
}

#[test]
fn the_last_node_keeps_an_address_through_its_drain_and_a_reboot() {
    let drained = |machines: &mut [Machine]| machines[1].exclude(Floating::DRAINED);
    simulate(2, drained, |world| {
        world.change(0, |machine| machine.exclude(Floating::DRAINED));
        world.always(12.0, |world| world.holders() == [0]);
        world.power_off(0);
        world.always(5.0, |world| world.holders().is_empty());
        world.start(0);
        world.within(4.0, |world| world.holders() == [0]);
        world.change(0, |machine| machine.exclude(Floating::UNMATCHED));
        world.within(0.1, |world| world.holders().is_empty());
    });
}

#[test]
fn an_address_is_announced_again_with_another_ethernet_address() {
    simulate(1, equal, |world| {
        world.machines[0].mac[4] = 1;
        world.within(0.6, |world| world.leads_to(0));
    });
}

#[test]
fn a_node_outside_the_mesh_takes_no_address() {
    let outside = |machines: &mut [Machine]| machines[1].serves_mesh = false;
    simulate(3, outside, |world| {
        assert!(world.says(1, "its setting routing_mesh is off"));
        world.change(0, |machine| machine.exclude(Floating::DRAINED));
        world.within(1.0, |world| world.holders() == [2]);
    });
}

#[test]
fn a_failover_admits_the_same_clients() {
    let narrow = |machines: &mut [Machine]| {
        machines[2].clients = Sources::read(["192.0.2.0/24"]).unwrap();
    };
    simulate(3, narrow, |world| {
        assert!(world.says(2, "ingress_from is not that of n0"));
        world.change(0, |machine| machine.exclude(Floating::DRAINED));
        world.within(1.0, |world| world.holders() == [1]);
        world.change(1, |machine| machine.exclude(Floating::DRAINED));
        world.always(5.0, |world| world.holders() == [1]);
        world.move_to(2);
        assert_eq!(world.holders(), [2]);

        // The other nodes would admit more clients.
        world.change(0, |machine| machine.spec.exclusion = None);
        world.power_off(2);
        world.always(10.0, |world| world.holders().is_empty());
        assert!(world.says(0, "only `netctl address move`"));
        world.move_to(0);
        assert_eq!(world.holders(), [0]);
    });
}

#[test]
fn no_node_takes_a_new_address_that_another_machine_has() {
    let mut world = World::new(0, 3, equal);
    world.has_stranger = true;
    world.always(12.0, |world| world.holders().is_empty());
    assert!((0..3).any(|node| world.says(node, "a stranger")));
    world.has_stranger = false;
    world.within(8.0, |world| world.holders().len() == 1);
}

#[test]
fn a_holder_reports_a_second_machine_for_as_long_as_that_answers() {
    simulate(2, equal, |world| {
        world.has_stranger = true;
        world.within(16.0, |world| world.says(0, "second holder: a stranger"));
        (world.has_stranger, world.announced) = (false, None);
        world.within(5.0, |world| {
            !world.says(0, "second holder") && world.leads_to(0)
        });
        assert_eq!(world.holders(), [0]);
    });
}

#[test]
fn a_removed_address_leaves_no_lease_no_record_and_no_timer() {
    simulate(2, equal, |world| {
        for node in 0..2 {
            world.change(node, |machine| machine.is_removed = true);
        }
        world.run(0.5);
        assert!(world.holders().is_empty());
        for machine in &world.machines {
            assert_eq!(machine.table.entries().count(), 0);
            assert!(machine.standbys.is_empty() && machine.stored.holders.is_empty());
            let daemon = machine.daemon.as_ref().unwrap();
            assert_eq!(daemon.election.poll_timeout(), None);
        }
    });
}
