//! The ways in which objects can affect each other in a join.
//!
//! Two objects that share a claim are joined together: one refers to the other, or they may be in conflict. A rule of
//! `validate` that compares two endpoints or services needs a claim here.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use model::NodeName;
use model::persistent::OrdMap;
use xxhash_rust::xxh64::Xxh64;

use super::owners::Owners;
use crate::NAMESPACES;
use crate::raw::{Field, Located};
use crate::record::{self, ENDPOINT, Record, SERVICE};
use crate::topology::naming::first_label;

/// An object's owner and key.
pub(super) type ObjectId = Arc<(NodeName, Arc<str>)>;

#[derive(Hash)]
pub(super) enum Claim<'a> {
    Endpoint(&'a str),
    Service(&'a str),
    Task(&'a NodeName, &'a Path),
    Address(&'a str, IpAddr),
    Ingress(IpAddr),
    Gateway(&'a NodeName, IpAddr),
    Port(i64),
    /// The users of a network or a node depend on it, but not on each other.
    UsesNetwork(&'a str),
    UsesNode(&'a str),
    /// The first label of a name or an alias, in lower case. It only serves commands that look for a name.
    Label(String),
}

impl Claim<'_> {
    pub(super) fn label_of(name: &str) -> Self {
        Self::Label(first_label(name).to_ascii_lowercase())
    }

    /// The index keeps hashes only. A collision joins more records than necessary, with the same result.
    pub(super) fn digest(&self) -> u64 {
        let mut hasher = Xxh64::new(0);
        self.hash(&mut hasher);
        hasher.finish()
    }
}

/// The relations of one object.
#[derive(Debug, Default)]
pub(super) struct Relations {
    pub(super) claims: Vec<u64>,
    pub(super) network: Option<String>,
    /// The nodes that its ports name.
    pub(super) nodes: BTreeSet<String>,
    /// Whether it is a service with routes or ports, published ones or those of its VIPs, or a task that has nothing but its place
    /// behind published ports.
    pub(super) has_ports: bool,
    /// The endpoints that it lists, if it is a service.
    pub(super) backends: Vec<String>,
    /// The digests of its [`Claim::Label`]s.
    labels: Vec<u64>,
}

impl Relations {
    pub(super) fn of(owners: &Owners, id: &ObjectId) -> Self {
        let (mut relations, (owner, key)) = (Self::default(), &**id);
        let records = owners
            .get(owner)
            .map(|it| record::of_object(&it.records, key));
        let Some(records) = records.filter(|it| !it.is_empty()) else {
            return relations;
        };
        // By the key, since the settings of a service count without its main record.
        relations.extend(key.strip_prefix(ENDPOINT).map(Claim::Endpoint));
        relations.extend(key.strip_prefix(SERVICE).map(Claim::Service));
        for record in record::read(records).into_values().flatten() {
            relations.add(owner, record);
        }
        relations
    }

    fn add(&mut self, owner: &NodeName, record: Record) {
        match record {
            Record::Node(node) => self.extend(addresses(&node.value.ingress).map(Claim::Ingress)),
            Record::Endpoint(Located {
                value: endpoint, ..
            }) => {
                let namespace = text(&endpoint.namespace).map(|it| Path::new(NAMESPACES).join(it));
                self.extend(namespace.as_deref().map(|it| Claim::Task(owner, it)));
                self.extend(addresses(&endpoint.ingress).map(Claim::Ingress));
                self.extend(addresses(&endpoint.gateway).map(|it| Claim::Gateway(owner, it)));
                self.attach(&endpoint.network, &endpoint.addresses);
                self.add_names(&endpoint.name, &endpoint.aliases);
                self.has_ports = self.network.is_none() && !endpoint.ingress.is_empty();
            }
            Record::Service(Located { value: service, .. }) => {
                let backends = service
                    .backends
                    .iter()
                    .filter_map(|it| text(&it.value.endpoint));
                self.extend(backends.map(Claim::Endpoint));
                self.attach(&service.network, &service.vips);
                self.add_names(&service.name, &service.aliases);
                for Located { value: port, .. } in &service.publish {
                    self.extend(port.port.port.given().map(|it| Claim::Port(it.value)));
                    let nodes = port.nodes.given().into_iter().flat_map(|it| &it.value);
                    self.nodes.extend(nodes.map(|it| it.value.clone()));
                }
                self.has_ports = !service.publish.is_empty()
                    || service.ports != Field::Absent
                    || service.routes.is_some();
                for backend in service.backends {
                    if let Field::Given(endpoint) = backend.value.endpoint {
                        self.backends.push(endpoint.value);
                    }
                }
            }
            Record::Ingress(_) | Record::Gateway(_) | Record::Network(_) => {}
        }
    }

    fn add_names(&mut self, name: &Field<String>, aliases: &[Located<String>]) {
        let names = aliases.iter().chain(name.given());
        let labels = names.map(|name| Claim::label_of(&name.value).digest());
        self.labels.extend(labels);
    }

    fn attach(&mut self, network: &Field<String>, stated: &[Located<String>]) {
        if let Some(network) = text(network) {
            self.extend(addresses(stated).map(|it| Claim::Address(network, it)));
            self.network = Some(network.to_owned());
        }
    }

    fn digests(&self) -> impl Iterator<Item = u64> {
        let network = self.network.as_deref().map(Claim::UsesNetwork);
        let uses = self
            .nodes
            .iter()
            .map(|it| Claim::UsesNode(it))
            .chain(network);
        uses.map(|it| it.digest())
            .chain(self.claims.iter().chain(&self.labels).copied())
    }
}

impl<'a> Extend<Claim<'a>> for Relations {
    fn extend<I: IntoIterator<Item = Claim<'a>>>(&mut self, claims: I) {
        self.claims.extend(claims.into_iter().map(|it| it.digest()));
    }
}

/// The objects by the digests of their claims.
#[derive(Clone, Debug, Default)]
pub(super) struct ClaimIndex(OrdMap<u64, Claimants>);

/// Most claims have one claimant, which needs no list.
#[derive(Clone, Debug)]
enum Claimants {
    One(ObjectId),
    /// In ascending order.
    Several(Arc<Vec<ObjectId>>),
}

impl ClaimIndex {
    pub(super) fn replace(&mut self, id: &ObjectId, old: &Relations, new: &Relations) {
        let [old, new] = [old, new].map(|relations| BTreeSet::from_iter(relations.digests()));
        for claim in old.difference(&new) {
            self.remove(*claim, id);
        }
        for claim in new.difference(&old) {
            self.insert(*claim, id.clone());
        }
    }

    fn insert(&mut self, claim: u64, id: ObjectId) {
        let Some(claimants) = self.0.get_mut(&claim) else {
            self.0.insert(claim, Claimants::One(id));
            return;
        };
        match claimants {
            Claimants::One(other) => {
                let mut both = vec![id, other.clone()];
                both.sort();
                *claimants = Claimants::Several(both.into());
            }
            Claimants::Several(all) => {
                let place = all.partition_point(|other| *other < id);
                Arc::make_mut(all).insert(place, id);
            }
        }
    }

    fn remove(&mut self, claim: u64, id: &ObjectId) {
        match self.0.get_mut(&claim) {
            Some(Claimants::Several(all)) if all.len() > 1 => {
                if let Ok(place) = all.binary_search(id) {
                    Arc::make_mut(all).remove(place);
                }
            }
            Some(_) | None => drop(self.0.remove(&claim)),
        }
    }

    pub(super) fn claimants(&self, claim: u64) -> impl Iterator<Item = &ObjectId> {
        match self.0.get(&claim) {
            Some(Claimants::One(id)) => std::slice::from_ref(id),
            Some(Claimants::Several(all)) => all,
            None => &[],
        }
        .iter()
    }
}

fn text(field: &Field<String>) -> Option<&str> {
    Some(&field.given()?.value)
}

fn addresses(texts: &[Located<String>]) -> impl Iterator<Item = IpAddr> {
    texts.iter().filter_map(|it| it.value.parse().ok())
}
