use std::time::Duration;

use api::cluster::{Attaching, NetworkChange, NetworkSpec, Reference};
use api::{ALLOW_FROM, Accepted, Network, NetworkDetail, NetworkSettings, change_rules};
use control::command;
use model::Id;
use raft::Manager;
use tokio::time::timeout;

use super::{reference, spec, task, timestamp};
use crate::Handle;
use crate::ThisNode;
use crate::refusal::Refusal;
use crate::this_node::manager;

/// Longest wait for the subnets of a new network.
const ALLOCATION: Duration = Duration::from_secs(2);

pub(crate) async fn list(manager: Manager) -> Result<Vec<Network>, Refusal> {
    let state = manager.latest().await?;
    let networks = state.all::<control::Network>();
    let mut networks: Vec<_> = networks.map(|it| network(&state, it).network).collect();
    networks.sort_by(|first, second| first.name.cmp(&second.name));
    Ok(networks)
}

pub(crate) async fn show(manager: Manager, name: &str) -> Result<NetworkDetail, Refusal> {
    let state = manager.latest().await?;
    let found = state.find::<control::Network>(name)?;
    Ok(network(&state, &found))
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
    let members = state
        .all::<control::Task>()
        .filter(|it| is_member(it, network));
    let mut warnings = command::network_warnings(state, &network.spec, &[]);
    warnings.extend(command::unready_warnings(
        state,
        members.filter_map(|it| it.node),
        &format!("network {}", network.spec.name),
    ));
    warnings
}

fn is_member(task: &control::Task, network: &control::Network) -> bool {
    !task.status.state.has_ended() && task.attachments.iter().any(|it| it.network == network.id)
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

fn network(state: &control::State, network: &control::Network) -> NetworkDetail {
    let tasks = state
        .all::<control::Task>()
        .filter(|task| is_member(task, network));
    let endpoint_list: Vec<_> = tasks.map(|it| task::name(state, it)).collect();
    let uses = |service: &control::Service| {
        let mut networks = service.spec.task.networks.iter();
        let publishes = network.spec.ingress && service.spec.endpoint.needs_ingress();
        publishes || networks.any(|it| it.network == network.id)
    };
    let services = state.all::<control::Service>().filter(|it| uses(it));
    let service_list: Vec<_> = services.map(|it| it.spec.name.to_string()).collect();
    let subnets = network.subnets.clone();
    NetworkDetail {
        network: Network {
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
            endpoints: endpoint_list.len() as u64,
            services: service_list.len() as u64,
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
        },
        endpoint_list,
        service_list,
        encryption_pending: false,
        encryption: None,
    }
}
