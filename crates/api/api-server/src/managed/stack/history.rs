//! The releases of a stack, and the nodes of its directories.

use api::{ReleaseOutcome, StackRelease, StackReport};
use control::command::{self, StackRemarks, StackRollback, stack_members};
use control::{Draft, LeftTies, Outcome, Release, Service, StackHistory, State, TaskState, Tie};
use model::spec::{Mode, Source};

use super::report::{self, Values};
use crate::ThisNode;
use crate::managed::{service, timestamp};
use crate::refusal::Refusal;

pub(crate) async fn history(
    agent: &ThisNode,
    name: &str,
    values: bool,
) -> Result<api::StackHistory, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let mut draft = Draft::new(&state, manager.now(), fastrand::u128(..));
    command::read_releases(&mut draft, name);
    let history = draft.named::<StackHistory>(name).cloned();
    let history = history.as_deref();
    let (hold, ties) = (
        history.and_then(|history| history.held_at(manager.now())),
        ties(&state, name),
    );
    if hold.is_none() && ties.is_empty() && stack_members::<Service>(&state, name).is_empty() {
        return Err(super::not_found(name));
    }
    let request = StackRollback {
        to: None,
        is_forced: true,
    };
    let rollback = command::roll_back_stack(&mut draft, name, request).ok();
    let release =
        |history: &StackHistory, own: &Release| release(own, history.running, hold.is_some());
    let releases = history
        .iter()
        .flat_map(|history| history.releases.iter().map(|own| release(history, own)));
    Ok(api::StackHistory {
        name: name.to_owned(),
        holder: hold.map(|hold| hold.holder.clone()),
        held_since: hold.map(|hold| timestamp(hold.since)),
        is_unfinished: history.is_some_and(StackHistory::is_unfinished),
        changed_by_others: history
            .map(|history| history.changed_by_others.clone())
            .unwrap_or_default(),
        rollback: rollback.map(
            |StackRemarks {
                 warnings,
                 failures,
                 release,
             }| StackReport {
                changes: report::changes(&state, &draft, name, Values::of(values)),
                warnings,
                failures,
                release,
                ..StackReport::default()
            },
        ),
        directories: ties
            .iter()
            .map(|tie| (tie.source.clone(), format!("node.hostname=={}", tie.node)))
            .collect(),
        releases: releases.collect(),
        ties,
    })
}

fn release(release: &Release, running: u64, is_held: bool) -> StackRelease {
    let (outcome, reason) = match &release.outcome {
        Outcome::Applying if is_held => (ReleaseOutcome::Deploying, ""),
        Outcome::Settling => (ReleaseOutcome::Deploying, ""),
        Outcome::Applying | Outcome::Unfinished => (ReleaseOutcome::Unfinished, ""),
        Outcome::Good => (ReleaseOutcome::Good, ""),
        Outcome::Failed(reason) => (ReleaseOutcome::Failed, reason.as_str()),
        Outcome::Undone => (ReleaseOutcome::Undone, ""),
    };
    StackRelease {
        number: release.number,
        time: timestamp(release.time),
        author: release.author.clone(),
        images: release.images.clone(),
        outcome,
        reason: reason.to_owned(),
        is_current: release.number == running,
    }
}

/// Those of the present services first.
fn ties(state: &State, stack: &str) -> Vec<api::Tie> {
    let mut all = Vec::new();
    let mut add = |service: &str, ties: &[Tie]| {
        all.extend(ties.iter().map(|tie| service::tie(state, service, tie)))
    };
    for member in stack_members::<Service>(state, stack) {
        add(member.spec.name.as_str(), &member.ties);
        add(member.spec.name.as_str(), &unreported(state, &member));
    }
    for left in state
        .stack_candidates::<LeftTies>(stack)
        .filter(|left| left.stack.as_deref() == Some(stack))
    {
        add(&left.service, &left.ties);
    }
    add("", &control::left_ties_of_format_9(state, stack));
    all
}

/// The binds that a single task writes without a tie, since it has started before the upgrade, or they are files.
fn unreported(state: &State, service: &Service) -> Vec<Tie> {
    let mut running = state
        .tasks_of(service.id)
        .filter(|task| task.status.state == TaskState::Running);
    let task = running
        .next()
        .filter(|_| service.spec.mode == Mode::Replicated { replicas: 1 });
    let Some(node) = task.and_then(|task| task.node) else {
        return Vec::new();
    };
    let known = &service.ties;
    let mounts = service
        .spec
        .task
        .process
        .container
        .iter()
        .flat_map(|container| &container.mounts);
    let written = mounts.filter_map(|mount| match &mount.source {
        Source::Bind { path, .. }
            if !mount.is_read_only && known.iter().all(|tie| tie.source != *path) =>
        {
            Some(Tie {
                source: path.clone(),
                target: mount.target.clone(),
                node: state.node_name(node),
                is_stated: false,
                has_files: true,
            })
        }
        Source::Bind { .. } | Source::Volume { .. } | Source::Memory { .. } => None,
    });
    written.collect()
}
