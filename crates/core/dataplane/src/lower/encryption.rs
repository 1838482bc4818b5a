//! Encrypted networks, and the nodes' addresses inside the tunnel.

use std::collections::BTreeMap;
use std::net::IpAddr;

use abi::{Address, EncryptedNetwork, NetId, encrypted};

use super::{LEAST_MTU, Underlay};
use crate::desired::{Desired, EncryptedTraffic};

/// The outer headers inside the encrypted underlay, in bytes.
const VXLAN_OVER_V6: u32 = 70;

/// Largest packets of networks in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OverlayMtu {
    /// Of plain networks; of all, if published ports are encrypted.
    pub(crate) plain: u32,
    /// Of encrypted networks.
    pub(crate) encrypted: u32,
}

impl OverlayMtu {
    /// For an underlay that carries no packets but the smallest.
    pub(super) const LEAST: Self = Self {
        plain: LEAST_MTU,
        encrypted: LEAST_MTU,
    };

    /// The largest inner packets in outer ones of `mtu` bytes to this address. The outer headers take Ethernet 14, VXLAN 8, UDP 8,
    /// and IPv4 20 or IPv6 40. WireGuard adds 40 bytes besides the IP header, and pads packets to multiples of 16.
    pub(crate) const fn within(mtu: u32, address: IpAddr) -> Self {
        let header = if address.is_ipv4() { 20 } else { 40 };
        Self {
            plain: mtu.saturating_sub(header + 30),
            encrypted: (mtu.saturating_sub(header + 40) / 16 * 16).saturating_sub(VXLAN_OVER_V6),
        }
    }

    /// The MTUs of tasks. They never go below what IPv6 needs: the outer packets are then fragmented.
    pub(crate) fn of(desired: &Desired, underlay: &Underlay) -> Self {
        let inner = Self::within(underlay.mtu.min(u32::from(u16::MAX)), underlay.address);
        let encrypted = inner.encrypted.max(LEAST_MTU);
        let is_encrypted = |net: &NetId| desired.encryption.networks.contains_key(net);
        let mut plain = inner.plain.max(LEAST_MTU);
        if desired.ingress.as_ref().is_some_and(is_encrypted) {
            plain = plain.min(encrypted);
        }
        Self { plain, encrypted }
    }

    /// The largest packet of a network.
    pub(super) fn in_network(self, desired: &Desired, net: NetId) -> u32 {
        if desired.encryption.networks.contains_key(&net) {
            self.encrypted
        } else {
            self.plain
        }
    }
}

/// MTU of the encrypted underlay, given that of the interface with the node's address.
pub(crate) fn encrypted_mtu(underlay: u32, address: IpAddr) -> u32 {
    OverlayMtu::within(underlay, address)
        .encrypted
        .max(LEAST_MTU)
        + VXLAN_OVER_V6
}

pub(super) fn networks(desired: &Desired, mtu: OverlayMtu) -> BTreeMap<NetId, EncryptedNetwork> {
    let mtu = u16::try_from(mtu.encrypted).unwrap_or(u16::MAX);
    let network = |(net, traffic): (&NetId, &EncryptedTraffic)| {
        let flags = match traffic {
            EncryptedTraffic::Accepted => 0,
            EncryptedTraffic::Sent => encrypted::SENDS,
            EncryptedTraffic::Required => encrypted::SENDS | encrypted::STRICT,
        };
        (*net, EncryptedNetwork { mtu, flags })
    };
    desired.encryption.networks.iter().map(network).collect()
}

/// The nodes' addresses inside the tunnel, by node number.
pub(super) fn tunnels(
    desired: &Desired,
    numbers: &BTreeMap<u32, Address>,
) -> BTreeMap<u32, Address> {
    let inner = |(number, address): (&u32, &Address)| {
        let inner = desired.encryption.nodes.get(&IpAddr::from(*address))?;
        Some((*number, Address::from(*inner)))
    };
    numbers.iter().filter_map(inner).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_that_is_switched_accepts_both_kinds_of_packets_first() {
        let mut desired = Desired::empty([192, 0, 2, 1].into());
        let traffic = [
            (NetId(1), EncryptedTraffic::Accepted),
            (NetId(2), EncryptedTraffic::Sent),
            (NetId(3), EncryptedTraffic::Required),
        ];
        desired.encryption.networks.extend(traffic);
        let flags = networks(&desired, OverlayMtu::LEAST)
            .into_values()
            .map(|it| it.flags);
        let expected = [0, encrypted::SENDS, encrypted::SENDS | encrypted::STRICT];
        assert_eq!(flags.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn packets_of_encrypted_networks_fit_into_the_underlay() {
        let mut desired = Desired::empty([192, 0, 2, 1].into());
        let required = EncryptedTraffic::Required;
        desired.encryption.networks.insert(NetId(1), required);
        let underlay = Underlay {
            interface: "eth0".to_owned(),
            address: desired.address,
            mtu: 1500,
        };
        let mtu = OverlayMtu::of(&desired, &underlay);
        assert_eq!(mtu.in_network(&desired, NetId(1)), 1370);
        assert_eq!(mtu.in_network(&desired, NetId(4)), 1450);
        desired.ingress = Some(NetId(1));
        let mtu = OverlayMtu::of(&desired, &underlay);
        assert_eq!(mtu.in_network(&desired, NetId(4)), 1370);
        assert_eq!(encrypted_mtu(1500, "2001:db8::1".parse().unwrap()), 1408);
    }

    #[test]
    fn nodes_without_a_key_have_no_address_inside_the_tunnel() {
        let mut desired = Desired::empty([192, 0, 2, 1].into());
        let inner = "fd00::1".parse().unwrap();
        desired.encryption.nodes.insert(desired.address, inner);
        let other = IpAddr::from([192, 0, 2, 2]);
        let numbers = BTreeMap::from([(0, desired.address.into()), (1, other.into())]);
        assert_eq!(
            tunnels(&desired, &numbers),
            BTreeMap::from([(0, inner.into())])
        );
    }
}
