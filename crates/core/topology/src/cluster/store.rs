//! The join of all records, at the cost of those that have changed.
//!
//! Endpoints and services affect each other only through [`claims`](super::claims) and [`numbers`](super::numbers). So
//! the store follows these from the changed objects, joins the objects that it reaches, and replaces their part of the
//! topology. Usually that is one service with its tasks. Conflicts thus have one implementation, and one that lasts
//! slows no other change. With a [`view`](super::view), objects that reach nothing in the view are not joined at all.
//!
//! The other records are the [`base`](super::base). All records are joined again when the ingress network changes, when
//! the base changes while it has a conflict, and as long as an address has to be allocated.

mod lookup;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::persistent::{changed_keys, changes};
use model::{Failure, NodeName, Port};

use super::base::{Base, is_base, select};
use super::claims::{Claim, ClaimIndex, ObjectId, Relations};
use super::numbers::NumberIndex;
use super::owners::{OwnerState, Owners, Selection, join_all, join_selected};
use super::slice::Slice;
use super::view::{Mesh, View};
use super::{Cluster, RecordName, Resolution};
use crate::{Topology, record};

pub use lookup::Wanted;

/// Most changed objects in one join. A join holds its records several times over, and the allocator keeps that memory.
const BATCH: usize = 64;

/// The records of all nodes with their join. A clone shares nearly all memory.
#[derive(Clone, Debug)]
pub struct Store {
    owners: Owners,
    /// `None` if it holds the whole cluster.
    view: Option<View>,
    cluster: Cluster,
    claims: ClaimIndex,
    numbers: NumberIndex,
    base: Base,
    /// The refusals in a join of the base alone.
    base_refusals: Vec<Failure<RecordName>>,
    /// Whether the last result is not the sum of independent parts.
    is_entangled: bool,
    objects_joined: u64,
}

/// Objects that are to be joined again.
type Changed = BTreeMap<ObjectId, Change>;

#[derive(Default)]
struct Change {
    former_claims: Vec<u64>,
    /// The present relations, if the object's records have been decoded already.
    relations: Option<Relations>,
}

impl Store {
    /// A cluster without nodes, which will be held whole.
    #[must_use]
    pub fn new(data_path_port: Port) -> Self {
        Self {
            owners: Owners::new(),
            view: None,
            cluster: Cluster {
                topology: Topology::empty(data_path_port),
                refusals: Vec::new(),
                untold: BTreeSet::new(),
            },
            claims: ClaimIndex::default(),
            numbers: NumberIndex::default(),
            base: Base::default(),
            base_refusals: Vec::new(),
            is_entangled: false,
            objects_joined: 0,
        }
    }

    /// A cluster without nodes, of which only the part that `node` needs will be held: the networks that the node's own
    /// records name, and the published ports. [`Store::add_to`] finds the rest.
    #[must_use]
    pub fn of_node(data_path_port: Port, node: NodeName, mesh: Mesh) -> Self {
        Self::with_view(data_path_port, View::new(node, mesh))
    }

    fn with_view(data_path_port: Port, view: View) -> Self {
        let mut store = Self {
            view: Some(view),
            ..Self::new(data_path_port)
        };
        store.cluster = store.reduce(store.cluster.clone());
        store
    }

    /// Returns the [`join`](super::join) of these records, or the node's part of it.
    pub fn update(&mut self, owners: &Owners) -> &Cluster {
        if self.owners != *owners {
            let old = std::mem::replace(&mut self.owners, owners.clone());
            let (mut changed, has_other_base) = self.index(&old);
            let networks = self.view.as_mut().map(|view| view.update(owners));
            for network in networks.into_iter().flatten() {
                self.add_claimants(&Claim::UsesNetwork(&network), &mut changed);
            }
            let is_local = !has_other_base || self.join_base(&old, &mut changed);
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

    /// Returns a check, for another thread, that the present result follows from the present records alone. A node's
    /// part is compared with a new store, since a join of all records would need the memory that the part saves.
    pub fn audit(&self) -> impl FnOnce() -> bool + Send + use<> {
        let (owners, cluster) = (self.owners.clone(), self.cluster.clone());
        let (view, port) = (self.view.clone(), cluster.topology.data_path_port);
        move || match view {
            Some(view) => *Self::with_view(port, view).update(&owners) == cluster,
            None => join_all(&owners, port).cluster == cluster,
        }
    }

    /// Joins all records.
    pub fn rebuild(&mut self) -> &Cluster {
        let records = self.owners.values().map(|owner| owner.records.len() as u64);
        self.objects_joined += records.sum::<u64>();
        let all = join_all(&self.owners, self.cluster.topology.data_path_port);
        self.is_entangled = !self.is_local(&all);
        self.numbers = NumberIndex::default();
        self.numbers.replace(&BTreeSet::new(), all.numbers);
        self.cluster = self.reduce(all.cluster);
        &self.cluster
    }

    fn reduce(&self, mut cluster: Cluster) -> Cluster {
        if let Some(view) = &self.view {
            view.reduce(&mut cluster, &self.owners);
        }
        cluster
    }

    /// Takes the records into the indexes. Returns the changed objects, and whether the join of the base may have changed.
    fn index(&mut self, old: &Owners) -> (Changed, bool) {
        let (mut changed, mut has_other_base, absent) =
            (Changed::new(), false, OwnerState::default());
        for (owner, before, after) in changes(old, &self.owners) {
            let after = after.unwrap_or(&absent);
            for key in after.changed_since(before.unwrap_or(&absent)) {
                if is_base(&key) {
                    has_other_base |= self.base.set(owner, &key, after.records.get(&key));
                    has_other_base |= !self.base_refusals.is_empty();
                }
                let id = Arc::new((owner.clone(), key));
                let [before, after] = [old, &self.owners].map(|owners| Relations::of(owners, &id));
                self.claims.replace(&id, &before, &after);
                if !(before.claims.is_empty() && after.claims.is_empty()) {
                    let change = Change {
                        former_claims: before.claims,
                        relations: Some(after),
                    };
                    changed.insert(id, change);
                }
            }
        }
        (changed, has_other_base)
    }

    fn add_claimants(&self, claim: &Claim<'_>, changed: &mut Changed) {
        for id in self.claims.claimants(claim.digest()) {
            changed.entry(id.clone()).or_default();
        }
    }

    /// Joins the base, and adds the objects that depend on its changes. Returns whether no others do.
    fn join_base(&mut self, former: &Owners, changed: &mut Changed) -> bool {
        let mut selection = Selection::new();
        self.base.select_distinct(&mut selection);
        let mut base = self.join(&selection);
        if !base.cluster.refusals.is_empty() {
            // Each copy of a record has a refusal of its own.
            self.base.select_all(&mut selection);
            base = self.join(&selection);
        }
        let former_refusals = std::mem::replace(&mut self.base_refusals, base.cluster.refusals);
        let (old, new) = (&self.cluster.topology, base.cluster.topology);
        let mut former_keys = former.values().flat_map(|owner| owner.records.keys());
        let has_other_ingress =
            old.ingress != new.ingress && former_keys.any(|key| !is_base(&record::object(key)));
        if base.is_entangled
            || has_other_ingress
            || !former_refusals.is_empty()
            || !self.base_refusals.is_empty()
        {
            return false;
        }
        for name in changed_keys(&old.networks, &new.networks) {
            self.add_claimants(&Claim::UsesNetwork(name.as_str()), changed);
        }
        for name in changed_keys(&old.nodes, &new.nodes) {
            self.add_claimants(&Claim::UsesNode(name.as_str()), changed);
            let owner = self.owners.get(&name);
            for key in owner.into_iter().flat_map(OwnerState::objects) {
                changed.entry(Arc::new((name.clone(), key))).or_default();
            }
        }
        let old = &mut self.cluster.topology;
        (old.ingress, old.nodes, old.networks, old.steering.zones) =
            (new.ingress, new.nodes, new.networks, new.steering.zones);
        true
    }

    /// Joins the changed objects, with all that they can affect. Returns `false` if that may be any.
    fn join_changed(&mut self, mut changed: Changed) -> bool {
        // Objects with a past go together: a task or a number may have passed from one to another.
        let with_past = changed
            .iter()
            .filter(|(_, change)| !change.former_claims.is_empty());
        let mut batch = Vec::from_iter(with_past.map(|(id, _)| id.clone()));
        while !changed.is_empty() {
            batch.extend(changed.keys().take(BATCH).cloned());
            if !self.join_batch(std::mem::take(&mut batch), &mut changed) {
                return false;
            }
        }
        true
    }

    /// Joins some objects, and removes all that they reach from `changed`. Returns `false` if they may affect any.
    fn join_batch(&mut self, batch: Vec<ObjectId>, changed: &mut Changed) -> bool {
        let changes = batch.iter().filter_map(|id| changed.get(id));
        let former_claims = changes.flat_map(|change| &change.former_claims);
        let former_claims = former_claims.copied().collect();
        let owners = self.owners.clone();
        let mut relations_of = |id: &ObjectId| {
            let decoded = changed.remove(id).and_then(|change| change.relations);
            decoded.unwrap_or_else(|| Relations::of(&owners, id))
        };
        let mut slice = Slice::default();
        slice.extend(&self.claims, &mut relations_of, batch, former_claims);
        // Only a join resolves a collision of numbers, also among objects that the node does not need.
        let mut has_collision = false;
        loop {
            let view = self.view.as_ref().filter(|_| !has_collision);
            let joined = slice.reached_from(&self.claims, |id, relations| {
                view.is_none_or(|view| view.needs(id, relations))
            });
            let mut part = self.join(&self.with_base(&joined));
            if !self.is_local(&part) {
                return false;
            }
            if joined.len() < slice.objects.len() {
                slice.add_preferred(&joined, &mut part.numbers);
                if part.numbers.has_collision() {
                    has_collision = true;
                    continue;
                }
            }
            let services = slice.services();
            let rivals = self.numbers.rivals(&services, &part.numbers);
            if !slice.extend(&self.claims, &mut relations_of, [], rivals) {
                self.numbers.replace(&services, part.numbers);
                let part = self.reduce(part.cluster);
                slice.splice(&mut self.cluster, part);
                return true;
            }
            has_collision = true;
        }
    }

    /// Objects with the records of the base that they refer to: one copy of each, unless they may disagree.
    fn with_base(&self, objects: &BTreeMap<&ObjectId, &Relations>) -> Selection {
        let mut selection = Selection::new();
        if !self.base_refusals.is_empty() {
            self.base.select_all(&mut selection);
        }
        let (node, mut networks) = (record::NODE.into(), BTreeSet::new());
        for (id, relations) in objects {
            select(&mut selection, &id.0, &id.1);
            select(&mut selection, &id.0, &node);
            for name in relations.nodes.iter().filter_map(|name| name.parse().ok()) {
                select(&mut selection, &name, &node);
            }
            networks.extend(&relations.network);
        }
        let networks = networks
            .into_iter()
            .map(|name| [record::NETWORK, name].concat());
        for key in networks.chain(["ingress", "gateway"].map(str::to_owned)) {
            self.base.select_one(&mut selection, &key);
        }
        selection
    }

    fn join(&mut self, selection: &Selection) -> Resolution {
        self.objects_joined += selection
            .values()
            .map(|keys| keys.len() as u64)
            .sum::<u64>();
        join_selected(
            &self.owners,
            selection,
            self.cluster.topology.data_path_port,
        )
    }

    /// Whether a join has had no effect beyond the claims of its objects. A lost node yields its address to a task.
    fn is_local(&self, result: &Resolution) -> bool {
        let refusals = result.cluster.refusals.iter();
        let of_base = refusals.filter(|refusal| is_base(&record::object(&refusal.object.key)));
        !result.is_entangled && of_base.eq(&self.base_refusals)
    }
}
