//! The records that one node has to publish, from its file, from its assignment or from before a restart.
//!
//! The node itself reads them as all others do, so that no two nodes can understand an object differently.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use gossip::Body;
use ipnetwork::IpNetwork;
use model::{BackendState, Failure, Line};

use crate::raw::{self, Field};
use crate::{NAMESPACES, NodeSteering, Place, ProblemKind, Topology, complete, validate};

/// A node's records, in a form that can still leave out endpoints and drain backends.
#[derive(Clone, Debug, Default)]
pub struct OwnRecords {
    pub(super) file: raw::Topology,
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
        let own = Self {
            file: complete(written, place)?,
            ..Self::default()
        };
        own.alone().map(|_| own)
    }

    /// `None` if the record of the node itself is missing.
    #[must_use]
    pub fn decode(records: &BTreeMap<String, Body>) -> Option<Self> {
        let (file, steering) = (
            super::join(records),
            NodeSteering::decode(records.iter().map(|(key, body)| (key.as_str(), body))),
        );
        (!file.nodes.is_empty()).then_some(Self { file, steering })
    }

    /// The topology of a cluster with no other node.
    ///
    /// # Errors
    /// When the records contradict each other.
    pub fn alone(&self) -> Result<Topology, Vec<Failure<Line, ProblemKind>>> {
        validate(&self.file)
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

    /// The records with the `present` endpoints only. `drains` decides whether an endpoint of a service is draining.
    pub fn encode(
        &self,
        present: &BTreeSet<&str>,
        drains: impl Fn(&str, &str) -> bool,
    ) -> BTreeMap<String, Body> {
        let mut file = self.file.clone();
        file.endpoints
            .retain(|it| present.contains(text(&it.value.name)));
        for service in file.services.iter_mut().map(|it| &mut it.value) {
            service
                .backends
                .retain(|it| present.contains(text(&it.value.endpoint)));
            for backend in service.backends.iter_mut().map(|it| &mut it.value) {
                if drains(text(&service.name), text(&backend.endpoint)) {
                    backend.state = BackendState::Draining.as_str().into();
                }
            }
        }
        let mut records = super::cut(file);
        records.extend(self.steering.encode());
        records
    }
}

pub(super) fn text(field: &Field<String>) -> &str {
    field.given().map_or("", |it| &it.value)
}
