//! Failures of requests, and whether they are worth another attempt.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use http::StatusCode;
use http::header::RETRY_AFTER;
use reqwest::Response;
use serde_json::Value;

/// Failure of a request to a registry or its token service. A route is a URL with the proxy for it.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    /// There is no connection, or it has broken off.
    #[error("{route}")]
    Transport {
        /// The request.
        route: String,
        /// The cause.
        source: reqwest::Error,
    },
    /// No answer has come in time.
    #[error("{0} does not answer")]
    Silent(String),
    /// The status is not 2xx.
    #[error("{route} answers {status}{details}")]
    Refused {
        /// The request.
        route: String,
        /// The status.
        status: StatusCode,
        /// The errors in the body, each after a colon.
        details: String,
        /// The header `Retry-After`; zero without one.
        retry_after: Duration,
    },
    /// A document or token exceeds its limit.
    #[error("{route} sends more than {limit} bytes")]
    TooLarge {
        /// The request.
        route: String,
        /// The maximum size.
        limit: u64,
    },
    /// A blob is shorter than its manifest says.
    #[error("the download has ended early")]
    Truncated,
    /// An answer lacks what the specification requires.
    #[error("the answer has no {0}")]
    Lacks(&'static str),
    /// A registry with TLS names a token service without.
    #[error("the token service {0} has no TLS: it gets a login only for an `insecure_registry`")]
    PlainLogin(String),
    /// A host, or the location of an upload, cannot be used.
    #[error("{0:?} is no URL")]
    Url(String),
    /// A certificate or key in `certs.d` cannot be used.
    #[error("{}", path.display())]
    Certificate {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// TLS cannot be set up.
    #[error("set up TLS")]
    Tls(#[from] rustls::Error),
    /// A request cannot be built.
    #[error("prepare a request")]
    Client(#[source] reqwest::Error),
}

impl RegistryError {
    pub(crate) fn url<E>(text: &str) -> impl FnOnce(E) -> Self {
        move |_| Self::Url(text.to_owned())
    }

    pub(super) fn refused(route: String, response: &Response, body: &[u8]) -> Self {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let errors = body["errors"].as_array().into_iter().flatten();
        let words = errors.flat_map(|it| {
            let code = it["code"].as_str().map(str::to_lowercase);
            [code, it["message"].as_str().map(str::to_owned)]
        });
        Self::Refused {
            route,
            status: response.status(),
            details: words
                .flatten()
                .flat_map(|it| [": ".to_owned(), it])
                .collect(),
            retry_after: retry_after(response).unwrap_or_default(),
        }
    }

    pub(crate) const fn status(&self) -> Option<StatusCode> {
        if let Self::Refused { status, .. } = self {
            Some(*status)
        } else {
            None
        }
    }

    pub(crate) const fn retry_after(&self) -> Duration {
        if let Self::Refused { retry_after, .. } = self {
            *retry_after
        } else {
            Duration::ZERO
        }
    }

    /// Whether TCP or the handshake of TLS has failed.
    pub(super) fn is_connect(&self) -> bool {
        matches!(self, Self::Transport { source, .. } if source.is_connect())
    }

    /// Whether another attempt may succeed.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Transport { .. } | Self::Silent(_) | Self::Truncated
        ) || matches!(
            self.status().map(|it| it.as_u16()),
            Some(408 | 429 | 500 | 502..)
        )
    }
}

/// The pause that an answer asks for, in seconds or by a date (RFC 9110 §10.2.3).
#[must_use]
pub fn retry_after(response: &Response) -> Option<Duration> {
    let text = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    let date = || {
        let date = httpdate::parse_http_date(text).ok()?;
        date.duration_since(SystemTime::now()).ok()
    };
    text.parse().ok().map(Duration::from_secs).or_else(date)
}
