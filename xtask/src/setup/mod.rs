//! Sets up a machine: installs what a command needs and lacks, and keeps what exists. All
//! functions print nothing if nothing is missing, and fail if something cannot be installed.
//!
//! In parts, since building needs less than running: `toolchain` for building the eBPF programs,
//! `host` for running nodes in network namespaces, `clients` for programs that are only unpacked, and `web` for checking the web UI.

mod apt;
mod clients;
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
    host::ensure(&[host::CORE, host::LAB].concat())?;
    Toolchain::ensure()
}

/// Sets up the programs of the demo's stack.
pub(crate) fn shop() -> Result<()> {
    host::ensure(host::SHOP)
}

/// Sets up the tests of the core alone.
pub(crate) fn core() -> Result<Toolchain> {
    host::ensure(host::CORE)?;
    Toolchain::ensure()
}

/// Sets up the programs that the default run of the tests starts.
pub(crate) fn tests(workspace: &Workspace) -> Result<Toolchain> {
    host::ensure(&[host::CORE, host::LAB, host::TESTS].concat())?;
    docker_client(workspace)?;
    if let Err(error) = browser(workspace) {
        say(&format!("setup: {error:#}; tests in a browser are skipped"));
    }
    Toolchain::ensure()
}

/// Sets up the further programs that the labs outside the default run start.
pub(crate) fn all_labs(workspace: &Workspace, has_long_tests: bool) -> Result<()> {
    host::ensure(&[host::SHOP, host::ALL_LABS].concat())?;
    let long = if has_long_tests {
        clients::LONG_LABS
    } else {
        &[]
    };
    clients::ensure(workspace, &[clients::ALL_LABS, long].concat())
}

/// Sets up the peers of the benchmarks that `arguments` select.
pub(crate) fn peers(workspace: &Workspace, arguments: &[String]) -> Result<()> {
    let tools = host::peers(arguments);
    host::ensure(&[host::CORE, host::LAB, &tools].concat())?;
    if host::has_dockerd(&tools) || arguments.iter().any(|name| name == "commands") {
        docker_client(workspace)?;
    }
    clients::ensure(workspace, &host::of_benchmarks(clients::PEERS, arguments))?;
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
