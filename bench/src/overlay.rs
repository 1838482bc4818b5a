//! Task to task on another node: netd's overlay by each carrier against bridge and VXLAN of the
//! kernel, between nodes that are wired alike.

use anyhow::Result;
use integration::lab::Family;

use super::fabric::Fabric;
use super::reference::{self, Member};
use super::report::Row;
use super::rounds::{Comparison, Contest};
use super::traffic::Work;
use super::{Effort, progress};

const NETWORK: &str = "bench";

const COMPARISONS: &[Comparison] = &[
    Comparison::new("native", "native", "bridge+vxlan"),
    Comparison::new("native-v6", "native v6", "bridge+vxlan v6"),
    Comparison::new("native-bare", "native", "host to host"),
    Comparison::new("bridge", "bridge", "bridge+vxlan on a bridge"),
    Comparison::new("routed", "routed", "bridge+vxlan"),
    Comparison::new("device", "device", "bridge+vxlan"),
    Comparison::new("device-v6", "device v6", "bridge+vxlan v6"),
];

/// The pairs of nodes with netd: the name of the path, then client and server.
const PAIRS: [(&str, [Member; 2]); 4] = [
    (
        "native",
        [member("ask", "n1", 11), member("answer", "n2", 12)],
    ),
    (
        "device",
        [member("dask", "n3", 13), member("danswer", "n4", 14)],
    ),
    (
        "routed",
        [member("rask", "n5", 15), member("ranswer", "n6", 16)],
    ),
    (
        "bridge",
        [member("bask", "n7", 17), member("banswer", "n8", 18)],
    ),
];
/// Those with the kernel's overlay.
const REFERENCES: [(&str, [Member; 2]); 2] = [
    (
        "bridge+vxlan",
        [member("kask", "n9", 11), member("kanswer", "n10", 12)],
    ),
    (
        "bridge+vxlan on a bridge",
        [member("kbask", "n11", 11), member("kbanswer", "n12", 12)],
    ),
];

const fn member(task: &'static str, node: &'static str, host: u8) -> Member {
    Member { task, node, host }
}

pub(super) fn run(name: &'static str, work: Work, effort: &Effort) -> Result<Vec<Row>> {
    progress(&format!(
        "{name}: a pair of nodes for each carrier and uplink"
    ));
    let mut fabric = Fabric::new(12, 8)?;
    for it in PAIRS[3].1.iter().chain(&REFERENCES[1].1) {
        fabric.bridge(it.node)?;
    }
    for (_, [client, server]) in PAIRS.iter().chain(&REFERENCES) {
        fabric.add_tasks(&[(client.task, client.node), (server.task, server.node)])?;
        fabric.ask_from(client.task)?;
        fabric.serve(server.task)?;
    }
    let mut topology = fabric.topology();
    topology.add_network(NETWORK, 1);
    for it in PAIRS.iter().flat_map(|it| &it.1) {
        topology.attach(fabric.lab(), it.task, NETWORK, it.host);
    }
    fabric.start(&topology)?;
    let ours = |name, [client, server]: &[Member; 2], family: Family| {
        fabric.path(
            name,
            client.task,
            (
                family.of(&topology.addresses(NETWORK, server.host)),
                work.port(),
            ),
        )
    };
    let theirs = |name, [client, server]: &[Member; 2], family| {
        fabric.path(
            name,
            client.task,
            (Some(server.address(family)), work.port()),
        )
    };
    let mut paths = Vec::new();
    for (name, pair) in &PAIRS {
        paths.push(ours(name, pair, Family::V4)?);
    }
    for (name, pair) in &REFERENCES {
        reference::connect(&fabric, pair)?;
        paths.push(theirs(name, pair, Family::V4)?);
    }
    let [client, server] = REFERENCES[0].1.each_ref().map(|it| it.node);
    fabric.ask_from(client)?;
    fabric.serve(server)?;
    paths.push(fabric.path(
        "host to host",
        client,
        (fabric.address(server, Family::V4), work.port()),
    )?);
    paths.push(ours("native v6", &PAIRS[0].1, Family::V6)?);
    paths.push(theirs("bridge+vxlan v6", &REFERENCES[0].1, Family::V6)?);
    paths.push(ours("device v6", &PAIRS[1].1, Family::V6)?);
    let contest = Contest {
        name,
        work,
        paths: &paths,
        comparisons: COMPARISONS,
    };
    fabric.compare(contest, effort)
}
