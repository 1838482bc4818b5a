//! The services, as far as they do not depend on addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::{
    Affinity, Algorithm, Alias, BackendState, Balancing, EndpointMode, EndpointName, NetworkName,
    PerFamily, Port, PortMapping, Protocol, ServiceEndpoint, ServiceName,
};

use super::endpoints::{self, Endpoints};
use super::networks::Networks;
use super::nodes::Nodes;
use super::report::{Key, Names, Report};
use crate::problem::Position;
use crate::raw::{self, Field, Located};
use crate::topology::naming;
use crate::{ProblemKind, Published, Routing, Scope};

mod published;

/// What services refer to.
#[derive(Debug)]
pub(super) struct Context<'a> {
    pub(super) data_path_port: Option<Port>,
    pub(super) nodes: &'a Nodes,
    pub(super) networks: &'a Networks,
    pub(super) endpoints: &'a Endpoints,
}

/// A service that is complete but for its VIPs.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) line: usize,
    pub(super) name: ServiceName,
    pub(super) network: Option<NetworkName>,
    pub(super) aliases: BTreeSet<Alias>,
    pub(super) endpoint_mode: EndpointMode,
    /// The VIPs that were asked for.
    pub(super) vips: PerFamily<Located<IpAddr>>,
    pub(super) balancing: Balancing,
    pub(super) ports: Vec<PortMapping>,
    pub(super) published: Vec<Published>,
    pub(super) endpoints: Vec<ServiceEndpoint>,
    /// Of the endpoints that have their own.
    pub(super) targets: BTreeMap<String, raw::Targets>,
    pub(super) routing: Option<Routing>,
}

fn own_targets(backends: &[Located<raw::Backend>]) -> BTreeMap<String, raw::Targets> {
    let own = backends
        .iter()
        .map(|it| &it.value)
        .filter(|it| !it.targets.is_empty());
    own.filter_map(|it| Some((it.endpoint.given()?.value.clone(), it.targets.clone())))
        .collect()
}

/// Reads the services: complete ones, in the order of the file.
pub(super) fn read(
    raw: &[Located<raw::Service>],
    context: &Context<'_>,
    report: &mut Report,
) -> Vec<Draft> {
    let mut names = Names::default();
    let mut published = BTreeMap::new();
    let mut services = Vec::new();
    for service in raw {
        let service = Reader {
            context,
            report,
            published: &mut published,
        }
        .read(service, &mut names);
        services.extend(service);
    }
    services
}

/// Whether a service is on no network, and that is meant: it has published ports or routes, and nothing else to be reached by.
fn is_apart(raw: &raw::Service) -> bool {
    let is_absent = matches!(raw.network, Field::Absent) && matches!(raw.ports, Field::Absent);
    let has_names = !raw.vips.is_empty() || !raw.aliases.is_empty();
    is_absent && !has_names && (!raw.publish.is_empty() || raw.routes.is_some())
}

/// Who publishes a port, on which line, and where.
type PublishedPorts = BTreeMap<(Port, Protocol), Vec<(ServiceName, usize, Scope)>>;

struct Reader<'a> {
    context: &'a Context<'a>,
    report: &'a mut Report,
    published: &'a mut PublishedPorts,
}

impl Reader<'_> {
    fn read(&mut self, service: &Located<raw::Service>, names: &mut Names) -> Option<Draft> {
        let line = service.line;
        let raw = &service.value;
        let key = |key| Key {
            noun: "service",
            key,
            line,
        };
        let networks = self.context.networks;
        let name = self.report.name(&raw.name, key("name"), names);
        let known = ("network", &networks.names);
        let network = if is_apart(raw) {
            Some(None)
        } else {
            let network = self.report.reference(&raw.network, key("network"), known);
            network.map(Some)
        };
        let home = network.as_ref().and_then(Option::as_ref);
        let draft = home.and_then(|name: &NetworkName| {
            networks
                .all
                .get(name)
                .map(|it| (format!("network `{name}`"), &it.subnets))
        });
        let aliases = self.report.aliases(&raw.aliases);
        self.generation(&raw.generation);
        let endpoint_mode = self.endpoint_mode(raw);
        let vips = endpoints::addresses(&raw.vips, draft, "VIP", self.report);
        let algorithm = self
            .report
            .algorithm(&raw.algorithm, Algorithm::DEFAULT_VIP);
        let affinity = self.affinity(&raw.affinity);
        let ports = self.ports(&raw.ports);
        let published = self.published(&raw.publish);
        let endpoints = self.endpoints(&raw.backends, home);
        for (line, published) in &published {
            self.check_published(published, &endpoints, name.as_ref(), *line);
        }
        let published = published.into_iter().map(|(_, it)| it).collect();
        Some(Draft {
            targets: own_targets(&raw.backends),
            routing: raw.routes.clone().map(|routes| Routing {
                generation: (raw.generation.given()).map_or(0, |given| given.value.unsigned_abs()),
                routes,
            }),
            line,
            name: name?,
            network: network?,
            aliases,
            endpoint_mode: endpoint_mode?,
            vips,
            balancing: Balancing {
                algorithm: algorithm?,
                affinity: affinity?,
            },
            ports,
            published,
            endpoints,
        })
    }

    /// Who wins is decided before there is one topology; here only numbers count that can.
    fn generation(&mut self, field: &Field<i64>) {
        if let Some(Located { line, value }) = self.report.optional(field)
            && *value < 0
        {
            let kind = ProblemKind::BadGeneration { number: *value };
            self.report.add(*line, kind);
        }
    }

    /// Without VIP there is nothing to balance ports of.
    fn endpoint_mode(&mut self, raw: &raw::Service) -> Option<EndpointMode> {
        let text = match &raw.endpoint_mode {
            Field::Absent => return Some(EndpointMode::default()),
            given @ (Field::Given(_) | Field::Malformed) => self.report.optional(given)?,
        };
        let unknown = |cause| ProblemKind::UnknownEndpointMode {
            text: text.value.clone(),
            cause,
        };
        let parsed = text.value.parse();
        let mode = parsed
            .map_err(|cause| self.report.add(text.line, unknown(cause)))
            .ok()?;
        if mode == EndpointMode::RoundRobin {
            let vips = raw.vips.first().map(|it| (it.line, "vips"));
            let ports = raw.ports.given().map(|it| (it.line, "ports"));
            for (line, key) in vips.into_iter().chain(ports) {
                self.report.add(line, ProblemKind::WithoutVip { key });
            }
        }
        Some(mode)
    }

    fn ports(&mut self, field: &Field<Vec<Located<raw::Port>>>) -> Vec<PortMapping> {
        let Some(ports) = self.report.optional(field) else {
            return Vec::new();
        };
        if ports.value.is_empty() {
            self.report.add(ports.line, ProblemKind::NoPorts);
        }
        let mut seen = BTreeMap::new();
        let mut mappings = Vec::new();
        for port in &ports.value {
            let Some(mapping) = self.mapping(port.line, &port.value) else {
                continue;
            };
            let PortMapping {
                port: number,
                protocol,
                ..
            } = mapping;
            if let Some(first) = seen.insert((number, protocol), port.line) {
                let kind = ProblemKind::DuplicatePort {
                    port: number,
                    protocol,
                    first: Position::Line(first),
                };
                self.report.add(port.line, kind);
            }
            mappings.push(mapping);
        }
        mappings
    }

    fn mapping(&mut self, line: usize, raw: &raw::Port) -> Option<PortMapping> {
        let key = Key {
            noun: "a port",
            key: "port",
            line,
        };
        let port = self.report.required(&raw.port, key);
        let port = port.and_then(|number| self.port(number));
        let target = match &raw.target {
            Field::Absent => port,
            given @ (Field::Given(_) | Field::Malformed) => self
                .report
                .optional(given)
                .and_then(|number| self.port(number)),
        };
        let protocol = self.report.protocol(&raw.protocol);
        Some(PortMapping {
            port: port?,
            target: target?,
            protocol: protocol?,
        })
    }

    fn port(&mut self, number: &Located<i64>) -> Option<Port> {
        let bad = |cause| ProblemKind::BadPort {
            number: number.value,
            cause,
        };
        Port::try_from(number.value)
            .map_err(|cause| self.report.add(number.line, bad(cause)))
            .ok()
    }

    fn endpoints(
        &mut self,
        raw: &[Located<raw::Backend>],
        network: Option<&NetworkName>,
    ) -> Vec<ServiceEndpoint> {
        let mut seen: BTreeMap<EndpointName, usize> = BTreeMap::new();
        let mut endpoints = Vec::new();
        for backend in raw {
            let line = backend.line;
            let key = Key {
                noun: "a backend",
                key: "endpoint",
                line,
            };
            let known = ("endpoint", &self.context.endpoints.names);
            let endpoint = self.report.reference(&backend.value.endpoint, key, known);
            let weight = self.weight(&backend.value.weight);
            let state = self.state(&backend.value.state);
            let Some(endpoint): Option<EndpointName> = endpoint else {
                continue;
            };
            self.check_network(&endpoint, network, line);
            if let Some(first) = seen.insert(endpoint.clone(), line) {
                let endpoint = endpoint.clone();
                self.report.add(
                    line,
                    ProblemKind::DuplicateBackend {
                        endpoint,
                        first: Position::Line(first),
                    },
                );
            }
            endpoints.extend(weight.zip(state).map(|(weight, state)| ServiceEndpoint {
                endpoint,
                weight,
                state,
            }));
        }
        endpoints
    }

    fn check_network(&mut self, endpoint: &EndpointName, ours: Option<&NetworkName>, line: usize) {
        let (Some(ours), Some(draft)) = (ours, self.context.endpoints.get(endpoint)) else {
            return;
        };
        // While an update changes a service's networks, its old tasks still back its published ports.
        let is_managed =
            || naming::slot(endpoint, &self.context.endpoints.tasks[draft.task].id).is_some();
        if draft.network.as_ref() != Some(ours) && !is_managed() {
            let (endpoint, service_network) = (endpoint.clone(), ours.clone());
            let kind = match draft.network.clone() {
                Some(network) => ProblemKind::ForeignBackend {
                    endpoint,
                    network,
                    service_network,
                },
                None => ProblemKind::ApartBackend {
                    endpoint,
                    service_network,
                },
            };
            self.report.add(line, kind);
        }
    }

    fn affinity(&mut self, field: &Field<i64>) -> Option<Affinity> {
        let number = match field {
            Field::Absent => return Some(Affinity::default()),
            given @ (Field::Given(_) | Field::Malformed) => self.report.optional(given)?,
        };
        let bad = |cause| ProblemKind::BadAffinity {
            number: number.value,
            cause,
        };
        Affinity::try_from(number.value)
            .map_err(|cause| self.report.add(number.line, bad(cause)))
            .ok()
    }

    fn state(&mut self, field: &Field<String>) -> Option<BackendState> {
        let name = match field {
            Field::Absent => return Some(BackendState::default()),
            given @ (Field::Given(_) | Field::Malformed) => self.report.optional(given)?,
        };
        let unknown = |cause| ProblemKind::UnknownState {
            text: name.value.clone(),
            cause,
        };
        name.value
            .parse()
            .map_err(|cause| self.report.add(name.line, unknown(cause)))
            .ok()
    }

    fn weight(&mut self, field: &Field<i64>) -> Option<u16> {
        let number = match field {
            Field::Absent => return Some(1),
            given @ (Field::Given(_) | Field::Malformed) => self.report.optional(given)?,
        };
        let weight = u16::try_from(number.value).ok();
        if weight.is_none() {
            self.report.add(
                number.line,
                ProblemKind::BadWeight {
                    number: number.value,
                },
            );
        }
        weight
    }
}
