//! A cluster for queries.

use std::sync::Arc;

use topology::raw::{self, Located};

use crate::{Asker, Index};

/// Two nodes; the networks `app` (both families), `old` (IPv4 only) and `vault` (internal).
#[derive(Clone, Debug)]
pub(super) struct Cluster(pub(super) raw::Topology);

impl Default for Cluster {
    fn default() -> Self {
        let ingress = raw::Ingress {
            subnets: vec!["10.255.0.0/16".into()].into(),
            ..raw::Ingress::default()
        };
        let mut cluster = Self(raw::Topology {
            ingress: Some(ingress.into()),
            ..raw::Topology::default()
        });
        for (name, address) in [("n1", "192.0.2.11"), ("n2", "192.0.2.12")] {
            let node = raw::Node {
                name: name.into(),
                address: address.into(),
                ..raw::Node::default()
            };
            cluster.0.nodes.push(node.into());
        }
        cluster.network("app", 1, &["10.0.1.0/24", "fd00:1::/64"]);
        cluster.network("old", 2, &["10.0.2.0/24"]);
        cluster.network("vault", 3, &["10.0.3.0/24"]).internal = true.into();
        for name in ["probe", "web-1", "web-2", "web-3"] {
            cluster.endpoint(name, "app");
        }
        cluster.endpoint("relic", "old");
        cluster.endpoint("safe-1", "vault");
        cluster.0.endpoints[2].value.aliases = vec!["second".into()];
        let members = ["web-1", "web-2", "web-3"];
        let web = cluster.service("web", &members);
        web.aliases = vec!["www".into()];
        web.ports = vec![port(80, 8080, "tcp").into()].into();
        web.publish = vec![publish(port(8000, 8080, "tcp"))];
        web.backends[2].value.weight = 5.into();
        cluster.service("pool", &members).endpoint_mode = "dnsrr".into();
        cluster.service("open", &["web-1"]).publish = vec![publish(port(5353, 53, "udp"))];
        cluster
    }
}

impl Cluster {
    fn network(&mut self, name: &str, vni: i64, subnets: &[&str]) -> &mut raw::Network {
        let subnets = subnets.iter().map(|subnet| (*subnet).into());
        let network = raw::Network {
            name: name.into(),
            vni: vni.into(),
            subnets: subnets.collect::<Vec<_>>().into(),
            ..raw::Network::default()
        };
        self.0.networks.push(network.into());
        &mut self.0.networks.last_mut().unwrap().value
    }

    pub(super) fn endpoint(&mut self, name: &str, network: &str) {
        let endpoint = raw::Endpoint {
            name: name.into(),
            node: "n1".into(),
            namespace: name.into(),
            network: network.into(),
            ..raw::Endpoint::default()
        };
        self.0.endpoints.push(endpoint.into());
    }

    /// Adds a service of the network `app`.
    pub(super) fn service(&mut self, name: &str, members: &[&str]) -> &mut raw::Service {
        let backend = |name: &&str| raw::Backend {
            endpoint: (*name).into(),
            ..raw::Backend::default()
        };
        let service = raw::Service {
            name: name.into(),
            network: "app".into(),
            backends: members.iter().map(|it| backend(it).into()).collect(),
            ..raw::Service::default()
        };
        self.0.services.push(service.into());
        &mut self.0.services.last_mut().unwrap().value
    }

    /// Lets an endpoint drain in a service.
    pub(super) fn drain(&mut self, service: &str, endpoint: &str) {
        let services = self.0.services.iter_mut().map(|it| &mut it.value);
        let backends = services
            .filter(|it| it.name == service.into())
            .flat_map(|it| &mut it.backends);
        for backend in backends.filter(|it| it.value.endpoint == endpoint.into()) {
            backend.value.state = "draining".into();
        }
    }

    pub(super) fn index(&self) -> Index {
        Index::new(Arc::new(topology::validate(&self.0).unwrap()))
    }

    pub(super) fn asker(&self, endpoint: &str) -> Asker {
        asker(&self.index(), endpoint)
    }
}

/// The view of the task that has an endpoint.
pub(super) fn asker(index: &Index, endpoint: &str) -> Asker {
    let endpoint = &index.topology().endpoints[&endpoint.parse::<model::EndpointName>().unwrap()];
    index.asker(&endpoint.task).unwrap()
}

fn port(port: i64, target: i64, protocol: &str) -> raw::Port {
    raw::Port {
        port: port.into(),
        target: target.into(),
        protocol: protocol.into(),
    }
}

fn publish(port: raw::Port) -> Located<raw::Publish> {
    let publish = raw::Publish {
        port,
        ..raw::Publish::default()
    };
    publish.into()
}
