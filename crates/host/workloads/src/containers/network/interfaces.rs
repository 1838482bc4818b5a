//! Settings of containers' interfaces: MAC and link-local addresses, and links.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use api::ContainerSpec;
use api::cluster::NetworkUse;
use dataplane::{NetId, mac_of, mac_text};
use model::Alias;
use topology::{LocalInterface, TaskId};

use super::{BLOCK_V6, BRIDGE, SHORT, is_bridge};
use crate::containers::connection::other;
use crate::containers::{Container, Containers, lock};

/// The next hop of containers that are not on the default network.
const NEXT_HOP: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 1);

impl Containers {
    /// The default network.
    pub async fn bridge(&self) -> api::Network {
        let agent = self.0.agent.get();
        let topology = agent.and_then(|agent| agent.borrow().topology.clone());
        let block = self.0.network.block(topology.as_deref()).await;
        api::Network::bridge(&[block.into(), BLOCK_V6.into()])
    }

    /// MAC addresses of a container that runs, by network.
    pub(in crate::containers) fn macs(&self, container: &Container) -> BTreeMap<String, String> {
        let mut all = BTreeMap::new();
        let Some(state) = self.0.agent.get().map(|it| it.borrow().clone()) else {
            return all;
        };
        let (network, record) = (&self.0.network, container.record());
        let namespace = network.namespace(record.identity(container.id));
        let task = TaskId {
            node: state.node.clone(),
            namespace: namespace.path().to_owned(),
        };
        let Some(topology) = state.topology.as_ref().filter(|_| record.place.is_some()) else {
            return all;
        };
        if let Some(settings) = topology.interfaces.bridge.get(&task.namespace) {
            let generated = mac_of(NetId::GATEWAY, &task.namespace.to_string_lossy());
            all.insert(
                BRIDGE.to_owned(),
                mac_text(settings.mac.unwrap_or(generated)),
            );
        }
        let places = lock(&network.places);
        let names = topology.tasks.get(&task).into_iter();
        all.extend(names.flat_map(|it| &it.endpoints).filter_map(|name| {
            let home = topology.endpoints[name].network.as_ref()?;
            let net = NetId(topology.networks.get(home)?.vni.get());
            let stated = topology
                .interfaces
                .endpoints
                .get(name)
                .and_then(|it| it.mac);
            let mac = mac_text(stated.unwrap_or_else(|| mac_of(net, name.as_str())));
            let home = places
                .networks
                .stated_name(home)
                .map_or(home.as_str(), |it| it);
            Some((home.to_owned(), mac))
        }));
        all
    }

    /// Refuses the settings of a new container that its networks cannot apply.
    pub(in crate::containers) fn check_networks(&self, spec: &ContainerSpec) -> Result<(), String> {
        let uses = super::connect::uses(spec);
        let mut named = spec.interfaces.keys().chain(spec.addresses.keys());
        if let Some(name) = named.find(|name| !uses.iter().any(|it| it.network == **name)) {
            return Err(format!("the container is not on network {name}"));
        }
        uses.iter().try_for_each(|it| self.check_network(spec, it))
    }

    /// The same for one network.
    pub(super) fn check_network(
        &self,
        spec: &ContainerSpec,
        used: &NetworkUse,
    ) -> Result<(), String> {
        let name = used.network.as_str();
        let interface = spec.interfaces.get(name).cloned().unwrap_or_default();
        let has_interface = !["host", "none"].contains(&name) && other(name).is_none();
        let is_local = lock(&self.0.network.places)
            .networks
            .all()
            .contains_key(name);
        let has_address = spec.addresses.contains_key(name) || interface.ipv6_address.is_some();
        if has_address && !is_local {
            return Err(format!(
                "user specified IP address is supported only on user defined networks of the node: {name} is none"
            ));
        }
        if !used.aliases.is_empty() && (is_bridge(name) || !has_interface) {
            let text =
                "network-scoped alias is supported only for containers in user defined networks";
            return Err(text.to_owned());
        }
        if !has_interface && (interface.mac.is_some() || !interface.links.is_empty()) {
            return Err(format!(
                "conflicting options: network mode {name} has no MAC address and no links"
            ));
        }
        if let Some(text) = interface.mac.as_ref().filter(|it| parse_mac(it).is_none()) {
            return Err(format!("invalid MAC address {text}"));
        }
        match interface.link_local[..] {
            [] => {}
            [IpAddr::V4(it)] if !it.is_link_local() || it == NEXT_HOP => {
                return Err(format!("invalid link-local IP address {it}"));
            }
            [IpAddr::V4(_)] if is_local || is_bridge(name) => {}
            _ => {
                let text = "a container has one link-local address per network, of IPv4, and on networks of its node only";
                return Err(text.to_owned());
            }
        }
        for (alias, target) in &interface.links {
            if is_bridge(name) && self.lookup(target).is_err() {
                return Err(format!("could not get container for {target}"));
            }
            if link((alias, target)).is_none() {
                return Err(format!("invalid link {target}:{alias}"));
            }
        }
        Ok(())
    }
}

/// The settings of a container on a network, which have been checked.
pub(super) fn local(spec: &ContainerSpec, network: &str) -> LocalInterface {
    let Some(stated) = spec.interfaces.get(network) else {
        return LocalInterface::default();
    };
    LocalInterface {
        mac: stated.mac.as_deref().and_then(parse_mac),
        link_local: stated.link_local.first().and_then(|it| match it {
            IpAddr::V4(it) => Some(*it),
            IpAddr::V6(_) => None,
        }),
        links: stated.links.iter().filter_map(link).collect(),
        is_isolated: false,
    }
}

pub(super) fn ipv6_address(spec: &ContainerSpec, network: &str) -> Option<IpAddr> {
    spec.interfaces.get(network)?.ipv6_address.map(IpAddr::V6)
}

/// An alias, and the DNS name of its container, which may be given by its whole ID.
fn link((alias, target): (&String, &String)) -> Option<(Alias, Alias)> {
    let is_id = target.len() == 64 && target.bytes().all(|it| it.is_ascii_hexdigit());
    let target = if is_id { &target[..SHORT] } else { target };
    alias.parse().ok().zip(target.parse().ok())
}

/// Reads a unicast address of six bytes, with colons or hyphens between them.
fn parse_mac(text: &str) -> Option<[u8; 6]> {
    let byte = |it: &str| {
        let is_hex = it.len() == 2 && it.bytes().all(|it| it.is_ascii_hexdigit());
        u8::from_str_radix(it, 16).ok().filter(|_| is_hex)
    };
    let bytes: Vec<u8> = text.split([':', '-']).map(byte).collect::<Option<_>>()?;
    let mac = <[u8; 6]>::try_from(bytes).ok()?;
    (mac[0] & 1 == 0 && mac != [0; 6]).then_some(mac)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mac_address_is_one_that_the_kernel_takes() {
        assert_eq!(
            parse_mac("02:42:AC:11:00:0a"),
            Some([2, 0x42, 0xac, 0x11, 0, 10])
        );
        for text in [
            "",
            "02:42:ac:11:00",
            "01:00:5e:00:00:01",
            "00:00:00:00:00:00",
            "+2:42:ac:11:00:02",
        ] {
            assert_eq!(parse_mac(text), None, "{text}");
        }
    }
}
