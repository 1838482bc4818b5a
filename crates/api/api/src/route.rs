//! The HTTP routes of services.

pub use model::route::Route as RouteEntry;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The label of a service with its routes: a list of [`RouteEntry`].
pub const ROUTES_LABEL: &str = model::spec::ServiceSpec::HTTP;

/// A host and a path that the proxy forwards to a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HttpRoute {
    /// `example.com/` or `example.com/api`; `http://example.com/` if it is served without TLS.
    pub name: String,
    /// The name of its service.
    pub service: String,
    /// The port of the tasks.
    pub port: u16,
    /// Whether the tasks speak HTTP/2 without TLS.
    pub is_h2c: bool,
    /// The number of the service's replicas that run.
    pub ready: u64,
    /// The end of the host's certificate; `null` without one, and for a route without TLS.
    pub expires: Option<Timestamp>,
}

/// The routes of a cluster or of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HttpRoutes {
    /// Ordered by host and path.
    pub routes: Vec<HttpRoute>,
    /// A sentence if nothing serves these routes.
    pub warnings: Vec<String>,
}
