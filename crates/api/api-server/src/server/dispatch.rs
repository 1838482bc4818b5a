//! Chooses the thread that answers a request.
//!
//! A short request costs less than waking another thread for it, so the socket's thread answers it. All others go to the
//! daemon's runtime, where they do not delay that thread. So does every part of a short request that may block.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use api::Caller;
use axum::Router;
use axum::body::Body;
use axum::http::Request;
use axum::response::Response;
use hyper::body::Incoming;
use tokio::runtime::Handle;
use tower::{Service, ServiceExt as _};

use super::thread::run_on;

#[derive(Clone, Debug)]
pub(super) struct Dispatch {
    /// Answers the requests for which [`docker::is_short`] holds.
    pub(super) short: Option<docker::Routes>,
    /// Answers everything else, on `runtime`.
    pub(super) routes: Router,
    pub(super) runtime: Handle,
    pub(super) caller: Caller,
}

impl Service<Request<Incoming>> for Dispatch {
    type Response = Response;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Incoming>) -> Self::Future {
        let (request, caller) = (request.map(Body::new), self.caller.clone());
        if let Some(short) = &mut self.short
            && docker::is_short(&request)
        {
            return Box::pin(caller.scope(short.call(request)));
        }
        let (runtime, answer) = (self.runtime.clone(), self.routes.clone().oneshot(request));
        Box::pin(async move { run_on(&runtime, caller.scope(answer)).await })
    }
}
