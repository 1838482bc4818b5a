//! The certificates, and the choice of one for a host.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use anyhow::Context as _;
use proxy::Certificate;
use rustls::ServerConfig;
use rustls::crypto::ring::{self, cipher_suite};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, ResolvesServerCertUsingSni};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::log::log;

/// The valid certificates by their names, wildcards among them, each with its position in netd's list.
#[derive(Default)]
pub(crate) struct Certificates(HashMap<String, (usize, Arc<Identity>)>);

/// A certificate that is ready for handshakes.
pub(crate) struct Identity {
    hosts: HashSet<String>,
    pub(crate) config: Arc<ServerConfig>,
}

/// Parses each certificate once.
pub(crate) struct Loader {
    /// All certificates share its keys for session tickets. rustls binds a ticket to its host.
    template: ServerConfig,
    /// By hosts, chain and key. A bad one is `None`, and so is reported once.
    known: HashMap<(Vec<String>, String, String), Option<Arc<Identity>>>,
}

impl Certificates {
    pub(crate) fn find(&self, host: &str) -> Option<&Arc<Identity>> {
        let found = [
            self.0.get(host),
            wildcard(host).and_then(|name| self.0.get(&name)),
        ];
        let first = found
            .into_iter()
            .flatten()
            .min_by_key(|(position, _)| position);
        first.map(|(_, identity)| identity)
    }
}

impl Identity {
    pub(crate) fn covers(&self, host: &str) -> bool {
        self.hosts.contains(host) || wildcard(host).is_some_and(|name| self.hosts.contains(&name))
    }
}

fn wildcard(host: &str) -> Option<String> {
    let (label, parent) = host.split_once('.')?;
    (!label.is_empty()).then(|| ["*.", parent].concat())
}

impl Loader {
    pub(crate) fn new() -> Result<Self, rustls::Error> {
        #[expect(
            deprecated,
            reason = "netd uses ring, which has no post-quantum key exchange"
        )]
        let mut provider = ring::default_provider();
        // Processors have instructions for SHA-256, which makes this the cheapest handshake.
        let cheapest = cipher_suite::TLS13_AES_128_GCM_SHA256;
        provider
            .cipher_suites
            .sort_by_key(|suite| *suite != cheapest);
        let mut template = ServerConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new()));
        template.ignore_client_order = true;
        template.alpn_protocols = ["h2", "http/1.1", "http/1.0"].map(Vec::from).into();
        template.session_storage = Arc::new(NoServerSessionStorage {});
        template.ticketer = ring::Ticketer::new()?;
        template.send_tls13_tickets = 1;
        Ok(Self {
            template,
            known: HashMap::new(),
        })
    }

    pub(crate) fn load(&mut self, list: Vec<Certificate>) -> Certificates {
        let earlier = std::mem::take(&mut self.known);
        let mut names = HashMap::new();
        for (position, certificate) in list.into_iter().enumerate() {
            let source = (certificate.hosts, certificate.chain, certificate.key);
            let (hosts, chain, key) = &source;
            let identity = earlier.get(&source).cloned().unwrap_or_else(|| {
                let report = |error| {
                    log!(
                        "the certificate of {} is not used: {error}",
                        hosts.join(", ")
                    )
                };
                self.parse(hosts, chain, key).map_err(report).ok()
            });
            if let Some(identity) = &identity {
                for host in hosts {
                    names
                        .entry(host.clone())
                        .or_insert_with(|| (position, Arc::clone(identity)));
                }
            }
            self.known.insert(source, identity);
        }
        Certificates(names)
    }

    fn parse(&self, hosts: &[String], chain: &str, key: &str) -> anyhow::Result<Arc<Identity>> {
        // The errors of the PEM parser quote their input, which must not reach the log.
        let chain = Result::from_iter(CertificateDer::pem_slice_iter(chain.as_bytes()));
        let chain = chain.ok().context("its chain is not in PEM")?;
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes());
        let key = key.ok().context("its key is not in PEM")?;
        let pair = CertifiedKey::from_der(chain, key, self.template.crypto_provider())?;
        let mut config = self.template.clone();
        config.cert_resolver = Arc::new(SingleCertAndKey::from(pair));
        Ok(Arc::new(Identity {
            hosts: hosts.iter().cloned().collect(),
            config: config.into(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_gets_the_first_valid_certificate_that_covers_it() {
        let mut mismatched = certificate("c.a.test");
        mismatched.key = certificate("c.a.test").key;
        let list = vec![
            mismatched,
            certificate("b.a.test"),
            certificate("*.a.test"),
            certificate("d.a.test"),
        ];
        let certificates = Loader::new().unwrap().load(list);
        for (host, expected) in [
            ("b.a.test", Some("b.a.test")),
            ("c.a.test", Some("*.a.test")),
            ("d.a.test", Some("*.a.test")),
            ("a.test", None),
            ("x.b.a.test", None),
        ] {
            let found = certificates.find(host);
            assert!(found.is_none_or(|identity| identity.covers(host)));
            let name = found.and_then(|identity| identity.hosts.iter().next());
            assert_eq!(name.map(String::as_str), expected, "{host}");
        }
    }

    #[test]
    fn an_unchanged_certificate_is_not_parsed_again() {
        let (mut loader, list) = (Loader::new().unwrap(), vec![certificate("a.test")]);
        let (before, after) = (loader.load(list.clone()), loader.load(list));
        assert!(Arc::ptr_eq(
            before.find("a.test").unwrap(),
            after.find("a.test").unwrap()
        ));
    }

    fn certificate(host: &str) -> Certificate {
        let made = rcgen::generate_simple_self_signed([host.to_owned()]).unwrap();
        Certificate {
            hosts: vec![host.to_owned()],
            chain: made.cert.pem(),
            key: made.signing_key.serialize_pem(),
        }
    }
}
