//! Runs the tests of all packages, and counts the passed, failed and skipped ones. Mutants and
//! virtual machines run single test programs instead, by [`program`].

pub(crate) mod earlier;
pub(crate) mod labs;
mod logs;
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

use anyhow::{Result, ensure};

use crate::process::{cargo, command, output, print, run_cargo, say};
use crate::workspace::Workspace;
use crate::{object, setup};

use labs::DefaultLabs;
use nextest::Plan;
use report::Case;
use suite::Suite;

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
    pub(crate) tier: Tier,
    /// The packages of the core, if only those are to be built and tested.
    pub(crate) core: Option<Vec<String>>,
}

/// How much to run. Each tier has all tests of the tier before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tier {
    /// The labs of [`DefaultLabs`], and all other tests with few cases.
    Default,
    /// All labs, and all cases.
    All,
    /// Also the tests in a module `long`, and the long variants of others.
    Long,
}

/// Sets up, builds, runs, and prints the summary.
///
/// # Errors
/// When setup or build fails. Failed tests only affect the exit code.
pub(crate) fn execute(workspace: &Workspace, request: &Request) -> Result<ExitCode> {
    let cases = match &request.core {
        Some(packages) => run_core(workspace, request, packages)?,
        None => run_workspace(workspace, request)?,
    };
    let is_ci = env::var_os("CI").is_some_and(|it| it == "true");
    let allowed = workspace.text(Path::new(ALLOWED_SKIPS))?;
    let (mut tally, lines) = report::count(&cases, allowed.as_deref().filter(|_| is_ci));
    if request.filter.is_none() && request.core.is_none() && suite::has_examples(workspace)? {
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

fn run_core(workspace: &Workspace, request: &Request, packages: &[String]) -> Result<Vec<Case>> {
    let toolchain = setup::core()?;
    setup::nextest()?;
    object::ensure(workspace, &toolchain)?;
    let packages = Vec::from_iter(packages.iter().flat_map(|name| ["--package", name]));
    let suites = suite::build(workspace, &[&packages[..], &["--bins", "--tests"]].concat())?;
    let plan = Plan {
        packages: &packages,
        suites: &suites,
        labs: None,
        earlier: None,
    };
    nextest::run(workspace, request, &plan)
}

fn run_workspace(workspace: &Workspace, request: &Request) -> Result<Vec<Case>> {
    let toolchain = setup::tests(workspace)?;
    setup::nextest()?;
    object::ensure(workspace, &toolchain)?;
    let suites = suite::build_all(workspace)?;
    let labs = DefaultLabs::read(workspace)?;
    let unknown = labs.unknown(&lab_names(&suites, None)?);
    ensure!(unknown.is_empty(), "{}", unknown.join("\n"));
    let selected = lab_names(&suites, request.filter.as_deref())?;
    if request.tier != Tier::Default && !selected.iter().all(|name| labs.contains(name)) {
        setup::all_labs(workspace, request.tier == Tier::Long)?;
    }
    let earlier = earlier::ensure(workspace, &toolchain, request)?;
    let plan = Plan {
        packages: &["--workspace"],
        suites: &suites,
        labs: (request.tier == Tier::Default).then_some(&labs),
        earlier: earlier.as_deref(),
    };
    let mut cases = nextest::run(workspace, request, &plan)?;
    if request.tier != Tier::Default && request.filter.is_none() {
        cases.push(Case::of_check(
            "netctl compiles for macOS",
            macos(workspace),
        ));
    }
    Ok(cases)
}

/// The names of the labs that `filter` selects.
fn lab_names(suites: &[Suite], filter: Option<&str>) -> Result<Vec<String>> {
    let labs = suites.iter().find(|suite| suite.is(INTEGRATION, NODES));
    labs.map_or(Ok(Vec::new()), |labs| labs.test_names(filter))
}

/// Checks types only. ring's C code would need Apple's SDK, so its build script is left out, by its `links` name.
fn macos(workspace: &Workspace) -> Result<()> {
    const TARGET: &str = "aarch64-apple-darwin";
    output(command("rustup").args(["target", "add", TARGET]))?;
    let mut check = cargo(workspace.root());
    check.args(["check", "--locked", "--package=netctl", "--target", TARGET]);
    run_cargo(check.arg(format!(
        "--config=target.{TARGET}.ring_core_0_17_14_.rustc-link-lib=[]"
    )))
    .map(drop)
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
