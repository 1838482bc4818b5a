//! Errors of requests to other nodes.

use std::io;

use control::JoinObstacle;
use control::ca::BadToken;
use formats::Format;
use rustls::{AlertDescription, CertificateError};
use serde::{Deserialize, Serialize};
use tokio::time::error::Elapsed;

/// A request to another node has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("connection refused")]
    Refused,
    /// The manager's CA is not that of the join token.
    #[error("remote CA does not match fingerprint")]
    Fingerprint,
    /// One node does not trust the CA of the other.
    #[error("certificate of another cluster")]
    OtherCluster,
    /// One of the certificates has expired, or is not valid yet: a clock may be wrong.
    #[error(
        "certificate has expired or is not valid yet: check that the clocks of both nodes are right; a node whose certificate has expired must join again, see docs/repair/lost-node.md"
    )]
    Expired,
    /// The releases of the two nodes are too far apart, or one is too old for the cluster's format.
    #[error(
        "no format that both nodes know: upgrade the older one; on a cluster with releases before {floor}, install {floor} first",
        floor = Format::FLOOR_RELEASE
    )]
    Version,
    /// The other node has refused.
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error("no answer in time")]
    Timeout,
    #[error("connection closed")]
    Closed,
    /// The answer is malformed.
    #[error("malformed message")]
    Malformed,
    /// A message exceeds the limit of its service.
    #[error("message is longer than {limit} bytes")]
    TooLarge { limit: usize },
    /// The connection has failed.
    #[error("connection lost")]
    Io(#[source] io::Error),
}

/// The reason why a node refuses a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Denied {
    /// The client has no certificate, or a worker's for a service of managers.
    #[error("permission denied")]
    Role,
    /// The client was removed from the cluster.
    #[error("node is not part of the cluster")]
    Removed,
    /// The join token's secret is invalid.
    #[error(transparent)]
    Token(#[from] BadToken),
    /// The certificate signing request is invalid.
    #[error("invalid request for a certificate")]
    Request,
    /// There is no leader, or another one.
    #[error("try another manager, or later")]
    Unavailable,
    /// The cluster has the maximum number of nodes.
    #[error("a cluster can have at most {0} nodes")]
    Full(u64),
    /// The cluster has to encrypt with the joining node, and cannot yet.
    #[error(transparent)]
    Encryption(#[from] JoinObstacle),
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        let tls = error.get_ref().and_then(|it| it.downcast_ref());
        match (tls.and_then(trust), error.kind()) {
            (Some(known), _) => known,
            (None, io::ErrorKind::ConnectionRefused) => Self::Refused,
            (None, io::ErrorKind::TimedOut) => Self::Timeout,
            (None, io::ErrorKind::UnexpectedEof) => Self::Closed,
            (None, _) => Self::Io(error),
        }
    }
}

/// The cause of a TLS error, if it is a certificate or the protocol.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "rustls may tell more apart at any time"
)]
fn trust(error: &rustls::Error) -> Option<Error> {
    use AlertDescription as Alert;
    use rustls::Error as Tls;
    match error {
        Tls::InvalidCertificate(CertificateError::ApplicationVerificationFailure) => {
            Some(Error::Fingerprint)
        }
        Tls::InvalidCertificate(
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. },
        )
        | Tls::AlertReceived(Alert::CertificateExpired) => Some(Error::Expired),
        Tls::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        )
        | Tls::AlertReceived(Alert::UnknownCA | Alert::DecryptError) => Some(Error::OtherCluster),
        Tls::NoApplicationProtocol | Tls::AlertReceived(Alert::NoApplicationProtocol) => {
            Some(Error::Version)
        }
        _ => None,
    }
}

impl From<Elapsed> for Error {
    fn from(_: Elapsed) -> Self {
        Self::Timeout
    }
}
