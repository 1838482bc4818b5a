//! The updates that the role `operate` may make. Clients send a whole specification, so the difference decides.

use api::cluster::{Change, Mode, NodeSpec, References, ServiceSpec};
use api::{Accepted, ClientError, NodeApi, Reason, StackReport, StackStep};
use axum::http::StatusCode;

use super::refusal;

/// Scales a service, or restarts its tasks. The new specification is built from the stored one, not from the client's.
pub(super) async fn service(
    api: &dyn NodeApi,
    name: &str,
    change: &Change<ServiceSpec>,
) -> Result<Accepted, ClientError> {
    let current = api.service(name).await?;
    let mut spec = current.spec;
    spec.mode = match (spec.mode, change.spec.mode) {
        (Mode::ReplicatedJob { concurrent, .. }, Mode::ReplicatedJob { total, .. }) => {
            Mode::ReplicatedJob { concurrent, total }
        }
        (_, mode) => mode,
    };
    spec.task.force = change.spec.task.force;
    let names = [&spec.task, &change.spec.task]
        .into_iter()
        .flat_map(api::cluster::TaskSpec::references);
    // The service's name keeps the list from being empty, which would ask for all.
    let names = Vec::from_iter(names.cloned().chain([current.name]));
    let references = api.list_references(&names).await?;
    let is_permitted = normalised(&spec, &references) == normalised(&change.spec, &references);
    let version = change.version;
    check(
        is_permitted,
        (current.version, version),
        "scale a service or restart its tasks",
    )?;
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
    let permitted = NodeSpec {
        availability: change.spec.availability,
        ..current.spec
    };
    let versions = (current.version, change.version);
    check(
        change.spec == permitted,
        versions,
        "change the availability of a node",
    )?;
    api.update_node(&current.id, strict, change).await
}

/// Takes the last step of a rollback, which states nothing.
pub(super) async fn stack(
    api: &dyn NodeApi,
    name: &str,
    step: &StackStep,
) -> Result<StackReport, ClientError> {
    let last = StackStep {
        finish: step.finish || step.hold.is_none(),
        wait: step.wait,
        hold: step.hold.clone(),
        ..StackStep::default()
    };
    if *step != last {
        let message = "a deploy needs the role admin: the role operate may only roll a stack back; use a token or certificate with the role admin";
        return Err(refusal(StatusCode::FORBIDDEN, message.to_owned()));
    }
    api.apply_stack(name, &last).await
}

/// Judges an update that was compared with the version `compared`, and that states the version `stated`.
///
/// Managers accept the update only if the spec is unchanged since `stated`. So the comparison holds for the spec that the
/// update replaces, unless `stated` is the later version.
fn check(
    is_permitted: bool,
    (compared, stated): (u64, u64),
    permitted: &str,
) -> Result<(), ClientError> {
    if is_permitted && stated <= compared {
        return Ok(());
    }
    if stated == compared {
        let message =
            format!("this update needs the role admin: the role operate may only {permitted}");
        return Err(refusal(StatusCode::FORBIDDEN, message));
    }
    Err(ClientError::Refused {
        status: StatusCode::INTERNAL_SERVER_ERROR.as_u16(),
        reason: Reason::OutOfSequence,
        message: "update out of sequence".to_owned(),
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_permitted_update_of_no_later_version_reaches_the_managers() {
        let status = |is_permitted, stated| {
            check(is_permitted, (7, stated), "scale")
                .err()
                .and_then(|error| error.status())
        };
        assert_eq!(
            [6, 7, 8].map(|stated| status(true, stated)),
            [None, None, Some(500)]
        );
        // With an earlier version, the difference may be another client's update.
        assert_eq!(
            [6, 7, 8].map(|stated| status(false, stated)),
            [Some(500), Some(403), Some(500)]
        );
    }
}
