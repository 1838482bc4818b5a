//! Records with a node's zone, and with the preference and rates of its services. Releases before 0.9 ignore them.

use std::sync::Arc;

use super::{decode, encode};
use crate::part::NodeSteering;

const ZONE: &str = "zone";
/// Prefix of the key of a service's settings.
pub(super) const STEERING: &str = "steering/";

pub(super) fn has_key(key: &str) -> bool {
    key == ZONE || key.starts_with(STEERING)
}

impl NodeSteering {
    /// Its records.
    pub fn encode(&self) -> impl Iterator<Item = (String, Arc<[u8]>)> {
        let zone = self.zone.iter().map(|it| (ZONE.to_owned(), encode(it)));
        zone.chain(
            self.services
                .iter()
                .map(|(name, it)| (format!("{STEERING}{name}"), encode(it))),
        )
    }

    /// Other and malformed records are left out.
    pub(crate) fn decode<'a>(records: impl IntoIterator<Item = (&'a str, &'a Arc<[u8]>)>) -> Self {
        let mut steering = Self::default();
        for (key, body) in records {
            if key == ZONE {
                steering.zone = decode(body).ok();
            } else if let Some(name) = key.strip_prefix(STEERING) {
                steering
                    .services
                    .extend(decode(body).ok().map(|it| (name.to_owned(), it)));
            }
        }
        steering
    }
}
