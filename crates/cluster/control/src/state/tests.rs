use model::spec::{Labels, SecretSpec};

use super::*;
use crate::{Draft, Secret};

fn secret(number: u128, name: &str) -> Secret {
    let (labels, data) = (Labels::new(), vec![1]);
    Secret {
        id: Id::new(number),
        meta: Meta::default(),
        spec: SecretSpec {
            name: name.to_owned(),
            labels,
            data,
            is_template: false,
        },
    }
}

/// Commits a decision.
fn decide(state: &mut State, index: u64, decide: impl FnOnce(&mut Draft)) -> Vec<Event> {
    let mut draft = Draft::new(state, Time(index * 1000), index.into());
    decide(&mut draft);
    let Some(transaction) = draft.finish() else {
        return Vec::new();
    };
    state.apply(transaction, index).unwrap()
}

#[test]
fn what_was_decided_is_found_by_number_and_by_name() {
    let mut state = State::default();
    decide(&mut state, 5, |draft| draft.put(secret(1, "a")));
    let found = state.named::<Secret>("a").unwrap();
    assert_eq!((found.id, found.meta.version), (Id::new(1), 5));
    let events = decide(&mut state, 6, |draft| {
        draft.change(Id::new(1), |it: &mut Secret| {
            "b".clone_into(&mut it.spec.name)
        });
    });
    assert_eq!(events.len(), 1);
    assert!(state.named::<Secret>("a").is_none());
    let found = state.named::<Secret>("b").unwrap();
    assert_eq!(
        (found.meta.created, found.meta.updated),
        (Time(5000), Time(6000))
    );
    decide(&mut state, 7, |draft| draft.remove::<Secret>(Id::new(1)));
    assert!(state.named::<Secret>("b").is_none() && state.get::<Secret>(Id::new(1)).is_none());
}

#[test]
fn a_decision_about_what_has_changed_meanwhile_changes_nothing() {
    let mut state = State::default();
    decide(&mut state, 1, |draft| draft.put(secret(1, "a")));
    let mut late = Draft::new(&state, Time(0), 9);
    late.put(secret(2, "other"));
    late.remove::<Secret>(Id::new(1));
    decide(&mut state, 2, |draft| {
        draft.change(Id::new(1), |it: &mut Secret| it.spec.data = vec![2]);
    });
    let refusal = state.apply(late.finish().unwrap(), 3).unwrap_err();
    assert_eq!(refusal.to_string(), "update out of sequence");
    assert!(state.named::<Secret>("other").is_none());
}

#[test]
fn a_name_is_given_once_and_free_again_afterwards() {
    let mut state = State::default();
    decide(&mut state, 1, |draft| draft.put(secret(1, "a")));
    let mut second = Draft::new(&state, Time(0), 9);
    second.put(secret(2, "a"));
    let refusal = state.apply(second.finish().unwrap(), 2).unwrap_err();
    assert_eq!(refusal.to_string(), "secret a already exists");
    let mut alike = Draft::new(&state, Time(0), 9);
    alike.put(secret(2, "A"));
    let refusal = state.apply(alike.finish().unwrap(), 2).unwrap_err();
    assert_eq!(refusal.to_string(), "secret A already exists");
    decide(&mut state, 3, |draft| draft.remove::<Secret>(Id::new(1)));
    decide(&mut state, 4, |draft| draft.put(secret(2, "a")));
    assert_eq!(state.named::<Secret>("a").unwrap().id, Id::new(2));
}

#[test]
fn what_comes_to_nothing_is_no_transaction() {
    let mut state = State::default();
    decide(&mut state, 1, |draft| draft.put(secret(1, "a")));
    let mut draft = Draft::new(&state, Time(0), 9);
    draft.put(secret(2, "b"));
    draft.remove::<Secret>(Id::new(2));
    draft.change(Id::new(1), |_: &mut Secret| {});
    assert_eq!(draft.finish(), None);
}

#[test]
fn what_is_proposed_twice_is_carried_out_once() {
    let mut state = State::default();
    let mut draft = Draft::new(&state, Time(0), 9);
    draft.put(secret(1, "a"));
    let transaction = draft.finish().unwrap();
    assert_eq!(state.apply(transaction.clone(), 1).unwrap().len(), 1);
    decide(&mut state, 2, |draft| draft.remove::<Secret>(Id::new(1)));
    assert_eq!(state.apply(transaction, 3), Ok(Vec::new()));
    assert!(state.named::<Secret>("a").is_none());
}

#[test]
fn a_snapshot_has_the_record_of_a_takeover() {
    let mut state = State::default();
    let takeover = crate::Takeover {
        id: Id::new(7),
        meta: Meta::default(),
        record: model::spec::TakeoverRecord::default(),
    };
    decide(&mut state, 5, |draft| draft.put(takeover));
    let restored = State::from(Contents::from(state));
    assert_eq!(
        Vec::from_iter(restored.keys()),
        [(Kind::Takeover, Id::new(7))]
    );
}
