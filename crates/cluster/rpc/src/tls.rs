//! Mutual TLS with credentials that can be replaced while connections are open.

use std::sync::Arc;

use arc_swap::ArcSwap;
use control::ca::{Digest, KeyId};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, ring, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, PeerMisbehaved, RootCertStore,
    ServerConfig, SignatureScheme,
};
use tokio::io::BufReader;
use tokio::net::TcpStream;

use crate::certificate::{self, Identity};
use crate::credentials::{BadCredentials, Credentials};
use crate::validity::AnyStart;

pub(crate) type Stream = tokio_rustls::TlsStream<BufReader<TcpStream>>;

/// The socket of a [`Stream`] without bulk data: a manager has thousands of them. Larger reads bypass the buffer.
pub(crate) fn unbuffered(tcp: TcpStream) -> BufReader<TcpStream> {
    BufReader::with_capacity(1, tcp)
}

/// TLS configuration of a node. Clones share it.
#[derive(Clone, Debug)]
pub struct Tls(Arc<ArcSwap<Current>>);

/// TLS configuration with one set of credentials.
#[derive(Debug)]
pub(crate) struct Current {
    pub(crate) identity: Identity,
    issuer: KeyId,
    pub(crate) client: ClientConfig,
    pub(crate) server: Arc<ServerConfig>,
}

impl Tls {
    /// Creates a configuration.
    ///
    /// # Errors
    /// When certificate and key do not match.
    pub fn new(credentials: &Credentials) -> Result<Self, BadCredentials> {
        let current = Current::new(credentials)?;
        Ok(Self(Arc::new(ArcSwap::from_pointee(current))))
    }

    /// Replaces the credentials of new connections.
    ///
    /// # Errors
    /// When certificate and key do not match; nothing has changed then.
    pub fn exchange(&self, credentials: &Credentials) -> Result<(), BadCredentials> {
        self.0.store(Arc::new(Current::new(credentials)?));
        Ok(())
    }

    #[must_use]
    pub fn identity(&self) -> Identity {
        self.0.load().identity
    }

    /// Authority key identifier of the certificate for new connections.
    #[must_use]
    pub fn issuer(&self) -> KeyId {
        self.0.load().issuer.clone()
    }

    pub(crate) fn current(&self) -> Arc<Current> {
        self.0.load_full()
    }
}

impl Current {
    fn new(credentials: &Credentials) -> Result<Self, BadCredentials> {
        let certificate = credentials.certificate();
        let unusable = BadCredentials::Unusable;
        Ok(Self {
            identity: certificate.identity,
            issuer: certificate.issuer.clone(),
            client: client(credentials).map_err(unusable)?,
            server: Arc::new(server(credentials).map_err(unusable)?),
        })
    }
}

fn client(credentials: &Credentials) -> Result<ClientConfig, Error> {
    let chain = credentials.chain();
    let config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(server_verifier(&credentials.root)?)
        .with_client_auth_cert(chain, credentials.key.der().into())?;
    Ok(without_resumption(config))
}

fn server(credentials: &Credentials) -> Result<ServerConfig, Error> {
    let roots = trusting(&credentials.root)?;
    // Joining nodes have no certificate yet. `service` restricts what they can request.
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider())
        .allow_unauthenticated()
        .build()
        .map_err(|error| Error::General(error.to_string()))?;
    // Joining nodes know only the digest of the CA: its certificate is sent with the manager's.
    let mut chain = credentials.chain();
    chain.push(credentials.root.clone());
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::new(AnyStart(verifier)))
        .with_single_cert(chain, credentials.key.der().into())?;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Configuration of a joining node, which has only a join token.
pub(crate) fn joining(digest: Digest) -> ClientConfig {
    let config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has ciphers for it")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ByDigest(digest)))
        .with_no_client_auth();
    without_resumption(config)
}

/// A resumed session would keep the identities of the first one.
fn without_resumption(mut config: ClientConfig) -> ClientConfig {
    config.resumption = Resumption::disabled();
    config
}

fn server_verifier(root: &CertificateDer<'static>) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    let verifier = WebPkiServerVerifier::builder_with_provider(trusting(root)?, provider())
        .build()
        .map_err(|error| Error::General(error.to_string()))?;
    Ok(Arc::new(AnyStart::<dyn ServerCertVerifier>(verifier)))
}

fn trusting(root: &CertificateDer<'static>) -> Result<Arc<RootCertStore>, Error> {
    let mut roots = RootCertStore::empty();
    roots.add(root.clone())?;
    Ok(Arc::new(roots))
}

#[expect(
    deprecated,
    reason = "it has no post-quantum algorithms; the one that has them needs a C compiler and CMake"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Trusts the CA whose certificate has this digest, if the peer has sent it.
#[derive(Debug)]
struct ByDigest(Digest);

impl ServerCertVerifier for ByDigest {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let root = others.iter().find(|it| certificate::digest(it) == self.0);
        let root = root.ok_or(CertificateError::ApplicationVerificationFailure)?;
        server_verifier(&root.clone().into_owned())?.verify_server_cert(
            certificate,
            others,
            name,
            ocsp,
            now,
        )
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerMisbehaved::SelectedTls12UsingTls13VersionExtension.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = provider().signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = provider().signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}
