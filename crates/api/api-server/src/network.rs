use std::collections::BTreeMap;
use std::sync::Arc;

use api::{Network, NetworkDetail, NetworkSettings};
use dataplane::{EncryptedTraffic, NetId};
use model::NetworkName;

use super::encryption::encryption;
use super::lookup::{Named, find};
use super::managed;
use super::refusal::Refusal;
use super::snapshot::{INGRESS, Snapshot, values};
use crate::Handle;
use crate::list_filter::ListFilter;
use crate::this_node::manager;
use agent::Applied;
use workloads::containers::{Container, StoredNetwork, is_local};

pub(crate) async fn list(
    agent: &Handle,
    label: Option<String>,
    prefixes: &[String],
) -> Result<Vec<Network>, Refusal> {
    let filter = ListFilter::new(label.as_deref(), prefixes)?;
    let mut all = match manager(agent) {
        Ok(manager) => {
            let mut all = managed::network::list(manager, filter).await?;
            all.iter_mut().for_each(|it| add_mtu(it, agent));
            all
        }
        Err(_) => shared(agent)?.into_iter().map(|it| it.network).collect(),
    };
    all.extend(local(agent).into_iter().map(|it| it.network));
    all.retain(|network| {
        let labels = network.settings.as_ref().map(|settings| &settings.labels);
        filter.takes(
            &network.name,
            || network.global_id().to_owned(),
            labels.as_slice(),
        )
    });
    Ok(all)
}

pub(crate) async fn show(agent: &Handle, name: &str) -> Result<NetworkDetail, Refusal> {
    if name == "bridge" {
        return Ok(with_containers(agent, agent.containers.bridge().await));
    }
    let own = local(agent).into_iter().find(|it| it.network.name == name);
    if let Some(own) = own {
        return Ok(own);
    }
    if let Ok(manager) = manager(agent) {
        let mut shown = managed::network::show(manager, name).await?;
        add_mtu(&mut shown.network, agent);
        add_encryption(&mut shown, agent);
        return Ok(shown);
    }
    let all = shared(agent)?;
    let mut shown = find(all.clone(), name).or_else(|refusal| {
        let by_cluster = find(all.into_iter().map(ByCluster).collect(), name);
        by_cluster.map(|it| it.0).map_err(|_| refusal)
    })?;
    add_encryption(&mut shown, agent);
    Ok(shown)
}

/// Adds what this node does for the encryption of a network.
fn add_encryption(shown: &mut NetworkDetail, agent: &Handle) {
    let state = agent.state.borrow().clone();
    let traffic = state
        .applied
        .as_ref()
        .and_then(|it| traffic(it, &shown.network));
    let expected = shown
        .network
        .encrypted
        .then_some(EncryptedTraffic::Required);
    shown.encryption_pending = traffic != expected;
    if shown.network.encrypted {
        shown.encryption = encryption(agent);
    }
}

/// The MTU of a network's interfaces on this node.
fn mtu(applied: &Applied, network: &Network) -> u32 {
    let underlay = if network.encrypted {
        applied.encrypted_mtu
    } else {
        applied.overlay_mtu
    };
    underlay.min(network.mtu.unwrap_or(u32::MAX))
}

/// Adds that to a network of the managers' state.
fn add_mtu(network: &mut Network, agent: &Handle) {
    if let Some(applied) = &agent.state.borrow().applied {
        network.mtu = Some(mtu(applied, network));
    }
}

fn traffic(applied: &Applied, network: &Network) -> Option<EncryptedTraffic> {
    let networks = &applied.encryption.networks;
    networks.get(&NetId(network.vni)).copied()
}

/// The networks that other nodes know, too; none on a node that waits for a cluster.
fn shared(agent: &Handle) -> Result<Vec<NetworkDetail>, Refusal> {
    let membership = agent.membership.as_ref();
    if membership.is_some_and(|it| it.status().is_none()) {
        return Ok(Vec::new());
    }
    let mut all = networks(&Snapshot::of(agent)?);
    all.retain(|it| {
        let name = it.network.name.parse::<NetworkName>();
        !name.is_ok_and(|name| is_local(&name))
    });
    let assignment = agent.containers.assigned().get();
    for NetworkDetail { network, .. } in &mut all {
        let mut known = assignment.all::<control::Network>();
        let known = known.find(|it| it.vni.is_some_and(|vni| vni.get() == network.vni));
        network.cluster_id = known.map(|it| it.id.to_string());
    }
    Ok(all)
}

/// The networks that only this node has.
fn local(agent: &Handle) -> Vec<NetworkDetail> {
    let detail = |(name, stored): (String, StoredNetwork)| {
        let network = Network {
            id: name.clone(),
            cluster_id: None,
            name,
            vni: stored.vni(),
            gateways: values(&stored.gateways()),
            subnets: stored.subnets,
            internal: stored.internal,
            mtu: stored.mtu.map(u32::from),
            encrypted: false,
            socket_lb: true,
            endpoints: 0,
            services: 0,
            settings: Some(NetworkSettings {
                created: stored.created,
                labels: stored.labels,
                ranges: stored.ranges,
                mtu: stored.mtu,
                driver_options: stored.driver_options,
                attachable: stored.attachable,
                ingress: false,
                local: true,
            }),
        };
        with_containers(agent, network)
    };
    let all = agent.containers.networks().into_iter();
    all.map(detail).collect()
}

/// Adds the containers that run on a network of this node.
fn with_containers(agent: &Handle, mut network: Network) -> NetworkDetail {
    let containers = agent.containers.list();
    let is_on = |it: &&Arc<Container>| agent.containers.addresses(it).contains_key(&network.name);
    let on = containers.iter().filter(is_on).map(|it| it.record().name);
    let endpoint_list: Vec<_> = on.collect();
    network.endpoints = endpoint_list.len() as u64;
    NetworkDetail {
        network,
        endpoint_list,
        service_list: Vec::new(),
        encryption_pending: false,
        encryption: None,
    }
}

impl Named for NetworkDetail {
    const NOUN: &'static str = "network";

    fn id(&self) -> &str {
        &self.network.id
    }

    fn name(&self) -> &str {
        &self.network.name
    }
}

/// A network of a worker, found by the identifier that managers show.
struct ByCluster(NetworkDetail);

impl Named for ByCluster {
    const NOUN: &'static str = NetworkDetail::NOUN;

    fn id(&self) -> &str {
        self.0.network.global_id()
    }

    fn name(&self) -> &str {
        self.0.name()
    }
}

/// Members of a network.
#[derive(Default)]
struct Members {
    endpoints: Vec<String>,
    services: Vec<String>,
}

fn networks(snapshot: &Snapshot) -> Vec<NetworkDetail> {
    let mut members = members(snapshot);
    let topology = &snapshot.topology;
    let applied = snapshot.state.applied.as_ref();
    let named = topology.networks.iter().map(|(name, network)| Network {
        id: network.vni.to_string(),
        cluster_id: None,
        name: name.to_string(),
        vni: network.vni.get(),
        subnets: values(&network.subnets),
        gateways: values(&network.gateways),
        internal: network.internal,
        mtu: network.mtu.map(u32::from),
        encrypted: false,
        socket_lb: network.socket_lb,
        endpoints: 0,
        services: 0,
        settings: None,
    });
    let ingress = topology.ingress.iter().map(|ingress| {
        let subnets = values(&ingress.subnets);
        Network {
            id: ingress.vni.to_string(),
            cluster_id: None,
            name: INGRESS.to_owned(),
            vni: ingress.vni.get(),
            // As in every network, the first usable address is the network's own.
            gateways: subnets.iter().filter_map(|it| it.iter().nth(1)).collect(),
            subnets,
            internal: false,
            mtu: None,
            encrypted: false,
            socket_lb: true,
            endpoints: 0,
            services: 0,
            settings: None,
        }
    });
    let as_applied = |mut network: Network| {
        network.encrypted = applied.is_some_and(|it| traffic(it, &network).is_some());
        network.mtu = applied.map(|it| mtu(it, &network));
        network
    };
    named
        .chain(ingress)
        .map(as_applied)
        .map(|network| detail(&mut members, network))
        .collect()
}

fn detail(members: &mut BTreeMap<u32, Members>, mut network: Network) -> NetworkDetail {
    let members = members.remove(&network.vni).unwrap_or_default();
    network.endpoints = members.endpoints.len() as u64;
    network.services = members.services.len() as u64;
    NetworkDetail {
        network,
        endpoint_list: members.endpoints,
        service_list: members.services,
        encryption_pending: false,
        encryption: None,
    }
}

/// Endpoints and services by the number of their network. In the ingress network are the services
/// that publish a port and the endpoints behind them.
fn members(snapshot: &Snapshot) -> BTreeMap<u32, Members> {
    let topology = &snapshot.topology;
    let mut members: BTreeMap<u32, Members> = BTreeMap::new();
    let vni = |home: &Option<NetworkName>| Some(topology.network_of(home.as_ref())?.vni.get());
    for (name, endpoint) in &topology.endpoints {
        if let Some(vni) = vni(&endpoint.network) {
            let network = members.entry(vni).or_default();
            network.endpoints.push(name.to_string());
        }
    }
    for (name, service) in &topology.services {
        if let Some(vni) = vni(&service.network) {
            let network = members.entry(vni).or_default();
            network.services.push(name.to_string());
        }
    }
    for (name, network) in &topology.networks {
        let records = snapshot.state.records.as_ref();
        let published = records.and_then(|records| records.published_on(name));
        if let Some(names) = published.filter(|_| !is_local(name)) {
            let [endpoints, services] =
                names.map(|names| names.into_iter().map(str::to_owned).collect());
            members.insert(
                network.vni.get(),
                Members {
                    endpoints,
                    services,
                },
            );
        }
    }
    let Some(ingress) = &topology.ingress else {
        return members;
    };
    let ingress = members.entry(ingress.vni.get()).or_default();
    let publishing = topology
        .services
        .iter()
        .filter(|(_, service)| !service.published.is_empty());
    for (name, service) in publishing {
        ingress.services.push(name.to_string());
        let endpoints = service
            .endpoints
            .iter()
            .map(|backend| backend.endpoint.to_string());
        ingress.endpoints.extend(endpoints);
    }
    ingress.endpoints.sort();
    ingress.endpoints.dedup();
    members
}
