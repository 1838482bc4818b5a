//! Runs the scripts in `tests`.

use anyhow::Result;

use crate::lab::Lab;
use crate::{binaries, clients, command};

/// Runs a script of `tests/clients` in the directory of a lab, and returns its output.
///
/// # Errors
/// When it fails.
pub fn run(lab: &Lab, name: &str) -> Result<String> {
    run_from(lab, "clients", name)
}

/// As [`run`], for a script of another `directory` in `tests`.
///
/// # Errors
/// When it fails.
pub fn run_from(lab: &Lab, directory: &str, name: &str) -> Result<String> {
    let programs = binaries::find("netd")?.with_file_name("");
    let words = [
        format!("--chdir={}", lab.file("").display()),
        format!("CLIENTS={}", clients::directory().display()),
        format!("PROGRAMS={}", programs.display()),
        format!("LAB={}", lab.name()),
        format!("NODE={}", lab.underlay().node(0)[0]),
        "bash".to_owned(),
        format!("{}/tests/{directory}/{name}.sh", env!("CARGO_MANIFEST_DIR")),
    ];
    command::run("env", &words)
}
