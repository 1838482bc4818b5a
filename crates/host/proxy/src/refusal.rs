//! The reasons for which the proxy answers a request itself.

use http::StatusCode;
use proxy::spelling::BadSpelling;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    BadHost,
    BadPath,
    BadLength,
    BadClient,
    BrokenUpload,
    Forbidden,
    NoRoute,
    Connect,
    /// The route needs HTTPS: the answer is a redirect.
    NotHttps,
    Misdirected,
    UnknownCoding,
    BrokenAnswer,
    NoTask,
    Overloaded,
}

impl Refusal {
    pub(crate) const fn answer(self) -> (StatusCode, &'static str) {
        use StatusCode as Code;
        match self {
            Self::BadHost => (Code::BAD_REQUEST, "the request needs one valid host\n"),
            Self::BadPath => (
                Code::BAD_REQUEST,
                "the path must be absolute, without dot segments\n",
            ),
            Self::BadLength => (Code::BAD_REQUEST, "the request has conflicting lengths\n"),
            Self::BadClient => (Code::BAD_REQUEST, "X-Forwarded-For has no valid address\n"),
            Self::BrokenUpload => (Code::BAD_REQUEST, "the request's body is incomplete\n"),
            Self::Forbidden => (Code::FORBIDDEN, "this route is closed to your address\n"),
            Self::NoRoute => (Code::NOT_FOUND, "no route has this host and path\n"),
            Self::Connect => (Code::NOT_IMPLEMENTED, "CONNECT is not supported\n"),
            Self::NotHttps => (Code::PERMANENT_REDIRECT, ""),
            Self::Misdirected => (
                Code::MISDIRECTED_REQUEST,
                "this host needs another connection\n",
            ),
            Self::UnknownCoding => (
                Code::NOT_IMPLEMENTED,
                "the only transfer coding is chunked\n",
            ),
            Self::BrokenAnswer => (Code::BAD_GATEWAY, "the service gave no valid answer\n"),
            Self::NoTask => (Code::SERVICE_UNAVAILABLE, "the service has no ready task\n"),
            Self::Overloaded => (
                Code::SERVICE_UNAVAILABLE,
                "the proxy has too many requests\n",
            ),
        }
    }
}

impl From<BadSpelling> for Refusal {
    fn from(bad: BadSpelling) -> Self {
        match bad {
            BadSpelling::Host => Self::BadHost,
            BadSpelling::Path => Self::BadPath,
        }
    }
}
