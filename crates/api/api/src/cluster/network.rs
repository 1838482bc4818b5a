//! Networks as they are to be. What has become of them is a [`crate::Network`].

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use super::Labels;

/// A network that is to be.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct NetworkSpec {
    /// Its name, unique in the cluster: one label of DNS.
    pub name: String,
    /// Notes about it.
    pub labels: Labels,
    /// Its subnets, at most one for each family; without one of IPv4 it gets one from the cluster's pools.
    pub subnets: Vec<SubnetSpec>,
    /// Whether it has IPv6 though no subnet of it is given.
    #[serde(rename = "IPv6")]
    pub ipv6: bool,
    /// Whether its tasks have no way out of the cluster by it.
    pub internal: bool,
    /// Whether tasks of no service may be on it.
    pub attachable: bool,
    /// Whether it is the one of published ports; there is one.
    pub ingress: bool,
    /// Upper bound of its MTU in bytes; `null` for what the underlay leaves.
    pub mtu: Option<u16>,
    /// Its VXLAN network identifier; `null` for any that is free.
    pub vni: Option<u32>,
    /// Options for drivers of Docker that netd does not need, kept for clients.
    #[serde(skip_serializing_if = "Labels::is_empty")]
    pub driver_options: Labels,
    /// Whether its packets are encrypted between nodes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub encrypted: bool,
    /// Whether only the node that is asked has it, for containers that belong to no service.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub local: bool,
}

/// Docker's driver options that stand for fields of a [`NetworkSpec`].
impl NetworkSpec {
    /// For [`Self::mtu`].
    pub const MTU: &str = "com.docker.network.driver.mtu";
    /// For [`Self::vni`].
    pub const VXLAN_IDS: &str = "com.docker.network.driver.overlay.vxlanid_list";
}

/// Keys of [`NetworkSpec::driver_options`] that have an effect on a local network; [`Self::ICC`] also on an overlay.
impl NetworkSpec {
    /// The address of published ports that state none.
    pub const HOST_BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";
    /// Whether its containers reach each other.
    pub const ICC: &str = "com.docker.network.bridge.enable_icc";
    /// Prefix of addresses that no container gets; the address follows, and the value is a name for it.
    pub const RESERVED: &str = "netd.reserved.";
    /// Prefix of gateways other than the first address of their subnet; the subnet follows.
    pub const GATEWAY: &str = "netd.gateway.";

    /// Reads the value of an option as Docker reads a boolean.
    #[must_use]
    pub fn boolean(text: &str) -> Option<bool> {
        super::options::boolean(text)
    }
}

/// Other subnets, encryption or clients for a network that exists. A subnet takes the place of the one of its family.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct NetworkChange {
    /// At least as large as the present ones.
    pub subnets: Vec<SubnetSpec>,
    /// Whether packets are encrypted between nodes; `null` to leave that as it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encrypted: Option<bool>,
    /// Rules to add to `netd.allow.from`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow_from_add: Vec<String>,
    /// Rules to remove from it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow_from_rm: Vec<String>,
}

/// A place on a network that a node is to have, for whoever enters it there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Attaching {
    /// The network, which has to be attachable.
    pub network: String,
    /// The node; the one that is asked, if it is empty.
    pub node: String,
    /// What others on the network call it.
    pub name: String,
}

/// A subnet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct SubnetSpec {
    /// Its addresses.
    pub subnet: IpNetwork,
    /// Where tasks' addresses come from; `null` for all of it.
    #[serde(default)]
    pub range: Option<IpNetwork>,
}
