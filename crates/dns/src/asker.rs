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
        let whole = self
            .zones
            .iter()
            .find_map(|it| Some((&**it, it.find(name)?)));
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
