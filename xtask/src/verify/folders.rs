//! The five folders of `crates/`, and the rule that keeps the core a unit: it builds without the control plane.

use std::path::Path;

use anyhow::Result;
use toml::Table;

use super::manifests::{self, Manifest};
use crate::workspace::Workspace;

const CORE: &str = "crates/core";
const SHARED: &str = "crates/shared";
const FOLDERS: [&str; 5] = [CORE, "crates/cluster", "crates/host", "crates/api", SHARED];
/// The tests of the eBPF programs, and the library of the labs, which they use.
const PROGRAM_TESTS: &str = "integration/programs";
const LABS: &str = "integration";

/// The packages that `cargo xtask test --core` builds and tests.
///
/// # Errors
/// When a manifest cannot be read.
pub(crate) fn core_packages(workspace: &Workspace) -> Result<Vec<String>> {
    let (manifests, _) = manifests::read(workspace)?;
    let core = manifests.into_iter().filter(|manifest| {
        manifest.directory.starts_with(CORE) || manifest.directory == Path::new(PROGRAM_TESTS)
    });
    Ok(core.map(|manifest| manifest.name).collect())
}

/// Checks the place and the dependencies of every crate.
pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let (manifests, shared) = manifests::read(workspace)?;
    Ok(violations(&manifests, &shared))
}

fn violations(manifests: &[Manifest], shared: &Table) -> Vec<String> {
    let mut wrong = Vec::new();
    for manifest in manifests {
        let (user, place) = (&manifest.directory, manifest.directory.display());
        let is_grouped = |folder: &&str| user.parent() == Some(Path::new(folder));
        if user.starts_with("crates") && !FOLDERS.iter().any(is_grouped) {
            wrong.push(format!("{place}: move it into one of {FOLDERS:?}"));
        }
        for dependency in manifest.dependencies(shared) {
            let ours = manifests
                .iter()
                .find(|ours| ours.name == dependency.package);
            if let Some(used) = ours.map(|ours| &ours.directory)
                && !may_depend(user, used, dependency.dev)
            {
                wrong.push(format!(
                    "{place} may not depend on {}: the core builds without the control plane",
                    used.display()
                ));
            }
        }
    }
    wrong
}

fn may_depend(user: &Path, used: &Path, is_for_tests: bool) -> bool {
    let is_in_unit = used.starts_with(CORE) || used.starts_with(SHARED);
    if user.starts_with(SHARED) {
        used.starts_with(SHARED)
    } else if user.starts_with(CORE) {
        is_in_unit
    } else if user == Path::new(PROGRAM_TESTS) {
        is_in_unit || used == Path::new(LABS)
    } else if user == Path::new(LABS) {
        is_in_unit || is_for_tests
    } else {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn errors(user: &str, section: &str, used: &str) -> usize {
        let manifests = [
            (user, format!("name = 'user'\n[{section}]\nused = '1'")),
            (used, "name = 'used'".to_owned()),
        ];
        let manifests = manifests.map(|(directory, text)| {
            Manifest::parse(directory.into(), &format!("[package]\n{text}")).unwrap()
        });
        violations(&manifests, &Table::new()).len()
    }

    #[test]
    fn nothing_that_the_core_builds_reaches_the_control_plane() {
        let (code, tests) = ("dependencies", "dev-dependencies");
        for (user, section, used, expected) in [
            ("crates/core/a", code, "crates/core/b", 0),
            ("crates/core/a", code, "crates/shared/b", 0),
            ("crates/core/a", code, "crates/api/b", 1),
            ("crates/core/a", tests, "crates/cluster/b", 1),
            ("crates/shared/a", code, "crates/core/b", 1),
            ("crates/host/a", code, "crates/core/b", 0),
            ("integration/programs", tests, "integration", 0),
            ("integration/programs", tests, "crates/cluster/b", 1),
            ("integration", code, "crates/cluster/b", 1),
            ("integration", tests, "crates/cluster/b", 0),
            ("crates/a", code, "crates/core/b", 1),
        ] {
            assert_eq!(errors(user, section, used), expected, "{user} uses {used}");
        }
    }
}
