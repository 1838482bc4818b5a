//! The proxy, and its certificates. No answer has a private key.

use std::fmt;

pub use model::route::PROXY_SERVICE;
use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::cluster::Publish;

/// Settings of the proxy. `null` keeps a setting, or leaves it at its default; an empty value removes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ProxySpec {
    /// All published ports, with the targets 80 and 443; those two numbers by default.
    pub ports: Option<Vec<Publish>>,
    /// The constraints of the nodes that run it.
    pub constraints: Option<Vec<String>>,
    /// Prefixes of the peers whose stated client and scheme count.
    pub trusted: Option<Vec<String>>,
    /// The CA: `letsencrypt`, `letsencrypt-staging`, or the URL of an ACME directory. Stating it accepts its terms of service.
    pub acme: Option<String>,
    /// The contact of the account.
    pub acme_email: Option<String>,
    /// Certificates in PEM that are trusted for the CA's own server.
    pub acme_root: Option<String>,
}

/// The proxy of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Proxy {
    /// The ID of its service.
    pub service: String,
    /// The number of its running tasks.
    pub running: u64,
    /// Its ports, as `PUBLISHED:TARGET`.
    pub ports: Vec<String>,
    /// The constraints of the nodes that run it.
    pub constraints: Vec<String>,
    /// Prefixes of the peers whose stated client and scheme count.
    pub trusted: Vec<String>,
    /// The URL of the CA's directory; empty if no certificates are ordered.
    pub acme: String,
    /// The contact of the account.
    pub acme_email: String,
    /// Whether a root certificate is stored for the CA's server.
    pub has_acme_root: bool,
    /// The thumbprint of the account's key; empty before the first order.
    pub thumbprint: String,
}

/// A certificate from an operator.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct CertificateSpec {
    /// Its name. It replaces an added certificate with this name.
    pub name: String,
    /// A text with the certificate and its intermediates in PEM.
    pub chain: String,
    /// A text with the private key in PEM.
    pub key: String,
}

impl fmt::Debug for CertificateSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateSpec")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// A certificate that the proxy has, or that is being ordered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Certificate {
    /// The operator's name for an added one, and otherwise the host.
    pub name: String,
    /// Its DNS names.
    pub hosts: Vec<String>,
    /// `added` or `acme`.
    pub source: String,
    /// `pending`, `ordering`, `failing`, `valid`, `expired` or `unused`.
    pub state: String,
    /// Whether the proxy presents it for a route.
    pub is_used: bool,
    /// The end of its validity; `null` before it is issued.
    pub expires: Option<Timestamp>,
    /// The time of the next order; `null` if none is planned.
    pub next_order: Option<Timestamp>,
    /// The number of failed orders in a row.
    pub failures: u32,
    /// The error of the last one.
    pub error: String,
}
