//! The proxy and its certificates. No answer, error or log has a private key.

mod acme;
pub(crate) mod certificate;
pub(crate) mod driver;
mod files;
mod transport;

use api::{Accepted, ProxySpec};
use control::certificates::proxy_service;
use control::command::{self, CommandError, Observed, Origin, ProxyChange, ProxyRefusal};
use control::{Draft, Proxy, State, Sum};
use model::route::PROXY_SERVICE;
use model::{Id, Sources};
use raft::NotDone;

use super::observation::observe;
use super::{service, spec};
use crate::ThisNode;
use crate::refusal::Refusal;

type Command = fn(&mut Draft, &ProxyChange, &Observed) -> Result<(Id, Vec<String>), CommandError>;

pub(crate) async fn show(agent: &ThisNode) -> Result<api::Proxy, Refusal> {
    let state = agent.manager()?.latest().await?;
    let found = proxy_service(&state).zip(state.get::<Proxy>(Proxy::ID));
    let missing = || NotDone::from(CommandError::from(ProxyRefusal::Missing));
    let (service, proxy) = found.ok_or_else(missing)?;
    let acme = proxy.acme.clone().unwrap_or_default();
    let ports = service.endpoint.ports.iter();
    let constraints = service.spec.task.placement.constraints.iter();
    let trusted = proxy.trusted.iter();
    Ok(api::Proxy {
        service: service.id.to_string(),
        running: state.sum(Sum::Serving(service.id)),
        ports: ports
            .map(|port| format!("{}:{}", port.port, port.spec.target))
            .collect(),
        constraints: constraints.map(ToString::to_string).collect(),
        trusted: trusted.map(|prefix| prefix.to_string()).collect(),
        acme: acme.directory,
        acme_email: acme.email,
        has_acme_root: !acme.root.is_empty(),
        thumbprint: proxy.thumbprint.clone(),
    })
}

pub(crate) async fn create(agent: &ThisNode, stated: &ProxySpec) -> Result<Accepted, Refusal> {
    submit(agent, stated, command::create_proxy).await
}

pub(crate) async fn update(agent: &ThisNode, stated: &ProxySpec) -> Result<Accepted, Refusal> {
    submit(agent, stated, command::update_proxy).await
}

pub(crate) async fn remove(agent: &ThisNode) -> Result<Accepted, Refusal> {
    agent.manager()?.command(command::remove_proxy).await?;
    Ok(Accepted {
        id: PROXY_SERVICE.to_owned(),
        warnings: Vec::new(),
    })
}

async fn submit(agent: &ThisNode, stated: &ProxySpec, run: Command) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let (change, wanted) = convert(agent, &state, stated)?;
    let observation = observe(agent, &state, &[&wanted], Origin::Operator).await;
    let running = manager.command(|draft| run(draft, &change, &observation.observed));
    let (id, mut warnings) = running.await?;
    warnings.extend(observation.warnings);
    Ok(Accepted {
        id: id.to_string(),
        warnings,
    })
}

/// The change, and the spec that it gives the service. Ports and constraints pass the checks of any service.
fn convert(
    agent: &ThisNode,
    state: &State,
    stated: &ProxySpec,
) -> Result<(ProxyChange, model::spec::ServiceSpec), Refusal> {
    let present = proxy_service(state).map(|service| service.spec.clone());
    let mut wire = spec::wire_service(state, &present.unwrap_or_else(command::proxy_spec));
    if let Some(ports) = &stated.ports {
        wire.ports.clone_from(ports);
    }
    if let Some(constraints) = &stated.constraints {
        wire.task.placement.constraints.clone_from(constraints);
    }
    let wanted = service::accept(agent, state, &wire)?;
    let trusted = stated.trusted.as_ref().map(Sources::read).transpose();
    let root = stated.acme_root.as_deref().map(files::roots).transpose();
    let (ports, placement) = (&wanted.endpoint.ports, &wanted.task.placement);
    let change = ProxyChange {
        ports: stated.ports.as_ref().map(|_| ports.clone()),
        constraints: (stated.constraints.as_ref()).map(|_| placement.constraints.clone()),
        trusted: trusted.map_err(|error| Refusal::Unusable(error.to_string()))?,
        directory: stated.acme.clone(),
        email: stated.acme_email.clone(),
        root: root.map_err(|error| Refusal::Unusable(error.to_string()))?,
    };
    Ok((change, wanted))
}
