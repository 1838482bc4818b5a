//! The state of one load: files, findings, and the budget that bounds its time and memory.
//!
//! Every step that multiplies input (aliases, variables, `extends`, `include`, ranges of ports) spends from the budget
//! before it allocates.

use std::collections::BTreeSet;
use std::io;
use std::path::{Component, Path, PathBuf};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::files::Files;
use crate::problem::{Cause, Error, Location, Problem, Result, Warning};
use crate::tree::{NODE_BYTES, Node};

const BUDGET_BYTES: usize = 48 << 20;
const TEXT_BYTES: usize = 1 << 20;
/// The cost of opening a file.
const FILE_BYTES: usize = 4096;
const MAX_PROBLEMS: usize = 20;
/// Maximum nesting of YAML, variables, `extends` and `include`, each.
pub(crate) const MAX_DEPTH: usize = 32;

pub(crate) struct Reader<'a> {
    pub(crate) files: &'a dyn Files,
    /// The working directory.
    directory: &'a Path,
    budget: usize,
    warnings: BTreeSet<Warning>,
    problems: Vec<Problem>,
    /// The values of the variables that were interpolated.
    pub(crate) values: BTreeSet<String>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(files: &'a dyn Files, directory: &'a Path) -> Self {
        Self {
            files,
            directory,
            budget: BUDGET_BYTES,
            warnings: BTreeSet::new(),
            problems: Vec::new(),
            values: BTreeSet::new(),
        }
    }

    pub(crate) fn spend(&mut self, at: &Location, bytes: usize) -> Result<()> {
        let left = self.budget.checked_sub(bytes);
        self.budget = left.unwrap_or_default();
        let cause = Cause::Limit("the project expands to more than 48 MiB");
        left.map(drop).ok_or_else(|| at.problem(cause))
    }

    pub(crate) fn copy(&mut self, at: &Location, node: &Node) -> Result<Node> {
        self.spend(at, node.weight())?;
        Ok(node.clone())
    }

    pub(crate) fn warn(&mut self, at: &Location, text: impl Into<String>) {
        let (at, text) = (at.clone(), text.into());
        // An exhausted budget fails the load at its next step.
        if self.spend(&at, NODE_BYTES + text.len()).is_ok() {
            self.warnings.insert(Warning { at, text });
        }
    }

    /// Records the problem of a step so that further ones are found; fails when the search has to end.
    pub(crate) fn report(&mut self, step: Result<()>) -> Result<()> {
        match step {
            Err(problem) if self.budget > 0 && self.problems.len() + 1 < MAX_PROBLEMS => {
                self.problems.push(problem);
                Ok(())
            }
            step => step,
        }
    }

    pub(crate) const fn has_problems(&self) -> bool {
        !self.problems.is_empty()
    }

    pub(crate) fn finish<T>(mut self, result: Result<T>) -> Result<(T, Vec<Warning>), Error> {
        let spent = self.spend(&Location::default(), 1);
        match result.and_then(|it| spent.map(|()| it)) {
            Ok(value) if self.problems.is_empty() => {
                return Ok((value, self.warnings.into_iter().collect()));
            }
            result => self.problems.extend(result.err()),
        }
        self.problems.sort_by(|one, other| one.at.cmp(&other.at));
        self.problems.dedup();
        Err(Error(self.problems))
    }

    /// A path as messages show it.
    pub(crate) fn shown<'p>(&self, path: &'p Path) -> &'p Path {
        match path.strip_prefix(self.directory) {
            Ok(below) if below.as_os_str().is_empty() => Path::new("."),
            below => below.unwrap_or(path),
        }
    }

    pub(crate) fn unreadable(&self, at: &Location, path: &Path, error: &io::Error) -> Problem {
        at.problem(Cause::Read {
            path: self.shown(path).display().to_string(),
            reason: error.to_string(),
        })
    }

    pub(crate) fn is_missing(&self, path: &Path) -> bool {
        let found = self.files.metadata(path);
        found.is_err_and(|it| it.kind() == io::ErrorKind::NotFound)
    }

    /// The first `limit` bytes of a file that is named at `at`.
    pub(crate) fn bytes(&mut self, at: &Location, path: &Path, limit: usize) -> Result<Vec<u8>> {
        let bytes = self.files.read(path, limit as u64);
        let bytes = bytes.map_err(|error| self.unreadable(at, path, &error))?;
        self.spend(at, FILE_BYTES + bytes.len())?;
        Ok(bytes)
    }

    /// The text of a file with line feeds as line ends, and its place.
    pub(crate) fn text(&mut self, at: &Location, path: &Path) -> Result<(String, Location)> {
        let bytes = self.bytes(at, path, TEXT_BYTES + 1)?;
        let file = Location {
            file: Some(self.shown(path).into()),
            line: 0,
        };
        if bytes.len() > TEXT_BYTES {
            return Err(file.problem(Cause::Limit("the file is larger than 1 MiB")));
        }
        // Comments take time but no memory.
        self.spend(at, 3 * bytes.len())?;
        let guess = match bytes.as_slice() {
            [0, 1..=127, ..] => UTF_16BE,
            [1..=127, 0, ..] => UTF_16LE,
            _ => UTF_8,
        };
        let (mut text, _, is_malformed) = guess.decode(&bytes);
        if is_malformed {
            if guess != UTF_8 || Encoding::for_bom(&bytes).is_some() {
                return Err(file.problem(Cause::Syntax("the file is not valid Unicode")));
            }
            self.warn(&file, "the file is not UTF-8, and is read as Windows-1252");
            text = WINDOWS_1252.decode(&bytes).0;
        }
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        // The YAML parser would take it for the end of the file.
        if let Some(index) = text.lines().position(|it| it.contains('\0')) {
            let cause = Cause::Syntax("the file has a NUL character: save it as UTF-8 text");
            return Err(file.on_line(index + 1).problem(cause));
        }
        Ok((text, file))
    }
}

/// A path from a directory, without `.` and `..`.
pub(crate) fn resolve(directory: &Path, path: impl AsRef<Path>) -> PathBuf {
    let mut resolved = PathBuf::new();
    for part in directory.join(path).components() {
        if part == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(part);
        }
    }
    resolved
}
