//! Runs tests on Debian's Linux 6.1, in emulated machines: test programs on the kernel alone, and the
//! package on a whole Debian.

mod archive;
mod bench;
mod debian;
mod image;
mod kernel;
mod machine;
mod package;
mod programs;

use std::process::ExitCode;

use anyhow::Result;

use crate::process::say;
use crate::setup;
use crate::testing::{Tally, finish};
use crate::workspace::Workspace;

pub(crate) use bench::bench;

/// Runs the tests whose package or label contains `filter`, and prints `N passed, M failed`.
///
/// # Errors
/// When something is missing and cannot be installed, or the compilation fails.
pub(crate) fn execute(workspace: &Workspace, filter: Option<&str>) -> Result<ExitCode> {
    let filter = filter.unwrap_or_default();
    let toolchain = setup::tests(workspace)?;
    setup::virtual_machine()?;
    let mut tally = Tally::default();
    if programs::matches(filter) {
        tally.add(programs::run(workspace, &toolchain, filter)?);
    }
    for test in package::TESTS
        .iter()
        .filter(|it| it.0.name.contains(filter))
    {
        tally.add(package::run(workspace, test)?);
    }
    if tally == Tally::default() {
        say("no test matches");
    }
    Ok(finish(tally))
}
