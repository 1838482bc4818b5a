//! The settings of the proxy, its account with a CA, and its certificates.

use std::fmt;

use model::{Id, Sources};
use serde::{Deserialize, Serialize};

use super::Meta;
use crate::Time;

/// The settings of the proxy. There is at most one, with the identifier [`Self::ID`]. Nodes get it, so it has no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proxy {
    pub id: Id,
    pub meta: Meta,
    /// The peers whose stated client and scheme count; none if it is empty.
    pub trusted: Sources,
    /// The thumbprint of the account's key (RFC 7638), which answers challenges; empty without an account.
    pub thumbprint: String,
    /// `None` if no certificates are ordered.
    pub acme: Option<AcmeSettings>,
}

impl Proxy {
    pub const ID: Id = Id::new(1);
}

/// The CA from which the leader orders certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeSettings {
    /// The URL of its directory.
    pub directory: String,
    /// The contact of the account; empty for none.
    pub email: String,
    /// Certificates in PEM that are trusted for the CA's own server, besides those of the host.
    pub root: String,
}

/// The account with the CA of [`Proxy::acme`]. There is at most one, and only managers have it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    pub id: Id,
    pub meta: Meta,
    /// JSON with the account's URL and private key.
    pub credentials: String,
}

/// A certificate that an operator has added, or that the leader orders for one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    pub id: Id,
    pub meta: Meta,
    /// The operator's name for an added one, and otherwise the host. One of each sort may have the same name.
    pub name: String,
    /// DNS names in lower case. `*.` stands for one label.
    pub hosts: Vec<String>,
    pub is_added: bool,
    /// `None` until the first order has succeeded.
    pub issued: Option<IssuedCertificate>,
    /// The directory of the CA that has issued it; empty for an added one.
    pub directory: String,
    pub renewal: Renewal,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedCertificate {
    /// PEM, with the server's certificate first.
    pub chain: String,
    /// PEM, in PKCS#8, PKCS#1 or SEC1.
    pub key: String,
    pub not_before: Time,
    pub not_after: Time,
}

/// The progress toward the next certificate of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// The unfinished order, which any leader can resume.
    pub order: Option<AcmeOrder>,
    /// No order begins or resumes before this time.
    pub next_attempt: Time,
    /// `None` unless the last attempt has failed.
    pub failure: Option<OrderFailure>,
    /// Whether an operator has asked for a new certificate.
    pub is_requested: bool,
    /// A time in the window that the CA suggests for the renewal (ARI, RFC 9773).
    pub suggested: Option<Time>,
    /// The time of the next request for that window; `None` if the CA has no ARI.
    pub next_inquiry: Option<Time>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeOrder {
    pub url: String,
    /// The private key of the future certificate, in PEM.
    pub key: String,
    /// The attempts to finish it that have failed.
    pub failures: u32,
}

/// Failed attempts in a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderFailure {
    pub count: u32,
    /// The time of the first.
    pub since: Time,
    /// The error of the last.
    pub error: String,
}

impl Certificate {
    /// Whether one of its names matches a host in lower case.
    #[must_use]
    pub fn covers(&self, host: &str) -> bool {
        let parent = host.split_once('.').map(|(_, parent)| parent);
        self.hosts.iter().any(|name| match name.strip_prefix("*.") {
            Some(domain) => parent == Some(domain),
            None => name == host,
        })
    }
}

impl fmt::Debug for AcmeAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AcmeAccount")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for IssuedCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssuedCertificate")
            .field("not_before", &self.not_before)
            .field("not_after", &self.not_after)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for AcmeOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AcmeOrder")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}
