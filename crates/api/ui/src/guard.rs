//! Protection against other web pages. There are no cookies and no CORS headers, so they have no credentials and read no
//! answers; these checks are a second line.

use std::net::IpAddr;

use api::ClientError;
use axum::http::header::{self, HeaderName};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode};

use crate::access::{Access, refusal};

/// The page loads only its own files, and cannot turn text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

const HEADERS: [(HeaderName, &str); 5] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::CACHE_CONTROL, "no-store"),
    // nginx would hold the stream back until its buffer is full.
    (HeaderName::from_static("x-accel-buffering"), "no"),
];

/// Refuses a name that another page may have pointed at this address (DNS rebinding), and calls by other sites.
pub(crate) fn check(
    access: &dyn Access,
    headers: &HeaderMap,
    path: &str,
) -> Result<(), ClientError> {
    let host = headers
        .get(header::HOST)
        .and_then(|it| Authority::try_from(it.as_bytes()).ok());
    let host = host
        .as_ref()
        .map_or("", |it| it.host().trim_matches(['[', ']']));
    if !(host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok()
        || access.has_name(host))
    {
        let message =
            "unknown host name: use an IP address, localhost, or a name in the certificate";
        return Err(refusal(StatusCode::MISDIRECTED_REQUEST, message));
    }
    let site = headers.get("sec-fetch-site");
    if path.starts_with("/api/") && site.is_some_and(|it| it != "same-origin") {
        return Err(refusal(
            StatusCode::FORBIDDEN,
            "requests of other sites are refused",
        ));
    }
    Ok(())
}

pub(crate) fn add_headers(headers: &mut HeaderMap) {
    headers.extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
}
