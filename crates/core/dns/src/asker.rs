//! One task's view of the names.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use model::NetworkName;

use super::zone::{Named, Zone};

/// One task's view of the names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asker {
    /// In the order of the search.
    pub(super) zones: Vec<Arc<Zone>>,
    /// The networks that answer for a service only if no other has it.
    pub(super) avoided: BTreeSet<NetworkName>,
    /// Whether none of its networks has a gateway.
    pub(super) is_isolated: bool,
}

impl Asker {
    pub(super) const fn is_isolated(&self) -> bool {
        self.is_isolated
    }

    /// Look-up of a name, with its network. Each network is searched for the whole name first.
    pub(super) fn find(&self, name: &[u8]) -> Option<(&Zone, &Named)> {
        let mut all = self
            .zones
            .iter()
            .filter_map(|it| Some((&**it, it.find(name)?)));
        let mut whole = all.next();
        // A service that joins or leaves a network has its tasks on others. Another service with that name is no substitute.
        let faults =
            |(zone, it): &(&Zone, &Named)| (it.lacks_tasks, self.avoided.contains(zone.network()));
        if let Some(service) = whole
            .filter(|it| faults(it) != (false, false))
            .and_then(|it| it.0.service(name))
        {
            let others = all.filter(|it| it.0.service(name).as_ref() == Some(&service));
            whole = whole.into_iter().chain(others).min_by_key(faults);
        }
        whole.or_else(|| {
            let mut zones = self.zones.iter();
            zones.find_map(|it| Some((&**it, it.find_full(name)?)))
        })
    }

    /// The same answers by the order of zones alone, as saved views give them.
    pub(super) fn flattened(mut self) -> Self {
        let is_avoided = |it: &&Arc<Zone>| self.avoided.contains(it.network());
        let later = self
            .zones
            .iter()
            .skip_while(|it| !is_avoided(it))
            .filter(|it| !is_avoided(it));
        let chosen = later.map(|zone| {
            zone.with_services(|name| {
                self.zones
                    .iter()
                    .filter(is_avoided)
                    .any(|it| it.find(name).is_some())
                    && self
                        .find(name)
                        .is_some_and(|it| std::ptr::eq(it.0, &raw const **zone))
            })
        });
        let chosen = Vec::from_iter(chosen.map(Arc::new));
        self.zones.splice(..0, chosen);
        self
    }

    /// As [`Zone::owner`], in the network of the address.
    pub(super) fn owner(&self, address: IpAddr) -> Option<Option<String>> {
        self.zones.iter().find_map(|zone| zone.owner(address))
    }
}
