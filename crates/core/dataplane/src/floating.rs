//! Floating addresses on this node's interfaces. Who holds one is decided elsewhere.
//!
//! An address is leased: the kernel removes it unless netd renews it, so that a node without netd lets go.

mod replies;

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use abi::Mac;
use model::chain;
use model::edge::{HostAddress, HostAddresses, Interface, InterfaceChoice, InterfaceError};

use crate::kernel::netlink::{Kind, Link, LinkAddress, Netlink, NetlinkError};
use crate::kernel::{neighbours, ping, sockets};
use crate::names::{self, Names};
use crate::watch::link_index;

/// The addresses of the node as of the last [`Self::observe`].
#[derive(Debug)]
pub struct Host {
    netlink: Netlink,
    mark: u8,
    leased: Vec<LinkAddress>,
    others: Vec<LinkAddress>,
}

/// An operation on a floating address has failed.
#[derive(Debug, thiserror::Error)]
pub enum FloatingError {
    /// The node has no usable interface for the address.
    #[error(transparent)]
    Interface(#[from] InterfaceError),
    /// The kernel has rejected a request.
    #[error(transparent)]
    Refused(#[from] io::Error),
}

/// The ports and protocols on which processes of this node serve these addresses.
///
/// # Errors
/// When the kernel's list of sockets cannot be read.
pub fn server_ports(addresses: &[IpAddr]) -> io::Result<Vec<(u16, u8)>> {
    let bound = sockets::bound_sockets()?
        .into_iter()
        .filter(|it| it.address.is_unspecified() || addresses.contains(&it.address));
    let servers = bound
        .filter(|it| it.protocol == abi::protocol::TCP || it.port < abi::ReplyKey::FIRST_EPHEMERAL);
    Ok(servers.map(|it| (it.port, it.protocol)).collect())
}

fn refused(error: NetlinkError) -> FloatingError {
    io::Error::other(error).into()
}

impl Host {
    /// Must be called inside a tokio runtime, in the node's network namespace.
    ///
    /// # Errors
    /// When the kernel refuses a netlink socket.
    pub fn open(instance: &str) -> Result<Self, FloatingError> {
        Ok(Self {
            netlink: Netlink::open().map_err(refused)?,
            mark: Names::new(instance).address_mark(),
            leased: Vec::new(),
            others: Vec::new(),
        })
    }

    /// Reads the node's addresses.
    ///
    /// # Errors
    /// When the kernel does not list them.
    pub async fn observe(&mut self) -> Result<(), FloatingError> {
        let all = self.netlink.marked_addresses().await.map_err(refused)?;
        let (leased, others) = (&mut self.leased, &mut self.others);
        leased.clear();
        others.clear();
        for (address, mark) in all {
            if mark == self.mark {
                &mut *leased
            } else {
                &mut *others
            }
            .push(address);
        }
        Ok(())
    }

    /// The addresses as of the last [`Self::observe`], with the leases since.
    #[must_use]
    pub fn addresses(&self) -> HostAddresses {
        let leased = self.leased.iter();
        let own = self.others.iter().map(|own| HostAddress {
            index: own.index,
            network: own.address,
            is_global: own.global,
            is_preferred: own.is_preferred,
        });
        HostAddresses {
            leased: leased
                .map(|lease| (lease.address.ip(), lease.index))
                .collect(),
            own: own.collect(),
        }
    }

    fn usable(&self, interface: &Interface) -> impl Iterator<Item = &LinkAddress> {
        let index = interface.index;
        self.others
            .iter()
            .filter(move |it| it.index == index && it.is_preferred)
    }

    /// The machines on an interface whose Ethernet addresses the kernel knows, sorted; none if it refuses.
    pub async fn neighbours(&self, interface: &Interface) -> Vec<IpAddr> {
        let known = self.netlink.resolved_neighbours(interface.index).await;
        let machines = known.into_iter().flatten().filter(|it| it.mac[0] & 1 == 0);
        Vec::from_iter(BTreeSet::from_iter(machines.map(|it| it.address)))
    }

    /// A test of whether a neighbour replies to an interface, which shows that the link works both ways. It blocks for up
    /// to half a second.
    pub fn question(
        &self,
        interface: &Interface,
        neighbour: IpAddr,
    ) -> impl FnOnce() -> bool + use<> {
        let sources = self.usable(interface).map(|it| it.address);
        let source = sources
            .filter(|it| it.ip().is_ipv4() == neighbour.is_ipv4())
            .max_by_key(|it| it.contains(neighbour))
            .map(|it| it.ip());
        // IPv6 would take a question without a source for a duplicate address.
        let ethernet = ethernet(interface).filter(|_| source.is_some() || neighbour.is_ipv4());
        move || {
            ethernet.is_some_and(|it| neighbours::answers(it, source, neighbour).unwrap_or(false))
        }
    }

    /// The Ethernet addresses of the node's interfaces.
    ///
    /// # Errors
    /// When the kernel does not list them.
    pub async fn macs(&self) -> Result<Vec<Mac>, FloatingError> {
        let links = self.netlink.links().await.map_err(refused)?;
        Ok(links.iter().map(|it| it.mac).collect())
    }

    /// Finds an interface.
    ///
    /// # Errors
    /// When there is none, or it has no carrier.
    pub async fn interface(&self, choice: &InterfaceChoice) -> Result<Interface, InterfaceError> {
        let (index, missing) = match choice {
            InterfaceChoice::Named(name) => {
                (link_index(name), InterfaceError::Missing(name.clone()))
            }
            InterfaceChoice::Subnet(address) => {
                let all = self.others.iter();
                let subnets = all.filter(|own| own.address.contains(*address));
                let longest = subnets.max_by_key(|own| own.address.prefix());
                (longest.map(|own| own.index), InterfaceError::NoSubnet)
            }
        };
        let unreadable = |error: NetlinkError| InterfaceError::Unreadable(chain(&error));
        let link = match index {
            Some(index) => self.netlink.link(index).await.map_err(unreadable)?,
            None => None,
        };
        match link.filter(|(link, _)| names::parse(&link.name).is_none()) {
            Some((link, true)) => Ok(interface_of(link)),
            Some((link, false)) => Err(InterfaceError::NoCarrier(link.name)),
            None => Err(missing),
        }
    }

    /// Adds an address for some time, or renews it.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn lease(
        &mut self,
        interface: &Interface,
        address: IpAddr,
        seconds: u32,
    ) -> Result<(), FloatingError> {
        let index = interface.index;
        let leased = self
            .netlink
            .lease_address((index, address), self.mark, seconds);
        leased.await.map_err(refused)?;
        self.remove(|it| it.address.ip() == address && it.index != index)
            .await?;
        self.leased.retain(|it| it.address.ip() != address);
        self.leased.push(LinkAddress {
            index,
            address: address.into(),
            global: true,
            is_preferred: false,
        });
        Ok(())
    }

    /// Renews the leases of those of these addresses that the node still has.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn prolong(
        &mut self,
        addresses: &[IpAddr],
        seconds: u32,
    ) -> Result<(), FloatingError> {
        self.observe().await?;
        for it in self
            .leased
            .iter()
            .filter(|it| addresses.contains(&it.address.ip()))
        {
            let place = (it.index, it.address.ip());
            let leased = self.netlink.lease_address(place, self.mark, seconds);
            leased.await.map_err(refused)?;
        }
        Ok(())
    }

    /// Removes a leased address, if the node has it.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn release(&mut self, address: IpAddr) -> Result<(), FloatingError> {
        self.remove(|it| it.address.ip() == address).await
    }

    async fn remove(
        &mut self,
        is_meant: impl Fn(&LinkAddress) -> bool,
    ) -> Result<(), FloatingError> {
        for it in self
            .leased
            .extract_if(.., |it| is_meant(it))
            .collect::<Vec<_>>()
        {
            let removed = self.netlink.remove_address(it.index, it.address).await;
            removed.map_err(refused)?;
        }
        Ok(())
    }
}

/// Whether one of these nodes answers a ping. Blocks for up to a second.
///
/// # Errors
/// When the kernel refuses a raw socket.
pub fn reaches_any(nodes: &[IpAddr]) -> io::Result<bool> {
    Ok(!answering(nodes)?.is_empty())
}

/// Those of the addresses that answer a ping.
///
/// # Errors
/// When the pings cannot be sent.
pub fn answering(addresses: &[IpAddr]) -> io::Result<Vec<IpAddr>> {
    let (v4, v6): (Vec<_>, Vec<_>) = addresses.iter().partition(|it| it.is_ipv4());
    let answers = ping::ping(&v4, |_| 0)?
        .into_iter()
        .chain(ping::ping(&v6, |_| 0)?);
    Ok(answers
        .filter(|(_, it)| it.small || it.full)
        .map(|it| it.0)
        .collect())
}

/// Whether this node's own firewall keeps it from pinging an address.
#[must_use]
pub fn is_ping_forbidden(address: IpAddr) -> bool {
    ping::is_forbidden(address)
}

/// The neighbour that has an address in one of this node's subnets.
///
/// # Errors
/// When the question cannot be sent.
pub async fn owner(address: IpAddr) -> Result<Option<Mac>, FloatingError> {
    // No address has this instance's mark.
    let mut host = Host::open("")?;
    host.observe().await?;
    let (interface, own) = (
        host.interface(&InterfaceChoice::Subnet(address)).await?,
        host.macs().await?,
    );
    let asked = tokio::task::spawn_blocking(move || probe(&interface, address, &own)).await;
    Ok(asked.map_err(io::Error::other)??)
}

/// The machine with an Ethernet address, in words.
#[must_use]
pub fn machine_name(mac: Mac) -> String {
    format!("the machine with the MAC address {}", crate::mac_text(mac))
}

/// Tells the neighbours on an interface that an address is here.
///
/// # Errors
/// When the frame cannot be sent.
pub fn announce(interface: &Interface, address: IpAddr) -> io::Result<()> {
    ethernet(interface).map_or(Ok(()), |link| neighbours::announce(link, address))
}

/// The neighbour that answers for an address, other than those in `own`. Blocks for up to half a second.
///
/// # Errors
/// When the question cannot be sent.
pub fn probe(interface: &Interface, address: IpAddr, own: &[Mac]) -> io::Result<Option<Mac>> {
    ethernet(interface).map_or(Ok(None), |link| neighbours::probe(link, address, own))
}

fn ethernet(interface: &Interface) -> Option<(u32, Mac)> {
    Some((interface.index, interface.mac?))
}

fn interface_of(link: Link) -> Interface {
    let mac = match link.kind {
        Kind::Veth | Kind::Ethernet | Kind::Layered | Kind::Vxlan { .. } => Some(link.mac),
        Kind::Loopback | Kind::RawIp | Kind::Other => None,
    };
    Interface {
        index: link.index,
        name: link.name,
        mac,
    }
}
