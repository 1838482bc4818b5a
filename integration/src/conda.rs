//! Programs for tests that Debian lacks or has in old releases, from conda-forge.

use std::fs::{self, File};
use std::path::PathBuf;

use anyhow::Result;

use crate::{binaries, command};

/// Finds Docker Compose 2 or later, and installs it if micromamba is there. `None` where neither is.
///
/// # Errors
/// When the installation fails.
pub fn compose() -> Result<Option<PathBuf>> {
    let is_new = |name: &str| {
        let version = command::run(name, &["version", "--short"]).unwrap_or_default();
        let major = version.trim_start_matches('v').split('.').next();
        major.is_some_and(|it| it.parse().is_ok_and(|it: u32| it >= 2))
    };
    find("docker-compose", "docker-compose=5.1.4", is_new)
}

/// Finds Traefik 3, or installs it as [`compose`] does.
///
/// # Errors
/// When the installation fails.
pub fn traefik() -> Result<Option<PathBuf>> {
    let is_new = |name: &str| {
        let version = command::run(name, &["version"]).unwrap_or_default();
        version.contains("3.")
    };
    find("traefik", "traefik=3.7.1", is_new)
}

/// Finds Caddy 2, or installs it as [`compose`] does.
///
/// # Errors
/// When the installation fails.
pub fn caddy() -> Result<Option<PathBuf>> {
    find("caddy", "caddy=2.11.2", has_version)
}

/// Finds buildx, or installs it as [`compose`] does.
///
/// # Errors
/// When the installation fails.
pub fn buildx() -> Result<Option<PathBuf>> {
    find("docker-buildx", "docker-buildx=0.34.1", has_version)
}

/// Finds Consul, or installs it as [`compose`] does.
///
/// # Errors
/// When the installation fails.
pub fn consul() -> Result<Option<PathBuf>> {
    find("consul", "consul=1.7.3", has_version)
}

/// Finds Nomad, which contains consul-template, or installs it as [`compose`] does.
///
/// # Errors
/// When the installation fails.
pub fn nomad() -> Result<Option<PathBuf>> {
    find("nomad", "nomad=1.11.3", has_version)
}

/// Finds a Prometheus that can read Consul, which Debian's cannot, or installs it as [`compose`] does.
///
/// # Errors
/// When the installation fails.
pub fn prometheus() -> Result<Option<PathBuf>> {
    let is_conda = |name: &str| name.contains('/') && command::run(name, &["--version"]).is_ok();
    find("prometheus", "prometheus=2.34.0", is_conda)
}

/// Finds SeaweedFS, a server of S3, or installs it as [`compose`] does.
///
/// # Errors
/// When the installation fails.
pub fn seaweedfs() -> Result<Option<PathBuf>> {
    find("weed", "seaweedfs=4.18", |it| {
        it.contains('/') && has_version(it)
    })
}

fn has_version(program: &str) -> bool {
    command::run(program, &["version"]).is_ok()
}

fn find(program: &str, package: &str, is_usable: impl Fn(&str) -> bool) -> Result<Option<PathBuf>> {
    let all = binaries::find("netd")?.with_file_name("conda");
    // Tests in other threads and processes must not install the same program, or run half of it.
    fs::create_dir_all(&all)?;
    let lock = File::create(all.join(format!("{program}.lock")))?;
    lock.lock()?;
    let place = all.join(program);
    let own = place.join("bin").join(program);
    for found in [own.clone(), program.into()] {
        if is_usable(&found.display().to_string()) {
            return Ok(Some(found));
        }
    }
    if command::run("micromamba", &["--version"]).is_err() {
        return Ok(None);
    }
    let place = place.display().to_string();
    let install = [
        "create",
        "-y",
        "-q",
        "-p",
        &place,
        "-c",
        "conda-forge",
        package,
    ];
    command::run("micromamba", &install)?;
    Ok(Some(own))
}
