//! The gossip key: messages for its rotation.

use api::KeyRotation;

use crate::cell;
use crate::output::Shown;

impl Shown for KeyRotation {
    fn example() -> Self {
        Self {
            members: 4,
            missing: vec!["n4".to_owned()],
            after_ms: 12.0,
        }
    }
}

/// Describes a key rotation.
pub(crate) fn describe(rotated: &KeyRotation) -> Vec<String> {
    let told = cell::confirmed(rotated.members, &rotated.missing, rotated.after_ms);
    vec![format!("rotated: {told}")]
}
