//! The underlay: a switch, and a router to external clients, in one namespace.
//!
//! ```text
//! n1 ─┐
//! n2 ─┤ switch ── router ─┬─ outsider (a network of its own, perhaps with another MTU)
//! n3 ─┤ (br0)             └─ outsider (perhaps inside a range that is also an overlay's)
//! client
//! ```
//! The router is the default gateway of all members.

use std::fmt::Write;
use std::fs;
use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result};
use ipnetwork::IpNetwork;

use super::Lab;
use super::record::Record;
use super::spec::{Outsider, Spec};
use crate::{command, netns, wait};

/// Disables duplicate address detection: IPv6 would otherwise delay neighbour discovery by seconds.
const NO_WAIT: &str = "ipv6/conf/eth0/accept_dad=0";
const NO_WAIT_IN_WIRE: &str = "ipv6/conf/default/accept_dad=0";
/// First interface index of the cables' ends at the switch, higher than any index in the members.
const FIRST_INDEX: usize = 1_000_000;
/// Time limit for devices to come up.
const LIMIT: Duration = Duration::from_secs(10);
/// The member that contains the switch and the router.
const WIRE: &str = "wire";
/// The client on the underlay itself.
const CLIENT: &str = "client";

impl Lab {
    /// Adds underlay addresses to a member, for these host numbers: 20 to 99 and 101 to 254 are
    /// free in small labs.
    ///
    /// # Errors
    /// When it already has one of them.
    pub fn add_addresses(&self, member: &str, hosts: Range<u8>) -> Result<Vec<[IpAddr; 2]>> {
        let underlay = self.underlay();
        let pairs: Vec<[IpAddr; 2]> = hosts.map(|host| underlay.host(host)).collect();
        let mut batch = String::new();
        for network in pairs.iter().flatten().copied().map(IpNetwork::from) {
            writeln!(batch, "{}", address("eth0", &network))?;
        }
        command::ip_batch(Some(&self.namespace(member)), &batch)
            .with_context(|| format!("more addresses for {member}"))?;
        Ok(pairs)
    }
}

/// Creates the underlay and the namespaces of all members.
pub(super) fn build(spec: &Spec, record: &mut Record) -> Result<()> {
    let mut members = vec![WIRE.to_owned(), CLIENT.to_owned()];
    members.extend(spec.node_names());
    members.extend(spec.outsiders.iter().map(|outsider| outsider.name.clone()));
    let namespaces: Vec<String> = members
        .iter()
        .map(|member| spec.namespace(member))
        .collect();
    record.announce(&namespaces)?;
    netns::create(&namespaces)?;
    let settings = [
        "ipv4/ip_forward=1",
        "ipv6/conf/all/forwarding=1",
        NO_WAIT_IN_WIRE,
    ];
    set(&spec.namespace(WIRE), &settings)?;
    command::ip_batch(Some(&spec.namespace(WIRE)), &switch(spec)?).context("make the underlay")?;
    let underlay = spec.underlay();
    for (name, index) in spec.node_names().iter().zip(0u8..) {
        connect(
            spec,
            name,
            &on_underlay(underlay.node(index)),
            &underlay.router(),
        )?;
    }
    connect(
        spec,
        CLIENT,
        &on_underlay(underlay.client()),
        &underlay.router(),
    )?;
    for outsider in &spec.outsiders {
        let routers = routers(outsider);
        connect(spec, &outsider.name, &outsider.addresses, &routers)?;
    }
    // Last, for the reason given at `cable`.
    command::ip_batch(Some(&spec.namespace(WIRE)), "link set br0 up\n")?;
    wait_up(&namespaces)
}

pub(super) fn wait_up(namespaces: &[String]) -> Result<()> {
    wait::until(LIMIT, "the wire comes up", || {
        namespaces
            .iter()
            .all(|namespace| is_up(namespace).unwrap_or(false))
    })
}

/// Whether all devices of a namespace are operational. The kernel activates them with a delay, and
/// drops earlier packets.
fn is_up(namespace: &str) -> Result<bool> {
    let text = command::run(
        "ip",
        &["-n", namespace, "-details", "-json", "link", "show", "up"],
    )?;
    let links: Vec<serde_json::Value> = serde_json::from_str(&text).context("read links")?;
    let works = |link: &serde_json::Value| {
        let port = &link["linkinfo"]["info_slave_data"]["state"];
        let works = link["operstate"] == "UP"
            && (link["linkinfo"]["info_slave_kind"] != "bridge" || port == "forwarding");
        // The switch works as soon as its ports do, but reports it later.
        works || link["ifname"] == "lo" || link["ifname"] == "br0"
    };
    Ok(links.len() > 1 && links.iter().all(works))
}

/// The `ip` commands for the underlay's namespace.
fn switch(spec: &Spec) -> Result<String> {
    let mtu = spec.underlay_mtu;
    let mut batch =
        format!("link add br0 mtu {mtu} type bridge forward_delay 0 mcast_snooping 0\n");
    for router in on_underlay(spec.underlay().router()) {
        writeln!(batch, "{}", address("br0", &router))?;
    }
    let names = spec.node_names();
    for (index, member) in names.iter().map(String::as_str).chain([CLIENT]).enumerate() {
        writeln!(batch, "{}", cable(spec, member, (index, mtu)))?;
        writeln!(batch, "link set {member} master br0 up")?;
    }
    for (outsider, index) in spec.outsiders.iter().zip(names.len() + 1..) {
        let name = &outsider.name;
        writeln!(batch, "{}", cable(spec, name, (index, outsider.mtu)))?;
        for (router, network) in routers(outsider).iter().zip(&outsider.addresses) {
            let router = IpNetwork::new(*router, network.prefix())?;
            writeln!(batch, "{}", address(name, &router))?;
        }
        writeln!(batch, "link set {name} up")?;
    }
    Ok(batch)
}

/// A veth pair from the underlay's namespace, where the end has the member's name, to the member's
/// `eth0`.
///
/// The ends get different indexes on purpose: if they are equal by chance, the kernel reports the
/// carrier only once a second and drops packets until then (`linkwatch_urgent_event` in
/// net/core/link_watch.c).
fn cable(spec: &Spec, member: &str, (index, mtu): (usize, u32)) -> String {
    let namespace = spec.namespace(member);
    let index = FIRST_INDEX + index;
    format!(
        "link add {member} index {index} mtu {mtu} type veth \
         peer name eth0 mtu {mtu} netns {namespace}"
    )
}

/// Configures a member's addresses and default gateways.
pub(super) fn connect(
    spec: &Spec,
    member: &str,
    own: &[IpNetwork],
    gateways: &[IpAddr],
) -> Result<()> {
    set(&spec.namespace(member), &[NO_WAIT])?;
    let mut batch = String::new();
    for network in own {
        writeln!(batch, "{}", address("eth0", network))?;
    }
    batch.push_str("link set eth0 up\n");
    for gateway in gateways {
        writeln!(batch, "route add default via {gateway} dev eth0")?;
    }
    command::ip_batch(Some(&spec.namespace(member)), &batch)
        .with_context(|| format!("connect {member}"))
        .map(|_| ())
}

/// Without duplicate address detection, so that the address is usable immediately.
fn address(device: &str, network: &IpNetwork) -> String {
    let nodad = if network.is_ipv6() { " nodad" } else { "" };
    format!("addr add {network} dev {device}{nodad}")
}

pub(super) fn on_underlay(addresses: [IpAddr; 2]) -> Vec<IpNetwork> {
    let prefix = |address: &IpAddr| if address.is_ipv4() { 24 } else { 64 };
    let networks = addresses
        .iter()
        .map(|each| IpNetwork::new(*each, prefix(each)));
    networks.flatten().collect()
}

/// The first address of each of an external client's networks.
fn routers(outsider: &Outsider) -> Vec<IpAddr> {
    let first = |network: &IpNetwork| match network.network() {
        IpAddr::V4(base) => IpAddr::V4((u32::from(base) + 1).into()),
        IpAddr::V6(base) => IpAddr::V6((u128::from(base) + 1).into()),
    };
    outsider.addresses.iter().map(first).collect()
}

/// Sets sysctls below `/proc/sys/net` in a namespace.
fn set(namespace: &str, settings: &[&str]) -> Result<()> {
    netns::inside(namespace, || {
        settings.iter().try_for_each(|setting| {
            let (name, value) = setting.split_once('=').context("a setting has a value")?;
            fs::write(format!("/proc/sys/net/{name}"), value)
                .with_context(|| format!("set {setting} in {namespace}"))
        })
    })?
}
