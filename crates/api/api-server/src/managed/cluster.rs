//! The node's place in a cluster, and the cluster as a whole.

use std::time::Duration;

use api::Accepted;
use api::cluster::{
    Authority, Backup, Change, Cluster, ClusterSpec, Contents, Entered, Founding, JoinTokens,
    Joining, NodePlace, OldNode, Reference, Restoring, Rotation, Succession, UnlockKey,
};
use control::ca::{JoinSecret, JoinToken, Signing};
use control::command;
use model::spec::{self, Role};
use model::subnet::NetworkError;
use model::{Id, Port};
use raft::Manager;

use super::address::departure::{Leaving, own_losses};
use super::spec::Same as _;
use super::{reference, state_file, timestamp};
use crate::Handle;
use crate::ThisNode;
use crate::public_addresses;
use crate::refusal::Refusal;
use cluster_node::{self as cluster, Membership, MembershipError, RequestedAddresses};
use model::chain;
use workloads::host::now;

/// How long a node's manager and its gossip may take to begin after it has entered a cluster.
const LONGEST_START: Duration = Duration::from_secs(10);

pub(crate) async fn show(agent: &Handle) -> Result<api::cluster::Membership, Refusal> {
    let membership = membership(agent)?;
    let Some(facts) = membership.status() else {
        let problem = membership.problem();
        let state = if problem.is_some() {
            "error"
        } else {
            "inactive"
        };
        return Ok(api::cluster::Membership {
            state: state.to_owned(),
            error: problem.unwrap_or_default(),
            ..api::cluster::Membership::default()
        });
    };
    let manager = agent.manager.borrow().clone();
    let state = match (facts.is_locked, facts.is_active) {
        _ if facts.is_removed || membership.failure().is_some() => "error",
        (true, _) => "locked",
        (false, true) => "active",
        (false, false) => "pending",
    };
    let mut managers = facts.managers;
    if let Some(manager) = &manager {
        // After `cluster init --force-new-cluster`, the node remembers the lost managers until its session has begun. The
        // join command names the first address.
        let records = manager.state();
        managers.sort_by_key(|address| {
            let nodes = records.all::<control::Node>();
            let mut present = nodes.filter_map(|node| node.manager.as_ref());
            !present.any(|member| member.address == *address)
        });
    }
    Ok(api::cluster::Membership {
        node_id: facts.node.to_string(),
        cluster_id: facts.cluster.to_string(),
        state: state.to_owned(),
        role: facts.role.same(),
        error: facts.problem,
        refused_messages: rpc::refused_messages(),
        managers,
        cluster: manager.and_then(|it| cluster(&it)),
    })
}

pub(crate) async fn found(agent: &Handle, wanted: &Founding) -> Result<Entered, Refusal> {
    let defaults = spec::ClusterSpec {
        requires_certificate_roles: true,
        ..spec::ClusterSpec::initial(wanted.spec.encrypted)
    };
    let founding = cluster::InitRequest {
        address: place(&wanted.place)?,
        spec: changed(defaults, wanted.spec.clone())?,
        availability: wanted.availability.same(),
        force_new_cluster: wanted.force_new_cluster,
    };
    let node = membership(agent)?.init(founding).await?;
    entered(agent, node).await;
    Ok(public_addresses::created(agent, node))
}

pub(crate) async fn join(agent: &Handle, wanted: &Joining) -> Result<Entered, Refusal> {
    if wanted.token.is_empty() {
        return Err(Refusal::Unusable("join token is necessary".to_owned()));
    }
    let token = wanted.token.parse::<JoinToken>();
    let token = token.map_err(|error| Refusal::Unusable(error.to_string()))?;
    let managers: Result<_, _> = wanted.managers.iter().map(|it| it.parse()).collect();
    let joining = cluster::JoinRequest {
        managers: managers
            .map_err(|error| Refusal::Unusable(format!("invalid manager address: {error}")))?,
        token,
        address: place(&wanted.place)?,
        availability: wanted.availability.same(),
    };
    let joined = membership(agent)?.join(joining).await?;
    entered(agent, joined.node).await;
    Ok(public_addresses::joined(agent, joined))
}

pub(crate) async fn back_up(agent: &ThisNode) -> Result<Backup, Refusal> {
    let manager = agent.manager()?;
    let backup = manager.back_up().await?;
    let written = tokio::task::spawn_blocking(move || {
        let file = state_file::write(&backup)?;
        match backup
            .state()
            .cluster()
            .and_then(|cluster| cluster.trust.unlock.as_ref())
        {
            Some(key) => state_file::lock(file, key),
            None => Ok(file),
        }
    })
    .await;
    let written = written.map_err(|error| Refusal::Failed(error.to_string()))?;
    let data = written.map_err(|error| Refusal::Failed(error.to_string()))?;
    let data = Contents(data);
    Ok(Backup { data })
}

pub(crate) async fn restore(agent: &Handle, wanted: &Restoring) -> Result<Accepted, Refusal> {
    restore_with(agent, wanted, None).await
}

/// With a `source`, the cluster's volumes come from that repository.
pub(super) async fn restore_with(
    agent: &Handle,
    wanted: &Restoring,
    source: Option<control::backups::RestoreSource>,
) -> Result<Accepted, Refusal> {
    let before = state_file::open(&wanted.data.0, wanted.unlock_key.as_deref());
    let mut before = before.map_err(|error| Refusal::Unusable(error.to_string()))?;
    before.raise_to_floor(&cluster_node::Machine);
    let (used_addresses, mut warnings) = super::address::restore::in_use(&before.state).await;
    let (returned, more) = match before.state.takeover() {
        Some(record) => migrate::returned(&record.journal)
            .await
            .map_err(|error| Refusal::Unusable(error.to_string()))?,
        None => (None, Vec::new()),
    };
    warnings.extend(more);
    let tokens = Vec::from_iter(
        before
            .state
            .all::<control::ApiToken>()
            .map(|token| token.name.as_str()),
    )
    .join(", ");
    if !tokens.is_empty() {
        warnings.push(format!("no API token is restored: a token may have been revoked after the backup; create the tokens that are still needed again with `netctl token create` ({tokens})"));
    }
    let restoring = cluster::RestoreRequest {
        source,
        address: place(&wanted.place)?,
        before,
        used_addresses,
        returned,
    };
    let node = membership(agent)?.restore(restoring).await?;
    let id = entered(agent, node).await.id;
    warnings.extend(public_addresses::created(agent, node).warnings);
    Ok(Accepted { id, warnings })
}

pub(crate) async fn unlock(agent: &Handle, wanted: &UnlockKey) -> Result<Reference, Refusal> {
    let key = wanted.key.parse();
    let key = key.map_err(|_| MembershipError::WrongKey)?;
    let node = membership(agent)?.unlock(key).await?;
    Ok(entered(agent, node).await)
}

/// Answers once the parts of netd that the next command may ask know that the node is in a cluster, and a manager
/// has its vote.
async fn entered(agent: &Handle, node: Id) -> Reference {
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

pub(crate) async fn show_unlock_key(agent: &ThisNode) -> Result<UnlockKey, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let trust = &state.cluster().ok_or(Refusal::NoCluster)?.trust;
    let key = trust.unlock.as_ref().map(ToString::to_string);
    let key = key.unwrap_or_default();
    Ok(UnlockKey { key })
}

pub(crate) async fn rotate_unlock_key(agent: &ThisNode) -> Result<UnlockKey, Refusal> {
    let manager = agent.manager()?;
    manager.command(command::rotate_unlock_key).await?;
    show_unlock_key(agent).await
}

pub(crate) async fn leave(agent: &Handle) -> Result<Reference, Refusal> {
    let refuse = |mut losses: Vec<String>| {
        losses.pop().map_or(Ok(()), |it| {
            Err(Refusal::Busy(format!("{it}; to leave anyway, use --force")))
        })
    };
    refuse(own_losses(agent))?;
    membership(agent)?.check_leave().await?;
    let (_leaving, stuck) = Leaving::begin(agent).await;
    refuse(stuck)?;
    Ok(reference(membership(agent)?.leave(false).await?))
}

pub(crate) async fn force_leave(agent: &Handle) -> Result<Accepted, Refusal> {
    let losses = own_losses(agent);
    let (_leaving, stuck) = Leaving::begin(agent).await;
    let id = membership(agent)?.leave(true).await?.to_string();
    let warnings = [losses, stuck].concat();
    Ok(Accepted { id, warnings })
}

pub(crate) async fn update(
    agent: &ThisNode,
    change: &Change<ClusterSpec>,
) -> Result<Reference, Refusal> {
    let manager = agent.manager()?;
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
    let wanted = changed(cluster.spec.clone(), change.spec.clone())?;
    if !cluster.spec.encrypted && state.would_encrypt(&wanted) {
        let tested = cluster_node::test_tunnel_ports(&agent.others, &state).await;
        tested.map_err(|reason| {
            Refusal::Unusable(format!("the cluster stays unencrypted, because {reason}"))
        })?;
    }
    let updating =
        manager.command(|draft| command::update_cluster(draft, change.version, wanted.clone()));
    updating.await?;
    Ok(reference(cluster.id))
}

pub(crate) async fn await_tunnel_probe(agent: &Handle) -> Result<bool, Refusal> {
    Ok(membership(agent)?.await_tunnel_probe().await?)
}

pub(crate) async fn show_authority(agent: &ThisNode) -> Result<Authority, Refusal> {
    let manager = agent.manager()?;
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
    Ok(Authority {
        certificate: rpc::pem(&trust.authority.certificate),
        subject: Contents(subject),
        public_key: Contents(public_key),
        rotation,
    })
}

pub(crate) async fn replace_authority(
    agent: &ThisNode,
    wanted: &Succession,
) -> Result<Authority, Refusal> {
    let manager = agent.manager()?;
    let unusable = |error: &dyn ToString| Refusal::Unusable(error.to_string());
    let state = manager.latest().await?;
    let present = &state.cluster().ok_or(Refusal::NoCluster)?.trust.authority;
    let Signing::Key(key) = &present.signing else {
        let text = "the current CA is external, and cannot cross-sign a new CA";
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
    show_authority(agent).await
}

pub(crate) async fn rotate(
    agent: &ThisNode,
    role: api::cluster::Role,
) -> Result<JoinTokens, Refusal> {
    let manager = agent.manager()?;
    let rotating = manager.command(|draft| command::rotate_secret(draft, role.same()));
    rotating.await?;
    join_tokens(agent).await
}

pub(crate) async fn join_tokens(agent: &ThisNode) -> Result<JoinTokens, Refusal> {
    let state = agent.manager()?.latest().await?;
    let trust = &state.cluster().ok_or(Refusal::NoCluster)?.trust;
    let digest = rpc::digest(&trust.authority.certificate);
    let token = |secret: &JoinSecret| {
        let secret = secret.clone();
        JoinToken { digest, secret }.to_string()
    };
    Ok(JoinTokens {
        worker: token(&trust.secrets.worker),
        manager: token(&trust.secrets.manager),
    })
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
            auto_encryption: None,
            routed: spec.routed.then_some(true),
            rebalance: spec.rebalance.then_some(true),
            requires_certificate_roles: spec.requires_certificate_roles.then_some(true),
            heartbeat_ms: (spec.heartbeat != spec::ClusterSpec::default().heartbeat)
                .then(|| u64::try_from(spec.heartbeat.as_millis()).unwrap_or(u64::MAX)),
            discovery: Some(spec.discovery.clone()).filter(|it| !it.is_empty()),
            docker: Some(spec.docker.clone()).filter(|it| !it.is_empty()),
        },
        nodes: nodes.count() as u64,
        managers: state
            .all::<control::Node>()
            .filter(|it| it.manager.is_some())
            .count() as u64,
        format: state.format().number(),
        auto_encryption: spec.auto_encryption,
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
        auto_encryption,
        routed,
        rebalance,
        requires_certificate_roles,
        heartbeat_ms,
        discovery,
        docker,
    } = wanted;
    if let Some(url) = discovery.as_deref().filter(|it| !it.is_empty()) {
        let store = url.parse::<swim::Store>();
        store.map_err(|error| Refusal::Unusable(error.to_string()))?;
    }
    spec.discovery = discovery.unwrap_or(spec.discovery);
    spec.docker = docker.unwrap_or(spec.docker);
    spec.heartbeat = heartbeat_ms.map_or(spec.heartbeat, Duration::from_millis);
    spec.set_encryption(encrypted, auto_encryption);
    spec.routed = routed.unwrap_or(spec.routed);
    spec.rebalance = rebalance.unwrap_or(spec.rebalance);
    spec.requires_certificate_roles =
        requires_certificate_roles.unwrap_or(spec.requires_certificate_roles);
    spec.autolock = autolock.unwrap_or(spec.autolock);
    spec.labels = labels.unwrap_or(spec.labels);
    spec.task_history = task_history.unwrap_or(spec.task_history);
    let validity = certificate_validity.map(Duration::from_secs);
    spec.certificate_validity = validity.unwrap_or(spec.certificate_validity);
    spec.pools = address_pools.unwrap_or(spec.pools);
    spec.subnet_length = subnet_length.unwrap_or(spec.subnet_length);
    if let Some(number) = data_path_port {
        let number = i64::from(number);
        let port = Port::try_from(number).map_err(|_| NetworkError::BadDataPathPort { number });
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
