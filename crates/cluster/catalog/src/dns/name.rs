//! Domain names as lookup keys, and the names that settings give.

use std::str::FromStr;

use hickory_proto::rr::Name;

/// The zone of Consul's names.
pub(super) const CONSUL: &str = "consul";

/// Longest label (RFC 1035, 2.3.4).
const LABEL_BYTES: usize = 63;
/// Longest zone: leaves room for the names below it.
const ZONE_BYTES: usize = 128;

/// Labels in lower case, from the root down, so that the names below a name sort right after it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key(Vec<Vec<u8>>);

impl Key {
    pub(super) fn of(name: &Name) -> Self {
        Self(name.iter().rev().map(<[u8]>::to_ascii_lowercase).collect())
    }

    /// The name below this one. Dots in `text` separate labels.
    pub(super) fn child(&self, text: &str) -> Self {
        self.join(&Self::from(text))
    }

    pub(super) fn join(&self, relative: &Self) -> Self {
        Self([&self.0[..], &relative.0].concat())
    }

    /// This name relative to `parent`; `None` if it is neither that name nor below it.
    pub(super) fn below(&self, parent: &Self) -> Option<Self> {
        Some(Self(self.0.strip_prefix(&parent.0[..])?.to_vec()))
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether DNS can carry all labels.
    pub(super) fn is_valid(&self) -> bool {
        let mut labels = self.0.iter();
        labels.all(|it| (1..=LABEL_BYTES).contains(&it.len()))
    }

    /// The fully qualified name; `None` if DNS cannot carry it.
    pub(super) fn name(&self) -> Option<Name> {
        Name::from_labels(self.0.iter().rev().map(Vec::as_slice)).ok()
    }
}

impl From<&str> for Key {
    fn from(text: &str) -> Self {
        let labels = text.rsplit('.').map(str::as_bytes);
        Self(labels.map(<[u8]>::to_ascii_lowercase).collect())
    }
}

/// A setting is no usable name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadName {
    /// It is no domain name, or too long.
    #[error("a domain name of at most {ZONE_BYTES} characters is needed, as in `netd.internal`")]
    Zone,
    /// It would hide Consul's names.
    #[error("the zone `consul` is always served: another one is needed")]
    Consul,
    /// It is no single label.
    #[error("1 to {LABEL_BYTES} letters, digits, `-` and `_` are needed")]
    Datacenter,
}

/// The zone of netd's own names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone(Key);

impl Zone {
    pub(super) const fn key(&self) -> &Key {
        &self.0
    }
}

impl Default for Zone {
    fn default() -> Self {
        Self(Key::from("netd.internal"))
    }
}

impl FromStr for Zone {
    type Err = BadName;

    fn from_str(text: &str) -> Result<Self, BadName> {
        let text = text.strip_suffix('.').unwrap_or(text);
        if text.len() > ZONE_BYTES || !text.split('.').all(is_label) {
            return Err(BadName::Zone);
        }
        let key = Key::from(text);
        match key.below(&Key::from(CONSUL)) {
            Some(_) => Err(BadName::Consul),
            None => Ok(Self(key)),
        }
    }
}

/// The name of the cluster towards Consul's clients: one label, in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datacenter(String);

impl Datacenter {
    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for Datacenter {
    fn default() -> Self {
        Self("dc1".to_owned())
    }
}

impl FromStr for Datacenter {
    type Err = BadName;

    fn from_str(text: &str) -> Result<Self, BadName> {
        let name = is_label(text).then(|| Self(text.to_ascii_lowercase()));
        name.ok_or(BadName::Datacenter)
    }
}

fn is_label(text: &str) -> bool {
    let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"-_".contains(&it);
    (1..=LABEL_BYTES).contains(&text.len()) && text.bytes().all(is_allowed)
}
