//! Reports of nodes for which [`Description`] has no fields. They are labels, which every format stores.

use std::net::IpAddr;

use formats::Format;
use model::HostNetworks;
use model::spec::Labels;
use serde::{Deserialize, Serialize};

use super::{Description, Disk, GenericResources};
use crate::time::Time;

const PREFIX: &str = "netd.";
const ADDRESS: &str = "netd.address";
const HOST_NETWORKS: &str = "netd.host-networks";
const PROBLEM: &str = "netd.problem";
const REJECTIONS: &str = "netd.rejections";
const FAULTS: &str = "netd.faults";
const DISK: &str = "netd.disk";
const FORMAT: &str = "netd.format";
const RUNTIME: &str = "netd.runtime";
const FIREWALL: &str = "netd.firewall";
const GENERIC: &str = "netd.generic-resources";
const TUNNEL: &str = "netd.tunnel";
const TUNNEL_SINCE: &str = "netd.tunnel-since";
const TUNNEL_IMPLEMENTATION: &str = "netd.tunnel-implementation";
const NO_TUNNEL: &str = "netd.no-tunnel";

/// A node's end of the tunnels to all others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelEnd {
    /// UDP port.
    pub port: u16,
    /// Public key in base64.
    pub key: String,
    /// When the key was made.
    #[serde(default)]
    pub since: Option<Time>,
    /// `kernel` or `netd`; empty until the tunnel runs.
    #[serde(default)]
    pub implementation: String,
}

impl Description {
    /// Adds the newest format that the node knows, the addresses that its host uses besides networks of the cluster,
    /// and the reason why the node cannot run tasks, which is empty if it can.
    #[must_use]
    pub fn reporting(mut self, host: &HostNetworks, problem: &str) -> Self {
        self.labels = self.plain_labels();
        self.labels
            .insert(HOST_NETWORKS.to_owned(), host.to_string());
        self.labels
            .insert(FORMAT.to_owned(), Format::NEWEST.to_string());
        if !problem.is_empty() {
            self.labels.insert(PROBLEM.to_owned(), problem.to_owned());
        }
        self
    }

    /// Adds the address that the node advertises.
    #[must_use]
    pub fn advertising(mut self, address: IpAddr) -> Self {
        self.labels.insert(ADDRESS.to_owned(), address.to_string());
        self
    }

    /// The address that the node advertises; `None` until the node has reported it.
    pub(super) fn advertised(&self) -> Option<IpAddr> {
        self.labels.get(ADDRESS)?.parse().ok()
    }

    /// Addresses that the host uses besides networks of the cluster; `None` until the node has reported them.
    #[must_use]
    pub fn host_networks(&self) -> Option<HostNetworks> {
        self.labels.get(HOST_NETWORKS)?.parse().ok()
    }

    /// The newest format that the node knows.
    #[must_use]
    pub fn newest_format(&self) -> Format {
        let number = self.labels.get(FORMAT).and_then(|it| it.parse().ok());
        number.map_or(Format::FIRST, Format::new)
    }

    /// Reason why the node cannot run tasks; empty if it can.
    #[must_use]
    pub fn problem(&self) -> &str {
        self.labels.get(PROBLEM).map_or("", String::as_str)
    }

    /// Adds the reasons why single objects fail on the node, which takes tasks all the same.
    pub fn set_rejections(&mut self, text: &str) {
        if !text.is_empty() {
            self.labels.insert(REJECTIONS.to_owned(), text.to_owned());
        }
    }

    /// Reasons why single objects fail on the node; empty if none does.
    #[must_use]
    pub fn rejections(&self) -> &str {
        self.labels.get(REJECTIONS).map_or("", String::as_str)
    }

    /// Adds the faults of the node's network that do not keep it from taking tasks.
    pub fn set_faults(&mut self, text: &str) {
        if !text.is_empty() {
            self.labels.insert(FAULTS.to_owned(), text.to_owned());
        }
    }

    /// Faults of the node's network that do not keep it from taking tasks; empty if there are none.
    #[must_use]
    pub fn faults(&self) -> &str {
        self.labels.get(FAULTS).map_or("", String::as_str)
    }

    /// Adds the fullest disk of the node's state directory.
    pub fn set_disk(&mut self, disk: &Disk) {
        self.labels.insert(DISK.to_owned(), disk.to_string());
    }

    /// The fullest disk of the node's state directory; `None` for a node of 0.10.0.
    #[must_use]
    pub fn disk(&self) -> Option<Disk> {
        self.labels.get(DISK)?.parse().ok()
    }

    /// Adds name and version of the program that starts containers.
    pub fn set_runtime(&mut self, runtime: &str) {
        self.labels.insert(RUNTIME.to_owned(), runtime.to_owned());
    }

    /// Name and version of the program that starts containers; empty if there is none.
    #[must_use]
    pub fn runtime(&self) -> &str {
        self.labels.get(RUNTIME).map_or("", String::as_str)
    }

    /// Adds the name of the host's firewall, if it has one.
    pub fn set_firewall(&mut self, name: Option<String>) {
        self.labels
            .extend(name.map(|name| (FIREWALL.to_owned(), name)));
    }

    /// The name of the host's firewall, such as `ufw`.
    #[must_use]
    pub fn firewall(&self) -> Option<&str> {
        self.labels.get(FIREWALL).map(String::as_str)
    }

    /// Adds the node's generic resources. The scheduler needs only their counts.
    pub fn set_generic_resources(&mut self, all: &GenericResources) {
        self.generic = all.counts.clone();
        if !all.names.is_empty() {
            self.labels.insert(GENERIC.to_owned(), all.to_string());
        }
    }

    /// The node's generic resources, with their names.
    #[must_use]
    pub fn generic_resources(&self) -> GenericResources {
        let named = self.labels.get(GENERIC).and_then(|it| it.parse().ok());
        GenericResources {
            counts: self.generic.clone(),
            ..named.unwrap_or_default()
        }
    }

    /// Adds the node's end of the encrypted underlay, or the reason why it does not work.
    pub fn set_tunnel(&mut self, tunnel: &Result<TunnelEnd, String>) {
        let mut set = |name: &str, value| drop(self.labels.insert(name.to_owned(), value));
        match tunnel {
            Ok(end) => {
                set(TUNNEL, format!("{} {}", end.port, end.key));
                set(
                    TUNNEL_SINCE,
                    end.since.map(|it| it.0.to_string()).unwrap_or_default(),
                );
                set(TUNNEL_IMPLEMENTATION, end.implementation.clone());
            }
            Err(reason) => set(NO_TUNNEL, reason.clone()),
        }
    }

    /// The node's end of the encrypted underlay; `None` if it cannot encrypt.
    #[must_use]
    pub fn tunnel(&self) -> Option<TunnelEnd> {
        let (port, key) = self.labels.get(TUNNEL)?.split_once(' ')?;
        Some(TunnelEnd {
            port: port.parse().ok()?,
            key: key.to_owned(),
            since: self
                .labels
                .get(TUNNEL_SINCE)
                .and_then(|it| it.parse().ok())
                .map(Time),
            implementation: self
                .labels
                .get(TUNNEL_IMPLEMENTATION)
                .cloned()
                .unwrap_or_default(),
        })
    }

    /// The reason why the node cannot encrypt; `None` if it can, or has not reported yet.
    #[must_use]
    pub fn tunnel_problem(&self) -> Option<&str> {
        self.labels.get(NO_TUNNEL).map(String::as_str)
    }

    /// Labels from the node's configuration.
    #[must_use]
    pub fn plain_labels(&self) -> Labels {
        let labels = self.labels.iter();
        let plain = labels.filter(|(name, _)| !name.starts_with(PREFIX));
        plain
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect()
    }
}
