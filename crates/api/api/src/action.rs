//! The changes that an operator makes in one step, without a specification.

use serde::{Deserialize, Serialize};

use crate::cluster::Availability;

/// A change that the role `operate` may make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase", deny_unknown_fields)]
pub enum OperatorAction {
    /// Gives a service more or fewer tasks, and keeps its previous spec.
    Scale {
        /// The service.
        name: String,
        /// The number of its tasks afterwards.
        replicas: u64,
    },
    /// Replaces the tasks of a service.
    Restart {
        /// The service.
        name: String,
    },
    /// Gives a service its previous spec.
    Rollback {
        /// The service.
        name: String,
    },
    /// Starts a run of a scheduled job.
    Run {
        /// The job.
        name: String,
    },
    /// Restores the newest good release before the running one, without force.
    StackRollback {
        /// The stack.
        name: String,
    },
    /// Drains, pauses or activates a node.
    Availability {
        /// The node.
        name: String,
        /// Its availability afterwards.
        availability: Availability,
    },
}
