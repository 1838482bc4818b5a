//! Replaces subnets of networks: on request, or because a node has joined that uses their addresses.
//!
//! Every address keeps its offset unless the subnet shrinks, and all tasks continue. Nodes apply the change at different
//! times: they tell the old network from the new one by its VNI, which increases.

use std::net::IpAddr;
use std::sync::Arc;

use ipnetwork::IpNetwork;
use model::spec::ClusterSpec;
use model::{Family, Id, is_private_range};

use super::ledger::{Holder, Space};
use super::{Allocator, claims};
use crate::object::Stored;
use crate::{Attachment, Draft, Kind, Network, Node, Service, State, Task, hosts};

/// A subnet and its replacement.
type Move = (IpNetwork, IpNetwork);

/// Addresses at the start of a subnet that no object gets.
const RESERVED: u128 = 2;

impl Allocator {
    pub(super) fn renumber(&mut self, draft: &mut Draft) {
        let nodes = draft.changed(Kind::Node);
        let nodes: Vec<Arc<Node>> = nodes
            .iter()
            .filter_map(|it| draft.get(*it).cloned())
            .collect();
        let changed = draft.changed(Kind::Network);
        let networks: Vec<_> = if nodes.is_empty() {
            changed
                .iter()
                .filter_map(|id| draft.get::<Network>(*id))
                .collect()
        } else {
            draft.all().collect()
        };
        let networks = Vec::from_iter(
            networks
                .into_iter()
                .filter(|network| network.vni.is_some())
                .cloned(),
        );
        for network in networks {
            let is_changed = changed.contains(&network.id);
            let all = || draft.all::<Node>().cloned().collect();
            let nodes = if is_changed { all() } else { nodes.clone() };
            let moves = self.moves(draft, &network, &nodes);
            if moves.iter().any(|(from, to)| from != to) {
                self.replace(draft, &network, &moves);
            }
        }
    }

    /// Finds a replacement for each subnet that has to go.
    fn moves(&mut self, draft: &Draft, network: &Network, nodes: &[Arc<Node>]) -> Vec<Move> {
        let present = network.subnets.iter().copied();
        let moves = present.map(|subnet| {
            let asked = network.spec.subnets.iter().map(|it| it.subnet);
            let asked = asked
                .into_iter()
                .find(|it| Family::of_subnet(*it) == Family::of_subnet(subnet));
            let stays = match asked {
                Some(asked) => asked == subnet,
                None => !is_in_the_way(draft, (network, subnet), nodes),
            };
            let next = if stays {
                None
            } else {
                self.next_subnet(draft, (network, subnet), asked)
            };
            (subnet, next.unwrap_or(subnet))
        });
        moves.collect()
    }

    /// Takes another subnet that is large enough; without one the network keeps the present one.
    fn next_subnet(
        &mut self,
        draft: &Draft,
        (network, present): (&Network, IpNetwork),
        asked: Option<IpNetwork>,
    ) -> Option<IpNetwork> {
        let holder = (Kind::Network, network.id);
        let present_claim = claims::subnet(present);
        // The replacement may overlap the present subnet.
        let mut keep = claims::of(draft, holder);
        keep.retain(|it| *it != present_claim);
        self.ledger.trim(holder, &keep);
        let next = match asked {
            Some(asked) => self.certain_subnet(draft, network, asked),
            None => self.any_subnet(draft, network, Family::of_subnet(present)),
        };
        let next = next.ok().filter(|it| fits(draft, network, (present, *it)));
        if next.is_none() {
            self.ledger.trim(holder, &keep);
            self.ledger.claim(holder, present_claim);
        }
        next
    }

    fn replace(&mut self, draft: &mut Draft, network: &Network, moves: &[Move]) {
        let holder = (Kind::Network, network.id);
        let Ok(vni) = self.vni(network) else {
            self.ledger.trim(holder, &[]);
            for claim in claims::of(draft, holder) {
                self.ledger.claim(holder, claim);
            }
            return;
        };
        let next = Network {
            vni: Some(vni),
            subnets: moves.iter().map(|(_, to)| *to).collect(),
            ..network.clone()
        };
        draft.put(next.clone());
        let users = users(draft, network.id);
        for (position, user) in (0..).zip(&users) {
            move_user(draft, (*user, position), (network.id, moves));
        }
        for family in Family::ALL {
            self.ledger.clear(Space::Addresses(network.id, family));
        }
        self.open(draft, &next);
        for user in users {
            for claim in claims::of(draft, user) {
                self.ledger.claim(user, claim);
            }
        }
        let freed = self.ledger.trim(holder, &claims::of(draft, holder));
        self.freed.extend(freed);
    }
}

/// Whether a subnet is large enough to replace another. Only the ingress network may shrink: no client knows its addresses.
pub(crate) fn fits(state: &State, network: &Network, (from, to): Move) -> bool {
    let (first, last) = claims::range(to);
    let has_room = || users(state, network.id).len() as u128 + RESERVED <= last - first;
    to.prefix() <= from.prefix() || network.spec.ingress && has_room()
}

/// Whether a subnet from the pools has to avoid addresses that nodes use. A network in use stays: its connections would
/// break, which only users may decide.
fn is_in_the_way(
    state: &State,
    (network, subnet): (&Network, IpNetwork),
    nodes: &[Arc<Node>],
) -> bool {
    let is_default = |pools: &[IpNetwork]| *pools == ClusterSpec::default().pools;
    let is_default = state.cluster().is_some_and(|it| is_default(&it.spec.pools));
    let overlaps = |node: &Arc<Node>| {
        let mut prefixes = hosts::prefixes(node).into_iter();
        prefixes.any(|it| {
            let counts = is_default && subnet.is_ipv4() || !is_private_range(it);
            counts && (it.contains(subnet.network()) || subnet.contains(it.network()))
        })
    };
    network.spec.vni.is_none() && nodes.iter().any(overlaps) && !is_used(state, network)
}

fn is_used(state: &State, network: &Network) -> bool {
    let uses = |service: &Arc<Service>| {
        let mut networks = service.spec.task.networks.iter();
        let publishes = network.spec.ingress && service.spec.needs_ingress();
        publishes || networks.any(|it| it.network == network.id)
    };
    let mut users = users(state, network.id).into_iter();
    state.all::<Service>().any(uses) || users.any(|(kind, _)| kind != Kind::Node)
}

/// All objects with addresses on a network.
fn users(state: &State, network: Id) -> Vec<Holder> {
    let is_there = |it: &Attachment| it.network == network;
    let nodes = state.all::<Node>();
    let nodes = nodes.filter(|it| it.ingress.as_ref().is_some_and(is_there));
    let services = state.all::<Service>();
    let services = services.filter(|it| it.endpoint.vips.iter().any(|vip| vip.network == network));
    let tasks = state.all::<Task>();
    let tasks = tasks.filter(|it| it.attachments.iter().any(is_there));
    let tasks = tasks.filter(|it| claims::has_addresses(state, it));
    let nodes = nodes.map(|it| (Node::KIND, it.id));
    let services = services.map(|it| (Service::KIND, it.id));
    let tasks = tasks.map(|it| (Task::KIND, it.id));
    nodes.chain(services).chain(tasks).collect()
}

/// Moves an object's addresses to the new subnets. In a smaller one its position among all users is its offset.
fn move_user(
    draft: &mut Draft,
    ((kind, id), position): (Holder, u128),
    (network, moves): (Id, &[Move]),
) {
    let shift = |address: &mut IpAddr| match moves.iter().find(|it| it.0.contains(*address)) {
        Some((from, to)) if to.prefix() > from.prefix() => {
            let number = claims::range(*to).0 + RESERVED + position;
            *address = claims::numbered(Family::of(*address), number);
        }
        Some((from, to)) => *address = claims::shifted(*address, *from, *to),
        None => {}
    };
    let attached = |attachments: &mut [Attachment]| {
        let here = attachments.iter_mut().filter(|it| it.network == network);
        here.flat_map(|it| &mut it.addresses).for_each(shift);
    };
    match kind {
        Kind::Node => draft.change(id, |it: &mut Node| attached(it.ingress.as_mut_slice())),
        Kind::Task => draft.change(id, |it: &mut Task| attached(&mut it.attachments)),
        Kind::Service => draft.change(id, |it: &mut Service| {
            let vips = it.endpoint.vips.iter_mut();
            let here = vips.filter(|vip| vip.network == network);
            here.map(|vip| &mut vip.address).for_each(shift);
        }),
        Kind::Cluster
        | Kind::Network
        | Kind::Secret
        | Kind::Config
        | Kind::Volume
        | Kind::ApiToken
        | Kind::StackHistory
        | Kind::SavedRevision
        | Kind::PortRule
        | Kind::LeftTies
        | Kind::Takeover
        | Kind::Alert
        | Kind::Proxy
        | Kind::AcmeAccount
        | Kind::Certificate
        | Kind::ProblemRecord
        | Kind::NodeData
        | Kind::Edge
        | Kind::NodeContainers
        | Kind::NodeVolumes
        | Kind::TaskEndings => {}
    }
}
