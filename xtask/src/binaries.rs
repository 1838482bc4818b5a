//! Builds and runs the programs of the workspace: daemon, command line, test labs.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result};

use crate::object;
use crate::process::{cargo, command, run_cargo};
use crate::setup::{self, Toolchain};
use crate::workspace::Workspace;

/// Directory of the daemon and the command line, for tests and labs.
pub(crate) const DIRECTORY_VARIABLE: &str = "NETD_BIN_DIR";

/// Additional features of dependencies that the tests need; other features would recompile most of
/// the workspace.
pub(crate) const TEST_FEATURES: &str = "netd-integration/like-tests";

/// Cargo's arguments for the programs of a lab. The whole workspace decides the features of dependencies, so that
/// they are the same for every selection of programs.
pub(crate) const PROGRAMS: &[&str] = &[
    "--workspace",
    "--bin=netd",
    "--bin=netd-shim",
    "--bin=netd-proxy",
    "--bin=netctl",
    "--bin=netd-lab",
];

/// Build profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// Fast to build; for tests, labs and the demo.
    Dev,
    /// Fast to run; for benchmarks and installation.
    Release,
}

impl Profile {
    /// Cargo's output directory for this profile.
    pub(crate) fn directory(self, workspace: &Workspace) -> PathBuf {
        workspace.target().join(match self {
            Self::Dev => "debug",
            Self::Release => "release",
        })
    }
}

/// Builds the eBPF programs, then the user space programs; the benchmarks only with optimisation.
///
/// # Errors
/// When the compilation fails.
pub(crate) fn build(workspace: &Workspace, toolchain: &Toolchain, profile: Profile) -> Result<()> {
    object::ensure(workspace, toolchain)?;
    let mut build = cargo(workspace.root());
    build.arg("build").args(PROGRAMS);
    build.args(match profile {
        Profile::Dev => ["--features", TEST_FEATURES].as_slice(),
        Profile::Release => &["--release", "--bin=netd-bench"],
    });
    run_cargo(&mut build)?;
    Ok(())
}

/// Sets up and builds what is missing, then replaces this process by the lab program.
///
/// # Errors
/// When setup, build or the start of the program fails; otherwise this function does not return.
pub(crate) fn exec_lab(
    workspace: &Workspace,
    profile: Profile,
    arguments: &[String],
) -> Result<()> {
    let toolchain = setup::lab()?;
    build(workspace, &toolchain, profile)?;
    let directory = profile.directory(workspace);
    let program = directory.join("netd-lab");
    let name = program.display().to_string();
    let error = command(&name)
        .args(arguments)
        .env(DIRECTORY_VARIABLE, directory)
        .stdin(Stdio::inherit())
        .exec();
    Err(error).with_context(|| format!("start {name}"))
}
