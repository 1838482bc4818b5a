//! Builds the daemons of earlier releases, from which tests upgrade a cluster.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use toml::{Table, Value};

use super::Request;
use crate::binaries::{Profile, TEST_FEATURES};
use crate::object;
use crate::process::{cargo, command, output, run, run_cargo, say};
use crate::setup::Toolchain;
use crate::workspace::Workspace;

/// The commits of the releases.
const RELEASES: [&str; 3] = ["616c3d2", "e471fd4", "704444d5"];
/// The directory with `COMMIT/target/debug` of each release, for the tests.
pub(super) const VARIABLE: &str = "NETD_TEST_EARLIER";
/// The name of a test that uses a release, without the commit.
const TEST: &str = "upgrade::releases::rolling_upgrade_from_";
const PROGRAMS: [&str; 2] = ["netd", "netd-shim"];

/// Builds the releases that this run needs; returns their directory if there are any. Building
/// takes minutes, so the whole suite goes without unless it is to be long.
///
/// # Errors
/// When they cannot be built.
pub(super) fn ensure(
    workspace: &Workspace,
    toolchain: &Toolchain,
    request: &Request,
) -> Result<Option<PathBuf>> {
    let directory = workspace.target().join("earlier");
    let is_needed = |commit: &&str| match &request.filter {
        Some(filter) if format!("{TEST}{commit}").contains(filter) => true,
        Some(filter) => request.long && [super::INTEGRATION, super::NODES].contains(&&**filter),
        None => request.long,
    };
    let needed: Vec<_> = RELEASES.into_iter().filter(is_needed).collect();
    for commit in &needed {
        let release = Workspace::at(directory.join(commit));
        let programs = Profile::Dev.directory(&release);
        if PROGRAMS.iter().all(|it| programs.join(it).is_file()) {
            continue;
        }
        if extract(workspace, commit, release.root())? {
            say(&format!("build: the release {commit}"));
            build(workspace, toolchain, &release)?;
        } else {
            say(&format!("this clone lacks the release {commit}"));
        }
    }
    Ok((!needed.is_empty()).then_some(directory))
}

/// Writes the sources of a commit; false if the clone lacks it.
fn extract(workspace: &Workspace, commit: &str, directory: &Path) -> Result<bool> {
    fs::create_dir_all(directory).with_context(|| format!("create {}", directory.display()))?;
    let packed = directory.with_extension("tar");
    let mut git = command("git");
    git.current_dir(workspace.root());
    if output(git.args(["archive", commit, "--output"]).arg(&packed)).is_err() {
        return Ok(false);
    }
    run(command("tar")
        .arg("-xf")
        .arg(&packed)
        .current_dir(directory))?;
    fs::remove_file(&packed).context("remove the archive")?;
    Ok(true)
}

/// Builds with today's profile and among today's intermediate files, so that cargo reuses the
/// dependencies that have not changed.
fn build(workspace: &Workspace, toolchain: &Toolchain, release: &Workspace) -> Result<()> {
    let path = Path::new("Cargo.toml");
    let read = |tree: &Workspace| -> Result<Table> {
        let text = tree.text(path)?.unwrap_or_default();
        text.parse().context("parse a root manifest")
    };
    let (today, mut earlier) = (read(workspace)?, read(release)?);
    earlier.insert("profile".to_owned(), profiles(&today).into());
    fs::write(release.root().join(path), earlier.to_string()).context("write a root manifest")?;
    object::ensure(release, toolchain)?;
    let mut build = cargo(release.root());
    build.args(["build", "--locked", "--workspace", "--exclude", "xtask"]);
    build.args(PROGRAMS.iter().flat_map(|program| ["--bin", program]));
    let lab = release.text(Path::new("integration/Cargo.toml"))?;
    if lab.is_some_and(|it| it.contains("like-tests")) {
        build.args(["--features", TEST_FEATURES]);
    }
    // Cargo tells the crates of two checkouts apart by their versions only.
    if version(&today) != version(&earlier) {
        build.env("CARGO_BUILD_BUILD_DIR", workspace.target());
    }
    run_cargo(&mut build).map(drop)
}

/// The development profile of a manifest.
fn profiles(manifest: &Table) -> Table {
    let dev = manifest.get("profile").and_then(|it| it.get("dev"));
    Table::from_iter(dev.map(|dev| ("dev".to_owned(), dev.clone())))
}

fn version(manifest: &Table) -> Option<&Value> {
    manifest.get("workspace")?.get("package")?.get("version")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dependencies_stay_optimised() {
        let manifest = "[profile]\nrelease.lto = true\ndev.debug = false\n\
            dev.package.ring.opt-level = 2\ntest.package.netd-raft.opt-level = 1";
        let expected = "dev = { debug = false, package.ring.opt-level = 2 }";
        assert_eq!(
            profiles(&manifest.parse().unwrap()),
            expected.parse().unwrap()
        );
    }
}
