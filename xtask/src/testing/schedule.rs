//! Runs jobs in parallel: first the shared ones, then those with time limits one by one, and
//! computations at the same time.

use std::num::NonZero;
use std::sync::{Mutex, PoisonError};
use std::thread;

use anyhow::{Result, anyhow};

use super::job::{Concurrency, Job};
use super::outcome::{Outcome, Tally};
use super::program::{self, Limits};
use crate::process::print;

/// Maximum number of parallel labs, independent of the number of processors: each node attaches a
/// program to the hooks of the root cgroup, which are limited to 64, and a lab has up to five
/// nodes.
const MOST_LABS: usize = 8;

/// A finished job with its label.
type Done = Vec<(String, Outcome)>;

/// Runs all jobs and prints a line for each; if a test has failed, preceded by its output.
///
/// # Errors
/// When a job cannot be started; the others were run.
pub(super) fn run(jobs: Vec<Job>, limits: &Limits) -> Result<Done> {
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    let of = |concurrency| move |job: &Job| job.concurrency == concurrency;
    let (computations, others): (Vec<_>, _) = jobs.into_iter().partition(of(Concurrency::Any));
    let (timed, shared): (Vec<_>, _) = others.into_iter().partition(of(Concurrency::Timed));
    thread::scope(|scope| {
        let computing = scope.spawn(|| run_parallel(computations, processors, limits));
        let mut done = run_parallel(shared, MOST_LABS.min(2 * processors), limits);
        done.extend(run_parallel(timed, 1, limits));
        let computed = computing.join().map_err(|_| anyhow!("a panic"))?;
        done.into_iter().chain(computed).collect()
    })
}

/// Runs jobs in order, with a maximum number in parallel.
fn run_parallel(jobs: Vec<Job>, lanes: usize, limits: &Limits) -> Vec<Result<(String, Outcome)>> {
    let jobs = Mutex::new(jobs.into_iter());
    let next = || jobs.lock().unwrap_or_else(PoisonError::into_inner).next();
    let done = Mutex::new(Vec::new());
    let work = || {
        while let Some(mut job) = next() {
            let outcome = program::run(&mut job.command, &job.label, limits);
            if let Ok(outcome) = &outcome {
                report(&job.label, outcome);
            }
            let outcome = outcome.map(|outcome| (job.label, outcome));
            done.lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(outcome);
        }
    };
    thread::scope(|scope| (0..lanes).for_each(|_| drop(scope.spawn(work))));
    done.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Prints the result of a job in one write, since other threads print as well.
fn report(label: &str, outcome: &Outcome) {
    let Tally { passed, failed } = outcome.tally;
    if passed + failed + outcome.ignored == 0 {
        return;
    }
    let state = if failed == 0 { "ok    " } else { "FAILED" };
    let mut text = String::new();
    if failed > 0 {
        text = outcome.output.join("\n") + "\n";
    }
    text.push_str(&format!("{state} {label}: "));
    if passed + failed + outcome.ignored > 1 {
        text.push_str(&format!("{passed} passed, {failed} failed, "));
    }
    if outcome.ignored > 0 {
        text.push_str(&format!("{} ignored, ", outcome.ignored));
    }
    let [took, computed] = [outcome.took, outcome.computed].map(|it| it.as_secs_f64());
    text.push_str(&format!("{took:.1} s, CPU {computed:.1} s"));
    for skip in outcome.skips() {
        text.push_str(&format!("\n       {skip}"));
    }
    print(&text);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::process::command;
    use crate::testing::Output;

    #[test]
    fn every_job_runs_once() {
        let job = |number: usize| {
            let mut run = command("sh");
            run.args(["-c", "echo 'test result: ok. 1 passed; 0 failed'"]);
            Job {
                label: number.to_string(),
                concurrency: [Concurrency::Shared, Concurrency::Timed, Concurrency::Any]
                    [number % 3],
                command: run,
            }
        };
        let limits = Limits {
            time: Duration::from_secs(20),
            output: Output::Kept,
        };
        let done = run((0..9).map(job).collect(), &limits).unwrap();
        let mut labels: Vec<_> = done.iter().map(|(label, _)| label.as_str()).collect();
        labels.sort_unstable();
        assert_eq!(labels, ["0", "1", "2", "3", "4", "5", "6", "7", "8"]);
        assert!(done.iter().all(|(_, outcome)| outcome.tally.passed == 1));
    }
}
