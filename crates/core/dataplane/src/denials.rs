//! Reads what the network policy has seen: traffic without a rule, and the use of rules.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use abi::{DenialCount, DenialKey, Identity, NetId, RuleKey, protocol};

use crate::desired::Desired;
use crate::kernel::bpf::now_ns;
use crate::kernel::netns::Netns;
use crate::kernel::sock_diag::{self, Established};
use crate::policy::{Connection, Enforcement, Judgement, Peer, prefix_identity};
use crate::read::{ReadError, failure};
use crate::reader::Reader;

/// The addresses of a task that have a policy, each with its network.
pub(crate) type Guarded = BTreeMap<IpAddr, NetId>;

/// Traffic that no rule of the network policy allows, summed up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The network; [`NetId::GATEWAY`] for the outside.
    pub net: NetId,
    /// The sender.
    pub client: Identity,
    /// The receiver, unless it is outside.
    pub server: Identity,
    /// The receiver's address, if it is outside.
    pub outside: Option<IpAddr>,
    /// IP protocol number; that of ICMP also for ICMPv6.
    pub protocol: u8,
    /// The receiver's port; 0 without ports.
    pub port: u16,
    /// Whether the traffic has passed.
    pub is_audit: bool,
    /// SYNs of TCP, or packets of another protocol.
    pub count: u64,
    /// Time of the first.
    pub first: SystemTime,
    /// Time of the last.
    pub last: SystemTime,
}

impl Denial {
    /// The task whose policy lacks the rule.
    #[must_use]
    pub fn owner(&self) -> Identity {
        if self.server == Identity::ANY {
            self.client
        } else {
            self.server
        }
    }
}

/// The kernel's records since [`Reader::clear_denials`].
#[derive(Debug, Default)]
pub struct DenialReading {
    /// The traffic.
    pub denials: Vec<Denial>,
    /// The tasks that have had more peers than the kernel records.
    pub overflowed: BTreeSet<Identity>,
    /// Whether records of any task may be lost: the map is new, as after a reboot, or has been full.
    pub has_loss: bool,
    keys: Vec<DenialKey>,
}

impl Reader {
    /// The traffic that the policies of this node's tasks have refused or audited.
    ///
    /// # Errors
    /// When a map cannot be read.
    pub fn denials(&self) -> Result<DenialReading, ReadError> {
        let (mut reading, time) = (
            DenialReading {
                has_loss: true,
                ..DenialReading::default()
            },
            wall_clock(),
        );
        let Some(map) = self.maps.denials.get() else {
            return Ok(reading);
        };
        let entries = map.entries().map_err(failure)?;
        // Other CPUs may have reserved half of an LRU map.
        let is_full = entries.len() >= map.capacity() as usize / 2;
        for (key, counter) in entries {
            if key == DenialKey::default() {
                reading.has_loss = is_full;
                continue;
            }
            reading.keys.push(key);
            if key.net == DenialKey::QUOTA_NET {
                reading
                    .overflowed
                    .extend((counter.count > DenialKey::QUOTA).then_some(key.client));
                continue;
            }
            reading.denials.push(Denial {
                net: key.net,
                client: key.client,
                server: key.server,
                outside: (key.net == NetId::GATEWAY).then(|| key.address.into()),
                protocol: key.protocol,
                port: key.port,
                is_audit: key.is_audit != 0,
                count: counter.count,
                first: time(counter.first_ns),
                last: time(counter.last_ns),
            });
        }
        Ok(reading)
    }

    /// Removes the entries of a reading that has been saved, and marks the map so that its loss shows. Packets of those
    /// entries since the reading are not counted.
    ///
    /// # Errors
    /// When the map cannot be written.
    pub fn clear_denials(&self, reading: &DenialReading) -> Result<(), ReadError> {
        let Some(map) = self.maps.denials.get() else {
            return Ok(());
        };
        map.remove_all(&reading.keys).map_err(failure)?;
        Ok(map
            .put(&DenialKey::default(), &DenialCount::default())
            .map_err(failure)?)
    }

    /// Whether the kernel audits the task in a namespace.
    #[must_use]
    pub fn audits(&self, namespace: &Path) -> bool {
        let is_audit = |it| it == Some(&Enforcement::Audit);
        let mut attachments = self.desired.iter().flat_map(|it| &it.attachments);
        is_audit(self.policy.gateways.get(namespace))
            || attachments.any(|(name, it)| {
                it.namespace == namespace && is_audit(self.policy.attachments.get(name))
            })
    }

    /// The open TCP connections of an audited task that no rule allows, with a count of 0. The programs see only new ones.
    ///
    /// # Errors
    /// When the kernel does not list the sockets, or the last pass has failed.
    pub fn open_denials(&self, namespace: &Path) -> io::Result<Vec<Denial>> {
        let desired = self
            .desired
            .as_ref()
            .ok_or_else(|| io::Error::other("the node has not applied its state"))?;
        let sockets = match Netns::open(namespace).and_then(|it| it.run(sock_diag::connections)) {
            Ok(sockets) => sockets?,
            Err(error) if error.is_missing() => Vec::new(),
            Err(error) => return Err(io::Error::other(error)),
        };
        let own = desired.attachments.iter().filter(|(name, it)| {
            it.namespace == namespace && desired.policy.attachments.contains_key(*name)
        });
        let mut guarded = Guarded::from_iter(
            own.flat_map(|(_, it)| it.addresses.iter().map(|address| (address.ip(), it.net))),
        );
        if let Some(gateway) = desired.gateways.get(namespace) {
            guarded.extend(gateway.addresses.iter().map(|it| (*it, NetId::GATEWAY)));
            guarded.extend(
                gateway
                    .ingress
                    .iter()
                    .map(|it| (*it, desired.ingress.unwrap_or_default())),
            );
        }
        let identity = |key| {
            desired
                .identities
                .get(&key)
                .map_or(Identity::ANY, |it: &Arc<str>| Identity::of(it))
        };
        let (open, now) = (
            sockets.iter().filter_map(|(it, _)| judged(&guarded, it)),
            SystemTime::now(),
        );
        let denials = open.filter(|it| lacks_rule(desired, it)).map(|it| {
            let outside = (it.net == NetId::GATEWAY).then(|| it.server.ip());
            Denial {
                net: it.net,
                client: identity((it.net, it.client)),
                server: outside
                    .map_or_else(|| identity((it.net, it.server.ip())), |_| Identity::ANY),
                outside,
                protocol: it.protocol,
                port: it.server.port(),
                is_audit: true,
                count: 0,
                first: now,
                last: now,
            }
        });
        Ok(denials.collect())
    }

    /// Returns a function for the time of the last SYN or datagram from the tasks with an identity to an address that has
    /// a rule of its own.
    ///
    /// # Errors
    /// When the map cannot be read.
    pub fn last_uses(
        &self,
    ) -> Result<impl Fn(&str, IpAddr) -> Option<SystemTime> + use<>, ReadError> {
        let mut entries = self.maps.rules.entries().map_err(failure)?;
        entries.retain(|(_, used)| *used != RuleKey::UNUSED);
        let (mut uses, time) = (BTreeMap::new(), wall_clock());
        for (key, used) in entries {
            let last = uses.entry((key.client, key.server)).or_insert(used);
            *last = used.max(*last);
        }
        Ok(move |task: &str, address: IpAddr| {
            let used = uses.get(&(Identity::of(task), prefix_identity(address.into())))?;
            Some(time(u64::from(*used) << RuleKey::TIME_SHIFT))
        })
    }
}

/// Converts times of the monotonic clock.
fn wall_clock() -> impl Fn(u64) -> SystemTime {
    let (now, wall) = (now_ns(), SystemTime::now());
    move |ns| {
        wall.checked_sub(Duration::from_nanos(now.saturating_sub(ns)))
            .unwrap_or(wall)
    }
}

/// Whether no rule allows an open connection. Clients of published ports have no identity, and need none.
pub(crate) fn lacks_rule(desired: &Desired, connection: &Connection) -> bool {
    // A task that stops has no published ports any more, and keeps the connections to them.
    let is_backend = || {
        let task = desired
            .identities
            .get(&(connection.net, connection.server.ip()));
        task.and_then(|it| desired.policy.rules.get(it))
            .is_some_and(|all| all.iter().any(|it| it.peer == Peer::Any(connection.net)))
    };
    match desired.policy.judge(&desired.identities, connection) {
        Judgement::Denied(..) => true,
        Judgement::Unknown => {
            Some(connection.net) == desired.ingress
                && desired.node_addresses.contains_key(&connection.client)
                && is_backend()
        }
        Judgement::Same(_) | Judgement::Allowed(..) => false,
    }
}

/// The connection of a socket, if it has the direction that the task's own policy judges.
pub(crate) fn judged(guarded: &Guarded, socket: &Established) -> Option<Connection> {
    let net = *guarded.get(&socket.local.ip())?;
    let (client, server) = match (net == NetId::GATEWAY, socket.is_accepted) {
        (false, true) => (socket.remote, socket.local),
        (true, false) => (socket.local, socket.remote),
        (false, false) | (true, true) => return None,
    };
    (client.ip() != server.ip()).then_some(Connection {
        net,
        protocol: protocol::TCP,
        client: client.ip(),
        server,
    })
}
