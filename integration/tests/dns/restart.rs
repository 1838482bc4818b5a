//! Name resolution while netd restarts.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::lab::demo::PROBE;
use integration::{can_make_labs, wait};

use super::client::{A, TestLab, ask, found};

const TIMEOUT: Duration = Duration::from_secs(2);

#[test]
fn dns_works_while_netd_restarts() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut bench = TestLab::up("dnswait")?;
    let tasks = bench.lab.document().tasks.clone();
    let nodes: BTreeSet<String> = tasks.iter().map(|task| task.node.clone()).collect();
    let client = tasks.into_iter().find(|task| task.name == PROBE);
    let node = client.context("a task")?.node;
    let lab = bench.lab.namespace("");
    wait::until(wait::scaled(TIMEOUT), "one on each node", || {
        holders(&lab).is_ok_and(|found| found.len() == nodes.len())
    })?;
    bench.wait_holder(&node)?;
    for is_killed in [true, false] {
        if is_killed {
            bench.lab.kill(&node)?;
        } else {
            bench.lab.stop(&node)?;
        }
        for is_there in [false, true] {
            if is_there {
                bench.lab.start(&node)?;
            }
            let answer = bench.inside(|| ask("web", A))?;
            ensure!(answer == found(&["10.0.1.2"]), "{answer:?}");
        }
    }
    let holders = holders(&lab)?;
    ensure!(holders.len() == nodes.len(), "others: {holders:?}");
    bench.lab.down()?;
    wait::until(TIMEOUT, "they have ended", || {
        !holders.iter().any(|process| process.exists())
    })
}

/// The processes that hold the DNS sockets of a lab's tasks.
fn holders(lab: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let path = entry?.path();
        let line = fs::read_to_string(path.join("cmdline")).unwrap_or_default();
        if line.starts_with(&format!("netd\0hold\0/run/netd/{lab}")) {
            found.push(path);
        }
    }
    Ok(found)
}
