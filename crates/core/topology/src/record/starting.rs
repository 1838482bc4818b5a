//! The record `starting/NAME`: the backends of a service that are not healthy yet.

use std::sync::Arc;

use gossip::limits;
use model::BackendState;

use super::own::text;
use super::{BadRecord, decode, encode};
use crate::raw::{Backend, Located, Service};

pub(super) const STARTING: &str = "starting/";

pub(super) fn is_starting(backend: &Backend) -> bool {
    text(&backend.state) == BackendState::Starting.as_str()
}

/// Moves such backends out of a service. `None` if there are none, or more than a record holds.
pub(super) fn take(service: &mut Service) -> Option<(String, Arc<[u8]>)> {
    let starting = service
        .backends
        .extract_if(.., |backend| is_starting(&backend.value));
    let starting = Vec::from_iter(starting.map(|backend| backend.value));
    let body = (!starting.is_empty()).then(|| encode(&starting));
    Some((
        [STARTING, text(&service.name)].concat(),
        body.filter(|body| body.len() <= limits::BODY)?,
    ))
}

pub(super) fn read(body: &[u8], service: &mut Service) -> Result<(), BadRecord> {
    let mut starting: Vec<Backend> = decode(body)?;
    // One of the two records may be slightly older. A task starts before it is ready, so the service's own record counts.
    starting.retain(|backend| {
        let mut known = service.backends.iter();
        known.all(|other| text(&other.value.endpoint) != text(&backend.endpoint))
    });
    service
        .backends
        .extend(starting.into_iter().map(Located::from));
    Ok(())
}
