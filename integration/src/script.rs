//! Runs the scripts of `tests/clients`.

use anyhow::Result;

use crate::lab::Lab;
use crate::{binaries, command};

/// Runs a script in the directory of a lab, and returns its output.
///
/// # Errors
/// When it fails.
pub fn run(lab: &Lab, name: &str) -> Result<String> {
    let programs = binaries::find("netd")?.with_file_name("");
    let tools = programs.join("clients").join(name);
    std::fs::create_dir_all(&tools)?;
    let words = [
        format!("--chdir={}", lab.file("").display()),
        format!("TOOLS={}", tools.display()),
        format!("PROGRAMS={}", programs.display()),
        format!("LAB={}", lab.name()),
        format!("NODE={}", lab.underlay().node(0)[0]),
        "bash".to_owned(),
        format!("{}/tests/clients/{name}.sh", env!("CARGO_MANIFEST_DIR")),
    ];
    command::run("env", &words)
}
