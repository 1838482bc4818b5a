//! The settings that files cannot state, and that pass from one release to the next: the restrictions of a port, which
//! follow it to another service, and the node of a directory.

use model::spec::{ADDED_MOUNTS_LABEL, Mode, PublishSpec, ServiceSpec, Source};

use super::records::{history_of, note_removal, removed_namesake};
use super::stack_members;
use crate::command::access::{Access, has_same_number, has_same_target};
use crate::draft::Draft;
use crate::object::{Service, StackHistory, stack_of};
use crate::replacement::restarts_process;
use crate::state::State;
use crate::volumes::claim::{mounts, written_paths};

/// Adds them to all services of a stack's files. Returns warnings.
pub fn inherit(state: &State, stack: &str, specs: &mut [ServiceSpec]) -> Vec<String> {
    let (mut released, mut warnings) = (Vec::new(), Vec::new());
    for now in stack_members::<Service>(state, stack) {
        let next = specs.iter().find(|it| it.name == now.spec.name);
        let ports = now
            .spec
            .endpoint
            .ports
            .iter()
            .filter(|it| is_restricted(it));
        released.extend(
            ports
                .filter(|port| !next.is_some_and(|it| publishes(it, port)))
                .cloned(),
        );
    }
    for spec in specs {
        if let Some(now) = state.named::<Service>(spec.name.as_str()) {
            keep_restrictions(spec, &now.spec.endpoint.ports);
            keep_tie(spec, &now.spec);
        }
        restrict_new_ports(state, spec, &released);
        warnings.extend(inherit_ports(state, spec));
    }
    warnings
}

/// Restricts the ports that a service takes over from removed ones of its stack, as in a rename by `docker stack deploy --prune`.
/// Returns a warning for each.
pub fn inherit_ports(state: &State, spec: &mut ServiceSpec) -> Vec<String> {
    let mut kept = None;
    if let Some(now) = state.named::<Service>(spec.name.as_str()) {
        pin_ports(spec, now);
        kept = keep_added_constraints(spec, &now.spec);
        keep_added_mounts(spec, &now.spec);
    } else if let Some(old) = moved_predecessor(state, spec).filter(|_| !spec.is_step_of_move()) {
        kept = keep_added_constraints(spec, old);
    }
    let stated = spec.endpoint.ports.clone();
    if let Some(history) = stack_of(&spec.labels).and_then(|it| state.named::<StackHistory>(it)) {
        // The note of a port that is in use again is outdated.
        let members = stack_members::<Service>(state, &history.name);
        let mut unused = history.removed_ports.clone();
        unused.retain(|port| !members.iter().any(|it| publishes(&it.spec, port)));
        restrict_new_ports(state, spec, &unused);
        if let Some(known) = history.removed_endpoints.get(spec.name.as_str()) {
            let (before, now) = (
                spec.endpoint.ports.clone(),
                state.named::<Service>(spec.name.as_str()),
            );
            keep_restrictions(spec, known);
            // Present ports and former numbers have had their turn, in which a label may have taken over.
            for (port, before) in spec.endpoint.ports.iter_mut().zip(before) {
                let mut present = now.iter().flat_map(|it| &it.spec.endpoint.ports);
                if known.iter().any(|it| has_same_number(it, port))
                    || present.any(|it| has_same_target(it, port) || has_same_number(it, port))
                {
                    *port = before;
                }
            }
        }
    }
    let changed = spec
        .endpoint
        .ports
        .iter()
        .filter(|it| !stated.contains(it))
        .map(|it| it.published.unwrap_or(it.target));
    changed.map(|it| format!("port {it} keeps the restrictions that it has had in its stack: see `netctl port ls`")).chain(kept).chain(foreign_restrictions(state, spec)).collect()
}

/// A port with the number of an automatic one replaces that if either is restricted. Else one of the two would be open.
fn pin_ports(spec: &mut ServiceSpec, now: &Service) {
    let key = |it: &PublishSpec| (it.target, it.protocol, it.mode);
    let has_limits = |it: &PublishSpec| it.rate.is_some() || !it.from.is_empty();
    let ports = &mut spec.endpoint.ports;
    for old in now
        .endpoint
        .ports
        .iter()
        .filter(|it| it.spec.published.is_none())
    {
        let is_named = |it: &&mut PublishSpec| {
            it.published == Some(old.port)
                && key(it) == key(&old.spec)
                && (has_limits(it) || has_limits(&old.spec))
        };
        if let Some(index) = ports.iter().position(|it| *it == old.spec)
            && let Some(port) = ports.iter_mut().find(is_named)
        {
            if port.from.is_empty() {
                port.from = old.spec.from.clone();
            }
            port.rate = port.rate.or(old.spec.rate);
            // The file of a stack states no number, and would give it another.
            port.published.take_if(|_| stack_of(&spec.labels).is_some());
            ports.remove(index);
        }
    }
}

/// Notes the restrictions of the ports that the `next` spec of a service lacks; all of one that is removed from its stack.
pub(in crate::command) fn note_ports(
    draft: &mut Draft,
    spec: &ServiceSpec,
    next: Option<&ServiceSpec>,
) {
    let Some(stack) = stack_of(&spec.labels) else {
        return;
    };
    note_endpoint(draft, stack, spec, next);
    if next.is_none() {
        note_removal(draft, stack, spec);
    }
    let mut spec = spec.clone();
    spec.endpoint
        .ports
        .retain(|port| next.is_none_or(|it| port.published.is_some() && !publishes(it, port)));
    if next.is_some() && spec.endpoint.ports.is_empty() {
        return;
    }
    let spec = &spec;
    if draft.named::<StackHistory>(stack).is_none() && !Access::of(draft, spec).is_restricted() {
        return;
    }
    let mut history = history_of(draft, stack);
    history.removed_ports.retain(|it| !publishes(spec, it));
    let restricted = spec
        .endpoint
        .ports
        .iter()
        .filter(|it| it.published.is_some() && (it.rate.is_some() || !it.from.is_empty()));
    history.removed_ports.extend(restricted.cloned());
    draft.put(history);
}

/// Notes the targets that a service no longer publishes, if any has had restrictions.
fn note_endpoint(draft: &mut Draft, stack: &str, spec: &ServiceSpec, next: Option<&ServiceSpec>) {
    let mut gone = spec.endpoint.ports.clone();
    gone.retain(|port| {
        next.iter()
            .flat_map(|it| &it.endpoint.ports)
            .all(|it| !has_same_target(it, port))
    });
    let (name, history) = (
        spec.name.to_string(),
        draft.named::<StackHistory>(stack).cloned(),
    );
    let known = history
        .as_ref()
        .and_then(|it| it.removed_endpoints.get(&name));
    if gone.is_empty() || known.is_none() && !gone.iter().any(is_restricted) {
        return;
    }
    let mut history = history_of(draft, stack);
    let mut ports = history.removed_endpoints.remove(&name).unwrap_or_default();
    ports.retain(|port| gone.iter().all(|it| !has_same_target(it, port)));
    ports.extend(gone);
    if ports.iter().any(is_restricted) {
        history.removed_endpoints.insert(name, ports);
    }
    draft.put(history);
}

/// A warning for each new open port whose number has had a list in a removed service, of any stack.
pub(super) fn foreign_restrictions(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let now = state
        .named::<Service>(spec.name.as_str())
        .map(|it| &it.spec);
    let before = now.or_else(|| Some(&removed_namesake(state, spec)?.spec));
    let open = spec.endpoint.ports.iter().filter(|port| {
        spec.clients(port).is_empty() && !before.is_some_and(|it| publishes(it, port))
    });
    let warning = |port: &PublishSpec| {
        let former = state.all::<StackHistory>().find(|it| {
            let (mut ports, mut services) = (it.removed_ports.iter(), it.removed_services.iter());
            ports.any(|it| has_same_number(it, port) && has_clients(it))
                || services.any(|it| it.spec.has_default_clients() && publishes(&it.spec, port))
        })?;
        Some(format!(
            "port {} is open to all, and has had a list of clients in stack {}",
            port.published?, former.name
        ))
    };
    open.filter_map(warning).collect()
}

fn restrict_new_ports(state: &State, spec: &mut ServiceSpec, known: &[PublishSpec]) {
    let now = state.named::<Service>(spec.name.as_str());
    let label = spec
        .endpoint
        .ports
        .first()
        .map(|it| {
            spec.clients(&PublishSpec {
                from: model::Sources::default(),
                ..it.clone()
            })
        })
        .unwrap_or_default();
    for port in &mut spec.endpoint.ports {
        let own = port.from.clone();
        if let Some(known) = known.iter().find(|it| has_same_number(it, port))
            && !now.is_some_and(|it| publishes(&it.spec, port))
        {
            restrict(port, known);
            // Docker's client drops the address of a port.
            if port.from.is_empty() && !spec.docker.is_empty() {
                port.from = known.from.clone();
            }
            // A label takes over only if it adds no client.
            if !label.is_empty() && port.from.covers(&label) {
                port.from = own;
            }
        }
    }
}

/// A port of one service stays the same one if it keeps its number or its target.
fn keep_restrictions(spec: &mut ServiceSpec, known: &[PublishSpec]) {
    let stated = spec.endpoint.ports.clone();
    let numbers = |it: &PublishSpec| (it.published, it.target, it.protocol);
    let is_given_up = |old| stated.iter().all(|it| numbers(it) != numbers(old));
    for port in &mut spec.endpoint.ports {
        let alike = known
            .iter()
            .filter(|it| has_same_target(it, port) || has_same_number(it, port));
        if let Some(known) = alike.max_by_key(|it| {
            (
                numbers(it) == numbers(port),
                is_given_up(*it),
                it.target == port.target,
                !it.from.is_empty(),
            )
        }) {
            restrict(port, known);
        }
    }
}

fn restrict(port: &mut PublishSpec, known: &PublishSpec) {
    port.rate = port.rate.or(known.rate);
    if port.from.is_empty() && has_clients(known) {
        port.from = known.from.clone();
    }
}

fn is_restricted(port: &PublishSpec) -> bool {
    port.rate.is_some() || has_clients(port)
}

/// A file can state 127.0.0.0/8 as the only clients, and so also take that back.
fn has_clients(port: &PublishSpec) -> bool {
    port.from
        .iter()
        .any(|it| !it.ip().is_loopback() || it.prefix() != 8)
}

fn publishes(spec: &ServiceSpec, port: &PublishSpec) -> bool {
    spec.endpoint
        .ports
        .iter()
        .any(|it| has_same_number(it, port))
}

/// The removed namesake of a new service, or one of its stack that a takeover has kept with a directory that both write.
fn moved_predecessor<'a>(state: &'a State, spec: &ServiceSpec) -> Option<&'a ServiceSpec> {
    if let Some(old) = removed_namesake(state, spec) {
        return Some(&old.spec);
    }
    let stack = stack_of(&spec.labels)
        .filter(|_| spec.mode != Mode::Global && written_paths(&spec.task).next().is_some())?;
    let removed = state
        .named::<StackHistory>(stack)
        .into_iter()
        .flat_map(|it| &it.removed_services)
        .map(|it| &it.spec);
    let present = state
        .all::<Service>()
        .map(|it| &it.spec)
        .filter(|it| stack_of(&it.labels) == Some(stack));
    present.chain(removed).find(|old| {
        old.labels.contains_key(ServiceSpec::ADDED_CONSTRAINTS)
            && written_paths(&old.task).any(|path| written_paths(&spec.task).any(|it| it == path))
    })
}

/// Keeps the constraints of a takeover through deploys, until a file names the node itself. Returns a warning.
fn keep_added_constraints(spec: &mut ServiceSpec, now: &ServiceSpec) -> Option<String> {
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
fn keep_added_mounts(spec: &mut ServiceSpec, now: &ServiceSpec) {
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

/// Keeps a service on the node of its directories when the files name those by their absolute paths, as `stack config` does.
fn keep_tie(spec: &mut ServiceSpec, now: &ServiceSpec) {
    let creates = |spec: &ServiceSpec, directory: &str| {
        let mut written = mounts(&spec.task).filter(|it| it.creates_source && !it.is_read_only);
        written.any(|it| matches!(&it.source, Source::Bind { path, .. } if path == directory))
    };
    if let Some((tie, label)) = now.tie().zip(now.labels.get(ServiceSpec::DATA_DIRS))
        && !spec.is_pinned()
        && written_paths(&now.task)
            .any(|it| !it.starts_with("/etc/") && creates(now, it) && creates(spec, it))
    {
        spec.task.placement.constraints.push(tie.clone());
        spec.labels
            .insert(ServiceSpec::DATA_DIRS.to_owned(), label.clone());
    }
}
