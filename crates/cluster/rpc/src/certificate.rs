//! Certificates of nodes.

use control::Time;
use control::ca::{Digest, KeyId};
use model::Id;
use model::spec::Role;
use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer as _, ParsedExtension, X509Certificate, X509Name};
use x509_parser::x509::AttributeTypeAndValue;

/// A node's identity in its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Common name.
    pub node: Id,
    /// Organizational unit.
    pub role: Role,
    /// Organization.
    pub cluster: Id,
}

/// A node's certificate. Its signature is not verified here, but by TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub der: CertificateDer<'static>,
    pub identity: Identity,
    /// Authority key identifier.
    pub issuer: KeyId,
    /// Start of its validity.
    pub from: Time,
    /// End of its validity.
    pub until: Time,
}

/// The data is not the certificate of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a certificate of a node")]
pub struct BadCertificate;

impl Certificate {
    /// Parses a certificate.
    ///
    /// # Errors
    /// When it is not the certificate of a node.
    pub fn read(der: CertificateDer<'static>) -> Result<Self, BadCertificate> {
        let (_, certificate) = X509Certificate::from_der(&der).map_err(|_| BadCertificate)?;
        let identity = Identity::of(certificate.subject()).ok_or(BadCertificate)?;
        let issuer = authority_key_id(&certificate).ok_or(BadCertificate)?;
        let (from, until) = {
            let validity = certificate.validity();
            let time = |seconds| u64::try_from(seconds).map(|it| Time(it.saturating_mul(1000)));
            let from = time(validity.not_before.timestamp());
            let until = time(validity.not_after.timestamp());
            from.ok().zip(until.ok()).ok_or(BadCertificate)?
        };
        Ok(Self {
            der,
            identity,
            issuer,
            from,
            until,
        })
    }
}

impl Identity {
    fn of(subject: &X509Name<'_>) -> Option<Self> {
        let node = only(subject.iter_common_name())?;
        let role = only(subject.iter_organizational_unit())?;
        let cluster = only(subject.iter_organization())?;
        let roles = [Role::Worker, Role::Manager];
        Some(Self {
            node: node.parse().ok()?,
            role: roles.into_iter().find(|known| unit(*known) == role)?,
            cluster: cluster.parse().ok()?,
        })
    }
}

fn authority_key_id(certificate: &X509Certificate<'_>) -> Option<KeyId> {
    certificate.iter_extensions().find_map(|it| {
        let ParsedExtension::AuthorityKeyIdentifier(it) = it.parsed_extension() else {
            return None;
        };
        Some(KeyId(it.key_identifier.as_ref()?.0.to_vec()))
    })
}

/// Subject key identifier of a CA's certificate; empty if there is none.
#[must_use]
pub fn subject_key_id(ca: &[u8]) -> KeyId {
    let certificate = X509Certificate::from_der(ca);
    let mut extensions = certificate.iter().flat_map(|(_, it)| it.iter_extensions());
    let id = extensions.find_map(|it| {
        let ParsedExtension::SubjectKeyIdentifier(it) = it.parsed_extension() else {
            return None;
        };
        Some(KeyId(it.0.to_vec()))
    });
    id.unwrap_or_default()
}

/// Subject and public key of a certificate, each in DER; empty if it is none.
#[must_use]
pub fn subject(certificate: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else {
        return Default::default();
    };
    let (subject, key) = (certificate.subject(), certificate.public_key());
    (subject.as_raw().to_vec(), key.raw.to_vec())
}

fn only<'a>(mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>) -> Option<&'a str> {
    let value = values.next()?.as_str().ok()?;
    values.next().is_none().then_some(value)
}

/// The organizational unit of a role.
pub(crate) const fn unit(role: Role) -> &'static str {
    match role {
        Role::Worker => "swarm-worker",
        Role::Manager => "swarm-manager",
    }
}

/// The digest by which joining nodes recognise a CA's certificate in DER.
#[must_use]
#[expect(
    clippy::missing_panics_doc,
    reason = "a digest has the length that it has"
)]
pub fn digest(root: &[u8]) -> Digest {
    let digest = ring::digest::digest(&ring::digest::SHA256, root);
    Digest(digest.as_ref().try_into().expect("SHA-256 has 32 bytes"))
}
