//! JSON over HTTP to one server, without proxies or redirections.

use std::io;
use std::sync::Arc;

use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{Client, Method, StatusCode};
use rustls::{ClientConfig, RootCertStore};
use serde::de::DeserializeOwned;

use super::MAX_ANSWER_BYTES;
use super::fault::Fault;

pub(super) struct Http {
    client: Client,
    origin: String,
}

impl Http {
    /// A client that sends `token` with each request. TLS trusts the host's CA certificates.
    pub(super) async fn new(
        server: &str,
        has_tls: bool,
        token: Option<String>,
    ) -> Result<Self, Fault> {
        let mut roots = RootCertStore::empty();
        if has_tls {
            let found = tokio::task::spawn_blocking(rustls_native_certs::load_native_certs).await;
            roots.add_parsable_certificates(found.map_err(io::Error::from)?.certs);
        }
        let mut headers = HeaderMap::new();
        if let Some(token) = token {
            let value = HeaderValue::try_from(format!("Bearer {token}"));
            let mut value = value.map_err(|_| Fault::Token)?;
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
        }
        let client = Client::builder()
            .tls_backend_preconfigured(tls(roots).map_err(io::Error::other)?)
            .default_headers(headers)
            .no_proxy()
            .redirect(Policy::none())
            .build()?;
        let scheme = if has_tls { "https" } else { "http" };
        let origin = format!("{scheme}://{server}");
        Ok(Self { client, origin })
    }

    /// Sends a request, and parses the answer.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<T, Fault> {
        let request = self.client.request(method, self.origin.clone() + path);
        let mut response = request.body(body).send().await?;
        let status = response.status();
        match status {
            StatusCode::OK | StatusCode::BAD_REQUEST => {}
            StatusCode::NOT_FOUND if response.headers().contains_key("x-consul-index") => {
                return Err(Fault::NoKey);
            }
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => return Err(Fault::Denied),
            status => return Err(Fault::Status(status)),
        }
        let mut answer = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            if answer.len() + chunk.len() > MAX_ANSWER_BYTES {
                return Err(Fault::TooLarge);
            }
            answer.extend_from_slice(&chunk);
        }
        if status != StatusCode::OK {
            return Err(reason(&answer).map_or(Fault::Status(status), Fault::Refused));
        }
        serde_json::from_slice(&answer).map_err(|_| Fault::Malformed)
    }
}

/// The message in an error of etcd, shortened and without control characters.
fn reason(answer: &[u8]) -> Option<String> {
    const MAX_CHARACTERS: usize = 120;
    let answer: serde_json::Value = serde_json::from_slice(answer).ok()?;
    Some(
        answer["message"]
            .as_str()?
            .chars()
            .filter(|it| (' '..='~').contains(it))
            .take(MAX_CHARACTERS)
            .collect(),
    )
}

fn tls(roots: RootCertStore) -> Result<ClientConfig, rustls::Error> {
    #[expect(
        deprecated,
        reason = "it has no post-quantum algorithms; the one that has them needs a C compiler and CMake"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions()?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}
