use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::*;
use crate::translate::{Error, translate};

/// The types of an old release.
mod before {
    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub(super) struct Task {
        pub(super) id: u128,
        pub(super) slot: u16,
        pub(super) offset: i64,
        pub(super) name: String,
        pub(super) addresses: Vec<IpAddr>,
        pub(super) state: State,
        pub(super) labels: BTreeMap<String, (u32, bool)>,
        pub(super) data: Vec<u8>,
        pub(super) exit: Option<i8>,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum State {
        New,
        Running { since: u64 },
        Failed(String, u8),
    }
}

/// Those of today: with more fields and variants, and wider integers.
mod now {
    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub(super) struct Task {
        pub(super) id: u128,
        pub(super) images: Vec<String>,
        pub(super) slot: u64,
        pub(super) offset: i64,
        pub(super) name: String,
        pub(super) addresses: Vec<IpAddr>,
        pub(super) state: State,
        pub(super) labels: BTreeMap<String, (u32, bool)>,
        pub(super) data: Vec<u8>,
        pub(super) exit: Option<i8>,
        pub(super) detail: Option<State>,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum State {
        Paused,
        New,
        Failed(String, u8),
        Running { since: u64, by: String },
    }
}

fn schema<T: DeserializeOwned>() -> Schema {
    let mut tracer = Tracer::new(&[]);
    tracer.add::<T>("Task").unwrap();
    tracer.finish()
}

/// Reads data of the old release as a `T`.
fn read<T: DeserializeOwned>(data: &[u8]) -> Option<(T, &[u8])> {
    let (from, to) = (schema::<before::Task>(), schema::<T>());
    let (value, rest) = translate(&from, &to, "Task", data, Unknown::Refuse).ok()?;
    Some((postcard::from_bytes(&value).ok()?, rest))
}

/// Writes a task for the old release.
fn write(task: &now::Task, unknown: Unknown) -> Result<Vec<u8>, Error> {
    let (from, to) = (schema::<now::Task>(), schema::<before::Task>());
    let data = postcard::to_allocvec(task).unwrap();
    translate(&from, &to, "Task", &data, unknown).map(|(value, _)| value)
}

fn old(state: before::State) -> before::Task {
    before::Task {
        id: u128::MAX - 5,
        slot: 300,
        offset: -70_000,
        name: "wéb".to_owned(),
        addresses: vec![
            [192, 0, 2, 1].into(),
            [0x2001, 0xdb8, 0, 0, 0, 0, 0, 1].into(),
        ],
        state,
        labels: [("a".to_owned(), (70_000, true))].into(),
        data: vec![0, 128, 255],
        exit: Some(-1),
    }
}

fn new(state: now::State) -> now::Task {
    let task = old(before::State::New);
    now::Task {
        id: task.id,
        images: Vec::new(),
        slot: task.slot.into(),
        offset: task.offset,
        name: task.name,
        addresses: task.addresses,
        state,
        labels: task.labels,
        data: task.data,
        exit: task.exit,
        detail: None,
    }
}

fn pairs() -> [(before::Task, now::Task); 3] {
    [
        (before::State::New, now::State::New),
        (
            before::State::Running { since: 7 },
            now::State::Running {
                since: 7,
                by: String::new(),
            },
        ),
        (
            before::State::Failed("x".to_owned(), 200),
            now::State::Failed("x".to_owned(), 200),
        ),
    ]
    .map(|(before, now)| (old(before), new(now)))
}

#[test]
fn the_schema_of_types_is_derived() {
    let text = "\
struct Task {
    id: u128,
    slot: u16,
    offset: i64,
    name: str,
    addresses: [IpAddr],
    state: State,
    labels: Map<str, (u32, bool)>,
    data: [u8],
    exit: Option<i8>,
}
enum IpAddr {
    V4([u8; 4]),
    V6([u8; 16]),
}
enum State {
    New,
    Running { since: u64 },
    Failed(str, u8),
}
";
    assert_eq!(schema::<before::Task>().to_string(), text);
    assert_eq!(Schema::parse(text), Ok(schema::<before::Task>()));
}

#[test]
fn a_variant_without_values_has_a_schema() {
    #[derive(Deserialize)]
    enum Never {}
    #[derive(Deserialize)]
    enum Answer {
        Refused(Never),
        Given,
    }
    let mut tracer = Tracer::new(&[]);
    tracer.add::<(Answer, u8)>("Pair").unwrap();
    let schema = tracer.finish();
    let text = schema.to_string();
    assert!(text.contains("Refused(Never),\n    Given,"), "{text}");
    let is_valid = |data| translate(&schema, &schema, "Pair", data, Unknown::Refuse).is_ok();
    assert!(is_valid(&[1, 7]));
    assert!(!is_valid(&[0, 7]));
}

#[test]
fn old_data_is_read_with_new_types() {
    for (before, now) in pairs() {
        let mut data = postcard::to_allocvec(&before).unwrap();
        data.extend([1, 2]);
        assert_eq!(read(&data), Some((now, &[1, 2][..])));
        for end in 0..data.len() - 2 {
            assert_eq!(read::<now::Task>(&data[..end]), None, "{end}");
        }
    }
}

#[test]
fn new_values_are_written_as_old_releases_read_them() {
    for (before, now) in pairs() {
        let data = write(&now, Unknown::Refuse).unwrap();
        assert_eq!(data, postcard::to_allocvec(&before).unwrap());
    }
}

#[test]
fn what_an_old_format_cannot_express_is_refused() {
    let refused = |task: now::Task| write(&task, Unknown::Refuse).unwrap_err();
    let task = new(now::State::New);
    let images = vec!["nginx".to_owned()];
    let newer = |name: &str| Error::Target(EncodeError::Newer(name.to_owned()));
    assert_eq!(
        refused(now::Task {
            images,
            ..task.clone()
        }),
        newer("images")
    );
    let images = vec!["nginx".to_owned()];
    let dropped = now::Task {
        images,
        ..task.clone()
    };
    let data = write(&dropped, Unknown::Drop).unwrap();
    assert_eq!(read(&data), Some((task.clone(), &[][..])));
    assert_eq!(refused(new(now::State::Paused)), newer("Paused"));
    let by = "a".to_owned();
    assert_eq!(
        refused(new(now::State::Running { since: 7, by })),
        newer("by")
    );
    let slot = 70_000;
    let error = refused(now::Task { slot, ..task });
    assert!(
        matches!(error, Error::Target(EncodeError::Type(_))),
        "{error}"
    );
}

#[test]
fn any_data_is_read_or_refused() {
    let data = postcard::to_allocvec(&pairs()[1].0).unwrap();
    for place in 0..data.len() {
        for change in [1, 0x80, 0xff] {
            let mut data = data.clone();
            data[place] ^= change;
            let as_old = postcard::take_from_bytes::<before::Task>(&data);
            assert_eq!(read(&data), as_old.ok(), "{place} {change}");
        }
    }
}

#[test]
fn new_fields_of_every_shape_are_zero() {
    let before = "struct A { a: u8 }";
    let added = "struct A { b: B, c: ([u16; 2], f32, f64), d: Map<str, str>, e: unit }
        enum B { First { x: i8, y: Option<str> }, Second }";
    let [before, now] = [before, &[before, added].concat()].map(|it| Schema::parse(it).unwrap());
    let (upgraded, _) = translate(&before, &now, "A", &[7], Unknown::Refuse).unwrap();
    assert_eq!(upgraded, [&[7][..], &[0; 3 + 14 + 1]].concat());
    let back = translate(&now, &before, "A", &upgraded, Unknown::Refuse);
    assert_eq!(back, Ok((vec![7], &[][..])));
}

#[test]
fn reordered_fields_are_refused() {
    let schemas = ["struct A { a: u8, b: u8 }", "struct A { b: u8, a: u8 }"];
    let [from, to] = schemas.map(|it| Schema::parse(it).unwrap());
    let error = translate(&from, &to, "A", &[1, 2], Unknown::Drop).unwrap_err();
    assert_eq!(error.to_string(), "no place for `b` in another order");
}

#[test]
fn all_recorded_schemas_can_be_read() {
    for format in Format::known() {
        let schema = Schema::of(format).unwrap();
        assert!(schema.has("Record"), "{format}");
    }
}
