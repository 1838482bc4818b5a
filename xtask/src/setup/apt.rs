//! Installs Debian packages. Never removes a package, and never starts or restarts a service.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::process::{command, find, output, say};

/// The scripts of packages ask this program before they start or stop a service.
const POLICY: &str = "/usr/sbin/policy-rc.d";

/// Refuses only within our own installation, so it is harmless if an interrupted run leaves it.
const REFUSAL: &str = r#"#!/bin/sh
# Temporary, written by netd's `cargo xtask`.
[ -z "$NETD_SETUP" ] || exit 101
[ ! -x "$0.before-netd" ] || exec "$0.before-netd" "$@"
"#;

/// Setting that keeps PostgreSQL's package from creating a database cluster, and its file.
const NO_CLUSTER: (&str, &str) = (
    "create_main_cluster = false\n",
    "/etc/postgresql-common/createcluster.d/netd-setup.conf",
);

/// Installs packages, and disables the services that come with them.
///
/// # Errors
/// Without apt, when the installation fails, or when it would remove a package.
pub(super) fn install(packages: &[&str]) -> Result<()> {
    update(&packages.join(", "))?;
    let before = units();
    let _policy = Policy::refuse(Path::new(POLICY))?;
    let options = ["--yes", "--no-install-recommends", "--no-remove"];
    let (setting, file) = (NO_CLUSTER.0, Path::new(NO_CLUSTER.1));
    if packages.contains(&"postgresql") {
        fs::create_dir_all(file.with_file_name(""))
            .and_then(|()| fs::write(file, setting))
            .with_context(|| format!("write {}", file.display()))?;
    }
    let installed = output(apt_get().arg("install").args(options).args(packages));
    drop(fs::remove_file(file));
    for (unit, state) in units() {
        if state == "enabled" && !before.is_empty() && !before.contains_key(&unit) {
            output(command("systemctl").args(["disable", &unit]))?;
        }
    }
    installed.map(drop)
}

/// Copies a program from the first of `packages` that has it into `directory`, without installing.
///
/// # Errors
/// Without apt, or when no package has the program.
pub(super) fn unpack(packages: &[&str], program: &str, directory: &Path) -> Result<()> {
    const SCRIPT: &str = r#"trap 'rm -f ./*.deb' EXIT
        apt-get -qq download "$1" && dpkg-deb --fsys-tarfile ./*.deb |
            tar --extract --transform 's|.*/||' "./$2""#;
    update(&format!("{program} into {}", directory.display()))?;
    fs::create_dir_all(directory).with_context(|| format!("create {}", directory.display()))?;
    let mut errors = Vec::new();
    for package in packages {
        let mut shell = command("sh");
        shell.current_dir(directory);
        match output(shell.args(["-c", SCRIPT, "sh", package, program])) {
            Ok(_) => return Ok(()),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    bail!("cannot unpack {program}: {}", errors.join("; "))
}

/// Announces an installation, and updates the package lists for it.
fn update(wanted: &str) -> Result<()> {
    if find("apt-get").is_none() {
        bail!("install {wanted} with this system's package manager (there is no apt-get here)");
    }
    say(&format!("setup: installing {wanted} (apt-get)"));
    if let Err(error) = output(apt_get().arg("update")) {
        say(&format!("setup: {error:#}; using the old package lists"));
    }
    Ok(())
}

fn apt_get() -> Command {
    let mut apt_get = command("apt-get");
    apt_get
        .args(["-qq", "-o", "DPkg::Lock::Timeout=120"])
        .env("DEBIAN_FRONTEND", "noninteractive")
        .env("NEEDRESTART_SUSPEND", "1")
        .env("NETD_SETUP", "1");
    apt_get
}

/// The states of systemd's services and sockets, by name; empty without systemd.
fn units() -> BTreeMap<String, String> {
    let list = ["list-unit-files", "--no-legend", "--type=service,socket"];
    let list = output(command("systemctl").args(list)).unwrap_or_default();
    let unit = |line: &str| {
        let mut words = line.split_whitespace().map(ToOwned::to_owned);
        words.next().zip(words.next())
    };
    list.lines().filter_map(unit).collect()
}

/// Keeps [`REFUSAL`] in place of the machine's policy, which returns when this is dropped.
struct Policy {
    path: PathBuf,
    saved: PathBuf,
}

impl Policy {
    fn refuse(path: &Path) -> Result<Self> {
        let saved = PathBuf::from(format!("{}.before-netd", path.display()));
        let is_ours = fs::read(path).is_ok_and(|it| it == REFUSAL.as_bytes());
        if path.symlink_metadata().is_ok() && !is_ours {
            fs::rename(path, &saved).with_context(|| format!("move {}", path.display()))?;
        }
        let policy = Self {
            path: path.to_owned(),
            saved,
        };
        fs::write(path, REFUSAL)
            .and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(0o755)))
            .with_context(|| format!("write {}", path.display()))?;
        Ok(policy)
    }
}

impl Drop for Policy {
    fn drop(&mut self) {
        if fs::rename(&self.saved, &self.path).is_err() {
            drop(fs::remove_file(&self.path));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_refuses_only_within_the_installation() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("policy-rc.d");
        let policy = Policy::refuse(&path).unwrap();
        let ask = |setup| command("sh").arg(&path).env("NETD_SETUP", setup).status();
        assert_eq!(ask("1").unwrap().code(), Some(101));
        assert_eq!(ask("").unwrap().code(), Some(0));
        drop(policy);
        assert!(!path.exists());
    }

    #[test]
    fn own_policy_of_the_machine_returns_even_after_an_interruption() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("policy-rc.d");
        fs::write(&path, "own").unwrap();
        std::mem::forget(Policy::refuse(&path).unwrap());
        drop(Policy::refuse(&path).unwrap());
        assert_eq!(fs::read_to_string(&path).unwrap(), "own");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
