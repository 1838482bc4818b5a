//! The cluster's root CA.

use std::fmt;
use std::time::Duration;

use control::Time;
use control::ca::{Digest, KeyId};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, DnValue, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType,
    SerialNumber, SubjectPublicKeyInfo,
};
use ring::rand::SecureRandom as _;
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, PrivatePkcs8KeyDer};
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Name};

use crate::certificate::{self, Identity, unit};

/// Validity of the CA's certificate: 20 years.
const ROOT_VALIDITY: Duration = Duration::from_secs(20 * 365 * 24 * 3600);
/// Certificates are backdated for nodes whose clocks are behind.
const BACKDATED: Duration = Duration::from_secs(3600);

/// A CA with its private key. All managers have it, since each can become the leader.
pub struct RootCa {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

/// Certificate and key do not belong to a CA.
#[derive(Debug, thiserror::Error)]
#[error("not the certificate and key of a CA")]
pub struct BadRootCa(#[source] rcgen::Error);

/// The data is not a certificate signing request.
#[derive(Debug, thiserror::Error)]
#[error("not a request for a certificate")]
pub struct BadRequest(#[source] rcgen::Error);

impl RootCa {
    /// Creates a CA.
    ///
    /// # Panics
    /// When the operating system has no random numbers.
    #[must_use]
    pub fn new(now: Time) -> Self {
        let key = crate::credentials::generate_key();
        let params = root(now);
        let certificate = params.self_signed(&key);
        let certificate = certificate.expect("everything in it can be written");
        Self {
            certificate: certificate.der().clone(),
            issuer: Issuer::new(params, key),
        }
    }

    /// Restores a CA from its [`certificate`](Self::certificate) and [`key`](Self::key).
    ///
    /// # Errors
    /// When they are not those of a CA.
    pub fn restore(certificate: Vec<u8>, key: Vec<u8>) -> Result<Self, BadRootCa> {
        let certificate = CertificateDer::from(certificate);
        let key = KeyPair::try_from(&PrivatePkcs8KeyDer::from(key)).map_err(BadRootCa)?;
        let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(BadRootCa)?;
        Ok(Self {
            certificate,
            issuer,
        })
    }

    /// Cross-signs another CA's key: nodes that trust this CA accept certificates of the other by the result.
    ///
    /// # Panics
    /// Never: all fields can be encoded.
    #[must_use]
    pub fn cross_sign(&self, next: &Self, now: Time) -> Vec<u8> {
        let mut params = root(now);
        params.use_authority_key_identifier_extension = true;
        let cross_signed = params.signed_by(next.issuer.key(), &self.issuer);
        cross_signed
            .expect("everything in it can be written")
            .der()
            .to_vec()
    }

    /// The same for a CA whose key is not here.
    ///
    /// # Errors
    /// When it is not the certificate of a CA.
    pub fn cross_sign_certificate(&self, next: &[u8], now: Time) -> Result<Vec<u8>, BadRootCa> {
        let damaged = || BadRootCa(rcgen::Error::CouldNotParseCertificate);
        let (_, certificate) = X509Certificate::from_der(next).map_err(|_| damaged())?;
        if !certificate.is_ca() {
            return Err(damaged());
        }
        let key = SubjectPublicKeyInfo::from_der(certificate.public_key().raw);
        let key = key.map_err(BadRootCa)?;
        let mut params = root(now);
        // Issued certificates name their issuer exactly like this.
        params.distinguished_name = name(certificate.subject()).ok_or_else(damaged)?;
        params.use_authority_key_identifier_extension = true;
        let cross_signed = params.signed_by(&key, &self.issuer);
        Ok(cross_signed.map_err(BadRootCa)?.der().to_vec())
    }

    /// Subject key identifier of its certificate.
    #[must_use]
    pub fn id(&self) -> KeyId {
        certificate::subject_key_id(&self.certificate)
    }

    /// Its certificate, in DER.
    #[must_use]
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// Its private key, in PKCS #8.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        self.issuer.key().serialized_der()
    }

    /// Digest of its certificate, for join tokens.
    #[must_use]
    pub fn digest(&self) -> Digest {
        certificate::digest(&self.certificate)
    }

    /// Issues a certificate, in DER. Only the key is taken from the request: the managers know the node's identity.
    ///
    /// # Errors
    /// When it is not a certificate signing request, or not signed with its key.
    pub fn issue(
        &self,
        request: &[u8],
        identity: Identity,
        now: Time,
        validity: Duration,
    ) -> Result<Vec<u8>, BadRequest> {
        let request = CertificateSigningRequestDer::from(request);
        let request = CertificateSigningRequestParams::from_der(&request).map_err(BadRequest)?;
        let mut params = params(now, validity);
        let (node, role) = (identity.node.to_string(), unit(identity.role));
        for name in [role, &node] {
            let name = name.try_into().expect("these are ASCII");
            params.subject_alt_names.push(SanType::DnsName(name));
        }
        let subject = &mut params.distinguished_name;
        subject.push(DnType::OrganizationName, identity.cluster.to_string());
        subject.push(DnType::OrganizationalUnitName, role);
        subject.push(DnType::CommonName, node);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&request.public_key, &self.issuer);
        Ok(certificate.map_err(BadRequest)?.der().to_vec())
    }
}

impl fmt::Debug for RootCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RootCa").field(&self.digest()).finish()
    }
}

/// The same name for an issued certificate.
fn name(subject: &X509Name<'_>) -> Option<DistinguishedName> {
    let mut name = DistinguishedName::new();
    for attribute in subject.iter_attributes() {
        let oid: Vec<_> = attribute.attr_type().iter()?.collect();
        let text = attribute.as_str().ok()?;
        let value = if attribute.attr_value().tag() == Tag::PrintableString {
            DnValue::PrintableString(text.try_into().ok()?)
        } else {
            DnValue::Utf8String(text.to_owned())
        };
        name.push(DnType::from_oid(&oid), value);
    }
    Some(name)
}

/// Parameters of a CA's certificate.
fn root(now: Time) -> CertificateParams {
    let mut params = params(now, ROOT_VALIDITY);
    params
        .distinguished_name
        .push(DnType::CommonName, "swarm-ca");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn params(now: Time, validity: Duration) -> CertificateParams {
    let date = |time: Time| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(time.0);
    let mut serial = [0; 16];
    ring::rand::SystemRandom::new()
        .fill(&mut serial)
        .expect("the operating system has random numbers");
    let mut params = CertificateParams::default();
    params.not_before = date(Time(now.0.saturating_sub(Time(0).after(BACKDATED).0)));
    params.not_after = date(now.after(validity));
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params.distinguished_name = DistinguishedName::new();
    params
}
