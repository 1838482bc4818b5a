//! What befalls a world.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip::Rng;
use tokio::time::sleep;

use crate::world::{AGENTS, LATENCY, MANAGERS, World};

/// How many things go wrong, one after the other.
const BLOWS: usize = 8;
/// How long one lasts at most, in milliseconds.
const LONGEST: usize = 6_000;

/// Has things go wrong, each of them for a while, and leaves everything in order.
pub(crate) async fn strike(world: &World) {
    let mut chance = Rng::new(world.chance().number());
    for _ in 0..BLOWS {
        sleep(Duration::from_millis(chance.below(2_000) as u64)).await;
        blow(world, &mut chance);
        if chance.once_in(3) {
            blow(world, &mut chance);
        }
        sleep(Duration::from_millis(chance.below(LONGEST) as u64)).await;
        heal(world);
    }
}

fn blow(world: &World, chance: &mut Rng) {
    let (manager, agent) = (chance.below(MANAGERS), MANAGERS + chance.below(AGENTS));
    let tell = |what: &str| world.story().tell(format_args!("- {what}"));
    match chance.below(13) {
        0 => {
            tell(&format!("manager {manager} is killed"));
            world.kill(manager);
        }
        1 => {
            tell("all managers are killed");
            (0..MANAGERS).for_each(|place| world.kill(place));
        }
        2 => {
            let writes = u32::try_from(chance.below(12)).unwrap();
            tell(&format!("{manager} loses power after {writes} writes"));
            world.disk(manager).lose_power(writes);
        }
        3 => {
            tell("all managers lose power");
            for place in 0..MANAGERS {
                let writes = u32::try_from(chance.below(12)).unwrap();
                world.disk(place).lose_power(writes);
            }
        }
        4 => {
            tell(&format!("machine {manager} is off"));
            world.turn_off(manager);
        }
        5 => {
            tell(&format!("machine {agent} is off"));
            world.turn_off(agent);
        }
        6 => {
            tell(&format!("{manager} is cut off"));
            let others: BTreeSet<_> = all().filter(|it| *it != manager).collect();
            cut(world, &BTreeSet::from([manager]), &others, chance.below(3));
        }
        7 => {
            let some: BTreeSet<_> = all().filter(|_| chance.once_in(2)).collect();
            let others = all().filter(|it| !some.contains(it)).collect();
            tell(&format!("{some:?} are cut off"));
            cut(world, &some, &others, chance.below(3));
        }
        8 => {
            let hours = [-30, -1, 1, 30][chance.below(4)];
            tell(&format!("the clock of {manager} jumps by {hours} hours"));
            world.set_clock(manager, hours * 3_600_000);
        }
        9 => {
            tell(&format!("the disk of {manager} is full"));
            world.disk(manager).fill(true);
        }
        10 => {
            tell("the network is slow");
            world.network().latency = Duration::from_millis(40);
        }
        11 => {
            tell("all managers are killed before an fsync");
            (0..MANAGERS).for_each(|place| world.disk(place).kill_before_sync());
        }
        _ => {
            tell("gossip takes everybody for dead");
            world.lie(true);
        }
    }
}

fn all() -> impl Iterator<Item = usize> {
    0..MANAGERS + AGENTS
}

/// Cuts one way, the other, or both.
fn cut(world: &World, some: &BTreeSet<usize>, others: &BTreeSet<usize>, way: usize) {
    let mut network = world.network();
    if way != 0 {
        network.cut(some.clone(), others.clone());
    }
    if way != 1 {
        network.cut(others.clone(), some.clone());
    }
}

/// Puts everything in order but clocks, and what was lost.
fn heal(world: &World) {
    world.story().tell("- all is in order again");
    let mut network = world.network();
    network.heal();
    network.latency = LATENCY;
    drop(network);
    world.lie(false);
    for place in all() {
        world.turn_on(place);
        if place < MANAGERS {
            world.disk(place).fill(false);
            if !world.disk(place).is_well() {
                world.kill(place);
            }
        }
    }
}
