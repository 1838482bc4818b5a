//! Warnings for a spec whose tasks would not get the files that the service has now.

use std::collections::BTreeSet;
use std::path::Path;

use model::spec::{Mode, Mount, ServiceSpec, Source, UpdateOrder};

use super::writers::{MANY_WRITERS, data_paths, has_tasks, is_cache, rivals};
use crate::object::{Node, Service, Slot};
use crate::scheduler::meets;
use crate::state::State;
use crate::volumes::claim::{self, data_mounts, mounts};
use crate::volumes::unnamed::{self, passes_on};

/// Warnings for a service that gets this spec. It is meant to share volumes with the services that come `together` with it.
#[must_use]
pub fn volume_warnings(state: &State, spec: &ServiceSpec, together: &[ServiceSpec]) -> Vec<String> {
    let before = state.named::<Service>(spec.name.as_str());
    if mounts(&spec.task).next().is_none() && before.is_none_or(|it| it.unnamed_volumes.is_empty())
    {
        return Vec::new();
    }
    let service = state.service_with(spec);
    let name = &spec.name;
    let mut warnings = of_scale(state, before.map(AsRef::as_ref), &service);
    warnings.extend(
        before
            .into_iter()
            .flat_map(|it| of_unnamed(state, it, &service)),
    );
    for (other, volume) in
        rivals(state, spec).filter(|(it, _)| together.iter().all(|spec| spec.name != it.spec.name))
    {
        let (other, (label, many)) = (&other.spec.name, MANY_WRITERS);
        warnings.push(format!(
            "services {name} and {other} both write {volume}: remove one of them, or label the volume {label}={many} if that is meant"
        ));
    }
    for old in before
        .iter()
        .flat_map(|it| mounts(&it.spec.task))
        .filter(|it| !it.is_read_only)
    {
        let new = mounts(&spec.task).find(|it| it.target == old.target);
        let is_inner = |it: &&Mount| {
            it.target != old.target
                && Path::new(&it.target).starts_with(&old.target)
                && !it.is_read_only
        };
        let is_added = |it: &&Mount| {
            before
                .is_some_and(|before| mounts(&before.spec.task).all(|old| old.target != it.target))
        };
        if let Some((inner, outer)) = mounts(&spec.task)
            .filter(is_inner)
            .find(is_added)
            .zip(new.and_then(place))
        {
            warnings.push(format!(
                "the new mount at {} of {name} covers the files that {outer} has there",
                inner.target
            ));
        }
        if let Some(volume) = new
            .filter(|it| is_cache(it) && !is_cache(old))
            .and_then(place)
        {
            warnings.push(format!(
                "{volume} of {name} gets a copy on each node, and tasks no longer follow its files"
            ));
        }
        if let Some((old, new)) = place(old)
            .zip(new.and_then(place))
            .filter(|(old, new)| old != new)
        {
            warnings.push(format!(
                "service {name} gets {new} in place of {old}, whose files stay where they are"
            ));
        }
    }
    let overlaps = spec.mode == Mode::Replicated { replicas: 1 }
        && spec.update.order == UpdateOrder::StartFirst
        && !claim::writes_any(&service)
        && before.is_some_and(|it| it.spec.task != spec.task);
    if let Some(path) = data_paths(spec).next().filter(|_| overlaps) {
        warnings.push(format!("the old and the new task of {name} both write {path}, since its updates are start-first"));
    }
    for claim in claim::of_all_slots(&service).iter().filter(|it| it.writes) {
        let owner = state
            .volume_owner(&claim.name)
            .and_then(|it| state.get::<Node>(it));
        if let Some(owner) = owner.filter(|it| !meets(it, &spec.task.placement.constraints)) {
            let (volume, owner) = (&claim.name, &owner.description.hostname);
            warnings.push(format!(
                "volume {volume} is on {owner}, which the constraints of {name} exclude, and so it moves: see `netctl volume ls`"
            ));
        }
    }
    warnings
}

fn place(mount: &Mount) -> Option<String> {
    match &mount.source {
        Source::Volume { name, .. } => {
            let subpath = mount
                .subpath
                .as_ref()
                .map(|it| format!("/{it}"))
                .unwrap_or_default();
            name.as_ref().map(|it| format!("volume {it}{subpath}"))
        }
        Source::Bind { path, .. } => Some(path.clone()),
        Source::Memory { .. } => None,
    }
}

/// The volumes that have one copy for a single task, and will have several; and the reverse.
fn of_scale(state: &State, before: Option<&Service>, service: &Service) -> Vec<String> {
    if before.is_some_and(|it| {
        it.spec.mode == service.spec.mode && mounts(&it.spec.task).eq(mounts(&service.spec.task))
    }) {
        return Vec::new();
    }
    let name = &service.spec.name;
    let names = |service: &Service| {
        claim::first(service)
            .into_iter()
            .map(|it| it.name)
            .collect::<BTreeSet<_>>()
    };
    let unclaimed = |service: &Service| {
        let all = data_mounts(&service.spec.task).filter(|it| !it.is_claimed(service));
        all.filter_map(|it| it.name_in(service, Slot::Number(1)))
            .collect::<BTreeSet<_>>()
    };
    let is_scaled = |it: &Service| it.spec.mode != service.spec.mode;
    let was_claimed = before
        .filter(|it| is_scaled(it))
        .map(names)
        .unwrap_or_default();
    let spread = unclaimed(service).into_iter().filter_map(|volume| match state.volume_owner(&volume) {
        Some(owner) => Some(format!(
            "the data of volume {volume} is on {}, for one task: further tasks of {name} start on other copies, or write beside it",
            state.node_name(owner)
        )),
        None => was_claimed.contains(&volume).then(|| format!("several tasks of {name} get volume {volume}, which was for one")),
    });
    let mut gathered = &before.map(unclaimed).unwrap_or_default() & &names(service);
    for device in claim::first(service).iter().filter(|it| it.is_device) {
        gathered.remove(&device.name);
    }
    let gathered = gathered.iter().map(|volume| match state.volume_owner(volume) {
        Some(owner) => format!("{name} goes on with the copy of volume {volume} on {}; other copies stay", state.node_name(owner)),
        None => format!("{name} goes on with the copy of volume {volume} on the node of its last task; other copies stay"),
    });
    spread.chain(gathered).collect()
}

/// The unnamed volumes that new tasks will not have.
fn of_unnamed(state: &State, before: &Service, service: &Service) -> Vec<String> {
    let (name, paths) = (&service.spec.name, before.unnamed_volumes.join(", "));
    let passed = |it: &Service| BTreeSet::from_iter(unnamed::claimed(it, &it.spec.task));
    let (had, gets) = (passed(before), passed(service));
    let left = had.difference(&gets).map(|volume| {
        let place = state
            .volume_owner(volume)
            .map(|it| format!(" on {}", state.node_name(it)));
        format!(
            "new tasks of {name} start without volume {volume}, whose files stay{}",
            place.unwrap_or_default()
        )
    });
    let mut warnings: Vec<_> = left.collect();
    if let Some(task) = unnamed::survivor(state, before, &service.spec) {
        warnings.push(format!(
            "{name} goes on with the files that {name}.{} has in {paths}; other volumes of that path stay: see `netctl volume ls`",
            task.slot
        ));
    } else if !passes_on(&before.spec) && has_tasks(&before.spec) && !gets.is_empty() {
        warnings.push(format!(
            "the next task of {name} may start without the files that its tasks have written to {paths}, which stay on their nodes"
        ));
    }
    if !gets.is_empty()
        && service.spec.update.order == UpdateOrder::StartFirst
        && before.spec.task != service.spec.task
    {
        warnings.push(format!(
            "{name} is updated stop-first, for its volumes at {paths}: label it netd.scope=node if they hold no data"
        ));
    }
    warnings
}
