//! The process that keeps what tests share: labs and verified eBPF programs (`integration/src/lab/pool.rs`).

use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Stdio};

use anyhow::{Context, Result, ensure};

use crate::binaries::Profile;
use crate::process::command;
use crate::workspace::Workspace;

/// Names the pool to the tests.
pub(super) const VARIABLE: &str = "NETD_TEST_POOL";

/// A running `netd-lab pool` or `netd-recycler`. It cleans up when this process ends, for whatever reason.
pub(super) struct Pool {
    process: Child,
    pub(super) name: String,
}

impl Pool {
    /// `has_labs` is false for the core alone, whose build has no `netd-lab`.
    pub(super) fn start(workspace: &Workspace, has_labs: bool) -> Result<Self> {
        let program = if has_labs {
            "netd-lab"
        } else {
            "netd-recycler"
        };
        let program = Profile::Dev.directory(workspace).join(program);
        let mut process = command(&program.display().to_string())
            .args(has_labs.then_some("pool"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Out of the reach of Ctrl-C.
            .process_group(0)
            .spawn()
            .context("start the pool of labs")?;
        let output = process.stdout.take().context("the process has a pipe")?;
        let name = BufReader::new(output).lines().next();
        let name = name.context("the pool of labs has not started")??;
        Ok(Self { process, name })
    }

    /// Removes the pool.
    ///
    /// # Errors
    /// When netd has left something behind in a shared lab.
    pub(super) fn finish(mut self) -> Result<()> {
        let status = self.process.wait().context("wait for the pool of labs")?;
        ensure!(status.success(), "the pool of labs ended with {status}");
        Ok(())
    }
}
