//! The maps of the interpreter.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use aya_obj::generated::bpf_map_type::{
    self, BPF_MAP_TYPE_ARRAY, BPF_MAP_TYPE_ARRAY_OF_MAPS, BPF_MAP_TYPE_HASH, BPF_MAP_TYPE_LPM_TRIE,
    BPF_MAP_TYPE_LRU_HASH, BPF_MAP_TYPE_PERCPU_ARRAY,
};

use super::machine::Memory;

/// A map for one CPU. It never evicts an entry.
#[derive(Debug)]
pub(super) struct Map {
    pub(super) name: String,
    kind: bpf_map_type,
    pub(super) key_size: u64,
    pub(super) value_size: u64,
    /// The address of each value.
    pub(super) entries: BTreeMap<Vec<u8>, u64>,
}

impl Map {
    pub(super) fn copy_all(
        definitions: &BTreeMap<String, aya_obj::Map>,
        pins: &Path,
        memory: &mut Memory,
    ) -> Result<Vec<Self>> {
        let copy = |(name, definition): (&String, _)| {
            Self::copy(name, definition, pins, memory).with_context(|| format!("copy {name}"))
        };
        let mut maps: Vec<Self> = definitions.iter().map(copy).collect::<Result<_>>()?;
        for map in &mut maps {
            let inner = map.name.strip_suffix("_OUTER");
            if let Some(inner) = inner.filter(|inner| pins.join(inner).exists()) {
                let index = definitions.keys().position(|name| name == inner);
                let number = index.context("an outer map without an inner one")? + 1;
                map.entries.insert(vec![0; 4], number as u64);
            }
        }
        Ok(maps)
    }

    fn copy(
        name: &str,
        definition: &aya_obj::Map,
        pins: &Path,
        memory: &mut Memory,
    ) -> Result<Self> {
        let kind = bpf_map_type::try_from(definition.map_type());
        let kind = kind.ok().context("an unknown type")?;
        let (pin, mut entries) = (pins.join(name), Vec::new());
        let is_listed = matches!(
            kind,
            BPF_MAP_TYPE_ARRAY | BPF_MAP_TYPE_HASH | BPF_MAP_TYPE_LRU_HASH | BPF_MAP_TYPE_LPM_TRIE
        );
        if !definition.data().is_empty() {
            entries.push((vec![0; 4], definition.data().to_vec()));
        } else if is_listed && pin.exists() {
            entries = dataplane::recycling::entries(&pin)?;
        }
        ensure!(
            kind != BPF_MAP_TYPE_LPM_TRIE || entries.is_empty(),
            "the interpreter cannot match prefixes"
        );
        let entries = entries.into_iter();
        let entries = entries.map(|(key, value)| (key, memory.allocate(&value)));
        Ok(Self {
            name: name.to_owned(),
            kind,
            key_size: definition.key_size().into(),
            value_size: definition.value_size().into(),
            entries: entries.collect(),
        })
    }

    pub(super) fn is_array(&self) -> bool {
        self.has_all_keys() || self.kind == BPF_MAP_TYPE_ARRAY_OF_MAPS
    }

    const fn has_all_keys(&self) -> bool {
        matches!(self.kind, BPF_MAP_TYPE_ARRAY | BPF_MAP_TYPE_PERCPU_ARRAY)
    }

    /// The address of a value, or the number of an inner map; 0 for none.
    pub(super) fn find(&mut self, key: &[u8], memory: &mut Memory) -> u64 {
        if self.has_all_keys() {
            self.find_or_add(key, memory)
        } else {
            self.entries.get(key).copied().unwrap_or(0)
        }
    }

    /// The address of a value, which starts as zeros.
    pub(super) fn find_or_add(&mut self, key: &[u8], memory: &mut Memory) -> u64 {
        let zeros = || memory.allocate(&Vec::from_iter((0..self.value_size).map(|_| 0)));
        *self.entries.entry(key.to_vec()).or_insert_with(zeros)
    }
}
