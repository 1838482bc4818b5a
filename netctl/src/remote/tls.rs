//! Connections by TLS.

mod verifier;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use api::{Client, TokenSecret};
use axum::http::uri::Authority;
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::failure::Failure;
use verifier::Verifier;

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
                connector.connect(name, stream).await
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
    let trusted = match &files.ca {
        Some(file) => certificates(file)?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = Verifier::new(trusted, provider.signature_verification_algorithms);
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("ring has them")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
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

#[cfg(test)]
mod tests {
    use api::NodeApi as _;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
    use rustls::ServerConfig;
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    #[tokio::test]
    async fn a_self_signed_certificate_needs_its_copy_name_and_dates() {
        for (name, years, is_named, refusal) in [
            ("127.0.0.1", [2000, 2999], true, None),
            (
                "127.0.0.1",
                [2000, 2999],
                false,
                Some("neither in NETD_CACERT"),
            ),
            ("n1", [2000, 2999], true, Some("is not for 127.0.0.1")),
            ("127.0.0.1", [2000, 2001], true, Some("has expired")),
            ("127.0.0.1", [2998, 2999], true, Some("is not valid yet")),
        ] {
            let mut wanted = CertificateParams::new([name.to_owned()]).unwrap();
            wanted.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            wanted.not_before = date_time_ymd(years[0], 1, 1);
            wanted.not_after = date_time_ymd(years[1], 1, 1);
            let key = KeyPair::generate().unwrap();
            let own = wanted.self_signed(&key).unwrap();
            let other = wanted.self_signed(&KeyPair::generate().unwrap()).unwrap();
            let file = tempfile::NamedTempFile::new().unwrap();
            let named = if is_named { &own } else { &other };
            std::fs::write(file.path(), named.pem()).unwrap();
            let files = Files {
                ca: Some(file.path().to_owned()),
                identity: None,
            };
            let address = serve(&files, own.der().clone(), &key).await;
            let client = client(&address, &files, None).unwrap();

            let Some(refusal) = refusal else {
                assert!(client.connect().await.is_ok());
                continue;
            };
            let told = Failure::Client(client.status().await.unwrap_err()).explanation();
            let is_plain = told.starts_with("no TLS connection to https://127.0.0.1:");
            assert!(is_plain && told.contains(refusal), "{told}");
        }
    }

    /// Answers one handshake, and returns the address.
    async fn serve(files: &Files, certificate: CertificateDer<'static>, key: &KeyPair) -> String {
        let provider = configuration(files).unwrap().crypto_provider().clone();
        let key = PrivateKeyDer::from_pem_slice(key.serialize_pem().as_bytes()).unwrap();
        let server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key)
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            drop(TlsAcceptor::from(Arc::new(server)).accept(stream).await);
        });
        address
    }
}
