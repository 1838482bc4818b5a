//! Generic resources of a node: `ssd=2`, or `gpu=UUID1,gpu=UUID2`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// Resources of a node that tasks can reserve by kind. A kind has either a count or names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GenericResources {
    /// Counts of all kinds, also of those with names.
    pub(super) counts: BTreeMap<String, u64>,
    pub(super) names: BTreeMap<String, Vec<String>>,
}

/// An entry of the setting cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadGenericResource {
    /// It has another form.
    #[error("`{0}` is not KIND=COUNT or KIND=NAME")]
    Form(String),
    /// It repeats a name, or its kind has a count and another entry.
    #[error("`{0}` conflicts with an earlier entry: a kind has one count, or different names")]
    Conflict(String),
}

impl GenericResources {
    /// The names of a kind, in the order of the setting; none if it has only a count.
    #[must_use]
    pub fn names(&self, kind: &str) -> &[String] {
        self.names.get(kind).map_or(&[], Vec::as_slice)
    }

    /// The entries of the setting: `ssd=2`, `gpu=UUID1`.
    #[must_use]
    pub fn entries(&self) -> Vec<String> {
        let of_kind = |(kind, count): (&String, &u64)| match self.names(kind) {
            [] => vec![format!("{kind}={count}")],
            names => names.iter().map(|it| format!("{kind}={it}")).collect(),
        };
        self.counts.iter().flat_map(of_kind).collect()
    }
}

impl FromStr for GenericResources {
    type Err = BadGenericResource;

    /// Commas separate the entries.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = Self::default();
        for entry in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            let is_word = |it: &str| {
                !it.is_empty() && !it.starts_with('-') && !it.contains(char::is_whitespace)
            };
            let (kind, value) = entry
                .split_once('=')
                .filter(|(kind, value)| is_word(kind) && is_word(value))
                .ok_or_else(|| BadGenericResource::Form(entry.to_owned()))?;
            let (count, names) = (value.parse::<u64>().ok(), all.names(kind));
            let is_further =
                count.is_none() && !names.is_empty() && !names.iter().any(|it| it == value);
            if all.counts.contains_key(kind) && !is_further {
                return Err(BadGenericResource::Conflict(entry.to_owned()));
            }
            *all.counts.entry(kind.to_owned()).or_default() += count.unwrap_or(1);
            if count.is_none() {
                let names = all.names.entry(kind.to_owned()).or_default();
                names.push(value.to_owned());
            }
        }
        Ok(all)
    }
}

impl fmt::Display for GenericResources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.entries().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_has_a_count_or_different_names() {
        let all: GenericResources = "ssd=2, gpu=b,gpu=a.org/gpu=0".parse().unwrap();
        assert_eq!(all.to_string(), "gpu=b,gpu=a.org/gpu=0,ssd=2");
        assert_eq!((all.counts["gpu"], all.counts["ssd"]), (2, 2));
        for bad in "a a= =1 a=-1 a=1,a=2 a=1,a=x a=x,a=1 a=x,a=x".split(' ') {
            assert!(bad.parse::<GenericResources>().is_err(), "{bad}");
        }
    }
}
