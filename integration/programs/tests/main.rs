//! Tests the eBPF programs against an oracle: random packets with random map contents run through
//! the kernel one by one, and the results are compared with those of the oracle.
//!
//! `NETD_TEST_PACKETS` sets the number of packets for each program, `NETD_TEST_SEED` the seed; a
//! failure prints its seed. With `NETD_TEST_LONG` there are ten times as many packets, with a new
//! seed each time.

#![expect(
    clippy::unwrap_used,
    reason = "tests may, and so may what only they are made of"
)]

mod compare;
mod connection;
mod corrupt;
mod direct_return;
mod distribution;
mod executed;
mod headers;
mod instructions;
mod interleavings;
mod known_issues;
mod oracle;
mod packet_builder;
mod random_state;
mod rng;
mod runner;
mod samples;
mod simulation;
mod stack;
mod tracing;
mod traffic;

/// The module of the eBPF programs that packs the results of global functions, with its tests.
#[path = "../../../ebpf/src/global/returned.rs"]
mod returned;

use anyhow::Result;

use traffic::EntryPoint;

#[test]
fn random_packets_from_tasks_in_networks() -> Result<()> {
    runner::run(
        "network",
        EntryPoint::Network,
        &[
            "sent renumbered",
            "told no-backend",
            "told no-flow",
            "told no-port",
            "told too-big",
            "sent an error",
            "to-gateway",
            "too-big",
            "no-endpoint",
        ],
    )
}

#[test]
fn random_packets_from_gateway_attachments() -> Result<()> {
    runner::run(
        "gateway",
        EntryPoint::Gateway,
        &[
            "told no-backend",
            "told too-big",
            "sent an error",
            "no-flow",
            "cross-network",
            "vxlan-from-task",
        ],
    )
}

#[test]
fn random_packets_from_the_stack_to_tasks() -> Result<()> {
    runner::run("to-task", EntryPoint::ToTask, &["unsolicited", "passed"])
}

#[test]
fn random_packets_from_other_nodes() -> Result<()> {
    runner::run(
        "overlay",
        EntryPoint::Overlay,
        &[
            "bad-mesh",
            "bad-reply",
            "sent an error",
            "sent renumbered",
            "told no-flow",
            "not-local",
            "spoofed-inner",
            "unknown-backend",
            "unknown-vni",
            "unknown-vtep",
        ],
    )
}

#[test]
fn random_packets_in_random_tunnel_headers() -> Result<()> {
    runner::run(
        "wrapped",
        EntryPoint::Wrapped,
        &[
            "bad-mesh",
            "not-local",
            "passed",
            "sent changed",
            "sent renumbered",
            "spoofed-inner",
            "unknown-vni",
            "unknown-vtep",
        ],
    )
}

#[test]
fn random_packets_from_outside() -> Result<()> {
    runner::run(
        "uplink",
        EntryPoint::Uplink,
        &[
            "told no-backend",
            "told no-flow",
            "told too-big",
            "sent an error",
            "martian",
            "passed",
        ],
    )
}
