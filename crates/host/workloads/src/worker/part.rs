//! This node's tasks as the data plane needs them: its part of the topology.

mod builder;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use control::{Assignment, Attachment, Endpoint, Network, Published, Service, Task, TaskState};
use dataplane::{NetId, mac_of, mac_text};
use model::spec::{NetworkUse, PublishSpec};
use model::steering::{Prefer, ServiceSteering};
use model::{Alias, BackendState, EndpointMode, Id, NetworkName, PublishMode};
use topology::{NodePart, PartEndpoint, PartNetwork, PartService};

use super::files::{default_hostname, facts};
use super::namespace_name;
pub(super) use builder::Builder;

/// This node's part of the topology. `state` returns a task's current state.
///
/// A task or service on several networks appears once for each: on the first under its own name, on
/// the others under its name and the network's, with its own name as an alias. One without networks
/// still has egress and published ports.
pub fn part(assignment: &Assignment, state: impl Fn(Id) -> TaskState, instance: &str) -> NodePart {
    let mut part = NodePart::default();
    Builder::default().update(&mut part, assignment, state, instance);
    part
}

/// The outbound addresses that a task's networks state, in their order; `None` while one of the networks is not known.
fn outbound_addresses(assignment: &Assignment, task: &Task) -> Option<Vec<IpAddr>> {
    let mut addresses = Vec::new();
    for used in &task.spec.networks {
        addresses.extend(
            assignment
                .get::<Network>(used.network)?
                .spec
                .outbound()
                .unwrap_or_default(),
        );
    }
    Some(addresses)
}

/// The settings of a service under each of its names, if it has any.
fn steering(assignment: &Assignment, service: &Service) -> Vec<(String, ServiceSteering)> {
    let rate = |it: &Published| Some(((it.port, it.spec.protocol), service.spec.rate(&it.spec)?));
    let canary = service.live_canary();
    let settings = ServiceSteering {
        generation: service.meta.version,
        // A preference would give a canary all or none of a node's connections.
        prefer: canary.map_or_else(|| service.spec.prefer(), |_| Prefer::default()),
        canary_share: canary.map_or(0, |canary| canary.settings.share),
        handover: service.spec.handover(),
        bypassed: BTreeSet::new(),
        rates: service.endpoint.ports.iter().filter_map(rate).collect(),
    };
    // A service without addresses and ports may be a removed one, whose name another has by now.
    let is_unreached = service.endpoint.vips.is_empty()
        && service.endpoint.ports.is_empty()
        && !service.spec.has_routes();
    if is_unreached
        || (settings.prefer == Prefer::default()
            && settings.rates.is_empty()
            && settings.handover.is_none()
            && canary.is_none())
    {
        return Vec::new();
    }
    let homes = homes(assignment, &service.spec.task.networks).into_iter();
    let names = homes.map(|home| home.call(service.spec.name.as_str()).0);
    names.map(|name| (name, settings.clone())).collect()
}

/// The rates of the ports that only this task has.
fn own_steering(assignment: &Assignment, task: &Task) -> Option<(String, ServiceSteering)> {
    let service = assignment.get::<Service>(task.service)?;
    let rates = task_ports(service, task)
        .filter_map(|(it, port)| Some(((port, it.spec.protocol), service.spec.rate(&it.spec)?)));
    let settings = ServiceSteering {
        generation: service.meta.version,
        rates: rates.collect(),
        ..ServiceSteering::default()
    };
    (!settings.rates.is_empty()).then(|| (full_name(assignment, task), settings))
}

/// Names of a task's endpoints, one per network.
pub(super) fn names(assignment: &Assignment, task: &Task) -> Vec<String> {
    if task.network_of.is_some() {
        return Vec::new();
    }
    let name = full_name(assignment, task);
    let homes = homes(assignment, &task.spec.networks).into_iter();
    homes.map(|home| home.call(&name).0).collect()
}

/// The addresses of a task on its networks, but for that of published ports.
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
fn host_names(assignment: &Assignment, task: &Task) -> Vec<Alias> {
    let stated = stated_hostname(assignment, task);
    let names = [default_hostname(task)].into_iter().chain(stated);
    names.filter_map(|it| it.parse().ok()).collect()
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
        return vec![Home::NONE];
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
    const NONE: Self = Self {
        network: None,
        aliases: &[],
        is_first: true,
    };

    /// The name and aliases of `name` on this network.
    fn call(&self, name: &str) -> (String, Vec<Alias>) {
        let aliases = self.aliases.iter().cloned();
        match self.network.filter(|_| !self.is_first) {
            None => (name.to_owned(), aliases.collect()),
            Some(network) => {
                let own = name.parse().into_iter();
                let name = format!("{name}.{}", network.spec.name);
                (name, own.chain(aliases).collect())
            }
        }
    }

    fn id(&self) -> Option<Id> {
        self.network.map(|it| it.id)
    }

    fn name(&self) -> Option<NetworkName> {
        self.network.map(|it| it.spec.name.clone())
    }
}

/// Context for building a part.
#[derive(Clone, Copy)]
struct View<'a> {
    assignment: &'a Assignment,
    /// The tasks that peers reach although they are not healthy yet.
    starting: &'a BTreeSet<Id>,
    ingress: Option<Id>,
    instance: &'a str,
}

impl View<'_> {
    fn endpoints(self, task: &Task) -> Vec<PartEndpoint> {
        let addresses = |id| {
            attachment(task, id)
                .map(|it| it.addresses.clone())
                .unwrap_or_default()
        };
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
            PartEndpoint {
                name,
                task: task.id,
                namespace: namespace_name(self.instance, task.id),
                network: home.name(),
                addresses: home.network.map(|it| addresses(it.id)).unwrap_or_default(),
                ingress: ingress.map(addresses).unwrap_or_default(),
                aliases,
            }
        };
        let homes = homes(self.assignment, &task.spec.networks).into_iter();
        homes.map(endpoint).collect()
    }

    /// Without those that have no address yet, or nothing by which they are reached.
    fn services(self, service: &Service, mut working: Vec<&Task>) -> Vec<PartService> {
        let own = Vec::from_iter(working.iter().filter_map(|it| self.own_ports(service, it)));
        working.retain(|it| !self.clashes(service, it));
        let mut all = homes(self.assignment, &service.spec.task.networks);
        // It stays on a former network until its tasks there are replaced.
        for home in working
            .iter()
            .flat_map(|it| homes(self.assignment, &it.spec.networks))
        {
            if home.network.is_some() && all.iter().all(|it| it.id() != home.id()) {
                all.push(Home {
                    is_first: false,
                    ..home
                });
            }
        }
        let services = all
            .into_iter()
            .filter_map(|home| self.service(service, &working, home));
        services.chain(own).collect()
    }

    /// All nodes describe a service alike, so the ports that only one task has form a service with that task's name.
    fn own_ports(self, service: &Service, task: &Task) -> Option<PartService> {
        let published = Vec::from_iter(
            task_ports(service, task).map(|(it, port)| (port, with_clients(service, it))),
        );
        (!published.is_empty() && self.ingress.is_some()).then(|| PartService {
            name: full_name(self.assignment, task),
            network: None,
            generation: service.meta.version,
            aliases: Vec::new(),
            mode: service.spec.endpoint.mode,
            vips: Vec::new(),
            balancing: service.spec.endpoint.balancing,
            published,
            backends: vec![self.backend(task, Home::NONE)],
            targets: BTreeMap::new(),
            routes: None,
        })
    }

    fn service(self, service: &Service, tasks: &[&Task], home: Home<'_>) -> Option<PartService> {
        let id = home.id();
        let endpoint = &service.spec.endpoint;
        // After a change of the mode, the leader releases VIPs in a later transaction.
        let vips = service
            .endpoint
            .vips
            .iter()
            .filter(|_| endpoint.mode != EndpointMode::RoundRobin);
        let vips = vips.filter(|vip| Some(vip.network) == id);
        let vips: Vec<_> = vips.map(|it| it.address).collect();
        let ports = service.endpoint.ports.iter();
        let ports =
            ports.filter(|it| home.is_first && self.ingress.is_some() && !service.is_contested(it));
        let published: Vec<_> = ports
            .map(|it| (it.port, with_clients(service, it)))
            .collect();
        let routes = service.spec.routing();
        let routes = routes.filter(|_| home.is_first && self.ingress.is_some());
        let has_ports = !published.is_empty() || routes.is_some();
        // A former network gets no new VIP, so there the name leads to the tasks.
        let is_former =
            id.is_some_and(|id| service.spec.task.networks.iter().all(|it| it.network != id));
        let mode = if is_former && vips.is_empty() {
            EndpointMode::RoundRobin
        } else {
            endpoint.mode
        };
        let is_reached = match id {
            Some(_) => mode == EndpointMode::RoundRobin || !vips.is_empty(),
            None => has_ports,
        };
        if !is_reached {
            // Its ports stay open until it has a VIP on a new network.
            let apart = Home {
                network: None,
                aliases: &[],
                ..home
            };
            return id.and_then(|_| self.service(service, tasks, apart));
        }
        // Those that are on other networks back the published ports until they are replaced.
        let is_here =
            |task: &&&Task| has_ports || id.is_some_and(|id| attachment(task, id).is_some());
        let (name, aliases) = home.call(service.spec.name.as_str());
        let backends = tasks.iter().filter(is_here);
        let targets = tasks.iter().filter(|_| has_ports).filter_map(|task| {
            let own = BTreeMap::from_iter(service.kept_targets(task));
            (!own.is_empty()).then(|| (self.backend(task, home).0, own))
        });
        Some(PartService {
            targets: targets.collect(),
            routes: routes.map(Arc::new),
            name,
            network: home.name(),
            // Unlike the service's own count, it goes on when a service takes the name of another that is gone.
            generation: service.meta.version,
            aliases,
            mode,
            vips,
            balancing: endpoint.balancing,
            published,
            backends: backends.map(|it| self.backend(it, home)).collect(),
        })
    }

    /// Whether a task would make its service publish a port on this node that another one has here.
    /// The scheduler reserves only those ports in host mode that a task was created with.
    ///
    /// Such a task is no backend until it is replaced. The port itself cannot be left out: all
    /// nodes must describe a service alike, so only the leader can mark it as contested.
    fn clashes(self, service: &Service, task: &Task) -> bool {
        let in_host_mode = |it: &&Published| it.spec.mode == PublishMode::Host;
        let key = |it: &Published| (it.port, it.spec.protocol);
        let has = |endpoint: &Endpoint, port: &Published| {
            let mut ports = endpoint.ports.iter().filter(in_host_mode);
            ports.any(|it| key(it) == key(port))
        };
        let ports = service.endpoint.ports.iter().filter(in_host_mode);
        ports
            .filter(|port| !has(&task.endpoint, port) && !service.is_contested(port))
            .any(|port| {
                let others = self
                    .assignment
                    .tasks()
                    .filter(|other| other.service != service.id);
                let mut services =
                    others.filter_map(|other| self.assignment.get::<Service>(other.service));
                services.any(|other| has(&other.endpoint, port))
            })
    }

    fn backend(self, task: &Task, home: Home<'_>) -> (String, BackendState) {
        let state = if self.starting.contains(&task.id) {
            BackendState::Starting
        } else if task.desired < TaskState::Shutdown {
            BackendState::Ready
        } else {
            BackendState::Draining
        };
        // Its first network may be another than its service's by now.
        let mut own = homes(self.assignment, &task.spec.networks).into_iter();
        let own = own.find(|it| it.id() == home.id());
        let (name, _) = own.unwrap_or(home).call(&full_name(self.assignment, task));
        (name, state)
    }
}

/// The ports of a service that a task publishes under its own name, each with its number.
fn task_ports<'a>(
    service: &'a Service,
    task: &'a Task,
) -> impl Iterator<Item = (&'a Published, model::Port)> {
    let key = |it: &Published| (it.port, it.spec.protocol, it.spec.mode);
    let contested = service.endpoint.ports.iter().filter(move |port| {
        service.is_contested(port) && task.endpoint.ports.iter().any(|it| key(it) == key(port))
    });
    service
        .own_ports(&task.endpoint)
        .chain(contested.map(|it| (it, it.port)))
}

fn with_clients(service: &Service, port: &Published) -> PublishSpec {
    PublishSpec {
        from: service.spec.clients(&port.spec),
        ..port.spec.clone()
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

fn network(network: &Arc<Network>) -> PartNetwork {
    PartNetwork {
        name: network.spec.name.clone(),
        vni: network.vni,
        subnets: network.subnets.clone(),
        internal: network.spec.internal,
        mtu: network.spec.mtu,
    }
}

#[cfg(test)]
mod tests;
