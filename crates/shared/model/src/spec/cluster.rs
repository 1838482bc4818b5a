//! What holds for the whole cluster.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use ipnetwork::{IpNetwork, Ipv4Network};
use serde::{Deserialize, Serialize};

use super::Labels;
use crate::subnet::{NetworkError, fault, overlap};
use crate::{Port, is_public};

/// Certificates have to outlive the time that it takes to renew them.
const LEAST_VALIDITY: Duration = Duration::from_secs(3600);
/// Longest prefix of an IPv4 subnet from the pools: eight addresses.
const LONGEST_PREFIX: u8 = 29;

/// The cluster as somebody wants it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSpec {
    /// Notes about it.
    pub labels: Labels,
    /// How many ended tasks of each slot are kept to be looked at, besides earlier failed ones; below 0 all.
    pub task_history: i64,
    /// A node is down after three such periods of silence.
    pub heartbeat: Duration,
    /// How long certificates of nodes are valid.
    pub certificate_validity: Duration,
    /// Whether managers need a key after a restart.
    pub autolock: bool,
    /// Where subnets come from; cannot change.
    pub pools: Vec<IpNetwork>,
    /// Length of the prefixes of IPv4 subnets from there; cannot change.
    pub subnet_length: u8,
    /// UDP port of VXLAN; cannot change.
    pub data_path_port: Port,
    /// Whether all networks are encrypted, that of published ports included.
    #[serde(default)]
    pub encrypted: bool,
    /// Settings that only Docker's clients have, in their JSON. Managers only keep them.
    #[serde(default)]
    pub docker: String,
    /// URL of the store in which managers register their addresses; empty if there is none.
    #[serde(default)]
    pub discovery: String,
    /// Whether nodes on one Ethernet segment send packets of tasks without encapsulation.
    #[serde(default)]
    pub routed: bool,
    /// Whether services are rebalanced when a node has become ready.
    #[serde(default)]
    pub rebalance: bool,
    /// Whether [`encrypted`](Self::encrypted) is set as soon as a node has a public address. `None` in a cluster from
    /// before format 10, until a command states it.
    #[serde(default)]
    pub auto_encryption: Option<bool>,
    /// Whether a client certificate without a role has no rights. Otherwise it has all, as before format 10.
    #[serde(default)]
    pub requires_certificate_roles: bool,
}

impl Default for ClusterSpec {
    fn default() -> Self {
        /// Private addresses (RFC 1918), then those between providers and customers (RFC 6598): many companies route
        /// all of the first pool.
        const POOLS: [(Ipv4Addr, u8); 4] = [
            (Ipv4Addr::new(10, 0, 0, 0), 8),
            (Ipv4Addr::new(172, 16, 0, 0), 12),
            (Ipv4Addr::new(192, 168, 0, 0), 16),
            (Ipv4Addr::new(100, 64, 0, 0), 10),
        ];
        let pools = POOLS.into_iter();
        let pools = pools.filter_map(|(address, length)| Ipv4Network::new(address, length).ok());
        Self {
            labels: Labels::new(),
            task_history: 5,
            heartbeat: Self::HEARTBEAT,
            certificate_validity: Duration::from_secs(90 * 24 * 3600),
            autolock: false,
            pools: pools.map(Into::into).collect(),
            subnet_length: 24,
            data_path_port: Port::try_from(4789).expect("it is from 1 to 65,535"),
            encrypted: false,
            docker: String::new(),
            discovery: String::new(),
            routed: false,
            rebalance: false,
            auto_encryption: None,
            requires_certificate_roles: false,
        }
    }
}

/// A cluster that cannot be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadCluster {
    /// Certificates would end before they are renewed.
    #[error("minimum certificate expiry time is: 1h0m0s")]
    Validity,
    /// Every node would count as down.
    #[error("heartbeat time period must be longer than 0")]
    Heartbeat,
    /// VXLAN would take a port of the system, or one that sockets take at random.
    #[error("data path port {port} is not in the range 1024 to 49151")]
    DataPathPort {
        /// The port.
        port: Port,
    },
    /// No network would have room for tasks.
    #[error("subnet size {length} is larger than 29")]
    SubnetLength {
        /// Length of the prefix.
        length: u8,
    },
    /// A pool has no room for a single subnet.
    #[error("address pool {pool} is smaller than its subnets of size {length}")]
    SmallPool {
        /// The pool.
        pool: IpNetwork,
        /// Length of the prefixes of its subnets.
        length: u8,
    },
    /// Two networks could get the same addresses.
    #[error("address pools {first} and {second} overlap")]
    Overlap {
        /// One pool.
        first: IpNetwork,
        /// The other.
        second: IpNetwork,
    },
    /// Tasks cannot have addresses from there.
    #[error(transparent)]
    Pool(#[from] NetworkError),
}

impl ClusterSpec {
    /// The default of [`heartbeat`](Self::heartbeat).
    pub const HEARTBEAT: Duration = Duration::from_secs(5);

    /// The defaults of a new cluster. It encrypts for public addresses unless its creation has `encrypted` set to `false`.
    #[must_use]
    pub fn initial(encrypted: Option<bool>) -> Self {
        Self {
            auto_encryption: Some(encrypted != Some(false)),
            ..Self::default()
        }
    }

    /// Applies the settings of encryption that a request states. A request that ends encryption also ends automatic
    /// encryption. One that only repeats a present `false` does not: clients send back the spec that they have read.
    pub fn set_encryption(&mut self, encrypted: Option<bool>, auto_encryption: Option<bool>) {
        let ends = self.encrypted && encrypted == Some(false);
        let stated = auto_encryption.or(ends.then_some(false));
        self.auto_encryption = stated.or(self.auto_encryption);
        self.encrypted = encrypted.unwrap_or(self.encrypted);
    }

    /// Whether all networks are encrypted once the cluster has a node with this address.
    #[must_use]
    pub fn encrypts_with(&self, address: IpAddr) -> bool {
        self.encrypted || self.auto_encryption == Some(true) && is_public(address)
    }

    /// Whether there can be such a cluster.
    ///
    /// # Errors
    /// When Swarm refuses it, or it could not work.
    pub fn check(&self) -> Result<(), BadCluster> {
        if self.certificate_validity < LEAST_VALIDITY {
            return Err(BadCluster::Validity);
        }
        if self.heartbeat.is_zero() {
            return Err(BadCluster::Heartbeat);
        }
        let port = self.data_path_port;
        if !(1024..=49151).contains(&port.get()) {
            return Err(BadCluster::DataPathPort { port });
        }
        self.check_pools()
    }

    fn check_pools(&self) -> Result<(), BadCluster> {
        let length = self.subnet_length;
        if length > LONGEST_PREFIX {
            return Err(BadCluster::SubnetLength { length });
        }
        // Of the default pools the first is the largest.
        let needed = if self.pools == Self::default().pools {
            1
        } else {
            self.pools.len()
        };
        for (index, pool) in self.pools.iter().copied().enumerate() {
            if let Some(fault) = fault(pool) {
                return Err(fault.into());
            }
            if index < needed && pool.is_ipv4() && pool.prefix() > length {
                return Err(BadCluster::SmallPool { pool, length });
            }
            let others = &self.pools[..index];
            if let Some(first) = others.iter().copied().find(|other| overlap(*other, pool)) {
                let second = pool;
                return Err(BadCluster::Overlap { first, second });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(change: impl FnOnce(&mut ClusterSpec)) -> String {
        let mut spec = ClusterSpec::default();
        change(&mut spec);
        spec.check().unwrap_err().to_string()
    }

    #[test]
    fn a_cluster_that_nobody_has_configured_can_be() {
        assert_eq!(ClusterSpec::default().check(), Ok(()));
    }

    #[test]
    fn certificates_are_valid_for_an_hour_at_least() {
        let text = refusal(|spec| spec.certificate_validity = Duration::from_secs(3599));
        assert_eq!(text, "minimum certificate expiry time is: 1h0m0s");
    }

    #[test]
    fn nodes_have_time_for_their_heartbeats() {
        let text = refusal(|spec| spec.heartbeat = Duration::ZERO);
        assert_eq!(text, "heartbeat time period must be longer than 0");
    }

    #[test]
    fn the_data_path_port_is_nobody_elses() {
        for number in [1023, 49152] {
            let text = refusal(|spec| spec.data_path_port = Port::try_from(number).unwrap());
            let expected = format!("data path port {number} is not in the range 1024 to 49151");
            assert_eq!(text, expected);
        }
    }

    #[test]
    fn pools_have_room_for_subnets_that_have_room_for_tasks() {
        let text = refusal(|spec| spec.subnet_length = 30);
        assert_eq!(text, "subnet size 30 is larger than 29");
        let wide = ClusterSpec {
            subnet_length: 12,
            ..ClusterSpec::default()
        };
        assert_eq!(wide.check(), Ok(()), "the first pool has room for it");
        let text = refusal(|spec| spec.subnet_length = 7);
        let expected = "address pool 10.0.0.0/8 is smaller than its subnets of size 7";
        assert_eq!(text, expected);
        let text = refusal(|spec| spec.pools = vec!["127.0.0.0/8".parse().unwrap()]);
        assert!(text.contains("127.0.0.0/8"), "{text}");
    }

    #[test]
    fn pools_do_not_overlap() {
        let text = refusal(|spec| spec.pools.push("10.9.0.0/16".parse().unwrap()));
        assert_eq!(text, "address pools 10.0.0.0/8 and 10.9.0.0/16 overlap");
    }
}
