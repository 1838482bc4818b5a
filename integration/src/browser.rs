//! Runs the scripts in `crates/api/ui/web/tools`, which drive Chromium against a lab.

use std::path::Path;

use anyhow::Result;

use crate::lab::Lab;
use crate::{binaries, command};

const WEB: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/api/ui/web");

/// Whether `cargo xtask setup` has installed Chromium and the library that drives it.
#[must_use]
pub fn is_installed() -> bool {
    Path::new(WEB).join("node_modules/playwright-core").exists()
        && command::run("chromium", &["--version"]).is_ok()
}

/// Runs a script in the namespace of the lab's client, which reaches nothing but the lab. Returns its output.
///
/// # Errors
/// When the script fails.
pub fn run(lab: &Lab, script: &str, arguments: &[&str]) -> Result<String> {
    let programs = binaries::find("netctl")?.with_file_name("");
    let namespace = crate::netns::path(&lab.namespace("client"));
    // Unlike `ip netns exec`, nsenter keeps the mounts, which a node that a script starts needs.
    let words = [
        format!("LAB={}", lab.name()),
        format!("LAB_DIRECTORY={}", lab.file("").display()),
        format!("PROGRAMS={}", programs.display()),
        "nsenter".to_owned(),
        format!("--net={}", namespace.display()),
        "node".to_owned(),
        format!("{WEB}/tools/{script}"),
    ];
    let words = words.iter().map(String::as_str);
    command::run(
        "env",
        &Vec::from_iter(words.chain(arguments.iter().copied())),
    )
}
