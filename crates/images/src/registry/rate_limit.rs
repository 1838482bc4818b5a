//! Status 429 and its header `Retry-After` (RFC 6585 §4, RFC 9110 §10.2.3).

use std::time::{Duration, SystemTime};

use http::StatusCode;
use http::header::RETRY_AFTER;
use oci_client::RegistryOperation;
use oci_client::errors::{OciDistributionError, OciErrorCode};
use oci_client::secrets::RegistryAuth;

use super::{Request, TIMEOUT};
use crate::error::Error;

/// Longest time to wait. Beyond it the pull fails, and names the time.
const MAX_WAIT: Duration = Duration::from_secs(300);

pub(super) fn is_reached(error: &OciDistributionError) -> bool {
    use OciDistributionError::{RegistryError, RequestError, ServerError};
    matches!(error, ServerError { code: 429, .. })
        || matches!(error, RequestError(it) if it.status() == Some(StatusCode::TOO_MANY_REQUESTS))
        || matches!(error, RegistryError { envelope, .. }
            if envelope.errors.iter().any(|it| it.code == OciErrorCode::Toomanyrequests))
}

impl Request<'_> {
    /// The time that the registry wants this client to wait after an error; zero if it names none.
    pub(super) async fn retry_after(
        &self,
        error: &OciDistributionError,
        resource: &str,
    ) -> Result<Duration, Error> {
        if !is_reached(error) {
            return Ok(Duration::ZERO);
        }
        let wait = self.ask_for_delay(resource).await.unwrap_or_default();
        if wait > MAX_WAIT {
            return Err(Error::RateLimit {
                image: self.name.short(),
                seconds: wait.as_secs(),
            });
        }
        Ok(wait)
    }

    /// Repeats a request: errors of oci-client have no headers.
    async fn ask_for_delay(&self, resource: &str) -> Option<Duration> {
        let reference = self.reference(self.name);
        let registry = self
            .mirror
            .as_deref()
            .unwrap_or_else(|| self.name.registry());
        let roots = self.settings.authorities(registry).into_iter();
        let roots = roots.filter_map(|it| reqwest::Certificate::from_pem(&it.data).ok());
        let client = reqwest::Client::builder()
            .timeout(TIMEOUT)
            .tls_certs_merge(roots)
            .build()
            .ok()?;
        let scheme = if self.settings.is_insecure(registry) {
            "http"
        } else {
            "https"
        };
        let (host, repository) = (reference.resolve_registry(), reference.repository());
        let request = client.get(format!("{scheme}://{host}/v2/{repository}/{resource}"));
        let token = self
            .client
            .auth(&reference, &self.authentication, RegistryOperation::Pull);
        let request = match (token.await, &self.authentication) {
            (Ok(Some(token)), _) => request.bearer_auth(token),
            (_, RegistryAuth::Basic(user, password)) => request.basic_auth(user, Some(password)),
            _ => request,
        };
        let response = request.send().await.ok()?;
        let text = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
        let date = || {
            httpdate::parse_http_date(text)
                .ok()?
                .duration_since(SystemTime::now())
                .ok()
        };
        text.parse().ok().map(Duration::from_secs).or_else(date)
    }
}
