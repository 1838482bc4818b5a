//! Settings of gossip.

use std::net::SocketAddr;
use std::time::Duration;

use memberlist::Options;
use model::NodeName;

use crate::discovery::{Discovery, Seed};
use crate::keys::KeyRing;
use crate::snapshot::Change;

/// Settings of a member.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Its name, unique in the cluster.
    pub node: NodeName,
    /// The cluster's name, at most 128 bytes: nodes of other clusters are refused.
    pub cluster: String,
    /// Version of the records' content: nodes with another version are refused.
    pub payload_version: u16,
    /// Port of the data path, the same on all nodes.
    pub data_path_port: u16,
    /// Up to 256 bytes that the other members see as [`Member::note`](crate::Member::note).
    pub note: Vec<u8>,
    /// Records from before a restart, which are valid until they are changed.
    pub records: Vec<Change>,
    /// UDP and TCP address on which the node listens.
    pub bind: SocketAddr,
    /// Address for the other members.
    pub advertise: SocketAddr,
    /// Source of seeds.
    pub seeds: Discovery,
    /// Members before a restart, which are seeds, too.
    pub former_members: Vec<Seed>,
    /// Gossip keys.
    pub keys: KeyRing,
    /// Settings of memberlist.
    pub tuning: Tuning,
}

impl Settings {
    /// Settings of a node that listens at its advertised address, with netd's defaults.
    #[must_use]
    pub fn new(node: NodeName, cluster: String, address: SocketAddr, keys: KeyRing) -> Self {
        // Registered for VXLAN (RFC 7348, 5).
        const DATA_PATH_PORT: u16 = 4789;
        Self {
            node,
            cluster,
            payload_version: gossip::RECORD_VERSION,
            data_path_port: DATA_PATH_PORT,
            note: Vec::new(),
            records: Vec::new(),
            bind: address,
            advertise: address,
            seeds: Discovery::Static(Vec::new()),
            former_members: Vec::new(),
            keys,
            tuning: Tuning::default(),
        }
    }
}

/// Settings of memberlist. The defaults suit 2 to 5,000 nodes in one data centre.
///
/// Failures are found by [`gossip::detector`]. memberlist's slow probes of random members find what a ring would miss,
/// such as two groups of members with different lists, and measure round trips.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// Time between two of memberlist's probes; each goes to another member. A member that does not answer in that time
    /// has `2 × probe_interval × max(1, log10(members))` to refute the suspicion.
    pub probe_interval: Duration,
    /// Delay after which other members are asked to probe, too, and time for which they wait: above the longest usual
    /// round trip.
    pub probe_timeout: Duration,
    /// Number of indirect probes.
    pub indirect_probes: usize,
    /// Interval between rounds of updates about members, while there are any.
    pub gossip_interval: Duration,
    /// Number of members that get the updates in each round.
    pub gossip_fan_out: usize,
    /// Timeout for a connection, and for an answer.
    pub exchange_timeout: Duration,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            probe_interval: Duration::from_secs(10),
            probe_timeout: Duration::from_millis(100),
            indirect_probes: 3,
            gossip_interval: Duration::from_millis(100),
            gossip_fan_out: 4,
            exchange_timeout: Duration::from_secs(2),
        }
    }
}

impl Tuning {
    pub(crate) fn options(&self) -> Options {
        // After it has removed dead nodes, memberlist leaves its list unsorted, and later indexes it out of bounds. So
        // it keeps them.
        const KEEP_THE_DEAD: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
        // A member that misses all copies of an update finds out by comparing lists.
        const REPETITIONS: usize = 4;
        // The lowest factor that memberlist handles. With it, a suspicion needs no confirmation by other members.
        const SUSPICION: usize = 2;
        Options::lan()
            .with_retransmit_mult(REPETITIONS)
            .with_probe_interval(self.probe_interval)
            .with_probe_timeout(self.probe_timeout)
            .with_indirect_checks(self.indirect_probes)
            .with_suspicion_mult(SUSPICION)
            // `broadcasts.rs` sends the updates.
            .with_gossip_interval(Duration::ZERO)
            .with_timeout(self.exchange_timeout)
            .with_gossip_to_the_dead_time(KEEP_THE_DEAD)
            // A dead node may return at another address at once: its death is confirmed.
            .with_dead_node_reclaim_time(Duration::from_nanos(1))
            // They wait for `timeout` before a silent member is suspected, which costs seconds.
            .with_disable_reliable_pings(true)
    }
}
