//! The tools that check and test the web UI. A build needs none of them.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};

use super::{apt, host};
use crate::process::{command, find, output, say};
use crate::workspace::Workspace;

/// Installs the locked packages if they are missing; returns npm for their directory.
///
/// # Errors
/// When npm or a package cannot be installed.
pub(crate) fn npm(workspace: &Workspace) -> Result<Command> {
    if find("npm").is_none() {
        apt::install(&["npm"])?;
    }
    let web = workspace.web();
    let npm = || {
        let mut npm = command("npm");
        npm.current_dir(&web);
        npm
    };
    let lock = fs::read(web.join("package-lock.json")).context("read package-lock.json")?;
    let installed = web.join("node_modules/.installed");
    if !fs::read(&installed).is_ok_and(|it| it == lock) {
        say("setup: installing the tools of the web UI (npm ci)");
        output(npm().arg("ci"))?;
        fs::write(&installed, lock).with_context(|| format!("write {}", installed.display()))?;
    }
    Ok(npm())
}

/// Installs Chromium and the library that drives it.
///
/// # Errors
/// When one of them cannot be installed. Ubuntu has Chromium only as a snap.
pub(crate) fn browser(workspace: &Workspace) -> Result<()> {
    host::ensure(&[host::CHROMIUM])?;
    npm(workspace).map(drop)
}
