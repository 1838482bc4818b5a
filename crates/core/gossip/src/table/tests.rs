use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::effect::Channel;
use crate::message::{self, Part, Writer};
use crate::violation::ViolationKind;

fn owner() -> NodeName {
    "n1".parse().unwrap()
}

fn body(content: u64) -> Body {
    content.to_le_bytes().as_slice().into()
}

/// An owner's table with these records.
fn table(records: &[(&str, u64)]) -> Table {
    let mut table = Table::default();
    table.begin(1 << 32, Table::default());
    for (key, content) in records {
        table.write(key, Some(&body(*content)));
    }
    table
}

/// A message with everything that the other lacks, by its position at some time.
fn telling(from: &Table, to: &Position, room: usize) -> Vec<u8> {
    let mut writer = Writer::new(&owner(), Channel::Reliable);
    writer.add(&Part::Tell(from.since(&owner(), &from.valid(to), room)));
    writer.finish().unwrap().0
}

/// Adds what a message tells, and returns whether a record has changed.
fn hear(table: &mut Table, message: &[u8]) -> Result<bool, ViolationKind> {
    let (_, parts) = message::read(message).unwrap();
    let [Part::Tell(delta)] = parts.as_slice() else {
        panic!("{parts:?}");
    };
    table.check(delta)?;
    let held = table.with(delta);
    Ok(held.is_some_and(|held| table.merge(delta, held)))
}

/// Sends what the other lacks, as far as it fits.
fn tell(from: &Table, to: &mut Table, room: usize) {
    let message = telling(from, &to.position(), room);
    hear(to, &message).unwrap();
}

/// Sends everything in parts.
fn tell_all(from: &Table, to: &mut Table) {
    for _ in 0..100 {
        if !to.position().lacks(&from.position()) {
            return;
        }
        tell(from, to, 100);
    }
    panic!("they get nowhere: {from:?} {to:?}");
}

fn keys(table: &Table) -> Vec<&str> {
    table.entries().map(|(key, _, _)| key).collect()
}

#[test]
fn what_is_superseded_before_it_is_sent_leaves_no_gap() {
    let owner = table(&[("a", 1), ("b", 2), ("a", 3), ("a", 4)]);
    let mut other = Table::default();
    hear(&mut other, &telling(&owner, &Position::default(), 1_000)).unwrap();
    assert_eq!((other.version(), other.get("a")), (4, Some(&body(4))));
}

#[test]
fn what_is_heard_twice_changes_nothing() {
    let owner = table(&[("a", 1)]);
    let message = telling(&owner, &Position::default(), 1_000);
    let mut other = Table::default();
    assert_eq!(hear(&mut other, &message), Ok(true));
    assert_eq!(hear(&mut other, &message), Ok(false));
}

#[test]
fn pieces_come_newest_first_and_no_record_vanishes_meanwhile() {
    let mut owner = table(&[("a", 1), ("b", 2), ("c", 3), ("d", 4)]);
    let mut other = owner.clone();
    owner.write("b", None);
    owner.write("a", Some(&body(5)));
    owner.forget_removed(5);
    // The other has missed a forgotten removal, and gets the whole table.
    let mut seen = Vec::new();
    while other.position().lacks(&owner.position()) {
        tell(&owner, &mut other, 1);
        assert!(["a", "c", "d"].iter().all(|key| other.get(key).is_some()));
        seen.push(other.get("b").is_some());
    }
    assert_eq!(seen, [true, true, false]);
    assert_eq!(other.slots, owner.slots);
}

#[test]
fn who_still_has_what_was_removed_is_not_believed() {
    let mut owner = table(&[("a", 1), ("b", 2)]);
    let stale = owner.clone();
    owner.write("a", None);
    owner.write("c", Some(&body(3)));
    owner.forget_removed(3);
    let mut joining = Table::default();
    tell(&owner, &mut joining, 1);
    assert_eq!(keys(&joining), ["c"]);
    tell(&stale, &mut joining, 1_000);
    assert_eq!(keys(&joining), ["c"]);
    tell_all(&owner, &mut joining);
    assert_eq!(keys(&joining), ["b", "c"]);
}

#[test]
fn a_continued_life_sends_no_record_again() {
    let before = table(&[("a", 1), ("b", 2)]);
    let mut other = before.clone();
    let mut owner = Table::default();
    owner.write("b", Some(&body(2)));
    owner.write("c", Some(&body(3)));
    let above = owner.begin(2 << 32, before);
    assert_eq!(above, 2);
    let delta = owner.since(&self::owner(), &owner.valid(&other.position()), 1_000);
    let told: Vec<_> = delta.records.iter().map(|record| record.key).collect();
    assert_eq!(told, ["a", "c"]);
    tell_all(&owner, &mut other);
    assert_eq!(keys(&other), ["b", "c"]);
}

#[test]
fn what_a_new_life_does_not_know_of_is_dropped() {
    let known = table(&[("a", 1)]);
    let mut other = known.clone();
    other.write("lost", Some(&body(2)));
    let mut owner = Table::default();
    owner.write("a", Some(&body(1)));
    owner.begin(2 << 32, known);
    tell_all(&owner, &mut other);
    assert_eq!(keys(&other), ["a"]);
}

#[test]
fn a_delta_with_a_floor_or_a_request_beyond_its_versions_is_refused() {
    let owner = table(&[("a", 1), ("b", 2)]);
    let mut other = table(&[("a", 1)]);
    let forget = |table: &mut Table| table.floor = u64::MAX;
    let ask = |table: &mut Table| table.asked = 3;
    for ahead in [forget as fn(&mut Table), ask] {
        let mut odd = owner.clone();
        ahead(&mut odd);
        let message = telling(&odd, &other.position(), 1_000);
        assert_eq!(hear(&mut other, &message), Err(ViolationKind::Malformed));
    }
    tell_all(&owner, &mut other);
    assert_eq!(keys(&other), ["a", "b"]);
}

#[test]
fn broken_rules_are_found() {
    let owner = table(&[("a", 1), ("b", 2)]);
    let forged = table(&[("a", 1), ("b", 3)]);
    let message = telling(&forged, &Position::default(), 1_000);
    assert_eq!(
        hear(&mut owner.clone(), &message),
        Err(ViolationKind::Conflict)
    );

    let mut far = owner.clone();
    far.held.insert(Run {
        first: limits::JUMP,
        last: limits::JUMP + 3,
    });
    let message = telling(&far, &Position::default(), 1_000);
    assert_eq!(hear(&mut owner.clone(), &message), Err(ViolationKind::Jump));

    let mut odd = owner.clone();
    odd.held = Versions::up_to(1);
    let message = telling(&odd, &Position::default(), 1_000);
    assert_eq!(
        hear(&mut Table::default(), &message),
        Err(ViolationKind::Malformed)
    );

    let removed = Slot {
        version: 0,
        body: None,
    };
    let keys = (0..limits::RECORDS).map(|key| key.to_string().into());
    let mut full = Table {
        slots: keys.map(|key: Arc<str>| (key, removed.clone())).collect(),
        ..Table::default()
    };
    assert_eq!(
        hear(&mut full, &telling(&owner, &Position::default(), 1_000)),
        Err(ViolationKind::Limit)
    );
}

/// An event between an owner, which is the first node, and others.
#[derive(Clone, Debug)]
enum Act {
    /// The owner sets or removes a record.
    Write(usize, Option<u64>),
    /// The owner forgets removals up to some versions ago.
    Forget(u64),
    /// The owner restarts, and continues the table of another node.
    Restart(usize),
    /// One sends another what it lacked at some time, as far as it fits.
    Tell {
        from: usize,
        to: usize,
        knowing: usize,
        room: usize,
    },
    /// One sends everything above a version.
    Spread { from: usize, above: u64 },
    /// An old message arrives.
    Arrive { message: usize, to: usize },
}

fn act() -> impl Strategy<Value = Act> {
    let one = 0..4_usize;
    prop_oneof![
        4 => (0..4_usize, prop::option::weighted(0.7, 0..5_u64)).prop_map(|(key, content)| Act::Write(key, content)),
        1 => (0..6_u64).prop_map(Act::Forget),
        1 => (1..4_usize).prop_map(Act::Restart),
        6 => (one.clone(), one.clone(), 0..4_usize, 1..150_usize)
            .prop_map(|(from, to, knowing, room)| Act::Tell { from, to, knowing, room }),
        3 => (one.clone(), 0..20_u64).prop_map(|(from, above)| Act::Spread { from, above }),
        6 => (0..8_usize, one).prop_map(|(message, to)| Act::Arrive { message, to }),
    ]
}

/// The owner's table, those of others, their earlier positions, and all sent messages.
#[derive(Debug)]
struct Group {
    tables: Vec<Table>,
    lives: u64,
    positions: Vec<Vec<Position>>,
    messages: Vec<Vec<u8>>,
}

impl Group {
    fn act(&mut self, act: Act) {
        match act {
            Act::Write(key, content) => {
                self.tables[0].write(["a", "b", "c", "d"][key], content.map(body).as_ref());
            }
            Act::Forget(ago) => {
                let version = self.tables[0].version().saturating_sub(ago);
                if self.tables[0].has_removed(version) {
                    self.tables[0].forget_removed(version);
                }
            }
            Act::Restart(from) => {
                self.lives += 1;
                let known = self.tables[from].clone();
                self.tables[0].begin(self.lives << 32, known);
            }
            Act::Tell {
                from,
                to,
                knowing,
                room,
            } => {
                let positions = &self.positions[to];
                let position = &positions[positions.len().saturating_sub(1 + knowing)];
                self.messages
                    .push(telling(&self.tables[from], position, room));
            }
            Act::Spread { from, above } => {
                let mut writer = Writer::new(&owner(), Channel::Reliable);
                let delta = self.tables[from].since(&owner(), &Versions::up_to(above), 100);
                writer.add(&Part::Tell(delta));
                self.messages.push(writer.finish().unwrap().0);
            }
            Act::Arrive { message, to } => {
                let message = self.messages.len().checked_sub(1 + message);
                if let Some(message) = message.filter(|_| to > 0) {
                    let _ = hear(&mut self.tables[to], &self.messages[message]);
                }
            }
        }
        for (table, positions) in self.tables.iter().zip(&mut self.positions) {
            positions.push(table.position());
        }
    }

    /// Nodes with the same versions have the same records.
    fn check(&self) {
        for one in &self.tables {
            for other in &self.tables {
                if one.position() == other.position() {
                    assert_eq!(confirmed(one), confirmed(other));
                }
            }
        }
    }
}

/// The slots but for leftovers.
fn confirmed(table: &Table) -> Vec<(&Arc<str>, &Slot)> {
    let slots = table.slots.iter();
    slots.filter(|(_, slot)| slot.version > 0).collect()
}

proptest! {
    #[test]
    fn equal_versions_are_equal_records(acts in vec(act(), 0..60)) {
        let mut group = Group {
            tables: vec![table(&[]), Table::default(), Table::default(), Table::default()],
            lives: 1,
            positions: vec![vec![Position::default()]; 4],
            messages: Vec::new(),
        };
        for act in acts {
            group.act(act);
            group.check();
        }
        let (owner, others) = group.tables.split_first_mut().unwrap();
        owner.write("last", Some(&body(0)));
        for other in others {
            tell_all(owner, other);
            prop_assert_eq!(&other.slots, &owner.slots);
        }
    }
}
