//! Files of a log in a directory of the host.

use std::collections::HashMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::fs::{AtFlags, CWD, Statx, StatxFlags, statx};

use crate::disk::{Disk, Lock, Work};

/// A directory that is created with its first file. Only its owner can read the files.
#[derive(Clone, Debug)]
pub struct Directory {
    path: PathBuf,
    /// The files in use, by name. They stay open: if another program replaces one, offsets do not fit its successor.
    files: Arc<Mutex<HashMap<String, OpenFile>>>,
}

#[derive(Clone, Debug)]
struct OpenFile {
    file: Arc<File>,
    /// End of the last append, if that has succeeded: only zeros follow there.
    end: Option<u64>,
}

/// Zeros that are written ahead when a file has to grow. Appends then overwrite allocated blocks, and their fsync writes no
/// metadata, which halves its time. fallocate(2) would leave extents to convert.
static AHEAD: [u8; 128 << 10] = [0; _];

impl Directory {
    #[must_use]
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            files: Arc::default(),
        }
    }

    fn files(&self) -> MutexGuard<'_, HashMap<String, OpenFile>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn keep(&self, name: &str, file: Arc<File>, end: Option<u64>) {
        self.files().insert(name.to_owned(), OpenFile { file, end });
    }

    /// The file that has been used under this name, if it still has the name.
    fn open(&self, name: &str) -> io::Result<OpenFile> {
        let known = self.files().get(name).cloned();
        let Some(known) = known else {
            let file = File::options()
                .read(true)
                .write(true)
                .open(self.path(name))?;
            let file = Arc::new(file);
            return Ok(OpenFile { file, end: None });
        };
        // Not fstat: once timestamps have been read, the next fsync writes the inode, too.
        let own = statx(&known.file, "", AtFlags::EMPTY_PATH, StatxFlags::INO)?;
        let named = statx(CWD, self.path(name), AtFlags::empty(), StatxFlags::INO)?;
        let identity = |it: Statx| (it.stx_dev_major, it.stx_dev_minor, it.stx_ino);
        if identity(own) != identity(named) {
            return Err(io::Error::other("another program has replaced it"));
        }
        Ok(known)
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
        fs::create_dir_all(&self.path)?;
        let directory = File::open(&self.path)?;
        let unfinished = self.path(&format!("{name}.new"));
        let mut options = File::options();
        options
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600);
        let mut file = options.open(&unfinished)?;
        let written = file.write_all(content).and_then(|()| file.sync_all());
        if let Err(error) = written {
            // The file may have taken the last room on the disk.
            let _ = fs::remove_file(&unfinished);
            return Err(error);
        }
        fs::rename(&unfinished, self.path(name))?;
        self.keep(name, Arc::new(file), None);
        // The new name is durable only with the directory.
        directory.sync_all()
    }

    fn read_part(&self, name: &str, part: Range<u64>) -> io::Result<Vec<u8>> {
        let length = usize::try_from(part.end - part.start);
        let mut content = vec![0; length.map_err(io::Error::other)?];
        self.open(name)?
            .file
            .read_exact_at(&mut content, part.start)?;
        Ok(content)
    }

    fn append(&self, name: &str, end: u64, content: &[u8]) -> io::Result<()> {
        let OpenFile { file, end: known } = self.open(name)?;
        let is_clean = known == Some(end);
        self.keep(name, file.clone(), None);
        let mut length = (&*file).seek(SeekFrom::End(0))?;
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
        self.keep(name, file, Some(end));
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
    fn file_that_another_program_has_replaced_is_left_alone() {
        let place = tempfile::tempdir().unwrap();
        let disk = Directory::new(place.path());
        disk.replace("log", b"own").unwrap();
        fs::rename(disk.path("log"), disk.path("log.old")).unwrap();
        disk.append("log", 3, b"more").unwrap_err();
        fs::write(disk.path("log"), "restored").unwrap();
        disk.append("log", 3, b"more").unwrap_err();
        disk.read_part("log", 0..3).unwrap_err();
        assert_eq!(read(&disk), ("restored".to_owned(), 0));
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
