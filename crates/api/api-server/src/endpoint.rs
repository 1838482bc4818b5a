use std::collections::BTreeMap;

use api::{BackendState, Endpoint};
use model::EndpointName;

use super::digest::digest;
use super::lookup::{Named, find};
use super::refusal::Refusal;
use super::snapshot::{Snapshot, backend_state, is_on, values};
use crate::Handle;
use agent::Attached;

/// Finds the endpoint that a request names. The name of a slot, as `web.1`, stands for the first endpoint of its task.
pub(super) async fn named(agent: &Handle, wanted: &str) -> Result<Endpoint, Refusal> {
    let is_of_slot = |name: &str| {
        let slot = name.rsplit_once('.').map(|(slot, _)| slot);
        name.split('.').count() == 3 && slot.is_some_and(|slot| slot.eq_ignore_ascii_case(wanted))
    };
    let is_named = |name: &EndpointName| name.as_str() == wanted || is_of_slot(name.as_str());
    let snapshot = Snapshot::for_name(agent, wanted, |topology| {
        topology.endpoints.keys().any(is_named)
    });
    let is_candidate = |name: &EndpointName| is_named(name) || id(name).starts_with(wanted);
    let all = describe(agent, &snapshot.await?, is_candidate).await;
    // During an update a slot has two tasks.
    let of_slot = all
        .iter()
        .filter(|endpoint| is_of_slot(&endpoint.name))
        .min_by_key(|endpoint| endpoint.state)
        .cloned();
    find(all, wanted).or_else(|refusal| of_slot.ok_or(refusal))
}

impl Named for Endpoint {
    const NOUN: &'static str = "endpoint";

    fn id(&self) -> &str {
        &self.id
    }

    fn name(&self) -> &str {
        &self.name
    }
}

pub(crate) async fn list(
    agent: &Handle,
    network: Option<String>,
) -> Result<Vec<Endpoint>, Refusal> {
    let snapshot = Snapshot::for_network(agent, network.clone()).await?;
    let endpoints = &snapshot.topology.endpoints;
    let is_meant =
        |name: &EndpointName| is_on(endpoints[name].network.as_ref(), network.as_deref());
    Ok(describe(agent, &snapshot, is_meant).await)
}

async fn describe(
    agent: &Handle,
    snapshot: &Snapshot,
    is_meant: impl Fn(&EndpointName) -> bool,
) -> Vec<Endpoint> {
    // Without data plane no endpoint has an interface; the rest is as true as ever.
    let attached = agent.live.attached().await.unwrap_or_default();
    let names = snapshot.topology.endpoints.keys();
    let mut services = BTreeMap::from_iter(
        names
            .filter(|name| is_meant(name))
            .map(|name| (name, States::new())),
    );
    add_states(snapshot, &mut services);
    let described = services.into_iter();
    described
        .map(|(name, states)| endpoint(snapshot, &attached, states, name))
        .collect()
}

fn endpoint(
    snapshot: &Snapshot,
    attached: &Attached,
    service_states: States,
    name: &EndpointName,
) -> Endpoint {
    let topology = &snapshot.topology;
    let endpoint = &topology.endpoints[name];
    let task = topology.task_of(endpoint);
    let interface = attached.endpoints.get(name.as_str());
    Endpoint {
        id: id(name),
        name: name.to_string(),
        network: endpoint
            .network
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        node: endpoint.task.node.to_string(),
        addresses: values(&endpoint.addresses),
        mac: interface.map(|it| it.mac.clone()).unwrap_or_default(),
        local: endpoint.task.node == snapshot.state.node,
        namespace: endpoint.task.namespace.display().to_string(),
        interface: endpoint.interface.clone(),
        host_interface: interface.map(|it| it.host.clone()).unwrap_or_default(),
        vtep: topology.nodes[&endpoint.task.node].address,
        ingress: values(&task.ingress),
        gateway_addresses: values(&task.gateway),
        services: service_states.keys().cloned().collect(),
        state: service_states.values().max().copied(),
        service_states,
    }
}

/// Backend state of an endpoint, by service name.
type States = BTreeMap<String, BackendState>;

/// Adds the services of these endpoints.
fn add_states(snapshot: &Snapshot, endpoints: &mut BTreeMap<&EndpointName, States>) {
    for (name, service) in &snapshot.topology.services {
        for backend in &service.endpoints {
            if let Some(states) = endpoints.get_mut(&backend.endpoint) {
                states.insert(name.to_string(), backend_state(backend.state));
            }
        }
    }
}

/// Twelve hexadecimal digits, the same on every node.
fn id(name: &EndpointName) -> String {
    format!("{:012x}", digest(name.as_str()) >> 16)
}
