//! The record `targets/NAME`: the backends of a service that keep the targets of its previous release.

use std::collections::BTreeMap;
use std::sync::Arc;

use gossip::limits;

use super::own::text;
use super::{BadRecord, decode, encode};
use crate::raw::{self, Service};

pub(super) const TARGETS: &str = "targets/";

/// By the name of the endpoint.
type Targets = BTreeMap<String, raw::Targets>;

/// None if it would be empty, or exceed a record.
pub(super) fn cut(service: &Service) -> Option<(String, Arc<[u8]>)> {
    let backends = service
        .backends
        .iter()
        .map(|it| &it.value)
        .filter(|it| !it.targets.is_empty());
    let all =
        Targets::from_iter(backends.map(|it| (text(&it.endpoint).to_owned(), it.targets.clone())));
    let body = (!all.is_empty())
        .then(|| encode(&all))
        .filter(|it| it.len() <= limits::BODY)?;
    Some(([TARGETS, text(&service.name)].concat(), body))
}

pub(super) fn read(body: &[u8], service: &mut Service) -> Result<(), BadRecord> {
    let mut all: Targets = decode(body)?;
    for backend in service.backends.iter_mut().map(|it| &mut it.value) {
        backend.targets = all.remove(text(&backend.endpoint)).unwrap_or_default();
    }
    Ok(())
}
