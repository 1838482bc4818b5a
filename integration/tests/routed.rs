//! Routing without encapsulation, and its fallback to VXLAN.

use std::time::Duration;

use anyhow::{Context, Result};
use integration::lab::demo::{self, PROBE};
use integration::lab::{Family, Lab, Spec, Uplink};
use integration::probe::{self, PersistentConnection};
use integration::{can_make_labs, command, netns, wait};

use crate::encapsulation::{far, ip, load, transfer, up, way};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Whether a lab's switch can have rules.
pub(super) fn can_filter() -> bool {
    // It may be built in.
    let _ = command::run("modprobe", &["br_netfilter"]);
    let is_loaded = std::path::Path::new("/proc/sys/net/bridge").exists();
    if !is_loaded {
        integration::report_skip("needs the module br_netfilter");
    }
    is_loaded && can_make_labs()
}

/// Replaces the rules of the switch.
pub(super) fn filter(lab: &Lab, rules: &str) -> Result<String> {
    let table = format!(
        "flush ruleset; table inet switch {{ chain ports {{ type filter hook forward priority 0; {rules}; }}; }}"
    );
    command::run_inside(&lab.namespace("wire"), "nft", &[table])
}

/// Repeats `traffic` until the switch sees none of it in VXLAN.
pub(super) fn wait_routed(lab: &Lab, traffic: impl Fn() -> Result<()>) -> Result<()> {
    let mut result = Ok(false);
    wait::until(TIMEOUT, "traffic without VXLAN", || {
        result =
            filter(lab, "udp dport 4789 counter; meta l4proto != udp counter").and_then(|_| {
                traffic()?;
                let rules = command::run_inside(&lab.namespace("wire"), "nft", &["list ruleset"])?;
                Ok(rules.contains("4789 counter packets 0 ")
                    && !rules.contains("udp counter packets 0 "))
            });
        !matches!(result, Ok(false))
    })?;
    result.map(drop)
}

/// Repeats `traffic` until the switch has seen TCP of tasks without VXLAN.
pub(super) fn wait_partly_routed(lab: &Lab, traffic: impl Fn() -> Result<()>) -> Result<()> {
    filter(lab, "ip saddr 10.0.0.0/8 ip protocol tcp counter")?;
    wait::some(TIMEOUT, "routed traffic", || {
        match traffic()
            .and_then(|()| command::run_inside(&lab.namespace("wire"), "nft", &["list ruleset"]))
        {
            Ok(rules) if rules.contains("counter packets 0 ") => None,
            result => Some(result.map(drop)),
        }
    })?
}

fn has_no_answer(lab: &Lab) -> bool {
    way(lab, "n1").is_ok_and(|it| it["RoutedReason"].to_string().contains("no answer"))
}

fn wait_no_answer(lab: &Lab) -> Result<()> {
    wait::until(TIMEOUT, "n1 reports lost probes", || has_no_answer(lab))
}

fn set_carrier(lab: &mut Lab, carrier: &str) -> Result<()> {
    let mut topology = demo::topology(lab);
    topology.node[1].carrier = Some(carrier.to_owned());
    lab.apply_topology(&topology)
}

#[test]
fn routing_is_switched_and_netd_killed_without_loss() -> Result<()> {
    if !can_filter() {
        return Ok(());
    }
    let mut lab = up("routed", Family::V4, &["routed", "auto"])?;
    let running = load(&lab)?;
    wait_no_answer(&lab)?;
    set_carrier(&mut lab, "routed")?;
    wait_routed(&lab, || transfer(&lab))?;
    for send in [&[][..], &["--send"]] {
        wait::until(TIMEOUT, "trace names the path", || {
            lab.netctl("n1", &[&["trace", PROBE, "web-2:8080"], send].concat())
                .is_ok_and(|it| it.contains("carrier routed"))
        })?;
    }
    lab.kill("n1")?;
    transfer(&lab)?;
    lab.start("n1")?;
    wait_routed(&lab, || transfer(&lab))?;
    set_carrier(&mut lab, "auto")?;
    wait_no_answer(&lab)?;
    running.wait_for_more(20)?;
    running.stop_without_errors()?;
    // It counts the packets that n2 did not take.
    let rules = command::run_inside(&lab.namespace("n2"), "nft", &["list ruleset"])?;
    assert!(rules.contains("counter packets 0 bytes 0 drop"), "{rules}");
    lab.down()
}

#[test]
fn routing_falls_back_while_the_segment_drops_its_packets() -> Result<()> {
    if !can_filter() {
        return Ok(());
    }
    let lab = up("fallback", Family::V6, &["routed"; 2])?;
    let target = far(&lab, Family::V4)?;
    let mut open = netns::inside(&lab.namespace(PROBE), || {
        PersistentConnection::connect(target)
    })??;
    for rule in [
        "ip saddr 10.0.1.8-10.0.1.255 drop",
        "ip saddr 10.0.0.0/8 ip length > 1400 drop",
    ] {
        wait_routed(&lab, || transfer(&lab))?;
        filter(&lab, rule)?;
        wait_no_answer(&lab)?;
        open.ask().context(rule)?;
        transfer(&lab).context(rule)?;
    }
    wait::until(TIMEOUT, "doctor has a remedy", || {
        lab.ask("n1", "doctor")
            .is_ok_and(|it| it.to_string().contains("source address check"))
    })?;
    wait_routed(&lab, || transfer(&lab))?;
    ip(&lab, "n2", "link set eth0 address 02:00:00:00:00:77")?;
    ip(&lab, "n1", "neigh flush dev eth0")?;
    wait::until(TIMEOUT, "n2 is reached again", || transfer(&lab).is_ok())?;
    wait_routed(&lab, || transfer(&lab))?;
    open.ask()?;
    lab.down()
}

#[test]
fn routing_ends_without_loss_for_a_subnet_that_another_network_gets() -> Result<()> {
    if !can_filter() {
        return Ok(());
    }
    let mut lab = up("overlap", Family::V4, &["routed"; 2])?;
    let running = load(&lab)?;
    wait_routed(&lab, || transfer(&lab))?;
    let mut topology = demo::topology(&lab);
    topology.add_network("twin", 99);
    let subnets = topology.network[0].subnets.clone();
    topology.network.last_mut().context("a network")?.subnets = subnets;
    lab.apply_topology(&topology)?;
    assert!(
        lab.ask("n1", "doctor")?
            .to_string()
            .contains("overlaps another network")
    );
    wait::until(TIMEOUT, "all traffic is in VXLAN", || {
        let rules = filter(&lab, "ip saddr 10.0.0.0/8 counter")
            .and_then(|_| running.wait_for_more(20))
            .and_then(|_| command::run_inside(&lab.namespace("wire"), "nft", &["list ruleset"]));
        rules.is_ok_and(|it| it.contains("counter packets 0 "))
    })?;
    running.stop_without_errors()?;
    lab.down()
}

#[test]
fn routing_takes_packets_only_from_the_node_of_their_source() -> Result<()> {
    if !can_filter() {
        return Ok(());
    }
    let lab = up("posing", Family::V4, &["routed"; 2])?;
    wait_routed(&lab, || transfer(&lab))?;
    let task = Family::V4
        .of(&lab.document().task(PROBE).context("a task")?.addresses)
        .context("an address")?;
    let target = far(&lab, Family::V4)?;
    ip(
        &lab,
        "client",
        &format!("route add {} via {}", target.ip(), lab.vtep("n2")?),
    )?;
    for (source, count) in [([10, 0, 1, 222].into(), 1), (task, 2)] {
        ip(&lab, "client", &format!("addr add {source} dev lo"))?;
        netns::inside(&lab.namespace("client"), || {
            probe::send(Some(source), target, b"who")
        })??;
        wait::until(TIMEOUT, "the drop is counted", || {
            lab.drops("n2", "spoofed-inner").is_ok_and(|it| it == count)
        })?;
    }
    // The first refusal is short, and may fall between two probes.
    wait::until(TIMEOUT, "n2 refuses probes", || {
        let sent = netns::inside(&lab.namespace("client"), || {
            probe::send(Some(task), target, b"who")
        });
        matches!(sent, Ok(Ok(()))) && has_no_answer(&lab)
    })?;
    transfer(&lab)?;
    lab.down()
}

#[test]
fn doctor_suggests_routing_which_loses_nothing_on_a_segment_that_never_passes_it() -> Result<()> {
    if !can_filter() {
        return Ok(());
    }
    let mut lab = up("suggest", Family::V4, &["routed", "auto"])?;
    let suggests = || {
        anyhow::Ok(
            lab.ask("n2", "doctor")?
                .to_string()
                .contains("cluster update --routed"),
        )
    };
    assert!(!suggests()?);
    command::run_inside(
        &lab.namespace("n2"),
        "ethtool",
        &["-K", "eth0", "tx-udp_tnl-segmentation", "off"],
    )?;
    assert!(suggests()?);
    filter(&lab, "ip saddr 10.0.0.0/8 drop; ip6 nexthdr != icmpv6 drop")?;
    let running = load(&lab)?;
    set_carrier(&mut lab, "routed")?;
    wait::until(TIMEOUT, "n2 has probed", || {
        way(&lab, "n2").is_ok_and(|it| it["RoutedReason"].to_string().contains("no answer"))
    })?;
    transfer(&lab)?;
    running.stop_without_errors()?;
    lab.down()
}

#[test]
fn routing_avoids_a_bridge_that_calls_netfilter() -> Result<()> {
    if !can_filter() {
        return Ok(());
    }
    let mut lab =
        demo::prepare(Spec::new(&Spec::unique_name("bridged"), 3).with_carriers(&["routed"; 2]))?;
    lab.stack_uplink("n1", Uplink::Bridge)?;
    lab.start_all()?;
    wait::until(TIMEOUT, "n1 names the reason", || {
        way(&lab, "n1").is_ok_and(|it| it["RoutedReason"].to_string().contains("br_netfilter"))
    })?;
    assert!(
        lab.ask("n1", "doctor")?
            .to_string()
            .contains("reassembles fragments")
    );
    let off = ["iptables", "ip6tables"].map(|it| format!("net.bridge.bridge-nf-call-{it}=0"));
    command::run_inside(&lab.namespace("n1"), "sysctl", &off)?;
    lab.reload("n1")?;
    wait_routed(&lab, || transfer(&lab))?;
    lab.down()
}
