//! This node's tasks as the data plane needs them: its part of the topology.

use std::collections::BTreeMap;
use std::net::IpAddr;

use control::{
    Assignment, Attachment, Endpoint, Network, Node, Published, Service, Task, TaskState,
};
use dataplane::{NetId, mac_of, mac_text};
use model::raw::{self, Field, Located};
use model::spec::NetworkUse;
use model::{Alias, BackendState, EndpointMode, Id, PublishMode};

use super::files::{default_hostname, facts};
use super::{namespace_name, policy};

/// This node's part of the topology, in the form of a file. `state` returns a task's current state.
///
/// A task or service on several networks appears once for each: on the first under its own name, on
/// the others under its name and the network's, with its own name as an alias. One without networks
/// still has egress and published ports.
pub fn part(
    assignment: &Assignment,
    state: impl Fn(Id) -> TaskState,
    instance: &str,
) -> raw::Topology {
    let networks = || assignment.all::<Network>();
    let ingress = networks().find(|network| network.spec.ingress);
    let view = View {
        assignment,
        ingress: ingress.map(|network| network.id),
        instance,
    };
    let has_namespace = |task: &&&Task| {
        let state = state(task.id);
        state >= TaskState::Preparing && !state.has_ended()
    };
    let tasks: Vec<&Task> = assignment.tasks().map(AsRef::as_ref).collect();
    let attached = tasks.iter().filter(has_namespace);
    let endpoints = attached.flat_map(|task| view.endpoints(task));
    let services = assignment.all::<Service>();
    let mut running = BTreeMap::<Id, Vec<&Task>>::new();
    for task in tasks.iter().filter(|it| state(it.id) == TaskState::Running) {
        running.entry(task.service).or_default().push(task);
    }
    let services =
        services.flat_map(|it| view.services(it, running.remove(&it.id).unwrap_or_default()));
    let policies = tasks.iter().filter(has_namespace).filter_map(|task| {
        Some((
            namespace_name(instance, task.id),
            policy::of_task(assignment, task)?,
        ))
    });
    raw::Topology {
        policies: policies.collect(),
        ingress: ingress.map(|it| ingress_table(it).into()),
        nodes: assignment.all().map(|it| node(it).into()).collect(),
        networks: networks()
            .filter(|it| !it.spec.ingress && !it.subnets.is_empty())
            .map(|it| network(it).into())
            .collect(),
        endpoints: endpoints.map(Into::into).collect(),
        services: services.map(Into::into).collect(),
        ..raw::Topology::default()
    }
}

/// Names of a task's endpoints, one per network.
pub(super) fn names(assignment: &Assignment, task: &Task) -> Vec<String> {
    let name = full_name(assignment, task);
    let homes = homes(assignment, &task.spec.networks).into_iter();
    homes.map(|home| home.call(&name).0).collect()
}

/// The addresses of a task on its networks, but for that of published ports: it gets that when it works.
pub(super) fn addresses(assignment: &Assignment, task: &Task) -> Vec<IpAddr> {
    let homes = homes(assignment, &task.spec.networks).into_iter();
    let attachments = homes.filter_map(|home| attachment(task, home.network?.id));
    attachments.flat_map(|it| it.addresses.clone()).collect()
}

/// The MAC addresses of a task, by network.
pub(super) fn macs(assignment: &Assignment, task: &Task) -> BTreeMap<String, String> {
    let name = full_name(assignment, task);
    let mac = |home: Home<'_>| {
        let network = home.network?;
        let mac = mac_of(NetId(network.vni?.get()), &home.call(&name).0);
        Some((network.spec.name.to_string(), mac_text(mac)))
    };
    let homes = homes(assignment, &task.spec.networks).into_iter();
    homes.filter_map(mac).collect()
}

/// The host name that a task's service states, with its template filled in.
pub(super) fn stated_hostname(assignment: &Assignment, task: &Task) -> Option<String> {
    let template = task.spec.process.hostname.as_deref()?;
    facts(assignment, task).ok()?.fill(template).ok()
}

/// The names of a task besides that of its endpoint: its default host name, and the one that its service states.
fn host_names(assignment: &Assignment, task: &Task) -> Vec<Located<String>> {
    let stated = stated_hostname(assignment, task);
    let names = [default_hostname(task)].into_iter().chain(stated);
    let names = names.filter(|it| it.parse::<Alias>().is_ok());
    names.map(Into::into).collect()
}

/// One of the networks that a task and its service are on.
#[derive(Clone, Copy)]
struct Home<'a> {
    /// `None` without networks.
    network: Option<&'a Network>,
    aliases: &'a [Alias],
    /// Whether it is the first one.
    is_first: bool,
}

/// The networks in use; without any, a single entry with no network.
fn homes<'a>(assignment: &'a Assignment, uses: &'a [NetworkUse]) -> Vec<Home<'a>> {
    if uses.is_empty() {
        return vec![Home {
            network: None,
            aliases: &[],
            is_first: true,
        }];
    }
    let known = |(index, it): (usize, &'a NetworkUse)| {
        Some(Home {
            network: Some(assignment.get::<Network>(it.network)?),
            aliases: &it.aliases,
            is_first: index == 0,
        })
    };
    uses.iter().enumerate().filter_map(known).collect()
}

impl Home<'_> {
    /// The name and aliases of `name` on this network.
    fn call(&self, name: &str) -> (String, Vec<Located<String>>) {
        let aliases = self.aliases.iter().map(|it| it.as_str().into());
        match self.network.filter(|_| !self.is_first) {
            None => (name.to_owned(), aliases.collect()),
            Some(network) => {
                let own = Some(name).filter(|it| it.parse::<Alias>().is_ok());
                let own = own.map(Into::into).into_iter();
                let name = format!("{name}.{}", network.spec.name);
                (name, own.chain(aliases).collect())
            }
        }
    }

    fn name(&self) -> Field<String> {
        let network = self.network.map(|it| it.spec.name.as_str().into());
        network.unwrap_or(Field::Absent)
    }
}

/// Context for building a part.
#[derive(Clone, Copy)]
struct View<'a> {
    assignment: &'a Assignment,
    ingress: Option<Id>,
    instance: &'a str,
}

impl View<'_> {
    fn endpoints(self, task: &Task) -> Vec<raw::Endpoint> {
        let addresses = |id| attachment(task, id).map(texts).unwrap_or_default();
        let endpoint = |home: Home<'_>| {
            // Services have the aliases of their tasks.
            let has_service = task.slot.has_service();
            let aliases = if has_service { &[] } else { home.aliases };
            let own = Home { aliases, ..home };
            let (name, mut aliases) = own.call(&full_name(self.assignment, task));
            if has_service && home.network.is_some() {
                aliases.extend(host_names(self.assignment, task));
            }
            let ingress = self.ingress.filter(|_| home.is_first);
            raw::Endpoint {
                name: name.into(),
                namespace: namespace_name(self.instance, task.id).into(),
                network: home.name(),
                addresses: home.network.map(|it| addresses(it.id)).unwrap_or_default(),
                ingress: ingress.map(addresses).unwrap_or_default(),
                aliases,
                ..raw::Endpoint::default()
            }
        };
        let homes = homes(self.assignment, &task.spec.networks).into_iter();
        homes.map(endpoint).collect()
    }

    /// Without those that have no address yet, or nothing by which they are reached.
    fn services(self, service: &Service, mut working: Vec<&Task>) -> Vec<raw::Service> {
        working.retain(|it| !self.clashes(service, it));
        let homes = homes(self.assignment, &service.spec.task.networks).into_iter();
        let services = homes.filter_map(|home| self.service(service, &working, home));
        services.collect()
    }

    fn service(self, service: &Service, tasks: &[&Task], home: Home<'_>) -> Option<raw::Service> {
        let id = home.network.map(|it| it.id);
        let vips = service.endpoint.vips.iter();
        let vips = vips.filter(|vip| Some(vip.network) == id);
        let vips: Vec<Located<String>> = vips.map(|it| it.address.to_string().into()).collect();
        let endpoint = &service.spec.endpoint;
        let ports = service.endpoint.ports.iter();
        let ports = ports.filter(|_| home.is_first && self.ingress.is_some());
        let publish: Vec<_> = ports.map(|it| publish(it).into()).collect();
        let is_reached = match id {
            Some(_) => endpoint.mode == EndpointMode::RoundRobin || !vips.is_empty(),
            None => !publish.is_empty(),
        };
        if !is_reached {
            return None;
        }
        // Those that are on other networks are about to be replaced.
        let is_here = |task: &&&Task| match id {
            Some(id) => attachment(task, id).is_some(),
            None => task.spec.networks.is_empty(),
        };
        let (name, aliases) = home.call(service.spec.name.as_str());
        let backends = tasks.iter().filter(is_here);
        Some(raw::Service {
            name: name.into(),
            network: home.name(),
            // Unlike the service's own count, it goes on when a service takes the name of another that is gone.
            generation: i64::try_from(service.meta.version)
                .unwrap_or(i64::MAX)
                .into(),
            aliases,
            endpoint_mode: endpoint.mode.as_str().into(),
            vips,
            algorithm: endpoint.balancing.algorithm.as_str().into(),
            affinity: i64::from(endpoint.balancing.affinity.seconds()).into(),
            ports: Field::Absent,
            publish,
            backends: backends.map(|it| self.backend(it, home).into()).collect(),
        })
    }

    /// Whether a task would make its service publish a port on this node that another one has here.
    /// The scheduler reserves only those ports in host mode that a task was created with.
    ///
    /// Such a task is no backend until it is replaced. The port itself cannot be left out: all
    /// nodes must describe a service alike.
    fn clashes(self, service: &Service, task: &Task) -> bool {
        let in_host_mode = |it: &&Published| it.spec.mode == PublishMode::Host;
        let key = |it: &Published| (it.port, it.spec.protocol);
        let has = |endpoint: &Endpoint, port: &Published| {
            let mut ports = endpoint.ports.iter().filter(in_host_mode);
            ports.any(|it| key(it) == key(port))
        };
        let ports = service.endpoint.ports.iter().filter(in_host_mode);
        ports.filter(|port| !has(&task.endpoint, port)).any(|port| {
            let mut services = self.assignment.all::<Service>();
            services.any(|it| it.id != service.id && has(&it.endpoint, port))
        })
    }

    fn backend(self, task: &Task, home: Home<'_>) -> raw::Backend {
        let is_wanted = task.desired < TaskState::Shutdown;
        let state = if is_wanted {
            BackendState::Ready
        } else {
            BackendState::Draining
        };
        // Its first network may be another than its service's by now.
        let mut own = homes(self.assignment, &task.spec.networks).into_iter();
        let id = home.network.map(|it| it.id);
        let own = own.find(|it| it.network.map(|it| it.id) == id);
        let (name, _) = own.unwrap_or(home).call(&full_name(self.assignment, task));
        raw::Backend {
            endpoint: name.into(),
            weight: Field::Absent,
            state: state.as_str().into(),
        }
    }
}

/// A task that ends has a name also when its service is gone.
pub fn full_name(assignment: &Assignment, task: &Task) -> String {
    if let Some(name) = task.own_name() {
        return format!("{name}.{}", task.id);
    }
    let service = assignment.get::<Service>(task.service);
    let service = service.map(|it| it.spec.name.to_string());
    task.full_name(&service.unwrap_or_else(|| task.service.to_string()))
}

/// A task's place on a network.
fn attachment(task: &Task, network: Id) -> Option<&Attachment> {
    task.attachments.iter().find(|it| it.network == network)
}

fn texts(attachment: &Attachment) -> Vec<Located<String>> {
    let addresses = attachment.addresses.iter();
    addresses.map(|it| it.to_string().into()).collect()
}

fn ingress_table(network: &Network) -> raw::Ingress {
    raw::Ingress {
        vni: vni(network),
        subnets: subnets(network),
    }
}

fn node(node: &std::sync::Arc<Node>) -> raw::Node {
    raw::Node {
        ingress: node.ingress.as_ref().map(texts).unwrap_or_default(),
        ..raw::Node::default()
    }
}

fn network(network: &Network) -> raw::Network {
    let mtu = network.spec.mtu;
    raw::Network {
        name: network.spec.name.as_str().into(),
        vni: vni(network),
        subnets: subnets(network),
        internal: network.spec.internal.into(),
        mtu: mtu.map_or(Field::Absent, |mtu| i64::from(mtu).into()),
        socket_lb: Field::Absent,
    }
}

fn vni(network: &Network) -> Field<i64> {
    let vni = network.vni;
    vni.map_or(Field::Absent, |vni| i64::from(vni.get()).into())
}

fn subnets(network: &Network) -> Field<Vec<Located<String>>> {
    let subnets = network.subnets.iter().map(|it| it.to_string().into());
    subnets.collect::<Vec<_>>().into()
}

fn publish(Published { spec, port }: &Published) -> raw::Publish {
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
        addresses: Field::Absent,
        returns: spec.returns.as_str().into(),
        from: from.map_or(Field::Absent, Into::into),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use control::{Meta, Vip};
    use model::spec::{Labels, NetworkSpec, NetworkUse, PublishSpec};
    use model::{Place, Protocol, PublishMode, Returns, Topology, Vni};

    use super::*;
    use crate::worker::tests::{World, balancing, service, task};

    const INGRESS: Id = Id::new(40);
    const APP: Id = Id::new(41);

    fn net(id: Id, name: &str, subnet: &str) -> Network {
        let vni = i64::try_from(id.get()).unwrap() + 4056;
        Network {
            id,
            meta: Meta::default(),
            spec: NetworkSpec {
                name: name.parse().unwrap(),
                labels: Labels::new(),
                subnets: Vec::new(),
                ipv6: false,
                internal: false,
                attachable: false,
                ingress: id == INGRESS,
                mtu: None,
                vni: None,
                driver_options: Labels::new(),
            },
            vni: Some(Vni::try_from(vni).unwrap()),
            subnets: vec![subnet.parse().unwrap()],
        }
    }

    fn published() -> Published {
        Published {
            spec: PublishSpec {
                published: None,
                target: 80.try_into().unwrap(),
                protocol: Protocol::Tcp,
                mode: PublishMode::Ingress,
                balancing: balancing(),
                returns: Returns::Via,
                from: "192.0.2.0/24".parse().unwrap(),
            },
            port: 8080.try_into().unwrap(),
        }
    }

    /// Two tasks behind a VIP and a published port; the second is to end.
    fn world() -> World {
        let uses = vec![NetworkUse {
            network: APP,
            aliases: vec!["www".parse().unwrap()],
        }];
        let mut web = service();
        web.spec.task.networks.clone_from(&uses);
        web.endpoint = Endpoint {
            vips: vec![Vip {
                network: APP,
                address: [10, 0, 1, 2].into(),
            }],
            ports: vec![published()],
        };
        let mut world = World::new();
        world.change(|draft| {
            draft.put(net(INGRESS, "ingress", "10.0.0.0/24"));
            draft.put(net(APP, "app", "10.0.1.0/24"));
            draft.put(web);
            for (number, desired) in [(20, TaskState::Running), (21, TaskState::Shutdown)] {
                let mut task = task(number.into(), "");
                task.desired = desired;
                Arc::make_mut(&mut task.spec).networks.clone_from(&uses);
                let attachment = |network, third| Attachment {
                    network,
                    addresses: vec![[10, 0, third, number].into()],
                };
                task.attachments = vec![attachment(APP, 1), attachment(INGRESS, 0)];
                draft.put(task);
            }
        });
        world
    }

    fn topology(world: &World, state: TaskState) -> Topology {
        let part = part(&world.assignment(), |_| state, "n1");
        let place = Place {
            node: "n1".parse().unwrap(),
            address: [192, 0, 2, 11].into(),
        };
        let (own, _) = crate::agent::complete(part, &raw::Topology::default(), &place).unwrap();
        model::validate(&own).unwrap()
    }

    #[test]
    fn an_assignment_is_a_part_of_a_topology_with_the_addresses_that_managers_gave() {
        let topology = topology(&world(), TaskState::Running);
        let service = &topology.services[&"web".parse().unwrap()];
        assert_eq!(service.vips.v4, Some([10, 0, 1, 2].into()));
        let states: Vec<_> = service.endpoints.iter().map(|it| it.state).collect();
        assert_eq!(states, [BackendState::Ready, BackendState::Draining]);
        let name = format!("web.1.{}", Id::new(20)).parse().unwrap();
        assert_eq!(service.published[0].scope.from.to_string(), "192.0.2.0/24");
        let endpoint = &topology.endpoints[&name];
        assert_eq!(endpoint.addresses.v4, Some([10, 0, 1, 20].into()));
        let task = topology.task_of(endpoint);
        assert_eq!(task.ingress.v4, Some([10, 0, 0, 20].into()));
        let node = &topology.nodes[&"n1".parse().unwrap()];
        assert_eq!(node.ingress.v4, Some([10, 0, 0, 2].into()));
    }

    #[test]
    fn a_task_goes_by_its_host_name() {
        let mut world = world();
        world.change(|draft| {
            draft.change(Id::new(20), |task: &mut Task| {
                let template = "peer{{.Task.Slot}}".to_owned();
                Arc::make_mut(&mut task.spec).process.hostname = Some(template);
            });
        });
        let topology = topology(&world, TaskState::Running);
        let name = format!("web.1.{}", Id::new(20)).parse().unwrap();
        let aliases = &topology.endpoints[&name].aliases;
        assert!(aliases.contains(&"peer1".parse().unwrap()) && aliases.len() == 2);
    }

    #[test]
    fn whoever_is_on_no_network_has_a_way_out_and_published_ports() {
        let mut world = world();
        world.change(|draft| {
            draft.change(service().id, |web: &mut Service| {
                web.spec.task.networks.clear();
                web.endpoint.vips.clear();
            });
            for number in [20_u128, 21] {
                draft.change(Id::new(number), |task: &mut Task| {
                    Arc::make_mut(&mut task.spec).networks.clear();
                    task.attachments.remove(0);
                });
            }
        });
        let topology = topology(&world, TaskState::Running);
        let service = &topology.services[&"web".parse().unwrap()];
        assert_eq!((&service.network, service.endpoints.len()), (&None, 2));
        assert_eq!(service.frontends.len(), 1);
        let task = topology.tasks.values().next().unwrap();
        assert_eq!(task.gateway_interface.as_deref(), Some("eth0"));
        assert!(task.ingress.v4.is_some() && task.gateway.v4.is_some());
    }

    #[test]
    fn on_a_second_network_a_service_goes_by_its_name_too() {
        let other = Id::new(42);
        let mut world = world();
        world.change(|draft| {
            draft.put(net(other, "back", "10.0.2.0/24"));
            let uses = NetworkUse {
                network: other,
                aliases: Vec::new(),
            };
            draft.change(service().id, |web: &mut Service| {
                web.spec.task.networks.push(uses.clone());
                web.endpoint.vips.push(Vip {
                    network: other,
                    address: [10, 0, 2, 2].into(),
                });
            });
            draft.change(Id::new(20), |task: &mut Task| {
                Arc::make_mut(&mut task.spec).networks.push(uses);
                task.attachments.push(Attachment {
                    network: other,
                    addresses: vec![[10, 0, 2, 20].into()],
                });
            });
        });
        let topology = topology(&world, TaskState::Running);
        let service = &topology.services[&"web.back".parse().unwrap()];
        assert_eq!(service.vips.v4, Some([10, 0, 2, 2].into()));
        assert!(service.aliases.contains(&"web".parse().unwrap()));
        assert_eq!((service.endpoints.len(), service.published.len()), (1, 0));
        let name = format!("web.1.{}.back", Id::new(20)).parse().unwrap();
        assert_eq!(topology.endpoints[&name].interface, "eth1");
    }

    #[test]
    fn a_host_port_stays_with_the_service_whose_task_has_it() {
        let mut port = published();
        port.spec.mode = PublishMode::Host;
        let mut world = world();
        world.change(|draft| {
            let mut holder = service();
            holder.id = Id::new(99);
            holder.spec.name = "holder".parse().unwrap();
            holder.endpoint.ports = vec![port.clone()];
            let mut task = task(22, "");
            task.service = holder.id;
            task.endpoint = Arc::new(holder.endpoint.clone());
            task.attachments = vec![Attachment {
                network: INGRESS,
                addresses: vec![[10, 0, 0, 22].into()],
            }];
            draft.put(holder);
            draft.put(task);
            draft.change(service().id, |web: &mut Service| {
                web.endpoint.ports = vec![port.clone()];
            });
        });
        let topology = topology(&world, TaskState::Running);
        let counts = |name: &str| {
            let service = &topology.services[&name.parse().unwrap()];
            (service.published.len(), service.endpoints.len())
        };
        assert_eq!([counts("holder"), counts("web")], [(1, 1), (1, 0)]);
    }

    #[test]
    fn a_task_has_a_place_before_it_works_and_none_after() {
        let world = world();
        let ready = topology(&world, TaskState::Ready);
        assert_eq!(ready.endpoints.len(), 2);
        assert!(ready.services.values().all(|it| it.endpoints.is_empty()));
        assert_eq!(topology(&world, TaskState::Shutdown).endpoints.len(), 0);
    }
}
