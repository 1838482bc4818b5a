//! Load of backends: every node publishes the number of its flows to each, so that algorithms that compare loads see
//! all of them.
//!
//! The node that picks a backend counts the flow, since no other node sees every flow. The counts of other nodes are a
//! second old or more. Changes since then are estimated from this node's own, or else all nodes would choose the
//! backend that had the least load then (ADR 22).

mod counts;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use crate::cluster::{Owner, RecordName};
use crate::{Service, Topology};
use counts::{Counts, decode, encode, is_fresh, of};
use gossip::{Body, limits};
use model::persistent::{OrdMap, Persistent as _, changes};
use model::{Failure, ServiceName};
use model::{NodeName, PublishMode};

/// Prefix of the records' keys, followed by the service's name.
pub const PREFIX: &str = "load/";

/// Bytes of such records that all nodes together publish in a round.
const RATE: usize = 64 * 1024;

/// Maximum length of a body. A service with more busy backends than it has room for, some six thousand, is balanced by
/// each node's own flows.
const LONGEST: usize = limits::BODY / 2;

/// Load records of this node.
#[derive(Clone, Debug)]
pub struct Loads {
    node: NodeName,
    /// Bytes that may be published.
    credit: usize,
    /// The key that was published last: if there is more than may be published, the others come first.
    last: String,
    /// The services of the last topology, and those among them whose loads are shared.
    all: OrdMap<ServiceName, Arc<Service>>,
    shared: Services,
}

/// Result of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// Changes of this node's table; `None` removes a record.
    pub changes: Vec<(String, Option<Body>)>,
    /// Flows of other nodes by the backend's number; 0 for missing ones.
    pub others: BTreeMap<u32, Others>,
    /// Ignored records of others.
    pub refusals: Vec<Failure<RecordName>>,
}

/// Estimated flows of other nodes to a backend: `flows`, and for each of `alike` as many as this node has at the
/// moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Others {
    /// Their published flows, less those that this node had published then for each of `alike`: often negative.
    pub flows: i64,
    /// Number of nodes that are assumed to act like this one.
    pub alike: u64,
}

/// Backends that are compared with each other. Frontends of one service have the same ones, or none in common.
type Group = Vec<u32>;

/// Services for whose backends several nodes need the load, by record key.
type Services = OrdMap<String, BTreeSet<Group>>;

/// Published flows by record key.
#[derive(Debug, Default)]
struct Known<'a> {
    own: BTreeMap<&'a str, Counts>,
    /// By each other live node.
    others: BTreeMap<&'a str, Vec<Counts>>,
}

impl Loads {
    /// The part of a node.
    #[must_use]
    pub fn new(node: NodeName) -> Self {
        Self {
            node,
            credit: 0,
            last: String::new(),
            all: OrdMap::new(),
            shared: OrdMap::new(),
        }
    }

    /// Compares this node's flows, by the backend's number, with the published ones, and adds up those of the others.
    /// `owners` are all nodes, this one included; records with other keys may be missing. To be called once a second.
    #[must_use]
    pub fn round(
        &mut self,
        topology: &Topology,
        owners: &[Owner<'_>],
        carried: &BTreeMap<u32, u32>,
    ) -> Round {
        let mut round = Round::default();
        self.follow(topology);
        let services = self.shared.clone();
        let known = self.listen(owners, &mut round.refusals);
        for key in known.own.keys().filter(|key| !services.contains_key(**key)) {
            round.changes.push(((*key).to_owned(), None));
        }
        let alive = owners.iter().filter(|it| it.dead_since.is_none()).count();
        let share = RATE / alive.max(1);
        self.credit = (self.credit + share).min(share.max(limits::BODY));
        let changed = self.tell(&services, &known, carried, &mut round.changes);
        let nothing = Counts::new();
        for (key, groups) in &services {
            let heard = known.others.get(&**key).map_or(&[][..], Vec::as_slice);
            let before = known.own.get(&**key).unwrap_or(&nothing);
            let told = [before, changed.get(&**key).unwrap_or(before)];
            for group in groups {
                round.others.extend(guess(group, heard, told, carried));
            }
        }
        round
    }

    /// The backends whose flows [`Self::round`] looks at.
    pub fn backends(&mut self, topology: &Topology) -> BTreeSet<u32> {
        self.follow(topology);
        self.shared.values().flatten().flatten().copied().collect()
    }

    /// Whether no service of the last topology compares loads, so that those of other nodes do not matter.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.shared.is_empty()
    }

    fn follow(&mut self, topology: &Topology) {
        for (name, _, service) in changes(&self.all, &topology.services) {
            let groups = BTreeSet::from_iter(service.into_iter().flat_map(|it| groups(it)));
            self.shared.set(
                format!("{PREFIX}{name}"),
                Some(groups).filter(|it| !it.is_empty()),
            );
        }
        self.all.clone_from(&topology.services);
    }

    fn listen<'a>(
        &self,
        owners: &'a [Owner<'_>],
        refusals: &mut Vec<Failure<RecordName>>,
    ) -> Known<'a> {
        let mut known = Known::default();
        for owner in owners.iter().filter(|it| it.dead_since.is_none()) {
            let records = owner.records.iter();
            for (key, body) in records.filter(|(key, _)| key.starts_with(PREFIX)) {
                let counts = decode(body);
                if *owner.name == self.node {
                    known.own.insert(key, counts.unwrap_or_default());
                } else if let Some(counts) = counts {
                    known.others.entry(key).or_default().push(counts);
                } else {
                    refusals.push(Failure {
                        object: RecordName {
                            owner: owner.name.clone(),
                            key: (*key).to_owned(),
                        },
                        cause: "invalid record of backend loads".to_owned(),
                    });
                }
            }
        }
        known
    }

    /// Publishes changed records as far as allowed; returns them by key.
    fn tell<'a>(
        &mut self,
        services: &'a Services,
        known: &Known<'_>,
        carried: &Counts,
        changes: &mut Vec<(String, Option<Body>)>,
    ) -> BTreeMap<&'a str, Counts> {
        let mut changed = BTreeMap::new();
        let last = self.last.clone();
        let next = services.range::<_, str>((Excluded(&*last), Unbounded));
        let first = services.range::<_, str>((Unbounded, Included(&*last)));
        for (key, groups) in next.chain(first) {
            let backends = groups.iter().flatten();
            let now = backends.map(|backend| (*backend, of(carried, *backend)));
            let now: Counts = now.filter(|(_, flows)| *flows > 0).collect();
            if !is_fresh(known.own.get(&**key).unwrap_or(&Counts::new()), &now) {
                continue;
            }
            let body = encode(&now);
            if body.len() > LONGEST {
                continue;
            }
            let Some(credit) = self.credit.checked_sub(key.len() + body.len()) else {
                break;
            };
            self.credit = credit;
            self.last.clone_from(key);
            changes.push((key.clone(), Some(body)));
            changed.insert(&**key, now);
        }
        changed
    }
}

fn groups(service: &Service) -> impl Iterator<Item = Group> {
    let frontends = service.frontends.iter();
    frontends
        // With `host`, a node picks among its own backends, for which no other node picks.
        .filter(|it| it.balancing.algorithm.is_live() && it.scope.mode == PublishMode::Ingress)
        .map(|frontend| frontend.backends.iter().map(|id| id.get()).collect())
}

/// The flows of other nodes to backends that are compared with each other, from their published flows (`heard`), those
/// that this node had published before and after this round, and its present ones.
///
/// Nodes with as many flows as this one will make the same changes: they see the same. What it had published when they
/// did is between its last two records, on average in the middle.
fn guess(
    group: &Group,
    heard: &[Counts],
    told: [&Counts; 2],
    carried: &Counts,
) -> Vec<(u32, Others)> {
    let total = |counts: &Counts| -> u64 {
        let flows = group.iter().map(|backend| u64::from(of(counts, *backend)));
        flows.sum()
    };
    let totals: Vec<u64> = heard.iter().map(total).filter(|flows| *flows > 0).collect();
    let times_own = totals.iter().sum::<u64>().div_ceil(total(carried).max(1));
    let alike = times_own.min(totals.len() as u64);
    let others = group.iter().map(|backend| {
        let flows = |counts: &Counts| i64::from(of(counts, *backend));
        let then = told.into_iter().map(flows).sum::<i64>() * alike.cast_signed() / 2;
        let flows = heard.iter().map(flows).sum::<i64>() - then;
        (*backend, Others { flows, alike })
    });
    others.filter(|(_, it)| *it != Others::default()).collect()
}
