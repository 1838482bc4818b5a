//! The services whose ports in host mode answer on a floating address.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::HostPort;

/// The services that commands have named for an address. Nodes store this as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwards {
    /// The services by name, each with the ports that are named. An empty set stands for all its ports in host mode.
    pub services: BTreeMap<String, BTreeSet<HostPort>>,
    /// Whether the holder also answers for its own tasks of other services. Only an address of format 9 does.
    pub has_holder_ports: bool,
}

impl Forwards {
    /// Most services and ports that one command can name.
    pub const MAX: usize = 256;

    /// Whether the address forwards a port of a service.
    #[must_use]
    pub fn contains(&self, service: &str, port: HostPort) -> bool {
        let named = self.services.get(service);
        named.is_some_and(|ports| ports.is_empty() || ports.contains(&port))
    }

    /// The entries as `--forward` takes them: `web`, or `mail:25/tcp`.
    #[must_use]
    pub fn entries(&self) -> Vec<String> {
        let mut entries = Vec::new();
        for (service, ports) in &self.services {
            entries.extend(ports.is_empty().then(|| service.clone()));
            let named = ports.iter();
            entries.extend(named.map(|(port, protocol)| format!("{service}:{port}/{protocol}")));
        }
        entries
    }
}
