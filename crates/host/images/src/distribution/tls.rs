//! Certificates of the host and of `certs.d`, used as Docker uses them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use super::error::RegistryError;
use super::proxy::{host, is_loopback};

const NO_ROOTS: &str = "this host has no CA certificates: install the package ca-certificates";

/// TLS for the registry that has these directories in `certs.d`. For an insecure registry `insecure` lists the hosts whose
/// certificates are not checked, besides loopback addresses. Those of others are, such as a token service elsewhere.
pub(super) fn config(
    directories: &[PathBuf],
    insecure: Option<&[String]>,
) -> Result<ClientConfig, RegistryError> {
    config_trusting(Vec::new(), directories, insecure)
}

/// The same, with further trusted certificates.
pub(super) fn config_trusting(
    mut trusted: Vec<CertificateDer<'static>>,
    directories: &[PathBuf],
    insecure: Option<&[String]>,
) -> Result<ClientConfig, RegistryError> {
    #[expect(
        deprecated,
        reason = "it has no post-quantum algorithms; the one that has them needs a C compiler and CMake"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    trusted.extend(rustls_native_certs::load_native_certs().certs);
    for file in files(directories, "crt") {
        trusted.extend(certificates(&file)?);
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let verifier = Verifier {
        insecure: insecure.map(<[_]>::to_vec),
        roots,
        trusted,
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some(file) = files(directories, "cert").into_iter().next() else {
        return Ok(builder.with_no_client_auth());
    };
    let key_file = file.with_extension("key");
    let key = PrivateKeyDer::from_pem_file(&key_file).map_err(unusable(&key_file))?;
    let config = builder.with_client_auth_cert(certificates(&file)?, key);
    config.map_err(unusable(&file))
}

fn files(directories: &[PathBuf], extension: &str) -> Vec<PathBuf> {
    let entries = directories.iter().flat_map(std::fs::read_dir).flatten();
    let mut files: Vec<_> = entries.flatten().map(|it| it.path()).collect();
    files.retain(|file| file.extension().is_some_and(|it| it == extension));
    files.sort();
    files
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, RegistryError> {
    let all = CertificateDer::pem_file_iter(file).map_err(unusable(file))?;
    let all: Vec<_> = all.collect::<Result<_, _>>().map_err(unusable(file))?;
    if all.is_empty() {
        return Err(unusable(file)(pem::Error::NoItemsFound));
    }
    Ok(all)
}

fn unusable<E>(file: &Path) -> impl FnOnce(E) -> RegistryError
where
    E: std::error::Error + Send + Sync + 'static,
{
    move |source| RegistryError::Certificate {
        path: file.to_owned(),
        source: Box::new(source),
    }
}

#[derive(Debug)]
struct Verifier {
    insecure: Option<Vec<String>>,
    roots: RootCertStore,
    /// The certificates of `roots`. A server may present one of them as its own.
    trusted: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Whether webpki cannot parse a certificate, such as one of X.509 version 1. Only insecure hosts get so far with one.
    fn is_exempt(&self, certificate: &CertificateDer<'_>) -> bool {
        self.insecure.is_some() && ParsedCertificate::try_from(certificate).is_err()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let server = name.to_str();
        let is_exempt = |all: &Vec<String>| {
            is_loopback(&server) || server == "::1" || all.iter().any(|it| host(it) == server)
        };
        if self.insecure.as_ref().is_some_and(is_exempt) {
            return Ok(ServerCertVerified::assertion());
        }
        if self.trusted.is_empty() {
            return Err(Error::General(NO_ROOTS.to_owned()));
        }
        let parsed = ParsedCertificate::try_from(own)?;
        let (roots, all) = (&self.roots, self.algorithms.all);
        match verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, all) {
            // `openssl req -x509` sets CA:TRUE, which webpki refuses for servers. It has checked the dates by then.
            Err(Error::InvalidCertificate(
                CertificateError::Other(_) | CertificateError::UnknownIssuer,
            )) if self.trusted.iter().any(|it| **it == **own) => {}
            verified => verified?,
        }
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.is_exempt(certificate) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.is_exempt(certificate) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
    use rustls::{ClientConnection, ServerConfig, ServerConnection};

    use super::*;

    /// A handshake with `a.test`, whose self-signed certificate ends in `year`. `file` is where `certs.d` has it.
    fn handshake(name: &'static str, year: i32, file: &str) -> Result<(), Error> {
        let mut wanted = CertificateParams::new(["a.test".to_owned()]).unwrap();
        wanted.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        wanted.not_after = date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = wanted.self_signed(&key).unwrap();
        let directory = tempfile::tempdir().unwrap();
        // Of the same subject, with another key.
        let other = wanted.self_signed(&KeyPair::generate().unwrap()).unwrap();
        std::fs::write(directory.path().join("other.crt"), other.pem()).unwrap();
        std::fs::write(directory.path().join(file), certificate.pem()).unwrap();
        let insecure = ["insecure.test:5000".to_owned()];
        let client = config(&[directory.path().to_owned()], Some(&insecure)).unwrap();
        let key = PrivateKeyDer::from_pem_slice(key.serialize_pem().as_bytes()).unwrap();
        let server = ServerConfig::builder_with_provider(client.crypto_provider().clone())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], key)?;
        let mut server = ServerConnection::new(server.into())?;
        let mut client = ClientConnection::new(client.into(), name.try_into().unwrap())?;
        let (mut hello, mut answer) = (Vec::new(), Vec::new());
        client.write_tls(&mut hello).unwrap();
        server.read_tls(&mut hello.as_slice()).unwrap();
        server.process_new_packets()?;
        server.write_tls(&mut answer).unwrap();
        client.read_tls(&mut answer.as_slice()).unwrap();
        client.process_new_packets().map(drop)
    }

    #[test]
    fn a_self_signed_certificate_needs_its_copy_name_and_dates() {
        assert_eq!(handshake("a.test", 2999, "ca.crt"), Ok(()));
        assert_eq!(handshake("insecure.test", 2001, "unused"), Ok(()));
        for (name, year, file) in [
            ("b.test", 2999, "ca.crt"),
            ("a.test", 2001, "ca.crt"),
            ("a.test", 2999, "unused"),
        ] {
            let result = handshake(name, year, file);
            let is_refused = matches!(result, Err(Error::InvalidCertificate(_)));
            assert!(is_refused, "{name} {year} {file}: {result:?}");
        }
    }

    #[test]
    fn a_client_certificate_needs_its_key() {
        let made = rcgen::generate_simple_self_signed(["me".to_owned()]).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let directories = [directory.path().to_owned()];
        std::fs::write(directories[0].join("me.cert"), made.cert.pem()).unwrap();
        let error = config(&directories, None).unwrap_err();
        assert!(error.to_string().ends_with("me.key"), "{error}");
        let key = made.signing_key.serialize_pem();
        std::fs::write(directories[0].join("me.key"), key).unwrap();
        let config = config(&directories, None).unwrap();
        assert!(config.client_auth_cert_resolver.has_certs());
    }
}
