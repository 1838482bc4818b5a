//! The records that one node has to publish, from its file, from its assignment or from before a restart.
//!
//! The node itself reads them as all others do, so that no two nodes can understand an object differently.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use gossip::{Body, Confirmers};
use ipnetwork::IpNetwork;
use model::{BackendState, Failure, Line};

use super::idle::IdleServices;
use super::{NETWORK, NO_MESH, RecordMap};
use crate::raw::{self, Field, Located};
use crate::{NAMESPACES, NodeSteering, Place, ProblemKind, Topology, complete, validate};

/// A node's records, in a form that can still leave out endpoints and drain backends.
#[derive(Clone, Debug, Default)]
pub struct OwnRecords {
    pub(super) file: raw::Topology,
    pub(super) idle: IdleServices,
    pub(super) steering: NodeSteering,
}

/// An endpoint in [`OwnRecords`].
#[derive(Debug)]
pub struct OwnEndpoint<'a> {
    pub name: &'a str,
    pub namespace: PathBuf,
    /// The line of the namespace; 0 without a file.
    pub line: usize,
}

impl OwnRecords {
    /// A node without tasks.
    #[must_use]
    pub fn empty(place: &Place) -> Self {
        Self {
            file: complete(raw::Topology::default(), place).unwrap_or_default(),
            ..Self::default()
        }
    }

    /// Completes and checks a node's file.
    ///
    /// # Errors
    /// Everything that is wrong with it.
    pub fn of_file(
        written: raw::Topology,
        place: &Place,
    ) -> Result<Self, Vec<Failure<Line, ProblemKind>>> {
        let file = complete(written, place)?;
        let settings = validate(&file)?.steering.services.into_iter();
        let steering = NodeSteering {
            zone: None,
            services: settings
                .map(|(name, settings)| (name.to_string(), settings))
                .collect(),
        };
        Ok(Self {
            file,
            steering,
            ..Self::default()
        })
    }

    /// `None` if the record of the node itself is missing.
    #[must_use]
    pub fn decode(records: &BTreeMap<String, Body>) -> Option<Self> {
        let (file, steering) = (
            super::join(records),
            NodeSteering::decode(records.iter().map(|(key, body)| (key.as_str(), body))),
        );
        (!file.nodes.is_empty()).then(|| Self {
            file,
            steering,
            ..Self::default()
        })
    }

    /// The topology of a cluster with no other node.
    ///
    /// # Errors
    /// When the records contradict each other.
    pub fn alone(&self) -> Result<Topology, Vec<Failure<Line, ProblemKind>>> {
        let mut file = self.file.clone();
        file.services.extend(self.idle.described());
        validate(&file)
    }

    /// The node's gateway blocks.
    #[must_use]
    pub fn gateway(&self) -> Vec<IpNetwork> {
        let blocks = self.file.nodes.iter().flat_map(|it| &it.value.gateway);
        blocks.filter_map(|it| it.value.parse().ok()).collect()
    }

    pub fn endpoints(&self) -> impl Iterator<Item = OwnEndpoint<'_>> {
        self.file.endpoints.iter().filter_map(|it| {
            let namespace = it.value.namespace.given()?;
            Some(OwnEndpoint {
                name: text(&it.value.name),
                namespace: Path::new(NAMESPACES).join(&namespace.value),
                line: namespace.line,
            })
        })
    }

    /// Pairs of a service and an endpoint behind it.
    #[must_use]
    pub fn backends(&self) -> BTreeSet<(String, String)> {
        let services = self.file.services.iter().map(|it| &it.value);
        services
            .flat_map(|service| {
                service.backends.iter().map(|it| {
                    (
                        text(&service.name).to_owned(),
                        text(&it.value.endpoint).to_owned(),
                    )
                })
            })
            .collect()
    }

    /// The nodes of a cluster with managers that can send to some endpoints: those on the endpoints' networks, and those
    /// in the routing mesh if an endpoint is behind a published port. Any node may have a proxy, which sends to those behind a route.
    pub fn clients(&self, is_meant: impl Fn(&str) -> bool) -> Confirmers {
        let endpoints = self.file.endpoints.iter().map(|entry| &entry.value);
        let endpoints = endpoints.filter(|endpoint| is_meant(text(&endpoint.name)));
        let networks = endpoints.filter_map(|endpoint| endpoint.network.given());
        let clients = Confirmers::with(networks.map(|name| [NETWORK, &name.value].concat()));
        let services = self.file.services.iter().map(|entry| &entry.value);
        let backed = Vec::from_iter(services.filter(|service| {
            let mut backends = service.backends.iter();
            backends.any(|backend| is_meant(text(&backend.value.endpoint)))
        }));
        if backed.iter().any(|service| service.routes.is_some()) {
            Confirmers::All
        } else if backed.iter().any(|service| !service.publish.is_empty()) {
            clients.or(&Confirmers::without(NO_MESH.to_owned()))
        } else {
            clients
        }
    }

    /// These records and some `backends` of `former` ones, each with what it needs: its service with its settings, its task and
    /// their networks. `None` if they conflict with these records.
    #[must_use]
    pub fn with_backends(
        &self,
        former: &Self,
        backends: &BTreeSet<(String, String)>,
    ) -> Option<Self> {
        let (mut next, mut has_new_objects) = (self.clone(), false);
        let (file, settings, former) = (&mut next.file, &former.steering.services, &former.file);
        for service in &former.services {
            let name = text(&service.value.name);
            let mut kept = service.clone();
            kept.value.backends.retain(|it| {
                backends.contains(&(name.to_owned(), text(&it.value.endpoint).to_owned()))
            });
            for backend in &kept.value.backends {
                has_new_objects |= add_task(file, former, text(&backend.value.endpoint));
                file.services.extend(next.idle.remove(name));
            }
            match file
                .services
                .iter_mut()
                .find(|it| text(&it.value.name) == name)
            {
                _ if kept.value.backends.is_empty() => {}
                Some(present) => {
                    has_new_objects |= text(&present.value.network) != text(&kept.value.network);
                    present.value.backends.append(&mut kept.value.backends);
                }
                None => {
                    add_network(file, former, text(&kept.value.network));
                    file.services.push(kept);
                    // A port without its handover would reset the connections of the other program.
                    let settings = settings.get(name).map(|own| (name.to_owned(), own.clone()));
                    next.steering.services.extend(settings);
                    has_new_objects = true;
                }
            }
        }
        (!has_new_objects || next.alone().is_ok()).then_some(next)
    }

    /// The records with the `present` endpoints only. `drains` decides whether an endpoint of a service is draining.
    pub fn encode(
        &self,
        present: &BTreeSet<&str>,
        drains: impl Fn(&str, &str) -> bool,
    ) -> RecordMap {
        let mut file = self.file.clone();
        file.endpoints
            .retain(|it| present.contains(text(&it.value.name)));
        for service in file.services.iter_mut().map(|it| &mut it.value) {
            service
                .backends
                .retain(|it| present.contains(text(&it.value.endpoint)));
            // As a draining one, it could get the clients of published ports.
            service.backends.retain(|it| {
                !super::starting::is_starting(&it.value)
                    || !drains(text(&service.name), text(&it.value.endpoint))
            });
            for backend in service.backends.iter_mut().map(|it| &mut it.value) {
                if drains(text(&service.name), text(&backend.endpoint)) {
                    backend.state = BackendState::Draining.as_str().into();
                }
            }
        }
        let mut records = self.idle.records.clone();
        records.extend(super::cut(file));
        records.extend(self.steering.encode());
        records
    }
}

/// Copies an endpoint that `file` lacks, with the others of its task if that has gone. Returns whether it was lacking.
fn add_task(file: &mut raw::Topology, former: &raw::Topology, endpoint: &str) -> bool {
    let is_it = |it: &&Located<raw::Endpoint>| text(&it.value.name) == endpoint;
    let Some(lacking) = former.endpoints.iter().find(is_it) else {
        return false;
    };
    if file.endpoints.iter().any(|it| is_it(&it)) {
        return false;
    }
    let is_sibling =
        |it: &Located<raw::Endpoint>| text(&it.value.namespace) == text(&lacking.value.namespace);
    let has_gone = !file.endpoints.iter().any(is_sibling);
    for it in former
        .endpoints
        .iter()
        .filter(|it| is_it(it) || has_gone && is_sibling(it))
    {
        add_network(file, former, text(&it.value.network));
        file.endpoints.push(it.clone());
    }
    true
}

fn add_network(file: &mut raw::Topology, former: &raw::Topology, name: &str) {
    let is_it = |it: &&Located<raw::Network>| text(&it.value.name) == name;
    if !file.networks.iter().any(|it| is_it(&it)) {
        file.networks
            .extend(former.networks.iter().find(is_it).cloned());
    }
}

pub(super) fn text(field: &Field<String>) -> &str {
    field.given().map_or("", |it| &it.value)
}
