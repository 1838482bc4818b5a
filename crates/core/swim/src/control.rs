//! Messages between the drivers of two nodes, beside those of the engine.

use memberlist::bytes::Bytes;
use model::NodeName;
use serde::{Deserialize, Serialize};

use crate::keys::Key;

/// The first byte of a message of the engine.
const ENGINE: u8 = 0;
/// The first byte of a [`Control`].
const CONTROL: u8 = 1;

/// A message between the drivers of two nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Control {
    /// The node leaves. memberlist reports that like a death.
    Leave {
        node: String,
        /// Random number of its process: a process that was started later has not left.
        process: u64,
        /// The ended life of its table, see [`Gossip::life`](gossip::Gossip::life).
        life: u64,
    },
    /// Request for a step of a key rotation, to be confirmed.
    Keys {
        from: String,
        rotation: u64,
        step: Step,
    },
    /// The answer to a step. It fails during another rotation, or when the key file cannot be written.
    Followed {
        from: String,
        rotation: u64,
        step: StepName,
        done: bool,
    },
}

/// A step of a key rotation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Accept this key.
    Announce(Key),
    /// Encrypt with this key.
    Use(Key),
    /// Accept only these keys.
    Keep(Vec<Key>),
    /// Encrypt with this key unless the present one is newer. The older ones were in use before.
    CatchUp { key: Key, older: Vec<Key> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StepName {
    Announce,
    Use,
    Keep,
    CatchUp,
}

impl Step {
    pub(crate) const fn name(&self) -> StepName {
        match self {
            Self::Announce(_) => StepName::Announce,
            Self::Use(_) => StepName::Use,
            Self::Keep(_) => StepName::Keep,
            Self::CatchUp { .. } => StepName::CatchUp,
        }
    }
}

/// A received message.
#[derive(Debug)]
pub(crate) enum Arrived<'a> {
    Engine(&'a [u8]),
    Control(Control),
}

pub(crate) fn read(message: &[u8]) -> Option<Arrived<'_>> {
    let (&kind, rest) = message.split_first()?;
    match kind {
        ENGINE => Some(Arrived::Engine(rest)),
        CONTROL => postcard::from_bytes(rest).ok().map(Arrived::Control),
        _ => None,
    }
}

pub(crate) fn engine(message: &[u8]) -> Bytes {
    [&[ENGINE], message].concat().into()
}

impl Control {
    pub(crate) fn leave(node: &NodeName, process: u64, life: u64) -> Self {
        Self::Leave {
            node: node.to_string(),
            process,
            life,
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let encoded = postcard::to_extend(self, vec![CONTROL]);
        encoded
            .expect("strings, numbers and keys can be written")
            .into()
    }
}
