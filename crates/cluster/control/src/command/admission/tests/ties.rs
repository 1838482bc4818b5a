//! Rule 3: a single task keeps its files.

use model::spec::{Availability, NodeSpec};

use super::*;
use crate::command::update_node;
use crate::object::Node;

const N1: Id = Id::new(1);
const N2: Id = Id::new(2);

fn db() -> ServiceSpec {
    with_directory("db", "/srv/db")
}

fn nodes(world: &World, service: Id) -> Vec<Option<Id>> {
    world.wanted(service).iter().map(|task| task.node).collect()
}

fn set(world: &mut World, node: Id, availability: Availability) {
    world.decide(|draft| {
        draft.change(node, |node: &mut Node| {
            node.spec.availability = availability
        })
    });
    world.settle();
}

/// A cluster whose service [`db`] has started on n2, although the scheduler prefers n1.
fn tied_to_n2() -> (World, Id) {
    let mut world = cluster();
    set(&mut world, N1, Availability::Pause);
    let id = world.run(db());
    set(&mut world, N1, Availability::Active);
    (world, id)
}

#[test]
fn a_tie_is_no_part_of_the_spec_and_outlasts_restarts_and_removals() {
    let (mut world, id) = tied_to_n2();
    assert_eq!(world.service(id).spec, db());
    world.admit(Verb::Restart(id));
    assert_eq!(nodes(&world, id), [Some(N2)]);
    world.remove(id);
    let other = world.run(with_directory("pg", "/srv/db"));
    assert_eq!(nodes(&world, other), [Some(N1)]);
    world.remove(other);
    let id = world.run(db());
    assert_eq!(nodes(&world, id), [Some(N2)]);
}

#[test]
fn a_tied_task_waits_for_its_node_until_it_is_forced() {
    let (mut world, id) = tied_to_n2();
    let node = world.state.get::<Node>(N2).unwrap().clone();
    let drained = NodeSpec {
        availability: Availability::Drain,
        ..node.spec.clone()
    };
    let (_, text) = world.refusal(|draft| update_node(draft, N2, node.meta.version, drained));
    assert!(text.contains("cannot leave (db)"), "{text}");
    set(&mut world, N2, Availability::Drain);
    assert_eq!(nodes(&world, id), [None]);
    assert!(
        world.wanted(id)[0]
            .status
            .error
            .starts_with("directory /srv/db is on n2, which is drained")
    );
    world.admit(forced(put(&world.state, db())));
    assert_eq!(nodes(&world, id), [Some(N1)]);
    assert_eq!(world.service(id).ties[0].node, "n1");
}

#[test]
fn only_the_data_of_a_single_task_hinders_a_scale() {
    let table = [
        (db(), &[][..], true),
        (db(), &[0], true),
        (with_volumes("db", 1, &["data"]), &[0], true),
        (with_volumes("db", 1, &["data{{.Task.Slot}}"]), &[], false),
        (with_volumes("db", 1, &[]), &[], false),
        (labelled(db(), "netd.scope", "node"), &[], false),
        (labelled(db(), "netd.scope", "shared"), &[], false),
        (
            labelled(with_volumes("db", 1, &["data"]), "netd.scope", "shared"),
            &[],
            true,
        ),
        (replicas(2, db()), &[], false),
        (replicas(2, db()), &[0], false),
        (replicas(2, with_volumes("db", 1, &["data"])), &[0], false),
    ];
    for (row, (spec, earlier, is_refused)) in table.into_iter().enumerate() {
        let mut world = cluster();
        let id = world.run(spec);
        let scale = |replicas| Verb::Scale {
            id,
            replicas,
            keeps_previous: false,
        };
        for replicas in earlier {
            world.admit(scale(*replicas));
        }
        assert_eq!(
            world.codes(scale(3)).contains(&Code::ForkedData),
            is_refused,
            "row {row}"
        );
    }
}

#[test]
fn the_upgrade_turns_stated_ties_into_records_and_adds_none() {
    let mut world = cluster();
    let stated = world.run(with_stated_tie(db(), "n2"));
    let absolute = world.run(with_directory("pg", "/srv/pg"));
    world.decide(|draft| {
        draft.change(absolute, |service: &mut Service| service.ties.clear());
        draft.change(stated, |service: &mut Service| {
            service.ties.clear();
            service.spec = with_stated_tie(db(), "n2");
        });
    });
    let tasks = [stated, absolute].map(|id| world.wanted(id)[0].id);
    world.raise_from_format_9();
    world.settle();
    assert_eq!([stated, absolute].map(|id| world.wanted(id)[0].id), tasks);
    assert_eq!(world.service(stated).spec, db());
    assert_eq!(world.service(stated).holding_ties()[0].node, "n2");
    assert_eq!(world.service(absolute).ties, []);
    assert!(
        !world
            .admit(put(&world.state, with_stated_tie(db(), "n2")))
            .is_changed
    );
    world.admit(Verb::Restart(stated));
    assert_eq!(nodes(&world, stated), [Some(N2)]);
}

#[test]
fn another_checkout_is_refused_unless_a_link_leads_to_the_same_directory() {
    let [absolute, other] = ["/a/data", "/b/data"].map(|path| with_directory("db", path));
    let relative = |spec: &ServiceSpec| with_stated_tie(spec.clone(), "n2");
    let link = labelled(relative(&other), ServiceSpec::DATA_DIRS, "/data\t/a/data");
    for (first, next, is_refused) in [
        (absolute.clone(), other.clone(), false),
        (absolute.clone(), relative(&other), true),
        (relative(&absolute), other.clone(), true),
        (relative(&absolute), link.clone(), false),
    ] {
        let mut world = cluster();
        world.run(first.clone());
        assert_eq!(
            world.codes_of(next.clone()).contains(&Code::OtherFiles),
            is_refused
        );
    }
    // A link is no consent to leave the node.
    let mut world = cluster();
    world.run(relative(&absolute));
    set(&mut world, N2, Availability::Drain);
    let id = world.run(link);
    assert_eq!(nodes(&world, id), [None]);
}

#[test]
fn a_path_that_replaces_a_directory_ties_only_if_its_node_reports_it() {
    let (mut world, id) = tied_to_n2();
    let verb = put(&world.state, with_directory("db", "/mnt/nfs/db"));
    world.ask(|draft| admit(draft, verb)).unwrap();
    assert_eq!(world.service(id).holding_ties()[0].node, "n2");
    let task = Task {
        node: Some(N2),
        ..crate::testing::task(7, world.service(id), 1)
    };
    world.decide(|draft| crate::volumes::ties::note(draft, &task, &[]));
    assert_eq!(world.service(id).holding_ties(), []);
}

#[test]
fn a_removal_is_no_way_around_a_tie() {
    let mut world = cluster();
    let id = world.run(in_stack(db()));
    world.remove(id);
    assert_eq!(
        world.codes_of(replicas(3, in_stack(db()))),
        [Code::ForkedData]
    );
    let id = world.run(with_volumes("store", 1, &["data"]));
    world.remove(id);
    assert_eq!(
        world.codes_of(with_volumes("store", 3, &["data"])),
        [Code::ForkedData]
    );
    let renamed = in_stack(with_directory("pg", "/srv/db"));
    assert_eq!(world.codes_of(renamed.clone()), [Code::OtherFiles]);
    assert!(
        !world
            .codes_of(on("n1", renamed))
            .contains(&Code::OtherFiles)
    );
}
