//! The addresses that a service relies on, and that change with a move.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use ipnetwork::IpNetwork;

use super::{Check, stated_texts};
use crate::objects::{items, text};
use crate::plan::subnets;
use crate::spec;
use crate::step::Listener;

impl Check<'_> {
    pub(super) fn addresses(&mut self) {
        let (service, survey) = (self.service, self.survey);
        let stated = prefixes(&stated_texts(service, survey));
        let hosts = stated
            .iter()
            .filter(|it| it.prefix() == 32)
            .map(IpNetwork::ip);
        let hosts = BTreeSet::from_iter(hosts);
        // A task on the network `host` has the node's own sockets and routes.
        let is_on_host = survey.is_on_host(service);
        let own = Listener::of(&self.around.listeners, service.name()).filter(|_| !is_on_host);
        let connected = own.flat_map(|it| it.peers.iter().map(SocketAddr::ip));
        let peers = BTreeSet::from_iter(connected.chain(hosts.iter().copied()));
        self.gateways(&peers);
        if !is_on_host {
            self.hidden_servers(peers);
            self.servers_of_nodes();
        }
        for other in &survey.services {
            let vips = items(&other.endpoint["VirtualIPs"]).iter();
            let mut vips = vips.filter_map(|it| text(&it["Addr"]).parse::<IpNetwork>().ok());
            if let Some(vip) = vips.find(|it| hosts.contains(&it.ip())) {
                self.remarks.object(
                    self.options,
                    "vips",
                    format!(
                        "it names {}, the VIP of {}, which gets another in netd: use the name",
                        vip.ip(),
                        other.name()
                    ),
                );
            }
        }
        let is_in_mesh = items(&service.endpoint["Ports"])
            .iter()
            .any(|it| it["PublishMode"] != "host");
        let mut ingress = survey
            .ingress
            .iter()
            .flat_map(subnets)
            .filter(|_| is_in_mesh);
        let trusted = ingress.find_map(|subnet| {
            stated.iter().find(|it| {
                it.prefix() < 32 && (it.contains(subnet.network()) || subnet.contains(it.ip()))
            })
        });
        if let Some(prefix) = trusted {
            self.remarks.object(self.options, "clients", format!("it names {prefix}, from which the swarm's mesh brings all clients, and in netd they keep their own addresses: first admit those, or trust their proxies"));
        }
    }

    fn gateways(&mut self, peers: &BTreeSet<IpAddr>) {
        let mut hosts = items(&spec::container(&self.service.spec)["Hosts"]).iter();
        let mut bridges = self.survey.members().flat_map(|it| &it.1.facts.bridges);
        if hosts.any(|it| text(it).starts_with("host-gateway "))
            || bridges.any(|it| peers.contains(it))
        {
            self.remarks.object(self.options, "gateway", "in netd host-gateway is the node's own address, and the addresses of dockerd's bridges end with it: let the host's servers listen on the node's".to_owned());
        }
    }

    /// A node's own server sees the address of a local task, and may admit only those of dockerd.
    fn servers_of_nodes(&mut self) {
        let survey = self.survey;
        let published = survey.containers().flat_map(|it| items(&it.1.ports));
        let published = published.map(|it| &it["PublicPort"]);
        let services = survey.services.iter().chain(&survey.own);
        let meshed = services.flat_map(|it| items(&it.endpoint["Ports"]));
        let published = Vec::from_iter(published.chain(meshed.map(|it| &it["PublishedPort"])));
        let peers =
            Listener::of(&self.around.listeners, self.service.name()).flat_map(|it| &it.peers);
        for peer in peers.filter(|it| survey.is_node(it.ip())) {
            if published.iter().all(|it| **it != peer.port()) {
                self.remarks.object(self.options, "sources", format!("it uses {peer}, a server of a node, which may refuse it at its new address in 172.30.0.0/16: admit that range there"));
            }
        }
    }

    /// Adds an obstacle for each outside server that netd's gateways or its ingress network hide.
    fn hidden_servers(&mut self, mut peers: BTreeSet<IpAddr>) {
        let theirs = Vec::from_iter(self.survey.networks.values().flat_map(subnets));
        peers.retain(|peer| theirs.iter().all(|it| !it.contains(*peer)));
        let ingress = self
            .around
            .networks
            .iter()
            .filter(|it| it["Ingress"] == true);
        let networks = ingress.flat_map(|network| {
            let name = text(&network["Name"]);
            let hider = format!("network {name}: run `netctl network update {name} --subnet`");
            subnets(network)
                .into_iter()
                .map(move |it| (it, hider.clone()))
        });
        let pools =
            model::kept_ranges().filter(|it| matches!(it.ip(), IpAddr::V4(it) if it.is_private()));
        let pools = pools.map(|it| (it, format!("gateways in {it}")));
        for (subnet, hider) in networks.chain(pools) {
            if let Some(peer) = peers.iter().find(|it| subnet.contains(**it)) {
                let reason = format!("it uses {peer}, which is hidden by netd's {hider}");
                self.remarks.object(self.options, "subnets", reason);
            }
        }
    }
}

/// The IPv4 addresses and prefixes in a text. A bare one that ends with 0 is taken for a prefix of 24 bits.
fn prefixes(text: &str) -> Vec<IpNetwork> {
    let lines = text
        .lines()
        .filter(|it| !it.to_lowercase().starts_with("no_proxy="));
    let words =
        lines.flat_map(|it| it.split(|it: char| !it.is_ascii_digit() && !"./".contains(it)));
    let read = |word: &str| {
        let mut parts = word.trim_start_matches('/').split('/');
        let address = parts.next()?.parse::<IpAddr>().ok()?;
        let is_prefix = matches!(address, IpAddr::V4(it) if it.octets()[3] == 0);
        // After the address of a host, it may be the number of a database.
        let length = parts.next().and_then(|it| it.parse().ok()).unwrap_or(24);
        let prefix = IpNetwork::new(address, if is_prefix { length } else { 32 });
        prefix.ok().filter(|_| !address.is_unspecified())
    };
    words.filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_prefixes_are_found_in_urls_and_lists() {
        let text = "redis://192.0.2.1/0 from 10.0.0.0/8;listen 0.0.0.0:80 allow 10.1.2.0 v1.2.3 0.0.0.0/0\nNO_PROXY=10.2.0.0/16";
        let found = Vec::from_iter(prefixes(text).iter().map(ToString::to_string));
        assert_eq!(found, ["192.0.2.1/32", "10.0.0.0/8", "10.1.2.0/24"]);
    }
}
