//! The end of netd on nodes whose kernels go on.

use std::time::Duration;

use model::edge::Floating;

use super::machine::Machine;
use super::{equal, simulate};

#[test]
fn a_quick_restart_keeps_the_address_on_its_holder() {
    simulate(3, equal, |world| {
        world.kill(0);
        world.run(0.8);
        world.machines[0].startup = Duration::from_secs(2);
        world.start(0);
        world.always(20.0, |world| world.holders() == [0] && world.leads_to(0));
    });
}

#[test]
fn a_holder_without_netd_lets_go_once_a_standby_has_taken_over() {
    simulate(3, equal, |world| {
        world.kill(0);
        world.within(2.0, |world| world.holders().len() == 2);
        // The lease would last for 7 s at least.
        world.within(3.0, |world| matches!(world.holders()[..], [1 | 2]));
    });
}

#[test]
fn a_holder_that_returns_with_its_lease_yields_to_its_successor() {
    simulate(3, equal, |world| {
        world.kill(0);
        world.within(2.0, |world| world.holders().len() == 2);
        let successor = world.holders()[1];
        world.start(0);
        world.run(2.0);
        assert!(world.holders() == [successor] && world.leads_to(successor));
    });
}

#[test]
fn an_address_outlasts_the_end_of_netd_on_all_its_nodes_and_goes_to_the_first_that_returns() {
    simulate(2, equal, |world| {
        world.kill(0);
        world.kill(1);
        world.always(60.0, |world| world.holders() == [0]);
        world.start(1);
        world.within(15.0, |world| world.holders() == [1] && world.leads_to(1));
        world.always(40.0, |world| world.holders() == [1]);
    });
}

#[test]
fn an_address_outlasts_the_end_of_netd_on_its_holder_and_then_on_the_next() {
    simulate(3, equal, |world| {
        world.kill(0);
        world.within(2.0, |world| world.holders().len() == 2);
        world.run(0.5);
        world.kill(1);
        world.kill(2);
        world.always(60.0, |world| !world.holders().is_empty());
        assert_eq!(world.holders().len(), 1);
    });
}

#[test]
fn an_address_returns_to_its_keeper_if_the_standby_does_not_take_it() {
    simulate(2, equal, |world| {
        world.kill(0);
        world.kill(1);
        world.run(10.0);
        world.machines[1].exclude(Floating::UNMATCHED);
        world.start(1);
        world.within(11.0, |world| world.holders().is_empty());
        world.within(5.1, |world| world.holders() == [0]);
    });
}

#[test]
fn the_only_eligible_node_keeps_an_address_for_ten_minutes_without_netd() {
    let alone = |machines: &mut [Machine]| machines[1].exclude(Floating::UNMATCHED);
    simulate(2, alone, |world| {
        world.kill(0);
        world.kill(1);
        world.always(530.0, |world| world.holders() == [0]);
        world.within(70.0, |world| world.holders().is_empty());
    });
}
