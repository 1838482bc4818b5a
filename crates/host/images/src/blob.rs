//! Content on its way into the store.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::digest::{Digest, Hasher};
use crate::error::Error;
use crate::space::SpaceGuard;

const STEP: usize = 1 << 20;

/// A blob that is being written. Dropped before [`finish`](Self::finish), it leaves its content for the next attempt if its
/// digest was announced, and nothing otherwise.
#[derive(Debug)]
pub struct BlobWriter {
    file: File,
    path: PathBuf,
    blobs: PathBuf,
    hasher: Hasher,
    size: u64,
    limit: u64,
    space: SpaceGuard,
    expected: Option<Digest>,
}

impl BlobWriter {
    /// Opens the file `partial`, whose content is the beginning of the blob if its digest is known.
    pub(crate) fn open(
        partial: &Path,
        blobs: &Path,
        (expected, limit): (Option<Digest>, u64),
    ) -> Result<Self, Error> {
        let mut options = File::options();
        options.read(true).write(true).create(true);
        options.truncate(expected.is_none());
        let file = options.open(partial).map_err(Error::file(partial))?;
        let mut writer = Self {
            file,
            path: partial.to_owned(),
            blobs: blobs.to_owned(),
            hasher: Hasher::new(),
            size: 0,
            limit,
            space: SpaceGuard::default(),
            expected,
        };
        let mut buffer = vec![0; STEP];
        loop {
            let count = writer
                .file
                .read(&mut buffer)
                .map_err(Error::file(partial))?;
            writer.hasher.update(&buffer[..count]);
            writer.size += count as u64;
            if count == 0 {
                break;
            }
        }
        if writer.size > limit {
            writer.restart()?;
        }
        Ok(writer)
    }

    /// The number of bytes that are there.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Drops what is there: the source starts from the beginning.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn restart(&mut self) -> Result<(), Error> {
        self.file.set_len(0).map_err(Error::file(&self.path))?;
        self.hasher = Hasher::new();
        self.size = 0;
        Ok(())
    }

    /// Appends a part.
    ///
    /// # Errors
    /// When the file cannot be written, or the blob is larger than announced.
    pub fn write(&mut self, part: &[u8]) -> Result<(), Error> {
        if self.size + part.len() as u64 > self.limit {
            self.restart()?;
            let expected = self.expected.as_ref();
            return Err(Error::TooLarge {
                what: expected.map_or_else(|| "a file".to_owned(), ToString::to_string),
                limit: self.limit,
            });
        }
        let written = self.file.write_all_at(part, self.size);
        let written = written.and_then(|()| self.space.charge(part.len() as u64, &self.file));
        if let Err(error) = written {
            // The part that is there would keep the disk full.
            self.restart()?;
            return Err(Error::file(&self.path)(error));
        }
        self.hasher.update(part);
        self.size += part.len() as u64;
        Ok(())
    }

    /// Adds the blob to the store, and returns its digest. It survives a power failure after [`Store::sync`](crate::Store).
    ///
    /// # Errors
    /// When the content is not what was announced: it is removed then.
    pub fn finish(self) -> Result<Digest, Error> {
        let actual = self.hasher.clone().finish();
        if let Some(expected) = &self.expected
            && *expected != actual
        {
            fs::remove_file(&self.path).map_err(Error::file(&self.path))?;
            return Err(Error::WrongDigest {
                expected: expected.clone(),
                actual,
            });
        }
        let place = self.blobs.join(actual.hex());
        fs::rename(&self.path, &place).map_err(Error::file(&place))?;
        Ok(actual)
    }
}

impl Write for BlobWriter {
    fn write(&mut self, part: &[u8]) -> std::io::Result<usize> {
        Self::write(self, part).map_err(std::io::Error::other)?;
        Ok(part.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Drop for BlobWriter {
    fn drop(&mut self) {
        if self.expected.is_none() {
            // It is gone if the blob was finished.
            let _ = fs::remove_file(&self.path);
        }
    }
}
