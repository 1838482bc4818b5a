//! The cost of masquerading, for the connections of tasks and for those of the host.

use anyhow::Result;
use integration::lab::Family;

use super::Effort;
use super::fabric::Fabric;
use super::report::Row;
use super::rounds::{Comparison, Contest};
use super::traffic::{PORT, Work};

/// From a task to the outside.
pub(super) fn egress(effort: &Effort) -> Result<Vec<Row>> {
    let fabric = nodes()?;
    fabric.serve("client")?;
    let [v4, v6] = fabric.lab().underlay().client().map(|it| (Some(it), PORT));
    let contest = Contest {
        name: "egress-crr",
        work: Work::Crr,
        paths: &[
            fabric.path("ebpf", "t1", v4)?,
            fabric.path("nftables", "t2", v4)?,
            fabric.path("ebpf v6", "t1", v6)?,
            fabric.path("nftables v6", "t2", v6)?,
        ],
        comparisons: &[
            Comparison::new("ebpf", "ebpf", "nftables"),
            Comparison::new("ebpf-v6", "ebpf v6", "nftables v6"),
        ],
    };
    fabric.compare(contest, effort)
}

/// From outside to a process of the host.
pub(super) fn host(effort: &Effort) -> Result<Vec<Row>> {
    let fabric = nodes()?;
    fabric.ask_from("client")?;
    let path = |name, node| {
        fabric.serve(node)?;
        fabric.path(name, "client", (fabric.address(node, Family::V4), PORT))
    };
    let contest = Contest {
        name: "host-crr",
        work: Work::Crr,
        paths: &[
            path("ebpf", "n1")?,
            path("bare host", "n3")?,
            path("nftables", "n2")?,
        ],
        comparisons: &[
            Comparison::new("ebpf", "ebpf", "bare host"),
            Comparison::new("nftables", "nftables", "bare host"),
        ],
    };
    fabric.compare(contest, effort)
}

/// n1 masquerades in eBPF and n2 by nftables, each for one task; n3 has no netd.
fn nodes() -> Result<Fabric> {
    let mut fabric = Fabric::new(3, 2)?;
    fabric.set_args("n1", &["--masquerade=ebpf"]);
    fabric.add_tasks(&[("t1", "n1"), ("t2", "n2")])?;
    let mut topology = fabric.topology();
    topology.add_network("bench", 1);
    for (task, host) in [("t1", 11), ("t2", 12)] {
        topology.attach(fabric.lab(), task, "bench", host);
        fabric.ask_from(task)?;
    }
    fabric.start(&topology)?;
    Ok(fabric)
}
