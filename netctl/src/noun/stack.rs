//! Stacks: their table, and their changes.

use std::time::SystemTime;

use api::{FieldChange, Stack, StackAction, StackChange, StackHistory, StackObject, StackReport};
use serde::Serialize;
use serde_json::Value;

use crate::cell;
use crate::output::{Row, Shown, Width, plain};

impl Shown for Stack {
    fn example() -> Self {
        Self {
            name: "shop".to_owned(),
            services: vec!["shop_web".to_owned()],
            running: 2,
            desired: 3,
            can_roll_back: true,
            failed_jobs: vec!["shop_migrate".to_owned()],
        }
    }
}

impl Row for Stack {
    const HEADERS: &'static [&'static str] = &["NAME", "SERVICES", "TASKS", "ROLLBACK"];

    fn cells(&self, _: Width) -> Vec<String> {
        vec![
            self.name.clone(),
            self.services.len().to_string(),
            match self.failed_jobs.join(", ").as_str() {
                "" => format!("{}/{}", self.running, self.desired),
                jobs => format!("{}/{} (failed: {jobs})", self.running, self.desired),
            },
            cell::flag(self.can_roll_back),
        ]
    }

    fn reference(&self) -> String {
        self.name.clone()
    }
}

/// The changes that a command has made, or would make.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Outcome {
    pub(crate) name: String,
    pub(crate) changes: Vec<StackChange>,
    pub(crate) warnings: Vec<String>,
    /// The reason why the command has failed.
    pub(crate) error: Option<String>,
}

impl Shown for Outcome {
    fn example() -> Self {
        Self {
            name: "shop".to_owned(),
            changes: vec![StackChange {
                kind: StackObject::Service,
                name: "shop_web".to_owned(),
                action: StackAction::Create,
                fields: Vec::new(),
            }],
            warnings: vec!["a key has no effect".to_owned()],
            error: Some("interrupted".to_owned()),
        }
    }
}

/// A change that was made: `created service shop_web`.
pub(crate) fn done(change: &StackChange) -> String {
    // All four verbs end with an e.
    format!(
        "{}d {} {}",
        change.action.as_str(),
        change.kind.as_str(),
        plain(&change.name)
    )
}

/// Describes planned changes with their fields.
pub(crate) fn describe_plan(plan: &Outcome) -> Vec<String> {
    describe_changes(&plan.changes)
}

fn describe_changes(changes: &[StackChange]) -> Vec<String> {
    let field = |it: &FieldChange| match (&it.old, &it.new) {
        (Value::Null, new) if it.path.ends_with(']') => {
            format!("    {}: added {}", it.path, entry(new))
        }
        (_, Value::Null) if it.path.ends_with(']') => format!("    {}: removed", it.path),
        (old, new) if old == new => format!("    {}: changed", it.path),
        (old, new) => format!("    {}: {old} -> {new}", it.path),
    };
    let mut lines = Vec::new();
    for change in changes {
        lines.push(format!(
            "{} {} {}",
            change.action.as_str(),
            change.kind.as_str(),
            change.name
        ));
        lines.extend(change.fields.iter().map(field));
    }
    lines.iter().map(|it| plain(it)).collect()
}

/// An entry of a list, as its fields: `Source=data Type=volume`.
fn entry(value: &Value) -> String {
    let text = |it: &Value| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
    let Some(fields) = value.as_object() else {
        return text(value);
    };
    let fields: Vec<_> = fields
        .iter()
        .map(|(name, it)| format!("{name}={}", text(it)))
        .collect();
    fields.join(" ")
}

impl Shown for StackHistory {
    fn example() -> Self {
        Self {
            directories: [(String::new(), String::new())].into(),
            name: "shop".to_owned(),
            holder: Some("ann@laptop, process 4711".to_owned()),
            held_since: Some(SystemTime::UNIX_EPOCH.into()),
            is_unfinished: true,
            changed_by_others: vec!["shop_web".to_owned()],
            rollback: Some(StackReport {
                changes: Outcome::example().changes,
                ..StackReport::default()
            }),
        }
    }
}

/// The state of a stack's deploys, and the plan of a rollback.
pub(crate) fn describe_history(history: &StackHistory) -> Vec<String> {
    let mut lines = vec![match history.holder.as_ref().zip(history.held_since) {
        Some((holder, since)) => {
            format!("A deploy is under way since {since}, by {}.", plain(holder))
        }
        None if history.is_unfinished => "The last deploy or rollback has not finished.".to_owned(),
        None => "No deploy is under way.".to_owned(),
    }];
    let Some(rollback) = &history.rollback else {
        lines.push("There is no previous revision.".to_owned());
        return lines;
    };
    if !history.changed_by_others.is_empty() {
        let services = history.changed_by_others.join(", ");
        lines.push(format!(
            "Another client has changed {services}: a rollback skips a release, and needs --force."
        ));
    }
    lines.push(
        if rollback.changes.is_empty() {
            "A rollback would change nothing."
        } else {
            "A rollback would:"
        }
        .to_owned(),
    );
    lines.extend(describe_changes(&rollback.changes));
    lines.extend(
        rollback
            .warnings
            .iter()
            .chain(&rollback.failures)
            .map(|it| plain(it)),
    );
    lines
}
