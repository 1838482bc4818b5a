//! `migrate`: the takeover of a swarm.

use std::io::{self, IsTerminal as _, Write};
use std::time::Duration;

use api::Client;
use migrate::{Downtime, GroupPlan, Migration, Phase, Plan, Remarks, ServicePlan};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

use super::input::confirm;
use super::print::object;
use crate::args::migrate::{Migrate, MigrateVerb};
use crate::failure::Failure;
use crate::message;
use crate::output::Shown;

/// Time in which an interrupted move gives the ports back.
const INTERRUPT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn execute(
    client: &Client,
    args: Migrate,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut migration = Migration::new(
        client.clone(),
        args.options(),
        |step| message::note(&step),
        |text| message::warning(&text),
    );
    match args.verb {
        MigrateVerb::Plan(format) => {
            let plan = migration.plan().await?;
            object(&plan, &format, details, out)?;
            if !plan.blockers().is_empty() {
                return Err(Failure::ChecksFailed);
            }
        }
        MigrateVerb::Status(format) => object(&migration.plan().await?, &format, summary, out)?,
        MigrateVerb::Prepare => migration.prepare().await?,
        MigrateVerb::Move(stacks) => {
            attended(&mut migration, async |it| {
                it.move_stacks(&stacks.names).await
            })
            .await?
        }
        MigrateVerb::Back(stacks) => {
            attended(&mut migration, async |it| it.back(&stacks.names).await).await?
        }
        MigrateVerb::Forget => migration.forget().await?,
        MigrateVerb::Finish { yes }
            if yes || confirm("End the swarm, and with it the way back?") =>
        {
            migration.finish().await?
        }
        MigrateVerb::Finish { .. } => {
            return Err(Failure::Over(
                "the swarm is not ended, because the question was not confirmed: use --yes"
                    .to_owned(),
            ));
        }
    }
    Ok(())
}

/// Runs a command whose interruption may leave a stack down. At a terminal, it offers each obstacle that has a name.
async fn attended(
    migration: &mut Migration,
    command: impl AsyncFn(&Migration) -> Result<(), migrate::Error>,
) -> Result<(), Failure> {
    const ADVICE: &str = "interrupted, and a stack with data may be down: repeat this command, or see `netctl migrate status`";
    let asking = async {
        loop {
            let Err(error) = command(migration).await else {
                return Ok(());
            };
            let ignored = &mut migration.options.ignore;
            let offers = error.offers().filter(|all| {
                io::stdin().is_terminal()
                    && io::stderr().is_terminal()
                    && all.iter().all(|(_, word)| !ignored.contains(word))
            });
            let Some(offers) = offers else {
                return Err(Failure::from(error));
            };
            for (finding, word) in offers {
                message::warning(&finding.message);
                if !ask(format!("Accept this obstacle (--ignore {word})?")).await {
                    return Err(Failure::Over(
                        "the obstacle was not accepted: see `netctl migrate plan`".to_owned(),
                    ));
                }
                ignored.push(word);
            }
        }
    };
    tokio::select! {
        ended = Box::pin(asking) => return ended,
        Ok(()) = interruption() => {}
    }
    match timeout(INTERRUPT_TIMEOUT, Box::pin(migration.interrupt())).await {
        Ok(Ok(())) => {}
        Ok(Err(fault)) => message::warning(&format!("the ports may stay switched: {fault}")),
        Err(_) => {
            message::warning("the ports may stay switched: the swarm or netd does not answer")
        }
    }
    Err(Failure::Over(ADVICE.to_owned()))
}

/// Ctrl-C, the signal with which a pipeline cancels its job, or the end of a terminal.
async fn interruption() -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let hangup = async {
        // A handler would undo `nohup`.
        let listener = io::stderr()
            .is_terminal()
            .then(|| signal(SignalKind::hangup()));
        listener?.ok()?.recv().await
    };
    tokio::select! {
        Some(()) = hangup => Ok(()),
        pressed = tokio::signal::ctrl_c() => pressed,
        _ = terminate.recv() => Ok(()),
    }
}

/// In a thread that the runtime does not wait for, so that Ctrl-C ends the question.
async fn ask(question: String) -> bool {
    let (sender, answer) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(confirm(&question)));
    answer.await.unwrap_or(false)
}

impl Shown for Plan {
    fn example() -> Self {
        let group = GroupPlan {
            downtime: Some(Downtime::default()),
            services: vec![ServicePlan::default()],
            ..GroupPlan::default()
        };
        Self {
            groups: vec![group],
            ..Self::default()
        }
    }
}

fn details(plan: &Plan) -> Vec<String> {
    let mut lines = downtimes(plan);
    lines.extend(remarks(&plan.remarks, ""));
    for group in &plan.groups {
        lines.push(heading(group));
        if group.services.len() > 1 {
            let steps = group
                .stop_order
                .iter()
                .map(|it| Vec::from_iter(it.iter().cloned()).join(", "));
            lines.push(format!(
                "  stops: {}",
                Vec::from_iter(steps).join("; then ")
            ));
        }
        for service in &group.services {
            lines.push(format!("  {}", service.name));
            lines.extend(service.data.iter().map(|it| format!("    data: {it}")));
            lines.extend(remarks(&service.remarks, "    "));
        }
    }
    lines.push(next(plan));
    lines
}

/// The services that a move interrupts.
fn downtimes(plan: &Plan) -> Vec<String> {
    let of_group = |group: &GroupPlan| {
        let Downtime { usual, longest } = group.downtime?;
        let names =
            Vec::from_iter(group.services.iter().map(|service| service.name.as_str())).join(", ");
        Some(format!(
            "Down during their move: {names}. That takes about {usual} s plus the start of their programs, or {longest} s if no task ends at its stop signal."
        ))
    };
    let mut lines = Vec::from_iter(plan.groups.iter().filter_map(of_group));
    if lines.is_empty() && plan.groups.iter().any(|group| group.phase == Phase::Swarm) {
        lines.push("No service will be down during its move.".to_owned());
    }
    lines.extend((!lines.is_empty()).then(String::new));
    lines
}

fn summary(plan: &Plan) -> Vec<String> {
    remarks(&plan.remarks, "")
        .into_iter()
        .chain(plan.groups.iter().map(heading))
        .chain([next(plan)])
        .collect()
}

fn remarks(remarks: &Remarks, indent: &str) -> Vec<String> {
    let notes = remarks.notes.iter().map(|it| format!("{indent}note: {it}"));
    notes
        .chain(
            remarks
                .blockers
                .iter()
                .map(|it| format!("{indent}blocked: {it}")),
        )
        .collect()
}

fn heading(group: &GroupPlan) -> String {
    let state = match group.phase {
        Phase::Swarm
            if group
                .services
                .iter()
                .any(|it| !it.remarks.blockers.is_empty()) =>
        {
            "in the swarm; blocked"
        }
        Phase::Swarm if group.stops_first => "in the swarm; a move stops and starts it",
        Phase::Swarm => "in the swarm; moves without a pause",
        Phase::Starting => "in the swarm; a move has begun",
        Phase::Switching => "half moved to netd",
        Phase::Moved => "in netd",
        Phase::Returning | Phase::Resuming => "half moved back to the swarm",
    };
    format!(
        "{}: {state}",
        Vec::from_iter(group.stacks.iter().cloned()).join(" ")
    )
}

fn next(plan: &Plan) -> String {
    match (&*plan.next, plan.blockers().len()) {
        ("", _) => "The swarm has ended.".to_owned(),
        (next, 0) => format!("Next: {next}"),
        (next, _) => {
            format!("Next: clear what `netctl migrate plan` shows as blocked, then {next}")
        }
    }
}
