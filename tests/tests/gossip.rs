//! Worlds of gossiping nodes.
//!
//! `NETD_TEST_LONG` has 5,000 small worlds instead of 200, and the default run has 6. With `NETD_TEST_SEED` there is only the one of that seed.

use std::env;
use std::thread;
use std::time::Duration;

use gossip::{Rng, Settings};
use simulation::{Network, World, live, propagation};

/// What the engine must not exceed at a thousand nodes: the aims of the design.
const ALL: Duration = Duration::from_millis(200);
const ALL_LOSSY: Duration = Duration::from_millis(1_500);
const IDLE: u64 = 2_000;

#[test]
fn whatever_happens_all_know_the_same_in_the_end() {
    let seeds = match env::var("NETD_TEST_SEED") {
        Ok(seed) => vec![seed.parse().unwrap()],
        Err(_) if env::var_os("NETD_TEST_LONG").is_some() => (0..5_000).collect(),
        Err(_) => (0..tier::quick_or_full(6, 200)).collect::<Vec<u64>>(),
    };
    let threads = thread::available_parallelism().unwrap().get();
    thread::scope(|scope| {
        for some in seeds.chunks(seeds.len().div_ceil(threads)) {
            scope.spawn(|| some.iter().for_each(|seed| _ = live(*seed)));
        }
    });
}

#[test]
fn a_seed_gives_the_same_world_again() {
    for seed in 0..tier::quick_or_full(1, 5) {
        assert_eq!(live(seed), live(seed));
    }
}

#[test]
fn a_thousand_nodes_hear_of_a_change_within_a_fifth_of_a_second() {
    let measured = propagation(1_000, 0.0, 1);
    println!("{measured:?}");
    assert!(measured.all <= ALL, "{measured:?}");
    assert!(measured.idle <= IDLE, "{measured:?}");
}

#[test]
fn a_thousand_nodes_hear_of_a_change_though_a_third_of_all_messages_is_lost() {
    let measured = propagation(1_000, 0.3, 2);
    println!("{measured:?}");
    assert!(measured.all <= ALL_LOSSY, "{measured:?}");
}

#[test]
fn a_drain_is_acknowledged_by_a_thousand_nodes_within_a_second() {
    const DRAINS: usize = 100;
    let settings = Settings::new("any".parse().unwrap(), 0);
    let network = Network::new(Duration::from_micros(500), 0.05, 0.0);
    let mut world = World::new(1_000, 3, network, &settings);
    world.start_all();
    world.run(Duration::from_secs(1));
    let mut chance = Rng::new(3);
    for _ in 0..DRAINS {
        world.write_and_ask(chance.below(1_000), &[("web", Some(100))]);
        world.run(Duration::from_millis(20));
    }
    world.run(settings.acknowledge_within);
    let outcomes = world.outcomes();
    assert_eq!(outcomes.len(), DRAINS);
    let by_all = |within| {
        let good = outcomes
            .iter()
            .filter(|end| end.missing.is_empty() && end.after <= within);
        good.count()
    };
    println!(
        "{} of {DRAINS} within half a second",
        by_all(Duration::from_millis(500))
    );
    assert!(
        by_all(Duration::from_secs(1)) * 100 >= DRAINS * 99,
        "{outcomes:?}"
    );
}
