//! The zones, preferences and rates of the whole cluster.

use std::collections::BTreeMap;

use model::ServiceName;
use model::steering::{ServiceSteering, Steering};

use super::Owner;
use crate::part::NodeSteering;
use crate::record::SERVICE;

/// Joins the records of all nodes. Dead nodes count only for services that no live node has: they would keep a
/// setting that has been removed.
pub(super) fn join(owners: &[Owner<'_>]) -> Steering {
    let mut steering = Steering::default();
    let mut newest = BTreeMap::<String, (bool, ServiceSteering)>::new();
    for owner in owners {
        let own = NodeSteering::decode(owner.records.iter().copied());
        let zone = own.zone.map(|it| (owner.name.clone(), it));
        steering.zones.extend(zone);
        let is_alive = owner.dead_since.is_none();
        for (name, settings) in own.services {
            let rank = (is_alive, settings.generation);
            if newest
                .get(&name)
                .is_none_or(|it| (it.0, it.1.generation) < rank)
            {
                newest.insert(name, (is_alive, settings));
            }
        }
    }
    if newest.values().any(|(is_alive, _)| !is_alive) {
        let alive = owners.iter().filter(|it| it.dead_since.is_none());
        let records = alive.flat_map(|it| &it.records);
        for name in records.filter_map(|(key, _)| key.strip_prefix(SERVICE)) {
            if newest.get(name).is_some_and(|(is_alive, _)| !is_alive) {
                newest.remove(name);
            }
        }
    }
    let services = newest.into_iter();
    let services =
        services.filter_map(|(name, (_, it))| Some((name.parse::<ServiceName>().ok()?, it)));
    steering.services = services.collect();
    steering
}
