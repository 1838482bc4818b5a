//! The catalog, with the index at which each part has last changed.

use std::collections::BTreeMap;
use std::mem::take;

use api::{Catalog, CatalogInstance, CatalogNode};
use model::persistent::{OrdMap, changes};
use serde::Serialize;

/// The catalog as Consul's API shows it. Keys are names in lower case.
#[derive(Debug)]
pub struct View {
    pub(super) datacenter: String,
    /// The index of the last update.
    pub(super) index: u64,
    pub(super) nodes: BTreeMap<String, Entry<CatalogNode>>,
    /// The index of the last change of `nodes`.
    pub(super) nodes_index: u64,
    /// The index of all absent services: that of the last removal.
    pub(super) removal_index: u64,
    /// Only services that have instances, as in Consul.
    pub(super) services: BTreeMap<String, Service>,
    /// The services of the last catalog.
    last: OrdMap<String, Vec<CatalogInstance>>,
}

#[derive(Debug)]
pub(super) struct Service {
    pub(super) name: String,
    /// The index of its last change.
    pub(super) index: u64,
    pub(super) instances: Vec<Entry<CatalogInstance>>,
}

#[derive(Debug)]
pub(super) struct Entry<T> {
    pub(super) value: T,
    pub(super) indexes: Indexes,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Indexes {
    create_index: u64,
    modify_index: u64,
}

impl View {
    /// A view without entries.
    #[must_use]
    pub fn new(datacenter: String) -> Self {
        Self {
            datacenter,
            index: 0,
            nodes: BTreeMap::new(),
            nodes_index: 0,
            removal_index: 0,
            services: BTreeMap::new(),
            last: OrdMap::new(),
        }
    }

    /// Takes the next catalog. One without an index gets the time since 1970, which goes on rising after a restart.
    pub fn update(&mut self, catalog: &Catalog, now_ms: u64) {
        let index = if catalog.index == 0 {
            now_ms.max(self.index + 1)
        } else {
            catalog.index
        };
        // A lower one is that of another log, as after a restore.
        if self.index == 0 || index < self.index {
            *self = Self {
                nodes_index: index,
                removal_index: index,
                ..Self::new(take(&mut self.datacenter))
            };
        }
        self.index = index;
        if self.nodes.len() != catalog.nodes.len() || !catalog.nodes.iter().all(|it| self.has(it)) {
            let mut before = take(&mut self.nodes);
            for node in &catalog.nodes {
                let key = node.name.to_ascii_lowercase();
                let entry = Entry::next(before.remove(&key), node, (node.version, index));
                self.nodes.insert(key, entry);
            }
            self.nodes_index = index;
            // Without versions, instances do not show that their node has changed.
            self.services
                .values_mut()
                .filter(|_| catalog.index == 0)
                .for_each(|it| it.index = index);
        }
        let last = std::mem::replace(&mut self.last, catalog.services.clone());
        let changed = || changes(&last, &catalog.services);
        // First all go: a name may return in another case.
        let mut before: BTreeMap<_, _> = changed()
            .filter_map(|(name, ..)| self.services.remove_entry(&name.to_ascii_lowercase()))
            .collect();
        for (name, instances) in
            changed().filter_map(|(name, _, new)| Some((name, new.filter(|it| !it.is_empty())?)))
        {
            let key = name.to_ascii_lowercase();
            let service = Service::next(before.remove(&key), name, instances, index);
            self.services.insert(key, service);
        }
        if !before.is_empty() {
            self.removal_index = index;
        }
    }

    pub(super) fn node(&self, name: &str) -> Option<&Entry<CatalogNode>> {
        self.nodes.get(&name.to_ascii_lowercase())
    }

    fn has(&self, node: &CatalogNode) -> bool {
        self.node(&node.name).is_some_and(|it| it.value == *node)
    }
}

impl Service {
    fn next(before: Option<Self>, name: &str, instances: &[CatalogInstance], index: u64) -> Self {
        let before = match before {
            Some(it)
                if it.name == name && it.instances.iter().map(|it| &it.value).eq(instances) =>
            {
                return it;
            }
            Some(it) => it.instances,
            None => Vec::new(),
        };
        let before = before.into_iter().map(|it| (it.value.id.clone(), it));
        let mut before: BTreeMap<_, _> = before.collect();
        let entry =
            |it: &CatalogInstance| Entry::next(before.remove(&it.id), it, (it.version, index));
        Self {
            name: name.to_owned(),
            index,
            instances: instances.iter().map(entry).collect(),
        }
    }
}

impl<T: Clone + PartialEq> Entry<T> {
    fn next(before: Option<Self>, value: &T, (version, index): (u64, u64)) -> Self {
        if let Some(it) = before.filter(|it| it.value == *value) {
            return it;
        }
        // Managers do not keep the index of a creation, and all nodes must answer alike.
        let index = if version == 0 { index } else { version };
        Self {
            value: value.clone(),
            indexes: Indexes {
                create_index: index,
                modify_index: index,
            },
        }
    }
}
