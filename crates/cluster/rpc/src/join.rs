//! Requests for certificates.

use std::time::Duration;

use control::JoiningEnd;
use control::ca::{JoinSecret, JoinToken};
use formats::Format;
use model::spec::Availability;
use tokio::time::timeout;

use crate::certificate::{Identity, digest};
use crate::connection::{TIMEOUT, dial, open, wait_for_greeting};
use crate::credentials::{Chain, Credentials, Key};
use crate::error::Error;
use crate::frames::{FrameReader, FrameWriter};
use crate::message::{Application, CertificateAnswer};
use crate::service::Service;
use crate::tls::{self, Stream, Tls};

/// Timeout for a certificate: the manager first commits the node to the log.
const ISSUING: Duration = Duration::from_secs(10);

/// The node that requests a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Applicant {
    /// A joining node, which claims to have the secret of a join token.
    Joining(JoinSecret, Candidate),
    /// A node of the cluster. Its role may have changed.
    Node(Identity),
}

/// The statements of a joining node about itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Candidate {
    pub availability: Availability,
    /// Its end of the tunnel.
    pub end: Option<JoiningEnd>,
}

/// Joins a cluster with a manager's help. The manager gets the secret only after
/// it has proved that its CA is that of the token.
///
/// # Errors
/// When the token is invalid, or the manager is unreachable.
pub async fn join(
    address: &str,
    token: &JoinToken,
    candidate: Candidate,
) -> Result<Credentials, Error> {
    let (root, connection) = open_by_token(address, token).await?;
    let key = Key::generate();
    let chain = ask(connection, Some((token.secret.clone(), candidate)), &key).await?;
    let credentials = Credentials::new(root, chain, key).map_err(|_| Error::Malformed)?;
    Ok(credentials)
}

/// Checks that a manager of the token's cluster answers, without sending the secret.
///
/// # Errors
/// When there is none at the address.
pub async fn probe(address: &str, token: &JoinToken) -> Result<(), Error> {
    open_by_token(address, token).await.map(drop)
}

/// Connects to a manager; also returns the certificate of its CA.
async fn open_by_token(
    address: &str,
    token: &JoinToken,
) -> Result<(Vec<u8>, (FrameReader, FrameWriter)), Error> {
    let service = (Service::Certificate, Format::spoken());
    let opening = async {
        let stream = dial(address, &tls::joining(token.digest), service).await?;
        let root = root(&stream, token).ok_or(Error::Fingerprint)?;
        Ok((root, wait_for_greeting(stream).await?))
    };
    timeout(TIMEOUT, opening).await?
}

/// Requests the next certificate of this node, for a new key.
///
/// # Errors
/// When the node was removed, or the manager is unreachable.
pub async fn renew(address: &str, tls: &Tls, present: &Credentials) -> Result<Credentials, Error> {
    let service = (Service::Certificate, Format::spoken());
    let connection = open(address, &tls.current(), service).await?;
    let key = Key::generate();
    let chain = ask(connection, None, &key).await?;
    let next = Credentials::new(present.root.to_vec(), chain, key);
    let mut next = next.map_err(|_| Error::Malformed)?;
    next.former.push(present.key.clone());
    next.former.extend_from_slice(&present.former);
    Ok(next)
}

async fn ask(
    (mut reader, mut writer): (FrameReader, FrameWriter),
    joining: Option<(JoinSecret, Candidate)>,
    key: &Key,
) -> Result<Chain, Error> {
    let (secret, candidate) = joining.unzip();
    let Candidate { availability, end } = candidate.unwrap_or_default();
    let application = Application {
        secret,
        request: key.request(),
        availability,
        end,
    };
    writer.send(&application).await?;
    let answer = timeout(ISSUING, reader.next::<CertificateAnswer>());
    Ok(answer.await???)
}

fn root(stream: &Stream, token: &JoinToken) -> Option<Vec<u8>> {
    let (_, tls) = stream.get_ref();
    let mut sent = tls.peer_certificates()?.iter();
    let root = sent.find(|it| digest(it) == token.digest)?;
    Some(root.to_vec())
}
