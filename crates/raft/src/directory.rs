//! Files of a log in a directory of the host.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::disk::{Disk, Lock, Work};

/// A directory that is created with its first file. Only its owner can read the files.
#[derive(Clone, Debug)]
pub struct Directory {
    path: PathBuf,
    /// Name and end of the file of the last append, if that has succeeded: only zeros follow there.
    tail: Arc<Mutex<Option<(String, u64)>>>,
}

/// Zeros that are written ahead when a file has to grow. Appends then overwrite allocated blocks, and their fsync writes no
/// metadata, which halves its time. fallocate(2) would leave extents to convert.
static AHEAD: [u8; 128 << 10] = [0; _];

impl Directory {
    #[must_use]
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            tail: Arc::default(),
        }
    }

    fn tail(&self) -> MutexGuard<'_, Option<(String, u64)>> {
        self.tail.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Disk for Directory {
    fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    fn lock(&self) -> io::Result<Lock> {
        fs::create_dir_all(&self.path)?;
        let directory = File::open(&self.path)?;
        match directory.try_lock() {
            Ok(()) => Ok(Box::new(directory)),
            Err(TryLockError::WouldBlock) => Err(ErrorKind::ResourceBusy.into()),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        match fs::read(self.path(name)) {
            Ok(content) => Ok(Some(content)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn replace(&self, name: &str, content: &[u8]) -> io::Result<()> {
        self.tail().take_if(|(file, _)| file == name);
        fs::create_dir_all(&self.path)?;
        let directory = File::open(&self.path)?;
        let unfinished = self.path(&format!("{name}.new"));
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(&unfinished)?;
        let written = file.write_all(content).and_then(|()| file.sync_all());
        if let Err(error) = written {
            // The file may have taken the last room on the disk.
            let _ = fs::remove_file(&unfinished);
            return Err(error);
        }
        fs::rename(&unfinished, self.path(name))?;
        // The new name is durable only with the directory.
        directory.sync_all()
    }

    fn read_part(&self, name: &str, part: Range<u64>) -> io::Result<Vec<u8>> {
        let length = usize::try_from(part.end - part.start);
        let mut content = vec![0; length.map_err(io::Error::other)?];
        File::open(self.path(name))?.read_exact_at(&mut content, part.start)?;
        Ok(content)
    }

    fn append(&self, name: &str, end: u64, content: &[u8]) -> io::Result<()> {
        let tail = self.tail().take();
        let is_clean = tail.is_some_and(|(file, known)| file == name && known == end);
        let file = File::options().write(true).open(self.path(name))?;
        let mut length = (&file).seek(SeekFrom::End(0))?;
        if length < end {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        if length > end && !is_clean {
            file.set_len(end)?;
            length = end;
        }
        file.write_all_at(content, end)?;
        let end = end + content.len() as u64;
        if end > length && file.write_all_at(&AHEAD, end).is_err() {
            // The last room on the disk is for entries.
            file.set_len(end)?;
        }
        file.sync_data()?;
        *self.tail() = Some((name.to_owned(), end));
        Ok(())
    }

    fn run(&self, work: Work) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let done = tokio::task::spawn_blocking(work);
        Box::pin(async move {
            // The caller notices that the work was not finished.
            let _ = done.await;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The content of the file, and the number of zeros that follow it.
    fn read(disk: &Directory) -> (String, usize) {
        let whole = String::from_utf8(disk.read("log").unwrap().unwrap()).unwrap();
        let content = whole.trim_end_matches('\0');
        (content.to_owned(), whole.len() - content.len())
    }

    #[test]
    fn appends_overwrite_the_zeros_ahead() {
        let place = tempfile::tempdir().unwrap();
        let disk = Directory::new(place.path());
        disk.replace("log", b"a").unwrap();
        disk.append("log", 1, b"bb").unwrap();
        disk.append("log", 3, b"ccc").unwrap();
        assert_eq!(read(&disk), ("abbccc".to_owned(), AHEAD.len() - 3));
    }

    #[test]
    fn nothing_but_zeros_follows_an_append() {
        let place = tempfile::tempdir().unwrap();
        let disk = Directory::new(place.path());
        disk.replace("log", b"left over").unwrap();
        disk.append("log", 1, b"bbb").unwrap();
        assert_eq!(read(&disk).0, "lbbb");
        disk.append("log", 1, b"c").unwrap();
        assert_eq!(read(&disk).0, "lc");
        disk.replace("log", b"replaced").unwrap();
        disk.append("log", 2, b"d").unwrap();
        assert_eq!(read(&disk).0, "red");
    }
}
