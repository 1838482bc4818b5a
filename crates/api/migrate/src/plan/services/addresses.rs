//! The addresses that a service relies on, and that change with a move.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use ipnetwork::IpNetwork;
use model::spec::ServiceSpec;

use super::{Check, stated_texts};
use crate::code::Code;
use crate::objects::{items, list, text};
use crate::plan::subnets;
use crate::prefixes::prefixes;
use crate::spec;
use crate::step::Listener;
use crate::survey::Survey;

impl Check<'_> {
    pub(super) fn addresses(&mut self) {
        let (service, survey) = (self.service, self.survey);
        let texts = stated_texts(service, survey);
        let stated = prefixes(&texts);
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
            self.servers_of_nodes(&hosts, &texts);
        }
        for other in &survey.services {
            let vips = items(&other.endpoint["VirtualIPs"]).iter();
            let mut vips = vips.filter_map(|it| text(&it["Addr"]).parse::<IpNetwork>().ok());
            if let Some(vip) = vips.find(|it| hosts.contains(&it.ip())) {
                self.remarks.add(
                    Code::Vips,
                    format!(
                        "it names {}, the VIP of {}, which gets another VIP in netd: use the service's name in place of the address",
                        vip.ip(),
                        other.name()
                    ),
                );
            }
        }
        self.mesh(&texts);
    }

    /// The swarm's mesh serves only IPv4, and hides the addresses of clients.
    fn mesh(&mut self, texts: &str) {
        let (service, survey) = (self.service, self.survey);
        if !service.is_in_mesh() {
            return;
        }
        let labels = [&service.spec, spec::container(&service.spec)].map(|it| &it["Labels"]);
        let stated = prefixes(&format!("{texts}\n{}\n{}", labels[0], labels[1]));
        if let Some(reason) = lost_trust(survey, &stated, "it") {
            self.remarks.add(Code::Clients, reason);
        }
        let public = survey.members().filter(|it| it.1.facts.has_public_ipv6);
        let public = list(public.map(|it| &it.1.node.name));
        if !public.is_empty()
            && labels
                .iter()
                .all(|it| it[ServiceSpec::PORTS_FROM].is_null())
        {
            self.remarks.add(Code::Exposed, format!("its ports would also answer on the public IPv6 addresses of {public}: to keep them closed, give it the label netd.ports.from=0.0.0.0/0"));
        }
    }

    fn gateways(&mut self, peers: &BTreeSet<IpAddr>) {
        let mut hosts = items(&spec::container(&self.service.spec)["Hosts"]).iter();
        let mut bridges = self.survey.members().flat_map(|it| &it.1.facts.bridges);
        if hosts.any(|it| text(it).starts_with("host-gateway "))
            || bridges.any(|it| peers.contains(it))
        {
            self.remarks.add(Code::Gateway, "in netd host-gateway is the node's own address, and the addresses of dockerd's bridges end with dockerd: let the host's servers listen on the node's address");
        }
    }

    /// A node's own server sees the address of a local task, and may admit only those of dockerd.
    fn servers_of_nodes(&mut self, hosts: &BTreeSet<IpAddr>, texts: &str) {
        let survey = self.survey;
        let published = survey.containers().flat_map(|it| items(&it.1.ports));
        let published = published.map(|it| &it["PublicPort"]);
        let services = survey.services.iter().chain(&survey.own);
        let meshed = services.flat_map(|it| items(&it.endpoint["Ports"]));
        let published = Vec::from_iter(published.chain(meshed.map(|it| &it["PublishedPort"])));
        let mut numbers = texts.split(|it: char| !it.is_ascii_digit() && it != '.');
        if !numbers.any(|it| {
            it.parse::<u64>()
                .is_ok_and(|port| published.iter().any(|it| **it == port))
        }) && let Some(host) = hosts.iter().find(|it| survey.is_node(**it))
        {
            self.remarks.add(Code::Sources, format!("it names the node {host}, whose servers may refuse it at its new address in 172.30.0.0/16: admit that range there"));
        }
        let peers =
            Listener::of(&self.around.listeners, self.service.name()).flat_map(|it| &it.peers);
        for peer in peers.filter(|it| survey.is_node(it.ip())) {
            if published.iter().all(|it| **it != peer.port()) {
                self.remarks.add(Code::Sources, format!("it uses {peer}, a server of a node, which may refuse it at its new address in 172.30.0.0/16: admit that range there"));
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
                self.remarks.add(Code::Subnets, reason);
            }
        }
    }
}

/// An obstacle if a `source` has `stated` a prefix that covers the ingress network.
pub(in crate::plan) fn lost_trust(
    survey: &Survey,
    stated: &[IpNetwork],
    source: &str,
) -> Option<String> {
    let prefix = survey.ingress.iter().flat_map(subnets).find_map(|subnet| {
        stated.iter().find(|it| {
            it.prefix() < 32 && (it.contains(subnet.network()) || subnet.contains(it.ip()))
        })
    })?;
    Some(format!(
        "{source} names {prefix}, from which the swarm's mesh brings all clients, and in netd they keep their own addresses: first admit those, or trust their proxies"
    ))
}
