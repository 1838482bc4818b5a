//! Services that Docker's client has deployed. `docker stack deploy` reads the same files by other rules than Compose and netctl: it
//! ignores `.env` and keys such as `privileged`, and keeps the quotes of env files.

use api::{Client, FieldChange, NodeApi as _, StackObject, StackReport};
use serde_json::Value;

use super::console::Console;
use super::snapshot::Snapshot;
use crate::failure::Failure;

/// The settings that both read alike, or that differ only in harmless defaults.
const ALIKE: [&str; 5] = [
    "Labels.com.docker.stack.",
    "Task.Force",
    "Task.Labels",
    "Task.Placement.Platforms",
    "Task.Restart.DelayMs",
];

/// Whether a change may come from the other rules, and is more than another spelling.
fn is_doubtful(FieldChange { path, old, new }: &FieldChange) -> bool {
    let is_under = |prefixes: &[&str]| prefixes.iter().any(|it| path.starts_with(it));
    let tag = |image: &str| {
        let name = image.split('@').next().unwrap_or_default();
        name.trim_end_matches(":latest").to_owned()
    };
    let is_respelt = match (old, new) {
        (Value::String(old), Value::String(new)) => {
            path == "Task.Container.Image" && tag(old) == tag(new)
        }
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().all(|it| new.contains(it))
        }
        // Both clients add labels of their own.
        _ => is_under(&["Labels"]),
    };
    is_under(&["Task.", "Ports", "Mode", "Labels"]) && !is_under(&ALIKE) && !is_respelt
}

/// Warns of changes that the files may not mean. Refuses them for a service that has come from a swarm, unless `is_forced`.
pub(super) async fn check(
    client: &Client,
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
        if deployed.is_none_or(|spec| spec.docker.is_none()) {
            continue;
        }
        let doubtful = change.fields.iter().filter(|it| is_doubtful(it));
        let paths = Vec::from_iter(doubtful.map(|it| it.path.as_str()));
        if paths.is_empty() {
            continue;
        }
        let text = format!(
            "this deploy changes {} of {}: by your edit of the files, or because Docker's client, which has deployed the service, reads files by other rules",
            paths.join(", "),
            change.name
        );
        if !is_forced && has_moved(client, &change.name).await {
            refusals.push(text);
        } else {
            console.warn(text);
        }
    }
    if refusals.is_empty() {
        return Ok(());
    }
    Err(Failure::Over(format!(
        "{}\nNothing has changed. See the changes with `netctl stack diff`; --force applies them, and `docker stack deploy` keeps the rules of Docker's client.",
        refusals.join("\n")
    )))
}

/// A token need not allow this request.
async fn has_moved(client: &Client, service: &str) -> bool {
    let record = client.takeover().await.ok().flatten();
    record.is_some_and(|record| record.services.contains_key(service))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_that_variables_fill_are_doubtful_and_spellings_are_not() {
        let image = "Task.Container.Image";
        for (path, old, new, expected) in [
            (image, json!("pg:15@sha256:a"), json!("pg:16"), true),
            (image, json!("pg:latest@sha256:a"), json!("pg"), false),
            ("Mode.Replicated.Replicas", json!(1), json!(3), true),
            ("Labels.rule", json!("Host(``)"), json!("Host(`a`)"), true),
            ("Labels.netd.compose", json!("true"), Value::Null, false),
            ("Task.Networks[back]", json!({}), Value::Null, true),
            ("Ports", json!([80, 81]), json!([81, 80]), false),
            ("Ports", json!([80, 81]), json!([80, 82]), true),
        ] {
            let path = path.to_owned();
            let change = FieldChange { path, old, new };
            assert_eq!(is_doubtful(&change), expected, "{change:?}");
        }
    }
}
