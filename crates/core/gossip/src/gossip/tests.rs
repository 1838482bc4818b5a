mod confirmers;
mod large;
mod net;

use std::time::Duration;

use self::net::{Net, body, name};
use super::*;
use crate::message::{Delta, Life, Position, Record};
use crate::versions::Versions;
use crate::violation::{Violation, ViolationKind};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_change_is_known_at_once_and_acknowledged_by_all() {
    let mut net = Net::new(&["a", "b", "c"]);
    let ticket = net.write_and_ask("a", &[("web", "1")]);
    assert_eq!(net.get("c", "a", "web"), Some(body("1")));
    let expected = Effect::Acknowledged {
        ticket,
        members: 2,
        missing: Vec::new(),
        after: Duration::ZERO,
    };
    assert_eq!(net.effects, [expected]);
}

#[test]
fn who_does_not_acknowledge_is_named() {
    let mut net = Net::new(&["a", "b", "c"]);
    net.deaf.insert(name("c"));
    let ticket = net.write_and_ask("a", &[("web", "1")]);
    net.run(3 * SECOND);
    let expected = Effect::Acknowledged {
        ticket,
        members: 2,
        missing: vec![name("c")],
        after: 2 * SECOND,
    };
    assert_eq!(net.effects, [expected]);
}

#[test]
fn a_write_does_not_wait_for_dead_members() {
    let mut net = Net::new(&["a", "b", "c"]);
    net.deaf.insert(name("c"));
    net.write_and_ask("a", &[("web", "1")]);
    assert_eq!(net.effects, []);
    let now = net.now;
    net.node("a").member_down(&name("c"), now);
    net.deliver();
    assert!(
        matches!(&net.effects[..], [Effect::Acknowledged { members: 1, missing, .. }] if missing.is_empty())
    );
}

#[test]
fn what_does_not_change_costs_nothing_and_can_still_be_acknowledged() {
    let mut net = Net::new(&["a", "b"]);
    net.write("a", &[("web", "1")]);
    net.run(SECOND);
    net.sent.clear();
    net.write("a", &[("web", "1")]);
    assert_eq!(net.sent.len(), 0);
    net.write_and_ask("a", &[("web", "1")]);
    assert_eq!((net.effects.len(), net.told().len()), (1, 0));
}

#[test]
fn what_is_too_large_for_a_datagram_is_asked_for() {
    let mut net = Net::new(&["a", "b", "c"]);
    let large = "x".repeat(limits::BODY);
    net.write(
        "a",
        &[("large", &large), ("larger", &large), ("small", "1")],
    );
    net.run(SECOND);
    assert_eq!(net.get("c", "a", "large"), Some(body(&large)));
    assert_eq!(net.get("c", "a", "larger"), Some(body(&large)));
    let copies = net
        .sent
        .iter()
        .filter(|message| message.len() > limits::BODY);
    assert_eq!(copies.count(), 4, "two records for two members, each once");
}

#[test]
fn a_node_that_comes_back_with_its_table_tells_nothing_again() {
    let mut net = Net::new(&["a", "b", "c"]);
    net.write("a", &[("web", "1"), ("db", "2")]);
    net.run(2 * SECOND);
    net.sent.clear();
    net.join("a", &[("web", "1"), ("db", "3")]);
    let expected = |net: &mut Net| (net.get("b", "a", "web"), net.get("b", "a", "db"));
    assert_eq!(expected(&mut net), (Some(body("1")), Some(body("3"))));
    // The node itself gets both, others the difference.
    let told = net
        .sent
        .iter()
        .filter(|message| message.windows(3).any(|bytes| bytes == b"web"));
    assert!(told.count() <= 3);
}

#[test]
fn who_has_left_is_not_brought_back_by_those_who_missed_it() {
    let mut net = Net::new(&["a", "b", "c"]);
    net.write("a", &[("web", "1")]);
    net.leave("a", "b");
    net.run(5 * SECOND);
    assert_eq!(
        (net.get("b", "a", "web"), net.get("c", "a", "web")),
        (None, None)
    );
    net.join("a", &[("web", "1")]);
    net.run(2 * SECOND);
    assert_eq!(net.get("c", "a", "web"), Some(body("1")));
}

#[test]
fn who_leaves_before_his_table_is_known_is_not_brought_back_either() {
    let mut net = Net::new(&["a", "b", "c"]);
    net.deaf.insert(name("b"));
    net.write("a", &[("web", "1")]);
    assert_eq!(net.get("c", "a", "web"), Some(body("1")));
    net.leave("a", "b");
    net.deaf.clear();
    net.run(5 * SECOND);
    assert_eq!(
        (net.get("b", "a", "web"), net.get("c", "a", "web")),
        (None, None)
    );
}

#[test]
fn a_leave_that_comes_late_does_not_end_the_next_life() {
    let mut net = Net::new(&["a", "b"]);
    net.write("a", &[("web", "1")]);
    let life = net.node("a").life();
    net.join("a", &[("web", "2")]);
    let now = net.now;
    net.node("b").member_left(&name("a"), life, now);
    assert_eq!(net.get("b", "a", "web"), Some(body("2")));
}

#[test]
fn a_node_that_is_taken_for_gone_goes_on() {
    let mut net = Net::new(&["a", "b", "c"]);
    net.write("a", &[("web", "1")]);
    net.run(SECOND);
    let (now, life) = (net.now, net.node("a").life());
    net.node("b").member_left(&name("a"), life, now);
    assert_eq!(net.get("b", "a", "web"), None);
    net.run(5 * SECOND);
    assert_eq!(net.get("b", "a", "web"), Some(body("1")));
}

#[test]
fn removals_are_forgotten_everywhere() {
    let mut net = Net::new(&["a", "b"]);
    net.write("a", &[("web", "1"), ("db", "1")]);
    net.run(SECOND);
    net.write("a", &[("web", "")]);
    let removed = |net: &mut Net| net.node("b").snapshot()[&name("a")].removed();
    assert_eq!(removed(&mut net), 1);
    net.run(1_300 * SECOND);
    assert_eq!(removed(&mut net), 0);
    assert_eq!(net.get("b", "a", "db"), Some(body("1")));
}

#[test]
fn a_survey_tells_who_lags_and_for_how_long() {
    let mut net = Net::new(&["a", "b", "c"]);
    net.write("a", &[("web", "1")]);
    net.run(SECOND);
    net.deaf.insert(name("c"));
    net.write("a", &[("web", "2")]);
    net.run(10 * SECOND);
    net.deaf.clear();
    let lagging = |net: &mut Net| {
        let now = net.now;
        net.node("b").survey(now);
        net.deliver();
        let states = net.node("b").convergence(now);
        let state = states
            .into_iter()
            .find(|state| state.owner == name("a"))
            .unwrap();
        (state.version, state.agreeing, state.members)
    };
    // The member sends its positions, and gets what it lacks only then.
    let expected = MemberState {
        member: name("c"),
        version: Some(1),
        lag: 10 * SECOND,
    };
    assert_eq!(lagging(&mut net), (2, 1, vec![expected]));
    assert_eq!(lagging(&mut net), (2, 2, Vec::new()));
}

#[test]
fn a_write_over_a_limit_changes_nothing() {
    let mut net = Net::new(&["a"]);
    let now = net.now;
    let node = net.node("a");
    let mut refused = |key: &str, length: usize| {
        let changes = vec![
            ("ok".to_owned(), Some(body("1"))),
            (key.to_owned(), Some(vec![0; length].into())),
        ];
        node.write(changes, now).unwrap_err()
    };
    assert_eq!(refused("", 1), WriteError::Key);
    assert_eq!(refused("~confirmers", 1), WriteError::Key);
    assert_eq!(refused(&"k".repeat(256), 1), WriteError::Key);
    assert_eq!(refused("k", limits::BODY + 1), WriteError::Body);
    assert_eq!(node.poll_effect(), None);
    let many = (0..=limits::RECORDS)
        .map(|key| (key.to_string(), Some(body("1"))))
        .collect();
    assert_eq!(node.write(many, now), Err(WriteError::Records));
    assert_eq!(net.get("a", "a", "ok"), None);
}

/// A message of `b` with one record of an owner.
fn told(owner: &str, life: u64, version: u64, text: &str) -> Vec<u8> {
    let delta = Delta {
        owner: name(owner),
        life: Life {
            id: life,
            parent: 0,
            born: 1,
        },
        floor: 0,
        asked: 0,
        held: Versions::up_to(version),
        above: version - 1,
        omitted: Versions::default(),
        records: vec![Record {
            key: "web",
            version,
            body: Some(text.as_bytes()),
        }],
    };
    let mut writer = Writer::new(&name("b"), Channel::Reliable);
    writer.add(&Part::Tell(delta));
    writer.finish().unwrap().0
}

#[test]
fn a_violation_names_its_sender_and_changes_nothing() {
    let mut net = Net::new(&["a", "b"]);
    net.write("a", &[("web", "1")]);
    let now = net.now;
    let node = net.node("a");
    let life = node.own_table().life().id;
    node.handle_message(&told("x", 1, 1, "1"), now).unwrap();
    let before = node.snapshot();
    let mut refused = |message: &[u8]| node.handle_message(message, now).unwrap_err();
    let violation = |kind| Violation {
        sender: Some(name("b")),
        kind,
    };
    assert_eq!(
        refused(&told("x", 1, 1, "2")),
        violation(ViolationKind::Conflict)
    );
    assert_eq!(
        refused(&told("a", life, 9, "2")),
        violation(ViolationKind::Forged)
    );
    assert_eq!(
        refused(&told("x", u64::MAX, 2, "2")),
        violation(ViolationKind::Jump)
    );
    let far = Position::ended(u64::MAX);
    let mut writer = Writer::new(&name("b"), Channel::Reliable);
    writer.add(&Part::Want(vec![(name("a"), far)]));
    let (far, _) = writer.finish().unwrap();
    assert_eq!(refused(&far), violation(ViolationKind::Jump));
    // The first part of a message does not count if the second is refused.
    let good = told("x", 1, 2, "2");
    let bad = told("x", 1, u64::MAX, "3");
    let both = [&good[..], &bad[3..]].concat();
    assert_eq!(refused(&both), violation(ViolationKind::Jump));
    assert!(before.ptr_eq(&node.snapshot()));
}

#[test]
fn a_flood_does_not_multiply() {
    let mut net = Net::new(&["a"]);
    let now = net.now;
    let node = net.node("a");
    for member in 0..50 {
        node.member_up(name(&format!("n{member}")), now);
    }
    while node.poll_effect().is_some() {}
    for version in 1..1_000 {
        node.handle_message(&told("x", 1, version, "1"), now)
            .unwrap();
    }
    let effects = std::iter::from_fn(|| node.poll_effect());
    let sent = effects.filter(|effect| matches!(effect, Effect::Send { .. }));
    assert_eq!(sent.count(), Settings::new(name("a"), 1).fan_out);
}
