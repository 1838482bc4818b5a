//! Calls of netd to its own API.

use std::pin::Pin;

use hyper::body::Bytes;
use hyper::{Request, StatusCode};

use super::ClientError;
use crate::cluster::{Change, Reference, References, Service, ServiceSpec};

/// The result of a call of [`Direct`].
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, ClientError>> + Send + 'a>>;

/// netd's API inside its own process, without the socket. The most frequent calls need no JSON either; each is answered as the
/// method of [`super::Client`] with its name.
pub trait Direct: std::fmt::Debug + Send + Sync {
    /// Answers any request that is no stream.
    fn answer(&self, request: Request<Bytes>) -> Pending<'_, (StatusCode, Bytes)>;

    /// All services.
    fn services(&self) -> Pending<'_, Vec<Service>>;

    /// One service.
    fn service<'a>(&'a self, name: &'a str) -> Pending<'a, Service>;

    /// Names and identifiers of what services refer to.
    fn references(&self) -> Pending<'_, References>;

    /// Creates a service.
    fn create_service<'a>(&'a self, spec: &'a ServiceSpec) -> Pending<'a, Reference>;

    /// Changes a service.
    fn update_service<'a>(
        &'a self,
        name: &'a str,
        change: &'a Change<ServiceSpec>,
    ) -> Pending<'a, Reference>;
}
