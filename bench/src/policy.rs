//! A server with a network policy, on a node with 10,000 rules, against a server without one on the same node; and the
//! same with nftables over the kernel's overlay.

use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use integration::lab::{Family, Lab, Mode, Spec};
use integration::{binaries, command, netns, process};

use super::fabric::{self, Fabric};
use super::reference::{self, Member};
use super::report::Row;
use super::rounds::{self, Comparison, Contest};
use super::traffic::{PORT, Path, Work};
use super::{Effort, progress};
use crate::labs;

/// So many services on the server's node have so many rules each.
const SERVICES: u16 = 40;
const RULES: u16 = 250;

/// Each work with its variants: netd with and without a policy, netd against nftables, nftables with and without.
const WORKS: [(Work, [&str; 3]); 3] = [
    (Work::Crr, ["crr", "crr-nftables", "crr-of-nftables"]),
    (Work::Rr, ["rr", "rr-nftables", "rr-of-nftables"]),
    (Work::Udp, ["udp", "udp-nftables", "udp-of-nftables"]),
];

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("policy: two nodes with netd, two pairs with bridge and VXLAN");
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("policy"), 2)
    })?;
    let mut peer = Fabric::new(4, 0)?;
    let paths = [with_netd(&lab)?, with_nftables(&mut peer)?].concat();
    let mut own = peer.processes()?;
    for namespace in netns::all()? {
        if namespace.starts_with(&lab.namespace("")) {
            own.extend(process::inside(&namespace)?.iter().map(|it| it.pid));
        }
    }
    let mut rows = Vec::new();
    for (work, [ours, against, theirs]) in WORKS {
        let comparisons = &[
            Comparison::new(ours, "guarded", "open"),
            Comparison::new(against, "guarded", "nftables"),
            Comparison::new(theirs, "nftables", "no nftables"),
        ];
        let (name, paths) = ("policy", &paths[..]);
        let contest = Contest {
            name,
            work,
            paths,
            comparisons,
        };
        rows.extend(rounds::compare(contest, &own, effort)?);
    }
    peer.retire();
    labs::retire(lab);
    Ok(rows)
}

/// Ports that no client uses.
fn unused_ports(service: u16) -> impl Iterator<Item = u16> {
    (0..RULES).map(move |rule| 10_000 + 2 * (service * RULES + rule))
}

fn with_netd(lab: &Lab) -> Result<Vec<Path>> {
    lab.netctl("n1", &["network", "create", "--attachable", "bench"])?;
    let client = lab.attach("n1", "bench", "client")?;
    fabric::quicken(&client.namespace)?;
    let create = |name: &str, rest: &[&str]| {
        let place = ["--network", "bench", "--constraint", "node.hostname==n2"];
        lab.netctl(
            "n1",
            &[
                &["service", "create", "--on-host", "--name", name][..],
                &place,
                rest,
            ]
            .concat(),
        )
    };
    let rules = |service| {
        unused_ports(service)
            .map(|it| format!("container:client:{it}"))
            .collect::<Vec<_>>()
            .join(",")
    };
    for service in 1..SERVICES {
        create(
            &format!("other{service}"),
            &["--detach", "--allow-from", &rules(service), "sleep", "1d"],
        )?;
    }
    // It enlarges its receive buffers beyond the limit.
    let server = binaries::find("netd-bench")?.display().to_string();
    let allowed = format!(
        "{},container:client:{PORT},container:client:{PORT}/udp",
        rules(0)
    );
    create(
        "guarded",
        &[
            "--allow-from",
            &allowed,
            "--cap-add=NET_ADMIN",
            &server,
            "--respond",
        ],
    )?;
    create("open", &["--cap-add=NET_ADMIN", &server, "--respond"])?;
    (1..SERVICES).try_for_each(|it| lab.wait_tasks(&format!("other{it}"), 1))?;
    let path = |name| {
        let task = lab.running_tasks(name)?.pop().context("a task")?;
        let id = task["ID"].as_str().context("an ID")?;
        fabric::quicken(&format!("{}-{id}", lab.namespace("n2")))?;
        let address = serde_json::from_value(task["Networks"][0]["Addresses"][0].clone())?;
        Ok(Path {
            name,
            namespace: client.namespace.clone(),
            targets: vec![SocketAddr::new(address, PORT)],
            is_download: false,
        })
    };
    ["guarded", "open"].map(path).into_iter().collect()
}

/// The rules are a set, which is the fastest form, and established connections skip it.
fn with_nftables(fabric: &mut Fabric) -> Result<Vec<Path>> {
    let tasks = [
        ("ask", "n1", 11),
        ("guarded", "n2", 12),
        ("oask", "n3", 11),
        ("open", "n4", 12),
    ];
    fabric.add_tasks(&tasks.map(|(task, node, _)| (task, node)))?;
    let members = tasks.map(|(task, node, host)| Member { task, node, host });
    let pairs = members.as_chunks().0;
    let client = members[0].address(Family::V4);
    let ports = (0..SERVICES).flat_map(unused_ports).chain([PORT]);
    let elements: Vec<_> = ports.map(|it| format!("{client} . {it}")).collect();
    let rules = format!(
        "table inet bench {{\n set allowed {{ type ipv4_addr . inet_service; elements = {{ {} }} }}\n \
         chain input {{\n type filter hook input priority 0; policy drop\n ct state established,related accept\n \
         iif lo accept\n meta l4proto {{ tcp, udp }} ip saddr . th dport @allowed accept\n }}\n}}\n",
        elements.join(", ")
    );
    let file = fabric.lab().file("policy.nft");
    std::fs::write(&file, rules)?;
    command::run_inside(
        &fabric.lab().namespace("guarded"),
        "nft",
        &["-f", &file.to_string_lossy()],
    )?;
    let paths = ["nftables", "no nftables"].into_iter().zip(pairs);
    let paths = paths.map(|(name, pair @ [client, server])| {
        reference::connect(fabric, pair)?;
        fabric.ask_from(client.task)?;
        fabric.serve(server.task)?;
        fabric.path(name, client.task, (Some(server.address(Family::V4)), PORT))
    });
    paths.collect()
}
