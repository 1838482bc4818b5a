//! Services that Docker's client has deployed. `docker stack deploy` reads the same files by other rules than Compose and netctl: it
//! ignores `.env` and keys such as `privileged`, and keeps the quotes of env files.

use api::{MOVED_LABEL, StackObject, StackReport};

use super::console::Console;
use super::snapshot::Snapshot;
use crate::failure::Failure;

/// The settings that both read alike, or that differ only in harmless defaults.
const ALIKE: [&str; 6] = [
    "Task.Container.Image",
    "Task.Force",
    "Task.Labels",
    "Task.Networks",
    "Task.Placement",
    "Task.Restart.DelayMs",
];

/// Warns of changes that the files may not mean. Refuses them for a service that has just come from a swarm, unless `is_forced`.
pub(super) fn check(
    report: &StackReport,
    before: &Snapshot,
    is_forced: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut refusals = Vec::new();
    for change in report
        .changes
        .iter()
        .filter(|it| it.kind == StackObject::Service)
    {
        let deployed = before.service(&change.name).map(|it| &it.spec);
        let Some(deployed) = deployed.filter(|it| it.docker.is_some()) else {
            continue;
        };
        let paths = change.fields.iter().map(|it| it.path.as_str());
        let paths = Vec::from_iter(paths.filter(|path| {
            (path.starts_with("Task.") || path.starts_with("Ports"))
                && !ALIKE.iter().any(|it| path.starts_with(it))
        }));
        if paths.is_empty() {
            continue;
        }
        let text = format!(
            "{} is from Docker's client, which reads files by other rules, and this changes its {}",
            change.name,
            paths.join(", ")
        );
        if deployed
            .labels
            .get(MOVED_LABEL)
            .is_some_and(|it| it != "no")
            && !is_forced
        {
            refusals.push(text);
        } else {
            console.warn(text);
        }
    }
    if refusals.is_empty() {
        return Ok(());
    }
    Err(Failure::Over(format!(
        "{}\nNothing has changed. Compare by `netctl stack diff`, and use --force if that is meant, or go on with `docker stack deploy`.",
        refusals.join("\n")
    )))
}
