//! The nodes that can hold an address, and the servers that it loses when it leaves one of them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::edge::HostPort;
use model::spec::{Availability, ServiceSpec};

use super::BadEdge;
use super::ports::{Exposure, container_ports};
use crate::command::CommandError;
use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Node, Service};
use crate::state::State;
use crate::time::Time;

/// Most notes of one kind about the nodes of an address.
const MAX_NOTES: usize = 5;

/// An address as gossip shows it, by the names of nodes.
#[derive(Clone, Debug, Default)]
pub struct AddressReport {
    pub holders: BTreeSet<String>,
    /// The nodes without an interface for it.
    pub unconnected: BTreeSet<String>,
    /// The nodes that cannot take it now, for a reason of their own.
    pub unfit: BTreeSet<String>,
    /// A note if a standby would serve it otherwise than the holder.
    pub unequal_settings: Option<String>,
    /// The nodes, eligible or not, that would serve it otherwise than a holder.
    pub unlike_holder: BTreeSet<String>,
    /// The ports that a holder or standby keeps for its own servers, each with such a node.
    pub kept_ports: BTreeMap<HostPort, String>,
}

impl AddressReport {
    /// Whether a node meets the constraints, and has a working interface.
    fn admits(&self, floating: &FloatingAddress, node: &Node) -> bool {
        floating.admits(node) && !self.unconnected.contains(&node.description.hostname)
    }

    fn is_eligible(&self, floating: &FloatingAddress, node: &Node) -> bool {
        self.admits(floating, node)
            && node.is_present()
            && node.spec.availability != Availability::Drain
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
    pub fn check(losses: &[Self]) -> Result<(), CommandError> {
        if losses.iter().any(|loss| loss.is_refused) {
            let texts = Vec::from_iter(losses.iter().map(|loss| loss.text.as_str()));
            return Err(BadEdge::Stranded(texts.join("; ")).into());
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
    let state = &with_stated_roles(state);
    let before = &Node {
        role: before.spec.role,
        ..before.clone()
    };
    let Some(node) = state.get::<Node>(before.id) else {
        return Vec::new();
    };
    let addresses = state.all::<Edge>().flat_map(|edge| &edge.addresses);
    let changes = addresses.filter_map(|(address, floating)| {
        Some(NodeChange {
            state,
            before,
            node,
            address: *address,
            floating,
            report: reports.get(address)?,
        })
    });
    changes
        .flat_map(|change| change.of_holder().into_iter().chain(change.of_standby()))
        .collect()
}

/// Constraints read the role that a node has, and the leader changes that only after the command.
fn with_stated_roles(state: &State) -> State {
    let mut draft = Draft::new(state, Time::default(), 0);
    let nodes = state.all::<Node>();
    for node in nodes.filter(|node| node.role != node.spec.role) {
        draft.change(node.id, |node: &mut Node| node.role = node.spec.role);
    }
    State::clone(&draft)
}

/// A change of a node, for one address.
struct NodeChange<'a> {
    state: &'a State,
    before: &'a Node,
    node: &'a Node,
    address: IpAddr,
    floating: &'a FloatingAddress,
    report: &'a AddressReport,
}

impl NodeChange<'_> {
    /// The address has no node left, or leaves servers that it cannot forward to.
    fn of_holder(&self) -> Option<AddressLoss> {
        let Self {
            state,
            before,
            node,
            address,
            floating,
            report,
        } = *self;
        let is_eligible = |node: &Node| report.is_eligible(floating, node);
        let is_holder = report.holders.contains(&node.description.hostname);
        let is_excluded = report.admits(floating, before) && !report.admits(floating, node);
        let leaves = is_eligible(before) && !is_eligible(node) || is_excluded && is_holder;
        let mut successors = Vec::from_iter(state.all::<Node>().map(AsRef::as_ref));
        successors.retain(|other: &&Node| {
            is_eligible(other) && !report.unfit.contains(&other.description.hostname)
        });
        let text = if successors.is_empty() {
            format!("no other node can hold address {address}")
        } else {
            left_servers(state, (address, floating), node, &successors)
                .filter(|_| is_holder)
                .or_else(|| report.unequal_settings.clone())?
        };
        leaves.then_some(AddressLoss {
            text,
            is_refused: is_excluded && (is_holder || successors.is_empty()),
        })
    }

    /// The node has become eligible, and would admit other clients or tell no cloud.
    fn of_standby(&self) -> Option<AddressLoss> {
        let (name, report) = (&self.node.description.hostname, self.report);
        let is_new =
            !report.admits(self.floating, self.before) && report.admits(self.floating, self.node);
        (is_new && report.unlike_holder.contains(name)).then(|| AddressLoss {
            text: format!("{name} becomes eligible for address {}, and lacks the ingress_from or address_hook of its holder", self.address),
            is_refused: true,
        })
    }
}

/// A note for each forwarded port that a node of an address keeps for a server of its own.
#[must_use]
pub fn kept_ports(exposure: &Exposure<'_>, report: &AddressReport) -> Vec<String> {
    let ports = exposure.ports().into_iter();
    let notes = ports.filter_map(|(service, (port, protocol))| {
        let node = report.kept_ports.get(&(port, protocol))?;
        Some(format!(
            "{node}: it has another server on {port}/{protocol} than {service}, so the address does not forward this port to {service} on this node"
        ))
    });
    notes.take(MAX_NOTES).collect()
}

/// A warning of the servers without forwarding that a node has, and one of its `successors` lacks.
#[must_use]
pub fn left_servers(
    state: &State,
    (address, floating): (IpAddr, &FloatingAddress),
    node: &Node,
    successors: &[&Node],
) -> Option<String> {
    let exposure = Exposure::of(state, address, floating);
    let names = only_on(state, &exposure, node, successors)?;
    Some(format!(
        "address {address} leaves {}, and does not reach {names}",
        node.description.hostname
    ))
}

/// A note for each eligible node with servers without forwarding that another lacks: any restart of netd may move the address.
#[must_use]
pub fn local_servers(
    state: &State,
    (address, floating): (IpAddr, &FloatingAddress),
    report: &AddressReport,
) -> Vec<String> {
    let exposure = Exposure::of(state, address, floating);
    let nodes = state.all::<Node>().map(AsRef::as_ref);
    let eligible = Vec::from_iter(nodes.filter(|node| report.is_eligible(floating, node)));
    let note = |node: &&Node| {
        let names = only_on(state, &exposure, node, &eligible)?;
        Some(format!(
            "{}: the address reaches {names} only while this node holds the address; to keep the address on this node, create it with --constraint",
            node.description.hostname
        ))
    };
    eligible.iter().filter_map(note).take(MAX_NOTES).collect()
}

/// The names of the servers that answer on an address only while it is on `node`, and not on all `others`.
fn only_on(
    state: &State,
    exposure: &Exposure<'_>,
    node: &Node,
    others: &[&Node],
) -> Option<String> {
    let containers = container_ports(state, node).filter(|(_, own)| {
        let lacks = |other: &&Node| container_ports(state, other).all(|(_, port)| port != *own);
        others.iter().any(lacks)
    });
    let services = services_on(state, node).filter(|own| {
        let lacks = |other: &&Node| services_on(state, other).all(|service| service.id != own.id);
        let is_local = is_on_host(&own.spec)
            || exposure.forwards.has_holder_ports && exposure.leaves_out(&own.spec);
        is_local && others.iter().any(lacks)
    });
    let names = containers
        .map(|(name, _)| name)
        .chain(services.map(|service| service.spec.name.as_str()));
    let names = BTreeSet::from_iter(names);
    (!names.is_empty()).then(|| Vec::from_iter(names).join(", "))
}

fn is_on_host(spec: &ServiceSpec) -> bool {
    let container = spec.task.process.container.as_ref();
    !spec.mode.is_job() && container.is_some_and(|container| container.host_access.has_host_network)
}

fn services_on<'a>(state: &'a State, node: &Node) -> impl Iterator<Item = &'a Service> {
    let tasks = state.tasks_on(node.id).filter(|task| task.is_wanted());
    tasks.filter_map(|task| Some(&**state.get::<Service>(task.service)?))
}
