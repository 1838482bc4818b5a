//! Connections by TLS.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use api::{Client, TokenSecret};
use axum::http::uri::Authority;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{CertificateError, ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::failure::Failure;

/// PEM files.
pub(super) struct Files {
    /// `None` for the system's CAs.
    pub(super) ca: Option<PathBuf>,
    /// The client's certificate and key.
    pub(super) identity: Option<(PathBuf, PathBuf)>,
}

pub(super) fn client(
    address: &str,
    files: &Files,
    token: Option<TokenSecret>,
) -> Result<Client, Failure> {
    let address = address.trim_end_matches('/');
    let (name, port) = split(address).ok_or_else(|| {
        Failure::Over(
            "the host has to be https://HOST[:PORT], with the token in NETD_TOKEN".to_owned(),
        )
    })?;
    let connector = TlsConnector::from(Arc::new(configuration(files)?));
    Ok(
        Client::over_tcp(address, token).through(format!("https://{address}"), move || {
            let (connector, name) = (connector.clone(), name.clone());
            Box::pin(async move {
                let stream = TcpStream::connect((name.to_str().into_owned(), port)).await?;
                stream.set_nodelay(true)?;
                connector.connect(name, stream).await.map_err(explain)
            })
        }),
    )
}

fn split(address: &str) -> Option<(ServerName<'static>, u16)> {
    let authority = address
        .parse::<Authority>()
        .ok()
        .filter(|_| !address.contains('@'))?;
    let port = authority
        .port_u16()
        .or((authority.host() == address).then_some(443))?;
    Some((
        authority
            .host()
            .trim_matches(['[', ']'])
            .to_owned()
            .try_into()
            .ok()?,
        port,
    ))
}

#[expect(
    deprecated,
    reason = "ring has no post-quantum algorithms; the provider that has them needs CMake"
)]
fn configuration(files: &Files) -> Result<ClientConfig, Failure> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match &files.ca {
        Some(file) => certificates(file)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    let builder =
        ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("ring has them")
            .with_root_certificates(roots);
    let Some((chain, file)) = &files.identity else {
        return Ok(builder.with_no_client_auth());
    };
    let key = PrivateKeyDer::from_pem_file(file).map_err(|it| unusable(file, it))?;
    builder
        .with_client_auth_cert(certificates(chain)?, key)
        .map_err(|it| unusable(file, it))
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let all: Vec<_> = CertificateDer::pem_file_iter(file)
        .and_then(Iterator::collect)
        .map_err(|it| unusable(file, it))?;
    Some(all)
        .filter(|it| !it.is_empty())
        .ok_or_else(|| unusable(file, "the file has no certificate in PEM"))
}

fn unusable(file: &Path, cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Failure {
    Failure::File {
        file: file.to_owned(),
        source: io::Error::other(cause),
    }
}

fn explain(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|it| it.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            io::Error::other(
                "the server's certificate is from an unknown CA: name the CA's file in NETD_CACERT",
            )
        }
        Some(rustls::Error::InvalidMessage(_)) => {
            io::Error::other("the server does not speak TLS: set api_tls on the node")
        }
        Some(_) | None => error,
    }
}
