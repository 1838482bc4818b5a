//! Events on disk: lines of JSON in two files, of which the older one is dropped when the newer one is full.
//!
//! Nothing is synced, so a power failure may lose the last lines. A line that cannot be read is skipped.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use api::{Event, Timestamp};

/// Size from which a file is full.
const MAX_BYTES: u64 = 8 << 20;
/// Bytes of one read.
const BLOCK: u64 = 64 << 10;
/// The start of every line. The time that follows is sorted like its text.
const TIME_PREFIX: &str = "{\"Time\":\"";

/// The writing end.
#[derive(Debug)]
pub(super) struct Journal {
    path: PathBuf,
    max_bytes: u64,
    /// The newer file with its length; `None` before the first line, and after an error.
    open: Option<(File, u64)>,
}

/// The lines that a journal had at one moment. Later writes and rotations do not change them.
#[derive(Debug, Default)]
pub struct Past(Vec<(File, u64)>);

impl Journal {
    pub(super) const fn new(path: PathBuf) -> Self {
        Self {
            path,
            max_bytes: MAX_BYTES,
            open: None,
        }
    }

    pub(super) fn append(&mut self, event: &Event) -> io::Result<()> {
        // With nanoseconds: clients resume after the time of their last event.
        let time = event.time;
        let line =
            serde_json::to_string(event)?.replacen(&time.to_string(), &format!("{time:#}"), 1)
                + "\n";
        let (mut file, length) = match self.open.take() {
            Some(open) => open,
            None => self.open()?,
        };
        file.write_all(line.as_bytes())?;
        let length = length + line.len() as u64;
        if length >= self.max_bytes {
            return fs::rename(&self.path, self.older());
        }
        self.open = Some((file, length));
        Ok(())
    }

    pub(super) fn past(&self) -> io::Result<Past> {
        let mut files = Vec::new();
        for path in [&self.path, &self.older()] {
            let file = match File::open(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?,
            };
            let length = file.metadata()?.len();
            files.push((file, length));
        }
        Ok(Past(files))
    }

    fn open(&self) -> io::Result<(File, u64)> {
        fs::create_dir_all(self.path.with_file_name(""))?;
        let mut options = OpenOptions::new();
        let mut file = options
            .create(true)
            .append(true)
            .mode(0o600)
            .open(&self.path)?;
        let length = file.metadata()?.len();
        if length > 0 {
            // The last line may be incomplete.
            file.write_all(b"\n")?;
        }
        Ok((file, length))
    }

    fn older(&self) -> PathBuf {
        self.path.with_extension("jsonl.1")
    }
}

impl Past {
    /// The lines since a time, in the order in which they were written. Reading them blocks.
    pub fn lines(self, since: Option<Timestamp>) -> impl Iterator<Item = io::Result<String>> {
        let (files, select) = (self.0.into_iter().rev(), selector(since));
        let lines = files.flat_map(|(file, length)| BufReader::new(file.take(length)).split(b'\n'));
        lines.filter_map(move |line| line.map(|it| select(&it).map(str::to_owned)).transpose())
    }

    /// Passes each line since a time to `visit`, the last one first, until that returns `false`. This blocks.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn visit(
        &self,
        since: Option<Timestamp>,
        mut visit: impl FnMut(&str) -> bool,
    ) -> io::Result<()> {
        let select = selector(since);
        let mut goes_on = |line: &[u8]| select(line).is_none_or(&mut visit);
        for (file, length) in &self.0 {
            let (mut end, mut partial) = (*length, Vec::new());
            while end > 0 {
                let start = end.saturating_sub(BLOCK);
                let mut block = vec![0; usize::try_from(end - start).map_err(io::Error::other)?];
                file.read_exact_at(&mut block, start)?;
                block.append(&mut partial);
                let newline = block.iter().position(|it| *it == b'\n');
                let whole = if start == 0 {
                    0
                } else {
                    newline.unwrap_or(block.len())
                };
                if !block[whole..].rsplit(|it| *it == b'\n').all(&mut goes_on) {
                    return Ok(());
                }
                block.truncate(whole);
                (end, partial) = (start, block);
            }
        }
        Ok(())
    }
}

/// Accepts the lines since a time. They are in no order of time: clocks are set, and managers catch up.
fn selector(since: Option<Timestamp>) -> impl Fn(&[u8]) -> Option<&str> {
    let first = format!("{:#}", since.unwrap_or(Timestamp(UNIX_EPOCH)));
    move |line| {
        let time = line
            .strip_prefix(TIME_PREFIX.as_bytes())?
            .get(..first.len())?;
        str::from_utf8((time >= first.as_bytes()).then_some(line)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn files_are_bounded_and_keep_the_newest_events() {
        let directory = tempfile::tempdir().unwrap();
        let mut journal = Journal::new(directory.path().join("history/all.jsonl"));
        journal.max_bytes = 3 * BLOCK;
        (0..5000).for_each(|it| journal.append(&event(it)).unwrap());
        let before = journal.past().unwrap();
        (5000..8000).for_each(|it| journal.append(&event(it)).unwrap());

        let files = fs::read_dir(directory.path().join("history")).unwrap();
        let sizes: Vec<_> = files
            .map(|it| it.unwrap().metadata().unwrap().len())
            .collect();
        assert!(sizes.len() == 2 && sizes.iter().all(|it| *it < 3 * BLOCK + 300));
        let all = numbers(&before, 0);
        assert!(all.len() > 900 && all.iter().copied().eq((0..5000).rev().take(all.len())));
        assert_eq!(numbers(&journal.past().unwrap(), 7998), [7999, 7998]);
    }

    #[test]
    fn a_torn_line_and_a_long_one_cost_no_other_event() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("all.jsonl");
        let mut long = event(1);
        long.message = "x".repeat(200_000);
        Journal::new(path.clone()).append(&long).unwrap();
        let mut file = OpenOptions::new().append(true).open(&path).unwrap();
        file.write_all(b"{\"Time\":\"19\xff\0\0").unwrap();
        let mut journal = Journal::new(path);
        journal.append(&event(2)).unwrap();
        assert_eq!(numbers(&journal.past().unwrap(), 0), [2, 1]);
    }

    #[test]
    fn since_is_exact_whatever_the_clock_has_done() {
        let directory = tempfile::tempdir().unwrap();
        let mut journal = Journal::new(directory.path().join("all.jsonl"));
        let at = |nanos| Timestamp(time(50).0 + Duration::from_nanos(nanos));
        for (number, time) in (0..).zip([at(1), at(2), time(3), at(3)]) {
            journal
                .append(&Event {
                    time,
                    ..event(number)
                })
                .unwrap();
        }
        assert_eq!(numbers(&journal.past().unwrap(), 50), [3, 1, 0]);
        let times = |since| {
            let lines = journal.past().unwrap().lines(Some(since));
            Vec::from_iter(
                lines.map(|it| serde_json::from_str::<Event>(&it.unwrap()).unwrap().time),
            )
        };
        assert_eq!(times(at(2)), [at(2), at(3)]);
        assert_eq!(times(time(1_800_000_000_000)), []);
    }

    fn event(number: u64) -> Event {
        Event {
            time: time(number),
            ..Event::now("volume", "create", &number.to_string())
        }
    }

    fn time(seconds: u64) -> Timestamp {
        Timestamp(UNIX_EPOCH + Duration::from_secs(seconds))
    }

    fn numbers(past: &Past, since: u64) -> Vec<u64> {
        let mut all = Vec::new();
        let visit = |line: &str| {
            all.push(
                serde_json::from_str::<Event>(line)
                    .unwrap()
                    .id
                    .parse()
                    .unwrap(),
            );
            true
        };
        past.visit(Some(time(since)), visit).unwrap();
        all
    }
}
