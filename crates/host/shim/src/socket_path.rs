//! Paths of Unix sockets in directories of any length.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

/// Bytes in `sun_path`, without the terminating zero: `unix(7)`.
const MAX_BYTES: usize = 107;

/// A path that fits into a socket address. Other processes can use it, too, while this value lives.
#[derive(Debug)]
pub struct SocketPath {
    path: PathBuf,
    /// A long path is abbreviated through `/proc`, by this open directory.
    _directory: Option<File>,
}

impl SocketPath {
    /// The path of the socket `name` in `directory`.
    ///
    /// # Errors
    /// When the path is long, and the directory cannot be opened.
    pub fn new(directory: &Path, name: &str) -> io::Result<Self> {
        let (mut path, mut opened) = (directory.join(name), None);
        if path.as_os_str().len() > MAX_BYTES {
            let file = opened.insert(File::open(directory)?).as_raw_fd();
            path = format!("/proc/{}/fd/{file}/{name}", std::process::id()).into();
        }
        Ok(Self {
            path,
            _directory: opened,
        })
    }
}

impl AsRef<Path> for SocketPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}
