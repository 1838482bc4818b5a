//! VNIs and subnets of networks, and addresses in them.

use std::net::{IpAddr, Ipv4Addr};

use ipnetwork::IpNetwork;
use model::spec::ClusterSpec;
use model::{Family, Id, Vni, is_private_range};

use super::ledger::{Holder, Space};
use super::ranges::{Range, left};
use super::{Allocator, Shortage, claims};
use crate::{Cluster, Draft, Kind, Network, Node, State, hosts};

/// VNIs of networks that request none; users can request lower ones.
const VNIS: Range = (4096, (1 << 24) - 1);
/// Start of the search for subnets in the default pools. Few sites use these addresses, and nodes that join later may
/// be at a site that no node has reported yet.
const START: Ipv4Addr = Ipv4Addr::new(10, 201, 0, 0);
/// Prefix length of the ingress network in the default pools, which has an address for each task behind a published port.
const INGRESS_LENGTH: u8 = 16;
/// Offset of the first VIP in subnets of 65,536 addresses and more; in smaller ones it is the middle.
const MIDDLE: u128 = 32_768;

impl Allocator {
    /// Updates the address spaces of a network.
    pub(super) fn update_spaces(&mut self, state: &State, id: Id) {
        match state.get::<Network>(id) {
            Some(network) if network.vni.is_some() => return self.open(state, network),
            Some(_) => {
                for family in Family::ALL {
                    self.ledger.close(Space::Addresses(id, family));
                }
            }
            // The owners of its addresses stay: the log may refuse to remove the network.
            None => {}
        }
        if self.ingress == Some(id) {
            self.ingress = None;
        }
    }

    /// The subnet's own address, the next one, which is the gateway's, and the broadcast address are reserved.
    pub(super) fn open(&mut self, state: &State, network: &Network) {
        for subnet in &network.subnets {
            let (first, last) = claims::range(*subnet);
            let last = if subnet.is_ipv4() { last - 1 } else { last };
            let space = Space::Addresses(network.id, Family::of_subnet(*subnet));
            if self.ledger.open(space, (first + 2, last)) {
                self.freed.insert(space);
            }
        }
        if network.spec.ingress && self.ingress != Some(network.id) {
            self.ingress = Some(network.id);
            self.freed.insert(Space::Ingress);
            let nodes = state.all::<Node>().map(|node| (Kind::Node, node.id));
            self.waiting.extend(nodes.map(|it| (Space::Ingress, it)));
        }
    }

    pub(super) fn provide_network(&mut self, draft: &mut Draft, id: Id) -> Result<(), Shortage> {
        let network = draft.get::<Network>(id).filter(|it| it.vni.is_none());
        let Some(mut network) = network.map(|it| Network::clone(it)) else {
            return Ok(());
        };
        network.vni = Some(self.vni(&network)?);
        network.subnets = self.subnets(draft, &network)?;
        self.open(draft, &network);
        draft.put(network);
        Ok(())
    }

    pub(super) fn vni(&mut self, network: &Network) -> Result<Vni, Shortage> {
        let holder = (Kind::Network, network.id);
        let shortage = |reason| Shortage {
            space: Space::Vnis,
            reason,
        };
        let number = match network.spec.vni {
            Some(vni) => {
                let number = u128::from(vni);
                let is_free = self.ledger.claim(holder, (Space::Vnis, (number, number)));
                is_free.then_some(vni)
            }
            None => {
                // Nodes use the highest VNI that a network has had.
                let next = network.vni.map_or(0, |it| u128::from(it.get()) + 1);
                let areas = [(VNIS.0.max(next), VNIS.1), VNIS];
                let taken = self.ledger.take(holder, Space::Vnis, &areas, 1);
                taken.and_then(|(vni, _)| u32::try_from(vni).ok())
            }
        };
        let vni = number.and_then(|vni| Vni::try_from(i64::from(vni)).ok());
        vni.ok_or_else(|| {
            shortage(match network.spec.vni {
                Some(vni) => format!("VNI {vni} of network {} is in use", network.spec.name),
                None => "all VNIs are in use".to_owned(),
            })
        })
    }

    fn subnets(&mut self, state: &State, network: &Network) -> Result<Vec<IpNetwork>, Shortage> {
        let mut subnets = Vec::new();
        for family in Family::ALL {
            let asked = network.spec.subnets.iter().map(|it| it.subnet);
            let asked = asked
                .into_iter()
                .find(|it| Family::of_subnet(*it) == family);
            match asked {
                Some(subnet) => subnets.push(self.certain_subnet(state, network, subnet)?),
                None if family == Family::V4 || network.spec.ipv6 => {
                    subnets.push(self.any_subnet(state, network, family)?);
                }
                None => {}
            }
        }
        Ok(subnets)
    }

    /// Fails with Swarm's text if the subnet overlaps another one.
    pub(super) fn certain_subnet(
        &mut self,
        state: &State,
        network: &Network,
        subnet: IpNetwork,
    ) -> Result<IpNetwork, Shortage> {
        let space = Space::Subnets(Family::of_subnet(subnet));
        if let Some((node, prefix)) = hosts::user(state, subnet) {
            let (name, host) = (&network.spec.name, &node.description.hostname);
            let reason = format!(
                "subnet {subnet} of network {name} overlaps {prefix}, which node {host} uses; give the network another subnet with `netctl network update {name} --subnet SUBNET`"
            );
            return Err(Shortage { space, reason });
        }
        let claim = (space, claims::range(subnet));
        if self.ledger.claim((Kind::Network, network.id), claim) {
            return Ok(subnet);
        }
        let overlaps = |other: &IpNetwork| {
            other.contains(subnet.network()) || subnet.contains(other.network())
        };
        let mut networks = state.all::<Network>();
        let other = networks.find(|it| it.subnets.iter().any(overlaps));
        let other = other.map_or_else(
            || "a reserved range".to_owned(),
            |other| format!("network {}", other.spec.name),
        );
        let name = &network.spec.name;
        let reason = format!(
            "Pool overlaps with other one on this address space: {subnet} of network {name} with {other}"
        );
        Err(Shortage { space, reason })
    }

    /// A subnet from the cluster's pools that no node uses.
    pub(super) fn any_subnet(
        &mut self,
        state: &State,
        network: &Network,
        family: Family,
    ) -> Result<IpNetwork, Shortage> {
        let holder = (Kind::Network, network.id);
        let space = Space::Subnets(family);
        let last = self.ledger.last(space, Kind::Network);
        let cluster = state.cluster();
        let free = cluster.map(|it| free(state, it, (family, last)));
        let (pools, longest) = free.unwrap_or_default();
        let has_defaults = cluster.is_some_and(|it| {
            let default = ClusterSpec::default();
            it.spec.pools == default.pools && it.spec.subnet_length == default.subnet_length
        });
        let is_wide = network.spec.ingress && family == Family::V4 && has_defaults;
        let shortest = if is_wide { INGRESS_LENGTH } else { longest };
        let subnet = [shortest, longest].into_iter().find_map(|prefix| {
            let size = 1 << (family.bits() - prefix).min(127);
            let (first, _) = self.ledger.take(holder, space, &pools, size)?;
            IpNetwork::new(claims::numbered(family, first), prefix).ok()
        });
        subnet.ok_or_else(|| Shortage {
            space,
            reason: format!(
                "could not find an available, non-overlapping {family} address pool among the defaults to assign \
                 to network {}: networks and nodes use all of them. Give the network a subnet (`--subnet`), or create the cluster with a free range (`netctl cluster init --default-addr-pool`)",
                network.spec.name
            ),
        })
    }

    /// An address of each family. Tasks get theirs from the start of the subnet, services and nodes from its middle.
    /// Each continues in the other part when its own is used up.
    pub(super) fn addresses(
        &mut self,
        state: &State,
        holder: Holder,
        id: Id,
    ) -> Result<Vec<IpAddr>, Shortage> {
        self.addresses_with(state, holder, id, &[])
    }

    /// As [`Self::addresses`], with those of `fixed` that are in the network.
    pub(super) fn addresses_with(
        &mut self,
        state: &State,
        holder: Holder,
        id: Id,
        fixed: &[IpAddr],
    ) -> Result<Vec<IpAddr>, Shortage> {
        let network = state.get::<Network>(id).filter(|it| it.vni.is_some());
        let Some(network) = network else {
            let reason = self.lacking.get(&(Kind::Network, id)).cloned();
            return Err(Shortage {
                space: Space::Addresses(id, Family::V4),
                reason: reason.unwrap_or_else(|| format!("network {id} not found")),
            });
        };
        let mut addresses = Vec::new();
        for subnet in &network.subnets {
            let family = Family::of_subnet(*subnet);
            let space = Space::Addresses(id, family);
            if let Some(address) = fixed.iter().find(|it| subnet.contains(**it)) {
                if !self
                    .ledger
                    .claim(holder, (space, claims::range((*address).into())))
                {
                    let reason = format!(
                        "address {address} is in use in network {}",
                        network.spec.name
                    );
                    return Err(Shortage { space, reason });
                }
                addresses.push(*address);
                continue;
            }
            let (start, middle) = parts(network, *subnet);
            let areas = if holder.0 == Kind::Task {
                [start, middle]
            } else {
                [middle, start]
            };
            let Some((number, _)) = self.ledger.take(holder, space, &areas, 1) else {
                let name = &network.spec.name;
                let is_vip = holder.0 == Kind::Service;
                let purpose = if is_vip { " while allocating VIP" } else { "" };
                let reason = format!(
                    "could not find an available IP{purpose}: {subnet} of network {name} is used up; give the network a larger subnet with `netctl network update {name} --subnet SUBNET`"
                );
                return Err(Shortage { space, reason });
            };
            addresses.push(claims::numbered(family, number));
        }
        Ok(addresses)
    }
}

/// The two parts of a subnet, or of its range for addresses.
fn parts(network: &Network, subnet: IpNetwork) -> (Range, Range) {
    let mut asked = network.spec.subnets.iter();
    let asked = asked.find(|it| it.subnet == subnet);
    let range = asked.and_then(|it| it.range).unwrap_or(subnet);
    let (first, last) = claims::range(range);
    let middle = first + ((last - first) / 2 + 1).min(MIDDLE);
    ((first, middle - 1), (middle, last))
}

/// The parts of the cluster's pools that no node uses, in the order of the search, with the prefix length of subnets. A
/// node's route to a whole private range excludes default pools, but not requested ones.
fn free(
    state: &State,
    cluster: &Cluster,
    (family, last): (Family, Option<u128>),
) -> (Vec<Range>, u8) {
    let (pools, length) = pools(cluster, family);
    let is_default = family == Family::V4 && cluster.spec.pools == ClusterSpec::default().pools;
    let prefixes = state.all::<Node>().flat_map(|node| hosts::prefixes(node));
    let prefixes = prefixes.filter(|it| Family::of_subnet(*it) == family);
    let prefixes = prefixes.filter(|it| is_default || !is_private_range(*it));
    let mut taken: Vec<Range> = prefixes.map(claims::range).collect();
    let start = if is_default {
        u32::from(START).into()
    } else {
        0
    };
    let areas = pools.into_iter().flat_map(|pool| {
        let is_within = |it: &u128| (pool.0..=pool.1).contains(it);
        let next = last.filter(is_within).map_or(0, |it| it.saturating_add(1));
        left(pool, &mut taken, next.max(start))
    });
    (areas.collect(), length)
}

/// Pools of a family, with the prefix length of their subnets.
fn pools(cluster: &Cluster, family: Family) -> (Vec<Range>, u8) {
    let pools = cluster.spec.pools.iter();
    let pools = pools.filter(|pool| Family::of_subnet(**pool) == family);
    let pools: Vec<_> = pools.map(|pool| claims::range(*pool)).collect();
    match family {
        Family::V4 => (pools, cluster.spec.subnet_length),
        Family::V6 if pools.is_empty() => (vec![local_pool(cluster.id)], 64),
        Family::V6 => (pools, 64),
    }
}

/// The cluster's prefix of unique local addresses (RFC 4193): 40 bits of its random identifier.
fn local_pool(cluster: Id) -> Range {
    let own = cluster.get() & ((1 << 40) - 1);
    let first = (0xfd << 120) | (own << 80);
    (first, first | ((1 << 80) - 1))
}
