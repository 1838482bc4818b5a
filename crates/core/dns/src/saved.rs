//! The names of one node's tasks in a serialised form: another process answers with them while netd restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::NodeName;
use serde::{Deserialize, Serialize};

use super::asker::Asker;
use super::index::Index;
use super::zone::Zone;

/// Views of one node's tasks, by namespace.
#[derive(Clone, Debug)]
pub struct Saved(BTreeMap<PathBuf, Asker>);

/// Bytes that [`Index::save`] has not written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not the names of a node's tasks")]
pub struct BadNames;

/// Networks of several tasks are written once.
#[derive(Serialize)]
struct Written<'a> {
    zones: Vec<&'a Zone>,
    views: Vec<(&'a Path, View)>,
}

#[derive(Deserialize)]
struct Read {
    zones: Vec<Zone>,
    views: Vec<(PathBuf, View)>,
}

#[derive(Serialize, Deserialize)]
struct View {
    /// Indexes in the list of zones.
    zones: Vec<usize>,
    is_isolated: bool,
}

impl Index {
    /// Whether the tasks of `node` have the same views in both.
    #[must_use]
    pub fn has_views_of(&self, other: &Self, node: &NodeName) -> bool {
        let [own, other] = [self, other].map(|it| {
            it.topology()
                .tasks_on(node)
                .map(|(id, _)| (id, it.asker(id)))
        });
        own.eq(other)
    }

    /// Serialises the views of the tasks of `node`.
    #[must_use]
    pub fn save(&self, node: &NodeName) -> Vec<u8> {
        let tasks = self.topology().tasks_on(node);
        let askers: Vec<_> = tasks
            .filter_map(|(task, _)| Some((&*task.namespace, self.asker(task)?.flattened())))
            .collect();
        let mut zones: Vec<&Zone> = Vec::new();
        let mut places = BTreeMap::new();
        let mut views = Vec::with_capacity(askers.len());
        for (namespace, asker) in &askers {
            let mut place = |zone| {
                *places.entry(Arc::as_ptr(zone)).or_insert_with(|| {
                    zones.push(zone);
                    zones.len() - 1
                })
            };
            let view = View {
                zones: asker.zones.iter().map(&mut place).collect(),
                is_isolated: asker.is_isolated(),
            };
            views.push((*namespace, view));
        }
        postcard::to_allocvec(&Written { zones, views })
            .expect("names, addresses and numbers have an encoding")
    }
}

impl Saved {
    /// Reads the output of [`Index::save`].
    ///
    /// # Errors
    /// When the bytes are anything else.
    pub fn read(bytes: &[u8]) -> Result<Self, BadNames> {
        let Read { zones, views } = postcard::from_bytes(bytes).map_err(|_| BadNames)?;
        let zones: Vec<Arc<Zone>> = zones.into_iter().map(Arc::new).collect();
        let views = views.into_iter().map(|(namespace, view)| {
            let own = view.zones.into_iter().map(|it| zones.get(it).cloned());
            let asker = Asker {
                zones: own.collect::<Option<_>>().ok_or(BadNames)?,
                avoided: BTreeSet::new(),
                is_isolated: view.is_isolated,
            };
            Ok((namespace, asker))
        });
        views.collect::<Result<_, _>>().map(Self)
    }

    /// The view of the task in a namespace; `None` if the node had no such task.
    #[must_use]
    pub fn asker(&self, namespace: &Path) -> Option<Asker> {
        self.0.get(namespace).cloned()
    }
}
