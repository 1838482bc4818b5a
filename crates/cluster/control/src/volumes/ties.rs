//! Ties: a service that has a directory of one node runs on that node.
//!
//! A node reports the directories of a service's only task, and a deploy states those of relative paths.

use std::collections::BTreeSet;

use model::Id;
use model::spec::{Availability, Constraint, Mode, Mount, Operator, ServiceSpec, Source};

use super::claim::{ScopeLabel, is_single, mounts, writes_any};
use super::unnamed::keeps_unnamed;
use crate::constraint::meets;
use crate::draft::Draft;
use crate::object::{LeftTies, Node, Service, Task, TaskState, Tie, stack_of};
use crate::state::State;

/// Most ties of one service, with those of its earlier specs.
pub(crate) const MAX_TIES: usize = 256;

/// The value of [`ServiceSpec::DATA_DIRS`] in format 9, which names no targets.
const ALL_TARGETS: &str = "node";

impl Tie {
    /// The constraint that has the same effect.
    #[must_use]
    pub fn constraint(&self) -> Constraint {
        Constraint {
            key: "node.hostname".to_owned(),
            operator: Operator::Equal,
            value: self.node.clone(),
        }
    }

    pub(crate) fn is_on(&self, node: &Node) -> bool {
        node.description.hostname.eq_ignore_ascii_case(&self.node)
    }

    /// Whether its node is in the cluster, and does not meet the constraints of a spec.
    pub(crate) fn is_excluded(&self, state: &State, spec: &ServiceSpec) -> bool {
        let mut nodes = state
            .all::<Node>()
            .filter(|node| self.is_on(node))
            .peekable();
        nodes.peek().is_some() && !nodes.any(|node| meets(node, &spec.task.placement.constraints))
    }

    /// Why its node takes no task until it returns, or a person acts.
    #[must_use]
    pub fn absence(&self, state: &State) -> Option<&'static str> {
        let nodes = || state.all::<Node>().filter(|node| self.is_on(node));
        let mut up = nodes().filter(|node| !state.is_down(node.id)).peekable();
        if nodes().next().is_none() {
            Some("is not in the cluster")
        } else if up.peek().is_none() {
            Some("is down")
        } else {
            up.all(|node| node.spec.availability == Availability::Drain)
                .then_some("is drained")
        }
    }
}

impl Service {
    /// The ties that hold for its spec.
    #[must_use]
    pub fn holding_ties(&self) -> Vec<Tie> {
        let holding = holding(&self.ties, &self.spec);
        holding.map(|(_, tie)| tie.clone()).collect()
    }

    /// Whether its ties leave it this node.
    pub(crate) fn may_run_on(&self, node: &Node) -> bool {
        holding(&self.ties, &self.spec).all(|(_, tie)| tie.is_on(node))
    }
}

/// The binds of a spec, with their sources.
pub(crate) fn binds(spec: &ServiceSpec) -> impl Iterator<Item = (&Mount, &str)> {
    mounts(&spec.task).filter_map(|mount| match &mount.source {
        Source::Bind { path, .. } => Some((mount, path.as_str())),
        Source::Volume { .. } | Source::Memory { .. } => None,
    })
}

/// Whether the directories that nodes report tie a service with this spec.
pub(crate) fn follows_reports(spec: &ServiceSpec) -> bool {
    is_single(spec) && !spec.labels.contains_key(ScopeLabel::NAME)
}

/// The ties that hold for a spec, each with its mount.
pub(crate) fn holding<'a>(
    ties: &'a [Tie],
    spec: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a Mount, &'a Tie)> {
    binds(spec).filter_map(move |(mount, source)| {
        let tie = ties.iter().find(|tie| tie.source == source)?;
        (tie.is_stated || follows_reports(spec)).then_some((mount, tie))
    })
}

/// The ties that a spec states by [`ServiceSpec::DATA_DIRS`]. Their node is as the constraint names it.
fn stated(spec: &ServiceSpec) -> Vec<Tie> {
    let Some((pin, lines)) = spec.tie().zip(spec.labels.get(ServiceSpec::DATA_DIRS)) else {
        return Vec::new();
    };
    let targets = match lines.as_str() {
        ALL_TARGETS => all_targets(spec),
        lines => lines
            .lines()
            .filter_map(|line| line.split('\t').next())
            .collect(),
    };
    let tie = |(mount, source): (&Mount, &str)| Tie {
        source: source.to_owned(),
        target: mount.target.clone(),
        node: pin.value.clone(),
        is_stated: true,
        has_files: false,
    };
    let meant = binds(spec).filter(|(mount, _)| targets.contains(&mount.target.as_str()));
    meant.map(tie).collect()
}

/// The targets that [`ALL_TARGETS`] stands for: those of the directories that a deploy has created, or else all.
fn all_targets(spec: &ServiceSpec) -> Vec<&str> {
    let has_created = binds(spec).any(|(mount, _)| mount.creates_source);
    let meant = binds(spec).filter(|(mount, _)| mount.creates_source || !has_created);
    meant.map(|(mount, _)| mount.target.as_str()).collect()
}

/// The directories that a spec states under another path, as by a link in each checkout: each target with its earlier source.
pub(crate) fn stated_links(spec: &ServiceSpec) -> Vec<(String, String)> {
    let lines = spec
        .labels
        .get(ServiceSpec::DATA_DIRS)
        .into_iter()
        .flat_map(|lines| lines.lines());
    let links = lines.filter_map(|line| line.split_once('\t'));
    links
        .map(|(target, earlier)| (target.to_owned(), earlier.to_owned()))
        .collect()
}

/// Takes the stated ties out of a spec, which keeps only what its user has written.
pub(crate) fn take_stated(state: &State, spec: &mut ServiceSpec) -> Vec<Tie> {
    let ties = by_host_name(state, stated(spec));
    let pin = spec.tie().cloned();
    let constraints = &mut spec.task.placement.constraints;
    let index = constraints
        .iter()
        .rposition(|own| Some(own) == pin.as_ref());
    if let Some(index) = index.filter(|_| !ties.is_empty()) {
        constraints.remove(index);
    }
    spec.labels.remove(ServiceSpec::DATA_DIRS);
    ties
}

/// A constraint may have named a node by its identifier.
pub(crate) fn by_host_name(state: &State, mut ties: Vec<Tie>) -> Vec<Tie> {
    for tie in &mut ties {
        let id = tie.node.parse().ok();
        if let Some(node) = id.and_then(|id| state.get::<Node>(id)) {
            tie.node.clone_from(&node.description.hostname);
        }
    }
    ties
}

/// Takes a node's report of the directories with which it has started a task, by their `targets`.
pub(crate) fn note(draft: &mut Draft, task: &Task, targets: &[String]) {
    if mounts(&task.spec).next().is_none() {
        return;
    }
    // A command that ends a tie replaces the tasks, whose reports may be repeated.
    let service = draft.get::<Service>(task.service);
    let service = service.filter(|service| service.spec.task.force == task.spec.force);
    let node = task.node.and_then(|node| draft.get::<Node>(node));
    let Some((service, node)) = service.zip(node) else {
        return;
    };
    let mut ties = service.ties.clone();
    for mount in mounts(&task.spec) {
        let Source::Bind { path, .. } = &mount.source else {
            continue;
        };
        let is_stated = ties.iter().any(|tie| tie.source == *path && tie.is_stated);
        if !targets.contains(&mount.target) && (!is_stated || mount.is_read_only) {
            // A path that has only taken the place of a directory has turned out to be none of the node's own.
            ties.retain(|tie| tie.source != *path || tie.is_stated || tie.has_files);
            continue;
        }
        match ties.iter_mut().find(|tie| tie.source == *path) {
            Some(tie) => tie.has_files |= tie.is_on(node),
            None if follows_reports(&service.spec) && task.desired != TaskState::Remove => {
                let tie = Tie {
                    source: path.clone(),
                    target: mount.target.clone(),
                    node: node.description.hostname.clone(),
                    is_stated: false,
                    has_files: true,
                };
                ties.insert(0, tie);
            }
            None => {}
        }
    }
    ties.truncate(MAX_TIES);
    if ties != service.ties {
        draft.change(task.service, |service: &mut Service| service.ties = ties);
    }
}

/// A task as the scheduler has to place it: with constraints for the ties and the pin of its service. `None` if there are none.
pub(crate) fn constrained(state: &State, task: &Task) -> Option<Task> {
    let service = state.get::<Service>(task.service)?;
    let ties = holding(&service.ties, &service.spec).map(|(_, tie)| tie.constraint());
    let pins = state
        .pin(&service.spec)
        .into_iter()
        .flat_map(|pin| pin.constraints(state));
    let mut added = ties.chain(pins).peekable();
    added.peek()?;
    let mut task = task.clone();
    let constraints = &mut std::sync::Arc::make_mut(&mut task.spec)
        .placement
        .constraints;
    constraints.extend(added);
    constraints.dedup();
    Some(task)
}

/// Why a task waits for the node of its directory.
pub(crate) fn reason_to_wait(state: &State, task: &Task) -> Option<String> {
    let service = state.get::<Service>(task.service)?;
    if let Some(pin) = state.pin(&service.spec)
        && !pin.leaves_any(state.all::<Node>().map(AsRef::as_ref), &service.spec)
    {
        return Some(format!(
            "its takeover keeps it on {}, which cannot run it: the task waits; to start on another node without the files, deploy or update with --force-data",
            pin.names()
        ));
    }
    holding(&service.ties, &service.spec).find_map(|(_, tie)| {
        let (absence, Tie { source, node, .. }) = (tie.absence(state)?, tie);
        Some(format!(
            "directory {source} is on {node}, which {absence}: the task waits for that node; to start on another node without the files, deploy or update with --force-data"
        ))
    })
}

/// Keeps services tied to a node whose host name has changed.
pub(crate) fn follow_rename(draft: &mut Draft, old: &str, new: &str) {
    let is_old = |tie: &Tie| tie.node.eq_ignore_ascii_case(old);
    let rename = |ties: &mut Vec<Tie>| {
        let ties = ties.iter_mut().filter(|tie| is_old(tie));
        ties.for_each(|tie| new.clone_into(&mut tie.node));
    };
    let services = draft.all::<Service>();
    let services = services.filter(|service| service.ties.iter().any(is_old));
    for id in Vec::from_iter(services.map(|service| service.id)) {
        draft.change(id, |service: &mut Service| rename(&mut service.ties));
    }
    let left = draft.all::<LeftTies>();
    let left = left.filter(|left| left.ties.iter().any(is_old));
    for id in Vec::from_iter(left.map(|left| left.id)) {
        draft.change(id, |left: &mut LeftTies| rename(&mut left.ties));
    }
}

/// Whether two tasks of a slot would write the same volume, or the directory to which their service is tied.
pub(crate) fn has_one_writer(service: &Service) -> bool {
    let spec = &service.spec;
    writes_any(service)
        || spec.mode == Mode::Global && keeps_unnamed(spec) && !service.unnamed_volumes.is_empty()
        || spec.mode == (Mode::Replicated { replicas: 1 })
            && holding(&service.ties, spec).any(|(mount, _)| !mount.is_read_only)
}

/// Keeps the ties of a service that is removed, for the next one with its name.
pub(crate) fn leave(draft: &mut Draft, service: &Service) {
    let ties = by_host_name(draft, service.ties.clone());
    if !ties.is_empty() {
        let left = LeftTies {
            id: draft.new_id(),
            meta: crate::object::Meta::default(),
            service: service.spec.name.to_string(),
            stack: stack_of(&service.spec.labels).map(str::to_owned),
            ties,
        };
        draft.put(left);
    }
}

/// Forgets the directories that removed services have left on a node, when the last node with its name is removed.
pub(crate) fn forget_left(draft: &mut Draft, removed: &Node) {
    let name = &removed.description.hostname;
    if draft
        .all::<Node>()
        .any(|node| node.description.hostname == *name)
    {
        return;
    }
    let left = draft.all::<LeftTies>();
    let left = left.filter(|left| left.ties.iter().all(|tie| tie.is_on(removed)));
    for id in Vec::from_iter(left.map(|left| left.id)) {
        draft.remove::<LeftTies>(id);
    }
}

/// The services that a drain of a node would stop, since they are tied to it.
pub(crate) fn tied_to(state: &State, node: Id) -> Vec<String> {
    let tasks = state
        .tasks_on(node)
        .filter(|task| task.is_wanted() && task.status.state == TaskState::Running);
    let services = tasks.filter_map(|task| state.get::<Service>(task.service));
    let tied = services.filter(|service| {
        !service.holding_ties().is_empty() && matches!(service.spec.mode, Mode::Replicated { .. })
    });
    let names = tied.map(|service| service.spec.name.to_string());
    Vec::from_iter(BTreeSet::from_iter(names))
}
