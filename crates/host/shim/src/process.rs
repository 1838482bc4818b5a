//! A task on the host's file system, as its supervisor sees it: a child that is the first process of the task's namespaces.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::SystemTime;

use anyhow::{Context, Result};
use nix::libc::SIGKILL;
use nix::sched::{CloneFlags, unshare};
use nix::unistd::dup2_stderr;
use shim::{Exit, Status};

use crate::again;
use crate::init::BEGUN;
use crate::supervisor::{Files, Workload};

/// The first process of a task's namespaces.
#[derive(Debug)]
pub(crate) struct Process {
    init: Child,
    /// Signals go there, reports on the task's end come from there.
    channel: UnixStream,
    report: Vec<u8>,
}

impl Process {
    pub(crate) fn start(directory: &Path, status: &mut Status) -> Result<(Self, Files)> {
        unshare(CloneFlags::CLONE_NEWPID).context("create a PID namespace")?;
        let (channel, other) = UnixStream::pair()?;
        let mut init = again("init", directory)
            .stdin(Stdio::from(OwnedFd::from(other)))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("start the first process")?;
        status.pid = i32::try_from(init.id()).ok();
        status.started = Some(SystemTime::now());
        let output = Files {
            stdout: init.stdout.take().map(OwnedFd::from),
            stderr: init.stderr.take().map(OwnedFd::from),
            stdin: None,
        };
        let process = Self {
            init,
            channel,
            report: Vec::new(),
        };
        Ok((process, output))
    }

    fn read(&mut self) -> bool {
        let mut buffer = [0; 4096];
        let count = self.channel.read(&mut buffer).unwrap_or(0);
        self.report.extend_from_slice(&buffer[..count]);
        count > 0
    }
}

impl Workload for Process {
    /// Returns when the command runs, or all is over.
    fn begin(&mut self) -> Result<()> {
        if self.read() && self.report.first() == Some(&BEGUN) {
            dup2_stderr(File::options().write(true).open("/dev/null")?)?;
        }
        Ok(())
    }

    fn events(&self) -> BorrowedFd<'_> {
        self.channel.as_fd()
    }

    fn is_running(&mut self) -> bool {
        self.read()
    }

    fn signal(&mut self, signal: u8) {
        // Either fails when the task has just ended.
        let _ = if i32::from(signal) == SIGKILL {
            self.init.kill()
        } else {
            self.channel.write_all(&[signal])
        };
    }

    fn end(&mut self) -> Result<Exit> {
        self.init.wait()?;
        // The first to report knows best. An init that was killed says nothing.
        let mut lines = self.report.split(|byte| *byte == b'\n');
        let first = lines.find(|line| !line.is_empty());
        let exit = first.and_then(|line| serde_json::from_slice(line).ok());
        Ok(exit.unwrap_or(Exit::Signal(SIGKILL)))
    }
}
