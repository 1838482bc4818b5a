//! The device of the encrypted underlay. Packets to addresses inside the tunnel are routed to it, and
//! nowhere else: the data plane adds a blackhole route before it sends any.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv6Addr};

use ipnetwork::{IpNetwork, Ipv6Network};

use crate::kernel::netlink::{Kind, Link, Netlink, NetlinkError};
use crate::kernel::{sysctl, tun};
use crate::lower::encryption::encrypted_mtu;
use crate::names::{self, LinkRole, Names};
use crate::problem::{Problem, ProblemCode};

/// The device that leads into the tunnel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncryptedDevice {
    /// The node's address inside the tunnel.
    pub address: Ipv6Addr,
    /// Length of the prefix that all nodes share.
    pub prefix: u8,
    /// Its Ethernet address, which the process at its other end knows.
    pub mac: [u8; 6],
    /// MTU in bytes of the interface that has the node's address.
    pub underlay_mtu: u32,
    /// That address.
    pub underlay: IpAddr,
}

impl EncryptedDevice {
    /// The name of an instance's device.
    #[must_use]
    pub fn name(instance: &str) -> String {
        Names::new(instance).encrypted().to_string()
    }

    /// Creates an instance's device if the kernel has WireGuard; returns whether it is one of the kernel's. An
    /// existing device stays what it is.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn create_in_kernel(instance: &str) -> Result<bool, Problem> {
        let creating = async {
            let netlink = Netlink::open()?;
            let name = Names::new(instance).encrypted();
            let links = netlink.links().await?;
            match links.iter().find(|it| it.name == name.as_str()) {
                Some(link) => Ok(link.kind == Kind::RawIp),
                None => netlink.create_wireguard(&name).await,
            }
        };
        let created: Result<bool, NetlinkError> = creating.await;
        created.map_err(|error| Problem::from_error(ProblemCode::Refused, &error))
    }

    /// Opens queues of an instance's device, which is created if it does not exist.
    ///
    /// # Errors
    /// When the host has no TUN devices, or another program has the name.
    pub fn open_queues(instance: &str, count: usize) -> io::Result<Vec<File>> {
        let name = Names::new(instance).encrypted();
        (0..count).map(|_| tun::open_queue(&name)).collect()
    }

    /// Sets up the instance's device. Changes nothing if it is set up.
    ///
    /// # Errors
    /// When the device does not exist, or the host has no IPv6.
    pub async fn set_up(&self, instance: &str) -> Result<(), Problem> {
        let refused = |error: &NetlinkError| Problem::from_error(ProblemCode::Refused, error);
        let netlink = Netlink::open().map_err(|error| refused(&error))?;
        let name = Names::new(instance).encrypted();
        let links = netlink.links().await.map_err(|error| refused(&error))?;
        let is_device = |link: &&Link| link.name == name.as_str();
        let Some(link) = links.iter().find(is_device) else {
            return Err(Problem::new(
                ProblemCode::Refused,
                format!("the device {name} of encrypted networks does not exist"),
                "the process of the tunnel, which netd starts",
            ));
        };
        // Interfaces get the host's default, which may be off. Errors show when the address is added.
        let key = format!("net/ipv6/conf/{name}/disable_ipv6");
        if sysctl::read(&key).ok().flatten().as_deref() == Some("1") {
            let _ = sysctl::write(&key, "0");
        }
        self.bring_up(&netlink, link)
            .await
            .map_err(|error| refused(&error))
    }

    /// Removes an instance's device, if it exists.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn remove(instance: &str) -> Result<(), Problem> {
        let removing = async {
            let netlink = Netlink::open()?;
            let name = Names::new(instance).encrypted();
            let links = netlink.links().await?;
            if let Some(link) = links.iter().find(|it| it.name == name.as_str()) {
                netlink.delete_link(link.index).await?;
            }
            Self::remove_routes(&netlink).await
        };
        let removed: Result<(), NetlinkError> = removing.await;
        removed.map_err(|error| Problem::from_error(ProblemCode::Refused, &error))
    }

    /// Removes the routes that keep packets from leaving unencrypted, unless an instance still has a device.
    pub(crate) async fn remove_routes(netlink: &Netlink) -> Result<(), NetlinkError> {
        let links = netlink.links().await?;
        let is_device = |link: &Link| {
            names::parse(&link.name).is_some_and(|(role, _)| role == LinkRole::Encrypted)
        };
        if links.iter().any(is_device) {
            return Ok(());
        }
        for network in netlink.blackholes().await? {
            match netlink.remove_blackhole(network).await {
                Err(error) if !error.is_missing() => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    async fn bring_up(&self, netlink: &Netlink, link: &Link) -> Result<(), NetlinkError> {
        let network = Ipv6Network::new(self.address, self.prefix);
        let network = IpNetwork::from(network.unwrap_or_else(|_| self.address.into()));
        let mtu = encrypted_mtu(self.underlay_mtu, self.underlay);
        if link.mtu != mtu {
            netlink.set_mtu(link.index, mtu).await?;
        }
        let has_frames = link.kind != Kind::RawIp;
        if has_frames && link.mac != self.mac {
            netlink.set_mac(link.index, self.mac).await?;
        }
        match (link.up, has_frames) {
            (true, _) => {}
            (false, true) => netlink.set_up_without_neighbours(link.index).await?,
            (false, false) => netlink.set_up(link.index).await?,
        }
        let addresses = netlink.addresses().await?;
        let own = addresses.iter().filter(|it| it.index == link.index);
        let own: Vec<IpNetwork> = own.map(|it| it.address).collect();
        if !own.contains(&network) {
            netlink.add_address(link.index, network).await?;
        }
        for old in own.into_iter().filter(|it| *it != network) {
            // The kernel's own link-local address stays.
            if let IpNetwork::V6(v6) = old
                && !v6.ip().is_unicast_link_local()
            {
                netlink.remove_address(link.index, old).await?;
            }
        }
        Ok(())
    }
}
