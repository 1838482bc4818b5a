//! `ui_address`: the web UI over TLS, for clients with tokens.

use std::fmt;
use std::sync::Arc;

use api::{Pending, TokenSecret};
use axum::http::Request;
use axum::response::Response;
use docker::TlsServer;
use tokio::sync::watch;
use tower::{ServiceExt as _, service_fn};
use ui::{Access, Session};

use super::listener::{MAX_CONNECTIONS, lapse};
use super::{Bounded, Connection, Gate, Transport, restrict};
use crate::ThisNode;

/// Answers until the process ends. A connection ends with the validity of its token.
pub async fn serve_ui(listener: TlsServer, node: ThisNode) {
    let gate = Gate::new(&node, listener.address(), Transport::Tls);
    let routes = ui::router(Arc::new(Tokens {
        gate: gate.clone(),
        node: node.allow_stale(),
        has_name: Box::new(listener.names()),
    }));
    let connect = |connection: &mut Connection<_>, _| {
        let (admitted, tokens) = watch::channel(None);
        connection.end_when(lapse(gate.clone(), tokens));
        let routes = routes.clone();
        service_fn(move |request: Request<_>| {
            let (answer, admitted) = (routes.clone().oneshot(request), admitted.clone());
            async move {
                answer.await.inspect(|response: &Response| {
                    if let Some(secret) = response.extensions().get::<TokenSecret>() {
                        admitted.send_replace(Some(secret.clone()));
                    }
                })
            }
        })
    };
    docker::serve_each(
        Bounded::new(listener, MAX_CONNECTIONS),
        connect,
        std::future::pending(),
    )
    .await;
}

struct Tokens {
    gate: Gate,
    node: ThisNode,
    has_name: Box<dyn Fn(&str) -> bool + Send + Sync>,
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tokens").finish_non_exhaustive()
    }
}

impl Access for Tokens {
    fn has_name(&self, host: &str) -> bool {
        (self.has_name)(host)
    }

    fn redeem(&self, _: &str) -> Option<TokenSecret> {
        None
    }

    fn admit<'a>(&'a self, secret: &'a TokenSecret) -> Pending<'a, Session> {
        Box::pin(async move {
            let (role, caller) = self.gate.token(secret).await?;
            let api = restrict(Arc::new(self.node.clone()), role);
            Ok(Session { api, role, caller })
        })
    }
}
