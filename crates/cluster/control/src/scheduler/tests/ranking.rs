//! Choice between several nodes.

use super::*;

#[test]
fn the_node_with_the_fewest_tasks_of_the_service_is_best() {
    let mut world = World::with_nodes(3);
    let (web, other) = (service(10, "web", 4), service(11, "other", 3));
    occupy(&mut world, &other, [3, 0, 0]);
    occupy(&mut world, &web, [0, 1, 1]);
    add(&mut world, &web, 1);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [1, 1, 1]);
}

#[test]
fn of_equal_nodes_the_one_with_the_fewest_tasks_is_best() {
    let mut world = World::with_nodes(3);
    let (web, other) = (service(10, "web", 1), service(11, "other", 5));
    occupy(&mut world, &other, [2, 1, 2]);
    add(&mut world, &web, 1);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [0, 1, 0]);
}

#[test]
fn a_node_where_a_service_has_failed_five_times_in_five_minutes_is_worst() {
    let minutes = |minutes: u64| Duration::from_secs(60 * minutes);
    for (failures, generation, waited, chosen) in [
        (5, 1, minutes(5), 2),
        (4, 1, minutes(0), 1),
        (5, 2, minutes(0), 1),
        (5, 1, minutes(6), 1),
    ] {
        let mut world = World::with_nodes(2);
        let mut web = service(10, "web", 1);
        occupy(&mut world, &service(11, "other", 1), [0, 1]);
        for number in 0..failures {
            let mut task = task(100 + number, &web, 1);
            task.node = Some(Id::new(1));
            task.status.state = TaskState::Failed;
            world.put(task);
        }
        world.wait(waited);
        web.generation = generation;
        let new = task(200, &web, 1);
        world.put(new);
        schedule(&mut world);
        let node = world
            .wanted(web.id)
            .iter()
            .find(|it| it.id == Id::new(200))
            .unwrap()
            .node;
        assert_eq!(
            node,
            Some(Id::new(chosen)),
            "{failures} {generation} {waited:?}"
        );
    }
}

#[test]
fn failures_count_though_the_state_has_forgotten_them() {
    let mut world = World::with_nodes(2);
    let mut scheduler = Scheduler::default();
    let web = service(10, "web", 1);
    for number in 100..105 {
        let mut task = task(number, &web, 1);
        task.node = Some(Id::new(1));
        task.status.state = TaskState::Rejected;
        world.put(task);
        world.decide(|draft| scheduler.decide(draft));
        world.decide(|draft| draft.remove::<Task>(Id::new(number)));
    }
    add(&mut world, &web, 1);
    world.decide(|draft| scheduler.decide(draft));
    assert_eq!(counts(&world, &web), [0, 1]);
}

#[test]
fn every_value_of_a_label_gets_as_many_tasks_however_many_nodes_have_it() {
    let mut world = labelled(&["a", "a", "a", "b"]);
    let web = spread(&["node.labels.zone"]);
    add(&mut world, &web, 12);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [2, 2, 2, 6]);
}

#[test]
fn nodes_without_the_label_are_one_more_value() {
    let mut world = labelled(&["a", "b", "", ""]);
    let web = spread(&["node.labels.zone"]);
    add(&mut world, &web, 12);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [4, 4, 2, 2]);
}

#[test]
fn tasks_that_are_there_already_count_for_their_value() {
    let mut world = labelled(&["a", "a", "b"]);
    let web = spread(&["node.labels.zone"]);
    occupy(&mut world, &web, [2, 2, 0]);
    add(&mut world, &web, 6);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [3, 2, 5]);
}

#[test]
fn within_each_value_tasks_are_spread_over_those_of_the_next_label() {
    let mut world = labelled(&["a/1", "a/1", "a/2", "b/1", "b/2", "b/3"]);
    let web = spread(&["node.labels.zone", "engine.labels.rack"]);
    add(&mut world, &web, 24);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [3, 3, 6, 4, 4, 4]);
}

#[test]
fn what_has_no_room_in_one_value_goes_to_the_others() {
    let mut world = labelled(&["a", "b", "b"]);
    let mut web = spread(&["node.labels.zone"]);
    web.spec.task.resources.reserve_nano_cpus = CPU;
    add(&mut world, &web, 6);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [2, 2, 2]);
}

#[test]
fn what_is_no_label_spreads_nothing() {
    let mut world = labelled(&["a", "a", "b"]);
    let web = spread(&["node.hostname"]);
    add(&mut world, &web, 6);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [2, 2, 2]);
}

#[test]
fn ten_thousand_tasks_are_even_on_a_thousand_nodes() {
    let mut world = World::default();
    world.decide(|draft| (1..=1000).for_each(|number| draft.put(node(number))));
    let services: Vec<_> = (0..10)
        .map(|it| service(10_000 + it, &format!("s{it}"), 1000))
        .collect();
    for service in &services {
        add(&mut world, service, 1000);
    }
    schedule(&mut world);
    for service in &services {
        assert!(counts(&world, service).iter().all(|count| *count == 1));
    }
}

/// Adds running tasks of a service to nodes.
fn occupy<const N: usize>(world: &mut World, service: &Service, tasks: [u128; N]) {
    world.decide(|draft| {
        for (node, count) in (1..).zip(tasks) {
            for _ in 0..count {
                let mut task = task(0, service, 1);
                (task.id, task.node) = (draft.new_id(), Some(Id::new(node)));
                task.status.state = TaskState::Running;
                draft.put(task);
            }
        }
    });
}

/// Nodes with these labels: a zone, and a rack behind a slash.
fn labelled(labels: &[&str]) -> World {
    let mut world = World::default();
    for (number, label) in (1..).zip(labels) {
        let mut node = node(number);
        let (zone, rack) = label.split_once('/').unwrap_or((label, ""));
        let label = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        if !zone.is_empty() {
            node.spec.labels = [label("zone", zone)].into();
        }
        node.description.labels = [label("rack", rack)].into();
        world.put(node);
    }
    world
}

/// A service whose tasks are spread over these labels.
fn spread(keys: &[&str]) -> Service {
    let mut service = service(10, "web", 1);
    let keys = keys.iter().map(|key| (*key).to_owned());
    service.spec.task.placement.spread = keys.collect();
    service
}

#[test]
fn a_successor_takes_the_place_of_the_task_that_still_runs() {
    for slot in 1..=3 {
        let mut world = World::with_nodes(3);
        let mut web = service(10, "web", 3);
        add(&mut world, &web, 3);
        schedule(&mut world);
        web.generation += 1;
        world.put(task(900, &web, slot));
        schedule(&mut world);

        let tasks = world.state.tasks_in(web.id, Slot::Number(slot));
        let nodes: Vec<_> = tasks.map(|it| it.node.unwrap()).collect();
        assert_eq!(nodes, [nodes[0]; 2], "slot {slot}");
    }
}

#[test]
fn a_node_with_a_full_disk_gets_tasks_only_if_no_other_node_does() {
    for (free, spread, expected) in [
        ([50_000, 50_000, 5000], false, [2, 2, 0]),
        ([50_000, 50_000, 5000], true, [2, 2, 0]),
        ([50_000, 14_000, 14_000], false, [2, 1, 1]),
        ([5, 5000, 5000], false, [0, 2, 2]),
        ([5, 5, 5], false, [2, 1, 1]),
    ] {
        let mut world = World::with_nodes(3);
        for (number, free) in (1..).zip(free) {
            world.decide(|draft| {
                draft.change(Id::new(number), |node: &mut Node| {
                    node.description
                        .set_disk(&crate::testing::disk(100_000, free));
                    node.spec
                        .labels
                        .insert("zone".to_owned(), number.to_string());
                });
            });
        }
        let mut web = service(10, "web", 4);
        web.spec
            .task
            .placement
            .spread
            .extend(spread.then(|| "node.labels.zone".to_owned()));
        add(&mut world, &web, 4);
        schedule(&mut world);
        assert_eq!(counts(&world, &web), expected);
    }
}

#[test]
fn a_node_that_rejects_three_specs_is_avoided_until_a_task_starts_there_or_for_five_minutes() {
    for (specs, has_started, waited, expected) in [
        (3, false, 299, [0, 2]),
        (3, false, 300, [1, 1]),
        (3, true, 0, [1, 1]),
        (2, false, 0, [1, 1]),
    ] {
        let mut world = World::with_nodes(2);
        for number in 0..6 {
            let mut task = task(100 + u128::from(number), &service(11, "other", 1), 1);
            (task.node, task.generation) = (Some(Id::new(1)), number % specs);
            task.status.state = TaskState::Rejected;
            task.status.running = (has_started && number == 0).then_some(Time(1));
            world.put(task);
        }
        world.wait(Duration::from_secs(waited));
        let web = service(10, "web", 2);
        add(&mut world, &web, 2);
        schedule(&mut world);
        assert_eq!(counts(&world, &web), expected);
    }
}
