//! The janitor process, which removes a lab when its owner dies of any cause: a panic, Ctrl-C,
//! SIGKILL. It detects this by the end of a pipe that only the owner holds open.

use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use dataplane::recycling::Recycler;

use super::{down, record};
use crate::binaries;

/// Written by the owner to keep the lab.
const DISMISSED: &[u8] = b"k";

/// The owner's handle of the janitor process.
#[derive(Debug)]
pub(super) struct Janitor {
    child: Child,
}

impl Janitor {
    pub(super) fn start(lab: &str) -> Result<Self> {
        Self::holding(lab, Stdio::null())
    }

    /// Starts a janitor that keeps `file` open, and so its lock held, until the lab is removed.
    pub(super) fn holding(lab: &str, file: Stdio) -> Result<Self> {
        // A new session, so that Ctrl-C does not reach it.
        let child = Command::new("setsid")
            .arg(binaries::find("netd-lab")?)
            .args(["janitor", "--name", lab])
            .stdin(Stdio::piped())
            .stdout(file)
            // After an interrupt the pool is being removed, too.
            .env_remove(Recycler::VARIABLE)
            .spawn()
            .context("start the lab's janitor")?;
        Ok(Self { child })
    }

    /// Tells the process to keep the lab.
    pub(super) fn dismiss(mut self) -> Result<()> {
        let stdin = self
            .child
            .stdin
            .as_mut()
            .context("the janitor has a pipe")?;
        stdin
            .write_all(DISMISSED)
            .context("dismiss the lab's janitor")
    }
}

impl Drop for Janitor {
    fn drop(&mut self) {
        // Closes the pipe; the process then removes the lab if it still exists.
        drop(self.child.stdin.take());
        let _ = self.child.wait();
    }
}

/// Main function of the janitor process: waits for the owner's end and removes the lab.
///
/// # Errors
/// When the lab cannot be removed.
pub fn watch_owner(lab: &str) -> Result<()> {
    let mut word = Vec::new();
    std::io::stdin()
        .read_to_end(&mut word)
        .context("wait for the owner of the lab")?;
    if word == DISMISSED || !record::directory(lab).exists() {
        return Ok(());
    }
    down(lab)
}
