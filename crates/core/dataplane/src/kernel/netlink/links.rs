//! Interfaces.

use std::os::fd::{AsFd, AsRawFd};

use abi::{Mac, vxlan};
use rtnetlink::packet_route::link::{
    InfoBridge, InfoData, InfoKind, InfoPortKind, InfoVeth, InfoVxlan, LinkAttribute, LinkFlags,
    LinkInfo, LinkLayerType, LinkMessage,
};
use rtnetlink::{LinkMessageBuilder, LinkUnspec, LinkVeth, LinkVxlan, LinkWireguard};

use super::{Netlink, NetlinkError, collect};
use crate::kernel::netns::Netns;
use crate::kernel_state::Tunnel;
use crate::names::LinkName;

/// An interface as the kernel describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) index: u32,
    pub(crate) name: String,
    pub(crate) mac: Mac,
    pub(crate) mtu: u32,
    pub(crate) up: bool,
    pub(crate) kind: Kind,
    /// For a bridge, whether its own options pass frames to netfilter.
    pub(crate) bridge_calls_netfilter: Option<bool>,
    /// For a veth, the peer's index in its own namespace.
    pub(crate) peer: Option<u32>,
    pub(crate) port: Port,
}

/// Whether an interface is a port of another one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Port {
    /// It is not.
    #[default]
    No,
    /// Of a VRF, with routes separate from the node's.
    Vrf,
    /// Of a bridge, a bond or similar, which receives its packets.
    Yes,
}

/// Interface types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Loopback,
    Veth,
    /// A physical or virtual Ethernet device, a bond, a VLAN or a bridge.
    Ethernet,
    /// Other Ethernet devices in software: macvlan, tap, tunnels.
    Layered,
    /// IP packets without a link-layer header: most tunnels.
    RawIp,
    /// VXLAN, with its UDP port; `external` if it uses per-packet metadata and no learning.
    Vxlan {
        port: u16,
        external: bool,
    },
    Other,
}

/// A veth pair to create, both ends down.
#[derive(Debug)]
pub(crate) struct NewPair<'a> {
    pub(crate) node: &'a LinkName,
    pub(crate) node_mac: Mac,
    pub(crate) task: &'a LinkName,
    pub(crate) task_mac: Mac,
    pub(crate) namespace: &'a Netns,
    pub(crate) mtu: u32,
}

impl Netlink {
    pub(crate) async fn links(&self) -> Result<Vec<Link>, NetlinkError> {
        let messages = collect("list links", self.handle.link().get().execute()).await?;
        Ok(messages.into_iter().filter_map(read).collect())
    }

    /// The index of an interface; `None` if it does not exist.
    pub(crate) async fn link_number(&self, name: &LinkName) -> Result<Option<u32>, NetlinkError> {
        let request = self.handle.link().get().match_name(name.to_string());
        let answer = collect("find link", request.execute()).await;
        match answer {
            Ok(messages) => Ok(messages.first().map(|message| message.header.index)),
            Err(error) if error.is_missing() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// An interface, and whether it has a carrier; `None` if it does not exist.
    pub(crate) async fn link(&self, index: u32) -> Result<Option<(Link, bool)>, NetlinkError> {
        let request = self.handle.link().get().match_index(index);
        match collect("find link", request.execute()).await {
            Ok(messages) => Ok(messages.into_iter().find_map(|message| {
                let has_carrier = message.header.flags.contains(LinkFlags::LowerUp);
                Some((read(message)?, has_carrier))
            })),
            Err(error) if error.is_missing() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Creates a veth pair with one end in the task's namespace.
    pub(crate) async fn create_pair(&self, pair: &NewPair<'_>) -> Result<(), NetlinkError> {
        let far = LinkMessageBuilder::<LinkUnspec>::new()
            .name(pair.task.as_str())
            .mtu(pair.mtu)
            .address(pair.task_mac.to_vec())
            .setns_by_fd(pair.namespace.as_fd().as_raw_fd())
            .build();
        let near = LinkMessageBuilder::<LinkVeth>::new_with_info_kind(InfoKind::Veth)
            .name(pair.node.as_str())
            .mtu(pair.mtu)
            .address(pair.node_mac.to_vec())
            .set_info_data(InfoData::Veth(InfoVeth::Peer(far)))
            .build();
        let request = self.handle.link().add(near);
        request
            .execute()
            .await
            .map_err(|e| NetlinkError::new("create veth", pair.node, e))
    }

    /// Creates a device of the kernel's WireGuard, down; false if the kernel has none.
    pub(crate) async fn create_wireguard(&self, name: &LinkName) -> Result<bool, NetlinkError> {
        let message = LinkWireguard::new(name.as_str()).build();
        let created = self.handle.link().add(message).execute().await;
        match created.map_err(|e| NetlinkError::new("create wireguard", name, e)) {
            Ok(()) => Ok(true),
            Err(error) if error.is_unsupported() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Creates the VXLAN device, down.
    pub(crate) async fn create_tunnel(
        &self,
        name: &LinkName,
        tunnel: Tunnel,
    ) -> Result<(), NetlinkError> {
        let message = LinkMessageBuilder::<LinkVxlan>::new(name.as_str())
            .collect_metadata(true)
            .learning(false)
            .port(tunnel.port)
            // The kernel excludes the upper end of the range.
            .port_range(vxlan::FIRST_PORT, vxlan::AVOIDED_PORT)
            .udp_zero_csum6_rx(true)
            .mtu(tunnel.mtu)
            .build();
        let request = self.handle.link().add(message);
        request
            .execute()
            .await
            .map_err(|e| NetlinkError::new("create vxlan", name, e))
    }

    pub(crate) async fn delete_link(&self, index: u32) -> Result<(), NetlinkError> {
        let request = self.handle.link().del(index);
        request
            .execute()
            .await
            .map_err(|e| NetlinkError::new("delete link", index, e))
    }

    pub(crate) async fn set_up(&self, index: u32) -> Result<(), NetlinkError> {
        let message = LinkMessageBuilder::<LinkUnspec>::new()
            .index(index)
            .up()
            .build();
        self.change("bring up link", index, message).await
    }

    /// Brings up an interface that resolves no addresses: all packets go to its own Ethernet address.
    pub(crate) async fn set_up_without_neighbours(&self, index: u32) -> Result<(), NetlinkError> {
        let mut message = LinkMessageBuilder::<LinkUnspec>::new()
            .index(index)
            .up()
            .build();
        message.header.flags |= LinkFlags::Noarp;
        message.header.change_mask |= LinkFlags::Noarp;
        self.change("bring up link", index, message).await
    }

    pub(crate) async fn set_mtu(&self, index: u32, mtu: u32) -> Result<(), NetlinkError> {
        let message = LinkMessageBuilder::<LinkUnspec>::new()
            .index(index)
            .mtu(mtu)
            .build();
        self.change("set the mtu of link", index, message).await
    }

    pub(crate) async fn set_mac(&self, index: u32, mac: Mac) -> Result<(), NetlinkError> {
        let message = LinkMessageBuilder::<LinkUnspec>::new()
            .index(index)
            .address(mac.to_vec())
            .build();
        self.change("set the address of link", index, message).await
    }

    async fn change(
        &self,
        action: &'static str,
        index: u32,
        message: LinkMessage,
    ) -> Result<(), NetlinkError> {
        let request = self.handle.link().change(message);
        request
            .execute()
            .await
            .map_err(|e| NetlinkError::new(action, index, e))
    }
}

fn read(message: LinkMessage) -> Option<Link> {
    let mut link = Link {
        bridge_calls_netfilter: None,
        index: message.header.index,
        name: String::new(),
        mac: Mac::default(),
        mtu: 0,
        up: message.header.flags.contains(LinkFlags::Up),
        kind: Kind::Other,
        peer: None,
        port: Port::No,
    };
    let medium = message.header.link_layer_type;
    if message.header.flags.contains(LinkFlags::Loopback) {
        link.kind = Kind::Loopback;
    } else if medium == LinkLayerType::Ether {
        link.kind = Kind::Ethernet;
    } else if is_raw_ip(medium) {
        link.kind = Kind::RawIp;
    }
    for attribute in message.attributes {
        #[expect(
            clippy::wildcard_enum_match_arm,
            reason = "a hundred attributes, seven of use"
        )]
        match attribute {
            LinkAttribute::IfName(name) => link.name = name,
            LinkAttribute::Mtu(mtu) => link.mtu = mtu,
            LinkAttribute::Link(peer) => link.peer = Some(peer),
            LinkAttribute::Controller(other) if other != 0 && link.port == Port::No => {
                link.port = Port::Yes;
            }
            LinkAttribute::Address(bytes) => link.mac = bytes.try_into().unwrap_or_default(),
            LinkAttribute::LinkInfo(infos) => read_info(&mut link, &infos),
            _ => {}
        }
    }
    (!link.name.is_empty()).then_some(link)
}

/// Whether devices of this type have no link-layer header (`dev->hard_header_len` is 0).
fn is_raw_ip(medium: LinkLayerType) -> bool {
    matches!(
        medium,
        LinkLayerType::None
            | LinkLayerType::Ppp
            | LinkLayerType::Rawip
            | LinkLayerType::Tunnel
            | LinkLayerType::Tunnel6
            | LinkLayerType::Sit
            | LinkLayerType::Ipgre
            | LinkLayerType::Ip6gre
    )
}

fn read_info(link: &mut Link, infos: &[LinkInfo]) {
    for info in infos {
        #[expect(
            clippy::wildcard_enum_match_arm,
            reason = "dozens of kinds, a few of use"
        )]
        match info {
            LinkInfo::PortKind(InfoPortKind::Vrf) => link.port = Port::Vrf,
            LinkInfo::Kind(InfoKind::Veth) => link.kind = Kind::Veth,
            LinkInfo::Kind(InfoKind::Bond | InfoKind::Vlan) => {}
            LinkInfo::Kind(InfoKind::Bridge) => {}
            LinkInfo::Data(InfoData::Bridge(options)) => {
                let calls = |it| {
                    matches!(
                        it,
                        &InfoBridge::NfCallIpTables(true) | &InfoBridge::NfCallIp6Tables(true)
                    )
                };
                link.bridge_calls_netfilter = Some(options.iter().any(calls));
            }
            LinkInfo::Kind(_) if link.kind == Kind::Ethernet => link.kind = Kind::Layered,
            // VXLAN-GPE devices carry bare IP packets.
            LinkInfo::Data(InfoData::Vxlan(settings)) if link.kind != Kind::RawIp => {
                let port = settings.iter().find_map(|s| match s {
                    InfoVxlan::Port(port) => Some(*port),
                    _ => None,
                });
                let external = settings.contains(&InfoVxlan::CollectMetadata(true))
                    && !settings.contains(&InfoVxlan::Learning(true));
                link.kind = Kind::Vxlan {
                    port: port.unwrap_or(0),
                    external,
                };
            }
            _ => {}
        }
    }
}
