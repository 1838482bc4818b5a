//! State of this node's membership, and the requests that each state allows.

use std::sync::Arc;

use control::ca::UnlockKey;
use model::Id;
use rpc::BadCredentials;
use tracing::{error, warn};

use super::encryption::Tunnel;
use super::member::{self, Ending, Member};
use super::state_dir::StateDir;
use super::{InitRequest, MembershipError, MembershipStatus, NodeContext, init, leaving};
use agent::DesiredState;
use model::chain;

/// State of a node's membership. `docs/internals/control-plane.md` has the diagram of its changes.
#[derive(Debug)]
pub(super) enum MembershipState {
    NoCluster,
    /// The manager's key is encrypted with the unlock key, which netd does not have. Tasks continue to run.
    Locked,
    /// The membership on disk cannot be used, for this reason. Its files stay as they are.
    Failed(String),
    /// The node is a worker or a manager, or about to be: the certificate has the role.
    Member(Member),
}

impl MembershipState {
    /// Resumes the membership that is on disk.
    pub(super) fn resume(context: &Arc<NodeContext>, dir: &StateDir) -> Self {
        let resumed = match dir.load(None) {
            Ok(None) => {
                context.tunnel.send_replace(Some(Tunnel::default()));
                context.desired_state.send_replace(DesiredState::alone());
                return Self::NoCluster;
            }
            Ok(Some(node)) => Member::start(context, dir, node, None),
            Err(error) if matches!(error.credentials(), Some(BadCredentials::Locked)) => {
                warn!("this manager is locked: unlock it with `netctl cluster unlock`");
                stand_by(context, dir, &MembershipError::Locked);
                return Self::Locked;
            }
            Err(error) => Err(error.into()),
        };
        resumed.map_or_else(
            |error| {
                let reason = chain(&*error);
                error!(reason, "the membership of this node cannot be resumed");
                stand_by(context, dir, &MembershipError::Failed(reason.clone()));
                context.failure.send_replace(Some(reason.clone()));
                Self::Failed(reason)
            },
            Self::Member,
        )
    }

    /// Makes sure that the node can enter a cluster.
    pub(super) fn check_no_cluster(&self) -> Result<(), MembershipError> {
        match self {
            Self::NoCluster => Ok(()),
            Self::Locked => Err(MembershipError::Locked),
            Self::Failed(reason) => Err(MembershipError::Failed(reason.clone())),
            Self::Member(_) => Err(MembershipError::InCluster),
        }
    }

    /// Begins a new membership.
    pub(super) fn enter(
        &mut self,
        context: &NodeContext,
        entered: Result<Member, MembershipError>,
    ) -> Result<Id, MembershipError> {
        let member = entered?;
        if let Err(error) = context.containers.volume_store().note_new_cluster() {
            warn!(%error, "a prune may take the volumes of the former cluster's services");
        }
        let node = member.node();
        *self = Self::Member(member);
        Ok(node)
    }

    pub(super) async fn init(
        &mut self,
        context: &Arc<NodeContext>,
        dir: &StateDir,
        request: InitRequest,
    ) -> Result<Id, MembershipError> {
        match std::mem::replace(self, Self::NoCluster) {
            Self::Member(member) if request.force_new_cluster => {
                let node = member.node();
                let (member, done) = init::force_new_cluster(context, dir, member).await;
                // Without a member, the files on disk still belong to the cluster.
                *self = member.map_or_else(|| Self::resume(context, dir), Self::Member);
                done.map(|()| node)
            }
            before @ (Self::NoCluster | Self::Locked | Self::Failed(_) | Self::Member(_)) => {
                *self = before;
                self.check_no_cluster()?;
                self.enter(context, init::init(context, dir, request).await)
            }
        }
    }

    pub(super) async fn leave(
        &mut self,
        context: &NodeContext,
        dir: &StateDir,
        is_forced: bool,
    ) -> Result<Id, MembershipError> {
        match std::mem::replace(self, Self::NoCluster) {
            Self::NoCluster => Err(MembershipError::NoCluster),
            before @ (Self::Locked | Self::Failed(_)) => {
                let left = match before.check_no_cluster() {
                    Err(refusal) if !is_forced => Err(refusal),
                    _ => leaving::abandon(context, dir).await,
                };
                if left.is_err() {
                    *self = before;
                } else {
                    context.failure.send_replace(None);
                }
                left
            }
            Self::Member(member) => {
                let refusal = leaving::refusal(context).filter(|_| !is_forced);
                if let Some(refusal) = refusal {
                    *self = Self::Member(member);
                    return Err(refusal);
                }
                let node = member.node();
                member.end(Ending::Leave).await;
                Ok(node)
            }
        }
    }

    pub(super) fn unlock(
        &mut self,
        context: &Arc<NodeContext>,
        dir: &StateDir,
        key: UnlockKey,
    ) -> Result<Id, MembershipError> {
        if !matches!(self, Self::Locked) {
            return Err(MembershipError::NotLocked);
        }
        let node = dir.load(Some(key)).map_err(|error| {
            if matches!(error.credentials(), Some(BadCredentials::WrongKey)) {
                MembershipError::WrongKey
            } else {
                MembershipError::Host(error.into())
            }
        })?;
        let node = node.ok_or(MembershipError::NoCluster)?;
        let member = Member::start(context, dir, node, None);
        let member = member.map_err(MembershipError::Host)?;
        let node = member.node();
        *self = Self::Member(member);
        Ok(node)
    }
}

/// Keeps the gossip of a node whose membership is locked or has failed, if its record can be read.
fn stand_by(context: &NodeContext, dir: &StateDir, problem: &MembershipError) {
    let Ok((record, identity)) = dir.load_record() else {
        return;
    };
    let settings = record.gossip.as_ref();
    let cluster = identity.cluster;
    let gossip = settings.and_then(|it| member::gossip(context, dir, (cluster, &record), it));
    let encryption = record.encryption.clone();
    let encryption = member::resume_encryption(context, cluster.to_string(), encryption);
    context.desired_state.send_replace(DesiredState {
        gossip: gossip.map(Arc::new),
        encryption,
        ..DesiredState::default()
    });
    context.status.send_replace(Some(MembershipStatus {
        node: identity.node,
        cluster,
        role: identity.role,
        managers: record.managers,
        is_active: false,
        is_locked: matches!(problem, MembershipError::Locked),
        is_removed: false,
        problem: problem.to_string(),
        certificate_expiry: None,
        requires_certificate_roles: record.requires_certificate_roles,
    }));
}
