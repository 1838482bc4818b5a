//! The lists of the receivers of multicast and broadcast: pure. See [`abi::Member`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use abi::{Member, MemberKey, NetId};
use model::persistent::{OrdMap, changes};

use crate::desired::{Desired, Endpoint, Location};
use crate::names::{LinkName, Names};

/// Entries of the map `members`.
pub(crate) type Lists = BTreeMap<MemberKey, Member>;

/// The places of each network's tasks. It follows the desired state by differences.
#[derive(Debug, Default)]
pub(crate) struct Memberships {
    endpoints: OrdMap<(NetId, IpAddr), Endpoint>,
    /// The number of addresses at each place.
    places: BTreeMap<NetId, BTreeMap<Location, usize>>,
}

/// The numbers by which the programs know places.
pub(crate) struct Numbers<'a> {
    pub(crate) names: &'a Names,
    pub(crate) interfaces: &'a BTreeMap<LinkName, u32>,
    pub(crate) nodes: BTreeMap<IpAddr, u32>,
}

impl Memberships {
    /// Returns the networks whose tasks have changed.
    pub(crate) fn follow(&mut self, desired: &Desired) -> BTreeSet<NetId> {
        let mut changed = BTreeSet::new();
        for ((net, _), old, new) in changes(&self.endpoints, &desired.endpoints) {
            let places = self.places.entry(*net).or_default();
            if let Some(new) = new {
                *places.entry(new.location.clone()).or_default() += 1;
            }
            if let Some(old) = old
                && let Some(count) = places.get_mut(&old.location)
            {
                *count -= 1;
                if *count == 0 {
                    places.remove(&old.location);
                }
            }
            if places.is_empty() {
                self.places.remove(net);
            }
            changed.insert(*net);
        }
        self.endpoints = desired.endpoints.clone();
        changed
    }

    pub(crate) fn networks(&self) -> impl Iterator<Item = NetId> {
        self.places.keys().copied()
    }

    /// The list of one network; empty if it has no task on this node.
    pub(crate) fn list(&self, desired: &Desired, net: NetId, numbers: &Numbers<'_>) -> Lists {
        let interface = |name: LinkName| numbers.interfaces.get(&name).copied();
        if net == NetId::GATEWAY {
            let bridged = desired
                .gateways
                .iter()
                .filter(|(_, it)| it.bridge.is_some());
            let members = BTreeSet::from_iter(
                bridged.filter_map(|(path, _)| interface(numbers.names.gateway(path))),
            );
            return linked(net, &members, members.len());
        }
        let is_local = |place: &Location| matches!(place, Location::Attachment(_));
        // Attachments are the first places in their order.
        let Some(places) = self
            .places
            .get(&net)
            .filter(|it| it.keys().next().is_some_and(is_local))
        else {
            return Lists::new();
        };
        let member = |place: &Location| match place {
            Location::Attachment(name) => interface(numbers.names.attachment(name)),
            Location::Node(node) => Some(Member::NODE | numbers.nodes.get(node)?),
            Location::Gateway(_) => None,
        };
        let families = desired
            .networks
            .get(&net)
            .map_or(1, |it| it.subnets.len().max(1));
        let tasks = places.values().sum::<usize>() / families;
        linked(net, &places.keys().filter_map(member).collect(), tasks)
    }
}

fn linked(net: NetId, members: &BTreeSet<u32>, tasks: usize) -> Lists {
    if members.is_empty() {
        return Lists::new();
    }
    let rate = Member::COPIES_PER_SECOND / u32::try_from(tasks).unwrap_or(u32::MAX).max(1);
    let all = || members.iter().copied();
    let pairs = [Member::HEAD]
        .into_iter()
        .chain(all())
        .zip(all().chain([Member::HEAD]));
    let entry = |(member, next)| {
        let rate = if member == Member::HEAD {
            rate.max(1)
        } else {
            0
        };
        (MemberKey { net, member }, Member { next, rate })
    };
    pairs.map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_has_the_local_tasks_and_then_each_node_with_tasks_once() {
        let (net, names) = (NetId(7), Names::new("n1"));
        let [n2, n3] = [2, 3].map(|host| IpAddr::from([192, 0, 2, host]));
        let numbers = Numbers {
            interfaces: &[(names.attachment("web"), 40)].into(),
            names: &names,
            nodes: [(n2, 1), (n3, 2)].into(),
        };
        let (mut desired, mut memberships) = (
            Desired::empty([192, 0, 2, 1].into()),
            Memberships::default(),
        );
        let mut place = |host: u8, location: Option<Location>| {
            let key = (net, IpAddr::from([10, 0, 0, host]));
            match location {
                Some(location) => desired.endpoints.insert(key, Endpoint { location }),
                None => desired.endpoints.remove(&key),
            };
            assert_eq!(memberships.follow(&desired), [net].into());
            let list = memberships.list(&desired, net, &numbers);
            Vec::from_iter(list.values().map(|it| it.next))
        };
        assert_eq!(place(1, Some(Location::Node(n3))), [0; 0]);
        let with_n3 = [40, Member::NODE | 2, Member::HEAD];
        assert_eq!(
            place(2, Some(Location::Attachment("web".to_owned()))),
            with_n3
        );
        assert_eq!(place(3, Some(Location::Node(n3))), with_n3);
        assert_eq!(place(1, None), with_n3);
        assert_eq!(place(3, None), [40, Member::HEAD]);
    }
}
