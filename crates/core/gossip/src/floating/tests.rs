//! Simulations of the election: real state machines on modelled hosts, with a modelled network and failure detector.
//!
//! Each scenario runs with several seeds, which vary delays and jitter. A failure prints its seed and all changes of claims.

mod chaos;
mod failover;
mod hooks;
mod links;
mod machine;
mod network;
mod partitions;
mod restarts;
mod world;

use self::machine::Machine;
use self::world::World;

/// Runs a scenario on `count` nodes, after `prepare` has changed them and the first has got the address.
fn simulate(count: usize, prepare: impl Fn(&mut [Machine]), scenario: impl Fn(&mut World)) {
    for seed in 0..tier::quick_or_full(1, 3) {
        let mut world = World::new(seed, count, &prepare);
        world.run(4.0);
        if !world.machines[0].spec.is_on_all {
            world.move_to(0);
        }
        world.run(4.0);
        scenario(&mut world);
    }
}

/// Leaves the nodes as they are: each has a task, and may hold the address.
fn equal(_: &mut [Machine]) {}

/// Leaves a task only to one node.
fn task_on(node: usize) -> impl Fn(&mut [Machine]) {
    move |machines| {
        for (index, machine) in machines.iter_mut().enumerate() {
            machine.has_tasks = index == node;
        }
    }
}
