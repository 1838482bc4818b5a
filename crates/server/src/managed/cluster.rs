//! The node's place in a cluster, and the cluster as a whole.

use std::time::Duration;

use api::cluster::{
    Authority, Backup, Change, Cluster, ClusterSpec, Contents, Founding, JoinTokens, Joining,
    NodePlace, OldNode, Reference, Restoring, Rotation, Succession, UnlockKey,
};
use api::path;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use control::ca::{JoinSecret, JoinToken, Signing};
use control::command;
use model::spec::{self, Role};
use model::{Id, Port, ProblemKind};
use raft::Manager;

use super::spec::Same as _;
use super::{Answer, OnManager, backup, read, reference, timestamp};
use crate::Handle;
use crate::refusal::Refusal;
use membership::{self as cluster, Membership, MembershipError, RequestedAddresses};
use model::chain;
use node::host::now;

/// How long a node's manager and its gossip may take to begin after it has entered a cluster.
const LONGEST_START: Duration = Duration::from_secs(10);

pub(super) fn router() -> Router<Handle> {
    Router::new()
        .route(path::CLUSTER, get(show))
        .route(path::CLUSTER_INIT, post(found))
        .route(path::CLUSTER_JOIN, post(join))
        .route(path::CLUSTER_BACKUP, get(back_up))
        .route(
            path::CLUSTER_RESTORE,
            post(restore).layer(DefaultBodyLimit::disable()),
        )
        .route(path::CLUSTER_UNLOCK, post(unlock))
        .route(path::CLUSTER_UNLOCK_KEY, get(show_unlock_key))
        .route(path::ROTATE_UNLOCK_KEY, post(rotate_unlock_key))
        .route(path::CLUSTER_LEAVE, post(|agent| leave(agent, false)))
        .route(path::CLUSTER_FORCE_LEAVE, post(|agent| leave(agent, true)))
        .route(path::CLUSTER_UPDATE, post(update))
        .route(path::CLUSTER_CA, get(show_authority))
        .route(path::ROTATE_CA, post(replace_authority))
        .route(path::CLUSTER_TOKENS, get(show_tokens))
        .route(
            path::ROTATE_WORKER,
            post(|manager| rotate(manager, Role::Worker)),
        )
        .route(
            path::ROTATE_MANAGER,
            post(|manager| rotate(manager, Role::Manager)),
        )
}

async fn show(State(agent): State<Handle>) -> Answer<api::cluster::Membership> {
    let membership = membership(&agent)?;
    let Some(facts) = membership.status() else {
        let problem = membership.problem();
        let state = if problem.is_some() {
            "error"
        } else {
            "inactive"
        };
        return Ok(Json(api::cluster::Membership {
            state: state.to_owned(),
            error: problem.unwrap_or_default(),
            ..api::cluster::Membership::default()
        }));
    };
    let manager = agent.manager.borrow().clone();
    let state = match (facts.is_locked, facts.is_active) {
        _ if facts.is_removed || membership.failure().is_some() => "error",
        (true, _) => "locked",
        (false, true) => "active",
        (false, false) => "pending",
    };
    Ok(Json(api::cluster::Membership {
        node_id: facts.node.to_string(),
        cluster_id: facts.cluster.to_string(),
        state: state.to_owned(),
        role: facts.role.same(),
        error: facts.problem,
        refused_messages: rpc::refused_messages(),
        managers: facts.managers,
        cluster: manager.and_then(|it| cluster(&it)),
    }))
}

async fn found(State(agent): State<Handle>, body: Bytes) -> Answer<Reference> {
    let wanted: Founding = read(&body)?;
    let founding = cluster::InitRequest {
        address: place(&wanted.place)?,
        spec: changed(spec::ClusterSpec::default(), wanted.spec)?,
        availability: wanted.availability.same(),
        force_new_cluster: wanted.force_new_cluster,
    };
    let node = membership(&agent)?.init(founding).await?;
    Ok(entered(&agent, node).await)
}

async fn join(State(agent): State<Handle>, body: Bytes) -> Answer<Reference> {
    let wanted: Joining = read(&body)?;
    if wanted.token.is_empty() {
        return Err(Refusal::Unusable("join token is necessary".to_owned()));
    }
    let token = wanted.token.parse::<JoinToken>();
    let token = token.map_err(|error| Refusal::Unusable(error.to_string()))?;
    let joining = cluster::JoinRequest {
        managers: wanted.managers,
        token,
        address: place(&wanted.place)?,
        availability: wanted.availability.same(),
    };
    let node = membership(&agent)?.join(joining).await?;
    Ok(entered(&agent, node).await)
}

async fn back_up(OnManager(manager): OnManager) -> Answer<Backup> {
    let backup = manager.back_up().await?;
    let written = tokio::task::spawn_blocking(move || backup::write(&backup)).await;
    let written = written.map_err(|error| Refusal::Failed(error.to_string()))?;
    let data = written.map_err(|error| Refusal::Failed(error.to_string()))?;
    let data = Contents(data);
    Ok(Json(Backup { data }))
}

async fn restore(State(agent): State<Handle>, body: Bytes) -> Answer<Reference> {
    let wanted: Restoring = read(&body)?;
    let before = backup::read(&wanted.data.0);
    let restoring = cluster::RestoreRequest {
        address: place(&wanted.place)?,
        before: before.map_err(|error| Refusal::Unusable(error.to_string()))?,
    };
    let node = membership(&agent)?.restore(restoring).await?;
    Ok(entered(&agent, node).await)
}

async fn unlock(State(agent): State<Handle>, body: Bytes) -> Answer<Reference> {
    let wanted: UnlockKey = read(&body)?;
    let key = wanted.key.parse();
    let key = key.map_err(|_| MembershipError::WrongKey)?;
    let node = membership(&agent)?.unlock(key).await?;
    Ok(entered(&agent, node).await)
}

/// Answers once the parts of netd that the next command may ask know that the node is in a cluster, and a manager
/// has its vote.
async fn entered(agent: &Handle, node: Id) -> Json<Reference> {
    let (mut manager, mut members) = (agent.manager.clone(), agent.cluster.clone());
    let known = async {
        let _ = members.wait_for(Option::is_some).await;
        // The node's role is known before its gossip begins.
        let facts = membership(agent).ok().and_then(Membership::status);
        if facts.is_some_and(|it| it.role == Role::Manager) {
            let started = manager.wait_for(Option::is_some).await;
            if let Some(manager) = started.ok().and_then(|it| it.clone()) {
                manager.wait_for_vote().await;
            }
        }
    };
    // A failed start is a separate problem, which `status` and the log explain.
    let _ = tokio::time::timeout(LONGEST_START, known).await;
    reference(node)
}

async fn show_unlock_key(OnManager(manager): OnManager) -> Answer<UnlockKey> {
    let state = manager.latest().await?;
    let trust = &state.cluster().ok_or(Refusal::NoCluster)?.trust;
    let key = trust.unlock.as_ref().map(ToString::to_string);
    let key = key.unwrap_or_default();
    Ok(Json(UnlockKey { key }))
}

async fn rotate_unlock_key(OnManager(manager): OnManager) -> Answer<UnlockKey> {
    manager.command(command::rotate_unlock_key).await?;
    show_unlock_key(OnManager(manager)).await
}

async fn leave(State(agent): State<Handle>, force: bool) -> Answer<Reference> {
    Ok(reference(membership(&agent)?.leave(force).await?))
}

async fn update(OnManager(manager): OnManager, body: Bytes) -> Answer<Reference> {
    let change: Change<ClusterSpec> = read(&body)?;
    // The log refuses a change of an old version, which saves two round trips. A request that changes nothing never gets there.
    let is_change = |it: &control::Cluster| {
        let wanted = changed(it.spec.clone(), change.spec.clone());
        it.meta.version == change.version && wanted.is_ok_and(|wanted| wanted != it.spec)
    };
    let mut state = manager.state();
    if !state.cluster().is_some_and(|it| is_change(it)) {
        state = manager.latest().await?;
    }
    let cluster = state.cluster().ok_or(Refusal::NoCluster)?;
    let wanted = changed(cluster.spec.clone(), change.spec)?;
    let updating =
        manager.command(|draft| command::update_cluster(draft, change.version, wanted.clone()));
    updating.await?;
    Ok(reference(cluster.id))
}

async fn show_authority(OnManager(manager): OnManager) -> Answer<Authority> {
    let state = manager.latest().await?;
    let trust = &state.cluster().ok_or(Refusal::NoCluster)?.trust;
    let rotation = trust.next.as_ref().map(|next| {
        let nodes = || state.all::<control::Node>();
        let done = nodes().filter(|it| it.status.authority == next.id);
        Rotation {
            done: done.count() as u64,
            nodes: nodes().count() as u64,
        }
    });
    let (subject, public_key) = rpc::subject(&trust.authority.certificate);
    Ok(Json(Authority {
        certificate: rpc::pem(&trust.authority.certificate),
        subject: Contents(subject),
        public_key: Contents(public_key),
        rotation,
    }))
}

async fn replace_authority(OnManager(manager): OnManager, body: Bytes) -> Answer<Authority> {
    let wanted: Succession = if body.is_empty() {
        Succession::default()
    } else {
        read(&body)?
    };
    let unusable = |error: &dyn ToString| Refusal::Unusable(error.to_string());
    let state = manager.latest().await?;
    let present = &state.cluster().ok_or(Refusal::NoCluster)?.trust.authority;
    let Signing::Key(key) = &present.signing else {
        let text = "the present authority signs elsewhere, and cannot vouch for another";
        return Err(Refusal::Unusable(text.to_owned()));
    };
    let present = rpc::RootCa::restore(present.certificate.clone(), key.0.clone());
    let present = present.map_err(|error| unusable(&error))?;
    let signer = match wanted.server.as_str() {
        "" => {
            let next = rpc::RootCa::new(now());
            cluster::signer(&next, Some(present.cross_sign(&next, now())))
        }
        url => {
            let next = rpc::read_pem(&wanted.certificate).map_err(|error| unusable(&error))?;
            let bridge = present.cross_sign_certificate(&next, now());
            let bridge = bridge.map_err(|error| unusable(&error))?;
            cluster::external_signer(next, url.to_owned(), bridge)
        }
    };
    let replacing = manager.command(|draft| command::replace_ca(draft, signer.clone()));
    replacing.await?;
    show_authority(OnManager(manager)).await
}

async fn show_tokens(OnManager(manager): OnManager) -> Answer<JoinTokens> {
    tokens(&manager).await
}

async fn rotate(OnManager(manager): OnManager, role: Role) -> Answer<JoinTokens> {
    let rotating = manager.command(|draft| command::rotate_secret(draft, role));
    rotating.await?;
    tokens(&manager).await
}

async fn tokens(manager: &Manager) -> Answer<JoinTokens> {
    let state = manager.latest().await?;
    let trust = &state.cluster().ok_or(Refusal::NoCluster)?.trust;
    let digest = rpc::digest(&trust.authority.certificate);
    let token = |secret: &JoinSecret| {
        let secret = secret.clone();
        JoinToken { digest, secret }.to_string()
    };
    Ok(Json(JoinTokens {
        worker: token(&trust.secrets.worker),
        manager: token(&trust.secrets.manager),
    }))
}

fn membership(agent: &Handle) -> Result<&Membership, Refusal> {
    agent.membership.as_ref().ok_or(Refusal::Unmanaged)
}

/// The cluster from local state, with or without a quorum.
fn cluster(manager: &Manager) -> Option<Cluster> {
    let state = manager.state();
    let cluster = state.cluster()?;
    let nodes = state.all::<control::Node>();
    let spec = &cluster.spec;
    Some(Cluster {
        id: cluster.id.to_string(),
        version: cluster.meta.version,
        created: timestamp(cluster.meta.created),
        updated: timestamp(cluster.meta.updated),
        spec: ClusterSpec {
            labels: Some(spec.labels.clone()),
            task_history: Some(spec.task_history),
            certificate_validity: Some(spec.certificate_validity.as_secs()),
            address_pools: Some(spec.pools.clone()),
            subnet_length: Some(spec.subnet_length),
            data_path_port: Some(spec.data_path_port.get()),
            autolock: Some(spec.autolock),
            encrypted: Some(spec.encrypted),
            // Clients before 0.9 refuse the field.
            heartbeat_ms: (spec.heartbeat != spec::ClusterSpec::default().heartbeat)
                .then(|| u64::try_from(spec.heartbeat.as_millis()).unwrap_or(u64::MAX)),
        },
        nodes: nodes.count() as u64,
        managers: state
            .all::<control::Node>()
            .filter(|it| it.manager.is_some())
            .count() as u64,
        format: state.format().number(),
        held_back_by: control::held_back_by(&state)
            .map(|it| old_node(it))
            .collect(),
    })
}

fn old_node(node: &control::Node) -> OldNode {
    OldNode {
        id: node.id.to_string(),
        hostname: node.description.hostname.clone(),
        version: node.description.version.clone(),
    }
}

/// Applies the requested changes to a spec.
fn changed(mut spec: spec::ClusterSpec, wanted: ClusterSpec) -> Result<spec::ClusterSpec, Refusal> {
    let ClusterSpec {
        labels,
        task_history,
        certificate_validity,
        address_pools,
        subnet_length,
        data_path_port,
        autolock,
        encrypted,
        heartbeat_ms,
    } = wanted;
    spec.heartbeat = heartbeat_ms.map_or(spec.heartbeat, Duration::from_millis);
    spec.encrypted = encrypted.unwrap_or(spec.encrypted);
    spec.autolock = autolock.unwrap_or(spec.autolock);
    spec.labels = labels.unwrap_or(spec.labels);
    spec.task_history = task_history.unwrap_or(spec.task_history);
    let validity = certificate_validity.map(Duration::from_secs);
    spec.certificate_validity = validity.unwrap_or(spec.certificate_validity);
    spec.pools = address_pools.unwrap_or(spec.pools);
    spec.subnet_length = subnet_length.unwrap_or(spec.subnet_length);
    if let Some(number) = data_path_port {
        let number = i64::from(number);
        let port = Port::try_from(number).map_err(|_| ProblemKind::BadDataPathPort { number });
        spec.data_path_port = port.map_err(|error| Refusal::Unusable(error.to_string()))?;
    }
    Ok(spec)
}

fn place(wanted: &NodePlace) -> Result<RequestedAddresses, Refusal> {
    let (advertise, listen) = (&wanted.advertise_address, &wanted.listen_address);
    let advertise = advertise.as_deref().map(cluster::parse_address).transpose();
    let listen = listen.as_deref().map(cluster::parse_address).transpose();
    let refusal = |what, error| Refusal::Unusable(format!("invalid {what}: {}", chain(&error)));
    Ok(RequestedAddresses {
        advertise: advertise.map_err(|error| refusal("advertise address", error))?,
        listen: listen.map_err(|error| refusal("ListenAddr", error))?,
    })
}
