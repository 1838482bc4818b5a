use std::collections::BTreeMap;
use std::net::SocketAddr;

use api::{Backend, PublishedPort, Vip, VipPort};
use model::{BackendId, ServiceName};
use topology::{FrontendKind, Service, Topology};

use super::lookup::{Named, find};
use super::port;
use super::refusal::Refusal;
use super::share::Shares;
use super::snapshot::{Snapshot, backend_state, is_on, service_id, values, wire_protocol};
use crate::Handle;
use agent::BackendLoad;

/// Connections of the backends; `None` when the kernel could not be asked.
type Loads = Option<BTreeMap<u32, BackendLoad>>;

pub(crate) async fn show(agent: &Handle, name: &str) -> Result<Vip, Refusal> {
    let loads = agent.live.loads().await.ok();
    let snapshot = Snapshot::for_name(agent, name, |topology| {
        name.parse()
            .is_ok_and(|name: ServiceName| topology.services.contains_key(&name))
    });
    let snapshot = snapshot.await?;
    // Shares are expensive: only those of candidates are computed.
    let services = snapshot.topology.services.iter();
    let services =
        services.filter(|(own, it)| own.as_str() == name || service_id(it.id).starts_with(name));
    let candidates = services.map(|(name, service)| vip(&snapshot, &loads, name, service));
    find(candidates.collect(), name)
}

impl Named for Vip {
    const NOUN: &'static str = "vip";

    fn id(&self) -> &str {
        &self.id
    }

    fn name(&self) -> &str {
        &self.name
    }
}

pub(crate) async fn list(agent: &Handle, network: Option<String>) -> Result<Vec<Vip>, Refusal> {
    let snapshot = Snapshot::for_network(agent, network.clone()).await?;
    let loads = agent.live.loads().await.ok();
    let services = snapshot.topology.services.iter();
    Ok(services
        .filter(|(_, service)| is_on(service.network.as_ref(), network.as_deref()))
        .map(|(name, service)| vip(&snapshot, &loads, name, service))
        .collect())
}

fn vip(snapshot: &Snapshot, loads: &Loads, name: &ServiceName, service: &Service) -> Vip {
    let ports = service.ports.iter().map(|mapping| VipPort {
        port: mapping.port.get(),
        target: mapping.target.get(),
        protocol: wire_protocol(mapping.protocol),
    });
    let published = service.published.iter().map(|published| PublishedPort {
        id: port::id(name, published, wire_protocol(published.mapping.protocol)),
        algorithm: published.balancing.algorithm.to_string(),
        affinity: published.balancing.affinity.seconds(),
    });
    Vip {
        id: service_id(service.id),
        name: name.to_string(),
        service: name.to_string(),
        network: service
            .network
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        addresses: values(&service.vips),
        ports: ports.collect(),
        algorithm: service.balancing.algorithm.to_string(),
        affinity: service.balancing.affinity.seconds(),
        prefer: snapshot.topology.steering.prefer(name).to_string(),
        backends: backends(snapshot, loads, (name, service), |it| {
            matches!(it, FrontendKind::Vip(_))
        }),
        published: backends(snapshot, loads, (name, service), |it| {
            matches!(it, FrontendKind::Published(_))
        }),
        published_ports: published.collect(),
    }
}

/// The backends of all frontends of some kind that a service has, each once.
fn backends(
    snapshot: &Snapshot,
    loads: &Loads,
    (name, service): (&ServiceName, &Service),
    is_meant: impl Fn(FrontendKind) -> bool,
) -> Vec<Backend> {
    let (topology, frontends) = (&*snapshot.topology, service.frontends.iter());
    let frontends: Vec<_> = frontends.filter(|it| is_meant(it.kind)).collect();
    let mut ids: Vec<_> = frontends
        .iter()
        .flat_map(|frontend| frontend.backends.iter().copied())
        .collect();
    ids.sort_by_key(|id| order(topology, *id));
    ids.dedup();
    let shares = Shares::of(topology, (name, &snapshot.state.node), &frontends);
    ids.into_iter()
        .map(|id| backend(topology, loads, id, shares.one(id)))
        .collect()
}

/// By endpoint, then IPv4 before IPv6, then port.
fn order(topology: &Topology, id: BackendId) -> impl Ord {
    let backend = &topology.backends[&id];
    (&backend.endpoint, backend.address, backend.port, id)
}

fn backend(topology: &Topology, loads: &Loads, id: BackendId, share: f64) -> Backend {
    let backend = &topology.backends[&id];
    let node = topology.node_of(&backend.endpoint);
    let load = loads
        .as_ref()
        .map(|loads| loads.get(&id.get()).copied().unwrap_or_default());
    Backend {
        id: format!("{:08x}", id.get()),
        endpoint: backend.endpoint.to_string(),
        node: node.map(ToString::to_string).unwrap_or_default(),
        address: backend.port.map_or_else(
            || backend.address.to_string(),
            |port| SocketAddr::new(backend.address, port.get()).to_string(),
        ),
        state: backend_state(backend.state),
        weight: backend.weight,
        share,
        active: load.map(|load| load.active),
        inactive: load.map(|load| load.inactive),
        total: load.map(|load| load.total),
    }
}
