//! Requests about certificates.

use api::{Accepted, CertificateSpec};
use control::{Certificate, State, Time, certificates, command};
use model::Id;

use super::files;
use crate::ThisNode;
use crate::managed::timestamp;
use crate::refusal::Refusal;

pub(crate) async fn list(agent: &ThisNode) -> Result<Vec<api::Certificate>, Refusal> {
    let manager = agent.manager()?;
    let (state, now) = (manager.latest().await?, manager.now());
    let wanted = certificates::wanted_hosts(&state);
    let used = certificates::in_use(&state);
    let acme = certificates::acme(&state);
    let mut all = Vec::from_iter(state.all::<Certificate>().map(|certificate| {
        let acme = acme.filter(|_| !certificate.is_added && wanted.contains(&certificate.name));
        let next = acme.map(|acme| certificates::order_time(certificate, &acme.directory));
        wire(certificate, used.contains(&certificate.id), next, now)
    }));
    all.sort_by(|one, other| (&one.name, &one.source).cmp(&(&other.name, &other.source)));
    Ok(all)
}

pub(crate) async fn add(agent: &ThisNode, spec: &CertificateSpec) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let (hosts, issued) = files::read(&spec.chain, &spec.key, manager.now())
        .map_err(|error| Refusal::Unusable(error.to_string()))?;
    let adding = manager.command(|draft| {
        let id = command::add_certificate(draft, &spec.name, hosts.clone(), issued.clone())?;
        Ok(accepted(id, unused(draft, id, &hosts)))
    });
    Ok(adding.await?)
}

pub(crate) async fn renew(agent: &ThisNode, name: &str) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let renewing = manager.command(|draft| command::renew_certificate(draft, name));
    Ok(accepted(renewing.await?, None))
}

pub(crate) async fn remove(agent: &ThisNode, name: &str) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let removing = manager.command(|draft| command::remove_certificate(draft, name));
    Ok(accepted(removing.await?, None))
}

fn accepted(id: Id, warning: Option<String>) -> Accepted {
    Accepted {
        id: id.to_string(),
        warnings: Vec::from_iter(warning),
    }
}

fn unused(state: &State, id: Id, hosts: &[String]) -> Option<String> {
    (!certificates::in_use(state).contains(&id)).then(|| {
        format!(
            "no route uses this certificate for {} yet: see `netctl route ls` and `netctl certificate ls`",
            hosts.join(", ")
        )
    })
}

fn wire(
    certificate: &Certificate,
    is_used: bool,
    next_order: Option<Time>,
    now: Time,
) -> api::Certificate {
    let (renewal, failure) = (&certificate.renewal, certificate.renewal.failure.as_ref());
    let expires = certificate.issued.as_ref().map(|issued| issued.not_after);
    let is_due = next_order.is_some_and(|time| time <= now);
    let state = if next_order.is_none() && !is_used {
        "unused"
    } else if is_due && renewal.order.is_some() {
        "ordering"
    } else if failure.is_some() {
        "failing"
    } else if is_due || expires.is_none() {
        "pending"
    } else if expires <= Some(now) {
        "expired"
    } else {
        "valid"
    };
    let source = if certificate.is_added {
        "added"
    } else {
        "acme"
    };
    api::Certificate {
        name: certificate.name.clone(),
        hosts: certificate.hosts.clone(),
        source: source.to_owned(),
        state: state.to_owned(),
        is_used,
        expires: expires.map(timestamp),
        next_order: next_order.map(|time| timestamp(time.max(now))),
        failures: failure.map_or(0, |failure| failure.count),
        error: failure.map_or_else(String::new, |failure| failure.error.clone()),
    }
}
