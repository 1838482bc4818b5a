//! Objects that are joined together.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::str::FromStr;

use model::persistent::Persistent as _;
use model::{EndpointName, ServiceName};

use super::Cluster;
use super::base::is_base;
use super::claims::{Claim, ClaimIndex, ObjectId, Relations};
use super::numbers::ServiceNumbers;
use crate::record::{self, ENDPOINT, SERVICE};

/// Some objects, with all others that share a claim with one of them.
#[derive(Debug, Default)]
pub(super) struct Slice {
    pub(super) objects: BTreeMap<ObjectId, Relations>,
    followed: BTreeSet<u64>,
}

impl Slice {
    /// Adds objects, the claimants of `claims`, and all that these reach. Returns whether there was a new claim.
    pub(super) fn extend(
        &mut self,
        index: &ClaimIndex,
        mut relations_of: impl FnMut(&ObjectId) -> Relations,
        objects: impl IntoIterator<Item = ObjectId>,
        mut claims: Vec<u64>,
    ) -> bool {
        let known = self.followed.len();
        let mut add = |id, claims: &mut Vec<u64>| {
            self.objects.entry(id).or_insert_with_key(|id| {
                let relations = relations_of(id);
                claims.extend(&relations.claims);
                relations
            });
        };
        for id in objects {
            add(id, &mut claims);
        }
        while let Some(claim) = claims.pop() {
            if self.followed.insert(claim) {
                for id in index.claimants(claim) {
                    add(id.clone(), &mut claims);
                }
            }
        }
        self.followed.len() > known
    }

    /// The objects for which `is_needed` holds, with all that they reach.
    pub(super) fn reached_from(
        &self,
        index: &ClaimIndex,
        is_needed: impl Fn(&ObjectId, &Relations) -> bool,
    ) -> BTreeMap<&ObjectId, &Relations> {
        let all = self.objects.iter();
        let mut reached = BTreeMap::from_iter(all.filter(|(id, object)| is_needed(id, object)));
        // Breadth first, since the claims of services usually reach all their tasks.
        let mut claims = VecDeque::from_iter(reached.values().flat_map(|object| &object.claims));
        let mut followed = BTreeSet::new();
        while reached.len() < self.objects.len()
            && let Some(claim) = claims.pop_front()
        {
            if !followed.insert(claim) {
                continue;
            }
            let claimants = index.claimants(*claim);
            for (id, object) in claimants.filter_map(|id| self.objects.get_key_value(id)) {
                if reached.insert(id, object).is_none() {
                    claims.extend(&object.claims);
                }
            }
        }
        reached
    }

    /// Adds the preferred numbers of the services that are not `joined`.
    pub(super) fn add_preferred(
        &self,
        joined: &BTreeMap<&ObjectId, &Relations>,
        numbers: &mut ServiceNumbers,
    ) {
        let mut descriptions = BTreeMap::<_, Vec<_>>::new();
        for (id, object) in &self.objects {
            if let Some(service) = id.1.strip_prefix(SERVICE)
                && !object.claims.is_empty()
                && !joined.contains_key(id)
            {
                descriptions.entry(service).or_default().push(object);
            }
        }
        for (service, descriptions) in descriptions {
            numbers.add_preferred(service, &descriptions);
        }
    }

    /// The digest of each service's own claim.
    pub(super) fn services(&self) -> BTreeSet<u64> {
        let names = self.objects.keys();
        let names = names.filter_map(|id| id.1.strip_prefix(SERVICE));
        names.map(|name| Claim::Service(name).digest()).collect()
    }

    /// Replaces all that a cluster has from these objects by their `new` join.
    pub(super) fn splice(&self, cluster: &mut Cluster, new: Cluster) {
        let (all, part) = (&mut cluster.topology, &new.topology);
        let service_names: BTreeSet<ServiceName> = self.names(SERVICE);
        let endpoint_names: BTreeSet<EndpointName> = self.names(ENDPOINT);
        let endpoints = all.endpoints.subset(&endpoint_names);
        let thin_endpoints = all.thin_endpoints.subset(&endpoint_names);
        let tasks = endpoints.values().map(|endpoint| &endpoint.task);
        let tasks = all.tasks.subset(tasks);
        let services = all.services.subset(&service_names);
        let backends = Vec::from_iter(services.values().flat_map(|service| service.backends()));
        let backends = all.backends.subset(&backends);
        let steering = all.steering.services.subset(&service_names);
        all.endpoints.splice(&endpoints, &part.endpoints);
        all.thin_endpoints
            .splice(&thin_endpoints, &part.thin_endpoints);
        all.tasks.splice(&tasks, &part.tasks);
        all.services.splice(&services, &part.services);
        all.backends.splice(&backends, &part.backends);
        all.steering
            .services
            .splice(&steering, &part.steering.services);
        // A slice has an endpoint or a service from all of its owners.
        let keys = self.objects.keys().map(|id| &*id.1);
        let keys = BTreeSet::from_iter(keys.filter(|key| !is_base(key)));
        let refusals = &mut cluster.refusals;
        refusals.retain(|refusal| !keys.contains(&*record::object(&refusal.object.key)));
        refusals.extend(new.refusals);
        refusals.sort();
        refusals.dedup();
        cluster.untold.retain(|key| !keys.contains(key.as_str()));
        cluster.untold.extend(new.untold);
    }

    fn names<N: FromStr + Ord>(&self, prefix: &str) -> BTreeSet<N> {
        let ids = self.objects.keys();
        ids.filter_map(|id| id.1.strip_prefix(prefix)?.parse().ok())
            .collect()
    }
}
