//! The routes of both APIs for a client with less than all rights.

use std::sync::Arc;

use api::AccessRole::{self, Admin, Discover, Metrics, Operate, Read};
use api::path::PREFIX;
use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use http_body_util::Limited;

use super::restricted::Grant;
use crate::ThisNode;

/// Most bytes of a request below `admin`. Some routes read a body of any size before the operation is checked.
const MAX_BODY: usize = 2 << 20;

/// Both APIs of this node for a role.
pub(super) fn router(node: &ThisNode, role: AccessRole) -> Router {
    router_for(node, Grant::Role(role))
}

pub(super) fn router_for(node: &ThisNode, grant: Grant) -> Router {
    let api = grant.restrict(Arc::new(node.clone()));
    let stale = grant.restrict(Arc::new(node.allow_stale()));
    let docker = docker::Routes::new(api.clone());
    let scraper = if grant == Grant::Role(Metrics) {
        Grant::Role(Read)
    } else {
        grant
    };
    let metrics = crate::metrics::router(node, scraper.restrict(Arc::new(node.allow_stale())));
    let routes = crate::routes::router(api, stale)
        .merge(metrics)
        .fallback_service(docker);
    guard_for(routes, grant).with_state(())
}

/// Completes Docker's routes over an API that is [restricted](super::restrict) to `role`.
pub fn guard(routes: Router, role: AccessRole) -> Router {
    guard_for(routes, Grant::Role(role))
}

fn guard_for(routes: Router, grant: Grant) -> Router {
    if grant == Grant::Role(Admin) {
        return routes;
    }
    routes.layer(from_fn(move |request: Request, next: Next| async move {
        if let Some(refused) = refuse_early(&request, grant) {
            return refused;
        }
        if request.body().size_hint().lower() > MAX_BODY as u64 {
            let text = format!(
                "a request below the role admin can have at most {} MiB",
                MAX_BODY >> 20
            );
            let refusal = docker::Error::new(StatusCode::PAYLOAD_TOO_LARGE, text);
            return docker::with_headers(refusal.into_response());
        }
        let request = request.map(|body| Body::new(Limited::new(body, MAX_BODY)));
        next.run(request).await
    }))
}

/// Refuses a request of Docker's API before its first step. Otherwise a client would get the ID of an exec that cannot start,
/// a prune that removes nothing, or the refusal in the middle of a stream.
fn refuse_early(request: &Request, grant: Grant) -> Option<Response> {
    // The routes refuse a version that they do not have.
    let (_, uri) = docker::strip_version(request.uri()).ok()?;
    if request.uri().path().starts_with(PREFIX) {
        return None;
    }
    let (method, path) = (request.method(), uri.path());
    let parts: Vec<_> = path.split('/').skip(1).collect();
    let needed = match (method, &parts[..]) {
        (_, ["containers", _, "attach", ..] | ["exec", ..]) => Admin,
        (&Method::GET | &Method::HEAD, ["metrics", ..]) => Metrics,
        (&Method::GET, ["containers", _, "stats"]) => Read,
        (&Method::GET | &Method::HEAD, _) => Discover,
        (&Method::POST, ["containers", _, "wait"]) => Read,
        (&Method::POST, ["containers", _, "restart"] | ["services" | "nodes", _, "update"]) => {
            Operate
        }
        _ => Admin,
    };
    let refusal = grant.require(needed, &format!("{method} {path}")).err()?;
    let response = docker::Error::from(refusal).into_response();
    Some(docker::with_headers(response))
}
