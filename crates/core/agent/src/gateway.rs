//! The blocks of addresses by which this node's tasks leave it, where managers assign all other addresses.
//!
//! They follow from the last byte of the node's address, as where files say what nodes have. Where addresses of two
//! nodes end alike, or the host uses the block, the node takes another one. It takes a wide block when it has more
//! tasks than a narrow one holds.
//!
//! Narrow blocks do not overlap: a task that dials a published port reaches the backend with its gateway address, and a
//! backend drops packets from its own address.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::IpNetwork;
use model::subnet::{
    NARROW_GATEWAY_PREFIX, WIDE_GATEWAY_PREFIX, gateway_capacity, is_wide_gateway, overlap,
};
use model::{Family, HostNetworks, NodeName};
use swim::Snapshot;
use topology::LARGE_GATEWAY_POOL;
use topology::record::{NODE, node_addresses};

/// The default pool, and the half of the addresses for benchmarks (RFC 2544) that hosts rarely use.
const POOLS: [Ipv4Addr; 2] = [Ipv4Addr::new(172, 30, 0, 0), Ipv4Addr::new(198, 19, 0, 0)];
/// The usual blocks of IPv6, and those of one pool of IPv4.
const USUAL_BLOCKS: usize = 256;
const POOL_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0x6e65, 0x7464, 0, 0, 0, 0, 0);

/// The addresses that the rest of the cluster uses.
#[derive(Debug, Default)]
pub struct Taken {
    /// The narrow blocks of other nodes.
    pub blocks: BTreeSet<IpNetwork>,
    /// Those of them that this node may keep: of two nodes that have published the same block, the first by name wins.
    pub yielded: BTreeSet<IpNetwork>,
    pub nodes: Vec<IpAddr>,
    /// Those of networks, which a block must not widen into.
    pub subnets: Vec<IpNetwork>,
}

impl Taken {
    /// Reads the blocks of the nodes other than `node`.
    pub fn read_blocks(&mut self, node: &NodeName, snapshot: &Snapshot) {
        let own = snapshot.tables.get(node);
        let is_published = own.is_some_and(|table| table.get(NODE).is_some());
        let (mut winning, mut losing) = (BTreeSet::new(), BTreeSet::new());
        for (name, table) in snapshot.tables.iter().filter(|(name, _)| *name != node) {
            let addresses = table.get(NODE).and_then(|body| node_addresses(body));
            let blocks = addresses.into_iter().flat_map(|(_, blocks)| blocks);
            let narrow = blocks.filter(|block| !is_wide_gateway(*block));
            if is_published && name > node {
                losing.extend(narrow);
            } else {
                winning.extend(narrow);
            }
        }
        (self.blocks, self.yielded) = (&winning | &losing, &losing - &winning);
    }
}

/// A block of each family for so many tasks: the present one unless it is taken, else the first that is free.
pub fn choose(
    present: &[IpNetwork],
    tasks: usize,
    address: IpAddr,
    taken: &Taken,
    host: &HostNetworks,
) -> Vec<IpNetwork> {
    let is_taken = |block| {
        taken.blocks.contains(&block)
            && !(present.contains(&block) && taken.yielded.contains(&block))
            || is_wide_gateway(block) && taken.subnets.iter().any(|subnet| overlap(*subnet, block))
            || taken.nodes.iter().any(|it| block.contains(*it))
    };
    let fitted = |block| {
        if tasks > gateway_capacity(NARROW_GATEWAY_PREFIX) {
            widened(block)
        } else {
            block
        }
    };
    let blocks = Family::ALL.into_iter().filter_map(|family| {
        let present = present
            .iter()
            .copied()
            .find(|it| Family::of_subnet(*it) == family);
        let stays = |it: &IpNetwork| !is_taken(*it) && host.conflicting(*it).is_none();
        let is_free = |it: &IpNetwork| !is_taken(*it) && host.overlapping(*it).is_none();
        present.map(fitted).filter(stays).or_else(|| {
            // Only a cluster that has outgrown the usual blocks takes the large pool.
            let of_family = taken
                .blocks
                .iter()
                .filter(|block| Family::of_subnet(**block) == family);
            let is_large = of_family.count() >= USUAL_BLOCKS;
            let all = || {
                let further = is_large.then(|| further_candidates(family, address));
                let usual = candidates(family, last_byte(address)).into_iter();
                usual.chain(further.into_iter().flatten()).map(fitted)
            };
            all().find(is_free).or_else(|| all().next())
        })
    });
    blocks.collect()
}

/// The wide block around one of IPv4. That of IPv6 has room for any number of tasks.
fn widened(block: IpNetwork) -> IpNetwork {
    let around = |address| {
        IpNetwork::new(address, WIDE_GATEWAY_PREFIX)
            .ok()
            .filter(IpNetwork::is_ipv4)
    };
    around(block.ip())
        .and_then(|it| around(it.network()))
        .unwrap_or(block)
}

/// The usual blocks of a family, the one that follows from a node's address first, then those that no node has for its own.
fn candidates(family: Family, byte: u8) -> Vec<IpNetwork> {
    let numbers = (0..=u8::MAX).map(|step| byte.wrapping_add(step));
    let block = |(address, length): (IpAddr, u8)| IpNetwork::new(address, length).ok();
    match family {
        Family::V4 => {
            let [first, second] = POOLS.map(|pool| {
                let [a, b, ..] = pool.octets();
                let blocks = numbers
                    .clone()
                    .map(move |it| ([a, b, it, 0].into(), NARROW_GATEWAY_PREFIX));
                blocks.filter_map(block).collect::<Vec<_>>()
            });
            let (own, others) = first.split_at(1);
            [own, &second, others].concat()
        }
        Family::V6 => {
            let pool = u128::from(POOL_V6);
            let number = |high: u8| u128::from(u16::from_be_bytes([high, byte]));
            let addresses = (0..=u8::MAX).map(|it| Ipv6Addr::from(pool | (number(it) << 64)));
            let blocks = addresses.filter_map(|it| block((it.into(), 64)));
            blocks.collect()
        }
    }
}

/// The blocks for large clusters. Each node begins at another one, so that nodes which join together rarely collide.
fn further_candidates(family: Family, address: IpAddr) -> impl Iterator<Item = IpNetwork> {
    let first = match address {
        IpAddr::V4(address) => u16::from_be_bytes([address.octets()[2], address.octets()[3]]),
        IpAddr::V6(address) => address.segments().into_iter().fold(0, u16::wrapping_add),
    };
    (0..=u16::MAX).filter_map(move |step| {
        let number = first.wrapping_add(step);
        let (address, prefix) = match family {
            Family::V4 => {
                let offset = u32::from(number) << (32 - WIDE_GATEWAY_PREFIX);
                (
                    Ipv4Addr::from(u32::from(LARGE_GATEWAY_POOL.ip()) | offset).into(),
                    NARROW_GATEWAY_PREFIX,
                )
            }
            Family::V6 => (
                Ipv6Addr::from(u128::from(POOL_V6) | (u128::from(number) << 64)).into(),
                64,
            ),
        };
        IpNetwork::new(address, prefix).ok()
    })
}

const fn last_byte(address: IpAddr) -> u8 {
    match address {
        IpAddr::V4(address) => address.octets()[3],
        IpAddr::V6(address) => address.octets()[15],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(present: &[&str], taken: &[&str], host: &str) -> String {
        let read = |all: &[&str]| all.iter().map(|it| it.parse().unwrap()).collect::<Vec<_>>();
        let host = HostNetworks::new(host.split_whitespace().map(|it| it.parse().unwrap()));
        let blocks = choose(
            &read(present),
            0,
            [192, 0, 2, 7].into(),
            &Taken {
                blocks: read(taken).into_iter().collect(),
                ..Taken::default()
            },
            &host,
        );
        let blocks: Vec<_> = blocks.iter().map(ToString::to_string).collect();
        blocks.join(" ")
    }

    #[test]
    fn a_block_widens_over_those_of_other_nodes_but_not_over_their_addresses() {
        let block = |present: &str, tasks, taken: &str| {
            choose(
                &[present.parse().unwrap()],
                tasks,
                [192, 0, 2, 7].into(),
                &Taken {
                    blocks: [taken.parse().unwrap()].into(),
                    nodes: taken.parse().into_iter().collect(),
                    subnets: vec!["198.19.5.0/24".parse().unwrap()],
                    ..Taken::default()
                },
                &HostNetworks::default(),
            )[0]
            .to_string()
        };
        assert_eq!(
            block("172.30.7.0/24", 253, "172.30.6.0/24"),
            "172.30.7.0/24"
        );
        assert_eq!(
            block("172.30.7.0/24", 254, "172.30.6.0/24"),
            "172.30.4.0/22"
        );
        assert_eq!(block("172.30.4.0/22", 1, "172.30.6.0/24"), "172.30.4.0/22");
        assert_eq!(block("172.30.7.0/24", 254, "172.30.6.1"), "198.19.8.0/22");
    }

    #[test]
    fn a_node_has_the_blocks_of_its_address_unless_they_are_taken() {
        let own = ["172.30.7.0/24", "fd00:6e65:7464:7::/64"];
        assert_eq!(chosen(&[], &[], ""), own.join(" "));
        let other = chosen(&own, &own, "");
        assert_eq!(other, "198.19.7.0/24 fd00:6e65:7464:107::/64");
        let third = chosen(&own, &[own[0], own[1], "198.19.7.0/24"], "");
        assert_eq!(third, "198.19.8.0/24 fd00:6e65:7464:107::/64");
    }

    #[test]
    fn a_node_that_loses_its_block_takes_none_of_another_node() {
        let [own, next] = ["172.30.7.0/24", "198.19.7.0/24"].map(|text| text.parse().unwrap());
        let block = |yielded: &[IpNetwork]| {
            let taken = Taken {
                blocks: [own, next].into(),
                yielded: yielded.iter().copied().collect(),
                ..Taken::default()
            };
            let host = HostNetworks::default();
            choose(&[own], 0, [192, 0, 2, 7].into(), &taken, &host)[0].to_string()
        };
        assert_eq!(block(&[own, next]), "172.30.7.0/24");
        assert_eq!(block(&[next]), "198.19.8.0/24");
    }

    #[test]
    fn nodes_beyond_the_usual_pools_have_blocks_of_their_own() {
        let mut taken = Taken::default();
        let mut last = Vec::new();
        // All addresses end alike, so that the usual blocks of both families run out.
        for number in 0..600 {
            let address = Ipv6Addr::new(0x2001, 0xdb8, 0, number, 0, 0, 0, 1).into();
            last = choose(&[], 0, address, &taken, &HostNetworks::default());
            assert!(
                last.iter().all(|block| taken.blocks.insert(*block)),
                "{last:?}"
            );
        }
        assert_eq!(taken.blocks.len(), 1200);
        assert_eq!(last[0].to_string(), "248.192.68.0/24");
        assert_eq!(widened(last[0]).network(), last[0].network());
    }

    #[test]
    fn blocks_keep_clear_of_the_host_and_stay_while_they_can() {
        assert!(chosen(&[], &[], "172.16.0.0/12 198.18.0.0/15").starts_with("172.30.7.0/24"));
        assert!(chosen(&[], &[], "172.16.0.0/12").starts_with("198.19.7.0/24"));
        assert!(chosen(&["172.30.7.0/24"], &[], "172.16.0.0/12").starts_with("172.30.7.0/24"));
        assert!(chosen(&["172.30.7.0/24"], &[], "172.30.7.9/32").starts_with("198.19.7.0/24"));
        assert!(chosen(&["198.19.7.0/24"], &[], "").starts_with("198.19.7.0/24"));
    }
}
