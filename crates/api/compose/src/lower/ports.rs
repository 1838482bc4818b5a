//! Published ports. One that is private in the file never becomes public.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use api::cluster::{NetworkUse, Publish};
use api::{ContainerPort, PortMode};

use super::networks::HOST;
use super::{Lowering, clash, parse};
use crate::problem::Result;
use crate::tree::Node;

/// No client of the network has such an address, and processes of a node may always connect.
const LOOPBACK: &str = "127.0.0.0/8";

impl Lowering<'_> {
    pub(super) fn ports(&mut self, stated: &Node, networks: &[NetworkUse]) -> Result<Vec<Publish>> {
        if !stated.items().is_empty() && networks.iter().any(|it| it.network == HOST) {
            self.ignore(
                stated,
                "ports",
                "tasks on the host's network listen on their nodes",
            );
            return Ok(Vec::new());
        }
        let (mut ports, mut places) = (Vec::<Publish>::new(), BTreeMap::new());
        for item in stated.items() {
            let port = self.port(item)?;
            let place = port
                .port
                .map(|it| *places.entry((it, port.protocol)).or_insert(ports.len()));
            match place.and_then(|it| ports.get_mut(it)) {
                None => ports.push(port),
                // One line for each address.
                Some(earlier) if is_same_port(earlier, &port) => {
                    earlier.addresses.extend(port.addresses)
                }
                Some(_) => return Err(clash(item, "port", item["published"].as_str())),
            }
        }
        ports.iter_mut().for_each(settle_addresses);
        Ok(ports)
    }

    fn port(&mut self, item: &Node) -> Result<Publish> {
        let target = format!(
            "{}/{}",
            item["target"].or_zero::<u16>()?,
            item["protocol"].as_str()
        );
        let read = ContainerPort::from_binding(&target, "", item["published"].as_str());
        let read = read.map_err(|error| item.problem(error))?;
        if let Some((first, last)) = read.port.zip(read.last_port) {
            let text = format!("of {first}-{last} only {first} is published: it serves all tasks");
            self.reader.warn(&item.at, text);
        }
        let address = parse::<IpAddr>(&item["host_ip"], "host_ip", "an IP address")?;
        Ok(Publish {
            port: read.port,
            target: read.target,
            protocol: read.protocol,
            mode: match item["mode"].as_str() {
                "host" => PortMode::Host,
                _ => PortMode::Ingress,
            },
            algorithm: None,
            affinity: 0,
            direct_return: false,
            firewall: None,
            from: Vec::new(),
            addresses: vec![
                address.map_or(Ipv4Addr::UNSPECIFIED.into(), |stated| stated.to_canonical()),
            ],
            rate: None,
        })
    }
}

/// Whether two lines differ in nothing but their addresses. One on all addresses contradicts one on a single address.
fn is_same_port(earlier: &Publish, later: &Publish) -> bool {
    let is_on_all = |port: &Publish| port.addresses.iter().any(IpAddr::is_unspecified);
    let addresses = earlier.addresses.clone();
    is_on_all(earlier) == is_on_all(later)
        && *earlier
            == Publish {
                addresses,
                ..later.clone()
            }
}

/// A port on localhost alone becomes an allowlist, which holds for both families. One on all addresses states nothing.
fn settle_addresses(port: &mut Publish) {
    let is_localhost =
        |address: &IpAddr| *address == Ipv4Addr::LOCALHOST || *address == Ipv6Addr::LOCALHOST;
    if port.addresses.iter().all(is_localhost) {
        port.from = vec![LOOPBACK.to_owned()];
        port.addresses.clear();
    }
    port.addresses.retain(|address| !address.is_unspecified());
}
