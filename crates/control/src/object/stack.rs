//! The part of a stack that its objects do not show.

use model::Id;
use model::spec::{Labels, ServiceSpec};
use serde::{Deserialize, Serialize};

use super::{Config, Meta, Network, Secret};

/// The label with the name of an object's stack, as `docker stack` sets it.
pub const STACK_LABEL: &str = model::spec::STACK_LABEL;

/// The stack of an object with these labels.
#[must_use]
pub fn stack_of(labels: &Labels) -> Option<&str> {
    labels.get(STACK_LABEL).map(String::as_str)
}

/// The history of a stack. It exists only while the stack has services.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StackHistory {
    pub id: Id,
    pub meta: Meta,
    /// Name of the stack.
    pub name: String,
    /// The stack before its last deploy or rollback; `None` after its first deploy.
    pub previous: Option<Revision>,
    /// Whether a deploy has begun and not finished. A further one keeps `previous`.
    pub is_deploying: bool,
}

/// The objects of a stack at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Revision {
    pub services: Vec<ServiceSpec>,
    /// Its own networks, and the external ones that its services use.
    pub networks: Vec<Network>,
    pub secrets: Vec<Secret>,
    pub configs: Vec<Config>,
}
