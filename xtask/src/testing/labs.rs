//! The list of the labs of the default run, and its limit.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result};

use crate::workspace::Workspace;

/// The list. Each key is a feature, and its value has the full names of tests in `integration/tests`.
const LIST: &str = ".config/default-labs.toml";

/// With so many labs, the default run takes less than ten minutes on two cores. Do not raise this number: a new lab runs
/// with `--all`, or takes the place of another.
const MAX_LABS: usize = 70;

/// The names of the labs of the default run.
#[derive(Debug)]
pub(crate) struct DefaultLabs(BTreeSet<String>);

impl DefaultLabs {
    /// Reads the list.
    ///
    /// # Errors
    /// When the file cannot be read, or is not a table of lists of names.
    pub(crate) fn read(workspace: &Workspace) -> Result<Self> {
        let text = workspace.text(Path::new(LIST))?.unwrap_or_default();
        Self::parse(&text).context(LIST)
    }

    fn parse(text: &str) -> Result<Self> {
        let mut names = BTreeSet::new();
        for (feature, labs) in text.parse::<toml::Table>()? {
            let labs: Vec<String> = labs.try_into().context(feature)?;
            names.extend(labs);
        }
        Ok(Self(names))
    }

    /// The complaint of `verify` about a list that has outgrown its limit.
    pub(crate) fn excess(&self) -> Option<String> {
        let count = self.0.len();
        (count > MAX_LABS).then(|| {
            format!("{LIST} has {count} labs, {MAX_LABS} at most: leave a lab to `test --all`")
        })
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.contains(name)
    }

    /// A complaint for each entry that is none of the `existing` tests, as after a rename.
    pub(super) fn unknown(&self, existing: &[String]) -> Vec<String> {
        let unknown = self.0.iter().filter(|name| !existing.contains(name));
        unknown
            .map(|name| format!("{LIST} names the test {name}, which does not exist"))
            .collect()
    }

    /// The labs in the language of nextest's filters.
    pub(super) fn filterset(&self) -> String {
        let tests = self.0.iter().map(|name| format!("test(={name})"));
        Vec::from_iter(tests).join(" | ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list_of(count: usize) -> DefaultLabs {
        let lines = (0..count).map(|number| format!("feature{number} = ['lab::{number}']\n"));
        DefaultLabs::parse(&lines.collect::<String>()).unwrap()
    }

    #[test]
    fn one_lab_beyond_the_limit_is_an_error() {
        assert_eq!(list_of(MAX_LABS).excess(), None);
        assert!(list_of(MAX_LABS + 1).excess().is_some());
    }

    #[test]
    fn an_entry_must_be_the_full_name_of_a_test() {
        let existing = ["lab::0", "lab::10"].map(str::to_owned);
        let [complaint] = &list_of(2).unknown(&existing)[..] else {
            panic!("exactly one entry is unknown");
        };
        assert!(complaint.contains("lab::1,"), "{complaint}");
        assert!(DefaultLabs::parse("feature = 'lab::0'").is_err());
    }
}
