//! Queries and commands for managers.
//!
//! Queries read the latest state committed by a quorum. Changes are only translated here into
//! commands of `control`, which validates them.

pub(crate) mod action;
pub(crate) mod address;
pub(crate) mod alerts;
pub(crate) mod backup;
pub(crate) mod block;
pub(crate) mod canary;
pub(crate) mod canary_driver;
mod canary_status;
pub(crate) mod changes;
pub(crate) mod cluster;
pub(crate) mod data;
pub(crate) mod gather;
pub(crate) mod history;
pub(crate) mod http_routes;
pub(crate) mod http_traffic;
pub(crate) mod logs;
mod lookup;
pub(crate) mod migration;
pub(crate) mod network;
pub(crate) mod node;
mod observation;
pub(crate) mod overview;
mod own_ports;
pub(crate) mod policy;
pub(crate) mod port_rule;
pub(crate) mod problems;
pub(crate) mod proxy;
pub(crate) mod service;
pub(crate) mod stack;
mod state_file;
pub(crate) mod suggestion;
pub(crate) mod swarm_claims;
pub(crate) mod task;
pub(crate) mod token;
pub(crate) mod traffic;
pub(crate) mod upkeep;
pub(crate) mod volume;

use std::collections::BTreeSet;

use workloads::spec::{self, BadSpec, timestamp};

use api::cluster::{NetworkReference, Reference, References};
use api::{Accepted, DataKind, Resource};
use control::command::{self, CommandError, Removal};
use control::{Config, Draft, Secret, Stored};
use model::Id;

use super::refusal::Refusal;
use crate::ThisNode;
use cluster_node::Membership;

pub(crate) async fn references(agent: &ThisNode, names: &[String]) -> Result<References, Refusal> {
    let state = agent.manager()?.latest().await?;
    let facts = agent.membership.as_ref().and_then(Membership::status);
    let node = facts.and_then(|it| state.get::<control::Node>(it.node));
    let ingress = node.and_then(|it| it.ingress.as_ref());
    let network = |it: &std::sync::Arc<control::Network>| {
        let reference = NetworkReference {
            id: it.id.to_string(),
            subnets: it.subnets.clone(),
            node_address: ingress
                .filter(|ingress| ingress.network == it.id)
                .and_then(|ingress| ingress.addresses.first().copied()),
        };
        (it.spec.name.to_string(), reference)
    };
    let secrets = named::<Secret>(&state, names).into_iter();
    let configs = named::<Config>(&state, names).into_iter();
    let networks = named::<control::Network>(&state, names)
        .into_iter()
        .chain(state.ingress());
    Ok(References {
        networks: networks.map(network).collect(),
        secrets: secrets
            .map(|it| (it.spec.name.to_string(), it.id.to_string()))
            .collect(),
        configs: configs
            .map(|it| (it.spec.name.to_string(), it.id.to_string()))
            .collect(),
    })
}

/// The objects with these names; all without names.
fn named<'a, T: Stored + 'static>(
    state: &'a control::State,
    names: &[String],
) -> Vec<&'a std::sync::Arc<T>> {
    if names.is_empty() {
        return state.all().collect();
    }
    names.iter().filter_map(|name| state.named(name)).collect()
}

fn reference(id: Id) -> Reference {
    Reference { id: id.to_string() }
}

/// Removes an object of any kind.
pub(crate) async fn remove(
    agent: &ThisNode,
    resource: Resource,
    name: &str,
) -> Result<Accepted, Refusal> {
    if resource == Resource::Network && agent.containers.remove_network(name)? {
        network::emit(agent, "destroy", name);
        return Ok(Accepted {
            id: name.to_owned(),
            warnings: Vec::new(),
        });
    }
    let manager = agent.manager()?;
    let before = manager.state();
    if resource == Resource::Node
        && before
            .find::<control::Node>(name)
            .is_ok_and(|it| !it.is_present())
        && let Some(loss) = node::removal_warnings(agent, &before, name).pop()
    {
        return Err(Refusal::Busy(format!(
            "{loss}; to remove the node anyway, use --force"
        )));
    }
    if resource == Resource::Node
        && let Some(loss) = node::vacate(agent, &manager, name, Removal::Down)
            .await
            .pop()
    {
        return Err(Refusal::Busy(format!(
            "{loss}; to remove the node anyway, use --force"
        )));
    }
    let removing = manager.command(|draft| match resource {
        Resource::Node => take::<control::Node>(draft, name, |draft, id| {
            command::remove_node(draft, id, Removal::Down)
        }),
        Resource::Service => take::<control::Service>(draft, name, command::remove_service),
        Resource::Network => take::<control::Network>(draft, name, command::remove_network),
        Resource::Attachment => command::detach(draft, name),
        Resource::Data(DataKind::Secret) => take::<Secret>(draft, name, command::remove_secret),
        Resource::Data(DataKind::Config) => take::<Config>(draft, name, command::remove_config),
    });
    let id = removing.await?;
    let nodes = before.all_tasks_of(id).filter_map(|it| it.node);
    let silent = nodes.filter(|it| {
        before
            .get::<control::Node>(*it)
            .is_some_and(|it| it.is_silent())
    });
    let warnings = BTreeSet::from_iter(silent).into_iter().map(|it| {
        let node = before.node_name(it);
        format!("node {node} does not answer: tasks of {name} may run there, with their ports, until managers reach it")
    });
    let rules = before
        .get::<control::Service>(id)
        .into_iter()
        .flat_map(|it| command::orphaned_rules(&manager.state(), &it.spec, &[]));
    Ok(Accepted {
        id: id.to_string(),
        warnings: warnings.chain(rules).collect(),
    })
}

/// Removes the object that `name` refers to.
fn take<T: Stored>(
    draft: &mut Draft,
    name: &str,
    command: fn(&mut Draft, Id) -> Result<(), CommandError>,
) -> Result<Id, CommandError> {
    let id = draft.find::<T>(name)?.id();
    command(draft, id)?;
    Ok(id)
}
