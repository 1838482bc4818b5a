//! Notes for a spec whose tasks would not get the files that the service has now.

use std::collections::BTreeSet;
use std::path::PathBuf;

use model::spec::{Constraint, Mode, Mount, Operator, ServiceSpec, Source, UpdateOrder};

use super::writers::{MANY_WRITERS, data_paths, has_tasks, is_cache, rivals};
use crate::command::finding::{Code, Finding};
use crate::constraint::meets;
use crate::object::{Node, Service, Slot, Volume};
use crate::state::State;
use crate::template;
use crate::volumes::claim::{self, Claim, ScopeLabel, data_mounts, is_shared_device, mounts};
use crate::volumes::ties::has_one_writer;
use crate::volumes::unnamed::{self, Gathered, passes_on};

/// Notes for a service that gets this spec. It is meant to share volumes with the services that come `together` with it.
pub(in crate::command) fn volume_notes(
    state: &State,
    spec: &ServiceSpec,
    together: &[ServiceSpec],
) -> Vec<Finding> {
    let before = state
        .named::<Service>(spec.name.as_str())
        .map(AsRef::as_ref);
    let has_places = |it: &Service| !places(it).is_empty() || !it.unnamed_volumes.is_empty();
    if mounts(&spec.task).next().is_none() && !before.is_some_and(has_places) {
        return Vec::new();
    }
    let service = state.service_with(spec);
    let mut changed = Vec::new();
    if let Some(before) = before {
        changed.extend(of_places(state, before, &service));
        changed.extend(of_slots(state, before, &service));
        changed.extend(of_order(state, before, &service));
        changed.extend(of_unowned(state, before, &service));
    }
    changed.extend(of_owners(state, &service));
    changed.extend(of_templates(before, &service));
    changed.extend(of_devices(state, &service));
    let mut shared = of_scale(state, before, &service);
    shared.extend(of_writers(state, spec, together));
    shared.extend(of_readers(state, before, &service, together));
    [
        Code::SharedVolume.each(shared),
        Code::FilesChanged.each(changed),
    ]
    .concat()
}

/// Files that outlast the tasks which have them at a path.
#[derive(Debug, PartialEq, Eq)]
struct Place {
    target: PathBuf,
    source: String,
    /// The name of the volume in the first slot.
    volume: Option<String>,
    kind: PlaceKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PlaceKind {
    Written,
    ReadOnly,
    Cache,
    Unnamed,
}

fn places(service: &Service) -> Vec<Place> {
    let stated = |mount: &Mount| {
        let fill = |name: &str| {
            template::fill_for_slot(name, service, Slot::Number(1))
                .unwrap_or_else(|| name.to_owned())
        };
        let volume = mount.volume_name().map(fill);
        let source = match &mount.source {
            Source::Volume { .. } => {
                let subpath = mount.subpath.as_ref().map(|it| format!("/{it}"));
                format!("volume {}{}", volume.as_ref()?, subpath.unwrap_or_default())
            }
            Source::Bind { path, .. } => {
                data_paths(&service.spec).find(|it| it == path)?.to_owned()
            }
            Source::Memory { .. } => return None,
        };
        let kind = match mount.is_read_only {
            true => PlaceKind::ReadOnly,
            false if is_cache(mount) => PlaceKind::Cache,
            false => PlaceKind::Written,
        };
        Some(Place {
            target: PathBuf::from(&mount.target),
            source,
            volume,
            kind,
        })
    };
    let passed = unnamed::passed(service, &service.spec.task).map(|(path, name)| Place {
        target: path.into(),
        source: format!("volume {name}"),
        volume: Some(name),
        kind: PlaceKind::Unnamed,
    });
    mounts(&service.spec.task)
        .filter_map(stated)
        .chain(passed)
        .collect()
}

/// The files that new tasks lack, or find covered.
fn of_places(state: &State, before: &Service, service: &Service) -> Vec<String> {
    let (name, had, gets) = (&service.spec.name, places(before), places(service));
    let mut warnings = Vec::new();
    for old in had.iter().filter(|it| it.kind != PlaceKind::Cache) {
        let source = &old.source;
        let is_bound =
            |it: &Mount| matches!(&it.source, Source::Bind { path, .. } if path == source);
        match gets.iter().find(|it| it.source == *source) {
            Some(new) if new.kind == PlaceKind::Cache => warnings.push(format!(
                "{source} of {name} gets a copy on each node, and tasks no longer follow its files"
            )),
            None if !mounts(&service.spec.task).any(is_bound) => {
                let owner = old.volume.as_ref().and_then(|it| state.volume_owner(it));
                let node = owner
                    .map(|it| format!(" on {}", state.node_name(it)))
                    .unwrap_or_default();
                warnings.push(format!(
                    "new tasks of {name} start without {source}, whose files stay{node}"
                ));
            }
            Some(new)
                if !gets
                    .iter()
                    .any(|it| (&it.source, &it.target) == (source, &old.target)) =>
            {
                let [old, new] = [&old.target, &new.target].map(|it| it.display());
                warnings.push(format!(
                    "{name} finds the files of {source} at {new}, and no longer at {old}"
                ));
            }
            Some(_) | None => {}
        }
    }
    let written = || gets.iter().filter(|it| it.kind != PlaceKind::ReadOnly);
    for (inner, outer) in written().flat_map(|inner| written().map(move |outer| (inner, outer))) {
        if inner.target == outer.target || !inner.target.starts_with(&outer.target) {
            continue;
        }
        let (path, source) = (inner.target.display(), &outer.source);
        let is_new = had.iter().all(|it| it.target != inner.target);
        if is_new && had.contains(outer) {
            warnings.push(format!(
                "the new mount at {path} of {name} covers the files that {source} has there"
            ));
        } else if inner.kind == PlaceKind::Unnamed
            && outer.kind != PlaceKind::Unnamed
            && !had.contains(outer)
        {
            warnings.push(format!(
                "the files of {name} at {path} stay in {}, and are no part of {source} or of its backups, unless {source} already has files at this path",
                inner.source
            ));
        }
    }
    warnings
}

/// The nodes that constraints make tasks leave, although their files have no owner and stay.
fn of_unowned(state: &State, before: &Service, service: &Service) -> Option<String> {
    let (spec, constraints) = (&service.spec, &service.spec.task.placement.constraints);
    if before.spec.task.placement.constraints == *constraints {
        return None;
    }
    let mut volumes = data_mounts(&spec.task).filter(|it| {
        let is_unowned = if it.is_claimed(service) {
            !it.writes && state.volume_owner(it.name).is_none()
        } else {
            it.writes
        };
        is_unowned && !is_shared_device(it.options, it.labels)
    });
    let volume = volumes.next().map(|it| format!("volume {}", it.name));
    let source = volume.or_else(|| {
        data_paths(spec)
            .find(|path| data_paths(&before.spec).any(|it| it == *path))
            .map(str::to_owned)
    })?;
    let tasks = state.tasks_of(before.id).filter(|it| it.is_wanted());
    let nodes = tasks.filter_map(|it| state.get::<Node>(it.node?));
    let left = nodes.filter(|it| !meets(it, constraints));
    let left = BTreeSet::from_iter(left.map(|it| it.description.hostname.as_str()));
    let nodes = Some(Vec::from_iter(left).join(", ")).filter(|it| !it.is_empty())?;
    Some(format!(
        "tasks of {} leave {nodes}, and the files of {source} stay there",
        spec.name
    ))
}

/// A service that gets volumes by slot while its slots have gaps, which the next scale fills first.
fn of_slots(state: &State, before: &Service, service: &Service) -> Option<String> {
    let by_slot = |of: &Service| data_mounts(&of.spec.task).any(|it| it.is_by_slot(of));
    let last = Slot::Number(before.spec.mode.tasks_at_a_time(0));
    let mut tasks = state.tasks_of(before.id).filter(|it| it.is_wanted());
    let task = tasks.find(|it| matches!(it.slot, Slot::Number(_)) && it.slot > last)?;
    (by_slot(service) && !by_slot(before)).then(|| {
        format!(
            "{} has a task in slot {}, and its slots have gaps: after a later scale to 0 and back, no task would get the volume of this slot; scale the service to 0 and back before it writes data",
            service.spec.name, task.slot
        )
    })
}

/// A single task whose successor may get another volume, since the name is that of the node or the task.
fn of_templates(before: Option<&Service>, service: &Service) -> Option<String> {
    let spec = &service.spec;
    let names_node = |it: &Constraint| {
        it.operator == Operator::Equal && ["node.hostname", "node.id"].contains(&it.key.as_str())
    };
    if spec.mode != (Mode::Replicated { replicas: 1 })
        || before.is_some_and(|it| it.spec.task == spec.task && it.spec.mode == spec.mode)
        || spec.task.placement.constraints.iter().any(names_node)
    {
        return None;
    }
    let mount = data_mounts(&spec.task)
        .find(|it| it.writes && it.name_in(service, Slot::Number(1)).is_none())?;
    Some(format!(
        "volume {} has no owner, and the next task of {} may start on an empty volume: the name changes with the node or the task; give the volume a fixed name, or label it netd.scope=node",
        mount.name, spec.name
    ))
}

/// A directory or disk of some node that has no owner yet. It outlasts its volume, and so may have data on any of them.
fn of_devices(state: &State, service: &Service) -> Option<String> {
    let spec = &service.spec;
    let mount = data_mounts(&spec.task).find(|it| {
        it.writes
            && it.is_claimed(service)
            && !is_shared_device(it.options, it.labels)
            && it.options.contains_key("device")
            && !it.is_by_slot(service)
            && state.named::<Volume>(it.name).is_none()
    })?;
    let mut nodes = state
        .all::<Node>()
        .filter(|it| meets(it, &spec.task.placement.constraints));
    nodes.nth(1).map(|_| format!("volume {} is {} of the node that gets the first task of {}: any node may get the task; if a node already has the data, add the constraint node.hostname==NODE", mount.name, mount.options["device"], spec.name))
}

fn of_owners(state: &State, service: &Service) -> Vec<String> {
    let (name, constraints) = (&service.spec.name, &service.spec.task.placement.constraints);
    let excluded = |claim: Claim| {
        let owner = state.get::<Node>(state.volume_owner(&claim.name)?)?;
        (claim.writes && !meets(owner, constraints)).then(|| {
            let (volume, owner) = (&claim.name, &owner.description.hostname);
            format!("volume {volume} is on {owner}, which the constraints of {name} exclude, so the volume moves to another node; follow the move with `netctl volume ls`")
        })
    };
    claim::of_all_slots(service)
        .into_iter()
        .filter_map(excluded)
        .collect()
}

fn of_writers(state: &State, spec: &ServiceSpec, together: &[ServiceSpec]) -> Vec<String> {
    let (name, (label, many)) = (&spec.name, MANY_WRITERS);
    let is_other = |it: &Service| {
        it.spec.name != *name && together.iter().all(|spec| spec.name != it.spec.name)
    };
    let rivals = rivals(state, spec).filter(|rival| is_other(rival.service));
    let texts = rivals.map(|rival| {
        format!(
            "services {name} and {} both write volume {}: two writers can damage the data; remove one of the services, or label the volume {label}={many} if both are meant to write",
            rival.service.spec.name, rival.volume
        )
    });
    texts.collect()
}

/// The services with several tasks that use a volume which this one is new to own. [`of_scale`] warns of those that come later.
fn of_readers(
    state: &State,
    before: Option<&Service>,
    service: &Service,
    together: &[ServiceSpec],
) -> Vec<String> {
    let had = before.map(claim::first).unwrap_or_default();
    let mut warnings = Vec::new();
    for claim in claim::first(service)
        .iter()
        .filter(|it| it.writes && !it.is_device && !had.contains(it))
    {
        let others = state
            .volume_candidates([claim.name.as_str()])
            .into_iter()
            .map(|it| &it.spec)
            .chain(together);
        let readers = others.filter(|it| {
            it.name != service.spec.name
                && data_mounts(&it.task).any(|mount| {
                    mount.name == claim.name
                        && (matches!(
                            it.mode,
                            Mode::Replicated { replicas: 2.. }
                                | Mode::ReplicatedJob {
                                    concurrent: 2..,
                                    ..
                                }
                        ) || it.mode.is_global() && mount.writes)
                })
        });
        warnings.extend(
            BTreeSet::from_iter(readers.map(|it| &it.name))
                .into_iter()
                .map(|reader| {
                    format!(
                        "tasks of {reader} see the files of volume {} only on the node of {}",
                        claim.name, service.spec.name
                    )
                }),
        );
    }
    warnings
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
            "the data of volume {volume} is on {}, for one task: further tasks of {name} start on other copies without this data, or write the same files at once, which can lose data; unless each node may have its own copy, go back to one task, as with `netctl service scale {name}=1`",
            state.node_name(owner)
        )),
        None => was_claimed.contains(&volume).then(|| format!("several tasks of {name} get volume {volume}, which was for one task: tasks on different nodes get separate copies, and tasks on one node write the same files, which can lose data; unless this is meant, go back to one task, as with `netctl service scale {name}=1`")),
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

/// The files that pass from the present tasks to the next, and the order of the two.
fn of_order(state: &State, before: &Service, service: &Service) -> Vec<String> {
    let (spec, name) = (&service.spec, &service.spec.name);
    let paths = before.unnamed_volumes.join(", ");
    let gets_unnamed = unnamed::passed(service, &spec.task).next().is_some();
    let mut warnings = Vec::new();
    let rest = "other volumes of that path stay: see `netctl volume ls`";
    warnings.extend(match unnamed::gathered(state, before, spec) {
        Some(Gathered::Task(task)) => Some(format!("{name} goes on with the files that {name}.{} has in {paths}; {rest}", task.slot)),
        Some(Gathered::Earlier) => Some(format!("{name} restarts with the files that it had in {paths} as a single task; {rest}")),
        None => (!passes_on(&before.spec) && has_tasks(&before.spec) && gets_unnamed).then(|| {
            format!("the next task of {name} may start without the files that its tasks have written to {paths}, which stay on their nodes")
        }),
    });
    let are_replicas = |it: &ServiceSpec| {
        matches!(it.mode, Mode::Replicated { replicas: 2.. })
            && ScopeLabel::of(&it.labels).is_none()
    };
    if are_replicas(&before.spec)
        && are_replicas(spec)
        && before.spec.task != spec.task
        && !paths.is_empty()
    {
        warnings.push(format!(
            "new tasks of {name} start with empty volumes at {paths}: replicas do not keep unnamed volumes; to keep the files, mount a volume with {{{{.Task.Slot}}}} in its name, or if they hold no data, label the service netd.scope=node"
        ));
    }
    if spec.mode.is_job()
        && before.spec.task != spec.task
        && !paths.is_empty()
        && ScopeLabel::of(&spec.labels).is_none()
    {
        warnings.push(format!("each task of job {name} starts with empty volumes at {paths}: a job does not keep unnamed volumes; to keep the files, mount a named volume, or if the job stores nothing there, label the job netd.scope=node"));
    }
    if spec.update.order != UpdateOrder::StartFirst || before.spec.task == spec.task {
        return warnings;
    }
    let overlaps = spec.mode == Mode::Replicated { replicas: 1 } && !has_one_writer(service);
    if gets_unnamed || spec.mode == Mode::Global && has_one_writer(service) {
        warnings.push(format!(
            "{name} is updated stop-first, for its volumes at {paths}: two tasks must not write them at once; if the volumes hold no data, label the service netd.scope=node"
        ));
    } else if let Some(path) = data_paths(spec).next().filter(|_| overlaps) {
        warnings.push(format!("the old and the new task of {name} both write {path}, since its updates are start-first: two writers can damage the data; use --update-order stop-first"));
    }
    warnings
}
