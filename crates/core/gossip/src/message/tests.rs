use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::*;
use crate::effect::Channel;
use crate::limits;
use crate::versions::Run;
use crate::violation::{Violation, ViolationKind};

fn name() -> impl Strategy<Value = NodeName> {
    "[a-z][a-z0-9]{0,9}".prop_map(|name| name.parse().unwrap())
}

fn versions() -> impl Strategy<Value = Versions> {
    let runs = vec((1..u64::MAX / 2, 0..1_000_u64), 0..4);
    (0..1_000_u64, runs).prop_map(|(complete, runs)| {
        let mut versions = Versions::up_to(complete);
        for (first, more) in runs {
            versions.insert(Run {
                first,
                last: first + more,
            });
        }
        versions
    })
}

fn positions() -> impl Strategy<Value = Vec<(NodeName, Position)>> {
    let position = (any::<u64>(), any::<u64>(), versions());
    let position = position.prop_map(|(life, floor, held)| Position { life, floor, held });
    vec((name(), position), 0..5)
}

/// A delta that owns its text and bodies.
type Owned = (
    (NodeName, [u64; 3], u64, u64, Versions),
    u64,
    Versions,
    Vec<(String, u64, Option<Vec<u8>>)>,
);

fn delta() -> impl Strategy<Value = Owned> {
    let head = (
        name(),
        any::<[u64; 3]>(),
        any::<u64>(),
        any::<u64>(),
        versions(),
    );
    let record = (
        "[a-zäß/]{1,20}",
        0..u64::from(u32::MAX),
        option::of(vec(any::<u8>(), 0..40)),
    );
    (head, 0..u64::from(u32::MAX), versions(), vec(record, 0..5))
}

fn told((head, above, omitted, records): &Owned) -> Part<'_> {
    let (owner, [id, parent, born], floor, asked, held) = head.clone();
    let records = records.iter().map(|(key, more, body)| Record {
        key,
        version: above + more,
        body: body.as_deref(),
    });
    Part::Tell(Delta {
        owner,
        life: Life { id, parent, born },
        floor,
        asked,
        held,
        above: *above,
        omitted: omitted.clone(),
        records: records.collect(),
    })
}

/// All kinds of parts but deltas.
fn part() -> impl Strategy<Value = Part<'static>> {
    let scope = prop_oneof![
        any::<u64>().prop_map(|rest| Scope::Latest { rest }),
        Just(Scope::All),
        Just(Scope::Missing),
        Just(Scope::Fresh),
    ];
    prop_oneof![
        any::<(u64, bool)>().prop_map(|(summary, answer)| Part::Compare { summary, answer }),
        (scope, positions()).prop_map(|(scope, positions)| Part::Held { scope, positions }),
        positions().prop_map(Part::Want),
        any::<u64>().prop_map(|life| Part::Confirm { life }),
        any::<(u64, u64)>().prop_map(|(life, version)| Part::Applied { life, version }),
    ]
}

proptest! {
    #[test]
    fn what_is_read_is_what_was_written(from in name(), others in vec(part(), 0..4), deltas in vec(delta(), 0..3)) {
        let parts: Vec<_> = others.into_iter().chain(deltas.iter().map(told)).collect();
        let mut writer = Writer::new(&from, Channel::Reliable);
        for part in &parts {
            prop_assert!(writer.add(part));
        }
        match writer.finish() {
            Some((message, Channel::Reliable)) => prop_assert_eq!(read(&message), Ok((from, parts))),
            other => prop_assert!(parts.is_empty() && other.is_none()),
        }
    }

    #[test]
    fn nothing_makes_reading_panic(message in vec(any::<u8>(), 0..200)) {
        let _ = read(&message);
    }

    #[test]
    fn a_damaged_message_does_not_make_reading_panic(
        deltas in vec(delta(), 1..3),
        others in vec(part(), 0..3),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        end in any::<prop::sample::Index>(),
    ) {
        let mut writer = Writer::new(&"n1".parse().unwrap(), Channel::Reliable);
        deltas.iter().map(told).chain(others).for_each(|part| {
            writer.add(&part);
        });
        let (mut message, _) = writer.finish().unwrap();
        for (place, byte) in damage {
            let place = place.index(message.len());
            message[place] = byte;
        }
        message.truncate(end.index(message.len()) + 1);
        let _ = read(&message);
    }
}

fn refusal(message: &[u8]) -> (Option<String>, ViolationKind) {
    let Violation { sender, kind } = read(message).unwrap_err();
    (sender.map(|sender| sender.to_string()), kind)
}

#[test]
fn refusals_say_who_and_why() {
    let named = |rest: &[u8]| [&[PROTOCOL, 2, b'n', b'1'], rest].concat();
    let n1 = Some("n1".to_owned());
    assert_eq!(refusal(&[]), (None, ViolationKind::Malformed));
    assert_eq!(refusal(&[PROTOCOL + 1, 2]), (None, ViolationKind::Protocol));
    assert_eq!(
        refusal(&[PROTOCOL, 2, b'-', b'1']),
        (None, ViolationKind::Malformed)
    );
    assert_eq!(
        refusal(&vec![PROTOCOL; limits::MESSAGE + 1]),
        (None, ViolationKind::TooLong)
    );
    assert_eq!(
        refusal(&named(&[99])),
        (n1.clone(), ViolationKind::Malformed)
    );
    assert_eq!(
        refusal(&named(&[5])),
        (n1.clone(), ViolationKind::Malformed)
    );
    // Ten bytes of a number that does not fit into 64 bits.
    let number = [&[5][..], &[0xff; 9], &[2]].concat();
    assert_eq!(
        refusal(&named(&number)),
        (n1.clone(), ViolationKind::Malformed)
    );
    // The claimed length exceeds the maximum number of tables.
    assert_eq!(
        refusal(&named(&[3, 0xff, 0xff, 0x7f])),
        (n1, ViolationKind::Limit)
    );
}

#[test]
fn a_message_never_exceeds_its_limit() {
    let mut writer = Writer::new(&"n1".parse().unwrap(), Channel::Datagram);
    let part = Part::Confirm { life: u64::MAX };
    let parts = std::iter::repeat_with(|| writer.add(&part)).take_while(|added| *added);
    assert_eq!(parts.count(), (limits::DATAGRAM - 4) / 11);
    let (message, _) = writer.finish().unwrap();
    assert!(message.len() <= limits::DATAGRAM);
}
