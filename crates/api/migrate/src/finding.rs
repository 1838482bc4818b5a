//! Obstacles as values, and the words of `--ignore` that accept them.
//!
//! Checks report all that they find. A command then takes out the accepted findings, and refuses if any is left.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::ser::SerializeStruct as _;
use serde::{Deserialize, Serialize, Serializer};

use crate::code::{Acceptance, Code};

/// An obstacle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Finding {
    /// Its kind.
    pub code: Code,
    /// The service, container, node, volume or network by whose name `--ignore` accepts it.
    pub object: Option<String>,
    /// The cause and the remedy.
    pub message: String,
}

impl Finding {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self {
            code,
            object: None,
            message: message.into(),
        }
    }

    pub(crate) fn about(code: Code, object: &str, message: impl Into<String>) -> Self {
        Self {
            object: Some(object.to_owned()),
            ..Self::new(code, message)
        }
    }

    /// The word of `--ignore` that its printed form proposes.
    #[must_use]
    pub fn offer(&self) -> Option<Ignore> {
        let offer = match self.code.acceptance() {
            Acceptance::Never | Acceptance::Always => return None,
            Acceptance::ByCode => Ignore::Code(self.code),
            Acceptance::ByPair(_) => Ignore::Pair(self.code, self.object.clone()?),
            Acceptance::ByObject(_) => Ignore::Object(self.object.clone()?),
        };
        self.code.is_offered().then_some(offer)
    }

    pub(crate) fn is_accepted(&self, ignored: &[Ignore]) -> bool {
        let object = self.object.as_deref();
        self.code.acceptance() == Acceptance::Always
            || ignored.iter().any(|word| word.accepts(self.code, object))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.offer() {
            Some(word) => write!(formatter, "{} (or use --ignore {word})", self.message),
            None => formatter.write_str(&self.message),
        }
    }
}

/// The order of the printed lines.
impl Ord for Finding {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.to_string(), self.code, &self.object).cmp(&(
            other.to_string(),
            other.code,
            &other.object,
        ))
    }
}

impl PartialOrd for Finding {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The printed form of each.
pub(crate) fn lines<'a, I: IntoIterator<Item = &'a Finding>>(findings: I) -> Vec<String> {
    findings.into_iter().map(Finding::to_string).collect()
}

/// A word of `--ignore`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Ignore {
    /// A code without objects, such as `unnamed`.
    Code(Code),
    /// A code with one of its objects, such as `tasks:web`.
    Pair(Code, String),
    /// Any other word. Only the clusters can tell whether it names an object.
    Object(String),
}

/// A word with a colon that `--ignore` does not take.
#[derive(Debug, thiserror::Error)]
pub enum IgnoreError {
    /// Its first part is in no row of the table.
    #[error("{0} is not the code of an obstacle: see docs/reference/obstacles.md")]
    Unknown(String),
    /// The operator has to remove the cause.
    #[error("the obstacle {0} cannot be accepted")]
    Unacceptable(Code),
    /// The code holds for all objects.
    #[error("the code {0} takes no name: use --ignore {0}")]
    NeedlessObject(Code),
    /// The code holds for one object, of this kind.
    #[error("the code {0} needs a name: use --ignore {0}:{1}")]
    MissingObject(Code, &'static str),
}

impl Ignore {
    pub(crate) fn accepts(&self, code: Code, object: Option<&str>) -> bool {
        let is_named =
            |name| matches!(code.acceptance(), Acceptance::ByObject(_)) && object == Some(name);
        match self {
            // A service may be called `disk`, and its findings then offer `--ignore disk`, too.
            Self::Code(own) => *own == code || is_named(own.name()),
            Self::Pair(own, name) => *own == code && object == Some(name),
            Self::Object(name) => is_named(name),
        }
    }

    pub(crate) fn pair(name: &str, object: &str) -> Result<Self, IgnoreError> {
        let code = Code::named(name).ok_or_else(|| IgnoreError::Unknown(name.to_owned()))?;
        match code.acceptance() {
            Acceptance::Never => Err(IgnoreError::Unacceptable(code)),
            Acceptance::ByCode | Acceptance::Always => Err(IgnoreError::NeedlessObject(code)),
            Acceptance::ByPair(kind) | Acceptance::ByObject(kind) if object.is_empty() => {
                Err(IgnoreError::MissingObject(code, kind))
            }
            Acceptance::ByPair(_) | Acceptance::ByObject(_) => {
                Ok(Self::Pair(code, object.to_owned()))
            }
        }
    }
}

impl FromStr for Ignore {
    type Err = IgnoreError;

    fn from_str(word: &str) -> Result<Self, IgnoreError> {
        if let Some((name, object)) = word.split_once(':') {
            return Self::pair(name, object);
        }
        let code = Code::named(word)
            .filter(|code| matches!(code.acceptance(), Acceptance::ByCode | Acceptance::Always));
        Ok(code.map_or_else(|| Self::Object(word.to_owned()), Self::Code))
    }
}

impl TryFrom<String> for Ignore {
    type Error = IgnoreError;

    fn try_from(word: String) -> Result<Self, IgnoreError> {
        word.parse()
    }
}

impl From<Ignore> for String {
    fn from(word: Ignore) -> Self {
        word.to_string()
    }
}

impl fmt::Display for Ignore {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(formatter, "{code}"),
            Self::Pair(code, object) => write!(formatter, "{code}:{object}"),
            Self::Object(name) => formatter.write_str(name),
        }
    }
}

/// The results of checks.
#[derive(Debug, Default)]
pub struct Remarks {
    /// Differences between the two clusters, and accepted obstacles.
    pub notes: BTreeSet<String>,
    /// Reasons for which a command refuses.
    pub blockers: BTreeSet<Finding>,
}

impl Remarks {
    pub(crate) fn add(&mut self, code: Code, message: impl Into<String>) {
        self.blockers.insert(Finding::new(code, message));
    }

    pub(crate) fn add_about(&mut self, code: Code, object: &str, message: impl Into<String>) {
        self.blockers.insert(Finding::about(code, object, message));
    }

    /// Turns the accepted obstacles into notes.
    pub(crate) fn accept(&mut self, ignored: &[Ignore]) {
        let accepted = self
            .blockers
            .extract_if(.., |finding| finding.is_accepted(ignored));
        self.notes.extend(accepted.map(|finding| finding.message));
    }
}

/// `Blockers` has the printed lines, and `Findings` the same obstacles with their codes.
impl Serialize for Remarks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Remarks", 3)?;
        fields.serialize_field("Notes", &self.notes)?;
        fields.serialize_field("Blockers", &lines(&self.blockers))?;
        fields.serialize_field("Findings", &self.blockers)?;
        fields.end()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_word_accepts_only_its_own_findings() {
        let findings = [
            Finding::new(Code::Disk, "disk"),
            Finding::about(Code::Changed, "disk", "changed:disk"),
            Finding::about(Code::Changed, "web", "changed:web"),
            Finding::about(Code::Reader, "web", "reader:web"),
            Finding::about(Code::Start, "web", "start:web"),
            Finding::new(Code::Absent, "absent"),
        ];
        for (word, expected) in [
            ("disk", "disk changed:disk"),
            ("web", "changed:web reader:web"),
            ("changed:web", "changed:web"),
            ("start:web", "start:web"),
            ("start:db", ""),
            ("start", ""),
            ("changed", ""),
            ("absent", ""),
        ] {
            let ignored = [word.parse::<Ignore>().unwrap()];
            assert_eq!(json!(ignored), json!([word]));
            let accepted = findings
                .iter()
                .filter(|finding| finding.is_accepted(&ignored));
            let accepted = Vec::from_iter(accepted.map(|finding| &*finding.message));
            assert_eq!(accepted.join(" "), expected, "{word}");
        }
    }

    #[test]
    fn a_wrong_pair_is_refused_with_its_reason() {
        for (word, expected) in [
            (
                "task:web",
                "task is not the code of an obstacle: see docs/reference/obstacles.md",
            ),
            ("absent:n2", "the obstacle absent cannot be accepted"),
            (
                "unnamed:db",
                "the code unnamed takes no name: use --ignore unnamed",
            ),
            (
                "tasks:",
                "the code tasks needs a name: use --ignore tasks:SERVICE",
            ),
        ] {
            assert_eq!(word.parse::<Ignore>().unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn json_has_the_printed_lines_and_the_codes() {
        let mut remarks = Remarks::default();
        remarks.add(Code::Twice, "accepted");
        remarks.add(Code::Unnamed, "a");
        remarks.add_about(Code::Changed, "web", "b");
        remarks.add_about(Code::Start, "web", "c");
        remarks.add_about(Code::Tasks, "web", "d");
        remarks.add(Code::Absent, "e");
        remarks.accept(&[Ignore::Code(Code::Twice)]);
        let shown = json!(remarks);
        assert_eq!(shown["Notes"], json!(["accepted"]));
        let printed = [
            "a (or use --ignore unnamed)",
            "b (or use --ignore web)",
            "c (or use --ignore start:web)",
            "d",
            "e",
        ];
        assert_eq!(shown["Blockers"], json!(printed));
        assert_eq!(
            shown["Findings"][1],
            json!({"Code": "changed", "Object": "web", "Message": "b"})
        );
    }
}
