//! Certificates from a signing server with cfssl's protocol, which Swarm uses, too.

use std::io;
use std::time::Duration;

use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::certificate::{Certificate, Identity, unit};
use crate::credentials::armour;
use crate::tls::Tls;

/// Timeout for an answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The signing server has issued no certificate.
#[derive(Debug, thiserror::Error)]
pub enum ExternalError {
    /// The URL is unusable.
    #[error("{0}: an address like http://192.0.2.1:8888/api/v1/cfssl/sign is needed")]
    Url(String),
    /// The server does not answer, or not by this protocol.
    #[error("the signing server does not answer")]
    Silent(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The server has refused to sign.
    #[error("the signing server refuses: {0}")]
    Refused(String),
    /// The server has signed another identity.
    #[error("the signing server has signed another certificate than it was asked for")]
    Other,
}

#[derive(Serialize)]
struct Question<'a> {
    certificate_request: String,
    hosts: [&'a str; 2],
    subject: Subject<'a>,
}

#[derive(Serialize)]
struct Subject<'a> {
    #[serde(rename = "CN")]
    common_name: &'a str,
    names: [Name<'a>; 1],
}

#[derive(Serialize)]
struct Name<'a> {
    #[serde(rename = "O")]
    organization: &'a str,
    #[serde(rename = "OU")]
    unit: &'a str,
}

#[derive(Deserialize)]
struct Answer {
    success: bool,
    result: Option<Signed>,
    #[serde(default)]
    errors: Vec<Fault>,
}

#[derive(Deserialize)]
struct Signed {
    certificate: String,
}

#[derive(Deserialize)]
struct Fault {
    message: String,
}

/// Has a server sign a certificate; returns it in DER. With `https` the node authenticates itself by its certificate,
/// and trusts servers with one of the cluster's CA.
///
/// # Errors
/// When the server does not answer, refuses, or signs something else.
pub async fn sign(
    url: &str,
    tls: &Tls,
    request: &[u8],
    identity: Identity,
) -> Result<Vec<u8>, ExternalError> {
    let (node, cluster) = (identity.node.to_string(), identity.cluster.to_string());
    let role = unit(identity.role);
    let question = Question {
        certificate_request: armour("CERTIFICATE REQUEST", request),
        hosts: [role, &node],
        subject: Subject {
            common_name: &node,
            names: [Name {
                organization: &cluster,
                unit: role,
            }],
        },
    };
    let question = serde_json::to_vec(&question).map_err(silent)?;
    let asked = timeout(TIMEOUT, ask(url, tls, question)).await;
    let answer = asked.map_err(silent)??;
    let answer: Answer = serde_json::from_slice(&answer).map_err(silent)?;
    let Some(signed) = answer.result.filter(|_| answer.success) else {
        let faults: Vec<_> = answer.errors.into_iter().map(|it| it.message).collect();
        return Err(ExternalError::Refused(faults.join(", ")));
    };
    let der = CertificateDer::from_pem_slice(signed.certificate.as_bytes());
    let certificate = der.ok().and_then(|der| Certificate::read(der).ok());
    let certificate = certificate.filter(|it| it.identity == identity);
    Ok(certificate.ok_or(ExternalError::Other)?.der.to_vec())
}

fn silent(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> ExternalError {
    ExternalError::Silent(error.into())
}

async fn ask(url: &str, tls: &Tls, question: Vec<u8>) -> Result<Bytes, ExternalError> {
    let wrong = || ExternalError::Url(url.to_owned());
    let uri: Uri = url.parse().map_err(|_| wrong())?;
    let host = uri.host().ok_or_else(wrong)?;
    let port = match (uri.port_u16(), uri.scheme_str()) {
        (Some(port), Some("http" | "https")) => port,
        (None, Some("http")) => 80,
        (None, Some("https")) => 443,
        _ => return Err(wrong()),
    };
    let name = host.trim_matches(['[', ']']).to_owned();
    let tcp = TcpStream::connect((name.as_str(), port)).await;
    let tcp = tcp.map_err(silent)?;
    if uri.scheme_str() == Some("http") {
        return exchange(tcp, &uri, question).await;
    }
    let name = ServerName::try_from(name).map_err(|_| wrong())?;
    let connector = TlsConnector::from(std::sync::Arc::new(tls.current().client.clone()));
    let stream = connector.connect(name, tcp).await;
    exchange(stream.map_err(silent)?, &uri, question).await
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    uri: &Uri,
    question: Vec<u8>,
) -> Result<Bytes, ExternalError> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(silent)?;
    // Ends when the answer is read.
    tokio::spawn(connection);
    let path = uri.path_and_query().map_or("/", |it| it.as_str());
    let request = Request::post(path)
        .header(HOST, uri.authority().map_or("", |it| it.as_str()))
        .header(CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(question)))
        .map_err(silent)?;
    let answer = sender.send_request(request).await;
    let answer = answer.map_err(silent)?.into_body();
    let body = answer
        .collect()
        .await
        .map_err(|error| silent(io::Error::other(error)))?;
    Ok(body.to_bytes())
}
