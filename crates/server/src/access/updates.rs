//! The updates that the role `operate` may make. Clients send a whole specification, so the difference decides.

use api::cluster::{Change, Mode, NodeSpec, References, ServiceSpec};
use api::{Accepted, ClientError, NodeApi, Reason};
use axum::http::StatusCode;

use super::refusal;

/// Scales a service, or restarts its tasks. The new specification is built from the stored one, not from the client's.
pub(super) async fn service(
    api: &dyn NodeApi,
    name: &str,
    change: &Change<ServiceSpec>,
) -> Result<Accepted, ClientError> {
    let current = api.service(name).await?;
    check_version(current.version, change.version)?;
    let mut spec = current.spec;
    spec.mode = match (spec.mode, change.spec.mode) {
        (Mode::ReplicatedJob { concurrent, .. }, Mode::ReplicatedJob { total, .. }) => {
            Mode::ReplicatedJob { concurrent, total }
        }
        (_, mode) => mode,
    };
    spec.task.force = change.spec.task.force;
    let references = api.references().await?;
    if normalised(&spec, &references) != normalised(&change.spec, &references) {
        return Err(forbidden("scale a service or restart its tasks"));
    }
    let version = current.version;
    api.update_service(&current.id, &Change { version, spec })
        .await
}

/// Drains, pauses or activates a node.
pub(super) async fn node(
    api: &dyn NodeApi,
    name: &str,
    strict: bool,
    change: &Change<NodeSpec>,
) -> Result<Accepted, ClientError> {
    let current = api.node(name).await?;
    check_version(current.version, change.version)?;
    let permitted = NodeSpec {
        availability: change.spec.availability,
        ..current.spec
    };
    if change.spec != permitted {
        return Err(forbidden("change the availability of a node"));
    }
    api.update_node(&current.id, strict, change).await
}

/// The comparison holds only for the version that the update replaces.
fn check_version(current: u64, stated: u64) -> Result<(), ClientError> {
    (current == stated)
        .then_some(())
        .ok_or_else(|| ClientError::Refused {
            status: StatusCode::INTERNAL_SERVER_ERROR.as_u16(),
            reason: Reason::OutOfSequence,
            message: "update out of sequence".to_owned(),
        })
}

fn forbidden(permitted: &str) -> ClientError {
    let message =
        format!("this update needs the role admin: the role operate may only {permitted}");
    refusal(StatusCode::FORBIDDEN, message)
}

/// Removes differences without meaning: Docker's clients refer to objects by ID, and sort lists.
fn normalised(spec: &ServiceSpec, references: &References) -> ServiceSpec {
    let mut spec = spec.clone();
    spec.docker = None;
    let task = &mut spec.task;
    for used in &mut task.networks {
        if let Some(network) = references.networks.get(&used.network) {
            used.network.clone_from(&network.id);
        }
    }
    for (uses, ids) in [
        (&mut task.secrets, &references.secrets),
        (&mut task.configs, &references.configs),
    ] {
        for used in uses.iter_mut() {
            if let Some(id) = ids.get(&used.source) {
                used.source.clone_from(id);
            }
        }
        uses.sort_by(|one, other| one.target.cmp(&other.target));
    }
    if let Some(container) = &mut task.container {
        let mounts = &mut container.mounts;
        mounts.sort_by(|one, other| one.target.cmp(&other.target));
    }
    spec
}
