//! Specifications that managers have saved for a rollback of stacks.

use model::spec::ServiceSpec;

use crate::object::StackHistory;
use crate::state::State;

impl State {
    /// The specifications of services that a stack may return to. Their images must stay in the cluster.
    pub fn saved_specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.all::<StackHistory>()
            .filter_map(|history| history.previous.as_ref())
            .flat_map(|revision| &revision.services)
    }
}
