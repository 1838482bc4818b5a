//! Probes the paths to other nodes for routing without encapsulation, and keeps its maps.
//!
//! All of it is soft state, outside of the planner: when this task stops, the leases end and packets go by VXLAN.

mod frame;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use abi::{Lease, LeaseKey, Neighbour, PathProbe, Subnet, SubnetKey};
use ipnetwork::IpNetwork;
use rustix::net::{SendFlags, send};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::kernel::bpf::{RoutingMaps, TableError, now_ns};
use crate::kernel::neighbours;
use crate::kernel::netlink::Netlink;
use crate::lower::routing::Routing;

/// Time between two rounds. A lease outlasts one lost probe.
const INTERVAL: Duration = Duration::from_millis(500);
/// Probes without a pause: a socket has room for about 13 jumbo frames.
const BURST: usize = 8;
/// Time for which a path is probed after its last packet.
const IDLE_NS: u64 = 10_000_000_000;
/// Least number of rounds between two surveys, which probe the nodes without traffic, for the status. In a larger cluster
/// it is the number of nodes, so that the idle cost stays the same.
const SURVEY: usize = 20;
/// Time for which packets of a subnet are taken after the last answer.
const DRAIN: Duration = Duration::from_nanos(2 * Lease::DURATION_NS);

/// Why packets to a node are encapsulated although routing is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotRouted {
    /// It is no candidate.
    #[error("a router, the VXLAN device or a bridge with br_netfilter is on the way")]
    OtherSegment,
    /// No network qualifies.
    #[error("there is no unencrypted network with a subnet of its own")]
    NoSubnet,
    /// It has not been probed yet.
    #[error("no probe has been sent to it yet")]
    Untried,
    /// The last probes for at least one subnet were lost or refused.
    #[error("probes with the addresses of tasks get no answer")]
    NoAnswer,
}

/// The result for each other node, by underlay address; empty without the setting.
pub type Paths = BTreeMap<IpAddr, Result<(), NotRouted>>;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Input {
    pub(crate) address: IpAddr,
    pub(crate) routing: Routing,
    /// The nodes on a segment by number, each with the index of its uplink.
    pub(crate) neighbours: BTreeMap<u32, (IpAddr, u32)>,
}

/// Handle of the task, which ends with it.
#[derive(Debug)]
pub(crate) struct Router {
    input: watch::Sender<Option<Arc<Input>>>,
    pub(crate) paths: watch::Receiver<Paths>,
}

impl Router {
    /// The maps stay as they are until the first input.
    pub(crate) fn start(maps: Arc<RoutingMaps>, netlink: Netlink) -> Self {
        let ((input, inputs), (results, paths)) =
            (watch::channel(None), watch::channel(Paths::new()));
        let prober = Prober {
            maps,
            netlink,
            sockets: BTreeMap::new(),
            draining: BTreeMap::new(),
            probed: BTreeMap::new(),
            answered: BTreeMap::new(),
            since_survey: 0,
        };
        tokio::spawn(prober.run(inputs, results));
        Self { input, paths }
    }

    pub(crate) fn update(&self, next: Input) {
        if self.input.borrow().as_deref() != Some(&next) {
            self.input.send_replace(Some(Arc::new(next)));
        }
    }
}

struct Prober {
    maps: Arc<RoutingMaps>,
    netlink: Netlink,
    /// By uplink. Closing a packet socket waits for an RCU grace period.
    sockets: BTreeMap<u32, OwnedFd>,
    /// Subnets with the times of their removal.
    draining: BTreeMap<SubnetKey, Instant>,
    /// The probes of the last round, with their times.
    probed: BTreeMap<LeaseKey, u64>,
    /// By node number: whether all of its last probes had a lease afterwards.
    answered: BTreeMap<u32, bool>,
    /// Rounds since the last survey.
    since_survey: usize,
}

type Failure = Box<dyn Error + Send + Sync>;

impl Prober {
    async fn run(
        mut self,
        mut inputs: watch::Receiver<Option<Arc<Input>>>,
        paths: watch::Sender<Paths>,
    ) {
        let (mut written, mut has_failed) = (None, false);
        while inputs.has_changed().is_ok() {
            let input = inputs.borrow_and_update().clone();
            if let Some(input) = input {
                let result = self.round(&input, written.as_ref() != Some(&input)).await;
                if let (Err(error), false) = (&result, has_failed) {
                    tracing::warn!(
                        error = model::chain(&**error),
                        "cannot probe for routing without encapsulation"
                    );
                }
                has_failed = result.is_err();
                written = (!has_failed && self.draining.is_empty()).then(|| input.clone());
                if !matches!(result, Ok(false)) {
                    paths.send_replace(self.paths(&input));
                }
                if written.is_none() || !input.routing.subnets.is_empty() {
                    sleep(INTERVAL).await;
                    continue;
                }
            }
            // The loop's condition sees the end.
            let _ = inputs.changed().await;
        }
    }

    /// Returns whether there was anything to do.
    async fn round(&mut self, input: &Input, is_new: bool) -> Result<bool, Failure> {
        if is_new {
            self.write_subnets(&input.routing)?;
        }
        if input.routing.subnets.is_empty() {
            self.probed.clear();
            self.answered.clear();
            return Ok(true);
        }
        if is_new {
            self.remove_neighbours(input)?;
        }
        let (is_survey, leases) = (self.is_survey_due(input), self.maps.leases.entries()?);
        if !is_new && !is_survey && leases.is_empty() {
            return Ok(false);
        }
        let neighbours = self.resolve(input).await?;
        let mut leases = self.note_answers(leases.into_iter().collect())?;
        self.add_leases(input, &neighbours, is_survey, &mut leases);
        self.probe(input, &neighbours, leases).await.map(|()| true)
    }

    /// Counts a round.
    fn is_survey_due(&mut self, input: &Input) -> bool {
        let (rounds, nodes) = (self.since_survey + 1, input.neighbours.len());
        let period = SURVEY.max(nodes);
        // A failure is often that of a node which has the setting a moment later.
        let has_failure = || self.answered.values().filter(|it| **it).count() < nodes;
        let is_due = rounds >= period || rounds == period / 5 && has_failure();
        self.since_survey = if is_due { 0 } else { rounds };
        is_due
    }

    /// A subnet waits until those that overlap it have drained: their packets would be taken for its own.
    fn write_subnets(&mut self, routing: &Routing) -> Result<(), TableError> {
        let (table, now) = (&self.maps.subnets, Instant::now());
        let wanted = routing.subnets.iter().map(|(it, (net, _))| {
            (
                subnet_key(*it),
                Subnet {
                    net: *net,
                    is_draining: 0,
                },
            )
        });
        let mut wanted = BTreeMap::from_iter(wanted);
        let earlier = std::mem::take(&mut self.draining);
        for (key, subnet) in table.entries()? {
            if wanted.get(&key).is_some_and(|it| it.net == subnet.net) {
                continue;
            }
            let end = earlier.get(&key).copied().unwrap_or(now + DRAIN);
            if end <= now {
                table.remove(&key)?;
            } else {
                table.put(
                    &key,
                    &Subnet {
                        is_draining: 1,
                        ..subnet
                    },
                )?;
                wanted.retain(|it, _| !overlap(it, &key));
                self.draining.insert(key, end);
            }
        }
        let ifindex = u32::from(!wanted.is_empty() || !self.draining.is_empty());
        table.put_all(&Vec::from_iter(wanted))?;
        self.maps.neighbours.put(
            &0,
            &Neighbour {
                ifindex,
                ..Neighbour::default()
            },
        )
    }

    fn remove_neighbours(&mut self, input: &Input) -> Result<(), TableError> {
        for (number, it) in self.maps.neighbours.entries()? {
            if number != 0
                && it.ifindex != 0
                && input.neighbours.get(&number) != Some(&(it.address.into(), it.ifindex))
            {
                self.maps.neighbours.put(&number, &Neighbour::default())?;
                self.answered.remove(&number);
            }
        }
        Ok(())
    }

    /// Takes Ethernet addresses from the host's neighbour table. One that the host has forgotten stays: if it is wrong,
    /// probes fail, and VXLAN has it resolved again.
    async fn resolve(&mut self, input: &Input) -> Result<BTreeMap<u32, Neighbour>, Failure> {
        let uplinks = BTreeSet::from_iter(input.neighbours.values().map(|it| it.1));
        self.sockets.retain(|it, _| uplinks.contains(it));
        let mut resolved = BTreeMap::new();
        for index in uplinks {
            if let Some((link, _)) = self.netlink.link(index).await? {
                let found = self.netlink.resolved_neighbours(index).await?;
                resolved.extend(
                    found
                        .iter()
                        .map(|it| ((it.address, index), [it.mac, link.mac])),
                );
            }
        }
        let mut all = BTreeMap::new();
        for (number, &(address, ifindex)) in &input.neighbours {
            let mut neighbour = self.maps.neighbours.get(number)?.unwrap_or_default();
            if let Some(&ethernet) = resolved.get(&(address, ifindex))
                && ethernet != neighbour.ethernet
            {
                neighbour = Neighbour {
                    refused_until_ns: 0,
                    address: address.into(),
                    ethernet,
                    ifindex,
                };
                self.maps.neighbours.put(number, &neighbour)?;
            }
            all.extend((neighbour.ifindex != 0).then_some((*number, neighbour)));
        }
        Ok(all)
    }

    /// Notes the answers to the last round; returns the leases that are still in use.
    fn note_answers(
        &mut self,
        mut leases: BTreeMap<LeaseKey, Lease>,
    ) -> Result<BTreeSet<LeaseKey>, TableError> {
        let (mut answered, now) = (BTreeMap::new(), now_ns());
        for (key, sent) in std::mem::take(&mut self.probed) {
            *answered.entry(key.node).or_insert(true) &=
                leases.get(&key).is_some_and(|it| it.until_ns > sent);
        }
        self.answered.extend(answered);
        let idle = leases.extract_if(.., |_, it| it.used_ns + IDLE_NS < now);
        self.maps
            .leases
            .remove_all(&Vec::from_iter(idle.map(|it| it.0)))?;
        Ok(leases.into_keys().collect())
    }

    /// Adds a lease for one round to each new node, and in a survey to all.
    fn add_leases(
        &self,
        input: &Input,
        neighbours: &BTreeMap<u32, Neighbour>,
        is_survey: bool,
        leases: &mut BTreeSet<LeaseKey>,
    ) {
        let Some((subnet, &(net, _))) = input.routing.subnets.first_key_value() else {
            return;
        };
        for &node in neighbours
            .keys()
            .filter(|it| is_survey || !self.answered.contains_key(it))
        {
            let key = LeaseKey {
                node,
                net,
                is_v6: subnet.is_ipv6().into(),
            };
            if !leases.contains(&key) && self.maps.leases.put(&key, &Lease::default()).is_ok() {
                leases.insert(key);
            }
        }
    }

    async fn probe(
        &mut self,
        input: &Input,
        neighbours: &BTreeMap<u32, Neighbour>,
        leases: BTreeSet<LeaseKey>,
    ) -> Result<(), Failure> {
        let (subnets, now) = (input.routing.subnets.iter(), now_ns());
        let ends = BTreeMap::from_iter(subnets.map(|(it, (net, gateway))| {
            ((*net, u32::from(it.is_ipv6())), [*gateway, it.broadcast()])
        }));
        for key in leases {
            let (Some(to), Some(ends)) =
                (neighbours.get(&key.node), ends.get(&(key.net, key.is_v6)))
            else {
                continue;
            };
            let probe = PathProbe {
                from: input.address.into(),
                to: to.address,
                net_be: key.net.0.to_be(),
            };
            let frame = frame::probe(to.ethernet, *ends, &probe, input.routing.mtu.try_into()?);
            let socket = match self.sockets.entry(to.ifindex) {
                Entry::Occupied(it) => it.into_mut(),
                Entry::Vacant(it) => it.insert(neighbours::open(to.ifindex, 0)?),
            };
            // One that cannot be sent is one without an answer.
            let _ = send(socket, &frame, SendFlags::DONTWAIT);
            self.probed.insert(key, now);
            if self.probed.len().is_multiple_of(BURST) {
                sleep(Duration::from_millis(1)).await;
            }
        }
        Ok(())
    }

    fn paths(&self, input: &Input) -> Paths {
        let others = input
            .routing
            .nodes
            .keys()
            .map(|it| (*it, Err(NotRouted::OtherSegment)));
        let near = input.neighbours.iter().map(|(number, (address, _))| {
            let path = match self.answered.get(number) {
                _ if input.routing.subnets.is_empty() => Err(NotRouted::NoSubnet),
                Some(true) => Ok(()),
                Some(false) => Err(NotRouted::NoAnswer),
                None => Err(NotRouted::Untried),
            };
            (*address, path)
        });
        others.chain(near).collect()
    }
}

pub(crate) fn subnet_key(subnet: IpNetwork) -> SubnetKey {
    SubnetKey {
        bits: u32::from(subnet.prefix()) + if subnet.is_ipv4() { 96 } else { 0 },
        address: subnet.network().into(),
    }
}

fn overlap(one: &SubnetKey, other: &SubnetKey) -> bool {
    let [a, b] = [one, other].map(|it| u128::from_be_bytes(it.address.octets()));
    (a ^ b).leading_zeros() >= one.bits.min(other.bits)
}
