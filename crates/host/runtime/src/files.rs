//! Files of containers, as tar archives. A process whose root directory is the container's reads and writes them.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, ExitStatus, Stdio};

use shim::FileStat;
use tokio::io::AsyncRead;
use tokio::process::{Child, Command};

use crate::container;
use crate::volumes::Use;

/// Why files cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    /// There is nothing at the path.
    #[error("there is no such file or directory")]
    NotFound,
    /// The path leads to something else than a directory.
    #[error("extraction point is not a directory")]
    NoDirectory,
    /// The host has refused something, or the archive is damaged.
    #[error("{0}")]
    Failed(String),
    /// The program that does it cannot be run.
    #[error("start the shim")]
    Start(#[from] io::Error),
}

/// The files of a container. They are unmounted with this value if the container does not run.
#[derive(Debug)]
pub struct Files {
    shim: PathBuf,
    root: PathBuf,
    /// The directory of the mount.
    mounted: Option<PathBuf>,
    /// Volumes, as the shim takes them.
    volumes: Vec<String>,
    /// Keeps their devices mounted.
    _uses: Vec<Use>,
}

impl Files {
    pub(crate) const fn at(shim: PathBuf, root: PathBuf) -> Self {
        Self {
            shim,
            root,
            mounted: None,
            volumes: Vec::new(),
            _uses: Vec::new(),
        }
    }

    pub(crate) fn mounted(
        shim: PathBuf,
        place: PathBuf,
        volumes: Vec<String>,
        uses: Vec<Use>,
    ) -> Self {
        Self {
            shim,
            root: place.join(container::ROOT),
            mounted: Some(place),
            volumes,
            _uses: uses,
        }
    }

    fn command(&self, verb: &str, path: &str) -> Command {
        let mut command = Command::new(&self.shim);
        command.arg(verb).arg(&self.root).arg(path);
        command.args(&self.volumes);
        command.stderr(Stdio::piped()).kill_on_drop(true);
        command
    }

    /// Bytes in all of them. This blocks.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        crate::size_bytes(&self.root)
    }

    /// What is at a path.
    ///
    /// # Errors
    /// When there is nothing.
    pub async fn stat(&self, path: &str) -> Result<FileStat, FilesError> {
        let output = self.command("stat", path).output().await?;
        check(output.status, &output.stderr)?;
        serde_json::from_slice(&output.stdout)
            .map_err(|error| FilesError::Failed(error.to_string()))
    }

    /// Starts to write an archive of a file or directory to the standard output of the returned process.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn pack(&self, path: &str) -> Result<Child, FilesError> {
        let mut command = self.command("pack", path);
        Ok(command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?)
    }

    /// Starts to write changed files as a layer of an image, without what is empty at one of the `hidden` paths. Unless
    /// `has_data`, files are empty.
    ///
    /// # Errors
    /// When that cannot be started.
    pub fn layer(
        &self,
        has_data: bool,
        hidden: impl IntoIterator<Item = String>,
    ) -> Result<LayerReader, FilesError> {
        let what = if has_data { "data" } else { "names" };
        let mut command = std::process::Command::new(&self.shim);
        command.arg("layer").arg(&self.root).arg(what).args(hidden);
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        let mut process = command.stderr(Stdio::piped()).spawn()?;
        let output = process.stdout.take();
        Ok(LayerReader { process, output })
    }

    /// Extracts an archive into a directory.
    ///
    /// # Errors
    /// When there is no such directory, or the archive cannot be extracted.
    pub async fn unpack(
        &self,
        path: &str,
        archive: impl AsyncRead + Unpin,
    ) -> Result<(), FilesError> {
        Self::feed(self.command("unpack", path), archive).await
    }

    /// [`Self::unpack`], with a `USER[:GROUP]` of the container as the owner of all new files.
    ///
    /// # Errors
    /// Also when there is no such user.
    pub async fn unpack_as(
        &self,
        path: &str,
        archive: impl AsyncRead + Unpin,
        user: &str,
    ) -> Result<(), FilesError> {
        let owner = container::owner(&self.root, user);
        let (user, group) = owner.map_err(|error| FilesError::Failed(model::chain(&error)))?;
        let mut command = self.command("unpack", path);
        command.env(shim::OWNER, format!("{user}:{group}"));
        Self::feed(command, archive).await
    }

    async fn feed(
        mut command: Command,
        mut archive: impl AsyncRead + Unpin,
    ) -> Result<(), FilesError> {
        let mut child = command.stdin(Stdio::piped()).spawn()?;
        if let Some(mut input) = child.stdin.take() {
            // A process that has ended early says why.
            let _ = tokio::io::copy(&mut archive, &mut input).await;
        }
        let output = child.wait_with_output().await?;
        check(output.status, &output.stderr)
    }
}

/// Reads a layer while it is written. An incomplete one ends with an error. Blocks.
#[derive(Debug)]
pub struct LayerReader {
    process: std::process::Child,
    output: Option<ChildStdout>,
}

impl Read for LayerReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(output) = &mut self.output else {
            return Ok(0);
        };
        let count = output.read(buffer)?;
        if count == 0 && !buffer.is_empty() {
            self.output = None;
            let mut reason = String::new();
            if let Some(errors) = &mut self.process.stderr {
                errors.read_to_string(&mut reason)?;
            }
            if !self.process.wait()?.success() {
                return Err(io::Error::other(reason.trim().to_owned()));
            }
        }
        Ok(count)
    }
}

impl Drop for LayerReader {
    fn drop(&mut self) {
        // It ends when nobody reads.
        self.output = None;
        let _ = self.process.wait();
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        if let Some(place) = &self.mounted {
            // What is left is found by the next copy, or by the next netd.
            let _ = remove(place);
        }
    }
}

/// Unmounts files, and removes the directory of the mount.
pub(crate) fn remove(place: &Path) -> io::Result<()> {
    mounts::detach(place)?;
    mounts::remove_tree(place)
}

fn check(status: ExitStatus, error: &[u8]) -> Result<(), FilesError> {
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    match code {
        Some(0) => Ok(()),
        Some(shim::NOT_FOUND) => Err(FilesError::NotFound),
        Some(shim::NO_DIRECTORY) => Err(FilesError::NoDirectory),
        _ => {
            let text = String::from_utf8_lossy(error);
            Err(FilesError::Failed(text.trim().to_owned()))
        }
    }
}
