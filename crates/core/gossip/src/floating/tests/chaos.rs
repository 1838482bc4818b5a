//! Random faults, one upon the other.

use model::edge::Floating;

use super::machine::{LOCAL, Machine, PUBLIC, Program, ROUTED};
use super::network::{ALL, IP, Traffic};
use super::world::World;
use crate::floating::Stance;

const NODES: usize = 4;
const FAULTS: usize = 8;
/// The node that never meets the address's constraints.
const UNMATCHED: usize = 3;

#[test]
fn one_holder_remains_after_any_faults_on_the_link_of_gossip() {
    (0..tier::quick_or_full(3, 20)).for_each(|seed| run(seed, |machine| machine.address = LOCAL));
}

#[test]
fn one_holder_remains_after_any_faults_on_a_second_link() {
    (20..tier::quick_or_full(22, 30))
        .for_each(|seed| run(seed, |machine| machine.address = PUBLIC));
}

#[test]
fn one_holder_remains_after_any_faults_in_a_cloud() {
    let cloud = |machine: &mut Machine| {
        (machine.address, machine.hook) = (ROUTED, Some(Program::Succeeds));
    };
    (30..tier::quick_or_full(32, 40)).for_each(|seed| run(seed, cloud));
}

fn run(seed: u64, prepare: impl Fn(&mut Machine)) {
    let mut world = World::new(seed, NODES, |machines| {
        machines.iter_mut().for_each(&prepare);
        machines[UNMATCHED].exclude(Floating::UNMATCHED);
    });
    for _ in 0..FAULTS {
        inject(&mut world);
        let seconds = [0.2, 1.0, 2.0, 4.0, 12.0][world.rng.below(5)];
        world.always(seconds, |world| !world.holders().contains(&UNMATCHED));
    }

    world.log("all faults end");
    world.heal();
    for node in 0..NODES {
        repair(&mut world, node);
    }
    world.run(12.0);
    let [holder] = world.holders()[..] else {
        panic!("holders: {:?}", world.holders());
    };
    world.always(8.0, |world| world.holders() == [holder]);
    if world.machines[holder].hook.is_some() {
        assert_eq!(world.routed_to, Some(holder));
    } else {
        assert!(world.leads_to(holder));
    }
    assert_eq!(world.stance(holder), Some(Stance::Holder(String::new())));
    for node in world.others(holder).filter(|node| *node != UNMATCHED) {
        assert_eq!(world.stance(node), Some(Stance::Standby));
    }
}

fn inject(world: &mut World) {
    let (fault, other) = (world.rng.below(11), world.rng.below(NODES));
    // Faults of the holder matter most.
    let holder = world.holders().pop().filter(|_| world.rng.once_in(2));
    let node = holder.unwrap_or_else(|| world.rng.below(NODES));
    let kinds = [ALL, IP, &[Traffic::Gossip], &[Traffic::Tunnel]][world.rng.below(4)];
    world.log(&format!("fault {fault}: n{node}, n{other}, {kinds:?}"));
    match fault {
        0 => world.partition(&[node, other], kinds),
        1 => world.deafen(node, kinds),
        2 => world.drop_from(node, other, kinds),
        3 => world.kill(node),
        4 => world.power_off(node),
        5 => world.machines[node].has_carrier = false,
        6 => world.machines[node].has_tasks ^= true,
        7 => world.move_to(other),
        8 => world.change(node, |machine| {
            let exclusion = &mut machine.spec.exclusion;
            exclusion.get_or_insert_with(|| Floating::DRAINED.to_owned());
        }),
        9 => {
            world.kill(node);
            repair(world, node);
        }
        _ => world.heal(),
    }
}

fn repair(world: &mut World, node: usize) {
    world.change(node, |machine| {
        machine.has_carrier = true;
        let exclusion = &mut machine.spec.exclusion;
        exclusion.take_if(|reason| reason == Floating::DRAINED);
    });
    if world.machines[node].daemon.is_none() {
        world.start(node);
    }
}
