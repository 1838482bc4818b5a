mod world;

use self::world::{World, name};
use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Stops members; returns the time until the active others have all found them dead.
fn failover(world: &mut World, members: usize, stopped: &[usize]) -> Duration {
    let start = world.now;
    world.stopped.extend(stopped);
    world.run(8 * SECOND);
    let deaths = &world.counts.deaths;
    assert!(deaths.keys().eq(stopped), "{:?}", deaths.keys());
    let others = members - stopped.len() - world.passive.len();
    assert!(deaths.values().all(|times| times.len() == others));
    *deaths.values().flatten().max().unwrap() - start
}

#[test]
fn an_idle_member_wakes_six_times_a_second_at_any_size() {
    for members in [2, 5, 100] {
        let mut world = World::new(members, 1);
        world.run(10 * SECOND);
        let each = (world.counts.wake_ups + members / 2) / members;
        assert_eq!(each, 60, "{members} members");
    }
}

#[test]
fn a_node_without_members_has_no_timer() {
    let now = World::new(1, 1).now;
    let mut detector = Detector::new(&name(0), Rng::new(1), now);
    assert_eq!(detector.poll_timeout(), None);
    detector.member_up(&name(1), now + 60 * SECOND);
    assert_eq!(detector.poll_timeout(), Some(now + 60 * SECOND + TICK));
}

#[test]
fn a_small_cluster_knows_of_a_death_within_two_seconds() {
    for (members, seed) in (2..=10).flat_map(|members| (0..10).map(move |seed| (members, seed))) {
        let time = failover(&mut World::new(members, seed), members, &[1]);
        let expected = SECOND..SECOND * 7 / 4;
        assert!(expected.contains(&time), "{members}, {seed}: {time:?}");
    }
}

#[test]
fn the_last_of_three_members_knows_of_both_deaths_within_two_seconds() {
    for seed in 0..10 {
        let time = failover(&mut World::new(3, seed), 3, &[1, 2]);
        assert!(time < 2 * SECOND, "{seed}: {time:?}");
    }
}

#[test]
fn half_of_a_cluster_is_found_dead_at_once() {
    let half: Vec<_> = (0..20).collect();
    let time = failover(&mut World::new(40, 1), 40, &half);
    assert!(time < 4 * SECOND, "{time:?}");
}

#[test]
fn a_member_behind_one_that_does_not_probe_is_watched_by_its_successor() {
    let mut world = World::new(10, 1);
    world.passive.insert(world.predecessor(1));
    let time = failover(&mut world, 10, &[1]);
    assert!(time < SECOND * 5 / 2, "{time:?}");
}

#[test]
fn a_death_costs_each_member_a_few_probes_and_no_exchange() {
    for members in [50, 200] {
        let mut world = World::new(members, 1);
        let time = failover(&mut world, members, &[1]);
        assert!(time < SECOND * 11 / 4, "{time:?}");
        let extra = world.counts.probes - 16 * members;
        assert!(extra < 4 * members + 100, "{members}: {extra}");
        assert!(world.counts.accusations <= 2);
        assert_eq!(world.counts.exchanges, 0);
    }
}

#[test]
fn a_false_accusation_kills_no_member_and_few_exchange_lists() {
    let mut world = World::new(200, 1);
    world.slander(1);
    world.run(5 * SECOND);
    assert!(world.counts.deaths.is_empty());
    assert!((1..20).contains(&world.counts.exchanges));
}

#[test]
fn a_member_that_dies_after_its_last_call_is_found_dead() {
    let mut world = World::new(20, 1);
    world.slander(1);
    world.run(SECOND / 100);
    failover(&mut world, 20, &[1]);
}

#[test]
fn neither_loss_nor_a_broken_link_brings_an_accusation() {
    let mut world = World::new(50, 1);
    let predecessor = world.predecessor(1);
    world.cuts.insert((predecessor.min(1), predecessor.max(1)));
    world.loss_per_cent = 5;
    world.run(60 * SECOND);
    assert_eq!(world.counts.accusations, 0);
}

#[test]
fn members_that_are_short_of_cpu_time_accuse_only_the_dead() {
    // 200 members have 1,200 events a second.
    for share in tier::quick_or_full(vec![4], vec![2, 4, 8]) {
        let mut world = World::new(200, 1);
        world.cost = SECOND * share / 1_200;
        world.run(30 * SECOND);
        assert_eq!(world.counts.accusations, 0, "1/{share}");
        world.stopped.insert(1);
        world.run(share * 30 * SECOND);
        assert!(world.counts.deaths.keys().eq(&[1]), "1/{share}");
        assert_eq!(world.counts.deaths[&1].len(), 199, "1/{share}");
    }
}

#[test]
fn a_node_that_has_missed_an_accusation_finds_out_by_itself() {
    let mut world = World::new(20, 1);
    let neighbours = (0..20).filter(|other| world.predecessor(*other) == 1);
    let neighbours: Vec<_> = neighbours.chain([world.predecessor(1)]).collect();
    let far = (2..20).find(|other| !neighbours.contains(other)).unwrap();
    world.passive.extend(neighbours);
    world.stopped.insert(1);
    world.run(5 * SECOND);
    assert_eq!(world.counts.accusations, 0);
    world.doubt(far, 1);
    failover(&mut world, 20, &[1]);
}

#[test]
fn a_node_that_has_stalled_reads_its_answers_before_it_concludes() {
    let mut now = World::new(1, 1).now;
    let mut detector = Detector::new(&name(0), Rng::new(1), now);
    detector.member_up(&name(1), now);
    detector.accused(&name(1), now);
    for _ in 1..LAST_PROBES {
        now = detector.poll_timeout().unwrap();
        detector.handle_timeout(now);
    }
    now += 60 * SECOND;
    detector.handle_timeout(now);
    let is_dead = |detector: &mut Detector| {
        let mut effects = std::iter::from_fn(|| detector.poll_effect());
        effects.any(|effect| effect == Effect::Dead(name(1)))
    };
    assert!(!is_dead(&mut detector));
    let thawed = now;
    while !is_dead(&mut detector) {
        now = detector.poll_timeout().unwrap();
        detector.handle_timeout(now);
    }
    assert!((SECOND..4 * SECOND).contains(&(now - thawed)));
}

#[test]
fn lists_that_keep_differing_are_exchanged_less_often_in_a_large_cluster() {
    let exchanges = |members: usize| {
        let start = World::new(1, 1).now;
        let mut detector = Detector::new(&name(0), Rng::new(1), start);
        (1..members).for_each(|member| detector.member_up(&name(member), start));
        let (mut now, mut exchanges) = (start, 0);
        while now < start + 60 * SECOND {
            while let Some(effect) = detector.poll_effect() {
                if let Effect::Probe { member, number, .. } = &effect {
                    detector.handle_answer(*number, now);
                    detector.lists_differ(member.clone(), now);
                }
                exchanges += usize::from(matches!(effect, Effect::Exchange(_)));
            }
            now = detector.poll_timeout().unwrap();
            detector.handle_timeout(now);
        }
        exchanges
    };
    assert_eq!((exchanges(5), exchanges(5_000)), (59, 3));
}
