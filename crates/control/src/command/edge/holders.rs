//! The servers that an address loses when it leaves a node, or when a node changes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::spec::Availability;

use super::{BadEdge, ports};
use crate::command::CommandError;
use crate::object::{Edge, FloatingAddress, Node, NodeContainers, Service};
use crate::scheduler::meets;
use crate::state::State;

/// An address as gossip shows it, by the names of nodes.
#[derive(Clone, Debug, Default)]
pub struct AddressReport {
    pub holders: BTreeSet<String>,
    /// The nodes without an interface for it.
    pub unconnected: BTreeSet<String>,
}

impl AddressReport {
    fn admits(&self, floating: &FloatingAddress, node: &Node) -> bool {
        meets(node, &floating.constraints) && !self.unconnected.contains(&node.description.hostname)
    }
}

/// An address, or a server of one, that clients lose by a change of a node.
#[derive(Debug)]
pub struct AddressLoss {
    pub text: String,
    /// Scripts drain nodes, so a drain always passes.
    is_refused: bool,
}

impl AddressLoss {
    /// Checks the change for a client that shows no warnings.
    ///
    /// # Errors
    /// When the operator has to see this.
    pub fn check(&self) -> Result<(), CommandError> {
        if self.is_refused {
            return Err(BadEdge::Stranded(self.text.clone()).into());
        }
        Ok(())
    }
}

/// Compares each address with a node as it was `before`, and as `state` has it.
#[must_use]
pub fn address_losses(
    state: &State,
    before: &Node,
    reports: &BTreeMap<IpAddr, AddressReport>,
) -> Vec<AddressLoss> {
    let all = state.all::<Edge>().flat_map(|it| &it.addresses);
    all.filter_map(|(address, floating)| {
        loss(state, before, (*address, floating), reports.get(address)?)
    })
    .collect()
}

fn loss(
    state: &State,
    before: &Node,
    (address, floating): (IpAddr, &FloatingAddress),
    report: &AddressReport,
) -> Option<AddressLoss> {
    let node = state.get::<Node>(before.id)?;
    let admits = |it: &Node| report.admits(floating, it);
    let is_eligible = |it: &Node| admits(it) && it.is_present() && !is_drained(it);
    let is_holder = report.holders.contains(&node.description.hostname);
    let is_excluded = admits(before) && !admits(node);
    let leaves = is_eligible(before) && !is_eligible(node) || is_excluded && is_holder;
    let heirs = Vec::from_iter(
        state
            .all::<Node>()
            .map(AsRef::as_ref)
            .filter(|it| is_eligible(it)),
    );
    let lost = services_on(state, node).find(|it| {
        is_eligible(before)
            && !it.spec.mode.is_job()
            && floating.forwards(&it.spec)
            && misses(state, it, node, &heirs)
    });
    let (text, is_refused) = if leaves && heirs.is_empty() {
        (
            format!("no other node can hold address {address}"),
            is_excluded,
        )
    } else if let Some(name) = lost.map(|it| &it.spec.name) {
        let text =
            format!("address {address} loses {name}, which would run on no node that can hold it");
        (text, !is_drained(node))
    } else if !admits(before) && is_eligible(node) && !report.holders.is_empty() {
        let others = || {
            heirs
                .iter()
                .filter(|it| it.id != node.id)
                .flat_map(|it| services_on(state, it))
        };
        let mut arrivals =
            services_on(state, node).filter(|own| others().all(|it| it.id != own.id));
        (
            arrivals.find_map(|it| ports::rivalry(state, (address, floating), &it.spec))?,
            true,
        )
    } else {
        (
            left_servers(state, address, node, &heirs).filter(|_| leaves && is_holder)?,
            is_excluded,
        )
    };
    Some(AddressLoss { text, is_refused })
}

/// A note on the services with ports in host mode that have tasks, but none that an address reaches.
#[must_use]
pub fn unreached_services(
    state: &State,
    floating: &FloatingAddress,
    report: &AddressReport,
) -> Option<String> {
    let is_unreached = |service: &Service| {
        let tasks = state.tasks_of(service.id).filter(|it| it.is_wanted());
        let nodes = tasks.filter_map(|it| state.get::<Node>(it.node?));
        let is_forwarded = floating.forwards(&service.spec);
        let reached = nodes.map(|it| {
            report.holders.contains(&it.description.hostname)
                || is_forwarded && report.admits(floating, it)
        });
        service.spec.public_host_ports().next().is_some() && reached.max() == Some(false)
    };
    let names = Vec::from_iter(
        state
            .all::<Service>()
            .filter(|it| is_unreached(it))
            .map(|it| it.spec.name.as_str()),
    );
    (!names.is_empty()).then(|| {
        format!(
            "the address does not reach the ports of {} in host mode",
            names.join(", ")
        )
    })
}

/// A warning of the standalone containers and the services on the network `host` that a node has, and one of its `heirs` lacks.
#[must_use]
pub fn left_servers(
    state: &State,
    address: IpAddr,
    node: &Node,
    heirs: &[&Node],
) -> Option<String> {
    let ports = |node: &Node| {
        let containers = state
            .get::<NodeContainers>(node.id)
            .into_iter()
            .flat_map(|it| &it.containers);
        containers.flat_map(|container| {
            let public = container.ports.iter().filter(|it| ports::is_public(it));
            public.map(|it| (container.name.as_str(), (it.port, it.protocol)))
        })
    };
    let containers =
        ports(node).filter(|own| heirs.iter().any(|heir| ports(heir).all(|it| it.1 != own.1)));
    let services = services_on(state, node).filter(|own| {
        ports::is_on_host(&own.spec)
            && heirs
                .iter()
                .any(|heir| services_on(state, heir).all(|it| it.id != own.id))
    });
    let names = BTreeSet::from_iter(
        containers
            .map(|it| it.0)
            .chain(services.map(|it| it.spec.name.as_str())),
    );
    (!names.is_empty()).then(|| {
        format!(
            "address {address} leaves {}, and does not reach {}",
            node.description.hostname,
            Vec::from_iter(names).join(", ")
        )
    })
}

/// Whether a service with a task on the changed `node` goes on, but on none of the `heirs`.
fn misses(state: &State, service: &Service, node: &Node, heirs: &[&Node]) -> bool {
    let may_run =
        |it: &Node| !is_drained(it) && meets(it, &service.spec.task.placement.constraints);
    if may_run(node) {
        let mut tasks = state.tasks_of(service.id).filter(|it| it.is_wanted());
        !tasks.any(|task| heirs.iter().any(|it| task.node == Some(it.id)))
    } else {
        state.all::<Node>().any(|it| may_run(it)) && !heirs.iter().any(|it| may_run(it))
    }
}

fn services_on<'a>(state: &'a State, node: &Node) -> impl Iterator<Item = &'a Service> {
    let tasks = state.tasks_on(node.id).filter(|it| it.is_wanted());
    tasks.filter_map(|it| Some(&**state.get::<Service>(it.service)?))
}

fn is_drained(node: &Node) -> bool {
    node.spec.availability == Availability::Drain
}
