//! Runs test programs on the oldest supported kernel.

use std::env;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::binaries::{DIRECTORY_VARIABLE, Profile};
use crate::object;
use crate::process::say;
use crate::setup::Toolchain;
use crate::testing::suite::{self, Suite};
use crate::testing::{INTEGRATION, NODES, PROGRAM_TESTS, Tally};
use crate::workspace::Workspace;

use super::image::Image;
use super::kernel::Kernel;
use super::machine::{Boot, Machine};

/// Time limit of the machine: an idle host with two cores needs half of it, mostly for the
/// verifier at each start of a netd.
const LIMIT: Duration = Duration::from_secs(90 * 60);
/// The factor for time limits in tests.
pub(super) const SLOWNESS_VARIABLE: &str = "NETD_TEST_SLOWNESS";
pub(super) const SLOWNESS: &str = "30";
/// Number of random packets for each program.
const PACKETS_VARIABLE: &str = "NETD_TEST_PACKETS";
const PACKETS: &str = "400";
/// Makes the test write the record of instruction counts.
const RECORD_VARIABLE: &str = "NETD_RECORD_INSTRUCTIONS";
const RECORD: &str = "ebpf/instructions.toml";

/// Label, package, test program and test names.
type Program = (
    &'static str,
    &'static str,
    &'static str,
    &'static [&'static str],
);

/// The tests to run.
const PROGRAMS: &[Program] = &[
    (
        "instructions",
        PROGRAM_TESTS,
        "programs",
        &["instructions::"],
    ),
    (
        "dataplane",
        "netd-dataplane",
        "dataplane",
        &[
            "classic",
            "traffic_flows",
            "handle::tests::policy",
            "handle::tests::accounting",
            "maps_grow_under_load",
            "optional_maps_and_programs",
            "map_without_types",
        ],
    ),
    (
        "reachability",
        INTEGRATION,
        NODES,
        &[
            "reachability_over_an_ipv4_underlay",
            "reachability_natively_over_an_ipv6_underlay",
            "reachability_from_native_to_device_with_direct_return",
        ],
    ),
    // This kernel has bonds and VLANs.
    ("uplinks", INTEGRATION, NODES, &["stacked_uplink"]),
    ("routed", INTEGRATION, NODES, &["routing_takes_packets"]),
    // This kernel does not tell programs the source address of a route.
    ("masquerade", INTEGRATION, NODES, &["masquerading_needs_no"]),
    // Programs on this kernel decapsulate only packets of the underlay's family.
    ("offloads", INTEGRATION, NODES, &["offloads_work_natively"]),
    // Without the variants for classic tc, which is used here anyway.
    (
        "restart",
        INTEGRATION,
        NODES,
        &[
            "restart_fails_no_request",
            "edits_are_applied_at_the_next_start",
            "cleanup_removes_everything_even_after_a_kill",
            "--skip",
            "classic",
        ],
    ),
    (
        "upgrade",
        INTEGRATION,
        NODES,
        &[
            "upgrade::",
            "--skip",
            "classic",
            "--skip",
            "stored",
            "--skip",
            "releases",
        ],
    ),
    (
        "dns",
        INTEGRATION,
        NODES,
        &["dns_answers_come_from_the_queried_address"],
    ),
    // This kernel has WireGuard.
    (
        "encrypted",
        INTEGRATION,
        NODES,
        &["encrypted_by_the_kernel"],
    ),
    ("programs", PROGRAM_TESTS, "programs", &["random_packets"]),
];

/// Whether `filter` selects a test program, by its package or label.
pub(super) fn matches(filter: &str) -> bool {
    PROGRAMS.iter().any(|program| is_selected(program, filter))
}

fn is_selected((name, package, ..): &Program, filter: &str) -> bool {
    format!("{package} {name}").contains(filter)
}

/// Runs the test programs that `filter` selects.
///
/// # Errors
/// When the kernel is missing and cannot be installed, or the compilation fails.
pub(super) fn run(workspace: &Workspace, toolchain: &Toolchain, filter: &str) -> Result<Tally> {
    let kernel = Kernel::ensure(workspace)?;
    object::ensure(workspace, toolchain)?;
    let calls = build(workspace, filter)?;
    let machine = Machine::new(workspace, "programs")?;
    let image = machine.directory().join("image");
    fill(workspace, &kernel, &machine, &calls)?.write(&image)?;
    say(&format!("vm: starting Linux {}", kernel.release));
    let tally = machine.run(&Boot {
        kernel: &kernel.image(),
        initial_file_system: &image,
        parameters: "",
        devices: &[],
        time: LIMIT,
    })?;
    if tally.failed == 0 && tally.passed > 0 && env::var_os(RECORD_VARIABLE).is_some() {
        let to = workspace.root().join(RECORD);
        fs::write(to, machine.record()).context("take the record")?;
    }
    Ok(tally)
}

/// A test program with test names.
type Call = (Suite, &'static [&'static str]);

/// Builds as for the whole suite, since another selection would compile dependencies with other features; returns the
/// programs that `filter` selects.
fn build(workspace: &Workspace, filter: &str) -> Result<Vec<Call>> {
    let suites = suite::build_all(workspace)?;
    let mut calls = Vec::new();
    for (_, package, target, arguments) in PROGRAMS.iter().filter(|it| is_selected(it, filter)) {
        let suite = suites.iter().find(|it| it.is(package, target)).cloned();
        let suite = suite.with_context(|| format!("{package} has no tests {target}"))?;
        calls.push((suite, *arguments));
    }
    Ok(calls)
}

/// Creates the image.
fn fill(
    workspace: &Workspace,
    kernel: &Kernel,
    machine: &Machine,
    calls: &[Call],
) -> Result<Image> {
    let root = workspace.root();
    let bin = Profile::Dev.directory(workspace);
    let mut image = Image::new(kernel)?;
    let mut script = String::new();
    let record = root.join(RECORD);
    for (name, value) in [
        (DIRECTORY_VARIABLE, bin.display().to_string()),
        (SLOWNESS_VARIABLE, SLOWNESS.to_owned()),
        (PACKETS_VARIABLE, PACKETS.to_owned()),
        ("RUST_LIB_BACKTRACE", "0".to_owned()),
        ("RECORD", record.display().to_string()),
    ] {
        script.push_str(&format!("export {name}={value}\n"));
    }
    if env::var_os(RECORD_VARIABLE).is_some() {
        script.push_str(&format!("export {RECORD_VARIABLE}=1\n"));
    }
    image.file(&record);
    let object = object::path(workspace);
    image.file(&object.with_file_name("fault.bpf.o"));
    image.file(&object);
    for name in ["netd", "netctl", "netd-lab"] {
        image.program(&bin.join(name), &machine.directory().join(name))?;
    }
    for (suite, arguments) in calls {
        let path = suite.executable();
        let name = path.file_name().unwrap_or_default();
        image.program(path, &machine.directory().join(name))?;
        image.directory(suite.directory());
        script.push_str(&call(suite, path, arguments));
    }
    image.text("/vm/run", script);
    Ok(image)
}

/// A line of the script. Tests run one at a time, since parallel tests are not faster when
/// emulated.
fn call(suite: &Suite, path: &Path, arguments: &[&str]) -> String {
    let directory = suite.directory().display();
    format!(
        "program '{}' '{directory}' '{}' --test-threads=1 {}\n",
        suite.label(),
        path.display(),
        arguments.join(" "),
    )
}
