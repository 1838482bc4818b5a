//! Runs tests by cargo-nextest, on the schedule of `.config/nextest.toml`.

use std::num::NonZero;
use std::path::Path;
use std::{env, fs, thread};

use anyhow::{Context, Result, ensure};

use super::report::{self, Case};
use super::suite::{ERROR_STACKS, Suite};
use super::{Request, earlier};
use crate::binaries::{self, Profile};
use crate::process::cargo;
use crate::workspace::Workspace;

/// Enables the long variants of tests.
const LONG_VARIABLE: &str = "NETD_TEST_LONG";

/// Number of processors from which twice as many tests run at a time.
const WIDE: usize = 4;

/// Runs the selected tests of `suites`, which are built already.
///
/// # Errors
/// When nextest fails for another reason than a failed test.
pub(super) fn run(
    workspace: &Workspace,
    request: &Request,
    suites: &[Suite],
    earlier: Option<&Path>,
) -> Result<Vec<Case>> {
    let profile = match thread::available_parallelism().map_or(1, NonZero::get) {
        _ if request.long => "long",
        WIDE.. => "wide",
        _ => "default",
    };
    let report = format!("nextest/{profile}/report.xml");
    let report = workspace.target().join(report);
    drop(fs::remove_file(&report));
    let mut nextest = cargo(workspace.root());
    nextest
        .args(["nextest", "run", "--workspace", "--tests", "--cargo-quiet"])
        .args(["--no-tests=pass", "--profile", profile])
        .envs(earlier.map(|directory| (earlier::VARIABLE, directory)))
        .env(
            binaries::DIRECTORY_VARIABLE,
            Profile::Dev.directory(workspace),
        );
    if let Some(filter) = &request.filter {
        nextest.args(["--filterset", &filterset(filter, suites)]);
    }
    if request.long {
        nextest.env(LONG_VARIABLE, "1");
    }
    if env::var_os(ERROR_STACKS).is_none() {
        nextest.env(ERROR_STACKS, "0");
    }
    let status = nextest.status().context("start cargo-nextest")?;
    let cases = report::parse(&fs::read_to_string(&report).unwrap_or_default());
    ensure!(
        status.success() || cases.iter().any(|case| case.has_failed),
        "cargo-nextest ended with {status}"
    );
    Ok(cases)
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
