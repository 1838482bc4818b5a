//! Runs a test program with a time limit.

use std::io::{self, BufRead, BufReader, PipeReader};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::outcome::{Outcome, Reader};
use crate::process::{command, print, say};

/// Time for a test program to clean up after SIGTERM, and for its output to end after its exit.
const GRACE: Duration = Duration::from_secs(20);

/// Interval for checking the time limit.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Time in which a program exits after closing its output.
const EXIT_TIMEOUT: Duration = Duration::from_millis(1);

/// Options for running a program.
#[derive(Debug)]
pub(crate) struct Limits {
    /// Time limit.
    pub(crate) time: Duration,
    /// Handling of its output.
    pub(crate) output: Output,
}

/// Handling of a test program's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// Print it immediately.
    Live,
    /// Capture it, together with standard error.
    Kept,
    /// Discard it.
    Silent,
}

/// Runs a test program and counts its tests.
///
/// # Errors
/// When it cannot be started.
pub(crate) fn run(program: &mut Command, label: &str, limits: &Limits) -> Result<Outcome> {
    let started = Instant::now();
    let (reader, writer) = io::pipe().context("make a pipe")?;
    match limits.output {
        Output::Live => {}
        Output::Kept => {
            let writer = writer.try_clone().context("duplicate a pipe")?;
            program.stderr(writer);
        }
        Output::Silent => {
            program.stderr(Stdio::null());
        }
    }
    let child = program
        .stdout(writer)
        .spawn()
        .with_context(|| format!("start the tests of {label}"))?;
    // The command also holds the pipe open, so the output would never end.
    program.stdout(Stdio::null()).stderr(Stdio::null());
    let lines = lines(reader);
    let mut watch = Watch::new(child, label, limits.time);
    let mut reader = Reader::default();
    let mut output = Vec::new();
    while !watch.is_over()? {
        match lines.recv_timeout(POLL_INTERVAL) {
            Ok(line) => {
                reader.read(&line);
                match limits.output {
                    Output::Live if says_something(&line) => print(&line),
                    Output::Kept => output.push(line),
                    Output::Live | Output::Silent => {}
                }
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    let status = watch.wait()?;
    let mut outcome = reader.finish(status.success());
    outcome.output = output;
    outcome.took = started.elapsed();
    Ok(outcome)
}

/// Reads lines as they arrive.
fn lines(output: PipeReader) -> Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
            if sender
                .send(String::from_utf8_lossy(&line).into_owned())
                .is_err()
            {
                return;
            }
        }
    });
    receiver
}

/// Whether to show a line; false for those that every test program prints, even without tests.
fn says_something(line: &str) -> bool {
    !line.is_empty() && !line.starts_with("running ") && !line.starts_with("test result: ok")
}

/// Ends a program that has exceeded its time limit: first by SIGTERM, so that it can clean up.
struct Watch<'a> {
    child: Child,
    label: &'a str,
    next: Instant,
    signals: std::slice::Iter<'static, &'static str>,
    end: Option<(Instant, ExitStatus)>,
}

impl<'a> Watch<'a> {
    fn new(child: Child, label: &'a str, time: Duration) -> Self {
        Self {
            child,
            label,
            next: Instant::now() + time,
            signals: ["-TERM", "-KILL"].iter(),
            end: None,
        }
    }

    /// Whether to stop waiting for output: the program exited some time ago, but a process that it
    /// left behind keeps its output open.
    fn is_over(&mut self) -> Result<bool> {
        let now = Instant::now();
        if self.end.is_none() {
            let status = self.child.try_wait().context("wait for a test program")?;
            self.end = status.map(|status| (now, status));
        }
        if let Some((ended, _)) = self.end {
            let over = now > ended + GRACE;
            if over {
                say(&format!(
                    "{}: something that it started is still running",
                    self.label
                ));
            }
            return Ok(over);
        }
        if now > self.next
            && let Some(signal) = self.signals.next()
        {
            say(&format!(
                "{}: takes too long, ending it (kill {signal})",
                self.label
            ));
            self.next = now + GRACE;
            // The process may have exited meanwhile.
            drop(
                command("kill")
                    .arg(signal)
                    .arg(self.child.id().to_string())
                    .status(),
            );
        }
        Ok(false)
    }

    /// Waits for the exit of a program whose output has ended.
    fn wait(mut self) -> Result<ExitStatus> {
        loop {
            self.is_over()?;
            if let Some((_, end)) = self.end {
                return Ok(end);
            }
            thread::sleep(EXIT_TIMEOUT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, time: Duration) -> Outcome {
        let limits = Limits {
            time,
            output: Output::Silent,
        };
        run(command("sh").args(["-c", script]), "a script", &limits).unwrap()
    }

    #[test]
    fn lines_are_counted() {
        let script = "echo 'test result: ok. 3 passed; 0 failed; 0 ignored'";
        assert_eq!(shell(script, GRACE).tally.to_string(), "3 passed, 0 failed");
    }

    #[test]
    fn remaining_child_process_does_not_block() {
        let script = "sleep 1 >/dev/null & echo 'test result: ok. 1 passed; 0 failed'";
        assert_eq!(shell(script, GRACE).tally.to_string(), "1 passed, 0 failed");
    }

    #[test]
    fn errors_are_kept_with_the_output() {
        let limits = Limits {
            time: GRACE,
            output: Output::Kept,
        };
        let script = "echo oh >&2; echo no";
        let outcome = run(command("sh").args(["-c", script]), "a script", &limits).unwrap();
        assert_eq!(outcome.output, ["oh", "no"]);
    }

    #[test]
    fn program_without_progress_is_killed_and_fails() {
        let outcome = shell(
            "echo running 1 test; exec sleep 60",
            Duration::from_millis(50),
        );
        assert_eq!(outcome.tally.to_string(), "0 passed, 1 failed");
        assert!(outcome.took < GRACE);
    }
}
