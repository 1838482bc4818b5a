//! Audits repair changes by other programs and report them; unrelated interfaces are ignored.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::Spec;
use integration::lab::demo;
use integration::{can_make_labs, command, wait};

#[test]
fn removed_objects_are_restored_within_seconds() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut spec = Spec::new(&Spec::unique_name("heal"), 1);
    let seldom = vec!["--audit-interval=3600".to_owned()];
    spec.node_args.insert("n1".to_owned(), seldom);
    let lab = demo::up(spec)?;
    lab.expect_repairs();
    let namespace = lab.namespace("n1");
    let pins = format!("/sys/fs/bpf/netd-{namespace}");
    for (damage, reported) in [
        (vec!["nft", "flush", "ruleset"], "nftables table"),
        (
            vec!["find", &pins, "-name", "from_uplink-*", "-delete"],
            "program from_uplink on eth0",
        ),
        (
            vec!["sysctl", "-qw", "net.ipv4.ip_forward=0"],
            "setting net/ipv4/ip_forward",
        ),
        (vec!["ip", "route", "flush", "proto", "110"], "route to"),
    ] {
        command::run_inside(&namespace, damage[0], &damage[1..])?;
        wait::until(Duration::from_secs(20), reported, || {
            let status = lab.ask("n1", "status").unwrap_or_default();
            status["Audit"]["Recent"].to_string().contains(reported)
        })?;
    }
    lab.down()
}

#[test]
fn foreign_interfaces_cause_no_repairs() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut spec = Spec::new(&Spec::unique_name("theirs"), 1);
    let often = vec!["--audit-interval=1".to_owned()];
    spec.node_args.insert("n1".to_owned(), often);
    let lab = demo::up(spec)?;
    let audit = || Ok::<_, anyhow::Error>(lab.ask("n1", "status")?["Audit"].clone());
    for batch in [
        "link add theirs type bridge\nlink set theirs up\n",
        "address add 10.90.0.1/24 dev theirs\n",
        "link delete theirs\n",
    ] {
        command::ip_batch(Some(&lab.namespace("n1")), batch)?;
        // The first audit may have started earlier.
        for _ in 0..2 {
            let before = audit()?;
            wait::until(Duration::from_secs(20), "an audit", || {
                audit().is_ok_and(|audit| audit["Last"] != before["Last"])
            })?;
        }
        let audit = audit()?;
        ensure!(audit["Repaired"] == 0, "{batch}: {audit}");
    }
    lab.down()
}

#[test]
fn changed_objects_are_repaired_and_reported() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut spec = Spec::new(&Spec::unique_name("audit"), 2);
    let often = vec!["--audit-interval=1".to_owned()];
    spec.node_args.insert("n1".to_owned(), often);
    let lab = demo::up(spec)?;
    lab.expect_repairs();
    let patient = Duration::from_secs(20);
    // n1 audits every second; n2 only on request, unless it has detected the change itself.
    for (node, signal) in [("n1", false), ("n2", true)] {
        let namespace = lab.namespace(node);
        let setting = |value: &str| format!("net.ipv4.ip_forward{value}");
        command::run_inside(&namespace, "sysctl", &["-qw", &setting("=0")])?;
        if signal {
            lab.reload(node)?;
        }
        wait::until(patient, "the repair to be told", || {
            let Ok(status) = lab.ask(node, "status") else {
                return false;
            };
            let recent = status["Audit"]["Recent"].to_string();
            recent.contains("setting net/ipv4/ip_forward")
        })?;
        let value = command::run_inside(&namespace, "sysctl", &["-n", &setting("")])?;
        ensure!(value.trim() == "1", "it is {value}");
        let status = lab.ask(node, "status")?;
        ensure!(status["State"] == "ready", "{status}");
        let log = std::fs::read_to_string(lab.log(node))?;
        ensure!(log.contains("repaired"), "the log says nothing of it");
    }
    // An audit that finds nothing repairs nothing.
    let before = lab.ask("n1", "status")?["Audit"].clone();
    wait::until(patient, "another audit", || {
        let status = lab.ask("n1", "status");
        status.is_ok_and(|status| status["Audit"]["Last"] != before["Last"])
    })?;
    let after = lab.ask("n1", "status")?["Audit"].clone();
    ensure!(after["Repaired"] == before["Repaired"], "{after}");
    lab.down()
}

#[test]
fn missing_namespace_causes_no_repeated_audits() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    for is_gossiping in [false, true] {
        let mut spec = Spec::new(&Spec::unique_name("wait"), 1);
        let seldom = vec!["--audit-interval=3600".to_owned()];
        spec.node_args.insert("n1".to_owned(), seldom);
        let spec = if is_gossiping {
            spec.with_gossip()
        } else {
            spec
        };
        let mut lab = demo::up(spec)?;
        let mut topology = demo::topology(&lab);
        let mut absent = topology.endpoint[0].clone();
        absent.name = "absent".to_owned();
        absent.addresses = topology.addresses(demo::NETWORK, 99);
        topology.endpoint.push(absent);
        let mut audits = Vec::new();
        for namespace in ["nowhere-1", "nowhere-2", "nowhere-3"] {
            let last = topology.endpoint.last_mut().context("the absent one")?;
            last.namespace = format!("{}-{namespace}", lab.name());
            lab.write_topology(&topology)?;
            wait::until(Duration::from_secs(20), "the file to be read", || {
                let status = lab.ask("n1", "status").unwrap_or_default();
                let errors = status["Topology"]["Errors"].to_string();
                errors.contains(namespace)
            })?;
            audits.push(lab.ask("n1", "status")?["Audit"]["Last"].clone());
        }
        // The first edit may trigger an audit.
        ensure!(audits[1] == audits[2], "{audits:?}");
        lab.down()?;
    }
    Ok(())
}
