//! Finds the tasks that a pass cannot attach, before and after it changes the kernel.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::desired::Desired;
use crate::kernel::netns::Netns;
use crate::names::{LinkName, Names};
use crate::problem::{Problem, ProblemCode};
use crate::rejection::{Object, Rejections};

/// The task namespaces that cannot be used.
///
/// # Errors
/// When the host fails to open one: that is no reason to detach its task.
pub(super) fn unusable_namespaces(
    namespaces: &BTreeSet<&Path>,
) -> Result<BTreeMap<PathBuf, Problem>, Problem> {
    let mut unusable = BTreeMap::new();
    for &namespace in namespaces {
        unusable.extend(namespace_problem(namespace)?.map(|it| (namespace.to_owned(), it)));
    }
    Ok(unusable)
}

fn namespace_problem(namespace: &Path) -> Result<Option<Problem>, Problem> {
    match Netns::open(namespace).and_then(|it| it.is_here()) {
        Ok(false) => Ok(None),
        // The task's default route would replace the node's.
        Ok(true) => Ok(Some(Problem::new(
            ProblemCode::Namespace,
            format!("{} is the node's own namespace", namespace.display()),
            "a namespace of the task's own",
        ))),
        Err(error) if error.is_missing() => Ok(Some(Problem {
            needed: "a network namespace bound to this path".to_owned(),
            ..Problem::from_error(ProblemCode::Namespace, &error)
        })),
        Err(error) => Err(Problem::from_error(ProblemCode::Namespace, &error)),
    }
}

/// The endpoints and tasks whose veth pairs have `failed`.
pub(super) fn failed_pairs(
    desired: &Desired,
    names: &Names,
    failed: &BTreeMap<LinkName, Problem>,
) -> Rejections {
    let endpoints = desired.attachments.keys();
    let endpoints = endpoints.map(|it| (names.attachment(it), Object::Endpoint(it.clone())));
    let tasks = desired.gateways.keys();
    let tasks = tasks.map(|it| (names.gateway(it), Object::Task(it.clone())));
    endpoints
        .chain(tasks)
        .filter_map(|(link, object)| Some((object, failed.get(&link)?.clone())))
        .collect()
}

/// Endpoints without their own interface or their task's gateway interface.
pub(super) fn unattached(desired: &Desired, rejected: &Rejections) -> BTreeSet<String> {
    let lacking = desired.attachments.iter().filter(|(name, attachment)| {
        rejected.contains_key(&Object::Endpoint((*name).clone()))
            || rejected.contains_key(&Object::Task(attachment.namespace.clone()))
    });
    lacking.map(|(name, _)| name.clone()).collect()
}
