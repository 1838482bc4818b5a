//! `netctl stack`.
//!
//! A deploy reads the files (`source`), builds images (`build`), has managers check the whole stack (`plan`), and applies
//! it in the order of its dependencies (`rollout`), while it looks at their tasks (`snapshot`).

mod build;
mod console;
mod context;
mod dialect;
mod hold;
mod plan;
mod rollout;
mod snapshot;
mod source;

use std::io::Write;
use std::time::Duration;

use api::cluster::{Service, Task};
use api::{Client, FieldChange, NodeApi as _};
use tokio::time::timeout;

use self::build::Builds;
use self::console::Console;
use self::hold::{Hold, holding};
use self::plan::Plan;
use self::rollout::Rollout;
use self::snapshot::Snapshot;
use super::logs::{self, Origin};
use super::print::{self, say};
use crate::args::stack::{Source, StackVerb, Waiting, Wanted};
use crate::failure::Failure;
use crate::message;
use crate::noun::stack::{describe_history, describe_plan};
use crate::output::{Format, single};

/// Exit status of `diff --exit-code` for changes; 1 and 2 are errors.
const HAS_CHANGES: u8 = 3;
/// Time for managers to answer about a deploy that has failed.
const NOTE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn execute(
    client: &Client,
    verb: StackVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        StackVerb::Deploy {
            wanted,
            build,
            no_build,
            rollback_on_failure,
            waiting,
        } => {
            let builds = match (build, no_build) {
                (true, _) => Builds::All,
                (_, true) => Builds::None,
                _ => Builds::Missing,
            };
            let format = Format::parse(waiting.format.as_deref())?;
            let mut console = Console::new(&format, out).quiet_if(waiting.quiet);
            let options = DeployOptions {
                builds,
                rollback_on_failure,
            };
            let result = deploy(client, &wanted, options, &waiting, &mut console).await;
            console.conclude(result)
        }
        StackVerb::Diff {
            wanted,
            exit_code,
            show_values,
            format,
        } => {
            let format = Format::parse(format.as_deref())?;
            if diff(client, &wanted, show_values, &format, out).await? && exit_code {
                return Err(Failure::Exit(HAS_CHANGES));
            }
            Ok(())
        }
        StackVerb::Rollback { stack, to, waiting } => {
            let format = Format::parse(waiting.format.as_deref())?;
            let mut console = Console::new(&format, out).quiet_if(waiting.quiet);
            console.outcome.name = stack.name;
            let work =
                async |hold, console: &mut _| roll_back(client, hold, to, &waiting, console).await;
            let result = holding(client, &waiting, &mut console, work).await;
            console.conclude(result)
        }
        StackVerb::History {
            stack,
            show_values,
            format,
        } => {
            let format = Format::parse(format.as_deref())?;
            let mut history = client.stack_history(&stack.name, show_values).await?;
            // Without the files, any of it may come from a variable.
            let fields = history
                .rollback
                .iter_mut()
                .flat_map(|it| &mut it.changes)
                .flat_map(|it| &mut it.fields);
            fields
                .filter(|it| !show_values && is_free_text(it))
                .for_each(FieldChange::hide);
            Ok(single(&history, &format, describe_history, out)?)
        }
        StackVerb::Rm { names, format } => {
            remove(client, names, &Format::parse(format.as_deref())?, out).await
        }
        StackVerb::Ls(list) => print::rows(&client.stacks().await?, &list, out),
        StackVerb::Ps {
            stack,
            filter,
            list,
        } => {
            let mut tasks = tasks(client, &stack.name).await?;
            tasks.retain(|it| filter.takes(it));
            print::rows(&tasks, &list, out)
        }
        StackVerb::Services { stack, list } => {
            print::rows(&services(client, &stack.name).await?, &list, out)
        }
        StackVerb::Config {
            source,
            format,
            quiet,
        } => config(&source, quiet, &format, out),
        StackVerb::Logs(it) => logs::show(client, Origin::Stack(&it.services), &it.logs, out).await,
    }
}

#[derive(Clone, Copy)]
struct DeployOptions {
    builds: Builds,
    rollback_on_failure: bool,
}

async fn deploy(
    client: &Client,
    wanted: &Wanted,
    options: DeployOptions,
    waiting: &Waiting,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut has_changed = false;

    let result = async {
        let project = source::load(&wanted.source, &wanted.services).inspect_err(|_| {
            console.outcome.name = source::name(&wanted.source).unwrap_or_default()
        })?;
        console.outcome.name.clone_from(&project.name);
        let work = async |hold: Hold, console: &mut _| {
            if hold.has_waited {
                check_files(&project, wanted)?;
            }
            let (mut plan, before) = Plan::load(client, &project, wanted, console).await?;
            plan.hold(hold.id.clone());
            let report = prepare(
                client,
                (&mut plan, &before),
                (options.builds, wanted.pull),
                waiting,
                console,
            )
            .await?;
            let is_new = before.services.is_empty();
            let Err(failure) = roll_out(client, (plan, before), report, waiting, console).await
            else {
                return Ok(());
            };
            has_changed = !console.outcome.changes.is_empty();
            let next = if options.rollback_on_failure && !is_new {
                undo(client, hold, waiting, console).await
            } else {
                advice(client, &project.name, is_new).await
            };
            Err(Failure::Over(format!("{}\n{next}", failure.explanation())))
        };
        holding(client, waiting, console, work).await
    }
    .await;
    if result.is_err() && !has_changed && !console.outcome.name.is_empty() {
        // An empty step records this deploy as a failed release. Otherwise `deploy || rollback` would undo the one before.
        let step = api::StackStep::default();
        let _ = timeout(
            NOTE_TIMEOUT,
            client.apply_stack(&console.outcome.name, &step),
        )
        .await;
    }
    result
}

/// Refuses files that have changed since they were loaded: configs and secrets are read later, and would be of another release.
fn check_files(project: &compose::Project, wanted: &Wanted) -> Result<(), Failure> {
    let Source { file, env_file, .. } = &wanted.source;
    // Standard input and pipes can be read only once.
    let is_stream = file.iter().chain(env_file).any(|it| !it.is_file());
    if is_stream || source::load(&wanted.source, &wanted.services)?.to_json() == project.to_json() {
        return Ok(());
    }
    Err(Failure::Over(
        "the files have changed during the wait for another deploy: repeat the deploy".to_owned(),
    ))
}

/// Builds the images, and has managers check the plan.
async fn prepare(
    client: &Client,
    (plan, before): (&mut Plan, &Snapshot),
    images: (Builds, bool),
    waiting: &Waiting,
    console: &mut Console<'_>,
) -> Result<api::StackReport, Failure> {
    for service in &plan.services {
        if build::provide(client, (service, before), images, console).await? {
            plan.step.resolve.push(service.name.clone());
        }
    }
    let report = plan.check(client, before, console).await?;
    dialect::check(client, &report, before, waiting.force, console).await?;
    if !waiting.detach && !report.failures.is_empty() {
        let reasons = report.failures.join("\n");
        return Err(Failure::Over(format!(
            "{reasons}\nNothing has changed. With --detach the stack is deployed all the same."
        )));
    }
    Ok(report)
}

async fn roll_out(
    client: &Client,
    (plan, before): (Plan, Snapshot),
    report: api::StackReport,
    waiting: &Waiting,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    report.failures.into_iter().for_each(|it| console.warn(it));
    // Reports leave logins out.
    let has_login =
        |it: &api::cluster::ServiceSpec| it.task.container.iter().any(|it| it.login.is_some());
    let has_work = !report.changes.is_empty() || plan.step.spec.services.iter().any(has_login);
    let rollout = Rollout::of_deploy(client, plan, has_work, &before, console);
    rollout.run(before, waiting).await?;
    let state = match (console.outcome.changes.is_empty(), waiting.detach) {
        (true, _) => "is up to date",
        (false, true) => "is being deployed",
        (false, false) => "is deployed",
    };
    console.note(&format!("stack {} {state}", console.outcome.name));
    Ok(())
}

/// The commands that may follow a failed deploy.
async fn advice(client: &Client, name: &str, is_new: bool) -> String {
    let stacks = timeout(NOTE_TIMEOUT, client.list_stacks(Some(name.to_owned()))).await;
    let mut stacks = stacks.into_iter().flatten().flatten();
    let other = if stacks.any(|it| it.name == name && it.can_roll_back) {
        format!(", or undo it with `netctl stack rollback {name}`")
    } else if is_new {
        format!(", or remove the stack with `netctl stack rm {name}`")
    } else {
        String::new()
    };
    format!("Repeat the deploy to continue{other}.")
}

/// Rolls a failed deploy back, before another one can begin. Returns the outcome, for the message.
async fn undo(client: &Client, hold: Hold, waiting: &Waiting, console: &mut Console<'_>) -> String {
    match client.stack_history(&console.outcome.name, false).await {
        Ok(history) if history.is_unfinished => {}
        Ok(_) => {
            return "The stack is not rolled back: its release is unchanged, or was complete."
                .to_owned();
        }
        Err(error) => return format!("The stack is not rolled back: {error}"),
    }
    console.note("the deploy has failed: rolling back");
    let hold = Hold {
        has_waited: false,
        ..hold
    };
    let waiting = Waiting {
        force: false,
        ..waiting.clone()
    };
    match roll_back(client, hold, None, &waiting, console).await {
        Ok(()) => "The stack is rolled back.".to_owned(),
        Err(second) => format!("The rollback has failed, too: {}", second.explanation()),
    }
}

async fn roll_back(
    client: &Client,
    Hold {
        id: hold,
        has_waited,
    }: Hold,
    to: Option<u64>,
    waiting: &Waiting,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let name = console.outcome.name.clone();
    if has_waited && to.is_none() && !client.stack_history(&name, false).await?.is_unfinished {
        return Err(Failure::Over(format!(
            "another deploy or rollback of {name} has finished meanwhile, which this rollback would undo: see `netctl stack history {name}`"
        )));
    }
    let before = Snapshot::read(client, &name).await?;
    let report = client
        .roll_back_stack(&name, Some(hold.clone()), waiting.force, to)
        .await?;
    let (failures, is_unchanged) = (report.failures.clone(), report.changes.is_empty());
    let release = report
        .release
        .map(|number| format!(" to release {number}"))
        .unwrap_or_default();
    console.record(report);
    let now = Snapshot::read(client, &name).await?;
    let mut rollout = Rollout::of_rollback(client, hold, &before, &now, console);
    rollout.finish_if(failures.is_empty());
    let result = rollout.run(now, waiting).await.map_err(|failure| {
        let reason = failure.explanation();
        Failure::Over(format!(
            "{reason}\nThe stack has its previous specification: see `netctl stack ps {name}`."
        ))
    });
    if !failures.is_empty() {
        let list = failures.join("\n  ");
        let rest = result
            .err()
            .map(|it| format!("\n{}", it.explanation()))
            .unwrap_or_default();
        return Err(Failure::Over(format!(
            "stack {name} is rolled back only in part:\n  {list}{rest}"
        )));
    }
    result?;
    let state = if waiting.detach { "is being" } else { "is" };
    let remark = if is_unchanged {
        ", which has changed nothing: see `netctl stack history`"
    } else {
        ""
    };
    console.note(&format!(
        "stack {name} {state} rolled back{release}{remark}"
    ));
    Ok(())
}

/// Shows the plan, and returns whether it has changes.
async fn diff(
    client: &Client,
    wanted: &Wanted,
    show_values: bool,
    format: &Format,
    mut out: &mut dyn Write,
) -> Result<bool, Failure> {
    let mut console = Console::new(format, out);
    let project = source::load(&wanted.source, &wanted.services)?;
    console.outcome.name.clone_from(&project.name);
    let (mut plan, before) = Plan::load(client, &project, wanted, &mut console).await?;
    plan.step.show_values = show_values;
    for service in plan.services.iter().filter(|it| it.build.is_some()) {
        let name = &service.name;
        console.warn(format!(
            "{name}: diff builds no image, and so does not see changes of the build context"
        ));
        if build::provide(
            client,
            (service, &before),
            (Builds::None, false),
            &mut console,
        )
        .await?
        {
            plan.step.resolve.push(name.clone());
        }
    }
    let api::StackReport {
        changes, failures, ..
    } = plan.check(client, &before, &mut console).await?;
    failures.into_iter().for_each(|it| console.warn(it));
    if changes.is_empty() {
        console.note(&format!("stack {} is up to date", console.outcome.name));
    }
    let mut outcome = console.outcome;
    outcome.changes = changes;
    let fields = outcome.changes.iter_mut().flat_map(|it| &mut it.fields);
    for field in fields.filter(|it| !show_values && may_show_password(&project, it)) {
        field.hide();
    }
    single(&outcome, format, describe_plan, &mut out)?;
    Ok(!outcome.changes.is_empty())
}

/// Whether a variable is part of free text. Images, ports and paths are no secrets.
fn may_show_password(project: &compose::Project, field: &FieldChange) -> bool {
    let values = [&field.old, &field.new].map(|it| {
        it.as_array()
            .map_or(std::slice::from_ref(it), Vec::as_slice)
    });
    let mut texts = values.into_iter().flatten();
    is_free_text(field)
        && texts.any(|it| {
            project.shows_variable(&it.as_str().map_or_else(|| it.to_string(), str::to_owned))
        })
}

fn is_free_text(field: &FieldChange) -> bool {
    ["Command", "Entrypoint", "Health", "Labels", "LogOptions"]
        .iter()
        .any(|it| field.path.contains(it))
}

async fn remove(
    client: &Client,
    names: Vec<String>,
    format: &Format,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let mut result = Ok(());
    for name in names {
        let mut console = Console::new(format, out);
        let removed = client.remove_stack(&name).await.map(|report| {
            console.record(report);
            console.note(&format!(
                "stack {name} is removed; volumes stay: see `netctl volume ls`"
            ));
        });
        console.outcome.name = name;
        if let Err(failure) = console.conclude(removed.map_err(Failure::from)) {
            message::error(&failure.explanation());
            result = Err(Failure::Incomplete);
        }
    }
    result
}

fn config(source: &Source, quiet: bool, format: &str, out: &mut impl Write) -> Result<(), Failure> {
    let project = source::load(source, &[])?;
    // The files are right if some cluster takes them.
    let site = compose::Site {
        is_only_node: true,
        ..compose::Site::default()
    };
    let (warnings, text) = match format {
        _ if quiet => (project.deployment(&source::Disk, &site)?.warnings, None),
        "json" => (
            project.warnings.clone(),
            Some(format!("{:#}", project.to_json())),
        ),
        _ => {
            let text = project.to_yaml();
            let text = text.strip_suffix('\n').unwrap_or(&text).to_owned();
            (project.warnings, Some(text))
        }
    };
    for warning in warnings {
        message::warning(&warning.to_string());
    }
    say(text.as_slice(), out)
}

/// The services of a stack, which must exist.
async fn services(client: &Client, stack: &str) -> Result<Vec<Service>, Failure> {
    let services = snapshot::services(client, stack).await?;
    if services.is_empty() {
        return Err(Failure::UnknownStack(stack.to_owned()));
    }
    Ok(services)
}

/// The tasks of a stack, in the order of their services.
async fn tasks(client: &Client, stack: &str) -> Result<Vec<Task>, Failure> {
    let mut tasks = Vec::new();
    for service in services(client, stack).await? {
        tasks.extend(client.tasks_of(&service.id).await?);
    }
    Ok(tasks)
}

/// The services with these names, as in the files or as in the cluster; all without names.
pub(super) async fn named(
    client: &Client,
    stack: &str,
    names: &[String],
) -> Result<Vec<Service>, Failure> {
    let mut services = services(client, stack).await?;
    let is_named = |service: &Service, name: &String| {
        [name, &format!("{stack}_{name}")].contains(&&service.name)
    };
    if let Some(name) = names
        .iter()
        .find(|name| !services.iter().any(|it| is_named(it, name)))
    {
        let why =
            format!("stack {stack} has no service {name}: see `netctl stack services {stack}`");
        return Err(Failure::Over(why));
    }
    services.retain(|it| names.is_empty() || names.iter().any(|name| is_named(it, name)));
    Ok(services)
}
