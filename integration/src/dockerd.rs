//! Docker's daemon in a network namespace of its own.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::lab::Lab;
use crate::process::Process;
use crate::{command, wait};

const PATIENCE: Duration = Duration::from_secs(60);

/// A daemon with containers of its own.
#[derive(Debug)]
pub struct Dockerd {
    daemon: Process,
    directory: PathBuf,
    namespace: String,
}

impl Dockerd {
    /// Starts it in a namespace beside those of the lab.
    ///
    /// # Errors
    /// When it does not answer in time.
    pub fn start(lab: &Lab) -> Result<Self> {
        let directory = lab.file("dockerd");
        fs::create_dir_all(&directory)?;
        let namespace = format!("{}-docker", lab.name());
        command::run("ip", &["netns", "add", &namespace])?;
        command::run("ip", &["-n", &namespace, "link", "set", "lo", "up"])?;
        let place = |name: &str| directory.join(name).display().to_string();
        let options = [
            format!("--data-root={}", place("data")),
            format!("--exec-root={}", place("exec")),
            format!("--pidfile={}", place("pid")),
            format!("--host=unix://{}", place("sock")),
        ];
        let log = directory.join("log");
        let (program, marker) = (Path::new("dockerd"), place("data"));
        let daemon = Process::spawn_inside(&namespace, program, &options, &log, &marker)?;
        let docker = Self {
            daemon,
            directory,
            namespace,
        };
        wait::until(PATIENCE, "dockerd answers", || {
            docker.run(&["version"]).is_ok()
        })?;
        Ok(docker)
    }

    /// Where it answers.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.directory.join("sock")
    }

    /// Loads an image.
    ///
    /// # Errors
    /// When it refuses.
    pub fn load(&self, archive: &Path) -> Result<()> {
        let archive = archive.to_str().context("a path in UTF-8")?;
        self.run(&["load", "--input", archive])
    }

    /// Runs a command of Docker's client.
    ///
    /// # Errors
    /// When it fails.
    pub fn run(&self, args: &[&str]) -> Result<()> {
        let host = format!("unix://{}", self.socket().display());
        let args = [&["--host", &host], args].concat();
        command::run("docker", &args).map(drop)
    }

    /// Ends it.
    ///
    /// # Errors
    /// When it does not end.
    pub fn stop(self) -> Result<()> {
        ensure!(self.daemon.terminate(PATIENCE), "dockerd does not end");
        fs::remove_dir_all(&self.directory).context("remove the files of dockerd")
    }
}

impl Drop for Dockerd {
    /// Leaves nothing, also after a failure.
    fn drop(&mut self) {
        let _ = self.daemon.terminate(PATIENCE);
        let _ = command::run("ip", &["netns", "del", &self.namespace]);
    }
}
