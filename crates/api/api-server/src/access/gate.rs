//! The role of a request over TCP, from its token. Every listener with tokens has a gate, which also keeps the roles above
//! `discover` off networks without TLS.

mod cache;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use api::{AccessRole, Caller, ClientError, TokenSecret};
use axum::http::header::{AUTHORIZATION, HOST};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, Uri};
use cluster_node::Membership;

use super::refusal;
use super::restricted::Grant;
use crate::ThisNode;
use cache::Cache;

/// Admits the requests of one listener. Clones share their knowledge of tokens.
#[derive(Clone, Debug)]
pub struct Gate {
    tokens: Arc<Cache>,
    is_on_loopback: bool,
    transport: Transport,
}

/// The protection of a listener's connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// Tokens and answers are clear text.
    Plain,
    /// They are encrypted.
    Tls,
}

impl Gate {
    /// A gate for the listener at `local`. Needs a tokio runtime.
    #[must_use]
    pub fn new(node: &ThisNode, local: SocketAddr, transport: Transport) -> Self {
        let (node, own) = (node.clone(), node.clone());
        let alone =
            Box::new(move |secret: &TokenSecret| crate::managed::token::check_alone(&own, secret));
        let tokens = Cache::start(alone, move |secret| {
            let status = node.membership.as_ref().map(Membership::status);
            // No manager would ever revoke the tokens of a former cluster.
            let has_left = status.is_some_and(|it| it.is_none_or(|it| it.is_removed));
            let managers = node.managers();
            Box::pin(async move {
                if has_left {
                    return Err(refusal(StatusCode::UNAUTHORIZED, "no cluster"));
                }
                managers.check_token(&secret).await
            })
        });
        Self {
            tokens,
            is_on_loopback: local.ip().to_canonical().is_loopback(),
            transport,
        }
    }

    /// The role of a request, by its token: `Authorization: Bearer`, `X-Consul-Token` or `?token=`. On loopback a request
    /// without one gets `discover`.
    ///
    /// # Errors
    /// 401 for a missing or invalid token; 403 for the role `metrics`, and for a role above `discover` in clear text; 429 or
    /// 503 if a token that is new here cannot be checked now.
    pub async fn admit(&self, headers: &HeaderMap, uri: &Uri) -> Result<AccessRole, ClientError> {
        let (role, _) = self.identify(headers, uri).await?;
        Grant::Role(role)
            .require(AccessRole::Discover, uri.path())
            .map(|()| role)
    }

    /// The same for any role, with the client's identity.
    pub(super) async fn identify(
        &self,
        headers: &HeaderMap,
        uri: &Uri,
    ) -> Result<(AccessRole, Caller), ClientError> {
        if let Some(secret) = secret(headers, uri) {
            return self.token(&secret).await;
        }
        let message = match (self.is_on_loopback, is_host_fixed(headers)) {
            (true, true) => return Ok((AccessRole::Discover, Caller::Unknown)),
            (true, false) => "a request without a token has to be for localhost or an IP address",
            (false, _) => "a token is needed: see `netctl token create`",
        };
        Err(refusal(StatusCode::UNAUTHORIZED, message))
    }

    pub(super) async fn token(
        &self,
        secret: &TokenSecret,
    ) -> Result<(AccessRole, Caller), ClientError> {
        let token = self.tokens.token(secret).await?;
        if token.role > self.highest_role() {
            let message = format!(
                "the token {0} is refused: this listener has no TLS, and so accepts only the roles discover and metrics \
                 from a network. The token was sent in clear text: revoke it with `netctl token rm {0}`",
                token.name
            );
            return Err(refusal(StatusCode::FORBIDDEN, message));
        }
        Ok((token.role, Caller::Token(token.name.into())))
    }

    /// Anyone on the path can copy a token in clear text, so such a token must neither read specifications nor change anything.
    const fn highest_role(&self) -> AccessRole {
        match (self.transport, self.is_on_loopback) {
            (Transport::Plain, false) => AccessRole::Discover,
            (Transport::Plain, true) | (Transport::Tls, _) => AccessRole::Admin,
        }
    }

    /// Returns when the token of a request has expired or is revoked; never for a request without one.
    pub async fn revoked(&self, headers: &HeaderMap, uri: &Uri) {
        self.ended(secret(headers, uri)).await;
    }

    pub(super) async fn ended(&self, secret: Option<TokenSecret>) {
        match secret {
            Some(secret) => self.tokens.ended(&secret).await,
            None => std::future::pending().await,
        }
    }
}

/// The token of a request. Consul's clients send an empty one if they have none.
pub(super) fn secret(headers: &HeaderMap, uri: &Uri) -> Option<TokenSecret> {
    let header = |name: &str| headers.get(name)?.to_str().ok();
    let bearer = header(AUTHORIZATION.as_str())
        .and_then(|it| it.split_once(' '))
        .and_then(|(scheme, rest)| scheme.eq_ignore_ascii_case("bearer").then_some(rest));
    let mut parameters = uri.query().unwrap_or_default().split('&');
    let parameter = parameters.find_map(|it| it.strip_prefix("token="));
    let stated = [bearer, header("x-consul-token"), parameter].into_iter();
    let secret = stated.flatten().map(str::trim).find(|it| !it.is_empty())?;
    let secret = secret.to_owned();
    Some(TokenSecret { secret })
}

/// Whether `Host` is no name that a web page could point at loopback (DNS rebinding). Browsers always send the header.
fn is_host_fixed(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(HOST) else {
        return true;
    };
    Authority::try_from(host.as_bytes()).is_ok_and(|it| {
        let host = it.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok()
    })
}
