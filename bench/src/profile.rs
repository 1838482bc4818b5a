//! `--profile`: where the CPU time of an operation goes, by `perf`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{Read as _, Write as _};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use integration::command;

use super::progress;

/// Functions with a smaller share, their callees included, are left out.
const SMALLEST: f64 = 0.002;
/// The kernel's function of a CPU that sleeps.
const IDLE: &str = "default_idle_call";

/// The samples of one function.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Samples {
    /// With its callees.
    total: u32,
    own: u32,
}

/// Samples all CPUs during `work`, which returns its cost in nanoseconds per operation, and prints that cost by function.
pub(super) fn show(name: &str, work: impl FnOnce() -> Result<f64>) -> Result<()> {
    let directory = tempfile::tempdir().context("make a directory for the profile")?;
    let file = directory.path().join("perf.data").display().to_string();
    // perf samples while `cat` runs: from its first echo to the end of its input.
    let mut perf = Command::new("perf")
        .args("record --quiet --all-cpus -g --no-buildid --event cpu-clock --freq 3001".split(' '))
        .args(["--output", &file, "--", "cat"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("start perf, of the package linux-perf")?;
    let pipes = perf.stdin.as_mut().zip(perf.stdout.as_mut());
    let (input, output) = pipes.context("the pipes of perf")?;
    let echo = input
        .write_all(b"\n")
        .and_then(|()| output.read_exact(&mut [0]));
    let cost = echo.context("start sampling").and_then(|()| work());
    let status = perf.wait().context("wait for perf")?;
    ensure!(status.success(), "perf ended with {status}");
    let cost = cost?;
    let stacks = command::run(
        "perf",
        &["script", "--input", &file, "--fields", "comm,ip,sym"],
    )?;
    let (functions, all) = count(&stacks);
    let mut functions: Vec<_> = functions.into_iter().collect();
    functions.sort_by_key(|(_, it)| std::cmp::Reverse(it.total));
    let mut text = format!("profile of {name}: {cost:.0} ns\n   TOTAL      OWN FUNCTION");
    let share = |samples| f64::from(samples) / f64::from(all);
    for (function, it) in functions.iter().filter(|it| share(it.1.total) >= SMALLEST) {
        let (total, own) = (share(it.total) * cost, share(it.own) * cost);
        write!(text, "\n{total:8.0} {own:8.0} {function}")?;
    }
    progress(&text);
    Ok(())
}

/// Sums the output of `perf script` by function, without sleeping CPUs and perf itself; returns the number of samples too.
fn count(stacks: &str) -> (BTreeMap<&str, Samples>, u32) {
    let (mut functions, mut all) = (BTreeMap::<_, Samples>::new(), 0);
    for stack in stacks.split("\n\n") {
        let mut lines = stack.lines();
        let process = lines.next().unwrap_or_default().trim();
        let frames = lines.filter_map(|line| Some(line.trim().split_once(' ')?.1));
        let mut frames: Vec<_> = frames.collect();
        let Some(&innermost) = frames.first() else {
            continue;
        };
        if process == "perf" || frames.iter().take(3).any(|it| *it == IDLE) {
            continue;
        }
        all += 1;
        functions.entry(innermost).or_default().own += 1;
        // A packet passes a function once for each namespace.
        frames.sort_unstable();
        frames.dedup();
        for frame in frames {
            functions.entry(frame).or_default().total += 1;
        }
    }
    (functions, all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_counts_once_in_a_stack_and_sleep_not_at_all() {
        let (functions, all) = count(
            "client\n\t1 xmit\n\t2 receive\n\t3 xmit\n\nclient\n\t2 receive\n\n\
             swapper\n\t4 halt\n\t5 default_idle_call\n\nperf\n\t6 write\n\n",
        );
        let expected = [
            ("receive", Samples { total: 2, own: 1 }),
            ("xmit", Samples { total: 1, own: 1 }),
        ];
        assert_eq!((functions, all), (expected.into(), 2));
    }
}
