//! The logs of labs. Each lab leaves them in a directory with the name of its test (`integration/src/lab/down.rs`).

use std::fs;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result};

use super::report::Case;
use crate::workspace::Workspace;

/// Names the directory to the labs.
pub(super) const VARIABLE: &str = "NETD_TEST_LOGS";

/// The logs of one run.
#[derive(Debug)]
pub(super) struct Logs {
    pub(super) directory: PathBuf,
}

impl Logs {
    /// Each run has a directory of its own, so that the repetition of a failed test destroys no evidence.
    pub(super) fn start(workspace: &Workspace) -> Result<Self> {
        let now = UNIX_EPOCH.elapsed().context("read the clock")?.as_secs();
        let directory = workspace.target().join(format!("test-logs/{now}"));
        Ok(Self { directory })
    }

    /// Names the logs of each failed test in its report, and removes those of the other tests.
    pub(super) fn sort_out(&self, cases: &mut [Case]) -> Result<()> {
        for case in cases {
            let place = self.directory.join(&case.name);
            if !place.is_dir() {
                continue;
            }
            if case.has_failed {
                let line = format!("    the logs of its labs are in {}", place.display());
                case.last_lines.push(line);
            } else {
                fs::remove_dir_all(&place)
                    .with_context(|| format!("remove {}", place.display()))?;
            }
        }
        // Only an empty directory goes.
        drop(fs::remove_dir(&self.directory));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::report;
    use super::*;

    #[test]
    fn only_the_logs_of_failed_tests_stay_and_the_report_names_them() {
        let root = tempfile::tempdir().unwrap();
        let logs = Logs::start(&Workspace::at(root.path().to_owned())).unwrap();
        let [passed, failed] = ["a::passes", "a::fails"].map(|name| logs.directory.join(name));
        for place in [&passed, &failed] {
            fs::create_dir_all(place.join("lab")).unwrap();
        }
        let mut cases = report::parse(
            r#"<testcase name="a::passes"/> <testcase name="a::fails"><failure/></testcase>"#,
        );
        logs.sort_out(&mut cases).unwrap();
        assert!(failed.is_dir() && !passed.exists());
        let (_, lines) = report::count(&cases, None);
        assert!(lines[1].ends_with(failed.to_str().unwrap()), "{lines:?}");
    }
}
