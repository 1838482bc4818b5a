//! The context of a build as a tar archive, without the files that `.dockerignore` excludes.

use std::fs;
use std::io::{self, BufWriter, ErrorKind, PipeReader, Write};
use std::path::{Path, PathBuf};

use compose::{Build, Files as _};
use regex::Regex;
use tokio::task::{JoinHandle, spawn_blocking};

use super::source::Disk;
use crate::failure::Failure;

/// The Dockerfile's name in the archive; on the client it may be outside of the context, or in the Compose file.
pub(super) const DOCKERFILE: &str = ".netd.Dockerfile";
/// buildah prefers this file to `.dockerignore`. It hides itself and [`DOCKERFILE`] from `COPY`.
const HIDDEN: &str = ".containerignore";
/// Maximum size of a Dockerfile or `.dockerignore`.
const MAX_BYTES: u64 = 16 << 20;

pub(super) struct Context {
    root: PathBuf,
    dockerfile: Vec<u8>,
    rules: Vec<Rule>,
}

/// A line of `.dockerignore`.
struct Rule {
    /// Matches a path and all below it.
    pattern: Regex,
    /// For an exception (`!`): its text before the first wildcard.
    exception: Option<String>,
}

impl Context {
    pub(super) fn open(build: &Build) -> Result<Self, Failure> {
        let root = build.context.clone();
        let file = root.join(build.spec.dockerfile.as_deref().unwrap_or("Dockerfile"));
        let dockerfile = match &build.inline {
            Some(text) => text.clone().into_bytes(),
            None => read(&file)?,
        };
        let places = [
            file.with_added_extension("dockerignore"),
            root.join(".dockerignore"),
            root.join(HIDDEN),
        ];
        let rules = match places.into_iter().find(|it| it.exists()) {
            Some(file) => {
                let parsed = rules(&String::from_utf8_lossy(&read(&file)?));
                parsed.map_err(|source| Failure::File { file, source })?
            }
            None => Vec::new(),
        };
        Ok(Self {
            root,
            dockerfile,
            rules,
        })
    }

    /// Writes the archive on another thread. A reader that stops early is no error.
    pub(super) fn stream(self) -> io::Result<(PipeReader, JoinHandle<Result<(), Failure>>)> {
        let (reader, writer) = io::pipe()?;
        let write = move || match self.write(BufWriter::with_capacity(1 << 16, writer)) {
            Err((_, error)) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
            result => result.map_err(|(file, source)| Failure::File { file, source }),
        };
        Ok((reader, spawn_blocking(write)))
    }

    fn write(&self, out: impl Write) -> Result<(), (PathBuf, io::Error)> {
        let mut archive = tar::Builder::new(out);
        archive.follow_symlinks(false);
        archive.sparse(false);
        let mut names = vec![PathBuf::new()];
        while let Some(name) = names.pop() {
            let added = self.add(&mut archive, &name);
            names.extend(added.map_err(|error| (self.root.join(name), error))?);
        }
        // The Dockerfile is last, so that an archive that is cut off cannot be built.
        let hidden = format!("{HIDDEN}\n{DOCKERFILE}\n");
        let finish = || {
            for (name, bytes) in [(HIDDEN, hidden.as_bytes()), (DOCKERFILE, &self.dockerfile)] {
                let mut header = tar::Header::new_gnu();
                header.set_size(bytes.len() as u64);
                header.set_mode(0o644);
                header.set_uid(0);
                header.set_gid(0);
                archive.append_data(&mut header, name, bytes)?;
            }
            archive.into_inner()?.flush()
        };
        finish().map_err(|error| (self.root.clone(), error))
    }

    /// Adds a file unless it is excluded, and returns the files below it that may be needed.
    fn add(&self, archive: &mut tar::Builder<impl Write>, name: &Path) -> io::Result<Vec<PathBuf>> {
        let (path, text) = (self.root.join(name), name.to_string_lossy());
        if !text.is_empty() {
            let kind = fs::symlink_metadata(&path)?.file_type();
            let last = self.rules.iter().rfind(|it| it.pattern.is_match(&text));
            let is_included = last.is_none_or(|it| it.exception.is_some());
            // Sockets, pipes and devices have no content to send.
            if is_included
                && text != HIDDEN
                && (kind.is_file() || kind.is_dir() || kind.is_symlink())
            {
                archive.append_path_with_name(&path, name)?;
            }
            let mut exceptions = self.rules.iter().filter_map(|it| it.exception.as_deref());
            let has_exception = exceptions.any(|it| it.starts_with(&*text) || text.starts_with(it));
            if !kind.is_dir() || !is_included && !has_exception {
                return Ok(Vec::new());
            }
        }
        let mut names = Disk.list(&path)?;
        names.sort();
        Ok(names.iter().rev().map(|it| name.join(it)).collect())
    }
}

fn read(file: &Path) -> Result<Vec<u8>, Failure> {
    let failure = |source| Failure::File {
        file: file.to_owned(),
        source,
    };
    let bytes = Disk.read(file, MAX_BYTES + 1).map_err(failure)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(failure(ErrorKind::FileTooLarge.into()));
    }
    Ok(bytes)
}

fn rules(text: &str) -> io::Result<Vec<Rule>> {
    let mut rules = Vec::new();
    for line in text
        .trim_start_matches('\u{feff}')
        .lines()
        .filter(|it| !it.starts_with('#'))
    {
        let line = line.trim();
        let mut parts = Vec::new();
        for part in line.strip_prefix('!').unwrap_or(line).trim().split('/') {
            match part {
                "" | "." => {}
                ".." if parts.last().is_some_and(|it| *it != "..") => drop(parts.pop()),
                part => parts.push(part),
            }
        }
        let glob = parts.join("/");
        if !glob.is_empty() {
            let pattern = Regex::new(&translate(&glob));
            let fixed = glob.split(['*', '?', '[', '\\']).next().map(str::to_owned);
            rules.push(Rule {
                pattern: pattern
                    .map_err(|_| io::Error::other(format!("invalid pattern {line}")))?,
                exception: fixed.filter(|_| line.starts_with('!')),
            });
        }
    }
    Ok(rules)
}

/// The regular expression for a pattern of Go's `filepath.Match`, with `**` for any number of directories.
fn translate(glob: &str) -> String {
    let literal = |it: char| regex::escape(&it.to_string());
    let (mut pattern, mut is_class) = (String::from("(?s)^"), false);
    let mut rest = glob.chars().peekable();
    while let Some(next) = rest.next() {
        pattern += &match next {
            '\\' => literal(rest.next().unwrap_or('\\')),
            '^' | '-' | ']' if is_class => {
                is_class = next != ']';
                next.to_string()
            }
            _ if is_class => literal(next),
            '[' => {
                is_class = true;
                next.to_string()
            }
            '*' if rest.next_if_eq(&'*').is_some() => {
                rest.next_if_eq(&'/').map_or(".*", |_| "(.*/)?").to_owned()
            }
            '*' => "[^/]*".to_owned(),
            '?' => "[^/]".to_owned(),
            _ => literal(next),
        };
    }
    pattern + "(/|$)"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_matching_line_decides() {
        let root = tempfile::tempdir().unwrap();
        for name in [
            "a.md",
            "README.md",
            "b1",
            "bx",
            "c+",
            "d/a.md",
            "d/e/x.log",
            "f/keep",
            "f/other",
            "x.log",
        ] {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        let text = "\u{feff}# c+\r\n*.md\r\n! README.md\n**/*.log\n/f/\n!./f/k?ep\nb[0-9]\n";
        let context = Context {
            root: root.path().to_owned(),
            dockerfile: Vec::new(),
            rules: rules(text).unwrap(),
        };
        let mut bytes = Vec::new();
        context.write(&mut bytes).unwrap();
        let mut archive = tar::Archive::new(bytes.as_slice());
        let entries = archive.entries().unwrap().map(Result::unwrap);
        let files = entries.filter(|it| it.header().entry_type().is_file());
        let names: Vec<_> = files
            .map(|it| it.path().unwrap().display().to_string())
            .collect();
        assert_eq!(
            names,
            [
                "README.md",
                "bx",
                "c+",
                "d/a.md",
                "f/keep",
                HIDDEN,
                DOCKERFILE
            ]
        );
        assert!(rules("[a").is_err());
    }
}
