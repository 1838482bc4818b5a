use std::time::Duration;

use api::cluster::{Attaching, NetworkChange, NetworkSpec, Reference};
use api::{ALLOW_FROM, Accepted, Network, NetworkDetail, NetworkSettings, change_rules};
use control::{Key, Sum, command};
use model::Id;
use raft::Manager;
use tokio::time::timeout;

use super::{reference, spec, task, timestamp};
use crate::Handle;
use crate::ThisNode;
use crate::list_filter::ListFilter;
use crate::refusal::Refusal;
use crate::this_node::manager;

/// Longest wait for the subnets of a new network.
const ALLOCATION: Duration = Duration::from_secs(2);

pub(crate) async fn list(
    manager: Manager,
    filter: ListFilter<'_>,
) -> Result<Vec<Network>, Refusal> {
    let state = manager.latest().await?;
    let networks = filter.select(&state, |network: &control::Network| [&network.spec.labels]);
    Ok(networks
        .into_iter()
        .map(|found| network(&state, found))
        .collect())
}

pub(crate) async fn show(manager: Manager, name: &str) -> Result<NetworkDetail, Refusal> {
    let state = manager.latest().await?;
    let found = state.find::<control::Network>(name)?;
    let services: Vec<_> = if found.spec.ingress {
        state
            .all::<control::Service>()
            .filter(|service| service.spec.needs_ingress())
            .collect()
    } else {
        let uses = |service: &control::Service| {
            service
                .spec
                .task
                .networks
                .iter()
                .any(|used| used.network == found.id)
        };
        state
            .candidates::<control::Service>(Key::Network(found.id))
            .filter(|service| uses(service))
            .collect()
    };
    Ok(NetworkDetail {
        network: network(&state, &found),
        endpoint_list: members(&state, &found)
            .map(|member| task::name(&state, member))
            .collect(),
        service_list: services
            .iter()
            .map(|service| service.spec.name.to_string())
            .collect(),
        encryption_pending: false,
        encryption: None,
    })
}

/// Makes a network of the cluster, or of this node.
pub(crate) async fn create(agent: &Handle, wanted: &NetworkSpec) -> Result<Accepted, Refusal> {
    let is_taken = if wanted.local {
        manager(agent).is_ok_and(|it| it.state().named::<control::Network>(&wanted.name).is_some())
    } else {
        agent.containers.networks().contains_key(&wanted.name)
    };
    if is_taken {
        let (kind, name) = (control::Kind::Network, wanted.name.clone());
        return Err(
            raft::NotDone::Refused(control::Refusal::NameTaken { kind, name }.into()).into(),
        );
    }
    if wanted.local {
        let id = wanted.name.clone();
        agent.containers.create_network(wanted.clone()).await?;
        emit(agent, "create", &id);
        return Ok(Accepted {
            id,
            warnings: Vec::new(),
        });
    }
    let manager = manager(agent)?;
    let wanted = spec::network(wanted.clone())?;
    let creating = manager.command(|draft| command::create_network(draft, wanted.clone()));
    let id = creating.await?;
    // Scripts read the subnet next. The network exists even if the leader has none to give.
    let _ = timeout(ALLOCATION, allocated(&manager, id)).await;
    Ok(Accepted {
        id: id.to_string(),
        warnings: command::network_warnings(&manager.state(), &wanted, &[]),
    })
}

async fn allocated(manager: &Manager, network: Id) {
    loop {
        let (index, state) = manager.indexed_state();
        if state
            .get::<control::Network>(network)
            .is_none_or(|it| it.vni.is_some())
        {
            return;
        }
        manager.changed(index).await;
    }
}

/// Notes what has happened to a network of this node.
pub(crate) fn emit(agent: &Handle, action: &str, name: &str) {
    let events = agent.containers.events();
    events.object("network", action, (name, name));
}

/// Gives a network other subnets or clients, or switches its encryption.
pub(crate) async fn update(
    agent: &ThisNode,
    name: &str,
    change: &NetworkChange,
) -> Result<Accepted, Refusal> {
    if api::is_blank(&change.allow_from_add) {
        let text = "the rule to add is empty: name a client, such as api:5432";
        return Err(Refusal::Unusable(text.to_owned()));
    }
    let manager = agent.manager()?;
    let subnets = change.subnets.iter().map(|it| spec::subnet(*it));
    let subnets: Vec<_> = subnets.collect();
    let updating = manager.command(|draft| {
        let id = draft.find::<control::Network>(name)?.id;
        if !subnets.is_empty() {
            command::renumber_network(draft, id, &subnets)?;
        }
        if let Some(is_encrypted) = change.encrypted {
            command::encrypt_network(draft, id, is_encrypted)?;
        }
        let (added, removed, mut warnings) =
            (&change.allow_from_add, &change.allow_from_rm, Vec::new());
        if added.len() + removed.len() > 0 {
            let opened = command::change_network_clients(draft, id, |list| {
                let (ends, rules): (Vec<_>, Vec<_>) =
                    removed.iter().cloned().partition(|it| it == "none");
                if !ends.is_empty()
                    && change_rules(ALLOW_FROM, list, (added, &rules), &mut Vec::new())
                        .as_ref()
                        .or(list)
                        .is_some_and(|it| it == "none")
                {
                    warnings.push(format!("network {name} loses the restriction {ALLOW_FROM}"));
                    return Some(String::new());
                }
                change_rules(ALLOW_FROM, list, (added, removed), &mut warnings)
            })?;
            warnings.extend(opened);
            warnings.extend(policy_warnings(
                draft,
                &*draft.find::<control::Network>(name)?,
            ));
        }
        warnings.extend(command::path_warnings(draft, id));
        Ok(Accepted {
            id: id.to_string(),
            warnings,
        })
    });
    let mut accepted = updating.await?;
    if change.allow_from_add.len() + change.allow_from_rm.len() > 0 {
        accepted
            .warnings
            .extend(super::gather::unreached(agent, &manager.state()).await);
    }
    Ok(accepted)
}

fn policy_warnings(state: &control::State, network: &control::Network) -> Vec<String> {
    let mut warnings = command::network_warnings(state, &network.spec, &[]);
    warnings.extend(command::unready_warnings(
        state,
        members(state, network).filter_map(|member| member.node),
        &format!("network {}", network.spec.name),
    ));
    warnings
}

/// The tasks that have addresses on a network.
fn members<'a>(
    state: &'a control::State,
    network: &control::Network,
) -> impl Iterator<Item = &'a control::Task> + use<'a> {
    let id = network.id;
    let tasks = state
        .candidates::<control::Task>(Key::Network(id))
        .map(AsRef::as_ref);
    tasks.filter(move |task| {
        !task.status.state.has_ended() && task.attachments.iter().any(|own| own.network == id)
    })
}

/// Gives a node a place on a network; without a node this one.
pub(crate) async fn attach(agent: &ThisNode, wanted: &Attaching) -> Result<Reference, Refusal> {
    let manager = agent.manager()?;
    let facts = agent.membership.as_ref().and_then(|it| it.status());
    let own = facts.ok_or(Refusal::NoCluster)?.node;
    let attaching = manager.command(|draft| {
        let node = match &*wanted.node {
            "" => own,
            name => draft.find::<control::Node>(name)?.id,
        };
        let network = draft.find::<control::Network>(&wanted.network)?.id;
        command::attach(draft, node, network, &wanted.name)
    });
    Ok(reference(attaching.await?))
}

fn network(state: &control::State, network: &control::Network) -> Network {
    let services = if network.spec.ingress {
        Sum::Publishing
    } else {
        Sum::Services(network.id)
    };
    let subnets = network.subnets.clone();
    Network {
        id: network.id.to_string(),
        cluster_id: None,
        name: network.spec.name.to_string(),
        vni: network.vni.map_or(0, model::Vni::get),
        // As in every network, the first usable address is the network's own.
        gateways: subnets.iter().filter_map(|it| it.iter().nth(1)).collect(),
        subnets,
        internal: network.spec.internal,
        mtu: network.spec.mtu.map(u32::from),
        encrypted: state.encrypts(network),
        socket_lb: true,
        endpoints: state.sum(Sum::Endpoints(network.id)),
        services: state.sum(services),
        settings: Some(NetworkSettings {
            created: Some(timestamp(network.meta.created)),
            labels: network.spec.labels.clone(),
            ranges: network
                .spec
                .subnets
                .iter()
                .filter_map(|it| it.range)
                .collect(),
            mtu: network.spec.mtu,
            driver_options: network.spec.driver_options.clone(),
            attachable: network.spec.attachable,
            ingress: network.spec.ingress,
            local: false,
        }),
    }
}
