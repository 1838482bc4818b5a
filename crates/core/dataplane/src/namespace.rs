//! Network namespaces for tasks.

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::path::{Path, PathBuf};

use tokio::task::spawn_blocking;

use crate::kernel::netlink::{Netlink, NetlinkError};
use crate::kernel::netns::{Netns, NetnsError};
use crate::resolver::LOOPBACK;

/// Files with name servers, by the names of namespaces. They last as long as these, and the process that holds the tasks' sockets
/// while netd restarts reads them, too.
const NAME_SERVERS: &str = "/run/netd/name-servers";

/// Path of a network namespace that may or may not exist.
#[derive(Clone, Debug)]
pub struct Namespace(PathBuf);

/// An operation on a namespace failed.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct NamespaceError(Box<dyn std::error::Error + Send + Sync>);

impl From<NetnsError> for NamespaceError {
    fn from(error: NetnsError) -> Self {
        Self(Box::new(error))
    }
}

impl From<NetlinkError> for NamespaceError {
    fn from(error: NetlinkError) -> Self {
        Self(Box::new(error))
    }
}

impl Namespace {
    /// The namespace at a path. Its directory must contain namespaces only.
    #[must_use]
    pub const fn at(path: PathBuf) -> Self {
        Self(path)
    }

    /// Its path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Creates the namespace if it does not exist, and brings its loopback interface up.
    ///
    /// # Errors
    /// When an operation fails. [`Self::remove`] cleans up.
    pub async fn create(&self) -> Result<(), NamespaceError> {
        let path = self.0.clone();
        let making = spawn_blocking(move || Netns::open(&path).or_else(|_| Netns::create(&path)));
        let namespace = making
            .await
            .map_err(|error| NamespaceError(error.into()))??;
        Ok(Netlink::open_in(&namespace)??.set_up(LOOPBACK).await?)
    }

    /// Whether the namespace has all these addresses, ready for use.
    ///
    /// # Errors
    /// When the namespace does not exist.
    pub fn has_addresses(&self, addresses: &[IpAddr]) -> Result<bool, NamespaceError> {
        let can_be_used = |address: &IpAddr| UdpSocket::bind((*address, 0)).is_ok();
        let namespace = Netns::open(&self.0)?;
        Ok(namespace.run(|| addresses.iter().all(can_be_used))?)
    }

    /// Whether it has a default route of either family.
    #[must_use]
    pub fn has_default_route(&self) -> bool {
        !self.outbound_addresses().is_empty()
    }

    /// The source addresses of its default routes.
    #[must_use]
    pub fn outbound_addresses(&self) -> Vec<IpAddr> {
        // Documentation addresses of RFC 5737 and RFC 3849; no packet is sent.
        let destinations = [
            IpAddr::from([192, 0, 2, 1]),
            IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 1_u16]),
        ];
        let source = |to: &IpAddr| {
            let any: IpAddr = match to {
                IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
            };
            let socket = UdpSocket::bind((any, 0)).ok()?;
            socket.connect((*to, 9)).ok()?;
            Some(socket.local_addr().ok()?.ip())
        };
        let sources = || destinations.iter().filter_map(source).collect();
        let namespace = Netns::open(&self.0);
        namespace.and_then(|it| it.run(sources)).unwrap_or_default()
    }

    /// Notes which name servers its processes have for names outside of the cluster. Without any, those of the node count.
    ///
    /// # Errors
    /// When they cannot be written down.
    pub fn set_name_servers(&self, servers: &[IpAddr]) -> Result<(), NamespaceError> {
        let Some(file) = name_servers_file(&self.0).filter(|_| !servers.is_empty()) else {
            return Ok(());
        };
        let lines: String = servers.iter().map(|it| format!("{it}\n")).collect();
        let written = fs::create_dir_all(NAME_SERVERS).and_then(|()| fs::write(file, lines));
        written.map_err(|error| NamespaceError(error.into()))
    }

    /// Removes the namespace; it ends with its last process.
    ///
    /// # Errors
    /// When the operation fails.
    pub fn remove(&self) -> Result<(), NamespaceError> {
        Netns::remove(&self.0)?;
        match name_servers_file(&self.0).map(fs::remove_file) {
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
                Err(NamespaceError(error.into()))
            }
            _ => Ok(()),
        }
    }
}

/// The name servers that the processes of a namespace have of their own, see [`Namespace::set_name_servers`].
#[must_use]
pub fn name_servers(namespace: &Path) -> Vec<IpAddr> {
    let text = name_servers_file(namespace).and_then(|file| fs::read_to_string(file).ok());
    let text = text.unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

fn name_servers_file(namespace: &Path) -> Option<PathBuf> {
    Some(Path::new(NAME_SERVERS).join(namespace.file_name()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn created_namespace_has_loopback() {
        if !rustix::process::geteuid().is_root() {
            eprintln!("SKIPPED: needs root");
            return;
        }
        let name = format!("netd-unit-{}", std::process::id());
        let namespace = Namespace::at(PathBuf::from("/run/netns").join(name));
        namespace.create().await.unwrap();
        namespace.create().await.unwrap();
        let own = [[127, 0, 0, 1].into()];
        assert!(namespace.has_addresses(&own).unwrap());
        let foreign = [[192, 0, 2, 1].into()];
        assert!(!namespace.has_addresses(&foreign).unwrap());
        let servers: [IpAddr; 2] = [[192, 0, 2, 53].into(), Ipv6Addr::LOCALHOST.into()];
        namespace.set_name_servers(&servers).unwrap();
        assert_eq!(name_servers(namespace.path()), servers);
        namespace.remove().unwrap();
        namespace.remove().unwrap();
        assert!(name_servers(namespace.path()).is_empty());
        assert!(!namespace.0.exists());
    }
}
