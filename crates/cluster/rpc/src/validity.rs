//! Verification of certificates regardless of the start of their validity.
//!
//! Only the cluster's CA issues them, and never for a later time. One that is not valid yet shows a wrong clock, here or
//! once on a manager: refusing it would keep a node out long after that clock is right again.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// Wraps a verifier.
#[derive(Debug)]
pub(crate) struct AnyStart<V: ?Sized>(pub(crate) Arc<V>);

/// The time at which to verify a chain: now, or the latest start of its certificates. A start beyond the end of the
/// first one is that of the root, whose dates do not count.
fn time(
    certificate: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
    now: UnixTime,
) -> UnixTime {
    let validity = |der: &CertificateDer<'_>| {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let validity = certificate.validity();
        let [start, end] = [validity.not_before, validity.not_after].map(|it| it.timestamp());
        Some((u64::try_from(start).ok()?, u64::try_from(end).ok()?))
    };
    let end = validity(certificate).map_or(0, |(_, end)| end);
    let starts = others.iter().chain([certificate]).filter_map(validity);
    let starts = starts.map(|(start, _)| start).filter(|start| *start <= end);
    let seconds = starts.fold(now.as_secs(), u64::max);
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

/// The methods that both kinds of verifiers have.
macro_rules! delegate_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.0
                .verify_tls12_signature(message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.0
                .verify_tls13_signature(message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.0.supported_verify_schemes()
        }
    };
}

impl ServerCertVerifier for AnyStart<dyn ServerCertVerifier> {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let now = time(certificate, others, now);
        self.0
            .verify_server_cert(certificate, others, name, ocsp, now)
    }

    delegate_signatures!();
}

impl ClientCertVerifier for AnyStart<dyn ClientCertVerifier> {
    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let now = time(certificate, others, now);
        self.0.verify_client_cert(certificate, others, now)
    }

    delegate_signatures!();
}
