//! Records with a node's zone, and with the preference and rates of its services. Releases before 0.9 ignore them.

use std::sync::Arc;

use super::{decode, encode};
use crate::raw::Topology;

const ZONE: &str = "zone";
/// Prefix of the key of a service's settings.
pub(super) const STEERING: &str = "steering/";

pub(super) fn has_key(key: &str) -> bool {
    key == ZONE || key.starts_with(STEERING)
}

pub(super) fn cut(file: &Topology) -> Vec<(String, Arc<[u8]>)> {
    let zone = file.zone.iter().map(|it| (ZONE.to_owned(), encode(it)));
    let services = file.steering.iter();
    let services = services.map(|(name, it)| (format!("{STEERING}{name}"), encode(it)));
    zone.chain(services).collect()
}

/// Adds one of a node's records to its file. Other and malformed records are left out.
pub(crate) fn add(file: &mut Topology, key: &str, body: &[u8]) {
    if key == ZONE {
        file.zone = decode(body).ok();
    } else if let Some(name) = key.strip_prefix(STEERING) {
        let settings = decode(body).ok().map(|it| (name.to_owned(), it));
        file.steering.extend(settings);
    }
}
