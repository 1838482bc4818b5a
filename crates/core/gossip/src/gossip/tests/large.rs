//! The messages between two members that hold the tables of many others.

use std::time::Instant;

use super::net::{Net, body, name};
use super::{SECOND, told};
use crate::message::{self, Part, Position};
use crate::{Effect, Gossip};

/// Gives a node the first version of many tables.
fn fill(node: &mut Gossip, tables: usize, text: &str, now: Instant) {
    for owner in 0..tables {
        let message = told(&format!("n{owner}"), 1, 1, text);
        node.handle_message(&message, now).unwrap();
    }
}

/// `a` and `c` with the same tables, after all rumours have ended.
fn pair(tables: usize) -> Net {
    let mut net = Net::new(&["a", "c"]);
    let now = net.now;
    fill(net.node("a"), tables, "1", now);
    net.run(5 * SECOND);
    assert_eq!(
        net.node("c").tables().count(),
        net.node("a").tables().count()
    );
    net
}

/// Changes a table on `a` only, as if the rumour had not reached `c` yet.
fn change_quietly(net: &mut Net, owner: &str) {
    let now = net.now;
    let node = net.node("a");
    node.handle_message(&told(owner, 1, 2, "2"), now).unwrap();
    node.rumours.clear();
    node.effects.clear();
}

#[test]
fn a_change_on_its_way_does_not_make_a_comparison_list_all_tables() {
    for (asking, answering) in [("a", "c"), ("c", "a")] {
        let mut net = pair(1_000);
        change_quietly(&mut net, "n0");
        net.sent.clear();
        net.node(asking).compare(&name(answering));
        net.deliver();
        assert_eq!(net.get("c", "n0", "web"), net.get("a", "n0", "web"));
        let bytes: usize = net.sent.iter().map(Vec::len).sum();
        assert!(bytes < 2_000, "{asking}: {bytes}");
    }
}

#[test]
fn a_comparison_finds_a_difference_behind_the_latest_changes() {
    for (asking, answering) in [("a", "c"), ("c", "a")] {
        let mut net = pair(300);
        (0..100).for_each(|owner| change_quietly(&mut net, &format!("n{owner}")));
        net.node(asking).compare(&name(answering));
        net.deliver();
        for owner in (0..100).map(|owner| format!("n{owner}")) {
            assert_eq!(net.get("c", &owner, "web"), Some(body("2")), "{asking}");
        }
    }
}

#[test]
fn a_joining_node_requests_a_bounded_number_of_tables_at_a_time() {
    let mut net = pair(2_000);
    net.sent.clear();
    net.join("d", &[]);
    assert_eq!(
        net.node("d").tables().count(),
        net.node("a").tables().count()
    );
    let parts = net
        .sent
        .iter()
        .flat_map(|sent| message::read(sent).unwrap().1);
    let (mut most, mut tables) = (0, 0);
    for part in parts {
        if let Part::Want(positions) = &part {
            most = most.max(positions.len());
        }
        tables += usize::from(matches!(part, Part::Tell(_)));
    }
    assert!(most <= 512, "{most}");
    assert_eq!(tables, 2_000);
}

#[test]
fn a_request_gets_no_more_messages_than_the_driver_sends_at_a_time() {
    let mut net = Net::new(&["a", "c"]);
    let now = net.now;
    let node = net.node("a");
    fill(node, 100, &"x".repeat(40_000), now);
    node.effects.clear();
    let wanted = (0..100).map(|owner| (name(&format!("n{owner}")), Position::default()));
    node.give(&name("c"), &wanted.collect());
    let is_sent = |effect: &&Effect| matches!(effect, Effect::Send { .. });
    assert_eq!(node.effects.iter().filter(is_sent).count(), 16);
}
