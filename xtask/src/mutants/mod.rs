//! Mutation tests with seeded faults. Every patch in `integration/mutants/` breaks one thing and
//! names the test that must detect it. Patches are applied to copies of the tree, never to the tree
//! itself; an undetected fault reveals a gap in the tests. Faults with the same test are run
//! together, which saves building.

mod patch;
mod tree;

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use std::{fs, iter, thread};

use anyhow::{Context, Result, anyhow};

use crate::binaries::{DIRECTORY_VARIABLE, Profile};
use crate::object;
use crate::process::{print, say};
use crate::setup::{self, Toolchain};
use crate::testing::{INTEGRATION, Limits, NODES, Outcome, Output, Tally, finish, program, suite};
use crate::workspace::Workspace;

use patch::{Patch, Selection};
use tree::Tree;

/// Number of random packets for each program: fewer than in a normal test run are enough to detect
/// a fault.
const PACKETS_VARIABLE: &str = "NETD_TEST_PACKETS";
const PACKETS: &str = "30000";

/// A copy of the tree has no unpacked clients of its own.
const CLIENTS_VARIABLE: &str = "NETD_TEST_CLIENTS";

const LIMIT: Duration = Duration::from_secs(10 * 60);

/// Packages that do not need the eBPF object.
const WITHOUT_OBJECT: &[&str] = &["netd-abi", "netd-model", "netd-api", "netctl", "xtask"];

/// Result for a fault.
#[derive(Debug)]
enum MutantResult {
    /// Detected by these tests.
    Killed(Vec<String>),
    Survived,
    /// Inconclusive, for this reason.
    Void(String),
}

/// Number of copies that are built and tested at the same time.
const COPIES: usize = 2;

/// Applies the faults whose names contain `filter`, and prints the results; a detected fault counts
/// as passed.
///
/// # Errors
/// When a patch has an invalid header, or a copy cannot be created. Undetected faults only affect
/// the exit code.
pub(crate) fn execute(workspace: &Workspace, filter: Option<&str>) -> Result<ExitCode> {
    let mut patches = patch::all(workspace, filter.unwrap_or_default())?;
    patches.sort_by(|one, other| one.selection.cmp(&other.selection));
    if patches.is_empty() {
        say("no seeded fault matches");
        return Ok(finish(Tally::default()));
    }
    let toolchain = setup::tests(workspace)?;
    setup::all_labs(workspace, false)?;
    let trees: Vec<Tree> = (0..COPIES.min(patches.len()))
        .map(|number| Tree::of(workspace, number))
        .collect();
    let copies: Vec<TestTree<'_>> = trees
        .iter()
        .map(|tree| TestTree {
            tree,
            toolchain: &toolchain,
        })
        .collect();
    each(&copies, vec![(); copies.len()], |copy, ()| {
        copy.prepare(&patches)
    })?;
    let mut selections: Vec<&Selection> = patches.iter().map(|patch| &patch.selection).collect();
    selections.dedup();
    let sound: BTreeMap<_, _> = each(&copies, selections, |copy, selection| {
        Ok((selection, copy.baseline(selection)?))
    })?
    .into_iter()
    .collect();
    let results = each(&copies, patches.iter().collect(), |copy, patch| {
        let fate = match sound.get(&patch.selection) {
            Some(Ok(())) => copy.run_mutant(patch)?,
            Some(Err(reason)) => MutantResult::Void(reason.clone()),
            None => MutantResult::Void("not tried without the fault".to_owned()),
        };
        Ok(report(patch, &fate))
    })?;
    let mut tally = Tally::default();
    results.into_iter().for_each(|result| tally.add(result));
    for tree in &trees {
        tree.restore()?;
    }
    Ok(finish(tally))
}

/// Does `work` for each item in one of the copies, in all of them at the same time. Copies take items
/// from both ends in turn, so that each one mostly meets neighbours, which need similar builds.
fn each<Item: Send, Out: Send>(
    copies: &[TestTree<'_>],
    items: Vec<Item>,
    work: impl Fn(&TestTree<'_>, Item) -> Result<Out> + Sync,
) -> Result<Vec<Out>> {
    let items = Mutex::new(VecDeque::from(items));
    let next = |from_front: bool| {
        let mut items = items.lock().unwrap_or_else(PoisonError::into_inner);
        if from_front {
            items.pop_front()
        } else {
            items.pop_back()
        }
    };
    let (next, work) = (&next, &work);
    thread::scope(|scope| {
        let workers: Vec<_> = copies
            .iter()
            .enumerate()
            .map(|(number, copy)| {
                scope.spawn(move || {
                    iter::from_fn(|| next(number % 2 == 0))
                        .map(|item| work(copy, item))
                        .collect::<Result<Vec<Out>>>()
                })
            })
            .collect();
        let mut all = Vec::new();
        for worker in workers {
            all.extend(worker.join().map_err(|_| anyhow!("a panic"))??);
        }
        Ok(all)
    })
}

/// The patches that do not apply to the sources, with the reasons.
///
/// # Errors
/// When a patch has an invalid header.
pub(crate) fn outdated(workspace: &Workspace) -> Result<Vec<String>> {
    let patches = patch::all(workspace, "")?.into_iter();
    let misfit = |patch: Patch| tree::check(workspace, &patch.path).err();
    Ok(patches
        .filter_map(misfit)
        .map(|error| format!("{error:#}"))
        .collect())
}

/// A copy of the tree with its tools.
struct TestTree<'a> {
    tree: &'a Tree,
    toolchain: &'a Toolchain,
}

impl TestTree<'_> {
    /// Creates the copy, and builds the correct eBPF object if these faults need one.
    fn prepare(&self, patches: &[Patch]) -> Result<()> {
        self.tree.restore()?;
        if patches.iter().any(|it| needs_object(&it.selection)) {
            let tree = self.tree.workspace();
            object::ensure(tree, self.toolchain)?;
            let (from, to) = (object::path(tree), self.correct_object());
            fs::copy(&from, &to).with_context(|| format!("copy to {}", to.display()))?;
        }
        Ok(())
    }

    /// Runs the tests without any fault: a test that fails anyway, or does not exist, would prove
    /// nothing.
    fn baseline(&self, selection: &Selection) -> Result<Result<(), String>> {
        say(&format!("without fault: {selection}"));
        let outcome = self
            .test(selection)
            .context("build the tree without faults")?;
        Ok(check_baseline(&outcome))
    }

    fn run_mutant(&self, patch: &Patch) -> Result<MutantResult> {
        self.tree.restore()?;
        if let Err(error) = self.tree.apply(&patch.path) {
            return Ok(MutantResult::Void(format!("does not apply: {error:#}")));
        }
        Ok(match self.test(&patch.selection) {
            Err(error) => MutantResult::Void(format!("does not build: {error:#}")),
            Ok(outcome) if outcome.tally.failed > 0 => MutantResult::Killed(outcome.failures),
            Ok(_) => MutantResult::Survived,
        })
    }

    /// Builds what the tests need in the current state of the copy, and runs them.
    fn test(&self, selection: &Selection) -> Result<Outcome> {
        let tree = self.tree.workspace();
        if needs_object(selection) {
            object::ensure(tree, self.toolchain)?;
        }
        let inside = match &selection.program {
            Some(_) => self.correct_object(),
            None => object::path(tree),
        };
        let mut whole = Outcome::default();
        let wanted = cargo_selection(selection);
        for suite in suite::build_with(tree, &wanted, &inside)? {
            if suite.package() != selection.package {
                continue;
            }
            let mut program = suite.command(Some(&selection.filter));
            program.env(DIRECTORY_VARIABLE, Profile::Dev.directory(tree));
            program.env(CLIENTS_VARIABLE, self.tree.original().clients());
            program.env(PACKETS_VARIABLE, PACKETS);
            program.env(object::VARIABLE, object::path(tree));
            let limits = Limits {
                time: LIMIT,
                output: Output::Silent,
            };
            let outcome = program::run(&mut program, &suite.label(), &limits)?;
            whole.tally.add(outcome.tally);
            whole.failures.extend(outcome.failures);
        }
        Ok(whole)
    }

    /// The eBPF object without faults.
    fn correct_object(&self) -> PathBuf {
        object::path(self.tree.workspace()).with_extension("sound.o")
    }
}

fn needs_object(selection: &Selection) -> bool {
    !WITHOUT_OBJECT.contains(&selection.package.as_str())
}

fn check_baseline(outcome: &Outcome) -> Result<(), String> {
    if outcome.tally.failed > 0 {
        return Err(format!(
            "fails without the fault: {}",
            outcome.failures.join(", ")
        ));
    }
    if outcome.tally.passed == 0 {
        return Err("no such test".to_owned());
    }
    Ok(())
}

/// Multi-node tests need the daemon and the command line.
fn cargo_selection(selection: &Selection) -> Vec<&str> {
    let package = selection.package.as_str();
    let mut arguments = match &selection.program {
        Some(program) => vec!["-p", package, "--test", program],
        None if package == INTEGRATION => {
            let programs = ["-p", "netd", "-p", "netctl", "-p", package, "--bins"];
            [&programs[..], &["--test", NODES]].concat()
        }
        None => vec!["-p", package, "--tests"],
    };
    if package == suite::SIMULATIONS.0 {
        arguments.push("--profile=test");
    }
    arguments
}

fn report(patch: &Patch, fate: &MutantResult) -> Tally {
    let Patch {
        name,
        breaks,
        selection,
        ..
    } = patch;
    let (word, detail, passed) = match fate {
        MutantResult::Killed(by) => ("killed  ", format!("noticed by {}", by.join(", ")), true),
        MutantResult::Survived => ("SURVIVED", format!("not noticed by {selection}"), false),
        MutantResult::Void(reason) => ("VOID    ", reason.clone(), false),
    };
    print(&format!("{word} {name}: {breaks}; {detail}"));
    Tally {
        passed: usize::from(passed),
        failed: usize::from(!passed),
        skipped: 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_test_makes_the_result_inconclusive() {
        assert_eq!(
            check_baseline(&Outcome::default()),
            Err("no such test".to_owned())
        );
    }

    #[test]
    fn only_detected_faults_count_as_passed() {
        let patch = Patch::parse("x".into(), "Breaks: y\nTest: netd-abi z\ndiff --git").unwrap();
        let killed = report(&patch, &MutantResult::Killed(vec!["z".to_owned()]));
        assert_eq!(killed.to_string(), "1 passed, 0 failed");
        assert_eq!(
            report(&patch, &MutantResult::Survived).to_string(),
            "0 passed, 1 failed"
        );
        let void = report(&patch, &MutantResult::Void("does not apply".to_owned()));
        assert_eq!(void.to_string(), "0 passed, 1 failed");
    }
}
