//! Usage of the eBPF maps.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use abi::Seen;

use super::host::NEARLY_FULL;
use super::{CheckInput, Finding};
use crate::kernel::bpf::{LinkNames, Maps, TableError};
use crate::problem::{Problem, ProblemCode};
use crate::tables::{FrontendKey, MapUsage, TableLocation, Tables};

/// Effect of a full map, and the remedy.
const WHEN_FULL: [(&str, &str, &str); 15] = [
    (
        "flows",
        "established flows stay; new flows remain in the map of half-open flows, where newer ones may evict them",
        "a larger --flow-capacity; an existing table keeps its size until `netd cleanup`",
    ),
    (
        "embryos",
        "the oldest half-open flow is evicted; established flows are not affected",
        "",
    ),
    (
        "masqueraded",
        "tasks make no new connections to the outside",
        "`masquerade = \"nftables\"`",
    ),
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

const REFUSED: &str = "new objects that need it are left out, and all others go on";
const DENIED: &str = "the network policy refuses connections that new rules or clients need";
const FEWER_RULES: &str = "fewer rules in network policies";
const SMALLER: &str = "a smaller topology";

/// Counts the entries of every map that can fill up.
pub(super) fn map_usage(maps: &Maps) -> Result<Vec<MapUsage>, TableError> {
    let flows = maps.flows.count(|_, _| true)?;
    let embryos = maps.embryos.count(|_, flow| Seen(flow.seen).is_flow())?;
    let (tables, locations) = maps.observe(&LinkNames::new())?;
    let mut usage = vec![
        MapUsage::new("flows", flows, maps.flows.capacity()),
        MapUsage::new("embryos", embryos, maps.embryos.capacity()),
    ];
    if tables.masquerade.first != 0 {
        usage.push(MapUsage::new(
            "masqueraded",
            maps.masqueraded.count(|_, _| true)?,
            maps.masqueraded.capacity(),
        ));
    }
    usage.extend(MapUsage::of(maps, &tables, &locations));
    Ok(usage)
}

impl MapUsage {
    fn new(name: &'static str, used: usize, capacity: u32) -> Self {
        Self {
            name,
            used: used as u64,
            capacity: capacity.into(),
        }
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
            Problem::new(ProblemCode::Capacity, message, SMALLER)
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
    let applied = WHEN_FULL.iter().find(|(it, ..)| *it == name);
    let (when_full, advice) = applied.map_or(("", ""), |(_, what, advice)| (*what, *advice));
    let message = format!("{used} of {capacity} entries; when it is full, {when_full}");
    // Maps that evict their oldest entries are normally full.
    if advice.is_empty() || used * 100 < capacity * NEARLY_FULL {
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
        assert_eq!(verdict("embryos", 100), Verdict::Ok, "it evicts its oldest");
    }
}
