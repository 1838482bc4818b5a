//! The programs that `integration/clients.sh` unpacks for tests and benchmarks.

use anyhow::Result;

use crate::process::{command, run};
use crate::workspace::Workspace;

/// Those of the labs outside the default run.
pub(super) const ALL_LABS: &[&str] = &[
    "ansible",
    "consul",
    "docker-20",
    "docker-buildx",
    "docker-compose",
    "docker-py",
    "dockerd-26",
    "dockerode",
    "nomad",
    "pebble",
    "prometheus",
    "prometheus-debian",
    "sshd",
    "traefik",
    "ufw",
    "weed",
];

/// Those that only tests in a module `long` need.
pub(super) const LONG_LABS: &[&str] = &["firewalld"];

/// Those of the benchmarks, by the beginning of the benchmark's name.
pub(super) const PEERS: &[(&str, &[&str])] = &[
    ("catalog", &["consul"]),
    ("migrate", &["sshd"]),
    ("proxy", &["caddy", "traefik"]),
];

/// Unpacks the missing ones of `names` into `target/clients`.
///
/// # Errors
/// When the script cannot run. A program that cannot be unpacked is only reported, and its tests are skipped.
pub(super) fn ensure(workspace: &Workspace, names: &[&str]) -> Result<()> {
    run(command("bash")
        .arg(workspace.root().join("integration/clients.sh"))
        .arg(workspace.clients())
        .args(names))
}
