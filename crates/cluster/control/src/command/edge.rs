//! Floating addresses, and blocks of clients.

pub(super) mod holders;
pub(super) mod ports;

use std::net::IpAddr;
use std::time::Duration;

use ipnetwork::IpNetwork;
use model::Id;
use model::spec::ClusterSpec;

use super::{BadEdge, CommandError};
use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Network, Node};

/// Maximum number of floating addresses.
const MAX_ADDRESSES: usize = 256;
/// Maximum number of blocks: each change sends all of them to every node.
const MAX_BLOCKS: usize = 10_000;

/// Creates a floating address.
///
/// # Errors
/// When it cannot be an address of the cluster, exists, or there are too many.
pub fn create_address(
    draft: &mut Draft,
    address: IpAddr,
    spec: FloatingAddress,
) -> Result<(), CommandError> {
    check_address(draft, address)?;
    let is_odd = |it: char| !it.is_ascii_graphic() || "/:".contains(it);
    let is_bad = |it: &&String| !(1..16).contains(&it.len()) || it.contains(is_odd);
    if let Some(name) = spec.interface.as_ref().filter(is_bad) {
        return Err(BadEdge::Interface(name.clone()).into());
    }
    change(draft, |edge| match edge.addresses.insert(address, spec) {
        Some(_) => Err(BadEdge::Exists(address)),
        None => Ok(()),
    })
}

fn check_address(draft: &Draft, address: IpAddr) -> Result<(), BadEdge> {
    let is_special = match address {
        IpAddr::V4(it) => {
            it.is_broadcast() || draft.all::<Node>().any(|node| is_reserved(node, address))
        }
        IpAddr::V6(it) => it.is_unicast_link_local() || it.to_ipv4_mapped().is_some(),
    };
    if is_special || address.is_unspecified() || address.is_loopback() || address.is_multicast() {
        return Err(BadEdge::Unreachable(address));
    }
    let node = draft.all::<Node>().find(|it| it.status.address == address);
    let mut networks = draft.all::<Network>();
    let network = networks.find(|it| it.subnets.iter().any(|it| it.contains(address)));
    let owner = node.map(|it| format!("node {}", it.description.hostname));
    match owner.or(network.map(|it| format!("network {}", it.spec.name))) {
        Some(owner) => Err(BadEdge::Used(address, owner)),
        None => Ok(()),
    }
}

/// Whether an IPv4 address is the first or the last one of a node's subnet. A /31 has neither (RFC 3021).
fn is_reserved(node: &Node, address: IpAddr) -> bool {
    let subnets = node.description.host_networks().unwrap_or_default();
    let mut own = subnets.iter().filter(|it| it.contains(node.status.address));
    own.any(|it| it.prefix() < 31 && [it.network(), it.broadcast()].contains(&address))
}

/// Removes a floating address.
///
/// # Errors
/// When it does not exist.
pub fn remove_address(draft: &mut Draft, address: IpAddr) -> Result<(), CommandError> {
    change(draft, |edge| {
        let removed = edge.addresses.remove(&address);
        removed.map(drop).ok_or(BadEdge::NoAddress(address))
    })
}

/// Has a node take a floating address, with a term above that of its present holder. Returns the address.
///
/// # Errors
/// When the address does not exist, or is on all nodes.
pub fn move_address(
    draft: &mut Draft,
    address: IpAddr,
    target: (Id, u64),
) -> Result<FloatingAddress, CommandError> {
    change(draft, |edge| match edge.addresses.get_mut(&address) {
        None => Err(BadEdge::NoAddress(address)),
        Some(it) if it.is_on_all => Err(BadEdge::OnAll(address)),
        Some(it) => {
            it.moved = Some(target);
            Ok(it.clone())
        }
    })
}

/// Ends the move of an address to `target`, unless a later one has replaced it.
///
/// # Errors
/// When the address does not exist.
pub fn end_move(draft: &mut Draft, address: IpAddr, target: (Id, u64)) -> Result<(), CommandError> {
    change(draft, |edge| {
        let known = edge.addresses.get_mut(&address);
        known
            .ok_or(BadEdge::NoAddress(address))?
            .moved
            .take_if(|it| *it == target);
        Ok(())
    })
}

/// Blocks clients for some time or for ever. That replaces the time of a prefix that is blocked already.
///
/// # Errors
/// When a prefix has all addresses, or there are too many.
pub fn block(
    draft: &mut Draft,
    prefixes: &[IpNetwork],
    time: Option<Duration>,
) -> Result<(), CommandError> {
    if let Some(prefix) = prefixes.iter().find(|it| it.prefix() == 0) {
        return Err(BadEdge::Everybody(*prefix).into());
    }
    let end = time.map(|it| draft.time().after(it));
    change(draft, |edge| {
        edge.blocks.extend(prefixes.iter().map(|it| (*it, end)));
        Ok(())
    })
}

/// Ends the block of a prefix.
///
/// # Errors
/// When there is none.
pub fn unblock(draft: &mut Draft, prefix: IpNetwork) -> Result<(), CommandError> {
    change(draft, |edge| {
        let removed = edge.blocks.remove(&prefix);
        removed.map(drop).ok_or(BadEdge::NoBlock(prefix))
    })
}

/// Passes the cluster's settings on to the nodes.
pub(super) fn copy_settings(draft: &mut Draft, spec: &ClusterSpec) -> Result<(), CommandError> {
    let wanted = (spec.routed, spec.requires_certificate_roles);
    let edge = draft.get::<Edge>(Edge::ID);
    let copied = edge.map(|edge| (edge.routed, edge.requires_certificate_roles));
    if copied.unwrap_or_default() == wanted {
        return Ok(());
    }
    change(draft, |edge| {
        (edge.routed, edge.requires_certificate_roles) = wanted;
        Ok(())
    })
}

fn change<T>(
    draft: &mut Draft,
    change: impl FnOnce(&mut Edge) -> Result<T, BadEdge>,
) -> Result<T, CommandError> {
    let mut edge = match draft.get::<Edge>(Edge::ID) {
        Some(edge) => Edge::clone(edge),
        None => Edge::empty(),
    };
    let now = draft.time();
    edge.blocks.retain(|_, end| end.is_none_or(|it| it > now));
    let outcome = change(&mut edge)?;
    for (what, wanted, limit) in [
        ("floating addresses", edge.addresses.len(), MAX_ADDRESSES),
        ("blocks", edge.blocks.len(), MAX_BLOCKS),
    ] {
        if wanted > limit {
            return Err(CommandError::Limit {
                owner: "a cluster",
                limit: limit as u64,
                what,
                wanted: wanted as u64,
            });
        }
    }
    draft.put(edge);
    Ok(outcome)
}

#[cfg(test)]
mod tests {
    use model::spec::Availability;

    use super::*;
    use crate::Assignment;
    use crate::testing::World;

    fn world() -> World {
        World::with_nodes(3)
    }

    #[test]
    fn each_node_learns_whether_it_may_hold_an_address() {
        let (mut world, address) = (world(), IpAddr::from([198, 51, 100, 50]));
        let spec = FloatingAddress {
            constraints: vec![format!("node.id!={}", Id::new(2)).parse().unwrap()],
            ..FloatingAddress::default()
        };
        world.decide(|draft| {
            create_address(draft, address, spec.clone()).unwrap();
            move_address(draft, address, (Id::new(1), 7)).unwrap();
            // That of an earlier move.
            end_move(draft, address, (Id::new(2), 7)).unwrap();
            draft.change(Id::new(3), |node: &mut Node| {
                node.spec.availability = Availability::Drain;
            });
        });
        let parts = [1, 2, 3].map(|node| {
            let part = &Assignment::of(&world.state, Id::new(node)).edge().addresses[&address];
            (part.exclusion.is_some(), part.move_term)
        });
        assert_eq!(parts, [(false, 7), (true, 0), (true, 0)]);

        let mut draft = Draft::new(&world.state, world.time, 1);
        for (text, refusal) in [
            ("198.51.100.50", "exists already"),
            ("127.0.0.2", "not an address that clients can reach"),
            ("fe80::1", "not an address that clients can reach"),
        ] {
            let error = create_address(&mut draft, text.parse().unwrap(), spec.clone());
            assert!(error.unwrap_err().to_string().contains(refusal), "{text}");
        }
    }

    #[test]
    fn the_ends_of_a_nodes_subnet_are_refused() {
        let world = world();
        let mut draft = Draft::new(&world.state, world.time, 1);
        let host = model::HostNetworks::new(["203.0.113.0/24".parse().unwrap()]);
        draft.change(Id::new(1), |node: &mut Node| {
            node.status.address = [203, 0, 113, 1].into();
            node.description = node.description.clone().reporting(&host, "");
        });
        let is_free = |last| check_address(&draft, [203, 0, 113, last].into()).is_ok();
        assert_eq!([0, 254, 255].map(is_free), [false, true, false]);
    }

    #[test]
    fn expired_blocks_make_room() {
        let (mut world, second) = (world(), Duration::from_secs(1));
        let prefix = |it: u32| IpNetwork::from(IpAddr::from(it.to_be_bytes()));
        let all: Vec<_> = (1..=10_000).map(prefix).collect();
        world.decide(|draft| block(draft, &all, Some(second)).unwrap());
        let more = |time| block(&mut Draft::new(&world.state, time, 1), &[prefix(0)], None);
        let text = more(world.time).unwrap_err().to_string();
        assert_eq!(text, "a cluster can have at most 10000 blocks, not 10001");
        more(world.time.after(second)).unwrap();
    }
}
