//! Usage of the eBPF maps.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use super::host::NEARLY_FULL;
use super::{CheckInput, Finding};
use crate::kernel::bpf::{Maps, TableError};
use crate::problem::{Problem, ProblemCode};
use crate::tables::{FrontendKey, MapUsage, TableLocation, Tables};

/// Effect of a full map, and the remedy.
const WHEN_FULL: [(&str, &str, &str); 14] = [
    (
        "flows",
        DISPLACED,
        "a larger `flow_capacity`, and a restart of netd",
    ),
    ("masqueraded", DISPLACED, "`masquerade = \"nftables\"`"),
    ("endpoints", REFUSED, SMALLER),
    ("services", REFUSED, SMALLER),
    ("published", REFUSED, SMALLER),
    ("backends", REFUSED, SMALLER),
    (
        "picks",
        "changed services are balanced unevenly",
        "services with fewer backends or smaller weights",
    ),
    ("interfaces", REFUSED, SMALLER),
    ("networks", REFUSED, SMALLER),
    ("nodes", REFUSED, SMALLER),
    ("allowed", REFUSED, SMALLER),
    ("identities", DENIED, SMALLER),
    ("rules", DENIED, FEWER_RULES),
    ("prefixes", DENIED, FEWER_RULES),
];

const DISPLACED: &str = "the task or port with the most connections loses its idlest ones";
const REFUSED: &str = "new objects that need it are left out, and all others go on";
const DENIED: &str = "the network policy refuses connections that new rules or clients need";
const FEWER_RULES: &str = "fewer rules in network policies";
const SMALLER: &str = "a smaller topology";

impl MapUsage {
    fn new(name: &'static str, used: usize, capacity: u32) -> Self {
        Self {
            name,
            used: used as u64,
            capacity: capacity.into(),
        }
    }

    /// Usage of the maps that traffic fills and that do not evict by themselves.
    pub(crate) fn of_connections(maps: &Maps, masqueraded: usize) -> Result<Vec<Self>, TableError> {
        let flows = Self::new(
            "flows",
            maps.flows.count(|_, _| true)?,
            maps.flows.capacity(),
        );
        let masqueraded = Self::new("masqueraded", masqueraded, maps.masqueraded.capacity());
        Ok([flows, masqueraded]
            .into_iter()
            .filter(|it| it.capacity > 1)
            .collect())
    }

    /// The effect of a full map, and the remedy.
    fn when_full(&self) -> (&'static str, &'static str) {
        let row = WHEN_FULL.iter().find(|(name, ..)| *name == self.name);
        row.map_or(("", ""), |(_, effect, remedy)| (effect, remedy))
    }

    /// Usage of the maps that netd writes, if they hold `tables`.
    pub(crate) fn of(
        maps: &Maps,
        tables: &Tables,
        locations: &BTreeMap<FrontendKey, TableLocation>,
    ) -> Vec<Self> {
        let is_vip = |key: &&FrontendKey| matches!(key, FrontendKey::Service(_));
        let services = tables.frontends.keys().filter(is_vip).count();
        let published = tables.frontends.len() - services;
        let ranges = locations
            .values()
            .flat_map(|it| [it.range(), it.previous_range()]);
        let picks = ranges.collect::<HashSet<_>>().iter().map(Range::len).sum();
        vec![
            Self::new(
                "endpoints",
                tables.endpoints.len(),
                maps.endpoints.capacity(),
            ),
            Self::new("services", services, maps.services.capacity()),
            Self::new("published", published, maps.published.capacity()),
            Self::new("backends", tables.backends.len(), maps.backends.capacity()),
            // It grows only when it is full.
            Self::new("picks", picks, crate::kernel::bpf::MOST_PICKS),
            Self::new("interfaces", tables.ifaces.len(), maps.ifaces.capacity()),
            Self::new("networks", tables.networks.len(), maps.networks.capacity()),
            Self::new("nodes", tables.vteps.len(), maps.vteps.capacity()),
            Self::new("allowed", tables.allowed.len(), maps.allowed.capacity()),
            Self::new(
                "identities",
                tables.identities.len(),
                maps.identities.capacity(),
            ),
            Self::new("rules", tables.rules.len(), maps.rules.capacity()),
            Self::new("prefixes", tables.prefixes.len(), maps.prefixes.capacity()),
        ]
    }

    /// The warning for a map that is nearly full.
    pub(crate) fn warning(&self) -> Option<Problem> {
        let Self { name, capacity, .. } = *self;
        (self.used * 100 >= capacity * NEARLY_FULL).then(|| {
            let message =
                format!("map {name} uses at least {NEARLY_FULL} % of its {capacity} entries");
            Problem::new(ProblemCode::Capacity, message, self.when_full().1)
        })
    }
}

/// Reports the usage of each map.
pub(super) fn check_usage(input: &CheckInput) -> Vec<Finding> {
    input.map_usage.iter().map(judge).collect()
}

fn judge(fill: &MapUsage) -> Finding {
    let MapUsage {
        name,
        used,
        capacity,
    } = *fill;
    let (when_full, advice) = fill.when_full();
    let message = format!("{used} of {capacity} entries; when it is full, {when_full}");
    if used * 100 < capacity * NEARLY_FULL {
        Finding::ok("tables", name, message)
    } else if used < capacity {
        Finding::warn("tables", name, message, advice)
    } else {
        Finding::fail("tables", name, message, advice)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Verdict;
    use super::*;

    #[test]
    fn map_usage_determines_the_verdict() {
        let verdict = |name, used| {
            judge(&MapUsage {
                name,
                used,
                capacity: 100,
            })
            .verdict
        };
        assert_eq!(verdict("flows", 79), Verdict::Ok);
        assert_eq!(verdict("flows", 80), Verdict::Warn);
        assert_eq!(verdict("flows", 100), Verdict::Fail);
    }
}
