//! Warnings and obstacles that the volumes of a service bring, before its tasks start.

use std::collections::BTreeSet;
use std::path::Path;

use model::Id;
use model::spec::{MAX_REPLICAS, Mode, Mount, ServiceSpec, Source, UpdateOrder};

use super::VolumeRefusal;
use crate::command::CommandError;
use crate::object::{Node, Service, Slot, Volume};
use crate::scheduler::{Room, meets, written_paths};
use crate::state::State;
use crate::volumes::claim::{self, ScopeLabel, data_mounts, mounts};
use crate::volumes::unnamed::{self, passes_on};

/// The label of a volume that several services are meant to write, with its value.
const MANY_WRITERS: (&str, &str) = ("netd.writers", "many");

/// Warnings for a service that gets this spec. It is meant to share volumes with the services that come `together` with it.
#[must_use]
pub fn volume_warnings(state: &State, spec: &ServiceSpec, together: &[ServiceSpec]) -> Vec<String> {
    let before = state.named::<Service>(spec.name.as_str());
    if mounts(&spec.task).next().is_none() && before.is_none_or(|it| it.unnamed_volumes.is_empty())
    {
        return Vec::new();
    }
    let service = with_spec(before.map(AsRef::as_ref), spec);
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
        let owner = owner(state, &claim.name).and_then(|it| state.get::<Node>(it));
        if let Some(owner) = owner.filter(|it| !meets(it, &spec.task.placement.constraints)) {
            let (volume, owner) = (&claim.name, &owner.description.hostname);
            warnings.push(format!(
                "volume {volume} is on {owner}, which the constraints of {name} exclude, and so it moves: see `netctl volume ls`"
            ));
        }
    }
    warnings
}

/// A service as it would be with another spec.
fn with_spec(before: Option<&Service>, spec: &ServiceSpec) -> Service {
    let new = Service::new(Id::new(0), spec.clone());
    before.map_or(new.clone(), |it| Service {
        spec: new.spec,
        ..it.clone()
    })
}

fn owner(state: &State, volume: &str) -> Option<Id> {
    state.named::<Volume>(volume)?.owner
}

fn is_cache(mount: &Mount) -> bool {
    matches!(&mount.source, Source::Volume { labels, .. } if ScopeLabel::of(labels) == Some(ScopeLabel::Node))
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
    let spread = unclaimed(service).into_iter().filter_map(|volume| match owner(state, &volume) {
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
    let gathered = gathered.iter().map(|volume| match owner(state, volume) {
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
        let place = owner(state, volume).map(|it| format!(" on {}", state.node_name(it)));
        format!(
            "new tasks of {name} start without volume {volume}, whose files stay{}",
            place.unwrap_or_default()
        )
    });
    let mut warnings: Vec<_> = left.collect();
    if !passes_on(&before.spec) && has_tasks(&before.spec) && !gets.is_empty() {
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

/// The volumes that a service writes, and does not state to share.
fn written(service: &Service) -> BTreeSet<String> {
    let is_stated = |labels: &model::spec::Labels| {
        labels
            .get(MANY_WRITERS.0)
            .is_some_and(|it| it == MANY_WRITERS.1)
    };
    let all = data_mounts(&service.spec.task).filter(|it| it.writes && !is_stated(it.labels));
    let names = all.flat_map(|it| {
        let slots = if it.is_by_slot(service) {
            service.spec.mode.tasks_at_a_time(0).clamp(1, MAX_REPLICAS)
        } else {
            1
        };
        (1..=slots).filter_map(move |slot| it.name_in(service, Slot::Number(slot)))
    });
    names
        .chain(unnamed::claimed(service, &service.spec.task))
        .collect()
}

pub(in crate::command) fn has_tasks(spec: &ServiceSpec) -> bool {
    spec.mode.is_global() || spec.mode.tasks_at_a_time(0) > 0
}

/// Whether two services run the same command in some version of the same image, as after a rename.
pub(in crate::command) fn is_twin(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let program = |spec: &ServiceSpec| {
        let (process, mut container) = (&spec.task.process, spec.task.process.container.clone()?);
        let start = container.image.rfind('/').map_or(0, |it| it + 1);
        let name = container.image.split_off(start);
        Some((
            name.split([':', '@']).next()?.to_owned(),
            process.command.clone(),
            container.entrypoint,
        ))
    };
    program(one) == program(other)
}

/// The other services that write a volume which this spec is new to write, each with that volume.
pub(in crate::command) fn rivals<'a>(
    state: &'a State,
    spec: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a Service, String)> {
    let before = state
        .named::<Service>(spec.name.as_str())
        .map(AsRef::as_ref);
    let (had, gets) = (
        before.map(written).unwrap_or_default(),
        written(&with_spec(before, spec)),
    );
    // The label of a cache does not make another volume of an owned one.
    let caches = |spec: &ServiceSpec| {
        let all = mounts(&spec.task).filter(|it| is_cache(it) && !it.is_read_only);
        let names = all.filter_map(|it| match &it.source {
            Source::Volume { name, .. } => name.clone().filter(|it| owner(state, it).is_some()),
            Source::Bind { .. } | Source::Memory { .. } => None,
        });
        names.collect::<BTreeSet<_>>()
    };
    let gets = &gets | &(&caches(spec) - &before.map(|it| caches(&it.spec)).unwrap_or_default());
    let (new, is_resumed) = (
        &gets - &had,
        before.is_some_and(|it| !has_tasks(&it.spec)) && has_tasks(spec),
    );
    let others = state
        .all::<Service>()
        .take(if gets.is_empty() || new.is_empty() && !is_resumed {
            0
        } else {
            usize::MAX
        });
    others
        .filter(|it| it.spec.name != spec.name)
        .filter_map(move |other| {
            let doubtful = if is_resumed && has_tasks(&other.spec) && is_twin(spec, &other.spec) {
                &gets
            } else {
                &new
            };
            let volume = written(other).intersection(doubtful).next()?.clone();
            Some((&**other, format!("volume {volume}")))
        })
}

/// The directories of the nodes in which a service may keep data.
fn data_paths(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    const OF_SYSTEM: [&str; 9] = [
        "/dev",
        "/etc",
        "/lib",
        "/proc",
        "/run",
        "/sys",
        "/usr/share",
        "/var/log",
        "/var/run",
    ];
    written_paths(&spec.task).filter(|path| {
        *path != "/tmp" && !OF_SYSTEM.iter().any(|it| Path::new(path).starts_with(it))
    })
}

/// A directory of the nodes that a spec is new to write, and that another service writes.
pub(in crate::command) fn shared_data(
    state: &State,
    spec: &ServiceSpec,
    other: &Service,
) -> Option<String> {
    let before = state.named::<Service>(spec.name.as_str());
    let is_new =
        |path: &&str| before.is_none_or(|it| written_paths(&it.spec.task).all(|it| it != *path));
    let mut paths = data_paths(spec).filter(is_new);
    paths
        .find(|path| written_paths(&other.spec.task).any(|it| it == *path))
        .map(str::to_owned)
}

/// The reasons for which tasks by this spec would wait until a person acts.
#[must_use]
pub fn obstacles(state: &State, spec: &ServiceSpec) -> Vec<String> {
    if spec.mode.tasks_at_a_time(0) == 0 {
        return Vec::new();
    }
    let (name, constraints) = (&spec.name, &spec.task.placement.constraints);
    let mut all = Vec::new();
    if !state.all::<Node>().any(|it| meets(it, constraints)) {
        all.push(format!("no node meets the constraints of {name}: see `netctl node ls` and `netctl node update --label-add`"));
    }
    if all.is_empty()
        && !state
            .all::<Node>()
            .any(|it| meets(it, constraints) && Room::of(it).has(&spec.task.resources))
    {
        all.push(format!(
            "no node is large enough for the reservations of {name}"
        ));
    }
    let service = with_spec(
        state.named::<Service>(name.as_str()).map(AsRef::as_ref),
        spec,
    );
    for device in
        data_mounts(&spec.task).filter(|it| !it.options.is_empty() && it.is_claimed(&service))
    {
        let volume = device
            .name_in(&service, Slot::Number(1))
            .unwrap_or_default();
        let owner = owner(state, &volume).and_then(|it| state.get::<Node>(it));
        if let Some(owner) = owner.filter(|it| !meets(it, constraints)) {
            let owner = &owner.description.hostname;
            all.push(format!(
                "volume {volume} is on a device of {owner}, which the constraints of {name} exclude"
            ));
        }
    }
    for volume in claim::first(&service)
        .iter()
        .filter_map(|it| state.named::<Volume>(&it.name))
        .filter(|it| it.owner.is_some())
    {
        let others = volume.services.iter().filter(|it| *it != name.as_str());
        let others: Vec<_> = others
            .filter_map(|it| state.named::<Service>(it))
            .filter(|it| has_tasks(&it.spec))
            .collect();
        let fits_all = |node: &Node| {
            meets(node, constraints)
                && others
                    .iter()
                    .all(|it| meets(node, &it.spec.task.placement.constraints))
        };
        if all.is_empty() && !state.all::<Node>().any(|it| fits_all(it)) {
            all.push(format!(
                "no node meets the constraints of {name} and of the other services with volume {}",
                volume.name
            ));
        }
    }
    let claims = claim::first(&service).into_iter();
    let owned: Vec<_> = claims
        .filter_map(|it| Some((owner(state, &it.name)?, it.name)))
        .collect();
    if let Some((_, volume)) = owned
        .iter()
        .find(|(owner, _)| state.get::<Node>(*owner).is_none())
    {
        all.push(format!(
            "volume {volume} of {name} is on a removed node: see `netctl volume recover --help`"
        ));
    } else if owned.iter().any(|(owner, _)| *owner != owned[0].0) {
        let places: Vec<_> = owned
            .iter()
            .map(|(owner, volume)| format!("{volume} on {}", state.node_name(*owner)))
            .collect();
        all.push(format!(
            "the volumes of {name} are on different nodes ({}): see `netctl volume move`",
            places.join(", ")
        ));
    }
    all
}

/// Refuses an update after which a service with an owned volume would wait until a person acts.
///
/// # Errors
/// With the reasons.
pub fn check_obstacles(state: &State, spec: &ServiceSpec) -> Result<(), CommandError> {
    let before = state.named::<Service>(spec.name.as_str());
    let Some(before) = before.filter(|it| {
        claim::first(it)
            .iter()
            .any(|it| owner(state, &it.name).is_some())
    }) else {
        return Ok(());
    };
    let (known, mut new) = (obstacles(state, &before.spec), obstacles(state, spec));
    new.retain(|it| !known.contains(it) && has_tasks(&before.spec));
    if new.is_empty() {
        Ok(())
    } else {
        Err(VolumeRefusal::Obstacles(new).into())
    }
}
