//! The API for this process itself: for Docker's clients, whose requests become requests to it.

use std::convert::Infallible;

use api::cluster::{Change, Reference, References, Service, ServiceSpec};
use api::{Client, ClientError, Direct, Pending};
use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::{Request, StatusCode};
use axum::response::Response;
use raft::Manager;
use tower::ServiceExt as _;

use super::managed::{self, service};
use super::refusal::Refusal;
use crate::Handle;

/// A client that needs `socket` for streams only.
pub fn client(socket: &std::path::Path, agent: Handle) -> Client {
    // With a state, axum prepares all routes now instead of for each request.
    let routes = super::router(agent.clone()).with_state(());
    Client::new(socket).with_direct(InProcess { agent, routes })
}

#[derive(Debug)]
struct InProcess {
    agent: Handle,
    routes: Router,
}

impl InProcess {
    /// Makes a call that needs the manager on this node.
    fn call<'a, T, F>(&'a self, call: impl FnOnce(Manager) -> F + Send + 'a) -> Pending<'a, T>
    where
        F: Future<Output = Result<T, Refusal>> + Send,
    {
        Box::pin(async move {
            let manager = managed::manager(&self.agent).map_err(refused)?;
            call(manager).await.map_err(refused)
        })
    }
}

impl Direct for InProcess {
    fn answer(&self, request: Request<Bytes>) -> Pending<'_, (StatusCode, Bytes)> {
        let answering = self.routes.clone().oneshot(request.map(Body::from));
        Box::pin(async move {
            let Ok::<Response, Infallible>(response) = answering.await;
            let status = response.status();
            // netd's own answers are complete.
            let body = to_bytes(response.into_body(), usize::MAX).await;
            Ok((status, body.unwrap_or_default()))
        })
    }

    fn services(&self) -> Pending<'_, Vec<Service>> {
        self.call(async |manager| service::all(&manager).await)
    }

    fn service<'a>(&'a self, name: &'a str) -> Pending<'a, Service> {
        self.call(async move |manager| service::one(&manager, name).await)
    }

    fn references(&self) -> Pending<'_, References> {
        self.call(async |manager| managed::references(&self.agent, &manager).await)
    }

    fn create_service<'a>(&'a self, spec: &'a ServiceSpec) -> Pending<'a, Reference> {
        self.call(async move |manager| service::add(&self.agent, &manager, spec).await)
    }

    fn update_service<'a>(
        &'a self,
        name: &'a str,
        change: &'a Change<ServiceSpec>,
    ) -> Pending<'a, Reference> {
        self.call(async move |manager| service::change(&self.agent, &manager, (name, change)).await)
    }
}

fn refused(refusal: Refusal) -> ClientError {
    ClientError::Refused {
        status: refusal.status().as_u16(),
        message: refusal.to_string(),
    }
}
