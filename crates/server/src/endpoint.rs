use std::collections::BTreeMap;

use api::{BackendState, Endpoint};
use model::EndpointName;

use super::digest::digest;
use super::lookup::{Named, find};
use super::refusal::Refusal;
use super::snapshot::{Snapshot, backend_state, values};
use crate::Handle;
use node::agent::Attached;

/// Finds the endpoint that a request names. The name of a slot, as `web.1`, stands for the first endpoint of its task.
pub(super) async fn named(agent: &Handle, wanted: &str) -> Result<Endpoint, Refusal> {
    let all = endpoints(agent).await?;
    let is_of_slot = |endpoint: &&Endpoint| {
        let slot = endpoint.name.rsplit_once('.').map(|(slot, _)| slot);
        endpoint.name.split('.').count() == 3
            && slot.is_some_and(|slot| slot.eq_ignore_ascii_case(wanted))
    };
    // During an update a slot has two tasks.
    let of_slot = all
        .iter()
        .filter(is_of_slot)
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

pub(crate) async fn endpoints(agent: &Handle) -> Result<Vec<Endpoint>, Refusal> {
    let snapshot = Snapshot::of(agent)?;
    // Without data plane no endpoint has an interface; the rest is as true as ever.
    let attached = agent.live.attached().await.unwrap_or_default();
    let services = services(&snapshot);
    let names = snapshot.topology.endpoints.keys();
    Ok(names
        .map(|name| endpoint(&snapshot, &attached, &services, name))
        .collect())
}

fn endpoint(
    snapshot: &Snapshot,
    attached: &Attached,
    services: &BTreeMap<&EndpointName, States>,
    name: &EndpointName,
) -> Endpoint {
    let topology = &snapshot.topology;
    let endpoint = &topology.endpoints[name];
    let task = topology.task_of(endpoint);
    let interface = attached.endpoints.get(name.as_str());
    let service_states = services.get(name).cloned().unwrap_or_default();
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

/// The services of each endpoint that has any.
fn services(snapshot: &Snapshot) -> BTreeMap<&EndpointName, States> {
    let mut services: BTreeMap<_, States> = BTreeMap::new();
    for (service, it) in &snapshot.topology.services {
        for backend in &it.endpoints {
            services
                .entry(&backend.endpoint)
                .or_default()
                .insert(service.to_string(), backend_state(backend.state));
        }
    }
    services
}

/// Twelve hexadecimal digits, the same on every node.
fn id(name: &EndpointName) -> String {
    format!("{:012x}", digest(name.as_str()) >> 16)
}
