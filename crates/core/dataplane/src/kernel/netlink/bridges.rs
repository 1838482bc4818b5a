//! Classifies bridges by their ports.

use std::collections::{BTreeMap, BTreeSet};

use rtnetlink::packet_route::link::{InfoKind, LinkAttribute, LinkInfo, LinkMessage};

use super::{Netlink, NetlinkError, collect};

impl Netlink {
    /// The bridges that connect the node to an external network: the underlay, and those with a
    /// hardware, bond or VLAN port. Bridges of containers and virtual machines have veth and tap
    /// ports.
    pub(crate) async fn uplink_bridges(
        &self,
        underlay: Option<&str>,
    ) -> Result<BTreeSet<String>, NetlinkError> {
        let links = collect("list links", self.handle.link().get().execute()).await?;
        let is_bridge = |link: &&LinkMessage| kind(link) == Some(&InfoKind::Bridge);
        let bridges = links.iter().filter(is_bridge);
        let bridges: BTreeMap<u32, String> = bridges
            .filter_map(|link| Some((link.header.index, name(link)?)))
            .collect();
        let outside = links.iter().filter(|link| {
            let kind = kind(link);
            kind.is_none_or(|it| matches!(it, InfoKind::Bond | InfoKind::Vlan | InfoKind::Team))
        });
        let connected = outside.filter_map(|link| bridges.get(&controller(link)?));
        let underlay = bridges
            .values()
            .filter(|name| Some(name.as_str()) == underlay);
        Ok(connected.chain(underlay).cloned().collect())
    }
}

fn kind(link: &LinkMessage) -> Option<&InfoKind> {
    let infos = link.attributes.iter().find_map(|attribute| {
        if let LinkAttribute::LinkInfo(infos) = attribute {
            Some(infos)
        } else {
            None
        }
    });
    infos?.iter().find_map(|info| {
        if let LinkInfo::Kind(kind) = info {
            Some(kind)
        } else {
            None
        }
    })
}

fn name(link: &LinkMessage) -> Option<String> {
    link.attributes.iter().find_map(|attribute| {
        if let LinkAttribute::IfName(name) = attribute {
            Some(name.clone())
        } else {
            None
        }
    })
}

fn controller(link: &LinkMessage) -> Option<u32> {
    link.attributes.iter().find_map(|attribute| {
        if let LinkAttribute::Controller(index) = attribute {
            Some(*index)
        } else {
            None
        }
    })
}
