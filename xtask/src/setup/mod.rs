//! Sets up a machine: installs what a command needs and lacks, and keeps what exists. All
//! functions print nothing if nothing is missing, and fail if something cannot be installed.
//!
//! In parts, since building needs less than running: `toolchain` for building the eBPF programs,
//! `host` for running nodes in network namespaces, and `web` for checking the web UI.

mod apt;
mod cross;
mod host;
mod toolchain;
mod web;

use anyhow::Result;

use crate::process::say;
use crate::workspace::Workspace;

pub(crate) use cross::zigbuild;
pub(crate) use toolchain::{Toolchain, ensure_nextest as nextest};
pub(crate) use web::{browser, npm};

/// Sets up labs and the demo.
pub(crate) fn lab() -> Result<Toolchain> {
    host::ensure(host::LAB)?;
    Toolchain::ensure()
}

/// Sets up the programs of the demo's stack.
pub(crate) fn shop() -> Result<()> {
    host::ensure(host::SHOP)
}

/// Sets up the programs that tests start.
pub(crate) fn tests(workspace: &Workspace) -> Result<Toolchain> {
    host::ensure(&[host::LAB, host::SHOP, host::TESTS].concat())?;
    docker_client(workspace)?;
    if let Err(error) = browser(workspace) {
        say(&format!("setup: {error:#}; tests in a browser are skipped"));
    }
    Toolchain::ensure()
}

/// Sets up the peers of the benchmarks that `arguments` select.
pub(crate) fn peers(workspace: &Workspace, arguments: &[String]) -> Result<()> {
    let tools = host::peers(arguments);
    host::ensure(&[host::LAB, &tools].concat())?;
    if host::has_dockerd(&tools) || arguments.iter().any(|name| name == "commands") {
        docker_client(workspace)?;
    }
    if tools.contains(&host::CHROMIUM) {
        npm(workspace)?;
    }
    Ok(())
}

/// Sets up Docker's client alone.
pub(crate) fn docker_client(workspace: &Workspace) -> Result<()> {
    host::ensure_docker_client(workspace)
}

/// Sets up emulated machines.
pub(crate) fn virtual_machine() -> Result<()> {
    host::ensure(host::MACHINE)
}
