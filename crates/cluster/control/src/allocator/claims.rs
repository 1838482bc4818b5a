//! Numbers that objects have according to the state.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::IpNetwork;
use model::{Family, Id, Port, Protocol};

use super::ledger::{Claim, Holder, Space};
use super::ranges::Range;
use crate::{Attachment, Kind, Network, Node, NodeState, Service, State, Task, TaskState};

/// Everything that an object has; nothing if it was removed.
pub(super) fn of(state: &State, (kind, id): Holder) -> Vec<Claim> {
    match kind {
        Kind::Network => state.get(id).map(|it| of_network(it)).unwrap_or_default(),
        Kind::Node => state.get(id).map(|it| of_node(it)).unwrap_or_default(),
        Kind::Service => state.get(id).map(|it| of_service(it)).unwrap_or_default(),
        Kind::Task => {
            let task = state.get(id).filter(|task| has_addresses(state, task));
            task.map(|it| of_task(it)).unwrap_or_default()
        }
        Kind::Cluster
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
        | Kind::TaskEndings => Vec::new(),
    }
}

fn of_network(network: &Network) -> Vec<Claim> {
    let vni = network.vni.map(|vni| u128::from(vni.get()));
    let vni = vni.map(|vni| (Space::Vnis, (vni, vni)));
    let subnets = network.subnets.iter();
    vni.into_iter()
        .chain(subnets.map(|it| subnet(*it)))
        .collect()
}

fn of_node(node: &Node) -> Vec<Claim> {
    attached(node.ingress.as_slice()).collect()
}

fn of_service(service: &Service) -> Vec<Claim> {
    let endpoint = &service.endpoint;
    let vips = endpoint.vips.iter();
    let vips = vips.map(|vip| address(vip.network, vip.address));
    let ports = endpoint
        .ports
        .iter()
        .map(|it| port(it.spec.protocol, it.port));
    vips.chain(ports).collect()
}

fn of_task(task: &Task) -> Vec<Claim> {
    let own = task
        .endpoint
        .ports
        .iter()
        .filter(|it| it.stands_for().is_some());
    attached(&task.attachments)
        .chain(own.map(|it| port(it.spec.protocol, it.port)))
        .collect()
}

fn port(protocol: Protocol, port: Port) -> Claim {
    let number = u128::from(port.get());
    (Space::Ports(protocol), (number, number))
}

/// Whether a task may still be reachable at its addresses. A node reports the end of a task after it has detached it;
/// the end of an orphaned task is unknown until its node returns.
pub(super) fn has_addresses(state: &State, task: &Task) -> bool {
    let Some(node) = task.node else {
        return task.desired < TaskState::Shutdown && !task.status.state.has_ended();
    };
    let is_given_up = task.status.state == TaskState::Orphaned;
    state.get::<Node>(node).is_some_and(|node| {
        !task.status.state.has_ended() || is_given_up && node.status.state != NodeState::Ready
    })
}

fn attached(attachments: &[Attachment]) -> impl Iterator<Item = Claim> {
    attachments.iter().flat_map(|it| {
        let addresses = it.addresses.iter();
        addresses.map(|one| address(it.network, *one))
    })
}

fn address(network: Id, address: IpAddr) -> Claim {
    let number = number(address);
    let space = Space::Addresses(network, Family::of(address));
    (space, (number, number))
}

pub(super) fn subnet(subnet: IpNetwork) -> Claim {
    (Space::Subnets(Family::of_subnet(subnet)), range(subnet))
}

pub(super) fn range(subnet: IpNetwork) -> Range {
    (number(subnet.network()), number(subnet.broadcast()))
}

fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u32::from(address).into(),
        IpAddr::V6(address) => address.into(),
    }
}

/// The address at the same offset in another subnet.
pub(super) fn shifted(address: IpAddr, from: IpNetwork, to: IpNetwork) -> IpAddr {
    let offset = number(address) - number(from.network());
    numbered(Family::of(address), number(to.network()) + offset)
}

pub(super) fn numbered(family: Family, number: u128) -> IpAddr {
    match family {
        Family::V4 => {
            let number = u32::try_from(number).expect("spaces of IPv4 end with its addresses");
            Ipv4Addr::from(number).into()
        }
        Family::V6 => Ipv6Addr::from(number).into(),
    }
}
