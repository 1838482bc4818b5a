//! Creation of a cluster: a node becomes its first manager, from nothing, from a backup, or as the last one of its
//! cluster.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use control::backups::{self, RestoreSource};
use control::ca::{CaKey, Signer, Signing, Trust, UnlockKey};
use control::command::{
    add_node, create_cluster, forget_returned, register_manager, remove_address, remove_all_tokens,
    remove_other_managers, reset_other_nodes, suspend_alerts,
};
use control::{Cluster, Description, Draft, Manager, Node, Reachability};
use model::Id;
use model::spec::{Availability, ClusterSpec, NodeSpec, Returned, Role};
use raft::{Committed, NotDone};
use rpc::{Credentials, Identity, Key, RootCa};

use super::address::{Addresses, RequestedAddresses};
use super::encryption::TunnelPort;
use super::manager_runtime::{self, ManagerRuntime, random_member_id};
use super::member::{Ending, Member};
use super::state_dir::{LocalNode, NodeRecord, StateDir};
use super::{MembershipError, NodeContext, ports};
use workloads::host::{now, random};

/// Request to create a cluster.
#[derive(Clone, Debug, Default)]
pub struct InitRequest {
    pub address: RequestedAddresses,
    pub spec: ClusterSpec,
    /// Whether the first node takes tasks.
    pub availability: Availability,
    /// Whether a manager that has lost the quorum for good continues its cluster alone.
    pub force_new_cluster: bool,
}

/// Request to create a cluster from a backup.
#[derive(Clone, Debug)]
pub struct RestoreRequest {
    pub address: RequestedAddresses,
    /// State in the backup.
    pub before: Committed,
    /// The repository with its volumes, if they are to be restored.
    pub source: Option<RestoreSource>,
    /// The floating addresses that the old cluster may still have.
    pub used_addresses: Vec<IpAddr>,
    /// The stacks of a takeover that the swarm runs again.
    pub returned: Option<Returned>,
}

pub(super) async fn init(
    context: &Arc<NodeContext>,
    dir: &StateDir,
    request: InitRequest,
) -> Result<Member, MembershipError> {
    let spec = &request.spec;
    spec.check()
        .map_err(|error| MembershipError::Refused(error.into()))?;
    let addresses = Addresses::choose(context, request.address, None).await?;
    ports::check(context, addresses.advertise.ip(), Some(spec.data_path_port)).await?;
    check_tunnel(context, spec, addresses).await?;
    let created = create(context, dir, &request, addresses).await;
    if created.is_err() {
        // Files that cannot be removed now make the next attempt fail only if they cannot be removed then either.
        let _ = dir.remove();
    }
    created
}

/// Makes sure that the first node can encrypt, if its cluster has to.
async fn check_tunnel(
    context: &NodeContext,
    spec: &ClusterSpec,
    addresses: Addresses,
) -> Result<(), MembershipError> {
    if spec.encrypts_with(addresses.advertise.ip()) {
        TunnelPort::open(context).await?;
    }
    Ok(())
}

async fn create(
    context: &Arc<NodeContext>,
    dir: &StateDir,
    request: &InitRequest,
    addresses: Addresses,
) -> Result<Member, MembershipError> {
    let host = |error: anyhow::Error| MembershipError::Host(error);
    dir.remove().map_err(|error| host(error.into()))?;
    dir.create_keys().map_err(host)?;
    let ca = RootCa::new(now());
    let identity = new_identity();
    let validity = request.spec.certificate_validity;
    let (node, id) = first_node(&ca, identity, (addresses, validity)).map_err(host)?;
    let runtime = ManagerRuntime::open(context, dir, &node, id)
        .await
        .map_err(host)?;
    context.observe_host().await;
    // The first networks avoid the host's addresses and routes, which are in the description.
    let description = context.describe(addresses.advertise.ip());
    let written = write_first_entries(description, &runtime, request, (identity, &ca)).await;
    let saved = written.and_then(|()| dir.save(&node).map_err(|error| host(error.into())));
    if let Err(error) = saved {
        runtime.close().await;
        return Err(error);
    }
    Member::start(context, dir, node, Some(runtime)).map_err(host)
}

/// A new manager of a new cluster.
fn new_identity() -> Identity {
    Identity {
        node: Id::new(random()),
        role: Role::Manager,
        cluster: Id::new(random()),
    }
}

/// The first node of a cluster, and its manager's identifier in the log.
fn first_node(
    ca: &RootCa,
    identity: Identity,
    (addresses, validity): (Addresses, Duration),
) -> anyhow::Result<(LocalNode, u64)> {
    let key = Key::generate();
    let certificate = ca.issue(&key.request(), identity, now(), validity)?;
    let root = ca.certificate().to_vec();
    let credentials = Credentials::new(root, vec![certificate], key)?;
    let id = random_member_id();
    let record = NodeRecord::new(addresses, Some(id), vec![addresses.advertise.to_string()]);
    Ok((LocalNode::new(record, credentials)?, id))
}

/// Creates a cluster from a backup. The nodes of the old cluster are down until they join the new one.
pub(super) async fn restore(
    context: &Arc<NodeContext>,
    dir: &StateDir,
    request: RestoreRequest,
) -> Result<Member, MembershipError> {
    let addresses = Addresses::choose(context, request.address, None).await?;
    let cluster = request.before.state.cluster();
    let data_path = cluster.map(|it| it.spec.data_path_port);
    ports::check(context, addresses.advertise.ip(), data_path).await?;
    ports::check_manager(addresses.listen).await?;
    if let Some(cluster) = cluster {
        check_tunnel(context, &cluster.spec, addresses).await?;
    }
    let host = |error: anyhow::Error| MembershipError::Host(error);
    dir.remove().map_err(|error| host(error.into()))?;
    let node = restore_log(dir, addresses, request).await;
    let restored = node.and_then(|it| {
        dir.save(&it)?;
        Member::start(context, dir, it, None)
    });
    if restored.is_err() {
        // As in `init`.
        let _ = dir.remove();
    }
    restored.map_err(host)
}

async fn restore_log(
    dir: &StateDir,
    addresses: Addresses,
    request: RestoreRequest,
) -> anyhow::Result<LocalNode> {
    let before = request.before;
    let old = before.state.cluster().context("it has no cluster")?.clone();
    // With a new CA and identifier, running nodes of the old cluster do not connect to this one.
    let ca = RootCa::new(now());
    let identity = new_identity();
    let validity = old.spec.certificate_validity;
    let mut trust = Trust::new(signer(&ca, None), [random(), random()]);
    trust.unlock.clone_from(&old.trust.unlock);
    let cluster = Cluster::new(identity.cluster, old.spec.clone(), trust);
    let (node, id) = first_node(&ca, identity, (addresses, validity))?;
    dir.create_keys()?;
    let settings = manager_runtime::settings(dir, &node, id);
    let address = addresses.advertise.to_string();
    let member = raft::Member {
        id,
        address: address.clone(),
    };
    let restored = tokio::task::spawn_blocking(move || {
        raft::restore(&settings, &member, before, |state| {
            let mut draft = Draft::new(state, now(), random());
            draft.remove::<Cluster>(old.id);
            draft.put(cluster);
            add_node(&mut draft, identity.node, Role::Manager).ok()?;
            remove_other_managers(&mut draft, identity.node).ok()?;
            reset_other_nodes(&mut draft, identity.node);
            remove_all_tokens(&mut draft);
            suspend_alerts(&mut draft);
            backups::inherit(&mut draft, &old, request.source.as_ref());
            for address in request.used_addresses {
                remove_address(&mut draft, address).ok()?;
            }
            if let Some(returned) = request.returned {
                forget_returned(&mut draft, returned);
            }
            register_manager(&mut draft, identity.node, (id, address)).ok()?;
            draft.finish()
        })
    });
    restored.await??;
    Ok(node)
}

/// Removes all other managers from the cluster. After an error the cluster is as before.
pub(super) async fn force_new_cluster(
    context: &Arc<NodeContext>,
    dir: &StateDir,
    member: Member,
) -> (Option<Member>, Result<(), MembershipError>) {
    let id = member.node();
    let lock = member.end(Ending::Close).await;
    context.manager.send_replace(None);
    let recovered = recover(dir, id, lock.clone()).await;
    let node = dir.load(lock).ok().flatten();
    let member = node.and_then(|it| Member::start(context, dir, it, None).ok());
    (member, recovered)
}

async fn recover(dir: &StateDir, node: Id, lock: Option<UnlockKey>) -> Result<(), MembershipError> {
    let host = |error: anyhow::Error| MembershipError::Host(error);
    let local = dir.load(lock).map_err(|error| host(error.into()))?;
    let local = local.ok_or(MembershipError::NoCluster)?;
    let before = local.record.raft.ok_or(MembershipError::NoManager)?;
    let settings = manager_runtime::settings(dir, &local, before);
    let mut record = local.record;
    // A new identifier: late messages of the lost managers are not for it.
    let (id, address) = (random_member_id(), record.advertise.to_string());
    let member = raft::Member {
        id,
        address: address.clone(),
    };
    let recovery = tokio::task::spawn_blocking(move || {
        raft::force_new_cluster(&settings, &member, |state| {
            let mut draft = Draft::new(state, now(), random());
            // This fails if the node was removed: then the other managers must stay.
            remove_other_managers(&mut draft, node).ok()?;
            register_manager(&mut draft, node, (id, address)).ok()?;
            draft.finish()
        })
    });
    let recovered = recovery.await.map_err(|error| host(error.into()))?;
    recovered.map_err(|error| host(error.into()))?;
    record.raft = Some(id);
    dir.save_record(&record).map_err(|error| host(error.into()))
}

async fn write_first_entries(
    description: Description,
    runtime: &ManagerRuntime,
    request: &InitRequest,
    (identity, ca): (Identity, &RootCa),
) -> Result<(), MembershipError> {
    let member = runtime.member().clone();
    let host = |error: raft::Unavailable| MembershipError::Host(error.into());
    runtime.init().await.map_err(host)?;
    let mut trust = Trust::new(signer(ca, None), [random(), random()]);
    let unlock = UnlockKey::new([random(), random()]);
    trust.unlock = request.spec.autolock.then_some(unlock);
    let cluster = Cluster::new(identity.cluster, request.spec.clone(), trust);
    let spec = NodeSpec {
        role: Role::Manager,
        availability: request.availability,
        ..NodeSpec::default()
    };
    let creating = runtime.manager().command(|draft| {
        let first = Node {
            manager: Some(Manager {
                raft: member.id,
                address: member.address.clone(),
                reachability: Reachability::Reachable,
            }),
            description: description.clone(),
            ..Node::new(identity.node, spec.clone(), draft.time())
        };
        create_cluster(draft, cluster.clone(), first)
    });
    match creating.await {
        Ok(()) => Ok(()),
        Err(NotDone::Refused(error)) => Err(error.into()),
        Err(NotDone::Unavailable(error)) => Err(host(error)),
    }
}

/// The cluster's signer for a CA whose key the managers have.
pub fn signer(ca: &RootCa, cross_signed: Option<Vec<u8>>) -> Signer {
    Signer {
        certificate: ca.certificate().to_vec(),
        signing: Signing::Key(CaKey(ca.key().to_vec())),
        id: ca.id(),
        cross_signed,
    }
}

/// The cluster's signer for a CA whose key a signing server has.
pub fn external_signer(certificate: Vec<u8>, url: String, cross_signed: Vec<u8>) -> Signer {
    Signer {
        id: rpc::subject_key_id(&certificate),
        certificate,
        signing: Signing::Server(url),
        cross_signed: Some(cross_signed),
    }
}
