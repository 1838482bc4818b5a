//! One task's view of the names.

use std::net::IpAddr;
use std::sync::Arc;

use super::zone::{Named, Zone};

/// One task's view of the names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asker {
    /// In the order of the search.
    pub(super) zones: Vec<Arc<Zone>>,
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
        if let Some(service) = whole
            .filter(|it| it.1.lacks_tasks)
            .and_then(|it| it.0.service(name))
        {
            whole = all
                .find(|(zone, it)| !it.lacks_tasks && zone.service(name).as_ref() == Some(&service))
                .or(whole);
        }
        whole.or_else(|| {
            let mut zones = self.zones.iter();
            zones.find_map(|it| Some((&**it, it.find_full(name)?)))
        })
    }

    /// As [`Zone::owner`], in the network of the address.
    pub(super) fn owner(&self, address: IpAddr) -> Option<Option<String>> {
        self.zones.iter().find_map(|zone| zone.owner(address))
    }
}
