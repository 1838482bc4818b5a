//! What a task says, as lines of JSON: `{"log":"text\n","stream":"stdout","time":"…"}`.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use serde::Serialize;
use shim::{Entry, Logging, log_name, stream};

use crate::log_copy::Copy;
use crate::viewers::Viewers;

/// A file that is larger is put aside.
const MAX_BYTES: u64 = 10_000_000;
/// Files that are kept, the current one included.
const MAX_FILES: u32 = 3;

/// A longer line becomes several entries, of which only the last ends in a line feed.
const MOST_LINE: usize = 16 * 1024;

/// The log of a task.
#[derive(Debug)]
pub(crate) struct Log {
    directory: PathBuf,
    settings: Logging,
    /// `None` if nothing is kept.
    file: Option<File>,
    size: u64,
    /// Whether a full disk has left a part of an entry, which would spoil the next one.
    is_torn: bool,
    copy: Option<Copy>,
}

/// An entry as Docker's `json-file` writes it.
#[derive(Serialize)]
struct Attributed<'a> {
    #[serde(flatten)]
    entry: Entry<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    attrs: Option<&'a BTreeMap<String, String>>,
}

impl Log {
    pub(crate) fn open(directory: &Path, settings: &Logging) -> io::Result<Self> {
        let mut log = Self {
            directory: directory.to_owned(),
            settings: settings.clone(),
            file: None,
            size: 0,
            is_torn: false,
            copy: Copy::open(settings)?,
        };
        if !settings.is_off {
            log.open_file()?;
        }
        Ok(log)
    }

    fn open_file(&mut self) -> io::Result<()> {
        let path = self.directory.join(shim::LOG);
        let file = File::options().append(true).create(true).open(path)?;
        self.size = file.metadata()?.len();
        self.file = Some(file);
        // The other directory may be on another file system; the log works without it.
        let _ = self.link();
        Ok(())
    }

    /// Gives each file its second name. Unlike a symbolic link, that works in a container that mounts only its directory.
    fn link(&self) -> io::Result<()> {
        let Some(link) = &self.settings.link else {
            return Ok(());
        };
        let directory = link.parent().unwrap_or(link);
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700).create(directory)?;
        let inode = |path: &Path| fs::metadata(path).map(|it| it.ino()).ok();
        for (age, name) in (0..).zip(shim::log_names(&self.directory)) {
            let (file, link) = (self.directory.join(name), aged(link, age));
            if inode(&file).is_some_and(|it| inode(&link) != Some(it)) {
                // There is one only after an earlier run.
                let _ = fs::remove_file(&link);
                fs::hard_link(file, link)?;
            }
        }
        Ok(())
    }

    /// Adds lines of one stream.
    fn write(&mut self, stream: &str, lines: &[String]) -> io::Result<()> {
        if lines.is_empty() {
            return Ok(());
        }
        if let Some(copy) = &mut self.copy {
            lines
                .iter()
                .for_each(|line| copy.write(line, stream == shim::STDERR));
        }
        let most = self.settings.max_bytes.unwrap_or(MAX_BYTES);
        if self.file.is_none() {
            return Ok(());
        }
        let now = SystemTime::now();
        let mut entries = Vec::from_iter(self.is_torn.then_some(b'\n'));
        for (number, line) in (0..).zip(lines) {
            // Readers resume after the time of their last line, so each has its own.
            let time =
                humantime::format_rfc3339_nanos(now + Duration::from_nanos(number)).to_string();
            if self.size + entries.len() as u64 >= most {
                self.append(&std::mem::take(&mut entries))?;
                self.rotate()?;
            }
            let entry = Entry {
                log: line.into(),
                stream: stream.into(),
                time: time.as_str().into(),
            };
            let attrs = Some(&self.settings.attributes).filter(|it| !it.is_empty());
            // Strings can always be written as JSON, and to memory.
            let _ = serde_json::to_writer(&mut entries, &Attributed { entry, attrs });
            entries.push(b'\n');
        }
        self.append(&entries)
    }

    fn append(&mut self, entries: &[u8]) -> io::Result<()> {
        if let Some(file) = &mut self.file {
            self.is_torn = true;
            file.write_all(entries)?;
            self.is_torn = false;
            self.size += entries.len() as u64;
        }
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        let count = self.settings.max_files.unwrap_or(MAX_FILES);
        if let Some(link) = &self.settings.link {
            // Shippers follow a rename. Links that are missing are made again.
            let _ = put_aside(link, count);
        }
        put_aside(&self.directory.join(shim::LOG), count)?;
        self.open_file()
    }
}

/// The path of an older file, by that of the current one.
fn aged(current: &Path, age: u32) -> PathBuf {
    let mut path = current.as_os_str().to_owned();
    path.push(&log_name(age)[shim::LOG.len()..]);
    path.into()
}

/// Makes each of `count` files one step older, and drops the oldest.
fn put_aside(current: &Path, count: u32) -> io::Result<()> {
    if count == 1 {
        fs::remove_file(current)?;
    }
    for age in (1..count).rev() {
        let younger = aged(current, age - 1);
        if younger.exists() {
            fs::rename(younger, aged(current, age))?;
        }
    }
    Ok(())
}

/// One of the two ways in which a task speaks.
#[derive(Debug)]
pub(crate) struct Stream {
    name: &'static str,
    pipe: File,
    /// The beginning of a line.
    rest: Vec<u8>,
}

impl Stream {
    pub(crate) fn new(name: &'static str, pipe: OwnedFd) -> Self {
        Self {
            name,
            pipe: pipe.into(),
            rest: Vec::new(),
        }
    }

    /// Copies what has been said, at most a buffer full. False when nothing will follow.
    pub(crate) fn copy(&mut self, log: &mut Log, viewers: &mut Viewers) -> bool {
        let mut buffer = [0; 64 * 1024];
        let count = self.pipe.read(&mut buffer).unwrap_or(0);
        if count > 0 {
            let is_error = self.name == shim::STDERR;
            let kind = if is_error {
                stream::ERROR
            } else {
                stream::OUTPUT
            };
            viewers.send(kind, &buffer[..count]);
        }
        self.rest.extend_from_slice(&buffer[..count]);
        // A task does not end because the disk is full.
        let _ = log.write(self.name, &self.lines(count == 0));
        count > 0
    }

    /// Takes whole lines from what was read; at the end also one that is not.
    fn lines(&mut self, end: bool) -> Vec<String> {
        let mut lines = Vec::new();
        let mut start = 0;
        while let Some(length) = line(&self.rest[start..], end) {
            let text = String::from_utf8_lossy(&self.rest[start..start + length]);
            lines.push(text.into_owned());
            start += length;
        }
        self.rest.drain(..start);
        lines
    }
}

impl AsFd for Stream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.pipe.as_fd()
    }
}

/// The length of the first entry in `text`, if all of it is there.
fn line(text: &[u8], end: bool) -> Option<usize> {
    let head = &text[..text.len().min(MOST_LINE)];
    if let Some(position) = head.iter().position(|byte| *byte == b'\n') {
        return Some(position + 1);
    }
    if text.len() >= MOST_LINE {
        if head[MOST_LINE - 1].is_ascii() {
            return Some(MOST_LINE);
        }
        // Between two characters, if it is text.
        let is_start = |byte: &u8| byte & 0xC0 != 0x80;
        let back = head.iter().rev().take(4).position(is_start).unwrap_or(0);
        return Some(MOST_LINE - 1 - back);
    }
    (end && !text.is_empty()).then_some(text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(text: &[u8]) -> Stream {
        Stream {
            name: "stdout",
            pipe: File::open("/dev/null").unwrap(),
            rest: text.to_vec(),
        }
    }

    #[test]
    fn a_line_is_logged_when_it_is_whole() {
        let mut stream = stream(b"one\ntwo\nthr");
        assert_eq!(stream.lines(false), ["one\n", "two\n"]);
        stream.rest.extend_from_slice(b"ee");
        assert_eq!(stream.lines(true), ["three"]);
    }

    #[test]
    fn a_long_line_is_split_between_characters() {
        let text = "ä".repeat(MOST_LINE);
        let mut stream = stream(format!("x{text}\n").as_bytes());
        let lines = stream.lines(false);
        assert!(lines.len() > 2);
        assert_eq!(lines.concat(), format!("x{text}\n"));
    }

    /// Writes five lines, each larger than a file may be, and returns what is in the files, the newest first.
    fn rotated(settings: Logging) -> Vec<String> {
        let directory = tempfile::tempdir().unwrap();
        let settings = Logging {
            max_bytes: Some(1),
            link: Some(directory.path().join("id/id-json.log")),
            ..settings
        };
        let mut log = Log::open(directory.path(), &settings).unwrap();
        for burst in [0..1, 1..5] {
            log.write(
                shim::STDOUT,
                &Vec::from_iter(burst.map(|it| it.to_string())),
            )
            .unwrap();
        }
        let text = |name: &String| {
            let text = fs::read_to_string(directory.path().join(name)).ok()?;
            let entry: Entry<'_> = serde_json::from_str(&text).unwrap();
            Some(entry.log.into_owned())
        };
        let names = shim::log_names(directory.path());
        let texts: Vec<_> = names.iter().filter_map(text).collect();
        let links = names.iter().map(|it| format!("id/id-json.{it}"));
        assert_eq!(links.filter_map(|it| text(&it)).collect::<Vec<_>>(), texts);
        texts
    }

    #[test]
    fn old_logs_are_put_aside_and_the_oldest_dropped() {
        assert_eq!(rotated(Logging::default()), ["4", "3", "2"]);
        let with = |max_files| Logging {
            max_files: Some(max_files),
            ..Logging::default()
        };
        assert_eq!(rotated(with(1)), ["4"]);
        assert_eq!(rotated(with(4)), ["4", "3", "2", "1"]);
        let off = Logging {
            is_off: true,
            ..Logging::default()
        };
        assert!(rotated(off).is_empty());
    }
}
