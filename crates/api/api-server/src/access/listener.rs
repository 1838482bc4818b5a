//! Both APIs over TCP, for clients with tokens.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::{AccessRole, TokenSecret};
use axum::Router;
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::serve::Listener;
use hyper::body::Incoming;
use tokio::sync::watch;
use tokio::time::timeout;
use tower::{ServiceExt as _, service_fn};

use super::gate::secret;
use super::routes::router;
use super::{Bounded, Gate, Transport};
use crate::ThisNode;

pub(super) const MAX_CONNECTIONS: usize = 1024;
/// Time after which a connection without an admitted request is closed, so that it frees its place.
const ADMISSION: Duration = Duration::from_secs(10);

/// The token of a connection's latest admitted request.
type Admitted = watch::Sender<Option<TokenSecret>>;

/// Answers on a listener at `local` until the process ends. A connection ends with the validity of its token.
pub async fn serve_tokens(
    listener: impl Listener,
    local: SocketAddr,
    transport: Transport,
    node: ThisNode,
) {
    let gate = Gate::new(&node, local, transport);
    let routers = Arc::new(AccessRole::ALL.map(|role| router(&node, role)));
    let listener = Bounded::new(listener, MAX_CONNECTIONS);
    let connect = |connection: &mut super::Connection<_>, _| {
        let (admitted, tokens) = watch::channel(None);
        connection.end_when(lapse(gate.clone(), tokens));
        let (gate, routers) = (gate.clone(), routers.clone());
        service_fn(move |request| answer(request, gate.clone(), routers.clone(), admitted.clone()))
    };
    docker::serve_each(listener, connect, std::future::pending()).await;
}

async fn answer(
    request: Request<Incoming>,
    gate: Gate,
    routers: Arc<[Router; AccessRole::ALL.len()]>,
    admitted: Admitted,
) -> Result<Response, Infallible> {
    let (head, body) = request.into_parts();
    match gate.identify(&head.headers, &head.uri).await {
        Ok((role, caller)) => {
            admitted.send_replace(secret(&head.headers, &head.uri));
            let routes = routers[role as usize].clone();
            caller
                .scope(routes.oneshot(Request::from_parts(head, body)))
                .await
        }
        Err(refusal) => {
            let mut response = docker::Error::from(refusal).into_response();
            if response.status() == StatusCode::UNAUTHORIZED {
                let scheme = HeaderValue::from_static("Bearer");
                response.headers_mut().insert(WWW_AUTHENTICATE, scheme);
            }
            Ok(docker::with_headers(response))
        }
    }
}

/// Returns when a connection has to end.
pub(super) async fn lapse(gate: Gate, mut tokens: watch::Receiver<Option<TokenSecret>>) {
    if timeout(ADMISSION, tokens.changed()).await.is_err() {
        return;
    }
    loop {
        let secret = tokens.borrow_and_update().clone();
        tokio::select! {
            () = gate.ended(secret) => return,
            // An upgraded connection has no sender any more.
            Ok(()) = tokens.changed() => {}
        }
    }
}
