//! Container images for tests.

use std::path::Path;

use anyhow::{Context, Result};

use crate::{binaries, command};

const SCRIPT: &str = include_str!("image.sh");

/// Writes an archive with an image, whose containers serve a page on port 8080.
///
/// # Errors
/// Without the package busybox-static.
pub fn write(name: &str, archive: &Path) -> Result<()> {
    let archive = archive.to_str().context("a path in UTF-8")?;
    command::run("sh", &["-c", SCRIPT, "image.sh", name, archive])?;
    Ok(())
}

/// Writes the same image with further files of 20 kB.
///
/// # Errors
/// As [`write`].
pub fn write_large(name: &str, archive: &Path, files: u32) -> Result<()> {
    let archive = archive.to_str().context("a path in UTF-8")?;
    let files = files.to_string();
    command::run("sh", &["-c", SCRIPT, "image.sh", name, archive, &files])?;
    Ok(())
}

/// Writes the same image with `netd-lab`, whose `serve` answers as tasks of tests do.
///
/// # Errors
/// As [`write`].
pub fn write_server(name: &str, archive: &Path) -> Result<()> {
    write_program(name, archive, &binaries::find("netd-lab")?)
}

/// Writes the same image with a program and its libraries.
///
/// # Errors
/// As [`write`].
pub fn write_program(name: &str, archive: &Path, program: &Path) -> Result<()> {
    write_with_volume(name, archive, program, "")
}

/// As [`write_program`], for an image that declares a directory as a volume.
///
/// # Errors
/// As [`write`].
pub fn write_with_volume(name: &str, archive: &Path, program: &Path, volume: &str) -> Result<()> {
    let archive = archive.to_str().context("a path in UTF-8")?;
    let (program, volume) = (
        format!("PROGRAM={}", program.display()),
        format!("VOLUME={volume}"),
    );
    let build = [
        &program, &volume, "sh", "-c", SCRIPT, "image.sh", name, archive,
    ];
    command::run("env", &build)?;
    Ok(())
}
