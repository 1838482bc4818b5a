//! Resolves names from a task's view, for diagnostics.

use std::sync::Arc;

use crate::question::{self, TextAnswer};
use crate::{Channel, Verdict};
use model::EndpointName;
use tokio::sync::watch;
use topology::Topology;

use super::client::IndexReceiver;
use super::counts::{Counters, Counts};

/// Answers in a task's name server's place. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Lookup {
    pub(super) said: IndexReceiver,
    pub(super) counters: Arc<Counters>,
}

/// Why there is no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unresolved {
    /// No topology is in force.
    #[error("nothing is in force yet")]
    NothingInForce,
    /// The topology has no such endpoint.
    #[error("there is no such endpoint")]
    UnknownEndpoint,
    /// No resolver could ask so.
    #[error("invalid name or record type")]
    BadQuestion,
}

impl Lookup {
    /// Returns the query counters.
    pub fn counts(&self) -> Counts {
        self.counters.snapshot()
    }

    /// The same with the names of another topology, which has networks that this node does not hold.
    #[must_use]
    pub fn within(&self, topology: &Arc<Topology>) -> Self {
        let index = self.said.borrow().clone();
        let index = index.map(|index| Arc::new(index.updated(topology.clone())));
        Self {
            said: watch::channel(index).1,
            counters: self.counters.clone(),
        }
    }

    /// Resolves a name as the task of an endpoint would, on whichever node that is; without one, as
    /// a client on every network. `None` means that the query would be forwarded upstream.
    ///
    /// # Errors
    /// See [`Unresolved`]. That there is no such name is an answer.
    pub fn resolve(
        &self,
        name: &str,
        kind: &str,
        from: Option<&EndpointName>,
    ) -> Result<Option<TextAnswer>, Unresolved> {
        let index = self
            .said
            .borrow()
            .clone()
            .ok_or(Unresolved::NothingInForce)?;
        let asker = match from {
            None => index.on_all_networks(),
            Some(name) => {
                let endpoint = index.topology().endpoints.get(name);
                let asker = endpoint.and_then(|it| index.asker(&it.task));
                asker.ok_or(Unresolved::UnknownEndpoint)?
            }
        };
        let query = question::query(name, kind).ok_or(Unresolved::BadQuestion)?;
        match asker.answer(&query, Channel::Stream, 0) {
            Verdict::Answer(reply) | Verdict::Refusal(reply, _) => Ok(question::read(&reply)),
            Verdict::Forward => Ok(None),
            Verdict::Drop(_) => Err(Unresolved::BadQuestion),
        }
    }
}
