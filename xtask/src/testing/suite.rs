//! Test programs: built by cargo, which reports their paths.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::process::{cargo, command, output, run_cargo};
use crate::workspace::Workspace;
use crate::{binaries, object};

/// Enables backtraces for errors other than panics.
pub(super) const ERROR_STACKS: &str = "RUST_LIB_BACKTRACE";

/// The package with the simulations, and their test programs. For all their seeds they are built with cargo's profile
/// `test`, which optimises; all others with `dev`.
pub(crate) const SIMULATIONS: (&str, [&str; 3]) =
    ("netd-tests", ["gossip", "managers", "operators"]);

/// One test program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Suite {
    package: String,
    /// The cargo target: a library, a binary, or a file in `tests/`.
    target: String,
    /// The package's directory, used as working directory.
    directory: PathBuf,
    executable: PathBuf,
}

impl Suite {
    /// The name of its package.
    pub(crate) fn package(&self) -> &str {
        &self.package
    }

    /// Whether it is the test program `target` of this package.
    pub(crate) fn is(&self, package: &str, target: &str) -> bool {
        self.package == package && self.target == target
    }

    pub(super) fn is_simulation(&self) -> bool {
        let (package, programs) = SIMULATIONS;
        programs.iter().any(|program| self.is(package, program))
    }

    /// Path of the program.
    pub(crate) fn executable(&self) -> &Path {
        &self.executable
    }

    /// Its working directory.
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Its displayed name: package, and target if necessary.
    pub(crate) fn label(&self) -> String {
        if self.package == self.target.replace('_', "-") {
            self.package.clone()
        } else {
            format!("{} {}", self.package, self.target)
        }
    }

    /// The names of the tests that `filter` selects.
    ///
    /// # Errors
    /// When the program cannot list its tests.
    pub(super) fn test_names(&self, filter: Option<&str>) -> Result<Vec<String>> {
        let listed = output(self.command(filter).arg("--list"))?;
        let names = listed
            .lines()
            .filter_map(|line| line.strip_suffix(": test"));
        Ok(names.map(str::to_owned).collect())
    }

    /// The command for the tests selected by `filter`: all of them if that is the name of the
    /// package or of the target.
    pub(crate) fn command(&self, filter: Option<&str>) -> Command {
        let mut run = command(&self.executable.display().to_string());
        run.current_dir(&self.directory)
            .env("CARGO_MANIFEST_DIR", &self.directory);
        // Errors contain their context; additional backtraces would hide that of the panic.
        if env::var_os(ERROR_STACKS).is_none() {
            run.env(ERROR_STACKS, "0");
        }
        if let Some(filter) = filter
            && filter != self.package
            && filter != self.target
        {
            run.arg(filter);
        }
        run
    }
}

/// Whether the documentation contains code examples, which are tests as well. All other code blocks
/// have a language tag.
///
/// # Errors
/// When a source cannot be read.
pub(crate) fn has_examples(workspace: &Workspace) -> Result<bool> {
    for source in workspace.sources()? {
        if source.extension().is_some_and(|it| it == "rs")
            && workspace
                .text(&source)?
                .is_some_and(|text| is_example_in(&text))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_example_in(text: &str) -> bool {
    let documentation = |line: &&str| line.starts_with("///") || line.starts_with("//!");
    let lines = text.lines().map(str::trim_start).filter(documentation);
    let fences = lines.filter_map(|line| line[3..].trim_start().strip_prefix("```"));
    // Every second fence ends a block.
    fences.step_by(2).any(|kind| kind != "text")
}

/// Builds all test programs, and the programs that they start.
///
/// # Errors
/// When the compilation fails.
pub(crate) fn build_all(workspace: &Workspace) -> Result<Vec<Suite>> {
    build(workspace, &[binaries::PROGRAMS, &["--tests"]].concat())
}

/// Builds the targets in `selection` (arguments for cargo) and returns their test programs, by
/// package; the multi-node tests last.
///
/// # Errors
/// When the compilation fails.
pub(crate) fn build(workspace: &Workspace, selection: &[&str]) -> Result<Vec<Suite>> {
    build_by(cargo(workspace.root()), selection)
}

/// As [`build`], with this eBPF object embedded.
///
/// # Errors
/// When the compilation fails.
pub(crate) fn build_with(
    workspace: &Workspace,
    selection: &[&str],
    object: &Path,
) -> Result<Vec<Suite>> {
    let mut build = cargo(workspace.root());
    build.env(object::VARIABLE, object);
    build_by(build, selection)
}

fn build_by(mut cargo: Command, selection: &[&str]) -> Result<Vec<Suite>> {
    cargo
        .args(["build", "--message-format=json-render-diagnostics"])
        .args(selection);
    let messages = run_cargo(&mut cargo)?;
    let mut suites = Vec::new();
    for line in messages.lines() {
        let message: Value = serde_json::from_str(line).context("read cargo's messages")?;
        suites.extend(suite(&message));
    }
    suites.sort_by_key(|suite: &Suite| {
        (
            suite.package == super::INTEGRATION,
            suite.package.clone(),
            suite.target.clone(),
        )
    });
    Ok(suites)
}

/// The test program described by a message of cargo, if any.
fn suite(message: &Value) -> Option<Suite> {
    if message["reason"] != "compiler-artifact" || message["profile"]["test"] != true {
        return None;
    }
    let directory = Path::new(message["manifest_path"].as_str()?)
        .parent()?
        .to_path_buf();
    Some(Suite {
        package: package(message["package_id"].as_str()?, &directory)?,
        target: message["target"]["name"].as_str()?.to_owned(),
        directory,
        executable: PathBuf::from(message["executable"].as_str()?),
    })
}

/// The package name in a package id, `path+file:///somewhere/abi#netd-abi@0.1.0`. It is omitted if
/// it equals the directory's: `path+file:///somewhere/netd#0.1.0`.
fn package(id: &str, directory: &Path) -> Option<String> {
    let (_, fragment) = id.rsplit_once('#')?;
    match fragment.split_once('@') {
        Some((name, _)) => Some(name.to_owned()),
        None => Some(directory.file_name()?.to_str()?.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn artifact(test: bool) -> Value {
        serde_json::json!({
            "reason": "compiler-artifact",
            "package_id": "path+file:///w/crates/core/abi#netd-abi@0.1.0",
            "manifest_path": "/w/crates/core/abi/Cargo.toml",
            "target": {"name": "abi", "kind": ["lib"]},
            "profile": {"test": test},
            "executable": "/w/target/debug/deps/abi-1",
        })
    }

    #[test]
    fn only_test_programs_are_selected() {
        let suite = suite(&artifact(true)).unwrap();
        assert_eq!(suite.label(), "netd-abi abi");
        assert_eq!(suite.directory, Path::new("/w/crates/core/abi"));
        assert_eq!(super::suite(&artifact(false)), None);
    }

    #[test]
    fn untagged_code_blocks_are_examples() {
        let text = |kind: &str| format!("    /// ```{kind}\n    /// x\n    /// ```\nfn x() {{}}");
        assert!(is_example_in(&text("")));
        assert!(is_example_in(&text("no_run")));
        assert!(!is_example_in(&text("text")));
    }

    #[test]
    fn package_named_like_its_directory_is_recognized() {
        assert_eq!(
            package("path+file:///w/netd#0.1.0", Path::new("/w/netd")).unwrap(),
            "netd"
        );
    }

    #[test]
    fn filter_with_the_programs_name_runs_all_tests() {
        let suite = suite(&artifact(true)).unwrap();
        assert_eq!(suite.command(Some("netd-abi")).get_args().count(), 0);
        assert_eq!(suite.command(Some("abi")).get_args().count(), 0);
        assert_eq!(suite.command(Some("checksum")).get_args().count(), 1);
    }
}
