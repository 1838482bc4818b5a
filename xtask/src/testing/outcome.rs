//! Parses the output of libtest.

use std::fmt;
use std::time::Duration;

use super::report::SKIPPED;

/// Numbers of passed, failed and skipped tests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) passed: usize,
    pub(crate) failed: usize,
    pub(crate) skipped: usize,
}

impl Tally {
    /// Adds the numbers of another result.
    pub(crate) fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed", self.passed, self.failed)?;
        if self.skipped > 0 {
            write!(f, ", {} skipped", self.skipped)?;
        }
        Ok(())
    }
}

/// Result of a test program.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) tally: Tally,
    /// Names of the failed tests.
    pub(crate) failures: Vec<String>,
    /// Its output, if captured.
    pub(crate) output: Vec<String>,
    pub(crate) took: Duration,
}

/// Parses a test program's output line by line.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    /// Sum of the summary lines, which take precedence.
    summed: Outcome,
    /// Single tests since the last summary, used if no summary follows.
    open: Tally,
    failures: Vec<String>,
    /// Tests that have reported a skip, which libtest counts as passed.
    skips: usize,
    running: bool,
}

impl Reader {
    /// Parses one line.
    pub(crate) fn read(&mut self, line: &str) {
        self.skips += usize::from(line.contains(SKIPPED));
        if line.starts_with("running ") && line.contains(" test") {
            self.running = true;
        } else if let Some(summary) = line.strip_prefix("test result: ") {
            self.close(summary);
        } else if let Some(rest) = line.strip_prefix("test ")
            && let Some((name, verdict)) = rest.rsplit_once(" ... ")
        {
            self.note(name, verdict);
        }
    }

    /// The result, given whether the program exited successfully. If it failed without reporting a
    /// failed test, that counts as one failure.
    pub(crate) fn finish(mut self, ended_well: bool) -> Outcome {
        let mut outcome = self.summed;
        if self.running {
            outcome.tally.add(self.open);
        }
        if !ended_well && (self.running || outcome.tally.failed == 0) {
            outcome.tally.failed += 1;
            self.failures.push("(the test program itself)".to_owned());
        }
        let skips = self.skips.min(outcome.tally.passed);
        outcome.tally.passed -= skips;
        outcome.tally.skipped += skips;
        outcome.failures = self.failures;
        outcome
    }

    fn note(&mut self, name: &str, verdict: &str) {
        if verdict.starts_with("ok") {
            self.open.passed += 1;
        } else if verdict.starts_with("FAILED") {
            self.open.failed += 1;
            self.failures.push(name.to_owned());
        }
    }

    fn close(&mut self, summary: &str) {
        for part in summary.split([';', '.']) {
            let mut words = part.split_whitespace();
            let (Some(count), Some(what)) = (words.next(), words.next()) else {
                continue;
            };
            let Ok(count) = count.parse::<usize>() else {
                continue;
            };
            match what {
                "passed" => self.summed.tally.passed += count,
                "failed" => self.summed.tally.failed += count,
                "ignored" => self.summed.tally.skipped += count,
                _ => {}
            }
        }
        self.open = Tally::default();
        self.running = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(lines: &[&str], ended_well: bool) -> Outcome {
        let mut reader = Reader::default();
        for line in lines {
            reader.read(line);
        }
        reader.finish(ended_well)
    }

    #[test]
    fn summaries_take_precedence() {
        let outcome = read(
            &[
                "running 3 tests",
                "test a ... ok",
                "test b::c ... FAILED",
                "test d ... ignored, needs a kernel",
                "test result: FAILED. 1 passed; 1 failed; 1 ignored; 0 measured; 7 filtered out; \
                 finished in 0.01s",
            ],
            false,
        );
        assert_eq!(outcome.tally.to_string(), "1 passed, 1 failed, 1 skipped");
        assert_eq!(outcome.failures, ["b::c"]);
    }

    #[test]
    fn reported_skips_do_not_count_as_passed() {
        let lines = ["test a ... SKIPPED: needs b", "test result: ok. 2 passed"];
        let tally = read(&lines, true).tally;
        assert_eq!(tally.to_string(), "1 passed, 0 failed, 1 skipped");
    }

    #[test]
    fn summaries_are_added() {
        let summary = "test result: ok. 2 passed; 0 failed; 0 ignored; 0 measured";
        let outcome = read(
            &["running 2 tests", summary, "running 2 tests", summary],
            true,
        );
        assert_eq!(outcome.tally.to_string(), "4 passed, 0 failed");
    }

    #[test]
    fn crash_counts_as_failure_and_keeps_passed_tests() {
        let outcome = read(&["running 9 tests", "test a ... ok"], false);
        assert_eq!(outcome.tally.to_string(), "1 passed, 1 failed");
    }

    #[test]
    fn silent_error_counts_as_failure() {
        assert_eq!(read(&[], false).tally.to_string(), "0 passed, 1 failed");
    }

    #[test]
    fn program_without_tests_counts_nothing() {
        let summary = "test result: ok. 0 passed; 0 failed; 0 ignored; 0 measured; 4 filtered out";
        assert_eq!(
            read(&["running 0 tests", summary], true).tally,
            Tally::default()
        );
    }
}
