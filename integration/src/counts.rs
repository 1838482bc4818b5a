//! Counts the work of the eBPF programs for each kind of packet. The counts are exact, and the same on every machine.
//!
//! An interpreter runs the compiled programs on a copy of the maps of two real data planes. The kernel runs each packet,
//! too, and has to return the same verdict and frame.

mod calls;
mod cluster;
mod frame;
mod machine;
mod maps;

use std::collections::BTreeMap;
use std::iter::Sum;
use std::net::SocketAddrV4;

use abi::tcp::{ACK, FIN, SYN};
use anyhow::{Result, ensure};
use serde::Deserialize;

use self::cluster::{Cluster, Host};

/// The work of one or more program runs.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
pub struct Counts {
    /// Executed instructions, as the compiler has written them.
    pub instructions: u64,
    /// Look-ups in hash maps and tries.
    pub lookups: u64,
    /// Look-ups in arrays.
    pub reads: u64,
    /// Calls of other helpers, except those that the kernel inlines.
    pub calls: u64,
    /// Entries that are added to a map, replaced or removed.
    pub writes: u64,
}

impl Counts {
    /// Each count with the name of its field.
    #[must_use]
    pub const fn named(self) -> [(&'static str, u64); 5] {
        [
            ("instructions", self.instructions),
            ("lookups", self.lookups),
            ("reads", self.reads),
            ("calls", self.calls),
            ("writes", self.writes),
        ]
    }
}

impl Sum for Counts {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, next| Self {
            instructions: sum.instructions + next.instructions,
            lookups: sum.lookups + next.lookups,
            reads: sum.reads + next.reads,
            calls: sum.calls + next.calls,
            writes: sum.writes + next.writes,
        })
    }
}

/// The counts by `PATH-PACKET-NODE`, `PATH-connection` and `socket-connect`.
///
/// | part | values |
/// |---|---|
/// | `PATH` | `socket`: a VIP, translated at connect; `packet`: a VIP, translated per packet; `mesh`, `local`: a published port, with its task on another or the same node |
/// | `PACKET` | `syn`; `request` and `reply` of an established connection |
/// | `NODE` | `sender`: the first node that the packet passes; `receiver`: the second |
#[derive(Clone, Debug)]
pub struct Table(pub BTreeMap<String, Counts>);

impl Table {
    /// The sum of the rows whose names start with `prefix`.
    #[must_use]
    pub fn sum(&self, prefix: &str) -> Counts {
        let rows = self.0.iter().filter(|(name, _)| name.starts_with(prefix));
        rows.map(|(_, counts)| *counts).sum()
    }
}

/// The packets of a connection: whether the client sends it, its TCP flags, and its name if it has rows of its own.
const CONNECTION: [(bool, u8, Option<&str>); 8] = [
    (true, SYN, Some("syn")),
    (false, SYN | ACK, None),
    (true, ACK, None),
    (true, ACK, Some("request")),
    (false, ACK, Some("reply")),
    (true, FIN | ACK, None),
    (false, FIN | ACK, None),
    (true, ACK, None),
];

/// The client ports of two connections. The first one only fills the programs' caches.
const PORTS: [u16; 2] = [40_000, 40_001];

/// Counts the work of the object at [`crate::testrun::object`].
///
/// # Errors
/// When the data planes cannot be set up, a packet is lost, or the interpreter and the kernel disagree.
pub fn measure() -> Result<Table> {
    let mut cluster = Cluster::new()?;
    let (backend, connect) = cluster.connect(cluster::SOCKET_VIP)?;
    ensure!(
        backend != cluster::SOCKET_VIP,
        "connect(2) is not translated"
    );
    let mut table = Table(BTreeMap::from([("socket-connect".to_owned(), connect)]));
    // The default path comes last: the flows of the others must not slow it down.
    for (path, client, server) in [
        ("local", cluster::OUTSIDER, cluster::LOCAL_PORT),
        ("mesh", cluster::OUTSIDER, cluster::MESH_PORT),
        ("packet", cluster::PACKET_CLIENT, cluster::PACKET_VIP),
        ("socket", cluster::SOCKET_CLIENT, backend),
    ] {
        for port in PORTS {
            let rows = connection(&mut cluster, (client, port), server)?;
            let named = rows.into_iter();
            table
                .0
                .extend(named.map(|(name, counts)| (format!("{path}-{name}"), counts)));
        }
    }
    Ok(table)
}

fn connection(
    cluster: &mut Cluster,
    (client, port): (Host, u16),
    server: SocketAddrV4,
) -> Result<Vec<(String, Counts)>> {
    let dialled = (SocketAddrV4::new(client.address, port), server);
    let (mut backend, mut accepted) = (client, dialled);
    let (mut rows, mut all) = (Vec::new(), Vec::new());
    for (is_request, flags, name) in CONNECTION {
        let (host, ends) = if is_request {
            (client, dialled)
        } else {
            (backend, (accepted.1, accepted.0))
        };
        let arrival = cluster.send(host, frame::tcp(ends, flags))?;
        let ends = frame::ends(&arrival.frame);
        if is_request {
            accepted = ends;
            backend = Host::task(arrival.node, *ends.1.ip());
        } else {
            ensure!(ends == (dialled.1, dialled.0), "a reply has {ends:?}");
        }
        for (node, counts) in ["sender", "receiver"].into_iter().zip(arrival.counts) {
            rows.extend(name.map(|name| (format!("{name}-{node}"), counts)));
            all.push(counts);
        }
    }
    rows.push(("connection".to_owned(), all.into_iter().sum()));
    Ok(rows)
}
