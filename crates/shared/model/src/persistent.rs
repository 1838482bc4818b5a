//! Persistent maps, by which a change costs what it changes.
//!
//! A clone shares all entries, and a comparison skips the shared ones. So each consumer keeps its last snapshot and works
//! on the [`changes`] since. Maps that share nothing compare slowly, with the same result.

pub use imbl::OrdMap;
use imbl::ordmap::DiffItem;

/// The entries that differ, in the order of their keys, each with its old and its new value.
pub fn changes<'a, K: Ord, V: PartialEq>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    old.diff(new).map(|item| match item {
        DiffItem::Add(key, new) => (key, None, Some(new)),
        DiffItem::Update { old, new } => (new.0, Some(old.1), Some(new.1)),
        DiffItem::Remove(key, old) => (key, Some(old), None),
    })
}

/// The keys of the entries that differ.
pub fn changed_keys<'a, K: Ord + Clone, V: PartialEq>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = K> {
    changes(old, new).map(|(key, ..)| key.clone())
}

/// The old and new values of the keys that both maps have, where they differ.
pub fn updates<'a, K: Ord, V: PartialEq>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a V, &'a V)> {
    changes(old, new).filter_map(|(_, old, new)| old.zip(new))
}

/// Operations that keep all other entries shared with earlier snapshots.
pub trait Persistent<K, V> {
    /// Inserts or removes an entry; returns the old value.
    fn set(&mut self, key: K, value: Option<V>) -> Option<V>;
    /// Replaces a part of the map by its new version.
    fn splice(&mut self, old: &Self, new: &Self);
    /// Visits all entries in order, and removes those for which `keeps` is false.
    fn retain(&mut self, keeps: impl FnMut(&K, &mut V) -> bool);
    /// Visits all values in order.
    fn for_each_mut(&mut self, mut change: impl FnMut(&mut V)) {
        self.retain(|_, value| {
            change(value);
            true
        });
    }
    /// The entries with these keys.
    #[must_use]
    fn subset<'a>(&self, keys: impl IntoIterator<Item = &'a K>) -> Self
    where
        K: 'a;
}

impl<K: Ord + Clone, V: PartialEq + Clone> Persistent<K, V> for OrdMap<K, V> {
    fn set(&mut self, key: K, value: Option<V>) -> Option<V> {
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        }
    }

    fn splice(&mut self, old: &Self, new: &Self) {
        if self.is_empty() {
            return self.clone_from(new);
        }
        for (key, _, value) in changes(old, new) {
            self.set(key.clone(), value.cloned());
        }
    }

    fn retain(&mut self, mut keeps: impl FnMut(&K, &mut V) -> bool) {
        for (key, old) in &self.clone() {
            let mut value = old.clone();
            let value = keeps(key, &mut value).then_some(value);
            if value.as_ref() != Some(old) {
                self.set(key.clone(), value);
            }
        }
    }

    fn subset<'a>(&self, keys: impl IntoIterator<Item = &'a K>) -> Self
    where
        K: 'a,
    {
        let found = keys.into_iter().filter_map(|key| self.get_key_value(key));
        found
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }
}
