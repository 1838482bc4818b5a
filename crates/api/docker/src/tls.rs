//! Clients on other machines, which need a certificate, as dockerd wants it with `--tlsverify`, or a token.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::{AccessRole, Caller};
use axum::Router;
use axum::http::StatusCode;
use axum::serve::Listener;
use rustls::client::verify_server_name;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tower::{ServiceExt as _, service_fn};
use tracing::debug;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::Error;

/// How long a client may take to show its certificate.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Clients that may do so at the same time; a further one displaces the oldest.
const HANDSHAKES: usize = 1024;
/// Delay after a failed accept(2): the process may have too many open files.
const PAUSE: Duration = Duration::from_millis(100);

/// Why there are no clients on other machines.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read, or is not what its name says.
    #[error("{}: {reason}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// Certificate and key do not fit together.
    #[error("cert.pem and key.pem do not fit together")]
    Certificate(#[from] rustls::Error),
    /// The address is not free.
    #[error("listen on {address}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// Why not.
        source: io::Error,
    },
}

/// Answers clients that have a certificate.
#[derive(Debug)]
pub struct TlsServer {
    address: SocketAddr,
    certificate: CertificateDer<'static>,
    accepted: mpsc::Receiver<(TlsStream<TcpStream>, SocketAddr)>,
}

impl TlsServer {
    /// Listens. `directory` has `cert.pem` and `key.pem`, and `ca.pem` with the authorities of clients.
    ///
    /// # Errors
    /// When a file is missing or damaged, or the address is not free.
    pub async fn bind(address: SocketAddr, directory: &Path) -> Result<Self, TlsError> {
        Self::listen(address, config(directory, Clients::Certified)?).await
    }

    /// Listens for clients without certificates, which the caller authenticates. `directory` needs no `ca.pem`.
    ///
    /// # Errors
    /// As [`Self::bind`].
    pub async fn bind_open(address: SocketAddr, directory: &Path) -> Result<Self, TlsError> {
        Self::listen(address, config(directory, Clients::Any)?).await
    }

    async fn listen(
        address: SocketAddr,
        (config, certificate): (ServerConfig, CertificateDer<'static>),
    ) -> Result<Self, TlsError> {
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let failed = |source| TlsError::Listen { address, source };
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let (sender, accepted) = mpsc::channel(1);
        tokio::spawn(accept(listener, acceptor, sender));
        Ok(Self {
            address,
            certificate,
            accepted,
        })
    }

    /// Where it listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// A test of whether the server's certificate is valid for a host name.
    pub fn names(&self) -> impl Fn(&str) -> bool + use<> {
        let certificate = self.certificate.clone();
        move |name| {
            let parsed = ParsedCertificate::try_from(&certificate).ok();
            let both = parsed.zip(ServerName::try_from(name).ok());
            both.is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok())
        }
    }

    /// Answers until the process ends, each client by the role in its certificate. `all` has the routes of [`AccessRole::ALL`].
    /// `is_role_required` is asked for each request, so that a change also holds for open connections.
    pub async fn serve(
        self,
        all: [Router; AccessRole::ALL.len()],
        is_role_required: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        let routes_for =
            Arc::new(
                move |stated: StatedRole| match stated.grant(is_role_required()) {
                    Ok(role) => all[role as usize].clone(),
                    Err(message) => Router::new()
                        .fallback(async move || Error::new(StatusCode::FORBIDDEN, message)),
                },
            );
        let routes = |stream: &mut TlsStream<TcpStream>, _| {
            let chain = stream.get_ref().1.peer_certificates();
            let certificate = chain.and_then(<[_]>::first);
            let stated = certificate.map_or(StatedRole::Unknown, |certificate| {
                StatedRole::of(certificate)
            });
            let caller = certificate
                .and_then(|certificate| caller(certificate))
                .unwrap_or_default();
            let routes_for = routes_for.clone();
            service_fn(move |request| caller.clone().scope(routes_for(stated).oneshot(request)))
        };
        crate::serve_each(self, routes, std::future::pending()).await;
    }
}

/// The role that the organizational units of a certificate name as `netd:ROLE`.
#[derive(Clone, Copy, Debug)]
enum StatedRole {
    Absent,
    /// The least of those that it names.
    Known(AccessRole),
    /// One is misspelt, or the certificate cannot be read.
    Unknown,
}

impl StatedRole {
    fn of(certificate: &[u8]) -> Self {
        let Ok((_, certificate)) = X509Certificate::from_der(certificate) else {
            return Self::Unknown;
        };
        let mut roles = Vec::<AccessRole>::new();
        for unit in certificate.subject().iter_organizational_unit() {
            // Not `as_str`, which fails for the 16-bit encodings that some CAs use.
            let text = String::from_utf8_lossy(unit.as_slice()).replace('\0', "");
            match text
                .trim()
                .to_lowercase()
                .strip_prefix("netd:")
                .map(str::parse)
            {
                Some(Ok(role)) => roles.push(role),
                Some(Err(_)) => return Self::Unknown,
                None => {}
            }
        }
        roles.into_iter().min().map_or(Self::Absent, Self::Known)
    }

    /// The client's role, or the reason why it has none.
    const fn grant(self, is_role_required: bool) -> Result<AccessRole, &'static str> {
        match self {
            Self::Known(role) => Ok(role),
            Self::Absent if !is_role_required => Ok(AccessRole::Admin),
            Self::Absent => Err(
                "the client's certificate names no role, and so has no rights: issue one whose OU is \
                netd:discover, netd:read, netd:operate or netd:admin",
            ),
            Self::Unknown => Err(
                "the client's certificate names no known role: its OU has to be \
                netd:discover, netd:read, netd:operate or netd:admin",
            ),
        }
    }
}

fn caller(certificate: &[u8]) -> Option<Caller> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(Caller::Certificate(
        certificate.subject().to_string().into(),
    ))
}

/// The clients that complete a handshake.
#[derive(Clone, Copy)]
enum Clients {
    Any,
    Certified,
}

impl Listener for TlsServer {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.accepted.recv().await {
            Some(accepted) => accepted,
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        Ok(self.address)
    }
}

/// Accepts connections. A client that is slow keeps no other one waiting.
async fn accept(
    listener: TcpListener,
    acceptor: TlsAcceptor,
    accepted: mpsc::Sender<(TlsStream<TcpStream>, SocketAddr)>,
) {
    let mut handshakes = VecDeque::<JoinHandle<()>>::new();
    while !accepted.is_closed() {
        let Ok((tcp, from)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        let (acceptor, accepted) = (acceptor.clone(), accepted.clone());
        handshakes.retain(|it| !it.is_finished());
        if handshakes.len() == HANDSHAKES {
            handshakes.pop_front().inspect(JoinHandle::abort);
        }
        handshakes.push_back(tokio::spawn(async move {
            match timeout(TIMEOUT, acceptor.accept(tcp)).await {
                // The server has ended.
                Ok(Ok(stream)) => drop(accepted.send((stream, from)).await),
                Ok(Err(error)) => debug!(%from, %error, "a client of Docker was refused"),
                Err(_) => debug!(%from, "a Docker client timed out"),
            }
        }));
    }
}

/// The configuration, and the server's own certificate.
fn config(
    directory: &Path,
    clients: Clients,
) -> Result<(ServerConfig, CertificateDer<'static>), TlsError> {
    let file = |name: &str| {
        let path = directory.join(name);
        let text = fs::read(&path);
        let text = text.map_err(|error| failed(&path, &error))?;
        Ok::<_, TlsError>((path, text))
    };
    let certificates = |name: &str| {
        let (path, text) = file(name)?;
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
        let all = all.map_err(|error| failed(&path, &error))?;
        if all.is_empty() {
            return Err(failed(&path, &"there is no certificate"));
        }
        Ok(all)
    };
    let verifier = match clients {
        Clients::Any => WebPkiClientVerifier::no_client_auth(),
        Clients::Certified => {
            let mut authorities = RootCertStore::empty();
            for certificate in certificates("ca.pem")? {
                authorities.add(certificate)?;
            }
            let verifier =
                WebPkiClientVerifier::builder_with_provider(authorities.into(), provider());
            let verifier = verifier.build();
            verifier.map_err(|error| failed(&directory.join("ca.pem"), &error))?
        }
    };
    let (path, text) = file("key.pem")?;
    let key = PrivateKeyDer::from_pem_slice(&text).map_err(|error| failed(&path, &error))?;
    let chain = certificates("cert.pem")?;
    let own = chain[0].clone();
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok((config, own))
}

fn failed(path: &Path, reason: &dyn std::fmt::Display) -> TlsError {
    TlsError::File {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

#[expect(
    deprecated,
    reason = "it has no post-quantum algorithms; the one that has them needs a C compiler and CMake"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use axum::routing::get;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
    use rustls::ClientConfig;
    use rustls::pki_types::ServerName;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_rustls::TlsConnector;

    use super::*;

    const REQUEST: &[u8] = b"GET /_ping HTTP/1.1\r\nHost: netd\r\nConnection: close\r\n\r\n";

    /// An authority, and a certificate that it has signed with its key.
    fn certificates() -> (String, String, String) {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca_key = KeyPair::generate().unwrap();
        let ca = params.self_signed(&ca_key).unwrap().pem();
        let issuer = Issuer::new(params, ca_key);
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap();
        (ca, certificate.pem(), key.serialize_pem())
    }

    #[test]
    fn a_certificate_without_a_role_has_no_rights_where_roles_are_required() {
        use AccessRole::{Admin, Discover, Read};
        for (unit, if_required, otherwise) in [
            ("operations", None, Some(Admin)),
            ("read", None, Some(Admin)),
            ("netd:admin", Some(Admin), Some(Admin)),
            ("netd:read", Some(Read), Some(Read)),
            ("NETD:Discover", Some(Discover), Some(Discover)),
            ("netd:reader", None, None),
        ] {
            let mut params = CertificateParams::new(Vec::new()).unwrap();
            let kind = rcgen::DnType::OrganizationalUnitName;
            params.distinguished_name.push(kind, unit);
            let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            let stated = StatedRole::of(certificate.der());
            let granted = [true, false].map(|is_required| stated.grant(is_required).ok());
            assert_eq!(granted, [if_required, otherwise], "{unit}");
        }
    }

    #[tokio::test]
    async fn only_clients_with_a_certificate_are_answered() {
        let directory = tempfile::tempdir().unwrap();
        let (ca, certificate, key) = certificates();
        let own = [
            ("ca.pem", &ca),
            ("key.pem", &key),
            ("cert.pem", &certificate),
        ];
        for (name, text) in own {
            let missing = config(directory.path(), Clients::Certified);
            let missing = missing.unwrap_err().to_string();
            assert!(missing.contains(name), "{missing}");
            fs::write(directory.path().join(name), text).unwrap();
        }
        let address = (Ipv4Addr::LOCALHOST, 0).into();
        let server = TlsServer::bind(address, directory.path()).await.unwrap();
        let address = server.address();
        let routes = Router::new().route("/_ping", get(async || "OK"));
        tokio::spawn(server.serve(AccessRole::ALL.map(|_| routes.clone()), || false));

        let ask = async |certificate: Option<(&str, &str)>| {
            let mut roots = RootCertStore::empty();
            roots
                .add(CertificateDer::from_pem_slice(ca.as_bytes()).unwrap())
                .unwrap();
            let config = ClientConfig::builder_with_provider(provider())
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(roots);
            let config = match certificate {
                Some((certificate, key)) => {
                    let chain =
                        vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
                    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
                    config.with_client_auth_cert(chain, key).unwrap()
                }
                None => config.with_no_client_auth(),
            };
            let tcp = TcpStream::connect(address).await?;
            let name = ServerName::try_from("localhost").unwrap();
            let mut stream = TlsConnector::from(Arc::new(config))
                .connect(name, tcp)
                .await?;
            stream.write_all(REQUEST).await?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await?;
            Ok::<_, io::Error>(answer)
        };
        assert!(
            ask(Some((&certificate, &key)))
                .await
                .unwrap()
                .ends_with("OK")
        );
        assert!(ask(None).await.is_err());
        let (_, other, other_key) = certificates();
        assert!(ask(Some((&other, &other_key))).await.is_err());
    }
}
