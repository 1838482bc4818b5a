//! Specifications that managers have saved for a rollback of stacks.

use model::spec::ServiceSpec;

use crate::object::{SavedRevision, StackHistory};
use crate::state::State;

impl State {
    /// The specifications of services that a stack may return to. Their images must stay in the cluster.
    pub fn saved_specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        let histories = self.all::<StackHistory>();
        histories
            .filter_map(|history| history.previous.as_ref())
            .chain(self.all::<SavedRevision>().map(|saved| &saved.revision))
            .flat_map(|revision| &revision.services)
    }
}
