//! Clusters with managers: services and clients while nodes and managers join, leave, are cut off
//! or fail.

mod attachments;
mod catalog;
mod containers;
mod encrypted;
mod endurance;
mod faults;
mod floating;
mod hiccups;
mod host;
mod host_ports;
mod images;
mod isolation;
mod keys;
mod logs;
mod losses;
mod monitoring;
mod mounts;
mod objects;
mod outsiders;
mod policy;
mod registry;
mod roles;
mod shutdown;
mod stacks;
mod standalone;
mod stores;
mod subnets;
mod traffic;
mod trust;
mod under_load;
mod upkeep;
mod views;
mod volumes;
pub(crate) mod writes;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::{Family, Lab, Mode, Spec};
use integration::load::{self, Plan, Running};
use integration::{binaries, command, image, netns, wait};

/// The service's published port.
const PORT: u16 = 8080;

/// Time limit for replacing lost tasks: netd's own target.
const REPLACED: Duration = Duration::from_secs(8);

/// Runs one test at a time: delays on a busy machine would exceed netd's time limits.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Three managers, n1 to n3, and two workers.
fn five(prefix: &str) -> Result<Lab> {
    Lab::started(Spec {
        mode: Mode::Cluster { managers: 3 },
        ..Spec::new(&Spec::unique_name(prefix), 5)
    })
}

/// Starts clients outside that connect to a node's port until they are stopped.
fn busy(lab: &Lab, node: &str) -> Result<Running> {
    let plan = Plan::background(load::Mode::Crr, target(lab, node, Family::V4)?);
    let running = netns::inside(&lab.namespace("client"), || load::start(&plan))?;
    running.wait_for_more(50)?;
    Ok(running)
}

fn target(lab: &Lab, node: &str, family: Family) -> Result<SocketAddr> {
    let entry = lab.document().node(node).context("a node")?;
    let address = family.of(&entry.addresses).context("an address")?;
    Ok(SocketAddr::new(address, PORT))
}

/// What a shell script prints that uses netctl on a node.
fn run_script(lab: &Lab, node: &str, script: &str) -> Result<String> {
    let netctl = binaries::find("netctl")?.display().to_string();
    let socket = lab.socket(node).display().to_string();
    let prelude =
        format!("export NETCTL_SOCKET={socket} netctl={netctl}\nnetctl() {{ {netctl} \"$@\"; }}\n");
    command::run("sh", &["-c", &(prelude + script)])
}

/// A cluster of one node, whose netd has these options and the image `web:1`.
pub(crate) fn node_with(prefix: &str, options: &[&str]) -> Result<Lab> {
    named_node(&Spec::unique_name(prefix), options)
}

/// The [shared](Lab::shared) cluster of one node, with the image `web:1`.
fn shared_node() -> Result<Lab> {
    Lab::shared("node", |name| named_node(name, &[]))
}

fn named_node(name: &str, options: &[&str]) -> Result<Lab> {
    let mut spec = Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(name, 1)
    };
    spec.node_args.insert(
        "n1".to_owned(),
        options.iter().map(|it| (*it).to_owned()).collect(),
    );
    let lab = Lab::started(spec)?;
    image::write("web:1", &lab.file("web.tar"))?;
    run_in(&lab, "netctl image load web.tar")?;
    Ok(lab)
}

/// Runs a script for n1 in the lab's directory, up to its first error. `soon` repeats a command until it succeeds.
pub(crate) fn run_in(lab: &Lab, script: &str) -> Result<String> {
    let (directory, client) = (lab.file(""), lab.namespace("client"));
    let prelude = format!(
        r#"set -e; cd {}; export CLIENT={client} NODE={} DOCKER_HOST=unix://$NETCTL_SOCKET DOCKER_CONFIG=$PWD/.docker
        soon() {{ for _ in $(seq 300); do "$@" && return; sleep 0.1; done; return 1; }}
        not() {{ ! "$@"; }}
        set -x
        "#,
        directory.display(),
        lab.underlay().node(0)[0],
    );
    run_script(lab, "n1", &(prelude + script))
}

/// Checks that the service answers on every node, by both families.
fn all_answer(lab: &Lab) -> Result<()> {
    for node in lab.running_nodes() {
        for family in Family::BOTH {
            let url = format!("http://{}/", target(lab, &node, family)?);
            let args = ["--silent", "--show-error", "--max-time", "4", &url];
            let answers = || command::run_inside(&lab.namespace("client"), "curl", &args);
            wait::until(REPLACED, &format!("{url} answers"), || answers().is_ok())
                .with_context(|| format!("{:?}", answers()))?;
        }
    }
    Ok(())
}

/// Waits until `count` tasks run, none of them on `node`.
fn all_run_without(lab: &Lab, count: usize, node: &str) -> Result<()> {
    wait::until(
        REPLACED,
        &format!("{count} tasks run without {node}"),
        || {
            lab.running_tasks("web")
                .is_ok_and(|all| all.len() == count && all.iter().all(|it| it["Node"] != node))
        },
    )
    .with_context(|| format!("{:?}", lab.running_tasks("web")))
}

/// Checks that no two tasks have an address in common.
fn addresses_are_unique(lab: &Lab) -> Result<()> {
    let mut seen = BTreeSet::new();
    for task in lab.running_tasks("web")? {
        let networks = task["Networks"].as_array().cloned().unwrap_or_default();
        for network in networks {
            for address in network["Addresses"].as_array().into_iter().flatten() {
                let place = (network["Network"].to_string(), address.to_string());
                ensure!(seen.insert(place), "{address} is given twice: {task}");
            }
        }
    }
    Ok(())
}
