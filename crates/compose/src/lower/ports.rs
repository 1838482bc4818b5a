//! Published ports. One that is private in the file never becomes public.

use std::collections::BTreeMap;
use std::net::IpAddr;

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
            match place.and_then(|it| ports.get(it)) {
                None => ports.push(port),
                // One line for each family of addresses.
                Some(earlier) if *earlier == port => {}
                Some(_) => return Err(clash(item, "port", item["published"].as_str())),
            }
        }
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
        let from = match parse::<IpAddr>(&item["host_ip"], "host_ip", "an IP address")? {
            Some(address) if address.to_canonical().is_loopback() => vec![LOOPBACK.to_owned()],
            Some(address) if !address.is_unspecified() => {
                let reason = "nodes answer on all their addresses; leave it out, or use 127.0.0.1";
                return Err(item["host_ip"].unsupported("a port on the address", reason));
            }
            Some(_) | None => Vec::new(),
        };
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
            from,
            rate: None,
        })
    }
}
