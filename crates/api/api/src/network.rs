//! Networks, as a list has them and, with their endpoints and services, one by one.
//!
//! They come from the topology; only the MTU is found on the node, from what its underlay leaves.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use crate::cluster::Labels;
use crate::{Encryption, Timestamp};

/// A network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Network {
    /// The identifier; the VNI in decimal on a node that is no manager.
    #[serde(rename = "ID")]
    pub id: String,
    /// The identifier that managers show, on a worker that has tasks or containers on the network.
    #[serde(rename = "ClusterID", default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The name, unique in the cluster.
    pub name: String,
    /// The VXLAN network identifier, 1 to 2²⁴ − 1.
    pub vni: u32,
    /// At most one subnet for each family.
    pub subnets: Vec<IpNetwork>,
    /// The network's own address in each subnet, in the same order.
    pub gateways: Vec<IpAddr>,
    /// Whether its tasks have no way out of the cluster by it.
    pub internal: bool,
    /// MTU of its interfaces in bytes; `null` while it is not known.
    pub mtu: Option<u32>,
    /// Whether its packets are encrypted between nodes.
    #[serde(default)]
    pub encrypted: bool,
    /// Whether its VIPs are translated where a task dials them; else per packet only.
    pub socket_lb: bool,
    /// How many endpoints it has in the cluster.
    pub endpoints: u64,
    /// How many services have their VIP or their mesh in it.
    pub services: u64,
    /// What its creator has said of it. Only managers know that, and the node of a local network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<NetworkSettings>,
}

impl Network {
    /// Lengths of the prefixes of a node's default network, of IPv4 and IPv6.
    pub const BRIDGE_PREFIXES: [u8; 2] = [22, 64];

    /// A node's default network, `bridge`, from an address in each of its subnets. Its gateway has IPv4 only.
    #[must_use]
    pub fn bridge(addresses: &[IpAddr]) -> Self {
        let subnet = |address: &IpAddr| {
            let length = Self::BRIDGE_PREFIXES[usize::from(address.is_ipv6())];
            IpNetwork::new(IpNetwork::new(*address, length).ok()?.network(), length).ok()
        };
        let subnets: Vec<_> = addresses.iter().filter_map(subnet).collect();
        let of_ipv4 = subnets.iter().filter(|it| it.is_ipv4());
        Self {
            id: "bridge".to_owned(),
            cluster_id: None,
            name: "bridge".to_owned(),
            vni: 0,
            gateways: of_ipv4.filter_map(|it| it.iter().nth(1)).collect(),
            subnets,
            internal: false,
            mtu: None,
            encrypted: false,
            socket_lb: false,
            endpoints: 0,
            services: 0,
            settings: Some(NetworkSettings {
                local: true,
                ..NetworkSettings::default()
            }),
        }
    }

    /// The identifier that managers show, if this node knows it; else the node's own.
    #[must_use]
    pub fn global_id(&self) -> &str {
        self.cluster_id.as_ref().unwrap_or(&self.id)
    }
}

/// What the creator of a network has said of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkSettings {
    /// When it was created.
    pub created: Option<Timestamp>,
    /// Notes about it.
    pub labels: Labels,
    /// Parts of its subnets from which addresses are assigned; empty for whole subnets.
    pub ranges: Vec<IpNetwork>,
    /// Upper bound of its MTU in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u16>,
    /// Options for drivers of Docker.
    pub driver_options: Labels,
    /// Whether containers of no service may be on it.
    pub attachable: bool,
    /// Whether it is the one of published ports.
    pub ingress: bool,
    /// Whether only this node has it.
    pub local: bool,
}

/// A network and who is in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NetworkDetail {
    /// What the list says of it.
    #[serde(flatten)]
    pub network: Network,
    /// Names of its endpoints.
    pub endpoint_list: Vec<String>,
    /// Names of its services.
    pub service_list: Vec<String>,
    /// Whether nodes are being switched: until then, some packets are in plain text.
    #[serde(default)]
    pub encryption_pending: bool,
    /// Sessions of the node that is asked, if the network is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
}
