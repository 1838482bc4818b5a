//! The settings that a takeover has added to a service, and that its files lack.

use model::spec::{ADDED_MOUNTS_LABEL, ServiceSpec, Source};

use crate::object::{Service, StackHistory, stack_of};
use crate::replacement::restarts_process;
use crate::state::State;
use crate::volumes::claim::mounts;

/// Keeps the constraints of a takeover through deploys and removals, until a file names the node itself. Returns a note.
pub(super) fn keep_added_constraints(
    state: &State,
    present: Option<&Service>,
    spec: &mut ServiceSpec,
) -> Option<String> {
    let removed = || {
        let history = state
            .named::<StackHistory>(stack_of(&spec.labels)?)
            .filter(|_| !spec.is_step_of_move())?;
        let mut removed = history.removed_services.iter().map(|removed| &removed.spec);
        removed.find(|removed| removed.name == spec.name)
    };
    let now = present.map(|present| &present.spec).or_else(removed)?;
    let name = ServiceSpec::ADDED_CONSTRAINTS;
    let label = now
        .labels
        .get(name)
        .filter(|_| !spec.labels.contains_key(name) && !spec.is_pinned())?;
    let all = &mut spec.task.placement.constraints;
    let added = now.task.placement.constraints.iter().filter(|own| {
        !all.contains(own)
            && label
                .split(',')
                .any(|it| it.parse().ok().as_ref() == Some(*own))
    });
    let added = Vec::from_iter(added.cloned());
    let warning = added.first().map(|it| format!("service {} keeps {it} from its takeover, until `service update --constraint-rm`, or a file that names its node", spec.name));
    all.extend(added);
    spec.labels.insert(name.to_owned(), label.clone());
    warning
}

/// Keeps the mounts of a takeover until tasks are replaced for another reason. Their volumes pass on without them.
pub fn keep_added_mounts(spec: &mut ServiceSpec, now: &ServiceSpec) {
    let label = now.labels.get(ADDED_MOUNTS_LABEL);
    let Some(label) = label.filter(|_| !spec.labels.contains_key(ADDED_MOUNTS_LABEL)) else {
        return;
    };
    let mut task = spec.task.clone();
    let (Some(container), Some(present)) =
        (&mut task.process.container, &now.task.process.container)
    else {
        return;
    };
    let added = mounts(&now.task).filter(|own| label.split(',').any(|it| it == own.target));
    let added = added.filter(|it| matches!(it.source, Source::Volume { name: None, .. }));
    container.mounts.extend(added.cloned());
    let all = container.mounts.clone();
    // Files state an image without the digest that the service keeps.
    let rest = present.image.strip_prefix(&container.image);
    if rest.is_some_and(|it| it.trim_start_matches(":latest").starts_with('@')) {
        container.image.clone_from(&present.image);
    }
    let is_same = !restarts_process(&now.task, &task);
    if let Some(container) = spec.task.process.container.as_mut().filter(|_| is_same) {
        container.mounts = all;
        spec.labels
            .insert(ADDED_MOUNTS_LABEL.to_owned(), label.clone());
    }
}
