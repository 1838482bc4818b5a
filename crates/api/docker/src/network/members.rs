//! Containers, nodes and services on a network, as `docker network inspect` shows them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::{Container, Endpoint, Network, Port};
use ipnetwork::IpNetwork;
use serde_json::{Map, Value, json};

use super::is_ingress;
use crate::error::Result;
use crate::names::with_prefix;
use crate::server::Engine;

/// Containers of this node, and endpoints of all nodes.
#[derive(Debug, Default)]
pub(super) struct Members {
    containers: Vec<Container>,
    endpoints: Vec<Endpoint>,
}

impl Members {
    pub(super) async fn read(engine: &Engine) -> Result<Self> {
        Ok(Self {
            containers: engine.client.all_containers().await?,
            endpoints: Vec::new(),
        })
    }

    /// Adds the endpoints on a network. Those of any network may have an address on the ingress network, too.
    pub(super) async fn read_endpoints(&mut self, engine: &Engine, network: &Network) {
        let name = (!is_ingress(network)).then(|| network.name.clone());
        // A node without a topology has none.
        self.endpoints = engine.client.list_endpoints(name).await.unwrap_or_default();
    }

    /// Containers of this node on a network, by their IDs.
    pub(super) fn containers(&self, network: &str, subnets: &[IpNetwork]) -> Value {
        let entry = |container: &Container| {
            let addresses = container.addresses.get(network)?;
            let address = |is_v4: bool| {
                let address = addresses.iter().find(|it| it.is_ipv4() == is_v4);
                address.map_or_else(String::new, |it| with_prefix(*it, subnets))
            };
            let entry = json!({
                "Name": container.name,
                "EndpointID": container.id,
                "MacAddress": container.macs.get(network).map_or("", String::as_str),
                "IPv4Address": address(true),
                "IPv6Address": address(false),
            });
            Some((container.id.clone(), entry))
        };
        Value::Object(self.containers.iter().filter_map(entry).collect())
    }

    /// The addresses that tasks and containers have on a network.
    pub(super) fn addresses(&self, network: &Network) -> Vec<IpAddr> {
        let here = self.containers.iter();
        let here = here.filter_map(|it| it.addresses.get(&network.name));
        let all = self.on(network).flat_map(|(_, addresses)| addresses);
        all.chain(here.flatten()).copied().collect()
    }

    /// Endpoints on a network, with their addresses there.
    fn on<'a>(
        &'a self,
        network: &'a Network,
    ) -> impl Iterator<Item = (&'a Endpoint, &'a [IpAddr])> {
        self.endpoints.iter().filter_map(|it| {
            if it.network == network.name {
                return Some((it, &*it.addresses));
            }
            (is_ingress(network) && !it.ingress.is_empty()).then_some((it, &*it.ingress))
        })
    }

    /// Nodes with an endpoint on a network.
    pub(super) fn peers(&self, network: &Network) -> Value {
        let peers: BTreeSet<_> = self
            .on(network)
            .map(|(it, _)| (&it.node, it.vtep))
            .collect();
        let peer = |(name, address)| json!({"Name": name, "IP": address});
        peers.into_iter().map(peer).collect()
    }

    /// Services on a network with their tasks on all nodes, by name.
    pub(super) async fn services(&self, engine: &Engine, network: &Network) -> Result<Value> {
        let mut all = Map::new();
        for vip in engine.client.list_vips(Some(network.name.clone())).await? {
            if vip.network == network.name {
                let entry = self.service(network, &vip.service, vip.addresses.first());
                all.insert(vip.service, entry);
            }
        }
        if is_ingress(network) {
            for Port {
                service,
                port,
                target,
                ..
            } in engine.client.ports().await?
            {
                let entry = self.service(network, &service, None);
                let ports = all.entry(service).or_insert(entry)["Ports"].as_array_mut();
                let text = format!("Target: {target}, Publish: {port}");
                ports.into_iter().for_each(|it| it.push(json!(text)));
            }
        }
        Ok(Value::Object(all))
    }

    fn service(&self, network: &Network, name: &String, vip: Option<&IpAddr>) -> Value {
        let tasks = self
            .on(network)
            .filter(|(it, _)| it.services.contains(name));
        let tasks = tasks.map(|(it, addresses)| {
            json!({"Name": it.name, "EndpointID": it.id, "EndpointIP": addresses.first(), "Info": {"Host IP": it.vtep}})
        });
        let vip = vip.map_or_else(String::new, ToString::to_string);
        json!({"VIP": vip, "Ports": [], "LocalLBIndex": 0, "Tasks": tasks.collect::<Vec<_>>()})
    }
}

/// Adds the load balancer that tools look for among the containers: on the ingress network always, on others while the node has a
/// container there. It has the gateway's address, for which each node answers.
pub(super) fn add_balancer(network: &Network, containers: &mut Value) {
    let (id, name) = if is_ingress(network) {
        ("ingress-sbox".to_owned(), "ingress")
    } else if *containers != json!({}) {
        (format!("lb-{}", network.name), network.name.as_str())
    } else {
        return;
    };
    let address = |is_v4: bool| {
        let address = network.gateways.iter().find(|it| it.is_ipv4() == is_v4);
        address.map_or_else(String::new, |it| with_prefix(*it, &network.subnets))
    };
    containers[id] = json!({
        "Name": format!("{name}-endpoint"), "EndpointID": network.id, "MacAddress": "",
        "IPv4Address": address(true), "IPv6Address": address(false),
    });
}
