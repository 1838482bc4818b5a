//! The services whose ports in host mode an address forwards. Only a command changes that record.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::IpAddr;

use model::edge::{Forwards, HostPort, port_names};
use model::spec::ServiceSpec;
use model::{PublishMode, ServiceName};

use super::{BadEdge, change};
use crate::command::CommandError;
use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Node, NodeContainers, Service, StandalonePort};
use crate::state::State;

/// Most services that one message names.
const MAX_NAMES: usize = 20;

/// Replaces the services that an address forwards, and returns the address. An entry is `web`, `mail:25`, or a port such
/// as `53/udp`, which stands for the service that publishes it now.
///
/// # Errors
/// When the address does not exist, or an entry names no single service.
pub fn set_forwards(
    draft: &mut Draft,
    address: IpAddr,
    entries: &[String],
) -> Result<FloatingAddress, CommandError> {
    if entries.len() > Forwards::MAX {
        return Err(CommandError::Limit {
            owner: "an address",
            limit: Forwards::MAX as u64,
            what: "forwarded services and ports",
            wanted: entries.len() as u64,
        });
    }
    let mut forwards = Forwards::default();
    let mut whole = Vec::new();
    for entry in entries {
        match read_entry(draft, entry)? {
            (service, Some(port)) => forwards.services.entry(service).or_default().extend([port]),
            (service, None) => whole.push((service, BTreeSet::new())),
        }
    }
    forwards.services.extend(whole);
    change(draft, |edge| {
        let known = edge.addresses.get_mut(&address);
        let floating = known.ok_or(BadEdge::NoAddress(address))?;
        floating.forwards = Some(forwards);
        floating.withheld.clear();
        Ok(floating.clone())
    })
}

/// The service that an entry names, and its port if it names one.
fn read_entry(state: &State, entry: &str) -> Result<(String, Option<HostPort>), BadEdge> {
    let bad = || BadEdge::Forward(entry.to_owned());
    let name = |text: &str| match text.parse::<ServiceName>() {
        Ok(name) if !text.contains('.') => Ok(name.to_string()),
        Ok(_) | Err(_) => Err(bad()),
    };
    if let Some((service, port)) = entry.split_once(':') {
        return Ok((name(service)?, Some(read_port(port).ok_or_else(bad)?)));
    }
    let publishing = |is_meant: &dyn Fn(HostPort) -> bool| {
        let all = state.all::<Service>();
        let meant = all.filter(|service| service.host_ports().any(is_meant));
        BTreeSet::from_iter(meant.map(|service| service.spec.name.as_str()))
    };
    if entry == "all" {
        return Err(BadEdge::ForwardAll(list(publishing(&|_| true))));
    }
    if entry == "none" {
        return Err(bad());
    }
    if !entry.starts_with(|first: char| first.is_ascii_digit())
        || entry.contains(char::is_alphabetic) && !entry.contains('/')
    {
        return Ok((name(entry)?, None));
    }
    let port = read_port(entry).ok_or_else(bad)?;
    let services = publishing(&|published| published == port);
    match services.first() {
        Some(service) if services.len() == 1 => Ok(((*service).to_owned(), Some(port))),
        Some(_) => Err(BadEdge::SharedPort(entry.to_owned(), list(services))),
        None => Err(BadEdge::VacantPort(entry.to_owned())),
    }
}

fn read_port(text: &str) -> Option<HostPort> {
    let (number, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let number = number.parse::<i64>().ok()?.try_into().ok()?;
    Some((number, protocol.parse().ok()?))
}

fn list(names: BTreeSet<&str>) -> String {
    let more = (names.len() > MAX_NAMES).then_some("…");
    Vec::from_iter(names.into_iter().take(MAX_NAMES).chain(more)).join(", ")
}

/// The cluster's services that an address exposes.
#[derive(Debug)]
pub struct Exposure<'a> {
    state: &'a State,
    address: IpAddr,
    floating: &'a FloatingAddress,
    pub forwards: Cow<'a, Forwards>,
}

impl<'a> Exposure<'a> {
    #[must_use]
    pub fn of(state: &'a State, address: IpAddr, floating: &'a FloatingAddress) -> Self {
        let forwards = match &floating.forwards {
            Some(forwards) => Cow::Borrowed(forwards),
            None => Cow::default(),
        };
        Self {
            state,
            address,
            floating,
            forwards,
        }
    }

    /// The ports that the address forwards now, each with its service.
    #[must_use]
    pub fn ports(&self) -> BTreeSet<(&'a str, HostPort)> {
        let names = self.forwards.services.keys();
        let services = names.filter_map(|name| self.state.named::<Service>(name));
        let all = services.flat_map(|service| {
            let name = service.spec.name.as_str();
            service.host_ports().map(move |port| (name, port))
        });
        all.filter(|(name, port)| self.forwards.contains(name, *port))
            .collect()
    }

    /// Whether the address leaves out a port that a service publishes on all addresses of its nodes.
    pub(super) fn leaves_out(&self, spec: &ServiceSpec) -> bool {
        let mut ports = spec.endpoint.ports.iter();
        ports.any(|port| {
            let is_forwarded = match port.published {
                Some(number) => self
                    .forwards
                    .contains(spec.name.as_str(), (number, port.protocol)),
                None => self.forwards.services.contains_key(spec.name.as_str()),
            };
            port.mode == PublishMode::Host
                && port.addresses.is_empty()
                && !spec.clients(port).is_loopback()
                && !is_forwarded
        })
    }

    /// Notes on the services that the address leaves out, on entries without a port, and on ports with two servers.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let (address, ports) = (self.address, self.ports());
        let mut notes = Vec::new();
        let specs = || self.state.all::<Service>().map(|service| &service.spec);
        let left_out = specs().filter(|spec| self.leaves_out(spec));
        let left_out = list(left_out.map(|spec| spec.name.as_str()).collect());
        if !left_out.is_empty() {
            let effect = if self.forwards.has_holder_ports {
                "answer only while their task is on the node that holds the address"
            } else {
                "do not answer on the address"
            };
            notes.push(format!(
                "ports of {left_out} in host mode {effect}: see `netctl address update {address} --forward`"
            ));
        }
        let mut vacant = (*self.forwards).clone();
        vacant.services.retain(|service, named| {
            let is_whole = named.is_empty();
            named.retain(|port| !ports.contains(&(service.as_str(), *port)));
            !named.is_empty() || is_whole && ports.iter().all(|(name, _)| name != service)
        });
        if !vacant.services.is_empty() {
            let entries = vacant.entries().join(", ");
            notes.push(format!("no port in host mode matches {entries} yet"));
        }
        let forwarded =
            specs().filter(|spec| self.forwards.services.contains_key(spec.name.as_str()));
        notes.extend(forwarded.filter_map(|spec| self.rival(spec, &[])));
        notes
    }

    /// A warning if another server has a port that the address forwards to a service. `coming` are services of the same deploy.
    fn rival(&self, spec: &ServiceSpec, coming: &'a [ServiceSpec]) -> Option<String> {
        let name = spec.name.as_str();
        let own = spec.public_host_ports();
        let own = BTreeSet::from_iter(own.filter(|port| self.forwards.contains(name, *port)));
        own.first()?;
        let of_coming = coming.iter().flat_map(|other| {
            let ports = other.public_host_ports();
            ports.map(|port| (other.name.as_str(), port))
        });
        let of_services = self.ports().into_iter().chain(of_coming);
        let (rival, (port, protocol)) = of_services
            .filter(|(other, port)| *other != name && self.forwards.contains(other, *port))
            .chain(self.container_ports())
            .find(|(_, port)| own.contains(port))?;
        Some(format!(
            "address {} serves {port}/{protocol} of only one of {name} and {rival}: both services publish the port; give one service another port",
            self.address
        ))
    }

    /// A warning if an update moves a service from ports that answer on the address to one that does not.
    fn lost_port(&self, present: &ServiceSpec, spec: &ServiceSpec) -> Option<String> {
        let (name, address) = (spec.name.as_str(), self.address);
        let known = BTreeSet::from_iter(present.public_host_ports());
        let mut ports = present.endpoint.ports.iter();
        let has_answered = ports.any(|port| port.mode == PublishMode::Ingress)
            || known.iter().any(|port| self.forwards.contains(name, *port));
        let new = spec
            .public_host_ports()
            .filter(|port| !known.contains(port));
        let missed = Vec::from_iter(new.filter(|port| !self.forwards.contains(name, *port)));
        let missed = port_names(missed.iter().take(MAX_NAMES)).join(", ");
        (has_answered && !missed.is_empty()).then(|| {
            format!(
                "address {address} does not forward {missed} to {name}: see `netctl address update {address} --forward`"
            )
        })
    }

    /// The ports of standalone containers on the nodes of the address, each with the name of its container.
    fn container_ports(&self) -> impl Iterator<Item = (&'a str, HostPort)> {
        let (state, floating) = (self.state, self.floating);
        let nodes = state.all::<Node>().filter(|node| floating.admits(node));
        nodes.flat_map(|node| container_ports(state, node))
    }
}

/// Warnings of the addresses at which a service shares a port with another server, or loses one.
pub(in crate::command) fn warnings(
    state: &State,
    spec: &ServiceSpec,
    coming: &[ServiceSpec],
) -> Vec<String> {
    if spec.public_host_ports().next().is_none() {
        return Vec::new();
    }
    let present = state.named::<Service>(spec.name.as_str());
    let addresses = state.all::<Edge>().flat_map(|edge| &edge.addresses);
    let warnings = addresses.flat_map(|(address, floating)| {
        let exposure = Exposure::of(state, *address, floating);
        let lost = present.and_then(|present| exposure.lost_port(&present.spec, spec));
        exposure.rival(spec, coming).into_iter().chain(lost)
    });
    warnings.collect()
}

/// The ports of a node's standalone containers that clients can reach, each with the name of its container.
pub(super) fn container_ports<'a>(
    state: &'a State,
    node: &Node,
) -> impl Iterator<Item = (&'a str, HostPort)> + use<'a> {
    let is_public =
        |port: &&StandalonePort| port.address.is_none_or(|address| !address.is_loopback());
    let record = state.get::<NodeContainers>(node.id).into_iter();
    let containers = record.flat_map(|record| &record.containers);
    containers.flat_map(move |container| {
        container.ports.iter().filter(is_public).filter_map(|port| {
            let number = i64::from(port.port).try_into().ok()?;
            Some((container.name.as_str(), (number, port.protocol)))
        })
    })
}

#[cfg(test)]
mod tests;
