//! A node's interfaces and addresses, as the data plane reads them and the election of holders judges them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnetwork::IpNetwork;

/// An interface that can take a floating address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    pub index: u32,
    pub name: String,
    /// Its Ethernet address, if it has neighbours.
    pub mac: Option<[u8; 6]>,
}

/// A way to find the interface for an address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InterfaceChoice {
    /// The interface with this name.
    Named(String),
    /// The interface with the longest prefix that contains this address.
    Subnet(IpAddr),
}

/// A node has no usable interface for an address. Claims in gossip carry these texts, so they cannot change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InterfaceError {
    /// No interface has the name.
    #[error("it has no interface {0}")]
    Missing(String),
    /// No interface is in the address's subnet.
    #[error("none of its subnets has the address: give --interface")]
    NoSubnet,
    /// The interface is down, or its cable is pulled.
    #[error("{0} has no carrier")]
    NoCarrier(String),
    /// The kernel has rejected the request, with this error.
    #[error("{0}")]
    Unreadable(String),
}

impl InterfaceError {
    /// Whether a text says that a node has no usable interface.
    #[must_use]
    pub fn is_about_interface(text: &str) -> bool {
        let errors = [
            Self::Missing(String::new()),
            Self::NoSubnet,
            Self::NoCarrier(String::new()),
        ];
        errors.iter().any(|error| text.contains(&error.to_string()))
    }
}

/// The addresses on a node's interfaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostAddresses {
    /// The floating addresses that netd has leased, each with the index of its interface.
    pub leased: BTreeMap<IpAddr, u32>,
    /// The addresses of the host itself.
    pub own: Vec<HostAddress>,
}

/// An address that is not leased.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostAddress {
    /// The index of its interface.
    pub index: u32,
    /// The address, with the prefix length of its subnet.
    pub network: IpNetwork,
    pub is_global: bool,
    /// Whether it is neither deprecated nor a duplicate.
    pub is_preferred: bool,
}

impl HostAddresses {
    /// Whether the host itself has this address.
    #[must_use]
    pub fn has(&self, address: IpAddr) -> bool {
        self.own.iter().any(|own| own.network.ip() == address)
    }

    /// Whether the host has this address on an interface.
    #[must_use]
    pub fn has_on(&self, address: IpAddr, interface: &Interface) -> bool {
        let mut all = self.own.iter();
        all.any(|own| own.network.ip() == address && own.index == interface.index)
    }

    /// Whether one of the host's subnets contains this address.
    #[must_use]
    pub fn is_on_link(&self, address: IpAddr) -> bool {
        self.own.iter().any(|own| own.network.contains(address))
    }

    /// Whether a global subnet of an interface contains this address.
    #[must_use]
    pub fn is_near(&self, interface: &Interface, address: IpAddr) -> bool {
        self.usable(interface)
            .any(|own| own.is_global && own.network.contains(address))
    }

    /// An address of the host on an interface. Global addresses come first, and among those IPv4.
    #[must_use]
    pub fn first_on(&self, interface: &Interface) -> Option<IpAddr> {
        let all = self.usable(interface);
        Some(all.map(|own| (!own.is_global, own.network.ip())).min()?.1)
    }

    fn usable(&self, interface: &Interface) -> impl Iterator<Item = &HostAddress> {
        let index = interface.index;
        self.own
            .iter()
            .filter(move |own| own.index == index && own.is_preferred)
    }
}

/// The live holders of a floating address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holders {
    /// The index of its interface, if this node is one.
    pub here: Option<u32>,
    /// The underlay addresses of the others.
    pub others: BTreeSet<IpAddr>,
}
