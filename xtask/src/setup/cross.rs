//! The compiler and linker of packages: zig has the headers and symbols of each glibc for each architecture.

use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result};

use super::apt;
use crate::process::{cargo, command, output, say};
use crate::workspace::Workspace;

/// Their makers publish both on PyPI.
const TOOLS: &str = "cargo-zigbuild==0.24.1 ziglang==0.14.1";

/// Installs the tools into the checkout if they are missing; returns `cargo zigbuild`.
///
/// # Errors
/// When one of them, or Rust's library for the target, cannot be installed.
pub(crate) fn zigbuild(workspace: &Workspace, target: &str) -> Result<Command> {
    let directory = workspace.target().join("zig");
    let (programs, installed) = (directory.join("bin"), directory.join("installed"));
    if !fs::read_to_string(&installed).is_ok_and(|it| it == TOOLS) {
        if output(command("python3").args(["-c", "import ensurepip"])).is_err() {
            apt::install(&["python3-venv"])?;
        }
        say(&format!("setup: installing {TOOLS} (pip)"));
        output(
            command("python3")
                .args(["-m", "venv", "--clear"])
                .arg(&directory),
        )?;
        output(
            Command::new(programs.join("pip"))
                .arg("install")
                .args(TOOLS.split(' ')),
        )?;
        fs::write(&installed, TOOLS).context("note the installed tools")?;
    }
    output(command("rustup").args(["target", "add", target]))?;
    let path = env::var_os("PATH").unwrap_or_default();
    let mut build = cargo(workspace.root());
    build.arg("zigbuild").env(
        "PATH",
        env::join_paths([programs].into_iter().chain(env::split_paths(&path)))?,
    );
    Ok(build)
}
