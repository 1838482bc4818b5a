//! The TCP connections of this node's tasks: closed ones from the kernel's sums, open ones from their sockets.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub use abi::TrafficCount;
use abi::TrafficKey;

use crate::kernel::bpf::{Maps, TableError};
use crate::kernel::netns::Netns;
use crate::kernel::sock_diag;

/// Time without a change after which an entry leaves the kernel, and a namespace that is gone is forgotten.
const IDLE: Duration = Duration::from_secs(60);

/// Connections between a task and one port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Traffic {
    /// The task; `None` if it is unknown, or the kernel's map was full.
    pub namespace: Option<PathBuf>,
    /// The server to which it has connected; `None` if it is the server, of a published port.
    pub server: Option<IpAddr>,
    /// The server's port.
    pub port: u16,
    /// The sums.
    pub count: TrafficCount,
}

/// Turns the kernel's growing sums into increments. Resetting them would lose what programs add meanwhile.
#[derive(Debug, Default)]
pub(crate) struct TrafficReader {
    /// Tasks by the cookies of their namespaces, with the time since which they are gone.
    tasks: BTreeMap<u64, (PathBuf, Option<Instant>)>,
    /// The sums at the last reading, with the time of their last change.
    read: BTreeMap<TrafficKey, (TrafficCount, Instant)>,
}

impl TrafficReader {
    /// Takes the cookies of all present tasks.
    pub(crate) fn note(&mut self, cookies: &BTreeMap<PathBuf, u64>) {
        let now = Instant::now();
        self.tasks
            .retain(|_, (_, gone)| now - *gone.get_or_insert(now) < IDLE);
        let present = cookies.iter().map(|(path, it)| (*it, (path.clone(), None)));
        self.tasks.extend(present);
    }

    /// The increments since the last call. Removes the entries that have been idle for long.
    pub(crate) fn read(&mut self, maps: &Maps) -> Result<Vec<Traffic>, TableError> {
        let (map, now) = (&maps.traffic, Instant::now());
        let (mut closed, mut idle) = (Vec::new(), Vec::new());
        for (key, sums) in map.entries()? {
            let last = self.read.entry(key);
            let (last, changed) = last.or_insert((TrafficCount::default(), now));
            if sums != *last {
                closed.push(Traffic {
                    namespace: self.tasks.get(&key.netns).map(|it| it.0.clone()),
                    server: (!key.server.is_unspecified()).then(|| key.server.into()),
                    port: key.port,
                    count: sums.zip(last, u64::saturating_sub),
                });
                (*last, *changed) = (sums, now);
            } else if now - *changed > IDLE && key != TrafficKey::default() {
                idle.push(key);
            }
        }
        map.remove_all(&idle)?;
        for key in &idle {
            self.read.remove(key);
        }
        let overflow = TrafficKey::default();
        if !self.read.contains_key(&overflow) {
            map.put(&overflow, &TrafficCount::default())?;
        }
        Ok(closed)
    }
}

/// The open connections of a task that count when they close. `ingress` are its addresses in the ingress network.
///
/// # Errors
/// When the kernel does not list the sockets. A namespace that is gone has none.
pub fn open_connections(namespace: &Path, ingress: &[IpAddr]) -> io::Result<Vec<Traffic>> {
    let open = connections(namespace)?
        .into_iter()
        .filter_map(|(socket, mut count)| {
            let (server, port) = if ingress.contains(&socket.local.ip()) {
                (count.sent, count.received) = (count.received, count.sent);
                (None, socket.local.port())
            } else if socket.is_accepted || socket.remote.ip().is_loopback() {
                return None;
            } else {
                (Some(socket.remote.ip()), socket.remote.port())
            };
            Some(Traffic {
                namespace: Some(namespace.to_owned()),
                server,
                port,
                count,
            })
        });
    Ok(open.collect())
}

/// Whether a task has a TCP connection with an address in one of the subnets.
///
/// # Errors
/// As for [`open_connections`].
pub fn has_peer_in(namespace: &Path, subnets: &[ipnetwork::IpNetwork]) -> io::Result<bool> {
    let mut peers = connections(namespace)?
        .into_iter()
        .map(|(socket, _)| socket.remote.ip());
    Ok(peers.any(|peer| {
        subnets
            .iter()
            .any(|subnet| subnet.contains(peer.to_canonical()))
    }))
}

fn connections(namespace: &Path) -> io::Result<Vec<(sock_diag::Established, TrafficCount)>> {
    match Netns::open(namespace).and_then(|netns| netns.run(sock_diag::connections)) {
        Ok(sockets) => sockets,
        Err(error) if error.is_missing() => Ok(Vec::new()),
        Err(error) => Err(io::Error::other(error)),
    }
}
