//! Reads the log of a task, from the files that its shim writes.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::PathBuf;
use std::time::SystemTime;

use shim::{Entry, Status};

/// Size of a read.
const STEP: usize = 64 << 10;

/// A line of a log, or a part of a line longer than 16 KiB.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    /// Time at which the shim read it.
    pub time: SystemTime,
    /// Whether the task wrote it to standard error.
    pub is_stderr: bool,
    /// The text with its line feed.
    pub text: String,
}

/// Position in a task's log. Follows the log through rotation and the end of the task.
#[derive(Debug)]
pub struct LogReader {
    /// Directories of the log: of the running task, and of the ended one.
    directories: [PathBuf; 2],
    file: Option<File>,
    /// Beginning of an entry that was read in part.
    rest: Vec<u8>,
}

impl LogReader {
    /// Starts at the last `tail` entries, or at the oldest one.
    pub(crate) fn open(directories: [PathBuf; 2], tail: Option<u64>) -> io::Result<Self> {
        let mut reader = Self {
            directories,
            file: None,
            rest: Vec::new(),
        };
        let Some(mut missing) = tail else {
            return Ok(reader);
        };
        for mut file in reader.files().into_iter().rev() {
            match find_last(&file, missing)? {
                Found::Start(start) => {
                    file.seek(SeekFrom::Start(start))?;
                    reader.file = Some(file);
                    break;
                }
                Found::Fewer(count) => missing -= count,
            }
        }
        Ok(reader)
    }

    /// Reads the next lines; none at the present end of the log.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn read(&mut self) -> io::Result<Vec<LogLine>> {
        loop {
            // Looked up before reading: the shim does not write to a file after the next one exists.
            let next = self.next();
            let mut buffer = vec![0; STEP];
            let count = match &mut self.file {
                Some(file) => {
                    // An operator or logrotate has emptied it.
                    if file.metadata()?.len() < file.stream_position()? {
                        file.rewind()?;
                        self.rest.clear();
                    }
                    file.read(&mut buffer)?
                }
                None => 0,
            };
            if count > 0 {
                self.rest.extend_from_slice(&buffer[..count]);
                let lines = self.lines();
                if !lines.is_empty() {
                    return Ok(lines);
                }
            } else if next.is_some() {
                self.file = next;
            } else {
                return Ok(Vec::new());
            }
        }
    }

    /// Whether the task has had a process.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        let [running, ended] = &self.directories;
        running.join(shim::STATUS).exists()
            || ended.exists()
            || (self.file.is_some() && !running.exists())
    }

    /// Whether the task has ended, so that its log does not grow any more.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        let status = shim::read::<Status>(&self.directories[0].join(shim::STATUS));
        status.map_or(true, |status| status.end.is_some())
    }

    /// The next newer file.
    fn next(&self) -> Option<File> {
        let current = self.file.as_ref().and_then(inode);
        let files = self.files();
        let place = files.iter().position(|file| inode(file) == current);
        // A file that was deleted was older than all others.
        let next = match (current, place) {
            (Some(_), Some(place)) => place + 1,
            _ => 0,
        };
        files.into_iter().nth(next)
    }

    /// The files of the log, oldest first.
    fn files(&self) -> Vec<File> {
        for directory in &self.directories {
            let open = |name: &String| File::open(directory.join(name)).ok();
            // Newest first: a file that is renamed meanwhile is opened twice rather than missed.
            let names = shim::log_names(directory);
            let files = names.iter().filter_map(open);
            let mut files: Vec<_> = files.collect();
            files.dedup_by_key(|file| inode(file));
            files.reverse();
            // The directory is renamed when the task ends.
            if !files.is_empty() && fs::exists(directory).unwrap_or_default() {
                return files;
            }
        }
        Vec::new()
    }

    /// Takes complete entries from the buffer.
    fn lines(&mut self) -> Vec<LogLine> {
        let end = self.rest.iter().rposition(|byte| *byte == b'\n');
        let entries: Vec<u8> = self.rest.drain(..end.map_or(0, |it| it + 1)).collect();
        entries
            .split(|byte| *byte == b'\n')
            .filter_map(line)
            .collect()
    }
}

/// The last entries of a file.
enum Found {
    /// They begin here.
    Start(u64),
    /// It has only so many.
    Fewer(u64),
}

/// Looks for the last `wanted` entries, from the end of the file on: it may be long.
fn find_last(file: &File, wanted: u64) -> io::Result<Found> {
    let mut end = file.metadata()?.len();
    let mut count = 0;
    let mut buffer = vec![0; STEP];
    while end > 0 {
        let start = end.saturating_sub(STEP as u64);
        let step = &mut buffer[..usize::try_from(end - start).unwrap_or(STEP)];
        file.read_exact_at(step, start)?;
        for (position, _) in step
            .iter()
            .enumerate()
            .rev()
            .filter(|(_, it)| **it == b'\n')
        {
            if count == wanted {
                return Ok(Found::Start(start + position as u64 + 1));
            }
            count += 1;
        }
        end = start;
    }
    Ok(if count == wanted {
        Found::Start(0)
    } else {
        Found::Fewer(count)
    })
}

fn inode(file: &File) -> Option<u64> {
    file.metadata().map(|it| it.ino()).ok()
}

/// Parses an entry; `None` for one that a crash has truncated.
fn line(entry: &[u8]) -> Option<LogLine> {
    let entry: Entry<'_> = serde_json::from_slice(entry).ok()?;
    Some(LogLine {
        time: humantime::parse_rfc3339(&entry.time).ok()?,
        is_stderr: entry.stream == shim::STDERR,
        text: entry.log.into_owned(),
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::path::Path;

    use super::*;

    fn write(file: &Path, texts: &[&str]) {
        let mut file = File::options()
            .append(true)
            .create(true)
            .open(file)
            .unwrap();
        for text in texts {
            let entry = Entry {
                log: (*text).into(),
                stream: shim::STDOUT.into(),
                time: "2026-12-22T10:00:00.5Z".into(),
            };
            writeln!(file, "{}", serde_json::to_string(&entry).unwrap()).unwrap();
        }
    }

    fn read(output: &mut LogReader) -> String {
        let lines = std::iter::from_fn(|| Some(output.read().unwrap()));
        let lines = lines.take_while(|it| !it.is_empty()).flatten();
        lines.map(|line| line.text).collect()
    }

    fn places(directory: &Path) -> [PathBuf; 2] {
        let places = ["runs", "ended"].map(|name| directory.join(name));
        fs::create_dir(&places[0]).unwrap();
        places
    }

    #[test]
    fn a_reader_follows_files_that_are_put_aside_and_a_task_that_ends() {
        let directory = tempfile::tempdir().unwrap();
        let places = places(directory.path());
        let log = places[0].join("log");
        write(&log, &["a", "b"]);
        let mut output = LogReader::open(places.clone(), None).unwrap();
        assert_eq!(read(&mut output), "ab");
        write(&log, &["c"]);
        for older in ["log.1", "log.2"] {
            fs::rename(&log, places[0].join(older)).unwrap();
            write(&log, &[older]);
        }
        fs::rename(places[0].join("log.1"), places[0].join("x")).unwrap();
        fs::rename(places[0].join("log.2"), places[0].join("log.1")).unwrap();
        fs::rename(places[0].join("x"), places[0].join("log.2")).unwrap();
        assert_eq!(read(&mut output), "clog.1log.2");
        assert_eq!(read(&mut output), "");
        fs::write(&log, "").unwrap();
        write(&log, &["end"]);
        fs::rename(&places[0], &places[1]).unwrap();
        assert_eq!(read(&mut output), "end");
        assert!(output.has_ended());
    }

    #[test]
    fn the_last_entries_may_be_in_several_files() {
        let directory = tempfile::tempdir().unwrap();
        let places = places(directory.path());
        write(&places[0].join("log.2"), &["a", "b"]);
        write(&places[0].join("log.1"), &["c", "d"]);
        write(&places[0].join("log"), &["e"]);
        for (tail, expected) in [
            (0, ""),
            (1, "e"),
            (2, "de"),
            (3, "cde"),
            (4, "bcde"),
            (9, "abcde"),
        ] {
            let mut output = LogReader::open(places.clone(), Some(tail)).unwrap();
            assert_eq!(read(&mut output), expected, "{tail}");
        }
        // Longer than a step.
        let numbers: Vec<_> = (0..2000).map(|it| format!("{it}\n")).collect();
        let lines: Vec<_> = numbers.iter().map(String::as_str).collect();
        write(&places[0].join("log"), &lines);
        for tail in [1, 1200, 2000] {
            let mut output = LogReader::open(places.clone(), Some(tail)).unwrap();
            let expected = lines[2000 - usize::try_from(tail).unwrap()..].concat();
            assert_eq!(read(&mut output), expected, "{tail}");
        }
    }
}
