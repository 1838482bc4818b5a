//! A hash map that cannot be listed, so that no result depends on its order.
#![expect(clippy::disallowed_types, reason = "nothing iterates over it")]

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::Hash;

/// Finds one of 20,000 names several times as fast as a tree does.
#[derive(Debug)]
pub(super) struct Lookup<K, V>(HashMap<K, V>);

impl<K: Hash + Eq, V> Lookup<K, V> {
    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.0.get(key)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        self.0.insert(key, value);
    }

    pub(super) fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        self.0.entry(key)
    }
}

impl<K, V> Default for Lookup<K, V> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Hash + Eq, V> FromIterator<(K, V)> for Lookup<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        Self(HashMap::from_iter(entries))
    }
}
