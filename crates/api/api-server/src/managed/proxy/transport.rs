//! The HTTP client for instant-acme. It trusts the host's CAs, and uses the proxies of netd's environment.

use std::error::Error as StdError;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::body::Bytes;
use hyper::{Request, Response};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};

use super::files;

/// Time for the CA to answer one request.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of an answer in bytes.
const MAX_ANSWER: usize = 1024 * 1024;

type Fault = Box<dyn StdError + Send + Sync>;

#[derive(Clone)]
pub(super) struct Transport {
    client: reqwest::Client,
    /// The seconds in `Retry-After` of the last answer, which instant-acme's errors lack.
    retry_after: Arc<AtomicU64>,
}

impl Transport {
    /// A client that also trusts these certificates in PEM.
    pub(super) async fn new(root: &str) -> Result<Self, Error> {
        let roots = files::decode(root);
        // This reads the host's certificates.
        let building = tokio::task::spawn_blocking(move || -> Result<reqwest::Client, Fault> {
            let builder = images::outside::client_builder_trusting(roots)?;
            Ok(builder.https_only(true).timeout(TIMEOUT).build()?)
        });
        let built = building.await.map_err(|error| Error::Other(error.into()))?;
        Ok(Self {
            client: built.map_err(Error::Other)?,
            retry_after: Arc::default(),
        })
    }

    /// The pause that the last answer has asked for.
    pub(super) fn retry_after(&self) -> Duration {
        Duration::from_secs(self.retry_after.load(Ordering::Relaxed))
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, Fault> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let request = self.client.request(head.method, head.uri.to_string());
        self.retry_after.store(0, Ordering::Relaxed);
        let mut response = request.headers(head.headers).body(body).send().await?;
        let pause = images::outside::retry_after(&response).unwrap_or_default();
        self.retry_after.store(pause.as_secs(), Ordering::Relaxed);
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            body.extend_from_slice(&chunk);
            if body.len() > MAX_ANSWER {
                return Err("the CA's answer has more than 1 MiB".into());
            }
        }
        let status = response.status();
        if !status.is_success() && !body.trim_ascii_start().starts_with(b"{") {
            return Err(format!("{} has answered {status}", response.url()).into());
        }
        let (mut parts, ()) = Response::new(()).into_parts();
        (parts.status, parts.headers) = (status, response.headers().clone());
        let body = Box::new(Bytes::from(body));
        Ok(BytesResponse { parts, body })
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let sending = self.clone().send(request);
        Box::pin(async move { sending.await.map_err(Error::Other) })
    }
}
