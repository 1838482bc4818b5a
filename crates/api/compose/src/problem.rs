//! Errors and warnings, each with its place in a file.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use api::cluster::OptionError;

pub(crate) type Result<T, E = Problem> = std::result::Result<T, E>;

/// A place in a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    /// The file, relative to the working directory if it is below that; `None` for options and variables of the client.
    pub file: Option<Arc<Path>>,
    /// The line, from 1; 0 for the whole file.
    pub line: usize,
}

impl Location {
    pub(crate) fn on_line(&self, line: usize) -> Self {
        let file = self.file.clone();
        Self { file, line }
    }

    pub(crate) fn problem(&self, cause: impl Into<Cause>) -> Problem {
        let (at, cause) = (self.clone(), cause.into());
        Problem { at, cause }
    }
}

/// The prefix of a message: `compose.yaml:3: `.
impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.file, self.line) {
            (None, _) => Ok(()),
            (Some(file), 0) => write!(f, "{}: ", file.display()),
            (Some(file), line) => write!(f, "{}:{line}: ", file.display()),
        }
    }
}

/// Input that has no effect, or another one than with Docker Compose.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    /// Its place.
    pub at: Location,
    /// The message.
    pub text: String,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.at, self.text)
    }
}

/// One or more problems, displayed one in each line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
pub struct Error(pub Vec<Problem>);

/// Input that is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{at}{cause}")]
pub struct Problem {
    /// Its place.
    pub at: Location,
    /// The reason.
    pub cause: Cause,
}

/// The reason why input is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// No file is named, and none has a default name.
    #[error("no compose.yaml or docker-compose.yml in {0} or above: name a file with -f")]
    NoFile(String),
    /// A file is missing or unreadable.
    #[error("cannot read {path}: {reason}")]
    Read {
        /// The file.
        path: String,
        /// The system's message.
        reason: String,
    },
    /// The text is not YAML.
    #[error("invalid YAML: {0}")]
    Yaml(String),
    /// A file, or a line or value in it, has a wrong form.
    #[error("{0}")]
    Syntax(&'static str),
    /// The input exceeds a limit.
    #[error("limit exceeded: {0}")]
    Limit(&'static str),
    /// A mapping has a key twice.
    #[error("key {key:?} is already on line {line}")]
    Duplicate {
        /// The key.
        key: String,
        /// The line of its first use.
        line: usize,
    },
    /// There is no such key, or no such object in the files.
    #[error("unknown {noun} {name:?}{}", closest.as_ref().map(|it| format!(": did you mean {it:?}?")).unwrap_or_default())]
    Unknown {
        /// `key`, `service`, `network` and so on.
        noun: &'static str,
        /// The name as written.
        name: String,
        /// The most similar known name.
        closest: Option<String>,
    },
    /// The value of a key has a wrong type or form.
    #[error("{key}: expected {expected}, found {found}")]
    Expected {
        /// The key.
        key: &'static str,
        /// Its forms.
        expected: String,
        /// The value, or its type.
        found: String,
    },
    /// A necessary key is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// Two keys exclude or contradict each other.
    #[error("{0} conflicts with {1}")]
    Conflict(&'static str, &'static str),
    /// Two objects, ports or mounts would be the same.
    #[error("{noun} {name} is used twice")]
    Clash {
        /// Their kind.
        noun: &'static str,
        /// The name that they share.
        name: String,
    },
    /// A variable with `?`, or in a mount or port, has no value.
    #[error("variable {name} is required{}{message}", if message.is_empty() { "" } else { ": " })]
    Variable {
        /// The variable.
        name: String,
        /// The file's message.
        message: String,
    },
    /// Services or files refer to each other.
    #[error("cycle of {key}: {}", chain.join(" -> "))]
    Cycle {
        /// `depends_on`, `extends` or `include`.
        key: &'static str,
        /// The members, with the first one again at the end.
        chain: Vec<String>,
    },
    /// An active service needs an inactive one.
    #[error("service {0} is in no active profile: add --profile, or `required: false`")]
    Inactive(String),
    /// A cluster cannot do this.
    #[error("{what} is not supported: {reason}")]
    Unsupported {
        /// The key or value.
        what: String,
        /// The reason, and an alternative.
        reason: &'static str,
    },
    /// The source of a relative bind cannot be copied to the nodes.
    #[error(
        "cannot send {path} to the nodes: {reason}; use an image for code; for data, `--data-dirs node` keeps it on this node with its service, and `--data-dirs volume` makes it a volume that follows the task"
    )]
    Bind {
        /// The source.
        path: String,
        /// The reason.
        reason: &'static str,
    },
    /// A bind would show a directory without the files that are in a volume.
    #[error(
        "{path} contains a directory that is a volume: mount the inner directory, or use `--data-dirs node`"
    )]
    AboveVolume {
        /// The source.
        path: String,
    },
    /// A deploy would give a service other files, where one side is the volume of a directory.
    #[error(
        "the service has its data in {earlier}, not in {path}: keep the path and --data-dirs as they were, or copy the files and use --force-data"
    )]
    OtherDirectory {
        /// The source in the file.
        path: String,
        /// The deployed one.
        earlier: String,
    },
    /// A directory is to become a volume, which would lack what tasks write after the import.
    #[error(
        "{service} still writes {path}: run `netctl service scale {service}=0`, and import its files only then"
    )]
    InUse {
        /// The directory.
        path: String,
        /// The name of a deployed service.
        service: String,
    },
    /// A directory is to become a volume, which would start without its files.
    #[error(
        "{path} has files, and its volume does not exist: copy them with `tar -C {path} -c . | netctl volume import {volume}`"
    )]
    NotImported {
        /// The directory.
        path: String,
        /// The name of its volume.
        volume: String,
    },
    /// A value in one of Docker's text forms is invalid.
    #[error(transparent)]
    Option(#[from] OptionError),
}

impl Cause {
    pub(crate) fn unknown(
        noun: &'static str,
        name: &str,
        known: impl Iterator<Item = impl AsRef<str>>,
    ) -> Self {
        let lower = name.to_lowercase();
        let known = known.take(1000);
        let closest = known.min_by_key(|it| distance(&lower, it.as_ref()));
        let (name, closest) = (name.to_owned(), closest.map(|it| it.as_ref().to_owned()));
        Self::Unknown {
            noun,
            name,
            closest,
        }
    }

    pub(crate) fn unsupported(what: impl Into<String>, reason: &'static str) -> Self {
        let what = what.into();
        Self::Unsupported { what, reason }
    }
}

/// The number of insertions and deletions between the beginnings of two texts.
fn distance(one: &str, other: &str) -> usize {
    const COMPARED: usize = 40;
    let other: Vec<u8> = other.bytes().take(COMPARED).collect();
    let mut row: Vec<usize> = (0..=other.len()).collect();
    for letter in one.bytes().take(COMPARED) {
        let mut diagonal = row[0];
        row[0] += 1;
        for (index, theirs) in other.iter().enumerate() {
            let edited = row[index].min(row[index + 1]) + 1;
            let best = if letter == *theirs { diagonal } else { edited };
            diagonal = std::mem::replace(&mut row[index + 1], best);
        }
    }
    row[other.len()]
}
