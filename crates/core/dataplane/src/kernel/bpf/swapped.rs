//! The maps that the programs reach through an outer map (`ebpf/src/maps/swapped.rs`). Such a map can be replaced or
//! created without the verifier.
//!
//! Each is pinned under its own name, where 0.10.0 looks for it, too. The pin decides: the outer map only follows it.

use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::thread;

use abi::{
    Affinity, AffinityKey, DenialCount, DenialKey, RateKey, ReplyKey, endpoint, iface, service_flag,
};

use super::maps::{Maps, PINNED, open};
use super::object::{LoadError, Programs, lru_entries};
use super::pins::{PinError, Pins};
use super::sys::{self, MapInfo};
use super::table::{Table, TableError};
use super::typed;
use crate::tables::Tables;

macro_rules! with_outer {
    ($($name:literal),+ $(,)?) => {
        [$(($name, concat!($name, "_OUTER"))),+]
    };
}

/// The names of these maps, each with that of its outer map.
pub(super) const SWAPPED: [(&str, &str); 13] = with_outer![
    "AFFINITIES",
    "BACKENDS",
    "CURSORS",
    "DENIALS",
    "ENDPOINTS",
    "IDENTITIES",
    "LOADS",
    "MEMBERS",
    "PICKS",
    "PUBLISHED",
    "RATES",
    "REPLIES",
    "SERVICES",
];

/// Those whose values are plain numbers in the eBPF object. The others have structures.
const WITH_NUMBERS: [&str; 4] = ["CURSORS", "PICKS", "RATES", "REPLIES"];

/// An LRU map that is created at its first use: the kernel allocates all of its entries at once.
pub(super) struct Optional {
    pub(super) name: &'static str,
    /// Of a key and a value.
    sizes: [usize; 2],
    capacity: u32,
    is_needed: fn(&Tables) -> bool,
}

pub(super) const OPTIONAL: [Optional; 4] = [
    Optional {
        name: "AFFINITIES",
        sizes: [size_of::<AffinityKey>(), size_of::<Affinity>()],
        capacity: 65_536,
        is_needed: |tables| (tables.frontends.values()).any(|port| port.affinity_seconds != 0),
    },
    Optional {
        name: "RATES",
        sizes: [size_of::<RateKey>(), size_of::<u64>()],
        capacity: 16_384,
        is_needed: |tables| {
            (tables.frontends.values()).any(|port| port.flags & service_flag::RATE != 0)
        },
    },
    Optional {
        name: "REPLIES",
        sizes: [size_of::<ReplyKey>(), size_of::<u64>()],
        capacity: 16_384,
        is_needed: has_policy,
    },
    Optional {
        name: "DENIALS",
        sizes: [size_of::<DenialKey>(), size_of::<DenialCount>()],
        capacity: 8192,
        is_needed: has_policy,
    },
];

fn has_policy(tables: &Tables) -> bool {
    !tables.identities.is_empty()
        || (tables.ifaces.values()).any(|link| link.flags & iface::GUARDED != 0)
        || (tables.endpoints.values()).any(|task| task.value.flags & endpoint::GUARDED != 0)
}

pub(super) fn is_optional(name: &str) -> bool {
    OPTIONAL.iter().any(|map| map.name == name)
}

/// Whether the programs get a larger copy of this map without being loaded again.
pub(crate) fn is_swapped(name: &str) -> bool {
    SWAPPED.iter().any(|(inner, _)| *inner == name)
}

/// The names of the maps that the programs are bound to.
pub(super) fn bound() -> impl Iterator<Item = &'static str> {
    PINNED.into_iter().chain(SWAPPED.map(|(_, outer)| outer))
}

/// The names of all maps that may have a pin.
pub(super) fn all() -> impl Iterator<Item = &'static str> {
    bound().chain(SWAPPED.map(|(inner, _)| inner))
}

/// Opens every pinned map.
pub(super) fn open_all(pins: &Pins) -> Result<Vec<(&'static str, OwnedFd)>, TableError> {
    let present = all().filter(|name| !is_optional(name) || pins.maps().join(name).exists());
    present.map(|name| Ok((name, open(pins, name)?))).collect()
}

impl Programs {
    /// Creates the optional maps that `tables` need. Call it before they are written.
    pub(crate) fn provide(&mut self, maps: &Maps, tables: &Tables) -> Result<(), LoadError> {
        let lacks = |map: &&Optional| self.map(map.name).is_none() && (map.is_needed)(tables);
        let missing = Vec::from_iter(OPTIONAL.iter().filter(lacks));
        for map in missing {
            let [key_size, value_size] = map.sizes.map(|size| size.try_into().unwrap_or(0));
            let definition = MapInfo {
                map_type: sys::LRU_HASH,
                key_size,
                value_size,
                max_entries: lru_entries(map.capacity),
                ..MapInfo::default()
            };
            let created = create(map.name, &definition)?;
            self.point(map.name, &created)?;
            let path = self.pins().maps().join(map.name);
            sys::object_pin(created.as_fd(), &path)
                .map_err(|source| PinError::new("pin", &path, source))?;
            self.maps.push((map.name, created));
            maps.open_denials(self.pins())?;
            tracing::debug!(map = map.name, "eBPF map created");
        }
        Ok(())
    }

    /// Has the programs use the maps that are pinned now. When it returns, no program uses a replaced map any more.
    pub(crate) fn swap_maps(&mut self) -> Result<(), TableError> {
        self.maps = open_all(self.pins())?;
        self.point_all()
    }

    /// The kernel waits for all running programs after each change of an outer map, so the changes are made together.
    pub(super) fn point_all(&self) -> Result<(), TableError> {
        let mut stale = Vec::new();
        for (name, map) in self.maps.iter().filter(|(name, _)| is_swapped(name)) {
            if self.outer(name)?.get(&0)? != Some(info(name, map)?.id.cast_signed()) {
                stale.push((*name, map));
            }
        }
        thread::scope(|scope| {
            let start = |(name, map)| scope.spawn(move || self.point(name, map));
            let threads = Vec::from_iter(stale.into_iter().map(start));
            threads.into_iter().try_for_each(joined)
        })
    }

    /// Returns when every program that is running has ended.
    pub(crate) fn await_running(&self) -> Result<(), TableError> {
        let name = "ENDPOINTS";
        self.point(name, self.map(name).ok_or(TableError::Missing(name))?)
    }

    fn point(&self, name: &'static str, map: &OwnedFd) -> Result<(), TableError> {
        self.outer(name)?.put(&0, &map.as_raw_fd())
    }

    /// An outer map is written with a descriptor, and read as the inner map's number.
    fn outer(&self, name: &'static str) -> Result<Table<u32, i32>, TableError> {
        let pair = SWAPPED.iter().find(|(inner, _)| *inner == name);
        let outer = pair.and_then(|(_, outer)| self.map(outer)?.try_clone().ok());
        Table::new(name, outer.ok_or(TableError::Missing(name))?)
    }

    fn map(&self, name: &str) -> Option<&OwnedFd> {
        let found = self.maps.iter().find(|(held, _)| *held == name);
        found.map(|(_, map)| map)
    }
}

/// The result of a thread. Its panic goes on in this one.
pub(super) fn joined<T>(thread: thread::ScopedJoinHandle<'_, T>) -> T {
    let result = thread.join();
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Whether its outer map takes this map only if that is [`typed`].
pub(super) fn needs_types(name: &str) -> bool {
    is_swapped(name) && !WITH_NUMBERS.contains(&name)
}

pub(super) fn create(name: &'static str, definition: &MapInfo) -> Result<OwnedFd, TableError> {
    let created = if needs_types(name) {
        typed::create(name, definition)
    } else {
        sys::map_create(name, definition, None)
    };
    created.map_err(|source| TableError::Kernel {
        action: "create",
        name,
        source,
    })
}

pub(super) fn info(name: &'static str, map: &OwnedFd) -> Result<MapInfo, TableError> {
    sys::map_info(map.as_fd()).map_err(|source| TableError::Kernel {
        action: "inspect",
        name,
        source,
    })
}
