//! HTTP requests to servers outside the cluster.

use reqwest::ClientBuilder;
use rustls::pki_types::CertificateDer;

use crate::RegistryError;
pub use crate::distribution::retry_after;
use crate::distribution::{self, Proxies};

/// A client that trusts the host's CAs, and uses the proxies of netd's environment.
///
/// # Errors
/// When TLS cannot be set up.
pub fn client_builder() -> Result<ClientBuilder, RegistryError> {
    client_builder_trusting(Vec::new())
}

/// The same, with further trusted certificates.
///
/// # Errors
/// When TLS cannot be set up.
pub fn client_builder_trusting(
    roots: Vec<CertificateDer<'static>>,
) -> Result<ClientBuilder, RegistryError> {
    let proxies = Proxies::new(|name| std::env::var(name).ok());
    distribution::client_builder_trusting(roots, proxies.into())
}
