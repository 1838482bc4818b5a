//! Encodes an assignment in the form that records have had since the first release: that of a file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ipnetwork::IpNetwork;
use model::spec::PublishSpec;
use model::subnet::{NARROW_GATEWAY_PREFIX, gateway_capacity};
use model::{EndpointMode, Failure, Line, NetworkName, Port};

use super::own::{OwnRecords, text};
use super::{ENDPOINT, SERVICE};
use crate::object::RecordName;
use crate::raw::{self, Field, Located};
use crate::{
    NodePart, PartEndpoint, PartNetwork, PartService, Place, ProblemKind, complete, validate,
};

type Checked<T> = Result<T, Vec<Failure<Line, ProblemKind>>>;

impl OwnRecords {
    /// The records that follow these for an assignment, and the objects that have none since they lack an address. Other
    /// faults of single objects are found by the join.
    ///
    /// # Errors
    /// When the node itself or the ingress network is invalid, on which all objects depend.
    pub fn assigned(
        &self,
        part: &NodePart,
        blocks: &[IpNetwork],
        place: &Place,
    ) -> Checked<(Self, Vec<Failure<RecordName>>)> {
        let (mut file, idle, refusals) = objects(part, place);
        file.nodes.push(
            raw::Node {
                gateway: texts(blocks),
                ingress: texts(&part.ingress_addresses),
                ..raw::Node::default()
            }
            .into(),
        );
        // There is no pool for all nodes: it could contain the address of one.
        file.gateway = Some(raw::Gateway::default().into());
        self.keep_gateway_addresses(&mut file, blocks);
        let spared = spare_gateway_addresses(&mut file, part, place);
        let mut file = complete(file, place)?;
        file.endpoints.extend(spared);
        // Only now, since managers assign its addresses: they need no defaults.
        file.ingress = part.ingress.as_ref().map(network).map(|it| {
            raw::Ingress {
                vni: it.vni,
                subnets: it.subnets,
            }
            .into()
        });
        validate(&raw::Topology {
            ingress: file.ingress.clone(),
            gateway: file.gateway.clone(),
            nodes: file.nodes.clone(),
            ..raw::Topology::default()
        })?;
        Ok((
            Self {
                file,
                idle: self.idle.updated(&idle),
                steering: part.steering.clone(),
            },
            refusals,
        ))
    }

    /// Without this a new task could take the address of a running one, whose name hashes alike.
    fn keep_gateway_addresses(&self, next: &mut raw::Topology, blocks: &[IpNetwork]) {
        let addressed = self
            .file
            .endpoints
            .iter()
            .map(|it| &it.value)
            .filter(|it| !it.gateway.is_empty());
        let mut known = BTreeMap::from_iter(addressed.map(|it| (text(&it.namespace), &it.gateway)));
        let stays = |it: &&Located<String>| {
            it.value
                .parse()
                .is_ok_and(|address| blocks.iter().any(|it| it.contains(address)))
        };
        for Located { value, .. } in &mut next.endpoints {
            value.gateway.extend(
                known
                    .remove(text(&value.namespace))
                    .into_iter()
                    .flatten()
                    .filter(stays)
                    .cloned(),
            );
        }
    }
}

/// Takes out the endpoints that are to get no gateway address. Every task gets one until they may run short.
fn spare_gateway_addresses(
    file: &mut raw::Topology,
    part: &NodePart,
    place: &Place,
) -> Vec<Located<raw::Endpoint>> {
    let tasks = BTreeSet::from_iter(part.endpoints.iter().map(|it| it.task));
    if tasks.len() <= gateway_capacity(NARROW_GATEWAY_PREFIX) {
        return Vec::new();
    }
    let outbound = part.outbound();
    let internal = file
        .endpoints
        .extract_if(.., |it| !outbound.contains(text(&it.value.namespace)));
    internal
        .map(|it| {
            raw::Endpoint {
                node: place.node.as_str().into(),
                gateway: Vec::new(),
                ..it.value
            }
            .into()
        })
        .collect()
}

/// The file, the services without a backend, which it leaves out, and the objects that lack an address.
fn objects<'a>(
    part: &'a NodePart,
    place: &Place,
) -> (
    raw::Topology,
    Vec<&'a Arc<PartService>>,
    Vec<Failure<RecordName>>,
) {
    let (mut file, mut idle, mut refusals) = (raw::Topology::default(), Vec::new(), Vec::new());
    let networks = part.networks.iter();
    let subnets =
        BTreeMap::from_iter(networks.map(|network| (&network.name, network.subnets.len())));
    let needed =
        |name: Option<&NetworkName>| *name.and_then(|name| subnets.get(name)).unwrap_or(&0);
    let mut refuse = |record, noun, key| {
        refusals.push(Failure {
            object: RecordName {
                owner: place.node.clone(),
                key: record,
            },
            cause: ProblemKind::AddressNeeded { noun, key }.to_string(),
        })
    };
    file.networks
        .extend(part.networks.iter().map(|it| network(it).into()));
    for it in &part.endpoints {
        if it.addresses.len() < needed(it.network.as_ref()) {
            refuse([ENDPOINT, &it.name].concat(), "endpoint", "addresses");
        } else {
            file.endpoints.push(endpoint(it).into());
        }
    }
    for it in &part.services {
        if it.mode == EndpointMode::Vip && it.vips.len() < needed(it.network.as_ref()) {
            refuse([SERVICE, &it.name].concat(), "service", "vips");
        } else if it.backends.is_empty() {
            idle.push(it);
        } else {
            file.services.push(service(it).into());
        }
    }
    (file, idle, refusals)
}

fn network(network: &PartNetwork) -> raw::Network {
    raw::Network {
        name: network.name.as_str().into(),
        vni: network
            .vni
            .map_or(Field::Absent, |it| i64::from(it.get()).into()),
        subnets: texts(&network.subnets).into(),
        internal: network.internal.into(),
        mtu: network.mtu.map_or(Field::Absent, |it| i64::from(it).into()),
        socket_lb: Field::Absent,
    }
}

fn endpoint(endpoint: &PartEndpoint) -> raw::Endpoint {
    raw::Endpoint {
        name: endpoint.name.as_str().into(),
        namespace: endpoint.namespace.as_str().into(),
        network: reference(endpoint.network.as_ref()),
        addresses: texts(&endpoint.addresses),
        ingress: texts(&endpoint.ingress),
        aliases: texts(&endpoint.aliases),
        ..raw::Endpoint::default()
    }
}

pub(super) fn service(service: &PartService) -> raw::Service {
    let backends = service.backends.iter().map(|(name, state)| raw::Backend {
        endpoint: name.as_str().into(),
        weight: Field::Absent,
        state: state.as_str().into(),
        targets: service.targets.get(name).cloned().unwrap_or_default(),
    });
    raw::Service {
        name: service.name.as_str().into(),
        network: reference(service.network.as_ref()),
        generation: i64::try_from(service.generation).unwrap_or(i64::MAX).into(),
        aliases: texts(&service.aliases),
        endpoint_mode: service.mode.as_str().into(),
        vips: texts(&service.vips),
        algorithm: service.balancing.algorithm.as_str().into(),
        affinity: i64::from(service.balancing.affinity.seconds()).into(),
        ports: Field::Absent,
        publish: service
            .published
            .iter()
            .map(|it| publish(it).into())
            .collect(),
        backends: backends.map(Into::into).collect(),
        routes: service.routes.clone(),
    }
}

fn publish((port, spec): &(Port, PublishSpec)) -> raw::Publish {
    let from = spec.from.iter().map(|it| it.to_string().into());
    let from = (!spec.from.is_empty()).then(|| from.collect::<Vec<_>>());
    raw::Publish {
        port: raw::Port {
            port: i64::from(port.get()).into(),
            target: i64::from(spec.target.get()).into(),
            protocol: spec.protocol.as_str().into(),
        },
        algorithm: spec.balancing.algorithm.as_str().into(),
        affinity: i64::from(spec.balancing.affinity.seconds()).into(),
        mode: spec.mode.as_str().into(),
        nodes: Field::Absent,
        addresses: match Vec::from_iter(&spec.addresses) {
            addresses if addresses.is_empty() => Field::Absent,
            addresses => texts(&addresses).into(),
        },
        returns: spec.returns.as_str().into(),
        firewall: Field::Absent,
        from: from.map_or(Field::Absent, Into::into),
    }
}

fn reference(network: Option<&NetworkName>) -> Field<String> {
    network.map_or(Field::Absent, |it| it.as_str().into())
}

fn texts(values: &[impl ToString]) -> Vec<Located<String>> {
    values.iter().map(|it| it.to_string().into()).collect()
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;
    use crate::ObjectName;

    #[test]
    fn only_nodes_that_can_send_to_an_endpoint_confirm_its_drain() {
        use gossip::Confirmers;

        let service = |name: &str, endpoint: &str, publish| raw::Service {
            name: name.into(),
            publish,
            backends: vec![
                raw::Backend {
                    endpoint: endpoint.into(),
                    ..raw::Backend::default()
                }
                .into(),
            ],
            ..raw::Service::default()
        };
        let mut records = OwnRecords::default();
        let endpoints = part(1..3).endpoints;
        records.file.endpoints = endpoints.iter().map(|own| endpoint(own).into()).collect();
        records.file.services = vec![
            service("inner", "web-1", Vec::new()).into(),
            service("public", "web-2", vec![raw::Publish::default().into()]).into(),
        ];
        let on_network = Confirmers::with(["network/app".to_owned()]);
        let in_mesh = Confirmers::without("no-mesh".to_owned());
        assert_eq!(records.clients(|name| name == "web-1"), on_network);
        assert_eq!(
            records.clients(|name| name == "web-2"),
            on_network.or(&in_mesh)
        );
        assert_eq!(records.clients(|_| false), Confirmers::with([]));
    }

    #[test]
    fn services_without_backends_have_the_same_records_as_at_first() {
        let place = Place {
            node: "n1".parse().unwrap(),
            address: [192, 0, 2, 1].into(),
        };
        let service = |name: &str, vip: u8, backends: &[&str]| {
            let backends = backends.iter();
            let backends = backends.map(|name| ((*name).to_owned(), model::BackendState::Ready));
            Arc::new(PartService {
                name: name.to_owned(),
                network: "app".parse().ok(),
                generation: 1,
                aliases: Vec::new(),
                mode: EndpointMode::Vip,
                vips: vec![[10, 0, 9, vip].into()],
                balancing: model::Balancing {
                    algorithm: model::Algorithm::Rr,
                    affinity: model::Affinity::default(),
                },
                published: Vec::new(),
                backends: backends.collect(),
                targets: BTreeMap::new(),
                routes: None,
            })
        };
        let blocks = ["172.30.1.0/24".parse().unwrap()];
        let next = |last: &OwnRecords, services| {
            let part = NodePart {
                services,
                ..part(1..2)
            };
            last.assigned(&part, &blocks, &place).unwrap().0
        };
        let encode = |own: &OwnRecords| own.encode(&["web-1"].into(), |_, _| false);
        let steps = [
            vec![service("a", 1, &[]), service("b", 2, &[])],
            vec![service("a", 3, &[]), service("c", 2, &[])],
            vec![service("a", 3, &["web-1"]), service("c", 2, &[])],
            vec![service("a", 4, &[])],
        ];
        let mut all = vec![OwnRecords::default()];
        for services in steps {
            let own = next(all.last().unwrap(), services.clone());
            assert_eq!(encode(&own), encode(&next(&all[0], services.clone())));
            assert_eq!(own.alone().unwrap().services.len(), services.len());
            all.push(own);
        }
        // A backend that leaves drains under the present description of its service.
        let draining = all[4].with_backends(&all[3], &all[3].backends()).unwrap();
        let expected = next(&all[0], vec![service("a", 4, &["web-1"])]);
        assert_eq!(encode(&draining), encode(&expected));

        // A service that leaves with its backend keeps its settings until the drain ends.
        let mut former = next(&all[0], vec![service("a", 4, &["web-1"])]);
        let settings = former.steering.services.entry("a".to_owned()).or_default();
        settings.handover = Some(model::steering::Handover::Standby);
        let draining = next(&former, Vec::new()).with_backends(&former, &former.backends());
        assert_eq!(encode(&draining.unwrap()), encode(&former));
    }

    /// Tasks with these numbers on a network.
    fn part(tasks: impl Iterator<Item = u16>) -> NodePart {
        let endpoint = |number: u16| {
            let [high, low] = number.to_be_bytes();
            PartEndpoint {
                name: format!("web-{number}"),
                task: Id::new(number.into()),
                namespace: format!("n1-{number}"),
                network: "app".parse().ok(),
                addresses: vec![[10, 0, 1 + high, low].into()],
                ingress: Vec::new(),
                aliases: Vec::new(),
            }
        };
        let network = PartNetwork {
            name: "app".parse().unwrap(),
            vni: 4097.try_into().ok(),
            subnets: vec!["10.0.0.0/16".parse().unwrap()],
            internal: false,
            mtu: None,
        };
        NodePart {
            networks: vec![network],
            endpoints: tasks.map(endpoint).collect(),
            ..NodePart::default()
        }
    }

    fn assign(
        before: &OwnRecords,
        part: &NodePart,
        block: &str,
    ) -> (OwnRecords, Vec<Failure<RecordName>>) {
        let place = Place {
            node: "n1".parse().unwrap(),
            address: [192, 0, 2, 1].into(),
        };
        before
            .assigned(part, &[block.parse().unwrap()], &place)
            .unwrap()
    }

    #[test]
    fn an_endpoint_without_an_address_fails_alone_and_names_its_task() {
        let mut part = part(1..=3);
        part.endpoints[1].addresses.clear();
        let (own, refusals) = assign(&OwnRecords::default(), &part, "172.30.1.0/24");
        assert_eq!(
            Vec::from_iter(own.endpoints().map(|it| it.name)),
            ["web-1", "web-3"]
        );
        let tasks = refusals
            .iter()
            .flat_map(|it| part.dependents(&ObjectName::of_record(&it.object.key)));
        assert_eq!(Vec::from_iter(tasks), [Id::new(2)]);
    }

    #[test]
    fn tasks_on_internal_networks_leave_the_gateway_addresses_to_others() {
        let mut part = part(1..=400);
        part.networks[0].internal = true;
        for endpoint in &mut part.endpoints[147..] {
            (endpoint.network, endpoint.addresses) = (None, Vec::new());
        }
        let (own, _) = assign(&OwnRecords::default(), &part, "172.30.1.0/24");
        let tasks = own.alone().unwrap().tasks;
        assert_eq!(
            (
                tasks.len(),
                tasks.values().filter(|it| it.gateway.v4.is_some()).count()
            ),
            (400, 253)
        );
    }

    #[test]
    fn new_tasks_take_no_gateway_address_from_a_running_one() {
        let (before, _) = assign(&OwnRecords::default(), &part(100..=200), "172.30.1.0/24");
        for (tasks, block) in [(200, "172.30.1.0/24"), (1021, "172.30.0.0/22")] {
            let (after, _) = assign(&before, &part(1..=tasks), block);
            assert_eq!(after.file.endpoints[99..200], before.file.endpoints);
            assert_eq!(after.alone().unwrap().tasks.len(), usize::from(tasks));
        }
    }
}
