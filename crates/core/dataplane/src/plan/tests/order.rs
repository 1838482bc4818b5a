//! Order of changes.

use super::super::{Change, EndChange, Side, TableChange};
use super::*;

/// This number of tasks on this node behind one VIP.
fn serving(tasks: u8) -> Case {
    let template = publishing_task();
    let task = |number| Task {
        number,
        gateway: false,
        publishes: false,
        ..template.tasks[0].clone()
    };
    Case {
        tasks: (1..=tasks).map(task).collect(),
        ..template
    }
}

/// Positions of matching changes in a plan.
fn table_locations(changes: &[Change], is_meant: impl Fn(&Change) -> bool) -> Vec<usize> {
    let all = changes.iter().enumerate();
    all.filter(|(_, change)| is_meant(change))
        .map(|(at, _)| at)
        .collect()
}

fn publishes(change: &Change) -> bool {
    matches!(change, Change::Table(TableChange::PutFrontends(_)))
}

fn brings_up(change: &Change) -> bool {
    matches!(
        change,
        Change::Configure {
            change: EndChange::Up,
            ..
        }
    )
}

#[test]
fn new_backends_are_used_after_their_interface_is_up() {
    let mut model = node();
    reach(&mut model, &serving(1));
    let changes = plan(&wanted(&serving(2), &model), &model.observe());
    let (up, published) = (
        table_locations(&changes, brings_up),
        table_locations(&changes, publishes),
    );
    assert_eq!(
        (up.len(), published.len()),
        (2, 1),
        "both ends, one frontend"
    );
    assert!(up.iter().max() < published.iter().min(), "{changes:?}");
}

#[test]
fn new_frontends_exist_before_interfaces_are_up() {
    let model = node();
    let changes = plan(&wanted(&serving(1), &model), &model.observe());
    let (up, published) = (
        table_locations(&changes, brings_up),
        table_locations(&changes, publishes),
    );
    assert!(published.iter().max() < up.iter().min(), "{changes:?}");
}

#[test]
fn a_task_never_has_a_larger_mtu_than_the_other_end_of_its_pair() {
    for (mtu, is_node_first) in [(1400, false), (1600, true)] {
        let mut model = node();
        reach(&mut model, &serving(1));
        let changed = Case { mtu, ..serving(1) };
        let changes = plan(&wanted(&changed, &model), &model.observe());
        let mut are_of_node = BTreeMap::<_, Vec<bool>>::new();
        for change in &changes {
            if let Change::Configure {
                end,
                change: EndChange::Mtu(_),
            } = change
            {
                are_of_node
                    .entry(&end.pair)
                    .or_default()
                    .push(matches!(end.side, Side::Node));
            }
        }
        let orders = BTreeSet::from_iter(are_of_node.into_values());
        assert_eq!(
            orders,
            [vec![is_node_first, !is_node_first]].into(),
            "MTU {mtu}"
        );
    }
}
