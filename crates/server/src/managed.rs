//! Queries and commands for managers.
//!
//! Queries read the latest state committed by a quorum. Changes are only translated here into
//! commands of `control`, which validates them.

mod backup;
mod cluster;
mod data;
mod logs;
pub(super) mod network;
mod node;
mod own_ports;
pub(super) mod service;
mod task;

use ::node::spec::{self, BadSpec, timestamp};

use api::cluster::{NetworkReference, Reference, References};
use api::path;
use axum::body::Bytes;
use axum::extract::{FromRequestParts, Path, State};
use axum::http::request::Parts;
use axum::routing::{get, post};
use axum::{Json, Router};
use control::command::{self, CommandError};
use control::{Draft, Stored};
use model::Id;
use raft::Manager;
use rpc::LogSource;
use serde::de::DeserializeOwned;

use super::refusal::Refusal;
use crate::Handle;
use membership::{Membership, MembershipError};

async fn show_references(
    State(agent): State<Handle>,
    OnManager(manager): OnManager,
) -> Answer<References> {
    references(&agent, &manager).await.map(Json)
}

pub(super) async fn references(agent: &Handle, manager: &Manager) -> Result<References, Refusal> {
    let state = manager.latest().await?;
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
    let secrets = state.all::<control::Secret>();
    let configs = state.all::<control::Config>();
    Ok(References {
        networks: state.all::<control::Network>().map(network).collect(),
        secrets: secrets
            .map(|it| (it.spec.name.to_string(), it.id.to_string()))
            .collect(),
        configs: configs
            .map(|it| (it.spec.name.to_string(), it.id.to_string()))
            .collect(),
    })
}

pub(super) fn router() -> Router<Handle> {
    let one = |collection: &str| format!("{collection}/{{name}}");
    let order = |collection: &str, order: &str| format!("{collection}/{{name}}{order}");
    Router::new()
        .route(path::NODES, get(node::list))
        .route(&one(path::NODES), get(node::show))
        .route(&order(path::NODES, path::UPDATE), post(node::update))
        .route(&order(path::NODES, path::REMOVE), post(node::remove))
        .route(
            &order(path::NODES, path::FORCE_REMOVE),
            post(node::force_remove),
        )
        .route(path::REFERENCES, get(show_references))
        .route(path::SERVICES, get(service::list).post(service::create))
        .route(&one(path::SERVICES), get(service::show))
        .route(&order(path::SERVICES, path::UPDATE), post(service::update))
        .route(&order(path::SERVICES, path::SCALE), post(service::scale))
        .route(
            &order(path::SERVICES, path::ROLLBACK),
            post(service::roll_back),
        )
        .route(
            &order(path::SERVICES, path::REMOVE),
            post(|manager, name| {
                remove::<control::Service>(manager, name, command::remove_service)
            }),
        )
        .route(&order(path::NETWORKS, path::REMOVE), post(network::remove))
        .route(&order(path::NETWORKS, path::UPDATE), post(network::update))
        .route(path::ATTACHMENTS, post(network::attach))
        .route(
            &order(path::ATTACHMENTS, path::REMOVE),
            post(network::detach),
        )
        .route(
            &order(path::SERVICES, path::LOGS),
            get(|agent, manager, name, query| {
                logs::show::<control::Service>(LogSource::Service, agent, manager, name, query)
            }),
        )
        .route(
            &order(path::TASKS, path::LOGS),
            get(|agent, manager, name, query| {
                logs::show::<control::Task>(LogSource::Task, agent, manager, name, query)
            }),
        )
        .route(path::TASKS, get(task::list))
        .route(&one(path::TASKS), get(task::show))
        .merge(data::router())
        .merge(cluster::router())
}

/// The manager on this node.
pub(super) fn manager(agent: &Handle) -> Result<Manager, Refusal> {
    let manager = agent.manager.borrow().clone();
    let refusal = || {
        let membership = agent.membership.as_ref();
        if let Some(failure) = membership.and_then(Membership::failure) {
            return failure.into();
        }
        match membership.map(Membership::status) {
            Some(None) => Refusal::NoCluster,
            Some(Some(facts)) if facts.is_locked => MembershipError::Locked.into(),
            _ => Refusal::NoManager,
        }
    };
    manager.ok_or_else(refusal)
}

/// The manager on this node; without one the request is refused.
pub(crate) struct OnManager(Manager);

impl FromRequestParts<Handle> for OnManager {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, agent: &Handle) -> Result<Self, Refusal> {
        let manager = manager(agent)?;
        let is_content = parts.headers.contains_key(path::STALE);
        Ok(Self(if is_content {
            manager.allow_stale()
        } else {
            manager
        }))
    }
}

type Answer<T> = Result<Json<T>, Refusal>;

pub(super) fn read<T: DeserializeOwned>(body: &Bytes) -> Result<T, Refusal> {
    serde_json::from_slice(body).map_err(|error| Refusal::Unusable(error.to_string()))
}

fn reference(id: Id) -> Json<Reference> {
    Json(Reference { id: id.to_string() })
}

/// Removes what `name` means.
async fn remove<T: Stored>(
    OnManager(manager): OnManager,
    Path(name): Path<String>,
    command: fn(&mut Draft, Id) -> Result<(), CommandError>,
) -> Answer<Reference> {
    let removing = manager.command(|draft| {
        let id = draft.find::<T>(&name)?.id();
        command(draft, id)?;
        Ok(id)
    });
    Ok(reference(removing.await?))
}
