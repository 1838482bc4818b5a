//! Encrypted networks against plain ones, between the same nodes, and against the kernel's overlay in IPsec.

use std::net::SocketAddr;

use anyhow::Result;
use integration::lab::{Family, Lab, Mode, Spec};
use integration::netns;
use integration::process::{self, Process};

use super::fabric::{self, Fabric};
use super::reference::{self, Member};
use super::report::Row;
use super::rounds::{self, Comparison, Contest};
use super::traffic::{PORT, Path, Work};
use super::{Effort, progress};
use crate::labs;

const NAME: &str = "encrypted";

/// What is measured, with its variants against the plain network and against IPsec.
const WORKS: [(Work, [&str; 2]); 3] = [
    (Work::Transfer, ["throughput", "throughput-ipsec"]),
    (Work::Rr, ["requests", "requests-ipsec"]),
    (Work::Crr, ["connections", "connections-ipsec"]),
];

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("encrypted: two nodes with an encrypted network and a plain one");
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("crypt"), 2)
    })?;
    let mut servers = Vec::new();
    let rows = measure(&lab, &mut servers, effort);
    // They are in namespaces of netd's, not of the lab's.
    for namespace in &servers {
        process::inside(namespace)?.iter().for_each(Process::kill);
    }
    labs::retire(lab);
    rows
}

fn measure(lab: &Lab, servers: &mut Vec<String>, effort: &Effort) -> Result<Vec<Row>> {
    let mut paths = Vec::new();
    for (name, option) in [("encrypted", Some("--encrypted")), ("plain", None)] {
        let create = ["network", "create", "--attachable", name];
        let options: Vec<&str> = option.into_iter().collect();
        lab.netctl("n1", &[&create[..], &options].concat())?;
        let client = lab.attach("n1", name, &format!("{name}-client"))?;
        let server = lab.attach("n2", name, &format!("{name}-server"))?;
        fabric::quicken(&client.namespace)?;
        servers.push(server.namespace.clone());
        fabric::serve_inside(&server.namespace, &lab.file(&format!("{name}.log")))?;
        paths.push(Path {
            name,
            namespace: client.namespace,
            targets: vec![SocketAddr::new(server.address, PORT)],
            is_download: false,
        });
    }
    let mut peer = Fabric::new(2, 0)?;
    paths.extend(ipsec(&mut peer)?);
    let mut own = peer.processes()?;
    for namespace in netns::all()? {
        if namespace.starts_with(&lab.namespace("")) {
            own.extend(process::inside(&namespace)?.iter().map(|it| it.pid));
        }
    }
    let mut rows = Vec::new();
    for (work, variants) in WORKS {
        let peers = variants.into_iter().zip(&paths[1..]);
        let comparisons = peers.map(|(variant, it)| Comparison::new(variant, "encrypted", it.name));
        let comparisons: Vec<_> = comparisons.collect();
        for target in paths.iter_mut().flat_map(|it| &mut it.targets) {
            target.set_port(work.port());
        }
        let contest = Contest {
            name: NAME,
            work,
            paths: &paths,
            comparisons: &comparisons,
        };
        rows.extend(rounds::compare(contest, &own, effort)?);
    }
    peer.retire();
    Ok(rows)
}

/// `None` where the kernel has no ESP.
fn ipsec(fabric: &mut Fabric) -> Result<Option<Path>> {
    let tasks = [("ask", "n1", 11), ("answer", "n2", 12)];
    fabric.add_tasks(&tasks.map(|(task, node, _)| (task, node)))?;
    let members = tasks.map(|(task, node, host)| Member { task, node, host });
    reference::connect(fabric, &members)?;
    if let Err(error) = reference::encrypt(fabric, &members) {
        progress(&format!("IPsec is not measured, try --vm: {error:#}"));
        return Ok(None);
    }
    fabric.ask_from("ask")?;
    fabric.serve("answer")?;
    let server = (Some(members[1].address(Family::V4)), PORT);
    fabric.path("ipsec", "ask", server).map(Some)
}
