//! `metrics_address`: the metrics and nothing else, for clients on loopback or with a token.

use std::net::SocketAddr;
use std::sync::Arc;

use api::AccessRole;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Request, StatusCode};
use tokio::net::TcpListener;
use tower::ServiceExt as _;

use super::{Gate, Transport, connections, refusal};
use crate::{ThisNode, metrics};

/// Answers on a listener at `local` until the process ends.
pub async fn serve_metrics(listener: TcpListener, local: SocketAddr, node: ThisNode) {
    let (gate, is_local) = (
        Gate::new(&node, local, Transport::Plain),
        local.ip().to_canonical().is_loopback(),
    );
    let usage = async || {
        (
            StatusCode::NOT_FOUND,
            "expected /metrics or /metrics/targets\n",
        )
    };
    let routes = metrics::router(&node, Arc::new(node.allow_stale())).fallback(usage);
    let respond = move |head: Parts| {
        let (gate, routes) = (gate.clone(), routes.clone());
        let answer = async move {
            let (role, _) = gate.identify(&head.headers, &head.uri).await?;
            if !is_local && role != AccessRole::Metrics {
                let message =
                    "this listener needs a token with the role metrics: see `netctl token create`";
                return Err(refusal(StatusCode::FORBIDDEN, message));
            }
            let Ok(response) = routes
                .oneshot(Request::from_parts(head, Body::empty()))
                .await;
            Ok(response)
        };
        async move { metrics::respond(answer.await) }
    };
    connections::serve(listener, respond).await;
}
