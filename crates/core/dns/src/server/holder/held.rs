//! Sockets, by the namespaces that they are in.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use dataplane::ResolverSockets;

use crate::server::thread::identity;

/// Idle socket pairs. Each is dropped when its namespace leaves its path, or it would keep the namespace alive.
#[derive(Debug, Default)]
pub(crate) struct Held(BTreeMap<PathBuf, One>);

#[derive(Debug)]
struct One {
    sockets: ResolverSockets,
    /// Of the namespace.
    identity: (u64, u64),
}

impl Held {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Path, &ResolverSockets)> {
        let held = self.0.iter();
        held.map(|(namespace, one)| (namespace.as_path(), &one.sockets))
    }

    /// Takes sockets in the place of earlier ones, if their namespace is there.
    pub(crate) fn insert(&mut self, namespace: PathBuf, sockets: ResolverSockets) {
        self.0.remove(&namespace);
        if let Some(identity) = identity(&namespace) {
            self.0.insert(namespace, One { sockets, identity });
        }
    }

    /// Gives up those of a namespace; `None` too if another one has taken its place.
    pub(crate) fn take(&mut self, namespace: &Path) -> Option<ResolverSockets> {
        let one = self.0.remove(namespace)?;
        (identity(namespace) == Some(one.identity)).then_some(one.sockets)
    }

    /// Lets go of those whose namespace is gone, and returns these namespaces.
    pub(crate) fn look(&mut self) -> Vec<PathBuf> {
        let gone = self.0.extract_if(.., |namespace, one| {
            identity(namespace) != Some(one.identity)
        });
        gone.map(|(namespace, _)| namespace).collect()
    }
}
