//! Maps that grow with the cluster.
//!
//! The kernel allocates a bucket or a slot for each possible entry at once: 73 MB for these maps at their limits. It cannot resize a
//! map, so one grows by a larger copy. Most copies are [swapped in](super::swapped). The others need the programs loaded again:
//! each packet reads those maps, and they grow once.

use std::collections::HashSet;
use std::fs;
use std::os::fd::AsFd as _;
use std::path::PathBuf;

use abi::{FlowKey, MOST_NODES};

use super::mapping::Ranges;
use super::maps::{Maps, open};
use super::object::{LoadError, Programs};
use super::pins::{self, PinError, Pins};
use super::swapped;
use super::sys::{self, MapInfo};
use super::table::{Plain, Table, TableError};

/// The maps, with their first and their largest capacities.
pub(super) const GROWING: [(&str, u32, u32); 16] = [
    ("ENDPOINTS", 1 << 15, 1 << 18),
    ("SERVICES", 1 << 15, 1 << 18),
    ("PUBLISHED", 1 << 15, 1 << 18),
    ("IDENTITIES", 1 << 15, 1 << 18),
    ("CURSORS", 1 << 15, 1 << 19),
    ("BACKENDS", 1 << 15, 1 << 20),
    ("LOADS", 1 << 15, 1 << 20),
    ("MEMBERS", 1 << 15, 1 << 18),
    // In one step and before its first entry: a copy would miss new connections.
    ("MASQUERADED", 1, MOST_MASQUERADED),
    // In one step, at `MANY_NODES`.
    ("VTEPS", 1 << 12, MOST_NODES),
    ("PATHS", 1 << 12, MOST_NODES),
    ("NEIGHBOURS", 1 << 12, MOST_NODES),
    ("TUNNELS", 1 << 12, MOST_NODES),
    ("VTEP_IDS", 1 << 12, 2 * MOST_NODES),
    // When the planner finds no room for a table.
    (PICKS, 1 << 17, MOST_PICKS),
    // To the capacity in the settings, in one step.
    (FLOWS, DEFAULT_FLOWS, u32::MAX),
];
/// The number of nodes that fill half of `VTEP_IDS`, which has two entries for a node with encryption.
const MANY_NODES: usize = 1024;
const PICKS: &str = "PICKS";
pub(crate) const FLOWS: &str = "FLOWS";
/// Entries of that map without a setting. Only its buckets take memory at once.
pub(crate) const DEFAULT_FLOWS: u32 = 1 << 18;
pub(super) const MOST_MASQUERADED: u32 = 1 << 19;
/// Largest array of backend tables: four times the budget of the hashing algorithms, for present, previous, new and
/// quarantined tables.
pub(crate) const MOST_PICKS: u32 = 1 << 21;

/// Flags of maps, from linux/bpf.h.
const NO_PREALLOC: u32 = 1;
const MMAPABLE: u32 = 1 << 10;
const INNER_MAP: u32 = 1 << 12;

/// Upper bounds of the objects in a desired state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Census {
    pub(crate) addresses: usize,
    pub(crate) vips: usize,
    pub(crate) ports: usize,
    pub(crate) identities: usize,
    pub(crate) backends: usize,
    pub(crate) nodes: usize,
    /// Entries in the lists for multicast.
    pub(crate) members: usize,
    pub(crate) masquerades: bool,
    /// The capacities that the array of backend tables and the flow map are to have.
    pub(crate) picks: u32,
    pub(crate) flows: u32,
}

impl Maps {
    /// The maps to replace, with their new capacities; none until one would be half full. New entries are written
    /// before old ones are removed.
    pub(crate) fn outgrown(&self, census: Census) -> Vec<(&'static str, u32)> {
        let Census {
            addresses,
            vips,
            ports,
            identities,
            backends,
            nodes,
            members,
            picks,
            masquerades,
            flows,
        } = census;
        let nodes = usize::from(nodes >= MANY_NODES) * MOST_NODES as usize;
        let usage = [
            (addresses, self.endpoints.capacity()),
            (vips, self.services.capacity()),
            (ports, self.published.capacity()),
            (identities, self.identities.capacity()),
            (2 * (vips + ports), self.cursors.capacity()),
            (backends, self.backends.capacity()),
            (backends, self.loads.capacity()),
            (members.min(addresses), self.members.capacity()),
            (
                usize::from(masquerades) * MOST_MASQUERADED as usize,
                self.masqueraded.capacity(),
            ),
            (nodes, self.vteps.capacity()),
            (nodes, self.routing.paths.capacity()),
            (nodes, self.routing.neighbours.capacity()),
            (nodes, self.tunnels.capacity()),
            (nodes, self.vtep_ids.capacity()),
        ];
        let short_of = |factor: usize| {
            GROWING.into_iter().zip(usage).filter_map(
                move |((name, _, limit), (entries, capacity))| {
                    let wanted = u32::try_from((factor * entries).next_power_of_two())
                        .map_or(limit, |it| it.min(limit));
                    (wanted > capacity).then_some((name, wanted))
                },
            )
        };
        let stated = [
            (PICKS, picks, self.backend_tables.capacity()),
            (FLOWS, flows, self.flows.capacity()),
        ];
        let mut larger =
            Vec::from_iter((stated.into_iter()).filter_map(|(name, wanted, capacity)| {
                (wanted > capacity).then_some((name, wanted))
            }));
        if !larger.is_empty() || short_of(2).next().is_some() {
            // Each growth takes a full pass, so it includes the maps that would be next.
            larger.extend(short_of(3));
        }
        larger
    }

    /// Replaces the maps of 0.10.0 that no outer map takes: its array of backend tables, and the maps that it has grown.
    pub(super) fn with_swappable_maps(self, pins: &Pins) -> Result<Self, LoadError> {
        let mut refused = Vec::new();
        for (name, ..) in GROWING {
            let present = swapped::info(name, &open(pins, name)?)?;
            if name == PICKS && present.map_flags & INNER_MAP == 0
                || swapped::needs_types(name) && present.btf_id == 0
            {
                refused.push((name, present.max_entries));
            }
        }
        if refused.is_empty() {
            return Ok(self);
        }
        self.pin_copies(pins, &refused)?;
        Ok(self.reopen(pins)?)
    }

    /// Pins larger copies in the places of maps. The attached programs go on with the old ones, and so does this value.
    pub(crate) fn pin_copies(
        &self,
        pins: &Pins,
        capacities: &[(&'static str, u32)],
    ) -> Result<(), LoadError> {
        for (name, ..) in GROWING {
            pins::remove(&staged(pins, name))?;
        }
        for &(name, capacity) in capacities {
            stage_empty(pins, name, capacity)?;
        }
        fill(pins, &self.endpoints)?;
        fill(pins, &self.services)?;
        fill(pins, &self.published)?;
        fill(pins, &self.identities)?;
        fill(pins, &self.cursors)?;
        fill(pins, &self.backends)?;
        fill_by(pins, &self.backend_tables, |from, to| {
            let [from_ranges, to] = [from, to].map(|it| Ranges::new(it, usize::MAX));
            to.write(0, &from_ranges.read(0..from.capacity())?)
        })?;
        fill(pins, &self.members)?;
        fill(pins, &self.vteps)?;
        fill(pins, &self.routing.paths)?;
        fill(pins, &self.routing.neighbours)?;
        fill(pins, &self.tunnels)?;
        fill(pins, &self.vtep_ids)?;
        fill(pins, &self.masqueraded)?;
        fill(pins, &self.flows)?;
        fill(pins, &self.loads)
    }

    /// Removes the flows that have ended in an `old` map since they were `copied`.
    pub(crate) fn catch_up_flows(
        &self,
        mut copied: Vec<FlowKey>,
        old: &Self,
    ) -> Result<(), TableError> {
        let left = HashSet::<_>::from_iter(old.flows.entries()?.into_iter().map(|it| it.0));
        copied.retain(|key| !left.contains(key));
        self.flows.remove_all(&copied).map(drop)
    }
}

impl Programs {
    /// Pins the maps of these programs again, after [`Maps::pin_copies`].
    pub(crate) fn discard_copies(&self) -> Result<(), PinError> {
        for (name, ..) in GROWING {
            pins::remove(&staged(self.pins(), name))?;
            pins::remove(&self.pins().maps().join(name))?;
        }
        self.restore_pins().map(drop)
    }
}

/// Creates a map like the pinned one. It gets the flags of this release.
fn stage_empty(pins: &Pins, name: &'static str, capacity: u32) -> Result<(), LoadError> {
    let present = swapped::info(name, &open(pins, name)?)?;
    let definition = MapInfo {
        max_entries: capacity,
        map_flags: match (name, present.map_type) {
            (PICKS, _) => MMAPABLE | INNER_MAP,
            (_, sys::HASH) => NO_PREALLOC,
            _ => present.map_flags,
        },
        ..present
    };
    let (copy, path) = (swapped::create(name, &definition)?, staged(pins, name));
    Ok(sys::object_pin(copy.as_fd(), &path)
        .map_err(|source| PinError::new("pin", &path, source))?)
}

fn fill<K: Plain, V: Plain>(pins: &Pins, map: &Table<K, V>) -> Result<(), LoadError> {
    fill_by(pins, map, |from, to| to.put_all(&from.entries()?))
}

/// A copy takes the place of its map only when it is complete: netd may end at any time.
fn fill_by<K: Plain, V: Plain>(
    pins: &Pins,
    map: &Table<K, V>,
    copy_entries: impl FnOnce(&Table<K, V>, &Table<K, V>) -> Result<(), TableError>,
) -> Result<(), LoadError> {
    let path = staged(pins, map.name());
    if path.exists() {
        let copy = sys::object_get(&path).map_err(|it| PinError::new("open", &path, it))?;
        copy_entries(map, &Table::new(map.name(), copy)?)?;
        fs::rename(&path, pins.maps().join(map.name()))
            .map_err(|it| PinError::new("rename", &path, it))?;
    }
    Ok(())
}

fn staged(pins: &Pins, name: &str) -> PathBuf {
    pins.maps().join(format!("{name}_LARGER"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Dataplane;
    use crate::handle::tests::settings;
    use crate::kernel::testing::in_node;
    use crate::names::Names;

    #[test]
    fn map_without_types_is_replaced_at_the_start_and_keeps_its_entries() {
        const NAME: &str = "ENDPOINTS";
        in_node("192.0.2.1/24", |directory| async move {
            let settings = settings(&directory);
            drop(Dataplane::open(settings.clone()).await.unwrap());
            let root = Names::new(&settings.instance).pins(&settings.bpffs);
            let pins = Pins::create(root).unwrap();
            let pinned = || swapped::info(NAME, &open(&pins, NAME).unwrap()).unwrap();

            // As 0.10.0 grows a map.
            let definition = MapInfo {
                max_entries: 1 << 16,
                ..pinned()
            };
            let grown = sys::map_create(NAME, &definition, None).unwrap();
            let [key, value] =
                [definition.key_size, definition.value_size].map(|size| vec![1; size as usize]);
            sys::update(grown.as_fd(), &key, &value, sys::Update::Any).unwrap();
            pins::remove(&pins.maps().join(NAME)).unwrap();
            sys::object_pin(grown.as_fd(), &pins.maps().join(NAME)).unwrap();
            assert_eq!(pinned().btf_id, 0);

            let _dataplane = Dataplane::open(settings).await.unwrap();
            assert_ne!(pinned().btf_id, 0);
            assert_eq!(pinned().max_entries, 1 << 16);
            let mut kept = vec![0; value.len()];
            sys::lookup(open(&pins, NAME).unwrap().as_fd(), &key, &mut kept).unwrap();
            assert_eq!(kept, value);
        });
    }
}
