//! The takeover of a swarm.

use model::Id;
use model::spec::TakeoverRecord;
use serde::{Deserialize, Serialize};

use super::Meta;

/// There is at most one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    pub id: Id,
    pub meta: Meta,
    pub record: TakeoverRecord,
}
