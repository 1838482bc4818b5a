//! Runs the tests of all packages, and counts the passed, failed and skipped ones. Mutants and
//! virtual machines run single test programs instead, by [`program`].

pub(crate) mod earlier;
mod nextest;
mod outcome;
mod pool;
pub(crate) mod program;
mod report;
pub(crate) mod suite;

use std::env;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;

use crate::process::{cargo, print, say};
use crate::workspace::Workspace;
use crate::{object, setup};

pub(crate) use outcome::{Outcome, Tally};
pub(crate) use program::{Limits, Output};

/// The package with the multi-node tests.
pub(crate) const INTEGRATION: &str = "netd-integration";

/// Its test program with these tests.
pub(crate) const NODES: &str = "nodes";

/// The package with the tests of the eBPF programs.
pub(crate) const PROGRAM_TESTS: &str = "netd-programs";

/// The skips that do not fail with `CI=true`.
const ALLOWED_SKIPS: &str = ".config/skips.txt";

/// Selection of tests.
#[derive(Debug)]
pub(crate) struct Request {
    /// A package, a test program, or a part of test names; all tests without one.
    pub(crate) filter: Option<String>,
    /// Whether to run the long variants.
    pub(crate) long: bool,
}

/// Sets up, builds, runs, and prints the summary.
///
/// # Errors
/// When setup or build fails. Failed tests only affect the exit code.
pub(crate) fn execute(workspace: &Workspace, request: &Request) -> Result<ExitCode> {
    let toolchain = setup::tests(workspace)?;
    setup::nextest()?;
    object::ensure(workspace, &toolchain)?;
    let suites = suite::build_all(workspace)?;
    let earlier = earlier::ensure(workspace, &toolchain, request)?;
    let cases = nextest::run(workspace, request, &suites, earlier.as_deref())?;
    let is_ci = env::var_os("CI").is_some_and(|it| it == "true");
    let allowed = workspace.text(Path::new(ALLOWED_SKIPS))?;
    let (mut tally, lines) = report::count(&cases, allowed.as_deref().filter(|_| is_ci));
    if request.filter.is_none() && suite::has_examples(workspace)? {
        tally.add(examples(workspace)?);
    }
    lines.iter().for_each(|line| print(line));
    if tally == Tally::default() {
        say("no test matches");
    }
    Ok(finish(tally))
}

/// Prints the summary and returns the exit code: success if there was a test and none has failed.
pub(crate) fn finish(tally: Tally) -> ExitCode {
    print(&tally.to_string());
    if tally.failed == 0 && tally != Tally::default() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Runs the examples of the documentation, which nextest cannot.
fn examples(workspace: &Workspace) -> Result<Tally> {
    let limits = Limits {
        time: Duration::from_secs(30 * 60),
        output: Output::Live,
    };
    let mut cargo = cargo(workspace.root());
    cargo.args(["test", "--quiet", "--doc", "--workspace"]);
    Ok(program::run(&mut cargo, "documentation", &limits)?.tally)
}
