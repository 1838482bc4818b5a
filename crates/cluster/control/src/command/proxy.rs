//! The proxy: its service and its settings.

use std::time::Duration;

use model::route::{HTTP_PORT, HTTPS_PORT, PROXY_COMMAND, PROXY_SERVICE};
use model::spec::{Capabilities, Constraint, Mode, PublishSpec, ServiceSpec, UpdateOrder};
use model::{Affinity, Algorithm, Balancing, Id, Port, Protocol, PublishMode, Returns, Sources};

use super::admission::{Observed, Request, Verb, admit};
use super::service::remove_service;
use super::{CommandError, ProxyRefusal};
use crate::certificates::{forget_account, proxy_service};
use crate::constraint::meets;
use crate::draft::Draft;
use crate::object::{AcmeSettings, Certificate, Meta, Node, Proxy};
use crate::state::State;

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
const LETS_ENCRYPT_STAGING: &str = "https://acme-staging-v02.api.letsencrypt.org/directory";
/// Maximum length of a directory's URL and of an e-mail address.
const MAX_TEXT: usize = 512;
/// Enough for the proxy's limit of connections, unless most of them fill their buffers.
const MEMORY_BYTES: u64 = 2 << 30;

/// The stated settings. `None` keeps a setting, or leaves it at its default; an empty value removes it.
#[derive(Clone, Debug, Default)]
pub struct ProxyChange {
    pub ports: Option<Vec<PublishSpec>>,
    pub constraints: Option<Vec<Constraint>>,
    pub trusted: Option<Sources>,
    /// A URL, `letsencrypt` or `letsencrypt-staging`.
    pub directory: Option<String>,
    pub email: Option<String>,
    pub root: Option<String>,
}

impl ProxyChange {
    /// A spec with the stated ports and constraints.
    #[must_use]
    pub fn applied_to(&self, mut spec: ServiceSpec) -> ServiceSpec {
        if let Some(ports) = &self.ports {
            spec.endpoint.ports.clone_from(ports);
        }
        if let Some(constraints) = &self.constraints {
            spec.task.placement.constraints.clone_from(constraints);
        }
        spec
    }

    fn acme(&self, present: Option<&AcmeSettings>) -> Result<Option<AcmeSettings>, ProxyRefusal> {
        let present = present.cloned().unwrap_or_default();
        let directory = match self.directory.as_deref().unwrap_or(&present.directory) {
            "letsencrypt" => LETS_ENCRYPT,
            "letsencrypt-staging" => LETS_ENCRYPT_STAGING,
            url => url,
        };
        if directory.is_empty() {
            let mut stated = self.email.iter().chain(&self.root);
            if stated.any(|text| !text.is_empty()) {
                return Err(ProxyRefusal::NoCa);
            }
            return Ok(None);
        }
        // The root of one CA is not trusted for the next.
        let kept_root = (directory == present.directory).then_some(&present.root);
        let root = self.root.as_ref().or(kept_root);
        let email = self.email.as_ref().unwrap_or(&present.email);
        if !is_directory(directory) {
            return Err(ProxyRefusal::Directory);
        }
        if !email.is_empty() && !is_email(email) {
            return Err(ProxyRefusal::Email);
        }
        Ok(Some(AcmeSettings {
            directory: directory.to_owned(),
            email: email.clone(),
            root: root.cloned().unwrap_or_default(),
        }))
    }
}

fn is_word(text: &str) -> bool {
    text.len() <= MAX_TEXT && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Nodes and readers get the URL, so it may have no password.
fn is_directory(url: &str) -> bool {
    let rest = url.strip_prefix("https://");
    let host = rest.and_then(|rest| rest.split('/').next());
    is_word(url) && host.is_some_and(|host| !host.is_empty() && !host.contains('@'))
}

fn is_email(text: &str) -> bool {
    let is_part = |part: &str| !part.is_empty() && !part.contains(['@', ',', ':', '<', '>', '?']);
    let parts = text.split_once('@');
    is_word(text) && parts.is_some_and(|(user, domain)| is_part(user) && is_part(domain))
}

/// The service of a proxy without options.
#[must_use]
pub fn proxy_spec() -> ServiceSpec {
    let name = PROXY_SERVICE.parse().expect("the name is valid");
    let mut spec = ServiceSpec::new(name, &[PROXY_COMMAND]);
    spec.mode = Mode::Global;
    spec.labels
        .insert(ServiceSpec::PREFER.to_owned(), "node".to_owned());
    spec.task.process.user = Some("65534:65534".to_owned());
    spec.task.process.capabilities =
        Capabilities::read(&[], &["ALL".to_owned()]).expect("ALL is a known name");
    // Clients from the Internet must not be able to take the memory of other tasks.
    spec.task.resources.limit_memory_bytes = MEMORY_BYTES;
    spec.task.restart.delay = Duration::from_millis(500);
    spec.update.order = UpdateOrder::StartFirst;
    spec.rollback.order = UpdateOrder::StartFirst;
    spec.endpoint.ports = Vec::from([HTTP_PORT, HTTPS_PORT].map(published));
    spec
}

fn published(number: u16) -> PublishSpec {
    let port = Port::try_from(i64::from(number)).expect("the proxy's ports are not 0");
    PublishSpec {
        published: Some(port),
        target: port,
        protocol: Protocol::Tcp,
        mode: PublishMode::Ingress,
        balancing: Balancing {
            algorithm: Algorithm::DEFAULT_PUBLISHED,
            affinity: Affinity::default(),
        },
        returns: Returns::Via,
        from: Sources::default(),
        rate: None,
        is_within_labels: false,
        addresses: [].into(),
        firewall: None,
    }
}

/// Creates the proxy. Returns the identifier of its service, and warnings. Settings that a removed service has left do not count.
///
/// # Errors
/// When the cluster has a proxy, a setting is invalid, or the service is not admitted.
pub fn create_proxy(
    draft: &mut Draft,
    change: &ProxyChange,
    observed: &Observed,
) -> Result<(Id, Vec<String>), CommandError> {
    if proxy_service(draft).is_some() {
        return Err(ProxyRefusal::Exists.into());
    }
    let (acme, spec) = (change.acme(None)?, change.applied_to(proxy_spec()));
    check_spec(draft, &spec)?;
    let mut warnings = Vec::from_iter(plain_hop(draft));
    warnings.extend(acme.as_ref().and_then(|_| closed_port(&spec)));
    if acme.is_none() {
        warnings.push(
            "the proxy orders no certificates: run `netctl proxy update --acme letsencrypt`, or `netctl certificate add`"
                .to_owned(),
        );
    }
    let request = Request {
        observed,
        ..Request::from(Verb::Create(spec))
    };
    let admitted = admit(draft, request)?;
    warnings.extend(admitted.notes.iter().map(ToString::to_string));
    store(draft, change.trusted.clone().unwrap_or_default(), acme);
    Ok((admitted.id, warnings))
}

/// Changes the stated settings. Returns the identifier of the service, and warnings.
///
/// # Errors
/// When the cluster has no proxy, a setting is invalid, or the change of the service is not admitted.
pub fn update_proxy(
    draft: &mut Draft,
    change: &ProxyChange,
    observed: &Observed,
) -> Result<(Id, Vec<String>), CommandError> {
    let service = proxy_service(draft).ok_or(ProxyRefusal::Missing)?.clone();
    let present = draft.existing::<Proxy>(Proxy::ID)?;
    let acme = change.acme(present.acme.as_ref())?;
    let spec = change.applied_to(service.spec.clone());
    let mut warnings = Vec::from_iter(acme.as_ref().and_then(|_| closed_port(&spec)));
    if spec != service.spec {
        check_spec(draft, &spec)?;
        let (id, version) = (service.id, service.meta.version);
        let request = Request {
            observed,
            ..Request::from(Verb::Update { id, version, spec })
        };
        let admitted = admit(draft, request)?;
        warnings.extend(admitted.notes.iter().map(ToString::to_string));
    }
    let trusted = change.trusted.as_ref().unwrap_or(&present.trusted);
    store(draft, trusted.clone(), acme);
    Ok((service.id, warnings))
}

/// Removes the service, the settings and the account. Certificates stay.
///
/// # Errors
/// When the cluster has no settings of a proxy.
pub fn remove_proxy(draft: &mut Draft) -> Result<(), CommandError> {
    draft.get::<Proxy>(Proxy::ID).ok_or(ProxyRefusal::Missing)?;
    if let Some(id) = proxy_service(draft).map(|service| service.id) {
        remove_service(draft, id)?;
    }
    forget_account(draft);
    draft.remove::<Proxy>(Proxy::ID);
    Ok(())
}

fn check_spec(state: &State, spec: &ServiceSpec) -> Result<(), ProxyRefusal> {
    let is_served = |port: &PublishSpec| {
        port.protocol == Protocol::Tcp && [HTTP_PORT, HTTPS_PORT].contains(&port.target.get())
    };
    let ports = &spec.endpoint.ports;
    if ports.is_empty() || !ports.iter().all(is_served) {
        return Err(ProxyRefusal::Target);
    }
    if !state
        .all::<Node>()
        .any(|node| meets(node, &spec.task.placement.constraints))
    {
        return Err(ProxyRefusal::NoNode);
    }
    Ok(())
}

fn plain_hop(state: &State) -> Option<String> {
    let ingress = state.ingress().filter(|network| !state.encrypts(network))?;
    Some(format!(
        "requests travel from the proxy to tasks on other nodes without encryption: to change that, run `netctl network update {} --encrypted`",
        ingress.spec.name
    ))
}

fn closed_port(spec: &ServiceSpec) -> Option<String> {
    let is_open = spec.endpoint.ports.iter().any(|port| {
        port.target.get() == HTTP_PORT && port.published.is_some_and(|port| port.get() == HTTP_PORT)
    });
    let text = "the CA validates hosts on the public port 80, which the proxy does not publish: forward that port to the proxy's port 80";
    (!is_open).then(|| text.to_owned())
}

/// Stores the settings. Another CA or contact needs another account, and any change of the CA ends the pauses after failures.
fn store(draft: &mut Draft, trusted: Sources, acme: Option<AcmeSettings>) {
    let before = State::clone(draft);
    let present = before.get::<Proxy>(Proxy::ID);
    let former = present.and_then(|proxy| proxy.acme.as_ref());
    let account = |acme: &AcmeSettings| (acme.directory.clone(), acme.email.clone());
    let is_changed = former != acme.as_ref();
    let keeps_account = former.map(account) == acme.as_ref().map(account);
    draft.put(Proxy {
        id: Proxy::ID,
        meta: present.map_or_else(Meta::default, |proxy| proxy.meta),
        trusted,
        thumbprint: present.map_or_else(String::new, |proxy| proxy.thumbprint.clone()),
        acme,
    });
    if !keeps_account {
        forget_account(draft);
    }
    let now = draft.time();
    for certificate in before.all::<Certificate>().filter(|_| is_changed) {
        draft.change(certificate.id, |changed: &mut Certificate| {
            changed.renewal.failure = None;
            changed.renewal.next_attempt = changed.renewal.next_attempt.min(now);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_service_is_valid_and_runs_the_proxy() {
        let spec = proxy_spec();
        assert!(spec.check().is_ok() && spec.runs_proxy(&spec.task));
        assert_eq!(spec.task.process.capabilities.limit(), Some(0));
        assert_eq!(closed_port(&spec), None);
        for (nodes, expected) in [(1, Ok(())), (0, Err(ProxyRefusal::NoNode))] {
            let world = crate::testing::World::with_nodes(nodes);
            assert_eq!(check_spec(&world.state, &spec), expected);
        }
    }

    #[test]
    fn settings_of_the_ca_are_checked() {
        for (directory, email, expected) in [
            ("letsencrypt", "ops@a.test", Ok(Some(LETS_ENCRYPT))),
            ("https://ca:1/dir", "", Ok(Some("https://ca:1/dir"))),
            ("", "", Ok(None)),
            ("", "ops@a.test", Err(ProxyRefusal::NoCa)),
            ("http://ca/dir", "", Err(ProxyRefusal::Directory)),
            ("https://me:word@ca/", "", Err(ProxyRefusal::Directory)),
            ("https://", "", Err(ProxyRefusal::Directory)),
            ("letsencrypt", "a@a.test,b@a.test", Err(ProxyRefusal::Email)),
            ("letsencrypt", "ops", Err(ProxyRefusal::Email)),
        ] {
            let change = ProxyChange {
                directory: Some(directory.to_owned()),
                email: Some(email.to_owned()),
                ..ProxyChange::default()
            };
            let found = change.acme(None);
            let found = found.map(|acme| acme.map(|acme| acme.directory));
            assert_eq!(found, expected.map(|url| url.map(str::to_owned)));
        }
    }
}
