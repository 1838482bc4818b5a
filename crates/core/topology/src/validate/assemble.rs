//! Puts together what has been read and decided.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use model::firewall::Bypasses;
use model::persistent::OrdMap;
use model::steering::Steering;
use model::{BackendId, EndpointName, Family, NetworkName, PerFamily, Port, ServiceId};

use super::addresses::{self, Addresses, Users};
use super::endpoints::Endpoints;
use super::lookup::Lookup;
use super::networks::{self, Networks};
use super::nodes::Nodes;
use super::numbers::{Numbers, backend_label, service_label};
use super::services;
use crate::topology::naming;
use crate::{
    Backend, BackendKind, Endpoint, Frontend, FrontendKind, Ingress, LocalBlocks, Network, Node,
    Scope, Service, Task, TaskId, Topology,
};

/// Everything of a topology without a problem.
#[derive(Debug)]
pub(super) struct Parts {
    pub(super) data_path_port: Port,
    pub(super) nodes: Nodes,
    pub(super) networks: Networks,
    pub(super) endpoints: Endpoints,
    pub(super) services: Vec<services::Draft>,
    pub(super) addresses: Addresses,
}

impl Parts {
    pub(super) fn assemble(self) -> Topology {
        let tasks = self.tasks();
        let endpoints = self.endpoints();
        let by_id: Lookup<_, _> = tasks.iter().collect();
        let mut numbering = Numbering {
            endpoints: endpoints
                .iter()
                .filter_map(|(name, it)| Some((name, (it, *by_id.get(&&it.task)?))))
                .collect(),
            ids: Numbers::default(),
            backends: Vec::new(),
        };
        let mut service_ids = Numbers::default();
        let mut services = OrdMap::new();
        for (draft, vips) in self.services.iter().zip(&self.addresses.vips) {
            let number = service_ids.assign(&qualified(draft.network.as_ref(), draft));
            let ingress = self.networks.ingress.as_ref();
            let mesh = ingress
                .map(|it| it.subnets.families().collect())
                .unwrap_or_default();
            let service = Service {
                id: ServiceId(number),
                network: draft.network.clone(),
                aliases: draft.aliases.iter().cloned().collect(),
                endpoint_mode: draft.endpoint_mode,
                vips: *vips,
                balancing: draft.balancing,
                ports: draft.ports.clone(),
                published: draft.published.clone(),
                routing: draft.routing.clone(),
                endpoints: draft.endpoints.clone(),
                frontends: numbering.frontends(draft, vips, mesh),
            };
            services.insert(draft.name.clone(), Arc::new(service));
        }
        let backends = numbering.backends.into_iter().collect();
        Topology {
            steering: Steering::default(),
            bypasses: Bypasses::default(),
            serves_mesh: true,
            data_path_port: self.data_path_port,
            ingress: self.networks.ingress.map(|it| {
                let subnets = it.subnets.map(|subnet| subnet.value);
                Ingress {
                    vni: it.vni,
                    gateways: networks::own_addresses(&subnets),
                    subnets,
                }
            }),
            local: LocalBlocks::default(),
            interfaces: crate::LocalInterfaces::default(),
            nodes: self
                .nodes
                .all
                .into_iter()
                .map(|(name, node)| {
                    let ingress = self.addresses.nodes.get(&name);
                    let ingress = ingress.copied().unwrap_or_default();
                    (
                        name,
                        Node {
                            address: node.address.value,
                            gateway: node.gateway.map(|block| block.subnet),
                            carrier: node.carrier,
                            ingress,
                        },
                    )
                })
                .collect(),
            networks: self
                .networks
                .all
                .into_iter()
                .map(|(name, network)| {
                    let subnets = network.subnets.map(|subnet| subnet.value);
                    (
                        name,
                        Network {
                            vni: network.vni,
                            gateways: networks::own_addresses(&subnets),
                            subnets,
                            internal: network.internal,
                            mtu: network.mtu,
                            socket_lb: network.socket_lb,
                        },
                    )
                })
                .collect(),
            endpoints,
            thin_endpoints: OrdMap::new(),
            tasks,
            services,
            backends,
        }
    }

    fn tasks(&self) -> OrdMap<TaskId, Task> {
        let users = Users {
            nodes: &self.nodes,
            networks: &self.networks,
            endpoints: &self.endpoints,
            services: &self.services,
        };
        let needs = addresses::outgoing_tasks(&users)
            .into_iter()
            .zip(addresses::serving_tasks(&users));
        let mut tasks = Vec::new();
        for (index, (draft, (outgoing, serving))) in
            self.endpoints.tasks.iter().zip(needs).enumerate()
        {
            let needed = |needed, all: &[PerFamily<IpAddr>]| {
                if needed {
                    all[index]
                } else {
                    PerFamily::default()
                }
            };
            let gateway = needed(outgoing, &self.addresses.gateway);
            let ingress = needed(serving, &self.addresses.ingress);
            let has_way_out = !gateway.is_empty() || !ingress.is_empty();
            let name = |index: &usize| self.endpoints.all[*index].name.clone();
            tasks.push((
                draft.id.clone(),
                Task {
                    slot: draft
                        .endpoints
                        .first()
                        .and_then(|it| naming::slot(&name(it), &draft.id)),
                    endpoints: draft.endpoints.iter().map(name).collect(),
                    gateway_interface: has_way_out.then(|| draft.gateway_interface.clone()),
                    gateway,
                    ingress,
                },
            ));
        }
        tasks.into_iter().collect()
    }

    fn endpoints(&self) -> OrdMap<EndpointName, Endpoint> {
        let all = self.endpoints.all.iter().zip(&self.addresses.endpoints);
        let endpoint = |(draft, addresses): (&super::endpoints::Draft, &PerFamily<IpAddr>)| {
            let task = self.endpoints.tasks[draft.task].id.clone();
            let aliases = draft.network.as_ref().map(|_| &draft.aliases);
            let endpoint = Endpoint {
                identity: naming::identity(&draft.name, &task, aliases),
                task,
                network: draft.network.clone(),
                addresses: *addresses,
                interface: draft.interface.clone(),
                aliases: draft.aliases.iter().cloned().collect(),
            };
            (draft.name.clone(), endpoint)
        };
        all.map(endpoint).collect()
    }
}

/// Numbers backends, each once however many frontends name it.
struct Numbering<'a> {
    endpoints: Lookup<&'a EndpointName, (&'a Endpoint, &'a Task)>,
    ids: Numbers,
    backends: Vec<(BackendId, Backend)>,
}

/// What tells the backends of one service apart.
type BackendKey = (BackendKind, EndpointName, Option<Port>, Family);

impl Numbering<'_> {
    fn frontends(
        &mut self,
        draft: &services::Draft,
        vips: &PerFamily<IpAddr>,
        mesh: Vec<Family>,
    ) -> Vec<Frontend> {
        let mut known = BTreeMap::new();
        let mut frontends = Vec::new();
        for vip in vips.iter() {
            let family = Family::of(*vip);
            let every_port = draft.ports.is_empty().then_some((None, None));
            let ports = draft
                .ports
                .iter()
                .map(|it| (Some((it.port, it.protocol)), Some(it.target)));
            for (port, target) in every_port.into_iter().chain(ports) {
                frontends.push(Frontend {
                    kind: FrontendKind::Vip(*vip),
                    port,
                    balancing: draft.balancing,
                    scope: Scope::default(),
                    backends: self
                        .backends(draft, &mut known, (BackendKind::Vip, family), |_| target),
                });
            }
        }
        for published in &draft.published {
            let mapping = &published.mapping;
            let target = |endpoint: &EndpointName| {
                let own = draft
                    .targets
                    .get(endpoint.as_str())
                    .and_then(|it| it.get(&(mapping.port, mapping.protocol)));
                Some(*own.unwrap_or(&mapping.target))
            };
            for family in &mesh {
                let addresses = &published.scope.addresses;
                let has_family = |address: &IpAddr| Family::of(*address) == *family;
                if !addresses.is_empty() && !addresses.iter().any(has_family) {
                    continue;
                }
                let side = (BackendKind::Published, *family);
                frontends.push(Frontend {
                    kind: FrontendKind::Published(*family),
                    port: Some((published.mapping.port, published.mapping.protocol)),
                    balancing: published.balancing,
                    scope: published.scope.clone(),
                    backends: self.backends(draft, &mut known, side, target),
                });
            }
        }
        frontends
    }

    fn backends(
        &mut self,
        draft: &services::Draft,
        known: &mut BTreeMap<BackendKey, BackendId>,
        (kind, family): (BackendKind, Family),
        target: impl Fn(&EndpointName) -> Option<Port>,
    ) -> Vec<BackendId> {
        let mut ids = Vec::new();
        for backend in &draft.endpoints {
            let Some((endpoint, task)) = self.endpoints.get(&&backend.endpoint) else {
                continue;
            };
            let addresses = match kind {
                BackendKind::Vip if endpoint.network != draft.network => continue,
                BackendKind::Vip => &endpoint.addresses,
                BackendKind::Published if backend.state == model::BackendState::Starting => {
                    continue;
                }
                BackendKind::Published => &task.ingress,
            };
            let Some(address) = addresses.get(family) else {
                continue;
            };
            let port = target(&backend.endpoint);
            let id = *known
                .entry((kind, backend.endpoint.clone(), port, family))
                .or_insert_with(|| {
                    // A task keeps its number, and so its connections, while its service moves to other networks.
                    let first = naming::first_endpoint(&backend.endpoint, &endpoint.task)
                        .filter(|_| kind == BackendKind::Published && task.slot.is_some());
                    let first = task.endpoints.iter().find(|it| Some(it.as_str()) == first);
                    let first =
                        first.and_then(|it| Some((&self.endpoints.get(&it)?.0.network, it)));
                    let (network, name) = first.unwrap_or((&draft.network, &backend.endpoint));
                    let id = BackendId(self.ids.assign(&backend_label(
                        &qualified(network.as_ref(), draft),
                        name.as_str(),
                        (kind, port, family),
                    )));
                    self.backends.push((
                        id,
                        Backend {
                            service: draft.name.clone(),
                            endpoint: backend.endpoint.clone(),
                            kind,
                            address: *address,
                            port,
                            weight: backend.weight,
                            state: backend.state,
                        },
                    ));
                    id
                });
            ids.push(id);
        }
        ids
    }
}

/// The name of a service on a network, as numbers are made from it.
fn qualified(network: Option<&NetworkName>, draft: &services::Draft) -> String {
    service_label(network.map(NetworkName::as_str), draft.name.as_str())
}
