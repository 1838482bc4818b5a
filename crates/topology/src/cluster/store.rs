//! The join of all records, at the cost of those that have changed.
//!
//! Endpoints and services affect each other only through [`claims`](super::claims) and [`numbers`](super::numbers). So
//! the store follows these from the changed objects, joins the objects that it reaches, and replaces their part of the
//! topology. Usually that is one service with its tasks. Conflicts thus have one implementation, and one that lasts
//! slows no other change.
//!
//! The other records are the *base*: nodes, zones, networks and pools. All records are joined again when the ingress
//! network changes, when the base changes while it has a conflict, and as long as an address has to be allocated.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::sync::Arc;

use gossip::Body;
use model::persistent::{Persistent as _, changed_keys, changes};
use model::{EndpointName, Failure, NodeName, Port, ServiceName};

use super::claims::{Claim, ClaimIndex, ObjectId, Relations};
use super::numbers::NumberIndex;
use super::owners::{OwnerState, Owners, Selection, join_all, join_selected};
use super::{Cluster, RecordName, Resolution};
use crate::Topology;
use crate::record::{self, ENDPOINT, SERVICE};

/// Most changed objects in one join. A join holds its records several times over, and the allocator keeps that memory.
const BATCH: usize = 64;

/// The records of all nodes with their join.
#[derive(Debug)]
pub struct Store {
    owners: Owners,
    cluster: Cluster,
    claims: ClaimIndex,
    numbers: NumberIndex,
    /// The records of the base, by key and owner.
    base: BTreeMap<Arc<str>, BTreeMap<NodeName, Body>>,
    /// The refusals in a join of the base alone.
    base_refusals: Vec<Failure<RecordName>>,
    /// Whether the last result is not the sum of independent parts.
    is_entangled: bool,
    objects_joined: u64,
}

/// Objects that are joined together.
type Slice = BTreeMap<ObjectId, Relations>;

impl Store {
    /// A cluster without nodes.
    #[must_use]
    pub fn new(data_path_port: Port) -> Self {
        Self {
            owners: Owners::new(),
            cluster: Cluster {
                topology: Topology::empty(data_path_port),
                refusals: Vec::new(),
                untold: BTreeSet::new(),
            },
            claims: ClaimIndex::default(),
            numbers: NumberIndex::default(),
            base: BTreeMap::new(),
            base_refusals: Vec::new(),
            is_entangled: false,
            objects_joined: 0,
        }
    }

    /// Returns the [`join`](super::join) of these records.
    pub fn update(&mut self, owners: &Owners) -> &Cluster {
        if self.owners != *owners {
            let (mut changed, has_other_base) = self.index(owners);
            let is_local = !has_other_base || self.join_base(&mut changed);
            if self.is_entangled || !is_local || !self.join_changed(changed) {
                self.rebuild();
            }
        }
        &self.cluster
    }

    /// Number of objects in all joins so far: the measure of their cost.
    #[must_use]
    pub const fn objects_joined(&self) -> u64 {
        self.objects_joined
    }

    /// Returns a check, for another thread, that a join of all records gives the present result.
    pub fn audit(&self) -> impl FnOnce() -> bool + Send + use<> {
        let (owners, cluster) = (self.owners.clone(), self.cluster.clone());
        move || join_all(&owners, cluster.topology.data_path_port).cluster == cluster
    }

    /// Joins all records.
    pub fn rebuild(&mut self) {
        self.objects_joined += self
            .owners
            .values()
            .map(|it| it.records.len() as u64)
            .sum::<u64>();
        let all = join_all(&self.owners, self.cluster.topology.data_path_port);
        self.is_entangled = !self.is_local(&all);
        (self.cluster, self.numbers) = (all.cluster, all.numbers);
    }

    /// Takes the records into the indexes. Returns the changed objects with their former claims, and whether the join of
    /// the base may have changed.
    fn index(&mut self, new: &Owners) -> (BTreeMap<ObjectId, Vec<u64>>, bool) {
        let old = std::mem::replace(&mut self.owners, new.clone());
        let (mut changed, mut has_other_base, absent) =
            (BTreeMap::new(), false, OwnerState::default());
        for (owner, before, after) in changes(&old, new) {
            let after = after.unwrap_or(&absent);
            for key in after.changed_since(before.unwrap_or(&absent)) {
                if is_base(&key) {
                    has_other_base |= self.put_base(owner, &key, after.records.get(&key));
                }
                let id = Arc::new((owner.clone(), key));
                let [before, after] = [&old, new].map(|it| Relations::of(it, &id));
                self.claims.replace(&id, &before, &after);
                if !(before.claims.is_empty() && after.claims.is_empty()) {
                    changed.insert(id, before.claims);
                }
            }
        }
        (changed, has_other_base)
    }

    /// Returns whether the record matters. Each node with a task on a network publishes that network, so most are copies.
    fn put_base(&mut self, owner: &NodeName, key: &Arc<str>, new: Option<&Body>) -> bool {
        let copies = self.base.entry(key.clone()).or_default();
        let old = copies.remove(owner);
        let other = copies.values().next().filter(|_| is_shared(key));
        let is_copy = old.iter().chain(new).all(|it| Some(it) == other);
        copies.extend(new.map(|it| (owner.clone(), it.clone())));
        if copies.is_empty() {
            self.base.remove(key);
        }
        !self.base_refusals.is_empty() || old.as_ref() != new && !is_copy
    }

    /// Joins the base, and adds the objects that depend on its changes. Returns whether no others do.
    fn join_base(&mut self, changed: &mut BTreeMap<ObjectId, Vec<u64>>) -> bool {
        let Resolution {
            cluster: base,
            is_entangled,
            ..
        } = self.join(&self.whole_base());
        let former_refusals = std::mem::replace(&mut self.base_refusals, base.refusals);
        let (old, new) = (&mut self.cluster.topology, base.topology);
        let has_other_ingress = old.ingress != new.ingress
            && !(old.tasks.is_empty()
                && old.services.is_empty()
                && self.cluster.refusals.is_empty());
        if is_entangled
            || has_other_ingress
            || !former_refusals.is_empty()
            || !self.base_refusals.is_empty()
        {
            return false;
        }
        let mut dependents = Vec::new();
        for name in changed_keys(&old.networks, &new.networks) {
            dependents.extend(
                self.claims
                    .claimants(Claim::UsesNetwork(name.as_str()).digest())
                    .cloned(),
            );
        }
        for name in changed_keys(&old.nodes, &new.nodes) {
            dependents.extend(
                self.claims
                    .claimants(Claim::UsesNode(name.as_str()).digest())
                    .cloned(),
            );
            let own = self
                .owners
                .get(&name)
                .into_iter()
                .flat_map(OwnerState::objects);
            dependents.extend(own.map(|key| Arc::new((name.clone(), key))));
        }
        for id in dependents {
            changed.entry(id).or_default();
        }
        (old.ingress, old.nodes, old.networks, old.steering.zones) =
            (new.ingress, new.nodes, new.networks, new.steering.zones);
        true
    }

    /// Joins the changed objects, with all that they can affect. Returns `false` if that may be any.
    fn join_changed(&mut self, changed: BTreeMap<ObjectId, Vec<u64>>) -> bool {
        // Objects with a past go together: a task or a number may have passed from one to another.
        let (mut batch, mut new): (BTreeMap<_, _>, BTreeMap<_, _>) = changed
            .into_iter()
            .partition(|(_, former)| !former.is_empty());
        loop {
            batch.extend(std::iter::from_fn(|| new.pop_first()).take(BATCH));
            if batch.is_empty() {
                return true;
            }
            let Some(slice) = self.join_slice(std::mem::take(&mut batch)) else {
                return false;
            };
            for id in slice.keys() {
                new.remove(id);
            }
        }
    }

    /// Joins one batch; returns the objects that it has reached, or `None` if it may affect any.
    fn join_slice(&mut self, changed: BTreeMap<ObjectId, Vec<u64>>) -> Option<Slice> {
        let (mut slice, mut claims, mut followed) = (Slice::new(), Vec::new(), BTreeSet::new());
        for (id, former) in changed {
            claims.extend(former);
            self.add(&id, &mut slice, &mut claims);
        }
        loop {
            while let Some(claim) = claims.pop() {
                if followed.insert(claim) {
                    for id in self.claims.claimants(claim) {
                        self.add(id, &mut slice, &mut claims);
                    }
                }
            }
            let part = self.join(&self.with_base(&slice));
            if !self.is_local(&part) {
                return None;
            }
            let services = names(&slice, SERVICE);
            let rivals = self.numbers.rivals(&services, &part.numbers);
            claims.extend(rivals.iter().map(|it| Claim::Service(it.as_str()).digest()));
            if claims.iter().all(|it| followed.contains(it)) {
                self.numbers.replace(&services, part.numbers);
                self.cluster.splice(&slice, part.cluster);
                return Some(slice);
            }
        }
    }

    fn add(&self, id: &ObjectId, slice: &mut Slice, claims: &mut Vec<u64>) {
        slice.entry(id.clone()).or_insert_with(|| {
            let relations = Relations::of(&self.owners, id);
            claims.extend(&relations.claims);
            relations
        });
    }

    /// A slice with the records of the base that it refers to: one copy of each, unless they may disagree.
    fn with_base(&self, slice: &Slice) -> Selection {
        let mut selection = if self.base_refusals.is_empty() {
            Selection::new()
        } else {
            self.whole_base()
        };
        let mut select = |owner: &NodeName, key: &Arc<str>| {
            selection
                .entry(owner.clone())
                .or_default()
                .insert(key.clone())
        };
        let (node, mut shared) = (
            "node".into(),
            BTreeSet::from(["ingress", "gateway"].map(str::to_owned)),
        );
        for (id, relations) in slice {
            select(&id.0, &id.1);
            select(&id.0, &node);
            for name in relations.nodes.iter().filter_map(|it| it.parse().ok()) {
                select(&name, &node);
            }
            shared.extend(relations.network.iter().map(|it| format!("network/{it}")));
        }
        for (key, copies) in shared
            .iter()
            .filter_map(|it| self.base.get_key_value(it.as_str()))
        {
            for owner in copies.keys().take(1) {
                select(owner, key);
            }
        }
        selection
    }

    fn whole_base(&self) -> Selection {
        let mut selection = Selection::new();
        for (key, copies) in &self.base {
            for owner in copies.keys() {
                selection
                    .entry(owner.clone())
                    .or_default()
                    .insert(key.clone());
            }
        }
        selection
    }

    fn join(&mut self, selection: &Selection) -> Resolution {
        self.objects_joined += selection.values().map(|it| it.len() as u64).sum::<u64>();
        join_selected(
            &self.owners,
            selection,
            self.cluster.topology.data_path_port,
        )
    }

    /// Whether a join has had no effect beyond the claims of its objects. A lost node yields its address to a task.
    fn is_local(&self, result: &Resolution) -> bool {
        let of_base = result
            .cluster
            .refusals
            .iter()
            .filter(|it| is_base(&record::object(&it.object.key)));
        !result.is_entangled && of_base.eq(&self.base_refusals)
    }
}

impl Cluster {
    /// Replaces all that comes from the objects of a slice by their new join.
    fn splice(&mut self, slice: &Slice, new: Self) {
        let (all, part) = (&mut self.topology, &new.topology);
        let service_names: BTreeSet<ServiceName> = names(slice, SERVICE);
        let endpoints = all
            .endpoints
            .subset(&names::<EndpointName>(slice, ENDPOINT));
        let tasks = all.tasks.subset(endpoints.values().map(|it| &it.task));
        let services = all.services.subset(&service_names);
        let backends = all.backends.subset(&Vec::from_iter(
            services.values().flat_map(|it| it.backends()),
        ));
        let steering = all.steering.services.subset(&service_names);
        all.endpoints.splice(&endpoints, &part.endpoints);
        all.tasks.splice(&tasks, &part.tasks);
        all.services.splice(&services, &part.services);
        all.backends.splice(&backends, &part.backends);
        all.steering
            .services
            .splice(&steering, &part.steering.services);
        // A slice has an endpoint or a service from all of its owners.
        let keys = BTreeSet::from_iter(slice.keys().map(|id| &*id.1).filter(|it| !is_base(it)));
        self.refusals
            .retain(|it| !keys.contains(&*record::object(&it.object.key)));
        self.refusals.extend(new.refusals);
        self.refusals.sort();
        self.refusals.dedup();
        self.untold.retain(|it| !keys.contains(it.as_str()));
        self.untold.extend(new.untold);
    }
}

fn names<N: FromStr + Ord>(slice: &Slice, prefix: &str) -> BTreeSet<N> {
    slice
        .keys()
        .filter_map(|id| id.1.strip_prefix(prefix)?.parse().ok())
        .collect()
}

fn is_base(key: &str) -> bool {
    !key.starts_with(ENDPOINT) && !key.starts_with(SERVICE)
}

/// Whether several nodes describe one thing by this key.
fn is_shared(key: &str) -> bool {
    matches!(key, "ingress" | "gateway") || key.starts_with("network/")
}
