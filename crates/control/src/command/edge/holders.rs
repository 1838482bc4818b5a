//! The servers that an address loses when it leaves a node, or when a node changes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::edge::HostPort;
use model::spec::{Availability, ServiceSpec};

use super::{BadEdge, ports};
use crate::command::CommandError;
use crate::constraint::meets;
use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Node, NodeContainers, Service};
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
    /// Whether a node is eligible, or becomes so without a command once its link works.
    pub(super) fn admits(&self, floating: &FloatingAddress, node: &Node) -> bool {
        self.links(floating, node) || floating.admits(node) && floating.connected.contains(&node.id)
    }

    /// Whether a node is eligible, and has a working interface.
    pub(super) fn links(&self, floating: &FloatingAddress, node: &Node) -> bool {
        floating.admits(node) && !self.unconnected.contains(&node.description.hostname)
    }

    /// A warning if only the missing link of a node may keep an address from a service.
    pub(super) fn dormant(
        &self,
        state: &State,
        (address, floating): (IpAddr, &FloatingAddress),
        spec: &ServiceSpec,
    ) -> Option<String> {
        let all = state.all::<Node>();
        let places = Vec::from_iter(all.filter(|it| meets(it, &spec.task.placement.constraints)));
        if !floating.forwards(spec) || places.iter().any(|it| self.links(floating, it)) {
            return None;
        }
        let is_near = |it: &Node| floating.connected.contains(&it.id) || it.has_subnet_of(address);
        let node = places
            .iter()
            .find(|it| floating.admits(it) && is_near(it))?;
        Some(format!(
            "the ports of {} in host mode are not private on address {address}, but may not answer there until {} has a link for it",
            spec.name, node.description.hostname
        ))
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
    pub fn check(all: &[Self]) -> Result<(), CommandError> {
        if all.iter().any(|it| it.is_refused) {
            let texts = Vec::from_iter(all.iter().map(|it| it.text.as_str()));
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
    let (state, before) = (
        &with_stated_roles(state),
        &Node {
            role: before.spec.role,
            ..before.clone()
        },
    );
    let all = state.all::<Edge>().flat_map(|it| &it.addresses);
    let Some(node) = state.get::<Node>(before.id) else {
        return Vec::new();
    };
    let changes = all.filter_map(|(address, floating)| {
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
        .flat_map(|change| {
            Vec::from_iter(
                change
                    .of_holder()
                    .into_iter()
                    .chain(change.of_standby())
                    .chain(
                        state
                            .all::<Service>()
                            .filter_map(|it| change.of_service(&it.spec)),
                    ),
            )
        })
        .collect()
}

/// Constraints read the role that a node has, and the leader changes that only after the command.
fn with_stated_roles(state: &State) -> State {
    let mut draft = Draft::new(state, Time::default(), 0);
    for node in state.all::<Node>().filter(|it| it.role != it.spec.role) {
        draft.change(node.id, |it: &mut Node| it.role = it.spec.role);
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
    /// The address has no node left, or leaves servers that it does not forward to.
    fn of_holder(&self) -> Option<AddressLoss> {
        let Self {
            state,
            before,
            node,
            address,
            floating,
            report,
        } = *self;
        let is_eligible =
            |it: &Node| report.admits(floating, it) && it.is_present() && !is_drained(it);
        let is_holder = report.holders.contains(&node.description.hostname);
        let is_excluded = report.admits(floating, before) && !report.admits(floating, node);
        let leaves = is_eligible(before) && !is_eligible(node) || is_excluded && is_holder;
        let heirs = Vec::from_iter(
            state
                .all::<Node>()
                .map(AsRef::as_ref)
                .filter(|it| is_eligible(it) && !report.unfit.contains(&it.description.hostname)),
        );
        let text = if heirs.is_empty() {
            format!("no other node can hold address {address}")
        } else {
            left_servers(state, (address, floating), node, &heirs)
                .filter(|_| is_holder)
                .or_else(|| report.unequal_settings.clone())?
        };
        leaves.then_some(AddressLoss {
            text,
            is_refused: is_excluded && (is_holder || heirs.is_empty()),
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

    /// The node was, or has become, the only one of the address on which a service may run.
    fn of_service(&self, spec: &ServiceSpec) -> Option<AddressLoss> {
        let Self {
            state,
            before,
            node,
            address,
            floating,
            report,
        } = *self;
        let may_run = |it: &Node| meets(it, &spec.task.placement.constraints);
        let links = |it: &Node| report.admits(floating, it) && may_run(it);
        if !floating.forwards(spec)
            || links(before) == links(node)
            || state
                .all::<Node>()
                .any(|it| it.id != node.id && report.links(floating, it) && may_run(it))
        {
            return None;
        }
        if links(node) {
            let rivalry = ports::rivalry(state, (address, floating), spec);
            let was_private = may_run(before)
                || state
                    .all::<Node>()
                    .any(|it| it.id != node.id && may_run(it));
            let is_refused = (was_private || rivalry.is_some()) && !report.holders.is_empty();
            return Some(AddressLoss {
                text: rivalry.unwrap_or_else(|| {
                    format!("with this change, {}", ports::exposure(address, spec))
                }),
                is_refused,
            });
        }
        let text = format!(
            "address {address} loses {}, whose constraints would exclude all its nodes",
            spec.name
        );
        state
            .all::<Node>()
            .any(|it| may_run(it))
            .then_some(AddressLoss {
                text,
                is_refused: !spec.mode.is_job(),
            })
    }
}

/// Notes on the services with ports in host mode that an address does not reach.
#[must_use]
pub fn unreached_services(
    state: &State,
    (address, floating): (IpAddr, &FloatingAddress),
    report: &AddressReport,
) -> Vec<String> {
    let is_reached = |service: &Service| {
        state.all::<Node>().any(|node| {
            if floating.forwards(&service.spec) {
                report.links(floating, node)
                    && meets(node, &service.spec.task.placement.constraints)
            } else {
                report.holders.contains(&node.description.hostname)
                    && services_on(state, node).any(|it| it.id == service.id)
            }
        })
    };
    let (mut notes, mut names) = (Vec::new(), Vec::new());
    let all = state.all::<Service>();
    for it in all.filter(|it| it.spec.public_host_ports().next().is_some() && !is_reached(it)) {
        match report.dormant(state, (address, floating), &it.spec) {
            Some(note) => notes.push(note),
            None => names.push(it.spec.name.as_str()),
        }
    }
    notes.truncate(MAX_NOTES);
    notes.extend((!names.is_empty()).then(|| {
        format!(
            "the address does not reach the ports of {} in host mode",
            names.join(", ")
        )
    }));
    notes
}

/// A note for each service with a port that a node of an address keeps for another server.
pub fn withheld_ports(state: &State, report: &AddressReport) -> impl Iterator<Item = String> {
    state.all::<Service>().filter_map(|service| {
        let ((port, protocol), node) = service
            .spec
            .public_host_ports()
            .find_map(|it| report.kept_ports.get_key_value(&it))?;
        Some(format!(
            "{node}: it has another server on {port}/{protocol} than {}",
            service.spec.name
        ))
    })
}

/// A warning of the servers without forwarding that a node has, and one of its `heirs` lacks.
#[must_use]
pub fn left_servers(
    state: &State,
    (address, floating): (IpAddr, &FloatingAddress),
    node: &Node,
    heirs: &[&Node],
) -> Option<String> {
    let names = only_on(state, floating, node, heirs)?;
    Some(format!(
        "address {address} leaves {}, and does not reach {names}",
        node.description.hostname
    ))
}

/// A note for each eligible node with servers without forwarding that another lacks: any restart of netd may move the address.
#[must_use]
pub fn local_servers(
    state: &State,
    floating: &FloatingAddress,
    report: &AddressReport,
) -> Vec<String> {
    let all = state.all::<Node>().map(AsRef::as_ref);
    let eligible = Vec::from_iter(
        all.filter(|it| report.admits(floating, it) && it.is_present() && !is_drained(it)),
    );
    let note = |node: &&Node| {
        let names = only_on(state, floating, node, &eligible)?;
        Some(format!(
            "{}: the address reaches {names} only while it is there: see --constraint",
            node.description.hostname
        ))
    };
    eligible.iter().filter_map(note).take(MAX_NOTES).collect()
}

fn only_on(
    state: &State,
    floating: &FloatingAddress,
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
        (ports::is_on_host(&own.spec)
            || own
                .spec
                .public_host_ports()
                .any(|it| !floating.ports.contains(it)))
            && heirs
                .iter()
                .any(|heir| services_on(state, heir).all(|it| it.id != own.id))
    });
    let names = BTreeSet::from_iter(
        containers
            .map(|it| it.0)
            .chain(services.map(|it| it.spec.name.as_str())),
    );
    (!names.is_empty()).then(|| Vec::from_iter(names).join(", "))
}

fn services_on<'a>(state: &'a State, node: &Node) -> impl Iterator<Item = &'a Service> {
    let tasks = state.tasks_on(node.id).filter(|it| it.is_wanted());
    tasks.filter_map(|it| Some(&**state.get::<Service>(it.service)?))
}

fn is_drained(node: &Node) -> bool {
    node.spec.availability == Availability::Drain
}
