//! Runs tests by cargo-nextest, on the schedule of `.config/nextest.toml`.
//!
//! Only the simulations with all their seeds need optimised code. They are compiled while the other tests run, and a second
//! nextest runs them afterwards: beside the labs, they would take several times as long.

use std::fs::{self, File};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::{env, thread};

use anyhow::{Context, Result, ensure};

use super::labs::DefaultLabs;
use super::logs::{self, Logs};
use super::pool::{self, Pool};
use super::report::{self, Case};
use super::suite::{ERROR_STACKS, SIMULATIONS, Suite};
use super::{INTEGRATION, NODES, Request, Tier, earlier};
use crate::binaries::{self, Profile};
use crate::process::{cargo, output, say};
use crate::workspace::Workspace;

/// Enables the long variants of tests.
const LONG_VARIABLE: &str = "NETD_TEST_LONG";

/// Has tests try few cases (`crates/shared/tier`).
const QUICK_VARIABLE: &str = "NETD_TEST_QUICK";

/// The tests that run only with `--long`: those in a module `long`.
const LONG_TESTS: &str = "test(/(^|::)long::/)";

/// Number of processors from which twice as many tests run at a time.
const WIDE: usize = 4;

/// The built and selected tests of a run.
#[derive(Debug)]
pub(super) struct Plan<'a> {
    /// Cargo's arguments that select the packages.
    pub(super) packages: &'a [&'a str],
    /// Their test programs.
    pub(super) suites: &'a [Suite],
    /// The only labs to run; `None` for all.
    pub(super) labs: Option<&'a DefaultLabs>,
    /// The directory with the build of the last release.
    pub(super) earlier: Option<&'a Path>,
}

/// Runs the selected tests.
///
/// # Errors
/// When nextest fails for another reason than a failed test.
pub(super) fn run(workspace: &Workspace, request: &Request, plan: &Plan<'_>) -> Result<Vec<Case>> {
    let selected = selection(request, plan);
    let optimises = request.tier != Tier::Default && has_simulations(plan.suites, request)?;
    let unoptimised = if optimises {
        let (package, programs) = SIMULATIONS;
        let simulations = programs.map(|program| format!("binary_id(={package}::{program})"));
        format!("({selected}) - ({})", simulations.join(" | "))
    } else {
        selected.clone()
    };
    let profile = match thread::available_parallelism().map_or(1, NonZero::get) {
        _ if request.tier == Tier::Long => "long",
        WIDE.. => "wide",
        _ => "default",
    };
    let logs = Logs::start(workspace)?;
    let mut nextest = nextest(cargo(workspace.root()), request, &unoptimised);
    nextest
        .arg("--binaries-metadata")
        .arg(list_programs(workspace, plan.packages)?)
        .envs(plan.earlier.map(|directory| (earlier::VARIABLE, directory)))
        .env(logs::VARIABLE, &logs.directory)
        .env(
            binaries::DIRECTORY_VARIABLE,
            Profile::Dev.directory(workspace),
        );
    let pool = Pool::start(workspace, request.core.is_none())?;
    let others = Run::start(workspace, nextest.env(pool::VARIABLE, &pool.name), profile)?;
    let log = workspace.target().join("nextest/simulations.log");
    let build = optimises.then(|| build_simulations(workspace, request, &log));
    let (cases, pool) = (others.finish(), pool.finish());
    let simulated = build.map_or(Ok(Vec::new()), |build| {
        say("test: waiting for the build of the simulations");
        // After a failure the run builds them again, and shows the errors.
        build?.wait().context("wait for cargo-nextest")?;
        let mut nextest = simulation_run(workspace, request, &selected);
        Run::start(workspace, &mut nextest, "simulations")?.finish()
    });
    let mut cases = cases?;
    logs.sort_out(&mut cases)?;
    cases.extend(simulated?);
    if pool.is_err() {
        cases.push(Case::of_check("the pool leaves nothing behind", pool));
    }
    Ok(cases)
}

/// The tests of a request, in the language of nextest's filters.
fn selection(request: &Request, plan: &Plan<'_>) -> String {
    let mut selected = match &request.filter {
        Some(filter) => format!("({})", filterset(filter, plan.suites)),
        None => "all()".to_owned(),
    };
    if request.tier != Tier::Long {
        selected += &format!(" - {LONG_TESTS}");
    }
    if let Some(labs) = plan.labs {
        let listed = labs.filterset();
        selected += &format!(" - (binary_id(={INTEGRATION}::{NODES}) - ({listed}))");
    }
    selected
}

/// Starts the build of the simulations, with its output in `log`.
fn build_simulations(workspace: &Workspace, request: &Request, log: &Path) -> Result<Child> {
    let log = File::create(log).with_context(|| format!("create {}", log.display()))?;
    let mut build = simulation_run(workspace, request, "all()");
    build
        .arg("--no-run")
        .stdout(log.try_clone().context("duplicate the log")?)
        .stderr(log);
    build.spawn().context("start cargo-nextest")
}

fn simulation_run(workspace: &Workspace, request: &Request, selected: &str) -> Command {
    let mut run = nextest(cargo(workspace.root()), request, selected);
    run.args(["--workspace", "--cargo-profile=test"])
        .args(SIMULATIONS.1.map(|program| format!("--test={program}")));
    run
}

fn has_simulations(suites: &[Suite], request: &Request) -> Result<bool> {
    for suite in suites.iter().filter(|it| it.is_simulation()) {
        if !suite.test_names(request.filter.as_deref())?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Writes the list of test programs, with which nextest does not need cargo's lock of the build directory.
fn list_programs(workspace: &Workspace, packages: &[&str]) -> Result<PathBuf> {
    let mut list = cargo(workspace.root());
    list.args(["nextest", "list", "--tests", "--cargo-profile=dev"])
        .args(packages)
        .args(["--list-type=binaries-only", "--message-format=json"]);
    let directory = workspace.target().join("nextest");
    let (file, programs) = (directory.join("programs.json"), output(&mut list)?);
    fs::create_dir_all(&directory)
        .and_then(|()| fs::write(&file, programs))
        .with_context(|| format!("write {}", file.display()))?;
    Ok(file)
}

fn nextest(mut cargo: Command, request: &Request, filterset: &str) -> Command {
    cargo.args([
        "nextest",
        "run",
        "--no-tests=pass",
        "--filterset",
        filterset,
    ]);
    match request.tier {
        Tier::Default => cargo.env(QUICK_VARIABLE, "1"),
        Tier::All => cargo.env_remove(QUICK_VARIABLE),
        Tier::Long => cargo.env_remove(QUICK_VARIABLE).env(LONG_VARIABLE, "1"),
    };
    if env::var_os(ERROR_STACKS).is_none() {
        cargo.env(ERROR_STACKS, "0");
    }
    cargo
}

/// A running nextest, and the file for its report.
struct Run {
    child: Child,
    report: PathBuf,
}

impl Run {
    fn start(workspace: &Workspace, nextest: &mut Command, profile: &str) -> Result<Self> {
        let report = format!("nextest/{profile}/report.xml");
        let report = workspace.target().join(report);
        drop(fs::remove_file(&report));
        let child = nextest.args(["--profile", profile]).spawn();
        let child = child.context("start cargo-nextest")?;
        Ok(Self { child, report })
    }

    fn finish(mut self) -> Result<Vec<Case>> {
        let status = self.child.wait().context("wait for cargo-nextest")?;
        let cases = report::parse(&fs::read_to_string(&self.report).unwrap_or_default());
        ensure!(
            status.success() || cases.iter().any(|case| case.has_failed),
            "cargo-nextest ended with {status}"
        );
        Ok(cases)
    }
}

/// Selects the tests whose names contain `filter`, and the package or program of that name.
fn filterset(filter: &str, suites: &[Suite]) -> String {
    let mut set = format!("test(~{})", filter.escape_unicode());
    // nextest refuses the names of packages and programs that do not exist.
    if suites.iter().any(|suite| suite.package() == filter) {
        set += &format!(" | package(={filter})");
    }
    if suites.iter().any(|it| it.is(it.package(), filter)) {
        set += &format!(" | binary(={filter})");
    }
    set
}
