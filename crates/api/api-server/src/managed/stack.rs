//! Stacks. `control` decides their changes; this module translates specs and reports, and looks up images.

mod history;
mod hold;
mod images;
mod report;
mod wanted;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::{Stack, StackReport, StackStep};
use control::command::{
    self, CommandError, DeployStep, StackRefusal, StackRemarks, StackRollback, stack_members,
};
use control::{
    Draft, Key, Network, Node, NodeState, Revision, Service, StackHistory, State, Task, TaskState,
    stack_of,
};
use formats::{EncodeError, Unknown};
use raft::{Manager, NotDone};

use tokio::time::timeout;

use super::observation::observe;
use super::{gather, service};
use crate::ThisNode;
use crate::refusal::Refusal;
pub(crate) use history::history;
pub(crate) use hold::hold;
use images::Lookups;
use report::Values;

/// Time that tasks get to end besides their grace period, for their drain and clean-up.
const STOP_MARGIN: Duration = Duration::from_secs(60);
/// Longest wait for tasks to end: clients give up after ten minutes.
const MAX_STOP_WAIT: Duration = Duration::from_secs(540);

pub(crate) async fn list(agent: &ThisNode, name: Option<String>) -> Result<Vec<Stack>, Refusal> {
    let state = agent.manager()?.latest().await?;
    let mut stacks = BTreeMap::new();
    let members = match name {
        Some(name) => stack_members::<Service>(&state, &name),
        None => state.all().cloned().collect(),
    };
    for member in &members {
        let Some(name) = stack_of(&member.spec.labels) else {
            continue;
        };
        let history = state.named::<StackHistory>(name);
        let stack = stacks.entry(name).or_insert_with(|| Stack {
            name: name.to_owned(),
            services: Vec::new(),
            running: 0,
            desired: 0,
            can_roll_back: history.is_some_and(|history| {
                history.rollback_target().is_some() || history.previous.is_some()
            }),
            failed_jobs: Vec::new(),
        });
        stack.services.push(member.spec.name.to_string());
        if !member.spec.mode.is_job() {
            let (running, desired) = service::task_counts(&state, member);
            stack.running += running;
            stack.desired += desired;
        } else if control::has_job_failed(&state, member) {
            stack.failed_jobs.push(member.spec.name.to_string());
        }
    }
    stacks.values_mut().for_each(|it| it.services.sort());
    Ok(stacks.into_values().collect())
}

pub(crate) async fn plan(
    agent: &ThisNode,
    name: &str,
    step: &StackStep,
) -> Result<StackReport, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let mut wanted = wanted::revision(agent, &state, name, step).await?;
    let lookups = if step.hold.is_some() {
        Lookups::All
    } else {
        Lookups::Requested
    };
    let mut report = images::pin(agent, &state, (&mut wanted, step), lookups).await?;
    let mut draft = Draft::new(&state, manager.now(), fastrand::u128(..));
    if step.finish {
        // A client finishes when the old tasks are gone, which would keep their secrets and networks.
        let services = stack_members::<Service>(&state, name).into_iter();
        for service in services.filter(|it| !it.spec.mode.is_job()) {
            state
                .tasks_of(service.id)
                .for_each(|it| draft.remove::<Task>(it.id));
        }
    }
    let (deploy, warnings) = deploy_step(agent, &state, &wanted, step).await?;
    report.warnings.extend(warnings);
    let warnings = command::deploy_stack(&mut draft, name, &wanted, &deploy);
    report.warnings.extend(warnings.map_err(NotDone::from)?);
    report.changes = report::changes(&state, &draft, name, Values::of(step.show_values));
    let concerned = wanted
        .services
        .iter()
        .filter(|it| step.services.iter().any(|name| name == it.name.as_str()));
    report.failures.extend(
        concerned.flat_map(|it| {
            command::obstacles(if it.mode.is_global() { &state } else { &draft }, it)
        }),
    );
    check_format(draft).map_err(NotDone::from)?;
    Ok(report)
}

/// Refuses a draft that the log would refuse during an upgrade.
fn check_format(draft: Draft) -> Result<(), CommandError> {
    let format = draft.format();
    let encoded = draft
        .finish()
        .map(|it| formats::encode(format, "Transaction", &it, Unknown::Refuse));
    if let Some(Err(EncodeError::Newer(what))) = encoded {
        return Err(control::Refusal::Format { what }.into());
    }
    Ok(())
}

pub(crate) async fn apply(
    agent: &ThisNode,
    name: &str,
    step: &StackStep,
) -> Result<StackReport, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let mut wanted = wanted::revision(agent, &state, name, step).await?;
    let mut pinned = images::pin(agent, &state, (&mut wanted, step), Lookups::All).await?;
    let (deploy, warnings) = deploy_step(agent, &state, &wanted, step).await?;
    pinned.warnings.extend(warnings);
    let deploying = change(&manager, name, |draft| {
        command::check_hold(draft, name, deploy.hold)?;
        Ok(StackRemarks {
            warnings: command::deploy_stack(draft, name, &wanted, &deploy)?,
            ..StackRemarks::default()
        })
    });
    let mut report = deploying.await?;
    report
        .warnings
        .extend([pinned.failures, pinned.warnings].concat());
    if step.wait {
        report
            .warnings
            .extend(wait_for_tasks(&manager, &state, name).await);
        if command::is_changing_access(&state, name) {
            report
                .warnings
                .extend(gather::unreached(agent, &state).await);
        }
    }
    Ok(report)
}

/// A step with what the nodes know about its services, and warnings. Options of volumes that would have no effect are refused.
async fn deploy_step(
    agent: &ThisNode,
    state: &State,
    wanted: &Revision,
    step: &StackStep,
) -> Result<(DeployStep, Vec<String>), Refusal> {
    let services = BTreeSet::from_iter(step.services.iter().cloned());
    let specs = wanted
        .services
        .iter()
        .filter(|spec| services.contains(spec.name.as_str()));
    let observation = observe(
        agent,
        state,
        &Vec::from_iter(specs),
        command::Origin::Operator,
    )
    .await;
    if !observation.other_options.is_empty() {
        return Err(Refusal::Busy(observation.other_options.join("; ")));
    }
    let forced = step.spec.services.iter().filter(|spec| spec.force_data);
    let step = DeployStep {
        services,
        rerun: step.rerun.iter().cloned().collect(),
        prune: step.prune,
        finish: step.finish,
        is_last: step.last,
        is_detached: !step.wait,
        hold: step.hold.as_deref().map(hold::id).transpose()?,
        forces_data: forced.map(|spec| spec.name.clone()).collect(),
        observed: observation.observed,
    };
    Ok((step, observation.warnings))
}

pub(crate) async fn roll_back(
    agent: &ThisNode,
    name: &str,
    hold: Option<String>,
    force: bool,
    to: Option<u64>,
) -> Result<StackReport, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    if stack_members::<Service>(&state, name).is_empty() {
        return Err(not_found(name));
    }
    let hold = hold.as_deref().map(hold::id).transpose()?;
    let request = StackRollback {
        to,
        is_forced: force,
    };
    let rolling_back = change(&manager, name, |draft| {
        command::check_hold(draft, name, hold)?;
        command::roll_back_stack(draft, name, request)
    });
    match rolling_back.await {
        Err(NotDone::Refused(error @ CommandError::Stack(StackRefusal::NoEarlierRelease(_)))) => {
            Err(Refusal::Busy(error.to_string()))
        }
        outcome => Ok(outcome?),
    }
}

pub(crate) async fn remove(agent: &ThisNode, name: &str) -> Result<StackReport, Refusal> {
    let manager = agent.manager()?;
    let before = manager.latest().await?;
    if report::changes(&before, &State::default(), name, Values::Hidden).is_empty() {
        return Err(not_found(name));
    }
    let removing = change(&manager, name, |draft| {
        Ok(StackRemarks {
            warnings: command::remove_stack_services(draft, name),
            ..StackRemarks::default()
        })
    });
    let mut report = removing.await?;
    report
        .warnings
        .extend(wait_for_tasks(&manager, &before, name).await);
    let removing = change(&manager, name, |draft| {
        let refusals = command::remove_stack_resources(draft, name);
        Ok(StackRemarks {
            failures: refusals.iter().map(ToString::to_string).collect(),
            ..StackRemarks::default()
        })
    });
    let rest = removing.await?;
    if !rest.failures.is_empty() {
        let reasons = rest.failures.join("; ");
        return Err(Refusal::InUse(format!(
            "stack {name} is removed, except for objects that are still in use: {reasons}"
        )));
    }
    report.changes.extend(rest.changes);
    Ok(report)
}

/// Waits until the tasks of a stack's removed services and slots, and of its stopped jobs, have ended; returns a warning if some have not.
async fn wait_for_tasks(manager: &Manager, before: &State, name: &str) -> Option<String> {
    let services = stack_members::<Service>(before, name);
    let services: BTreeSet<_> = services.iter().map(|it| it.id).collect();
    let networks = stack_members::<Network>(before, name);
    let networks: BTreeSet<_> = networks.iter().map(|it| it.id).collect();
    let remaining = |state: &State| -> Vec<Arc<Task>> {
        let is_own = |task: &Task| {
            // An interrupted removal has left tasks whose services are not known any more.
            services.contains(&task.service)
                || stack_of(&task.spec.process.labels) == Some(name)
                || task
                    .attachments
                    .iter()
                    .any(|it| networks.contains(&it.network))
        };
        let is_stopping = |task: &Task| {
            let status = task.status.state;
            let is_dismissed = match state.get::<Service>(task.service) {
                Some(service) => {
                    task.desired == TaskState::Remove
                        || service.spec.mode.is_job() && !task.is_wanted()
                }
                None => task.slot.has_service(),
            };
            is_dismissed && status >= TaskState::Assigned && !status.has_ended()
        };
        // The leader dismisses the tasks of a removed service a moment later.
        let of_services = services.iter().flat_map(|id| state.all_tasks_of(*id));
        let others = state
            .candidates::<Task>(Key::Ending)
            .filter(|task| !services.contains(&task.service));
        let tasks = of_services
            .chain(others)
            .filter(|task| is_stopping(task) && is_own(task));
        tasks.cloned().collect()
    };
    let graces = remaining(&manager.state())
        .into_iter()
        .map(|it| it.spec.process.stop_grace);
    let limit = graces.max().unwrap_or_default().saturating_add(STOP_MARGIN);
    let waiting = async {
        loop {
            let index = manager.index();
            let state = manager.state();
            let is_up = |id| {
                state
                    .get::<Node>(id)
                    .is_some_and(|it| it.status.state != NodeState::Down)
            };
            if !remaining(&state)
                .iter()
                .any(|it| it.node.is_some_and(is_up))
            {
                return;
            }
            manager.changed(index).await;
        }
    };
    // The warning tells of a time-out.
    let _ = timeout(limit.min(MAX_STOP_WAIT), waiting).await;
    let state = manager.state();
    let left = remaining(&state);
    let nodes = BTreeSet::from_iter(left.iter().filter_map(|it| Some(state.node_name(it.node?))));
    let (count, nodes) = (left.len(), Vec::from_iter(nodes).join(", "));
    (count > 0).then(|| format!("tasks that are not known to have ended: {count}; their nodes ({nodes}) are down or slow, and will stop them"))
}

/// Executes a command, and reports its effect on a stack.
async fn change(
    manager: &Manager,
    name: &str,
    command: impl Fn(&mut Draft) -> Result<StackRemarks, CommandError>,
) -> Result<StackReport, NotDone> {
    let changing = manager.command(|draft| {
        let before = State::clone(draft);
        let StackRemarks {
            warnings,
            failures,
            release,
        } = command(draft)?;
        let changes = report::changes(&before, draft, name, Values::Hidden);
        Ok(StackReport {
            changes,
            warnings,
            failures,
            release,
            ..StackReport::default()
        })
    });
    changing.await
}

fn not_found(name: &str) -> Refusal {
    Refusal::NotFound {
        noun: "stack",
        name: name.to_owned(),
    }
}
