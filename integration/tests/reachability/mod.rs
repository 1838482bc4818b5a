//! Reachability matrix: every kind of client, local and remote backends, both transports and
//! address families; VIPs translated at the socket and per packet.
//!
//! One lab for all cases. Failures are collected.

mod cases;
mod interfaces;
mod setup;

use anyhow::{Result, ensure};
use integration::can_make_labs;
use integration::lab::Family;

use cases::Case;
use setup::{Setup, TestLab, Translated};

const BY_DEVICE: [&str; 3] = ["device"; 3];
const NATIVELY: [&str; 3] = ["native"; 3];

#[test]
fn reachability_over_an_ipv4_underlay() -> Result<()> {
    try_everything(Setup {
        name: "reach",
        vtep: Family::V4,
        translated: Translated::BySocket,
        carriers: BY_DEVICE,
        returns: "via",
    })
}

#[test]
fn reachability_without_socket_hooks() -> Result<()> {
    try_everything(Setup {
        name: "reachpkt",
        vtep: Family::V4,
        translated: Translated::PerPacket,
        carriers: BY_DEVICE,
        returns: "via",
    })
}

#[test]
fn reachability_over_an_ipv6_underlay() -> Result<()> {
    try_everything(Setup {
        name: "reachsix",
        vtep: Family::V6,
        translated: Translated::BySocket,
        carriers: BY_DEVICE,
        returns: "via",
    })
}

#[test]
fn reachability_natively_over_an_ipv4_underlay() -> Result<()> {
    try_everything(Setup {
        name: "reachnat",
        vtep: Family::V4,
        translated: Translated::PerPacket,
        carriers: NATIVELY,
        returns: "via",
    })
}

#[test]
fn reachability_natively_over_an_ipv6_underlay() -> Result<()> {
    try_everything(Setup {
        name: "reachnatsix",
        vtep: Family::V6,
        translated: Translated::PerPacket,
        carriers: NATIVELY,
        returns: "via",
    })
}

#[test]
fn reachability_natively_by_socket() -> Result<()> {
    try_everything(Setup {
        name: "reachnatsock",
        vtep: Family::V4,
        translated: Translated::BySocket,
        carriers: NATIVELY,
        returns: "via",
    })
}

#[test]
fn reachability_from_native_to_device() -> Result<()> {
    try_everything(Setup {
        name: "reachmix",
        vtep: Family::V4,
        translated: Translated::PerPacket,
        carriers: ["native", "device", "native"],
        returns: "via",
    })
}

#[test]
fn reachability_from_device_to_native() -> Result<()> {
    try_everything(Setup {
        name: "reachmixsix",
        vtep: Family::V6,
        translated: Translated::BySocket,
        carriers: ["device", "native", "device"],
        returns: "via",
    })
}

#[test]
fn reachability_with_direct_return() -> Result<()> {
    try_everything(Setup {
        name: "reachdsr",
        vtep: Family::V4,
        translated: Translated::PerPacket,
        carriers: BY_DEVICE,
        returns: "dsr",
    })
}

#[test]
fn reachability_natively_with_direct_return() -> Result<()> {
    try_everything(Setup {
        name: "reachdsrnat",
        vtep: Family::V6,
        translated: Translated::BySocket,
        carriers: NATIVELY,
        returns: "dsr",
    })
}

#[test]
fn reachability_from_native_to_device_with_direct_return() -> Result<()> {
    try_everything(Setup {
        name: "reachdsrmix",
        vtep: Family::V4,
        translated: Translated::PerPacket,
        carriers: ["native", "device", "native"],
        returns: "dsr",
    })
}

#[test]
fn reachability_without_encapsulation() -> Result<()> {
    if !crate::routed::can_filter() {
        return Ok(());
    }
    try_everything(Setup {
        name: "reachrouted",
        vtep: Family::V4,
        translated: Translated::PerPacket,
        carriers: ["routed"; 3],
        returns: "via",
    })
}

fn try_everything(setup: Setup) -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::up(setup)?;
    if setup.carriers.contains(&"routed") {
        crate::routed::wait_partly_routed(&bench.lab, || try_cases(&bench))?;
    }
    try_cases(&bench)?;
    bench.lab.down()
}

fn try_cases(bench: &TestLab) -> Result<()> {
    let cases: Vec<Case> = cases::cases().collect();
    let failures: Vec<String> = cases
        .iter()
        .filter_map(|case| {
            Some(format!(
                "{}: {:#}",
                case.title(),
                bench.try_case(case).err()?
            ))
        })
        .collect();
    let (failed, all) = (failures.len(), cases.len());
    ensure!(
        failures.is_empty(),
        "{failed} of {all} failed:\n{}",
        failures.join("\n")
    );
    Ok(())
}
