//! What a network is to be.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use super::policy::{self, BadPolicy};
use super::{BadObjectName, Labels, parse_name};
use crate::subnet::{NetworkError, check_mtu, fault};
use crate::{BadVni, Family, NetworkName, PerFamily, Vni};

/// The specification of a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkSpec {
    /// Unique in the cluster.
    pub name: NetworkName,
    /// Notes about it.
    pub labels: Labels,
    /// Its subnets, at most one of each family; without one of IPv4 it gets one from the cluster's pools.
    pub subnets: Vec<SubnetSpec>,
    /// Whether it has IPv6 though no subnet of it is given.
    pub ipv6: bool,
    /// Whether its tasks have no way out by it.
    pub internal: bool,
    /// Whether tasks of no service may be on it.
    pub attachable: bool,
    /// Whether it is the one of published ports.
    pub ingress: bool,
    /// Upper bound of its MTU in bytes.
    pub mtu: Option<u16>,
    /// Its VNI, if it has to be a certain one.
    pub vni: Option<u32>,
    /// Options that some other driver may know. netd keeps them for clients.
    #[serde(default)]
    pub driver_options: Labels,
}

/// A subnet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubnetSpec {
    /// Its addresses.
    pub subnet: IpNetwork,
    /// Where tasks' addresses come from, if not from all of it.
    pub range: Option<IpNetwork>,
}

/// A network that cannot be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadNetwork {
    /// Its name is none.
    #[error(transparent)]
    Name(#[from] BadObjectName),
    /// Only services use the network of published ports.
    #[error("ingress network cannot be attachable")]
    AttachableIngress,
    /// Its tasks would have addresses that it does not have.
    #[error("ipam configuration: subnet {subnet} does not contain range {range}")]
    RangeOutside {
        /// The subnet.
        subnet: IpNetwork,
        /// What is not part of it.
        range: IpNetwork,
    },
    /// An option names no address from which packets can leave.
    #[error("option {option}: `{value}` is not a unicast address of that family")]
    Outbound {
        /// Its name.
        option: &'static str,
        /// Its value.
        value: String,
    },
    /// Its default policy is invalid.
    #[error(transparent)]
    Policy(#[from] BadPolicy),
    /// Its VNI is none.
    #[error(transparent)]
    Vni(#[from] BadVni),
    /// Its subnets or its MTU could be no network's.
    #[error(transparent)]
    Impossible(#[from] NetworkError),
}

/// The driver option by which clients of Docker ask for encryption. Its value says nothing, as in Docker.
const ENCRYPTED: &str = "encrypted";

impl NetworkSpec {
    /// The driver options with [`Self::outbound`].
    pub const OUTBOUND: [(Family, &str); 2] = [
        (Family::V4, "com.docker.network.host_ipv4"),
        (Family::V6, "com.docker.network.host_ipv6"),
    ];

    /// The addresses of a node from which the connections of this network's tasks leave.
    ///
    /// # Errors
    /// When an option has no such address.
    pub fn outbound(&self) -> Result<Vec<IpAddr>, BadNetwork> {
        let read = |(family, option): (Family, &'static str)| {
            let value = self.driver_options.get(option)?;
            let address = value.parse::<IpAddr>().ok().filter(|address| {
                Family::of(*address) == family
                    && !address.is_unspecified()
                    && !address.is_loopback()
                    && !address.is_multicast()
            });
            Some(address.ok_or_else(|| BadNetwork::Outbound {
                option,
                value: value.clone(),
            }))
        };
        Self::OUTBOUND.into_iter().filter_map(read).collect()
    }

    /// A network with the defaults.
    #[must_use]
    pub const fn named(name: NetworkName) -> Self {
        Self {
            name,
            labels: Labels::new(),
            subnets: Vec::new(),
            ipv6: false,
            internal: false,
            attachable: false,
            ingress: false,
            mtu: None,
            vni: None,
            driver_options: Labels::new(),
        }
    }

    /// Whether packets between nodes are encrypted.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.driver_options.contains_key(ENCRYPTED)
    }

    pub fn encrypt(&mut self, is_encrypted: bool) {
        if is_encrypted {
            self.driver_options.entry(ENCRYPTED.to_owned()).or_default();
        } else {
            self.driver_options.remove(ENCRYPTED);
        }
    }

    /// Whether there can be such a network, whatever others there are.
    ///
    /// # Errors
    /// When Swarm refuses it, or packets could not be sent on it.
    pub fn check(&self) -> Result<(), BadNetwork> {
        if self.attachable && self.ingress {
            return Err(BadNetwork::AttachableIngress);
        }
        let name = parse_name::<NetworkName>(self.name.as_str())?;
        if !self.ingress && name.as_str() == NetworkName::INGRESS {
            return Err(NetworkError::ReservedName { name }.into());
        }
        let mut subnets = PerFamily::default();
        for SubnetSpec { subnet, range } in self.subnets.iter().copied() {
            if let Some(fault) = fault(subnet) {
                return Err(fault.into());
            }
            let family = Family::of_subnet(subnet);
            if subnets.insert(family, subnet).is_some() {
                let thing = "subnet";
                return Err(NetworkError::SecondOfFamily { family, thing }.into());
            }
            if let Some(range) = range
                && !(subnet.contains(range.ip()) && range.prefix() >= subnet.prefix())
            {
                return Err(BadNetwork::RangeOutside { subnet, range });
            }
        }
        if let Some(mtu) = self.mtu {
            check_mtu(mtu.into(), self.ipv6 || subnets.get(Family::V6).is_some())?;
        }
        if let Some(vni) = self.vni {
            Vni::try_from(i64::from(vni))?;
        }
        self.outbound()?;
        Ok(policy::check_network(self)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(change: impl FnOnce(&mut NetworkSpec)) -> String {
        let mut spec = NetworkSpec {
            name: "backend".parse().unwrap(),
            labels: Labels::new(),
            subnets: vec![subnet("10.1.0.0/16", Some("10.1.4.0/24"))],
            ipv6: false,
            internal: false,
            attachable: false,
            ingress: false,
            mtu: Some(1450),
            vni: Some(5000),
            driver_options: Labels::new(),
        };
        assert_eq!(spec.check(), Ok(()));
        change(&mut spec);
        spec.check().unwrap_err().to_string()
    }

    fn subnet(subnet: &str, range: Option<&str>) -> SubnetSpec {
        SubnetSpec {
            subnet: subnet.parse().unwrap(),
            range: range.map(|range| range.parse().unwrap()),
        }
    }

    #[test]
    fn the_ingress_network_cannot_be_attachable() {
        let text = refusal(|spec| (spec.ingress, spec.attachable) = (true, true));
        assert_eq!(text, "ingress network cannot be attachable");
    }

    #[test]
    fn a_network_has_a_name_of_dns() {
        let text = refusal(|spec| spec.name = "a.b".parse().unwrap());
        assert_eq!(text, "name must be valid as a DNS name component");
    }

    #[test]
    fn addresses_come_from_the_subnet() {
        for range in ["10.2.0.0/24", "10.0.0.0/8"] {
            let text = refusal(|spec| spec.subnets = vec![subnet("10.1.0.0/16", Some(range))]);
            let expected = "ipam configuration: subnet 10.1.0.0/16 does not contain range ";
            assert_eq!(text, format!("{expected}{range}"));
        }
    }

    #[test]
    fn a_network_has_one_subnet_of_each_family_that_tasks_can_have() {
        let text = refusal(|spec| spec.subnets.push(subnet("10.2.0.0/16", None)));
        assert_eq!(text, "a second IPv4 subnet: one of each family is possible");
        let text = refusal(|spec| spec.subnets = vec![subnet("10.1.0.1/16", None)]);
        assert!(text.contains("its first address is 10.1.0.0"), "{text}");
    }

    #[test]
    fn numbers_that_no_packet_could_have_are_refused() {
        let text = refusal(|spec| spec.mtu = Some(100));
        assert!(text.starts_with("an MTU of 100 is outside"), "{text}");
        let text = refusal(|spec| spec.vni = Some(1 << 24));
        assert_eq!(text, "a VNI is a number from 1 to 16777215");
    }
}
