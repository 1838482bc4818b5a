//! Managers with the real log, agents, network, disks and clocks in one thread: whatever happens follows from a seed.
//!
//! `NETD_TEST_LONG` has 5,000 lives instead of 200, and the default run has 4. `NETD_TEST_SEED` has only the one of that seed, and tells its story.

#![expect(
    clippy::unwrap_used,
    reason = "tests may, and so may what only they are made of"
)]

mod agents;
mod clients;
mod disk;
mod entropy;
mod fate;
mod gossip;
mod life;
mod linear;
mod promises;
mod story;
mod upkeep;
mod volumes;
mod wires;
mod world;

use std::env;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;

use story::{LINE, WRONG};

/// Names the seed of the one life that a process has: tokio counts what it makes, so that a second one would differ.
const SEED: &str = "NETD_TEST_LIFE";

#[test]
fn managers_keep_their_promises_whatever_happens() {
    if let Ok(seed) = env::var(SEED) {
        return assert!(life::live(seed.parse().unwrap()).is_good());
    }
    if let Ok(seed) = env::var("NETD_TEST_SEED") {
        let story = story(seed.parse().unwrap());
        println!("{}", story.join("\n"));
        assert!(is_good(&story));
        return;
    }
    let is_long = env::var_os("NETD_TEST_LONG").is_some();
    let (next, lives) = (
        AtomicU64::new(0),
        if is_long {
            5_000
        } else {
            tier::quick_or_full(4, 200)
        },
    );
    let threads = thread::available_parallelism().unwrap().get();
    let bad = thread::scope(|scope| {
        let work = || {
            let seeds = std::iter::repeat_with(|| next.fetch_add(1, Relaxed));
            let seeds = seeds.take_while(|seed| *seed < lives);
            let bad = seeds.filter(|seed| !is_good(&story(*seed)));
            bad.collect::<Vec<_>>()
        };
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let bad = workers.into_iter().flat_map(|it| it.join().unwrap());
        bad.collect::<Vec<_>>()
    });
    for seed in bad.iter().take(3) {
        let story = story(*seed);
        let wrongs = story.iter().filter(|line| line.contains(WRONG));
        wrongs.for_each(|line| println!("seed {seed}: {line}"));
    }
    assert!(
        bad.is_empty(),
        "NETD_TEST_SEED tells the story of each of {bad:?}"
    );
}

#[test]
fn a_seed_tells_the_same_story_again() {
    for seed in 0..tier::quick_or_full(1, 10) {
        let (first, second) = (story(seed), story(seed));
        let differs = first.iter().zip(&second).find(|(one, other)| one != other);
        assert_eq!(differs, None, "seed {seed}");
        assert_eq!(first.len(), second.len(), "seed {seed}");
    }
}

/// Has a process of its own live, and returns what it tells.
fn story(seed: u64) -> Vec<String> {
    let life = Command::new(env::current_exe().unwrap())
        .arg("managers_keep_their_promises_whatever_happens")
        .args(["--exact", "--nocapture", "--test-threads=1"])
        .env(SEED, seed.to_string())
        .output()
        .unwrap();
    let told = String::from_utf8(life.stdout).unwrap();
    let lines = told.lines().filter_map(|line| line.strip_prefix(LINE));
    let mut story: Vec<_> = lines.map(ToOwned::to_owned).collect();
    if !life.status.success() && is_good(&story) {
        let end = String::from_utf8_lossy(&life.stderr).into_owned();
        story.push(format!("{WRONG} {end}"));
    }
    story
}

fn is_good(story: &[String]) -> bool {
    !story.is_empty() && !story.iter().any(|line| line.contains(WRONG))
}
