//! Entries of the maps of the network policy.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use abi::{EndpointKey, Identity, NetId, PrefixKey, RuleKey, endpoint, iface, protocol};
use ipnetwork::IpNetwork;

use crate::desired::Desired;
use crate::policy::{Enforcement, Peer, Rule, prefix_identity};

pub(super) fn identities(desired: &Desired) -> BTreeMap<EndpointKey, Identity> {
    let entries = desired.identities.iter().map(|(&(net, address), name)| {
        let address = address.into();
        (EndpointKey { net, address }, Identity::of(name))
    });
    entries.collect()
}

pub(super) fn rules(desired: &Desired) -> BTreeSet<RuleKey> {
    let of_tasks = desired.policy.rules.iter();
    let keys = of_tasks.flat_map(|(task, all)| all.iter().flat_map(|it| rule_keys(task, it, all)));
    keys.collect()
}

pub(super) fn prefixes(desired: &Desired) -> BTreeMap<PrefixKey, Identity> {
    let of_tasks = desired.policy.rules.iter();
    let entries = of_tasks.flat_map(|(task, all)| {
        outside(all).map(|prefix| (prefix_key(task, prefix), prefix_identity(prefix)))
    });
    entries.collect()
}

pub(super) const fn iface_flags(enforcement: Option<&Enforcement>) -> u32 {
    match enforcement {
        None => 0,
        Some(Enforcement::Enforce) => iface::GUARDED,
        Some(Enforcement::Audit) => iface::GUARDED | iface::AUDIT,
    }
}

pub(super) const fn endpoint_flags(enforcement: Option<&Enforcement>) -> u8 {
    match enforcement {
        None => 0,
        Some(Enforcement::Enforce) => endpoint::GUARDED,
        Some(Enforcement::Audit) => endpoint::GUARDED | endpoint::AUDIT,
    }
}

/// The entries of one of `all` rules of a task. The programs find only the longest prefix of an
/// address, so a rule for a prefix is repeated for those inside it.
pub(crate) fn rule_keys(task: &str, rule: &Rule, all: &[Rule]) -> Vec<RuleKey> {
    let task = Identity::of(task);
    let pairs = match &rule.peer {
        Peer::Any(net) => vec![(*net, Identity::ANY, task)],
        Peer::Client(net, name) => vec![(*net, Identity::of(name), task)],
        // Resolved names add many of these.
        Peer::Outside(host) if *host == IpNetwork::from(host.ip()) => {
            vec![(NetId::GATEWAY, task, prefix_identity(*host))]
        }
        Peer::Outside(prefix) => outside(all)
            .filter(|it| prefix.contains(it.network()) && prefix.prefix() <= it.prefix())
            .map(|it| (NetId::GATEWAY, task, prefix_identity(it)))
            .collect(),
    };
    let ends: Vec<_> = match &rule.ports {
        None => vec![(RuleKey::PAIR_BITS, 0, 0)],
        Some((number, ports)) => blocks(ports)
            .map(|(port, free)| (RuleKey::BITS - free, *number, port))
            .chain([(RuleKey::PROTOCOL_BITS, protocol::ICMP, 0)])
            .collect(),
    };
    let keys = pairs.into_iter().flat_map(|(net, client, server)| {
        ends.iter().map(move |&(bits, protocol, port)| RuleKey {
            bits,
            net,
            client,
            server,
            reserved: 0,
            protocol,
            port: port.to_be_bytes(),
        })
    });
    keys.collect()
}

pub(crate) fn prefix_key(task: &str, prefix: IpNetwork) -> PrefixKey {
    let family_bits = if prefix.is_ipv4() { 32 } else { 128 };
    PrefixKey {
        bits: PrefixKey::BITS - family_bits + u32::from(prefix.prefix()),
        client: Identity::of(task),
        is_v4: prefix.is_ipv4().into(),
        address: prefix.network().into(),
    }
}

fn outside(rules: &[Rule]) -> impl Iterator<Item = IpNetwork> {
    rules.iter().filter_map(|rule| match rule.peer {
        Peer::Outside(prefix) => Some(prefix),
        Peer::Any(_) | Peer::Client(..) => None,
    })
}

/// Splits a range into aligned blocks: the first port of each, and the number of its free bits.
fn blocks(ports: &RangeInclusive<u16>) -> impl Iterator<Item = (u16, u32)> {
    let (mut next, end) = (u32::from(*ports.start()), u32::from(*ports.end()) + 1);
    std::iter::from_fn(move || {
        let first = u16::try_from(next).ok().filter(|_| next < end)?;
        let free = first.trailing_zeros().min((end - next).ilog2());
        next += 1 << free;
        Some((first, free))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_cover_exactly_their_range() {
        for range in [80..=80, 1..=65_535, 8000..=8100, 65_535..=65_535] {
            let ports = blocks(&range).flat_map(|(first, free)| {
                assert!(first.trailing_zeros() >= free);
                (0..1_u32 << free).map(move |it| u32::from(first) + it)
            });
            assert!(ports.eq(range.clone().map(u32::from)), "{range:?}");
        }
    }
}
