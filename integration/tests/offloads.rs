//! Checksum and segmentation offloads: all combinations must work.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use integration::lab::demo::{self, HTTP_PORT, PROBE, UDP_PORT};
use integration::lab::{Family, Lab, Spec};
use integration::{can_make_labs, command, netns, probe};

use crate::routed;

/// The offloads disabled in each round on every device, and enabled again afterwards.
const ROUNDS: &[&[&str]] = &[
    &[],
    &["tx"],
    &["rx"],
    &["sg"],
    &["tso"],
    &["gso"],
    &["gro"],
    &["tso", "gso"],
    &["tx-udp_tnl-segmentation"],
    &[
        "tx-udp_tnl-segmentation",
        "tx-udp_tnl-csum-segmentation",
        "tx",
    ],
    &["tx", "rx", "sg", "tso", "gso", "gro"],
];

/// The offloads disabled on the nodes' devices only: checksums left to hardware by tasks are
/// completed after the programs have modified the packets.
const NODES_ROUNDS: &[&[&str]] = &[&["tx"], &["tx", "sg", "tso", "gso"]];

/// Bytes to transfer in each direction.
const TRANSFER: u64 = 2_000_000;
/// More than one packet, in bytes.
const DATAGRAM: usize = 3_000;
/// Number of connections to each target, enough to reach both backends.
const TIMES: usize = 4;

#[test]
fn offloads_work_with_the_vxlan_device() -> Result<()> {
    try_rounds("offload", Family::V4, &["device"; 3])
}

#[test]
fn offloads_work_with_the_vxlan_device_over_ipv6() -> Result<()> {
    try_rounds("offloadsix", Family::V6, &["device"; 3])
}

#[test]
fn offloads_work_natively() -> Result<()> {
    try_rounds("offnative", Family::V4, &["native"; 3])
}

#[test]
fn offloads_work_natively_over_ipv6() -> Result<()> {
    try_rounds("offnativesix", Family::V6, &["native"; 3])
}

#[test]
fn offloads_work_between_native_and_device() -> Result<()> {
    try_rounds("offmixed", Family::V4, &["native", "device", "device"])
}

#[test]
fn offloads_work_between_native_and_device_over_ipv6() -> Result<()> {
    try_rounds("offmixedsix", Family::V6, &["device", "native", "native"])
}

#[test]
fn offloads_work_without_encapsulation() -> Result<()> {
    if !routed::can_filter() {
        return Ok(());
    }
    try_rounds("offrouted", Family::V4, &["routed"; 3])
}

fn try_rounds(name: &str, vtep: Family, carriers: &[&str]) -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let spec = Spec {
        vtep,
        ..Spec::new(&Spec::unique_name(name), 3).with_carriers(carriers)
    };
    let mut lab = demo::up(spec)?;
    let mut topology = demo::topology(&lab);
    // Per-packet translation: otherwise the programs would have nothing to rewrite.
    topology.network[0].socket_lb = Some(false);
    lab.apply_topology(&topology)?;
    let mut failures = Vec::new();
    let document = lab.document();
    let nodes: Vec<_> = document
        .nodes
        .iter()
        .map(|it| it.namespace.clone())
        .collect();
    let all = members(&lab);
    let rounds = ROUNDS.iter().map(|round| (round, &all));
    for (round, whose) in rounds.chain(NODES_ROUNDS.iter().map(|round| (round, &nodes))) {
        switch(whose, round, "off")?;
        let before = checksum_errors(&lab)?;
        let result = if carriers.contains(&"routed") {
            routed::wait_partly_routed(&lab, || transfers(&lab))
        } else {
            transfers(&lab)
        };
        if let Err(error) = result {
            failures.push(format!("{round:?} off in {whose:?}: {error:#}"));
        }
        let after = checksum_errors(&lab)?;
        if before != after {
            failures.push(format!(
                "{round:?} off in {whose:?}: checksum errors: {before:?}, then {after:?}"
            ));
        }
        switch(whose, round, "on")?;
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    lab.down()
}

/// Transfers data between all kinds of clients and servers.
fn transfers(lab: &Lab) -> Result<()> {
    let topology = demo::topology(lab);
    for family in Family::BOTH {
        let node = lab.document().node("n1").context("a node")?;
        let node = family.of(&node.addresses).context("an address")?;
        let vip = |service: &str| topology.vip(service, family).context("a VIP");
        let pairs = [
            (
                "client",
                SocketAddr::new(node, HTTP_PORT),
                SocketAddr::new(node, UDP_PORT),
            ),
            (
                PROBE,
                SocketAddr::new(vip("web")?, 80),
                SocketAddr::new(vip("echo")?, 7),
            ),
        ];
        for (member, tcp, udp) in pairs {
            let work = || -> Result<()> {
                for _ in 0..TIMES {
                    probe::download(tcp, TRANSFER).context("download")?;
                    probe::upload(tcp, TRANSFER).context("upload")?;
                    probe::datagram(udp, DATAGRAM).context("datagram")?;
                }
                Ok(())
            };
            netns::inside(&lab.namespace(member), work)?
                .with_context(|| format!("{member} to {tcp} and {udp}"))?;
        }
    }
    Ok(())
}

/// Every namespace of the lab with its own network.
fn members(lab: &Lab) -> Vec<String> {
    let document = lab.document();
    let nodes = document.nodes.iter().map(|node| node.namespace.clone());
    let tasks = document.tasks.iter().map(|task| task.namespace.clone());
    nodes
        .chain(tasks)
        .chain([document.client.namespace.clone()])
        .collect()
}

/// Enables or disables features of every Ethernet device in these namespaces.
fn switch(namespaces: &[String], features: &[&str], state: &str) -> Result<()> {
    if features.is_empty() {
        return Ok(());
    }
    for namespace in namespaces {
        let text = command::run("ip", &["-n", namespace, "-json", "link", "show"])?;
        let links: Vec<serde_json::Value> = serde_json::from_str(&text)?;
        for link in &links {
            let name = link["ifname"].as_str().context("a name")?;
            if name == "lo" {
                continue;
            }
            // A documented limit: without GRO on netd's own VXLAN device, Linux 7.3 drops large segments that it
            // forwards from there (`SKB_BAD_GSO`).
            if features == ["gro"] && name.starts_with("vx") {
                continue;
            }
            let settings = features.iter().flat_map(|feature| [*feature, state]);
            let arguments: Vec<&str> = ["-K", name].into_iter().chain(settings).collect();
            // It changes what the device can, and fails if that is nothing.
            let _ = netns::inside(namespace, || command::run("ethtool", &arguments))?;
        }
    }
    Ok(())
}

/// Counters of packets with a wrong checksum, in every namespace.
fn checksum_errors(lab: &Lab) -> Result<Vec<(String, u64)>> {
    let mut all = Vec::new();
    for namespace in members(lab) {
        let read = || -> Result<u64> {
            let v4 = std::fs::read_to_string("/proc/thread-self/net/snmp")?;
            let v6 = std::fs::read_to_string("/proc/thread-self/net/snmp6")?;
            Ok(in_columns(&v4) + in_lines(&v6))
        };
        let count = netns::inside(&namespace, read)??;
        all.push((namespace, count));
    }
    Ok(all)
}

/// `snmp` has a line of names and a line of numbers for each protocol.
fn in_columns(text: &str) -> u64 {
    let lines: Vec<&str> = text.lines().collect();
    let pairs = lines
        .chunks(2)
        .filter_map(|pair| Some((pair.first()?, pair.get(1)?)));
    let errors = pairs.flat_map(|(names, numbers)| {
        let columns = names.split_whitespace().zip(numbers.split_whitespace());
        columns
            .filter(|(name, _)| *name == "InCsumErrors")
            .map(|(_, number)| number)
    });
    errors.filter_map(|number| number.parse::<u64>().ok()).sum()
}

/// `snmp6` has a name and a number on each line.
fn in_lines(text: &str) -> u64 {
    let errors = text.lines().filter(|line| line.contains("InCsumErrors"));
    errors
        .filter_map(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok())
        .sum()
}
