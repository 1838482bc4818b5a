//! A node's certificate, private key and trusted CA.

use std::fmt;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use raft::{Directory, Disk as _};
use rcgen::{CertificateParams, DistinguishedName, KeyPair, PublicKeyData as _};
use ring::hkdf::{HKDF_SHA256, KeyType, Salt};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use crate::certificate::{BadCertificate, Certificate, Identity, subject};

const ROOT: &str = "swarm-root-ca.crt";
const CERTIFICATE: &str = "swarm-node.crt";
const KEY: &str = "swarm-node.key";

/// PEM tags of a private key, and of one that is encrypted with the unlock key.
const PLAIN: &str = "PRIVATE KEY";
const LOCKED: &str = "LOCKED PRIVATE KEY";

/// A node's private key. It never leaves the node. Each certificate has a new one.
#[derive(Clone)]
pub struct Key(Arc<KeyPair>);

/// A node's certificate with its private key and CA.
#[derive(Clone, Debug)]
pub struct Credentials {
    pub(crate) root: CertificateDer<'static>,
    pub(crate) key: Key,
    /// Keys of other certificates. The key file has them until the certificate is on disk, and the log encrypted anew.
    pub(crate) former: Vec<Key>,
    certificate: Certificate,
    /// Certificate of a new CA that the previous one has signed, for nodes that trust that one.
    cross_signed: Option<CertificateDer<'static>>,
}

/// A node's certificate in DER, followed by the cross-signed certificate of its CA, if there is one.
pub type Chain = Vec<Vec<u8>>;

/// Credentials are unusable.
#[derive(Debug, thiserror::Error)]
pub enum BadCredentials {
    /// A file cannot be read.
    #[error("read {0}")]
    Read(&'static str, #[source] io::Error),
    /// A file has other content.
    #[error("{0} is damaged")]
    Damaged(&'static str),
    /// The private key is encrypted, and there is no unlock key.
    #[error("the node's key is locked")]
    Locked,
    /// The private key is encrypted with another unlock key.
    #[error("invalid key provided")]
    WrongKey,
    /// One of the files is damaged, or that of another node.
    #[error("{KEY} does not have the key of {CERTIFICATE}")]
    OtherKey,
    /// The certificate is not that of a node.
    #[error(transparent)]
    Certificate(#[from] BadCertificate),
    /// Certificate and key do not match.
    #[error("certificate and key cannot be used")]
    Unusable(#[source] rustls::Error),
}

/// A key on P-256, as in Swarm. rcgen's default is P-384, for which ring has no assembly code: each handshake pays for that.
pub(crate) fn generate_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .expect("the operating system has random numbers")
}

impl Key {
    /// Generates a key.
    ///
    /// # Panics
    /// When the operating system has no random numbers.
    #[must_use]
    pub fn generate() -> Self {
        Self(Arc::new(generate_key()))
    }

    /// A certificate signing request for the key.
    #[must_use]
    pub fn request(&self) -> Vec<u8> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let request = params.serialize_request(&*self.0);
        request.expect("there is nothing in it").der().to_vec()
    }

    /// The encryption key of the node's log, derived from this key (HKDF, RFC 5869).
    fn for_log(&self) -> raft::Key {
        struct Length;
        impl KeyType for Length {
            fn len(&self) -> usize {
                raft::Key::LENGTH
            }
        }
        let secret = Salt::new(HKDF_SHA256, b"netd").extract(self.0.serialized_der());
        let mut key = [0; raft::Key::LENGTH];
        let derived = secret.expand(&[b"log"], Length);
        let filled = derived.and_then(|derived| derived.fill(&mut key));
        filled.expect("it has the length that was asked for");
        raft::Key::new(&key)
    }

    fn to_pem(&self, lock: Option<&raft::Key>) -> String {
        let der = self.0.serialize_der();
        match lock {
            None => armour(PLAIN, der),
            Some(lock) => armour(LOCKED, lock.seal(der)),
        }
    }

    fn from_pem(pem: pem::Pem, lock: Option<&raft::Key>) -> Result<Self, BadCredentials> {
        let damaged = BadCredentials::Damaged(KEY);
        let der = match (pem.tag(), lock) {
            (LOCKED, None) => return Err(BadCredentials::Locked),
            (LOCKED, Some(lock)) => {
                let opened = lock.unseal(pem.contents());
                opened.ok_or(BadCredentials::WrongKey)?
            }
            _ => pem.into_contents(),
        };
        let key = KeyPair::try_from(&PrivatePkcs8KeyDer::from(der));
        key.map(|it| Self(Arc::new(it))).map_err(|_| damaged)
    }

    fn is_that_of(&self, certificate: &[u8]) -> bool {
        subject(certificate).1 == self.0.subject_public_key_info()
    }

    pub(crate) fn der(&self) -> PrivatePkcs8KeyDer<'static> {
        self.0.serialize_der().into()
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(…)")
    }
}

impl Credentials {
    /// Combines the CA's certificate, the node's and its key.
    ///
    /// # Errors
    /// When the certificate is not that of a node.
    pub fn new(root: Vec<u8>, chain: Chain, key: Key) -> Result<Self, BadCertificate> {
        let mut chain = chain.into_iter().map(CertificateDer::from);
        Ok(Self {
            root: root.into(),
            key,
            former: Vec::new(),
            certificate: Certificate::read(chain.next().ok_or(BadCertificate)?)?,
            cross_signed: chain.next(),
        })
    }

    /// The same credentials with trust in another CA.
    #[must_use]
    pub fn trusting(self, root: Vec<u8>) -> Self {
        Self {
            root: root.into(),
            ..self
        }
    }

    /// Certificate of the trusted CA, in DER.
    #[must_use]
    pub fn root(&self) -> &[u8] {
        &self.root
    }

    /// Certificates for the TLS handshake.
    pub(crate) fn chain(&self) -> Vec<CertificateDer<'static>> {
        let own = [self.certificate.der.clone()].into_iter();
        own.chain(self.cross_signed.clone()).collect()
    }

    #[must_use]
    pub const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    #[must_use]
    pub const fn key(&self) -> &Key {
        &self.key
    }

    /// The encryption key of the node's log.
    #[must_use]
    pub fn log_key(&self) -> raft::Key {
        let former = self.former.iter().map(Key::for_log);
        former.fold(self.key.for_log(), raft::Key::or)
    }

    /// The same credentials without former keys; `None` if there are none.
    #[must_use]
    pub fn without_former_keys(&self) -> Option<Self> {
        (!self.former.is_empty()).then(|| Self {
            former: Vec::new(),
            ..self.clone()
        })
    }

    /// Loads credentials from a directory; `lock` decrypts the private key.
    ///
    /// # Errors
    /// When a file is missing or damaged, or `lock` is not the right key.
    pub fn load(directory: &Path, lock: Option<&raft::Key>) -> Result<Self, BadCredentials> {
        let read = |name| {
            let bytes = fs::read(directory.join(name));
            bytes.map_err(|error| BadCredentials::Read(name, error))
        };
        let certificates = |name| {
            let text = read(name)?;
            let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
            all.map_err(|_| BadCredentials::Damaged(name))
        };
        let keys = pem::parse_many(read(KEY)?).map_err(|_| BadCredentials::Damaged(KEY))?;
        let keys = keys.into_iter().map(|it| Key::from_pem(it, lock));
        let mut former = keys.collect::<Result<Vec<_>, _>>()?;
        let root = certificates(ROOT)?.pop();
        let root = root.ok_or(BadCredentials::Damaged(ROOT))?.to_vec();
        let chain: Chain = certificates(CERTIFICATE)?
            .iter()
            .map(|it| it.to_vec())
            .collect();
        let own = chain.first().ok_or(BadCredentials::Damaged(CERTIFICATE))?;
        let place = former.iter().position(|key| key.is_that_of(own));
        let key = former.remove(place.ok_or(BadCredentials::OtherKey)?);
        Ok(Self {
            former,
            ..Self::new(root, chain, key)?
        })
    }

    /// The identity in a directory's certificate, which is readable without the private key.
    ///
    /// # Errors
    /// When it cannot be read, or is not that of a node.
    pub fn identity_in(directory: &Path) -> Result<Identity, BadCredentials> {
        let text = fs::read(directory.join(CERTIFICATE));
        let text = text.map_err(|error| BadCredentials::Read(CERTIFICATE, error))?;
        let certificate = CertificateDer::from_pem_slice(&text);
        let certificate = certificate.map_err(|_| BadCredentials::Damaged(CERTIFICATE))?;
        Ok(Certificate::read(certificate)?.identity)
    }

    /// Saves the credentials in a directory, which is created if necessary. Each file is replaced atomically. The
    /// private key is encrypted with `lock`, if there is one.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn save(&self, directory: &Path, lock: Option<&raft::Key>) -> io::Result<()> {
        let directory = Directory::new(directory);
        let keys = [&self.key].into_iter().chain(&self.former);
        let keys: String = keys.map(|key| key.to_pem(lock)).collect();
        directory.replace(KEY, keys.as_bytes())?;
        directory.replace(ROOT, pem(&self.root).as_bytes())?;
        let chain: Vec<_> = self.chain().iter().map(|it| pem(it)).collect();
        directory.replace(CERTIFICATE, chain.concat().as_bytes())
    }
}

/// Encodes a certificate as PEM.
#[must_use]
pub fn pem(der: &[u8]) -> String {
    armour("CERTIFICATE", der)
}

/// Decodes a PEM certificate.
///
/// # Errors
/// When the text is something else.
pub fn read_pem(text: &str) -> Result<Vec<u8>, BadCertificate> {
    let der = CertificateDer::from_pem_slice(text.as_bytes());
    der.map(|it| it.to_vec()).map_err(|_| BadCertificate)
}

pub(crate) fn armour(tag: &str, content: impl Into<Vec<u8>>) -> String {
    let lines = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new(tag, content), lines)
}
