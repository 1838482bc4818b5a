//! Builds the programs of the release before: a test upgrades a cluster from them, and benchmarks have them as a peer.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use toml::{Table, Value};

use super::{Request, Tier};
use crate::binaries::{self, Profile, TEST_FEATURES};
use crate::object;
use crate::process::{cargo, command, output, run, run_cargo, say};
use crate::setup::Toolchain;
use crate::workspace::Workspace;

/// The commit of the release before.
const RELEASE: &str = "04d2cbe4";
/// The directory with `COMMIT/target/debug` of that release, for the test.
pub(super) const VARIABLE: &str = "NETD_TEST_EARLIER";
/// The name of the test that uses it, without the commit.
const TEST: &str = "upgrade::releases::rolling_upgrade_from_";
const PROGRAMS: [&str; 3] = ["netd", "netd-shim", "netctl"];

/// Builds the release if this run needs it, and returns the directory of [`VARIABLE`] then. Building
/// takes minutes, so the whole suite goes without unless it is to be long.
///
/// # Errors
/// When it cannot be built.
pub(super) fn ensure(
    workspace: &Workspace,
    toolchain: &Toolchain,
    request: &Request,
) -> Result<Option<PathBuf>> {
    let is_long = request.tier == Tier::Long;
    let is_needed = match &request.filter {
        Some(filter) if format!("{TEST}{RELEASE}").contains(filter) => true,
        Some(filter) => is_long && [super::INTEGRATION, super::NODES].contains(&&**filter),
        None => is_long,
    };
    if !is_needed {
        return Ok(None);
    }
    let directory = workspace.target().join("earlier");
    let release = Workspace::at(directory.join(RELEASE));
    let programs = Profile::Dev.directory(&release);
    if PROGRAMS.iter().all(|name| programs.join(name).is_file()) {
        return Ok(Some(directory));
    }
    if extract(workspace, RELEASE, release.root())? {
        say(&format!("build: the release {RELEASE}"));
        build(workspace, toolchain, &release)?;
    } else {
        say(&format!("this clone lacks the release {RELEASE}"));
    }
    Ok(Some(directory))
}

/// Builds the release with its own optimised profile and its benchmarks, and returns the directory of its programs.
///
/// # Errors
/// When the clone lacks its commit, or it cannot be built.
pub(crate) fn ensure_optimised(workspace: &Workspace, toolchain: &Toolchain) -> Result<PathBuf> {
    // A tree of its own: that of the tests has other profiles in its manifest.
    let release = Workspace::at(
        workspace
            .target()
            .join("earlier")
            .join(format!("{RELEASE}-release")),
    );
    let programs = Profile::Release.directory(&release);
    let mut names = PROGRAMS.iter().chain(&["netd-lab", "netd-bench"]);
    if !names.all(|name| programs.join(name).is_file()) {
        ensure!(
            extract(workspace, RELEASE, release.root())?,
            "this clone lacks the release {RELEASE}"
        );
        say(&format!("build: the release {RELEASE}, with optimisations"));
        binaries::build(&release, toolchain, Profile::Release)?;
    }
    Ok(programs)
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
    build.args(["--features", TEST_FEATURES]);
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
