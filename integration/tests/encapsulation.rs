//! Encapsulation by programs and by the VXLAN device, and changes of routes to nodes and clients.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::demo::{self, HTTP_PORT, PROBE};
use integration::lab::{Family, Lab, Spec, Uplink};
use integration::load::{self, Mode, Plan, Running};
use integration::{can_make_labs, command, netns, probe, wait};
use serde_json::Value;

/// Time limit for detecting a changed route.
const TIMEOUT: Duration = Duration::from_secs(15);
const TRANSFER: u64 = 2_000_000;
/// More than the probes of paths amount to in a test.
const PROBE_BYTES: u64 = 300_000;

pub(super) fn up(name: &str, vtep: Family, carriers: &[&str]) -> Result<Lab> {
    let spec = Spec {
        vtep,
        ..Spec::new(&Spec::unique_name(name), 3).with_carriers(carriers)
    };
    demo::up(spec)
}

pub(super) fn ip(lab: &Lab, member: &str, arguments: &str) -> Result<String> {
    let words: Vec<&str> = arguments.split_whitespace().collect();
    command::run_inside(&lab.namespace(member), "ip", &words)
}

/// The route between n1 and n2, as reported by one of them.
pub(super) fn way(lab: &Lab, node: &str) -> Result<Value> {
    let status = lab.ask(node, "status")?;
    let vteps = status["Vteps"].as_array().context("no Vteps")?;
    Ok(vteps.first().context("no other node")?.clone())
}

fn until_way(lab: &Lab, node: &str, key: &str, value: &str) -> Result<()> {
    let what = format!("{node}: {key} is {value}");
    wait::until(TIMEOUT, &what, || {
        way(lab, node).is_ok_and(|way| way[key] == value)
    })
    .with_context(|| format!("{:?}", way(lab, node)))
}

/// The bytes that a node's VXLAN device has received, and the packets that it has sent.
pub(super) fn by_device(lab: &Lab, node: &str) -> Result<(u64, u64)> {
    let text = ip(lab, node, "-json -statistics link show type vxlan")?;
    let links: Value = serde_json::from_str(&text)?;
    let count =
        |way: &str, unit: &str| links[0]["stats64"][way][unit].as_u64().context("a counter");
    Ok((count("rx", "bytes")?, count("tx", "packets")?))
}

/// Checks that no transfer has taken the VXLAN device since an earlier reading. The device does receive the probes of paths.
pub(super) fn has_bypassed_device(lab: &Lab, node: &str, before: (u64, u64)) -> Result<()> {
    let now = by_device(lab, node)?;
    ensure!(
        now.0 < before.0 + PROBE_BYTES && now.1 == before.1,
        "{node}: {before:?} by the device, and then {now:?}"
    );
    Ok(())
}

/// The demo's remote backend, by its own address.
pub(super) fn far(lab: &Lab, family: Family) -> Result<SocketAddr> {
    let document = lab.document();
    let task = document.tasks.iter().find(|task| task.name == "web-2");
    let address = family.of(&task.context("web-2")?.addresses);
    Ok(SocketAddr::new(address.context("an address")?, 8080))
}

/// Transfers data in both directions with a task on the other node.
pub(super) fn transfer(lab: &Lab) -> Result<()> {
    for family in Family::BOTH {
        let target = far(lab, family)?;
        let work = || {
            probe::download(target, TRANSFER)?;
            probe::upload(target, TRANSFER)?;
            probe::datagram(SocketAddr::new(target.ip(), 8080), 3000)
        };
        netns::inside(&lab.namespace(PROBE), work)?.with_context(|| target.to_string())?;
    }
    Ok(())
}

pub(super) fn load(lab: &Lab) -> Result<Running> {
    let plan = Plan::background(Mode::Crr, far(lab, Family::V4)?);
    let running = netns::inside(&lab.namespace(PROBE), || load::start(&plan))?;
    running.wait_for_more(20)?;
    Ok(running)
}

#[test]
fn status_reports_encapsulation_and_reason() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = up("carrier", Family::V4, &["auto", "device"])?;
    let status = lab.ask("n1", "status")?;
    ensure!(status["Carrier"] == "native", "{status}");
    ensure!(status["CarrierReason"].is_null(), "{status}");
    let next_hop = way(&lab, "n1")?["NextHop"].clone();
    ensure!(
        next_hop == lab.underlay().node(1)[0].to_string(),
        "{next_hop}"
    );
    let status = lab.ask("n2", "status")?;
    ensure!(status["Carrier"] == "device", "{status}");
    ensure!(
        status["CarrierReason"] == "the topology asks for it",
        "{status}"
    );
    transfer(&lab)?;
    gives_way_to_ipsec(&lab)?;
    lab.down()
}

/// IPsec policies require the VXLAN device, since the programs would send unencrypted packets. The
/// test has no keys, so nothing arrives while the policy is active.
fn gives_way_to_ipsec(lab: &Lab) -> Result<()> {
    let [one, two] = [0, 1].map(|node| lab.underlay().node(node)[0]);
    let selector = format!("dir out src {one}/32 dst {two}/32 proto udp dport 4789");
    let template = format!("tmpl src {one} dst {two} proto esp mode transport");
    ip(lab, "n1", &format!("xfrm policy add {selector} {template}"))?;
    until_way(lab, "n1", "Carrier", "device")?;
    let reason = way(lab, "n1")?["CarrierReason"].to_string();
    ensure!(reason.contains("IPsec"), "{reason}");
    ip(lab, "n1", &format!("xfrm policy delete {selector}"))?;
    until_way(lab, "n1", "Carrier", "native")?;
    transfer(lab)
}

#[test]
fn native_packets_bypass_the_vxlan_device() -> Result<()> {
    for (name, vtep) in [("bypass", Family::V4), ("bypasssix", Family::V6)] {
        if !can_make_labs() {
            return Ok(());
        }
        let lab = up(name, vtep, &["auto", "auto"])?;
        transfer(&lab)?;
        for node in lab.nodes() {
            has_bypassed_device(&lab, &node, (0, 0))?;
        }
        passes_closed_firewalls(&lab)?;
        lab.down()?;
    }
    Ok(())
}

#[test]
fn stacked_uplink_bridge() -> Result<()> {
    is_native_on(Uplink::Bridge, Family::V4)
}

#[test]
fn stacked_uplink_vlan() -> Result<()> {
    is_native_on(Uplink::Vlan, Family::V6)
}

#[test]
fn stacked_uplink_active_backup_bond() -> Result<()> {
    is_native_on(Uplink::ActiveBackup, Family::V4)
}

#[test]
fn stacked_uplink_lacp_bond() -> Result<()> {
    is_native_on(Uplink::Lacp, Family::V4)
}

/// Bonds lose their first cable on the way.
fn is_native_on(uplink: Uplink, vtep: Family) -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = demo::prepare(Spec {
        vtep,
        ..Spec::new(&Spec::unique_name("stacked"), 3)
    })?;
    match lab.stack_uplink("n1", uplink) {
        Err(error) if format!("{error:#}").contains("Unknown device type") => {
            integration::report_skip("needs bonds and VLANs: `cargo xtask test --vm uplinks`");
            return lab.down();
        }
        stacked => stacked?,
    }
    lab.start_all()?;
    until_way(&lab, "n1", "Carrier", "native")?;
    transfer(&lab)?;
    let target = far(&lab, vtep)?;
    let mut open = netns::inside(&lab.namespace(PROBE), || {
        probe::PersistentConnection::connect(target)
    })??;
    if matches!(uplink, Uplink::ActiveBackup | Uplink::Lacp) {
        ip(&lab, "wire", "link set n1 down")?;
    }
    open.ask()?;
    // Before Linux 6.3 the device receives the other family.
    let (received, _) = by_device(&lab, "n1")?;
    netns::inside(&lab.namespace(PROBE), || probe::download(target, TRANSFER))??;
    has_bypassed_device(&lab, "n1", (received, 0))?;
    transfer(&lab)?;
    lab.down()
}

/// The hosts' firewalls do not accept the tunnel port. Large replies of published ports use the
/// VXLAN device before Linux 7.3, and must arrive nevertheless.
fn passes_closed_firewalls(lab: &Lab) -> Result<()> {
    const CLOSED: &str = "table inet closed { chain input {
        type filter hook input priority 0; policy drop;
        ct state established,related accept
        iifname lo accept
        meta l4proto { icmp, icmpv6 } accept
        tcp dport 8080 accept
    }
    }";
    for node in lab.nodes() {
        command::run_inside(&lab.namespace(&node), "nft", &[CLOSED])?;
    }
    // The third node has no backend.
    for address in lab.underlay().node(2) {
        let target = SocketAddr::new(address, HTTP_PORT);
        let work = || probe::download(target, TRANSFER);
        netns::inside(&lab.namespace("client"), work)?.with_context(|| target.to_string())?;
    }
    let (received, _) = by_device(lab, "n3")?;
    let types = std::fs::read("/sys/kernel/btf/vmlinux")?;
    let has_flag = types
        .split(|it| *it == 0)
        .any(|it| it == b"BPF_F_ADJ_ROOM_DECAP_L4_UDP");
    assert_eq!(
        received < PROBE_BYTES,
        has_flag,
        "{received} bytes by the device"
    );
    Ok(())
}

#[test]
fn deleted_neighbour_entry_is_resolved_again() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = up("neighbour", Family::V4, &["native", "native"])?;
    let running = load(&lab)?;
    for node in lab.nodes() {
        for _ in 0..5 {
            ip(&lab, &node, "neigh flush dev eth0")?;
            running.wait_for_more(20)?;
        }
    }
    running.stop_without_errors()?;
    lab.down()
}

#[test]
fn next_hop_changes_take_effect_under_load() -> Result<()> {
    for (name, vtep) in [("nexthop", Family::V4), ("nexthopsix", Family::V6)] {
        if !can_make_labs() {
            return Ok(());
        }
        let lab = up(name, vtep, &["native", "native"])?;
        let place = usize::from(vtep == Family::V6);
        let other = lab.underlay().node(1)[place];
        let router = lab.underlay().router()[place];
        let running = load(&lab)?;
        for _ in 0..3 {
            ip(&lab, "n1", &format!("route add {other} via {router}"))?;
            until_way(&lab, "n1", "NextHop", &router.to_string())?;
            running.wait_for_more(20)?;
            ip(&lab, "n1", &format!("route del {other}"))?;
            until_way(&lab, "n1", "NextHop", &other.to_string())?;
            running.wait_for_more(20)?;
        }
        running.stop_without_errors()?;
        ensure!(way(&lab, "n1")?["Carrier"] == "native");
        transfer(&lab)?;
        lab.down()?;
    }
    Ok(())
}

/// The node's next hop to the client is an unused address, for which it sends neighbour requests.
fn follows_routes_to_the_client(lab: &Lab, node: &str, family: Family) -> Result<()> {
    let place = usize::from(family == Family::V6);
    let (client, hop) = (
        lab.underlay().client()[place],
        lab.underlay().host(250)[place],
    );
    let address = family.of(&lab.document().node(node).context("a node")?.addresses);
    let target = SocketAddr::new(address.context("an address")?, HTTP_PORT);
    let plan = Plan::new(Mode::Rr, target);
    let running = netns::inside(&lab.namespace("client"), || load::start(&plan))?;
    running.wait_for_more(20)?;
    ip(lab, node, &format!("route add {client} via {hop}"))?;
    wait::until(TIMEOUT, &format!("{node} asks for {hop}"), || {
        ip(lab, node, &format!("neighbour show {hop}")).is_ok_and(|text| !text.trim().is_empty())
    })?;
    ip(lab, node, &format!("route del {client}"))?;
    running.wait_for_more(20)?;
    running.stop_without_errors()
}

#[test]
fn client_route_changes_apply_to_established_flows() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = up("routes", Family::V4, &["native", "native"])?;
    // The backends are on the first two nodes.
    for node in ["n1", "n3"] {
        for family in Family::BOTH {
            follows_routes_to_the_client(&lab, node, family)
                .with_context(|| format!("{node} {family:?}"))?;
        }
    }
    lab.down()
}

/// Adds a second link between the nodes, with its own addresses.
fn second_cable(lab: &Lab, mtu: u32) -> Result<()> {
    let (one, two) = (lab.namespace("n1"), lab.namespace("n2"));
    let cable = format!(
        "link add eth1 mtu {mtu} netns {one} type veth peer name eth1 mtu {mtu} netns {two}"
    );
    command::run("ip", &cable.split_whitespace().collect::<Vec<_>>())?;
    for (node, address) in [("n1", "192.0.2.1/24"), ("n2", "192.0.2.2/24")] {
        ip(lab, node, &format!("address add {address} dev eth1"))?;
        ip(lab, node, "link set eth1 up")?;
    }
    Ok(())
}

#[test]
fn route_through_another_uplink_is_used_with_its_mtu() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = up("uplinks", Family::V4, &["auto", "auto"])?;
    let other = lab.underlay().node(1)[0];
    second_cable(&lab, 1500)?;
    let running = load(&lab)?;
    ip(&lab, "n1", &format!("route add {other} via 192.0.2.2"))?;
    until_way(&lab, "n1", "Interface", "eth1")?;
    ensure!(way(&lab, "n1")?["Carrier"] == "native");
    running.wait_for_more(20)?;
    transfer(&lab)?;
    ip(&lab, "n1", "link set eth1 mtu 1400")?;
    wait::until(TIMEOUT, "the path has the size of the route", || {
        way(&lab, "n1").is_ok_and(|it| it["Mtu"] == 1400)
    })?;
    running.wait_for_more(20)?;
    ip(&lab, "n1", &format!("route del {other}"))?;
    until_way(&lab, "n1", "Interface", "eth0")?;
    until_way(&lab, "n1", "Carrier", "native")?;
    running.wait_for_more(20)?;
    running.stop_without_errors()?;
    ip(&lab, "n1", "link delete eth1")?;
    lab.down()
}

#[test]
fn underlay_address_can_move_to_another_uplink() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = up("moved", Family::V4, &["auto", "auto"])?;
    second_cable(&lab, 1500)?;
    let [own, other]: [IpAddr; 2] = [lab.underlay().node(0)[0], lab.underlay().node(1)[0]];
    ip(&lab, "n1", &format!("address del {own}/24 dev eth0"))?;
    ip(&lab, "n1", &format!("address add {own}/32 dev eth1"))?;
    ip(
        &lab,
        "n1",
        &format!("route add {other} via 192.0.2.2 src {own}"),
    )?;
    ip(&lab, "n2", &format!("route add {own} via 192.0.2.1"))?;
    until_way(&lab, "n1", "Interface", "eth1")?;
    until_way(&lab, "n2", "Interface", "eth1")?;
    wait::until(TIMEOUT, "traffic by the second cable", || {
        transfer(&lab).is_ok()
    })?;
    for node in ["n1", "n2"] {
        ensure!(way(&lab, node)?["Carrier"] == "native", "{node}");
    }
    let node = SocketAddr::new(lab.underlay().node(1)[0], HTTP_PORT);
    netns::inside(&lab.namespace("client"), || probe::download(node, TRANSFER))??;
    ip(&lab, "n1", "link delete eth1")?;
    lab.down()
}

#[test]
fn the_mesh_tells_its_mtu_to_clients_but_not_to_other_nodes() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = up("meshmtu", Family::V4, &[])?;
    // This node has no backend.
    let [v4, v6] = lab.underlay().node(2);
    let learns = |member: &str, node: IpAddr| {
        netns::inside(&lab.namespace(member), || {
            probe::send(None, (node, demo::UDP_PORT).into(), &[0; 1440])
        })??;
        anyhow::Ok(ip(&lab, member, &format!("route get {node}"))?.contains("mtu 1450"))
    };
    learns("n2", v4)?;
    for node in [v4, v6] {
        wait::until(TIMEOUT, "the client knows the MTU", || {
            learns("client", node).unwrap_or_default()
        })?;
    }
    assert!(!learns("n2", v4)?);
    lab.down()
}
