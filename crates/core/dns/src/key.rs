//! Names as keys of the index.

use std::borrow::Borrow;

use serde::{Deserialize, Serialize};

/// A name in wire format (each label after its length), in lower case and without the root. Equal names have equal
/// bytes, and different ones never do.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Key(Box<[u8]>);

impl Key {
    /// Parses a text with dots between the labels; `None` if no query could contain it.
    pub(super) fn new(text: &str) -> Option<Self> {
        Self::of(&text.split('.').map(str::as_bytes).collect::<Vec<_>>())
    }

    /// Combines labels; `None` if one is empty or too long.
    pub(super) fn of(labels: &[&[u8]]) -> Option<Self> {
        let mut bytes = Vec::with_capacity(64);
        for label in labels {
            let length = u8::try_from(label.len()).ok();
            bytes.push(length.filter(|length| (1..=63).contains(length))?);
            bytes.extend(label.iter().map(u8::to_ascii_lowercase));
        }
        Some(Self(bytes.into()))
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_does_not_matter_and_labels_are_told_apart() {
        assert_eq!(Key::new("Web.App"), Key::new("web.app"));
        assert_eq!(Key::new("web.app").unwrap().as_bytes(), b"\x03web\x03app");
        let one_label = Key::of(&[&b"web.app"[..]]);
        assert_ne!(Key::new("web.app"), one_label);
    }

    #[test]
    fn what_cannot_be_asked_for_has_no_key() {
        assert_eq!(Key::new("a..b"), None);
        assert_eq!(Key::new(&"x".repeat(64)), None);
    }
}
