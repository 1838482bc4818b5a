//! The joined file.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::{Failure, NodeName, Port};

use super::RecordName;
use super::sources::Source;
use crate::raw::{Backend, Field, Located, Service, Topology};
use crate::record::Record;

/// The file during the join.
#[derive(Default)]
pub(super) struct Joined<'a> {
    file: Topology,
    services: BTreeMap<&'a str, Claims<'a>>,
    /// Descriptions that several nodes publish of one thing: the ingress network, the gateway pools, a network.
    shared: BTreeMap<&'a str, Vec<&'a Source>>,
    doubts: Vec<Failure<RecordName>>,
}

impl<'a> Joined<'a> {
    pub(super) fn add(&mut self, source: &'a Source, with_backends: bool) {
        match &source.record {
            Record::Node(it) => self.file.nodes.push(it.clone()),
            Record::Endpoint(it) => self.file.endpoints.push(it.clone()),
            Record::Ingress(_) | Record::Gateway(_) | Record::Network(_) => {
                self.shared.entry(&source.key).or_default().push(source);
            }
            Record::Service(it) => {
                let claims = self.services.entry(&source.key).or_default();
                claims.all.push((source, it));
                if with_backends {
                    claims.backends.extend(it.value.backends.iter().cloned());
                }
            }
        }
    }

    /// The file, with the conflicts that were resolved against a node.
    pub(super) fn finish(mut self, data_path_port: Port) -> (Topology, Vec<Failure<RecordName>>) {
        self.file.data_path_port = i64::from(data_path_port.get()).into();
        for sources in std::mem::take(&mut self.shared).into_values() {
            self.share(&sources);
        }
        self.file.networks.sort_by_key(|it| it.line);
        for claims in self.services.into_values() {
            let settled = claims.settle(&mut self.doubts);
            self.file.services.extend(settled);
        }
        self.file.services.sort_by_key(|it| it.line);
        drop_lost(&mut self.file);
        (self.file, self.doubts)
    }

    /// Adopts one of several descriptions: that with the highest VNI, which managers assign when a network's subnets
    /// change, and the first of equal ones.
    fn share(&mut self, sources: &[&'a Source]) {
        let Some(believed) = sources.iter().min_by_key(|it| Reverse(it.vni())) else {
            return;
        };
        let claim = believed.claim();
        let others = sources.iter().filter(|it| it.claim() != claim);
        let others: Vec<_> = others.collect();
        let why = format!("conflicts with the definition on {}", believed.owner);
        let doubts = others.iter().map(|it| it.refusal(why.clone()));
        self.doubts.extend(doubts);
        match &believed.record {
            Record::Ingress(it) => {
                self.file.ingress = Some(it.clone());
                let behind: BTreeSet<_> = others.iter().map(|it| &it.owner).collect();
                self.drop_ingress_addresses(&behind);
            }
            Record::Gateway(it) => self.file.gateway = Some(it.clone()),
            Record::Network(it) => self.file.networks.push(it.clone()),
            Record::Node(_) | Record::Endpoint(_) | Record::Service(_) => {}
        }
    }

    /// Nodes that know another ingress network are not refused for their addresses there: their other networks still
    /// match.
    fn drop_ingress_addresses(&mut self, owners: &BTreeSet<&NodeName>) {
        let is_behind = |name: &Field<String>| {
            let name = name.given().map(|it| it.value.as_str());
            owners.iter().any(|owner| Some(owner.as_str()) == name)
        };
        let nodes = self.file.nodes.iter_mut().map(|it| &mut it.value);
        for node in nodes.filter(|it| is_behind(&it.name)) {
            node.ingress.clear();
        }
        let endpoints = self.file.endpoints.iter_mut().map(|it| &mut it.value);
        for endpoint in endpoints.filter(|it| is_behind(&it.node)) {
            endpoint.ingress.clear();
        }
    }
}

/// Descriptions that nodes publish of one service.
#[derive(Default)]
struct Claims<'a> {
    all: Vec<(&'a Source, &'a Located<Service>)>,
    backends: Vec<Located<Backend>>,
}

impl Claims<'_> {
    /// Adopts the highest generation, and the first of equal ones. A node with another description of the same
    /// generation gets a refusal.
    fn settle(self, doubts: &mut Vec<Failure<RecordName>>) -> Option<Located<Service>> {
        let generation =
            |it: &Located<Service>| it.value.generation.given().map_or(0, |it| it.value);
        let believed = self.all.iter().min_by_key(|it| Reverse(generation(it.1)));
        let (believed, service) = *believed?;
        let claim = believed.claim();
        let rivals = self.all.iter().filter(|(source, it)| {
            generation(it) == generation(service) && source.claim() != claim
        });
        doubts.extend(rivals.map(|(source, _)| {
            source.refusal(format!(
                "conflicts with the definition on {}: raise `generation` to override it",
                believed.owner
            ))
        }));
        let mut service = service.clone();
        service.value.backends = self.backends;
        Some(service)
    }
}

/// Removes backends whose endpoint was left out.
fn drop_lost(file: &mut Topology) {
    let names = file.endpoints.iter().filter_map(|it| it.value.name.given());
    let names: BTreeSet<&str> = names.map(|name| name.value.as_str()).collect();
    for service in &mut file.services {
        service.value.backends.retain(|backend| {
            let endpoint = backend.value.endpoint.given();
            endpoint.is_none_or(|name| names.contains(name.value.as_str()))
        });
    }
}
