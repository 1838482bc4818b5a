//! The traffic map.

use serde::{Deserialize, Serialize};

pub use model::traffic::{OTHER, OUTSIDE};

/// The TCP connections from one service to a port of another one, open ones included.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TrafficRow {
    /// A service, `container:NAME`, [`OUTSIDE`] or [`OTHER`].
    pub client: String,
    /// A service, `container:NAME`, an address outside, or [`OTHER`].
    pub server: String,
    /// The server's port.
    pub port: u16,
    /// Connections that were established.
    pub connections: u64,
    /// Those of them that are open.
    pub open: u64,
    /// Attempts that were refused, had no answer, or were given up.
    pub failures: u64,
    /// Bytes from the client to the server.
    pub sent_bytes: u64,
    /// Bytes from the server to the client.
    pub received_bytes: u64,
    /// Segments that the client has sent again; behind a published port, the server.
    pub retransmissions: u64,
    /// Mean of the connections' round-trip times, in microseconds; 0 without connections.
    pub round_trip_us: u64,
}

impl TrafficRow {
    /// Adds the connections of another row.
    pub fn add(&mut self, other: &Self) {
        let weighted = |it: &Self| u128::from(it.round_trip_us) * u128::from(it.connections);
        let both = weighted(self) + weighted(other);
        self.connections += other.connections;
        let mean = both.checked_div(self.connections.into()).unwrap_or(0);
        self.round_trip_us = u64::try_from(mean).unwrap_or(u64::MAX);
        self.open += other.open;
        self.failures += other.failures;
        self.sent_bytes += other.sent_bytes;
        self.received_bytes += other.received_bytes;
        self.retransmissions += other.retransmissions;
    }
}

/// The traffic of all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TrafficMap {
    /// The sums, ordered by client, server and port.
    pub rows: Vec<TrafficRow>,
    /// A sentence for each node that has not answered.
    pub warnings: Vec<String>,
}
