//! Builds the eBPF objects, `target/ebpf/netd.bpf.o` and, for labs only, `target/ebpf/fault.bpf.o`,
//! if their sources have changed. A stamp file contains a digest of the sources; file times are
//! ignored, so that switching branches causes no rebuild.

use std::collections::hash_map::DefaultHasher;
use std::fs;
use std::hash::{Hash, Hasher};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::process::{run_cargo, say};
use crate::setup::Toolchain;
use crate::workspace::Workspace;

/// The sources of the objects, besides the part of the root manifest that `crates/core/abi` inherits.
const SOURCES: &[&str] = &["ebpf", "crates/core/abi"];

/// Path of another object than [`path`], for crates that embed it and tests that load it.
pub(crate) const VARIABLE: &str = "NETD_EBPF_OBJECT";

/// Builds the object if its sources or its toolchain have changed since.
///
/// # Errors
/// When it does not compile, or cannot be written.
pub(crate) fn ensure(workspace: &Workspace, toolchain: &Toolchain) -> Result<()> {
    let stamp = stamp(workspace, toolchain.identity())?;
    let object = path(workspace);
    let faults = object.with_file_name("fault.bpf.o");
    let stamp_file = object.with_extension("stamp");
    let there = object.is_file() && faults.is_file();
    if there && fs::read_to_string(&stamp_file).is_ok_and(|there| there == stamp) {
        return Ok(());
    }
    say("build: kernel programs");
    let ebpf = workspace.ebpf();
    run_cargo(toolchain.cargo(&ebpf).args(["build", "--release"]))?;
    install(
        &ebpf.join("target/bpfel-unknown-none/release/netd"),
        &object,
    )?;
    install(
        &ebpf.join("target/bpfel-unknown-none/release/fault"),
        &faults,
    )?;
    fs::write(&stamp_file, stamp).with_context(|| format!("write {}", stamp_file.display()))
}

/// Path of the object.
pub(crate) fn path(workspace: &Workspace) -> PathBuf {
    workspace.target().join("ebpf/netd.bpf.o")
}

/// Replaces the object only if it differs, so that user space is rebuilt only after real changes.
fn install(built: &Path, object: &Path) -> Result<()> {
    let new = fs::read(built).with_context(|| format!("read {}", built.display()))?;
    if fs::read(object).is_ok_and(|old| old == new) {
        return Ok(());
    }
    if let Some(directory) = object.parent() {
        fs::create_dir_all(directory).with_context(|| format!("create {}", directory.display()))?;
    }
    fs::write(object, new).with_context(|| format!("write {}", object.display()))
}

/// A digest of the sources and of the compiler's identity.
fn stamp(workspace: &Workspace, compiler: &str) -> Result<String> {
    let mut digest = DefaultHasher::new();
    for source in workspace.sources_under(SOURCES)? {
        source.hash(&mut digest);
        workspace.bytes(&source)?.hash(&mut digest);
    }
    inherited(workspace)?.hash(&mut digest);
    Ok(format!("{:016x}\n{compiler}\n", digest.finish()))
}

/// The settings that members inherit from the root manifest, except dependencies, which only
/// concern user space.
fn inherited(workspace: &Workspace) -> Result<String> {
    let manifest = fs::read_to_string(workspace.root().join("Cargo.toml"))
        .context("read the root manifest")?;
    let manifest: toml::Table = manifest.parse().context("parse the root manifest")?;
    let package = manifest
        .get("workspace")
        .and_then(|workspace| workspace.get("package"));
    Ok(package.map(ToString::to_string).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workspace() -> (tempfile::TempDir, Workspace) {
        let directory = tempfile::tempdir().unwrap();
        for file in [
            "ebpf/src/main.rs",
            "crates/core/abi/src/lib.rs",
            "netd/src/main.rs",
        ] {
            write(directory.path(), file, "one");
        }
        write(
            directory.path(),
            "Cargo.toml",
            "[workspace.package]\nedition = \"2024\"",
        );
        let workspace = Workspace::at(directory.path().to_path_buf());
        (directory, workspace)
    }

    fn write(root: &Path, file: &str, text: &str) {
        let path = root.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    #[test]
    fn stamp_depends_on_the_objects_sources_only() {
        let (directory, workspace) = workspace();
        let first = stamp(&workspace, "rustc").unwrap();
        write(directory.path(), "netd/src/main.rs", "two");
        write(directory.path(), "ebpf/target/x", "built");
        let manifest =
            "[workspace.package]\nedition = \"2024\"\n[workspace.dependencies]\na = \"1\"";
        write(directory.path(), "Cargo.toml", manifest);
        assert_eq!(stamp(&workspace, "rustc").unwrap(), first);
        write(directory.path(), "crates/core/abi/src/lib.rs", "two");
        assert_ne!(stamp(&workspace, "rustc").unwrap(), first);
    }

    #[test]
    fn stamp_depends_on_file_names_and_toolchain() {
        let (directory, workspace) = workspace();
        let first = stamp(&workspace, "rustc").unwrap();
        assert_ne!(stamp(&workspace, "rustc 2").unwrap(), first);
        write(directory.path(), "ebpf/src/new.rs", "");
        assert_ne!(stamp(&workspace, "rustc").unwrap(), first);
    }

    #[test]
    fn stamp_depends_on_the_inherited_edition() {
        let (directory, workspace) = workspace();
        let first = stamp(&workspace, "rustc").unwrap();
        write(
            directory.path(),
            "Cargo.toml",
            "[workspace.package]\nedition = \"2027\"",
        );
        assert_ne!(stamp(&workspace, "rustc").unwrap(), first);
    }

    #[test]
    fn unchanged_object_is_not_rewritten() {
        let directory = tempfile::tempdir().unwrap();
        let (built, object) = (
            directory.path().join("built"),
            directory.path().join("d/object"),
        );
        fs::write(&built, "code").unwrap();
        install(&built, &object).unwrap();
        let first = fs::metadata(&object).unwrap().modified().unwrap();
        install(&built, &object).unwrap();
        assert_eq!(fs::metadata(&object).unwrap().modified().unwrap(), first);
        fs::write(&built, "other code").unwrap();
        install(&built, &object).unwrap();
        assert_eq!(fs::read_to_string(&object).unwrap(), "other code");
    }
}
