//! The services whose ports in host mode answer on a floating address.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{ForwardedPorts, HostPort, Places};

/// The services that commands have named for an address. Nodes store this as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwards {
    /// The services by name, each with the ports that are named. An empty set stands for all its ports in host mode.
    pub services: BTreeMap<String, BTreeSet<HostPort>>,
    /// Whether the holder also answers for its own tasks of other services. Only an address of format 9 does.
    pub has_holder_ports: bool,
}

/// A service with ports in host mode.
#[derive(Clone, Debug)]
pub struct HostService<'a> {
    pub name: &'a str,
    pub ports: Vec<HostPort>,
    /// The names of the nodes of its tasks.
    pub nodes: Vec<&'a str>,
}

impl Forwards {
    /// Most services and ports that one command can name.
    pub const MAX: usize = 256;

    /// Converts an address of format 9, and keeps what it exposes.
    ///
    /// Such an address forwards its `ports` to each service that has a task on an `eligible` node, or that may have one by its `places`.
    /// Its holder answers on all ports of its own tasks, which goes beyond that unless the address forwards all ports.
    pub fn of_format_9<'a, I: IntoIterator<Item = HostService<'a>>>(
        ports: &ForwardedPorts,
        places: &BTreeMap<String, Places>,
        eligible: &BTreeSet<&str>,
        services: I,
    ) -> Self {
        let has_all_ports = *ports == ForwardedPorts::All;
        let mut forwards = Self {
            services: BTreeMap::new(),
            has_holder_ports: !has_all_ports,
        };
        for service in services {
            let may_run_on = |node: &str| match places.get(service.name) {
                Some(Some(names)) => names.contains(node),
                Some(None) => true,
                None => false,
            };
            let mut nodes = eligible.iter();
            let is_public = nodes.any(|node| may_run_on(node) || service.nodes.contains(node));
            let mut listed = service.ports.clone();
            listed.retain(|port| ports.listed().contains(port));
            if is_public && (has_all_ports || !listed.is_empty()) {
                let named = forwards.services.entry(service.name.to_owned());
                named.or_default().extend(listed);
            }
        }
        forwards
    }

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
