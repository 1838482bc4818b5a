//! The filters of lists by label and by prefix.

use std::sync::Arc;

use api::cluster::Labels;
use control::{Key, State, Stored};

use crate::refusal::Refusal;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ListFilter<'a> {
    label: Option<(&'a str, &'a str)>,
    prefixes: &'a [String],
}

impl<'a> ListFilter<'a> {
    /// Refuses a label without a value.
    pub(crate) fn new(label: Option<&'a str>, prefixes: &'a [String]) -> Result<Self, Refusal> {
        let read = |text: &'a str| {
            let refusal = || Refusal::Unusable(format!("`label` has to be NAME=VALUE, not {text}"));
            text.split_once('=').ok_or_else(refusal)
        };
        let label = label.map(read).transpose()?;
        Ok(Self { label, prefixes })
    }

    /// Whether an object passes. The label may be in any of its sets.
    pub(crate) fn takes(self, name: &str, id: impl Fn() -> String, labels: &[&Labels]) -> bool {
        let has_label = |(label, value): (&str, &str)| {
            labels
                .iter()
                .any(|set| set.get(label).is_some_and(|own| own == value))
        };
        let begins = |text: &str| self.prefixes.iter().any(|prefix| text.starts_with(prefix));
        self.label.is_none_or(has_label)
            && (self.prefixes.is_empty() || begins(name) || begins(&id()))
    }

    /// The objects of the state that pass, by name.
    pub(crate) fn select<T: Stored + 'static, const N: usize>(
        self,
        state: &State,
        labels: fn(&T) -> [&Labels; N],
    ) -> Vec<&Arc<T>> {
        if let Some((label, value)) = self.label {
            return self.keep(state.candidates(Key::Label(label, value)), labels);
        }
        if self.prefixes.is_empty() {
            return self.keep(state.all(), labels);
        }
        let mut all = Vec::new();
        for prefix in self.prefixes {
            // With each prefix on its own, many of them cost no more than their number.
            let one = Self {
                prefixes: std::slice::from_ref(prefix),
                ..self
            };
            all.extend(
                one.keep(
                    state
                        .with_name_prefix(prefix)
                        .chain(state.beginning_with(prefix)),
                    labels,
                ),
            );
        }
        Self {
            prefixes: &[],
            ..self
        }
        .keep(all.into_iter(), labels)
    }

    fn keep<'s, T: Stored, const N: usize>(
        self,
        all: impl Iterator<Item = &'s Arc<T>>,
        labels: fn(&T) -> [&Labels; N],
    ) -> Vec<&'s Arc<T>> {
        let passes = |object: &&Arc<T>| {
            self.takes(
                object.name().unwrap_or_default(),
                || object.id().to_string(),
                &labels(object),
            )
        };
        let mut kept = Vec::from_iter(all.filter(passes));
        kept.sort_by(|one, other| one.name().cmp(&other.name()));
        kept.dedup_by_key(|object| object.id());
        kept
    }
}
