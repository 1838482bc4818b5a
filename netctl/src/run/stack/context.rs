//! The context of a build as a tar archive, without the files that `.dockerignore` excludes.

use std::fs;
use std::io::{self, BufWriter, ErrorKind, PipeReader, Write};
use std::path::{Path, PathBuf};

use api::ignore::Rules;
use compose::{Build, Files as _};

use tokio::task::{JoinHandle, spawn_blocking};

use super::source::Disk;
use crate::failure::Failure;

/// The Dockerfile's name in the archive; on the client it may be outside of the context, or in the Compose file.
pub(super) const DOCKERFILE: &str = ".netd.Dockerfile";
/// Nodes prefer this file to `.dockerignore`. It hides itself and [`DOCKERFILE`] from `COPY`.
const HIDDEN: &str = ".netd.Dockerfile.dockerignore";
/// Maximum size of a Dockerfile or `.dockerignore`.
const MAX_BYTES: u64 = 16 << 20;

pub(super) struct Context {
    root: PathBuf,
    dockerfile: Vec<u8>,
    rules: Rules,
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
        ];
        let rules = match places.into_iter().find(|it| it.exists()) {
            Some(file) => {
                let parsed = Rules::parse(&String::from_utf8_lossy(&read(&file)?));
                parsed.map_err(|source| Failure::File { file, source })?
            }
            None => Rules::default(),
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
            let is_included = !self.rules.excludes(&text);
            // Sockets, pipes and devices have no content to send.
            if is_included
                && text != HIDDEN
                && (kind.is_file() || kind.is_dir() || kind.is_symlink())
            {
                archive.append_path_with_name(&path, name)?;
            }

            if !kind.is_dir() || !is_included && !self.rules.has_exception_below(&text) {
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
            rules: Rules::parse(text).unwrap(),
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
        assert!(Rules::parse("[a").is_err());
    }
}
