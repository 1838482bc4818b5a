//! The record `site/NAME`: the HTTP routes of a service.

use std::sync::Arc;

use super::own::text;
use super::{BadRecord, decode, encode};
use crate::raw::Service;

/// It sorts after the key of the service, so that nodes get it first: a service without a network is valid only with it.
pub(super) const ROUTES: &str = "site/";

pub(super) fn cut(service: &Service) -> Option<(String, Arc<[u8]>)> {
    let body = encode(service.routes.as_ref()?);
    Some(([ROUTES, text(&service.name)].concat(), body))
}

pub(super) fn read(body: &[u8], service: &mut Service) -> Result<(), BadRecord> {
    service.routes = Some(decode(body)?);
    Ok(())
}
