//! A node holds only the networks of its own tasks and the published ports, and still answers for the whole cluster.

use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::lab::{Family, Lab, Mode, Spec};
use integration::load::{self, Plan};
use integration::{can_make_labs, netns, wait};
use serde_json::Value;

use super::{PORT, busy, run_in, target};

const TIMEOUT: Duration = Duration::from_secs(30);

fn wait_for_services(lab: &Lab, node: &str, count: u64) -> Result<()> {
    wait::until(TIMEOUT, &format!("{node} holds {count} services"), || {
        lab.ask(node, "status").unwrap_or_default()["Counts"]["Services"] == count
    })
}

/// The answers about the cluster that must not depend on the node, without the node's own counters and interfaces.
fn answers(lab: &Lab, node: &str) -> Result<Vec<Value>> {
    let fields = |object: &Value, names: &[&str]| -> Value {
        names.iter().map(|name| object[name].clone()).collect()
    };
    let each = |list: &Value, names: &[&str]| -> Value {
        let objects = list.as_array().into_iter().flatten();
        objects.map(|object| fields(object, names)).collect()
    };
    let backend = ["ID", "Endpoint", "Node", "Address", "State"];
    let mut answers = Vec::new();
    for service in ["web", "db"] {
        let vip = lab.ask(node, &format!("vips/{service}"))?;
        ensure!(vip["Backends"][0]["Node"].is_string(), "{node}: {vip}");
        answers.push(fields(&vip, &["ID", "Network", "Addresses"]));
        answers.extend(["Backends", "Published"].map(|side| each(&vip[side], &backend)));
    }
    let endpoint = ["Name", "Network", "Node", "Addresses", "Services"];
    answers.push(each(&lab.ask(node, "vips")?, &["Name", "Addresses"]));
    answers.push(each(&lab.ask(node, "endpoints")?, &endpoint));
    answers.push(fields(&lab.ask(node, "endpoints/db.1")?, &endpoint));
    answers.push(each(&lab.ask(node, "ports")?, &["Port", "Backends"]));
    let network = lab.ask(node, "networks/app")?;
    answers.push(fields(&network, &["Endpoints", "Services"]));
    for from in [&[][..], &["--from", "db.1"]] {
        let query = [&["dns", "query", "web"], from].concat();
        answers.push(lab.netctl(node, &query)?.into());
    }
    Ok(answers)
}

#[test]
fn a_node_joins_and_leaves_a_network_while_its_published_ports_are_in_use() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut spec = Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("views"), 4)
    };
    let outside = vec!["--routing-mesh=off".to_owned()];
    spec.node_args.insert("n4".to_owned(), outside);
    let lab = Lab::started(spec)?;
    let script = "netctl network create --attachable app
        netctl service create --name db --network app --constraint node.hostname==n2 --on-host sleep 600";
    run_in(&lab, script)?;
    lab.serve_web(2, &["--network", "app", "--constraint=node.hostname==n2"])?;
    for (node, services) in [("n2", 2), ("n3", 1), ("n4", 1)] {
        wait_for_services(&lab, node, services)?;
    }
    for node in ["n3", "n4"] {
        let both = || Ok::<_, anyhow::Error>((answers(&lab, node)?, answers(&lab, "n2")?));
        let agreed = wait::until(TIMEOUT, "the nodes answer alike", || {
            both().is_ok_and(|(partial, attached)| partial == attached)
        });
        ensure!(agreed.is_ok(), "{node}: {:#?}", both());
    }
    let trace = lab.netctl("n1", &["trace", "db", "web:8080"])?;
    ensure!(trace.contains("into web."), "{trace}");
    let closed = target(&lab, "n4", Family::V4)?;
    let dialled = netns::inside(&lab.namespace("client"), || TcpStream::connect(closed))?;
    ensure!(dialled.is_err(), "n4 answers a port of the routing mesh");

    let clients = busy(&lab, "n3")?;
    let probe = lab.attach("n3", "app", "probe")?;
    let vip: IpAddr = serde_json::from_value(lab.ask("n3", "vips/web")?["Addresses"][0].clone())?;
    let plan = Plan::new(load::Mode::Crr, SocketAddr::new(vip, PORT));
    let inside = netns::inside(&probe.namespace, || load::start(&plan))?;
    inside.wait_for_more(40)?;
    let inside = inside.stop()?;
    wait_for_services(&lab, "n3", 2)?;
    lab.netctl("n1", &["network", "detach", "probe"])?;
    wait_for_services(&lab, "n3", 1)?;
    clients.wait_for_more(50)?;
    let outside = clients.stop()?;
    ensure!(
        inside.errors + outside.errors == 0 && inside.tasks.len() == 2,
        "{inside:?} {outside:?}"
    );
    lab.down()
}
