//! Partitions, loss in one direction, and broken paths to backends.

use model::edge::Floating;

use super::machine::{Machine, ROUTED};
use super::network::{ALL, IP, Traffic};
use super::{equal, simulate, task_on};

/// Only n2 has a task, and it may not hold the address.
fn backend_apart(machines: &mut [Machine]) {
    task_on(2)(machines);
    machines[2].exclude(Floating::UNMATCHED);
}

#[test]
fn a_deaf_standby_leaves_the_address_to_the_holder_that_answers_it_on_the_link() {
    simulate(3, equal, |world| {
        world.deafen(2, IP);
        world.always(15.0, |world| world.holders() == [0] && world.leads_to(0));
        assert!(world.says(2, "Conflict"));
        world.heal();
        world.always(5.0, |world| world.holders() == [0]);
    });
}

#[test]
fn a_deaf_holder_gives_way_to_the_majority() {
    simulate(3, equal, |world| {
        world.deafen(0, IP);
        world.within(8.0, |world| matches!(world.holders()[..], [1 | 2]));
        let holders = world.holders();
        // The former holder may have made the last announcement.
        world.within(3.5, |world| world.leads_to(holders[0]));
        world.always(10.0, |world| {
            world.holders() == holders && world.leads_to(holders[0])
        });
    });
}

#[test]
fn of_two_holders_the_later_one_stays_when_a_partition_heals() {
    simulate(3, equal, |world| {
        world.partition(&[0], ALL);
        world.run(10.0);
        let [0, later] = world.holders()[..] else {
            panic!("each side needs one holder");
        };
        world.heal();
        world.run(3.0);
        assert!(world.holders() == [later] && world.leads_to(later));
    });
}

#[test]
fn a_side_without_tasks_and_without_a_majority_takes_no_address() {
    for count in [2, 3] {
        simulate(count, task_on(0), |world| {
            world.partition(&[1], ALL);
            world.always(20.0, |world| world.holders() == [0] && world.leads_to(0));
            assert!(world.says(1, "it reaches no node with tasks"));
            world.heal();
            world.always(6.0, |world| world.holders() == [0]);
        });
    }
}

#[test]
fn a_majority_without_tasks_leaves_an_address_to_the_other_side() {
    simulate(3, task_on(1), |world| {
        world.deafen(1, IP);
        world.within(15.0, |world| world.holders() == [1] && world.leads_to(1));
        world.always(20.0, |world| world.holders() == [1]);
    });
}

#[test]
fn a_majority_without_tasks_draws_no_clients_from_a_holder() {
    simulate(3, task_on(0), |world| {
        world.partition(&[0], ALL);
        world.always(15.0, |world| world.leads_to(0));
        let [0, second] = world.holders()[..] else {
            panic!("each side needs one holder");
        };
        world.machines[1].has_tasks = true;
        world.within(5.0, |world| world.leads_to(second));
    });
}

#[test]
fn a_node_that_reaches_no_task_withdraws_an_address_that_is_on_all_nodes() {
    let anycast = |machines: &mut [Machine]| {
        task_on(0)(machines);
        for machine in machines {
            (machine.address, machine.spec.is_on_all) = (ROUTED, true);
        }
    };
    simulate(3, anycast, |world| {
        assert_eq!((world.holders(), world.announced), (vec![0, 1, 2], None));
        world.deafen(2, IP);
        world.within(12.0, |world| world.holders() == [0, 1]);
        world.always(15.0, |world| world.holders() == [0, 1]);
        world.heal();
        world.within(6.0, |world| world.holders() == [0, 1, 2]);
    });
}

#[test]
fn an_address_leaves_a_node_whose_tunnel_is_broken() {
    simulate(3, backend_apart, |world| {
        world.deafen(0, &[Traffic::Tunnel]);
        world.always(5.0, |world| world.holders() == [0]);
        world.within(12.0, |world| world.holders() == [1]);
        assert!(world.says(0, "through the tunnel"));
    });
}

#[test]
fn an_address_stays_if_all_its_nodes_have_the_same_broken_path() {
    simulate(3, backend_apart, |world| {
        world.deafen(2, &[Traffic::Tunnel]);
        world.always(30.0, |world| world.holders() == [0]);
        assert!(world.says(0, "through the tunnel") && world.says(1, "through the tunnel"));
    });
}

#[test]
fn an_address_goes_to_the_end_of_a_broken_path_that_has_the_backends() {
    let two_eligible = |machines: &mut [Machine]| {
        task_on(1)(machines);
        machines[2].exclude(Floating::UNMATCHED);
    };
    simulate(3, two_eligible, |world| {
        world.drop_from(0, 1, &[Traffic::Tunnel]);
        world.within(17.0, |world| world.holders() == [1]);
        world.always(15.0, |world| world.holders() == [1]);
    });
}
