//! Stacks: their table, and their changes.

use std::collections::BTreeSet;
use std::time::SystemTime;

use api::{
    FieldChange, ReleaseOutcome, Stack, StackAction, StackChange, StackHistory, StackObject,
    StackRelease, StackReport,
};
use serde::Serialize;
use serde_json::Value;

use crate::cell;
use crate::output::{Row, Shown, Width, align, plain};

/// Digits of a digest in the history.
const DIGEST_LENGTH: usize = 12;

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
            releases: vec![StackRelease {
                number: 7,
                time: SystemTime::UNIX_EPOCH.into(),
                author: "ann@laptop, process 4711".to_owned(),
                images: [("shop_web".to_owned(), "shop:42".to_owned())].into(),
                outcome: ReleaseOutcome::Failed,
                reason: "the update of shop_web has failed".to_owned(),
                is_current: true,
            }],
            ties: vec![api::Tie::default()],
            name: "shop".to_owned(),
            holder: Some("ann@laptop, process 4711".to_owned()),
            held_since: Some(SystemTime::UNIX_EPOCH.into()),
            is_unfinished: true,
            changed_by_others: vec!["shop_web".to_owned()],
            rollback: Some(StackReport {
                changes: Outcome::example().changes,
                release: Some(6),
                ..StackReport::default()
            }),
        }
    }
}

/// A row of the history. Images have the start of their digests, since a tag may stand for another one in each release.
fn release_row(release: &StackRelease) -> String {
    let short = |image: &str| match image.split_once("@sha256:") {
        Some((name, digest)) => format!("{name}@{}", digest.get(..DIGEST_LENGTH).unwrap_or(digest)),
        None => image.to_owned(),
    };
    let images = release.images.values().filter(|image| !image.is_empty());
    let images = Vec::from_iter(BTreeSet::from_iter(images.map(|image| short(image))));
    let author = release
        .author
        .split_once(", process ")
        .map_or(&*release.author, |(user, _)| user);
    let mark = if release.is_current { " *" } else { "" };
    format!(
        "{}{mark}\t{}\t{}\t{}\t{}",
        release.number,
        release.time,
        plain(author),
        release.outcome.as_str(),
        plain(&cell::list(&images))
    )
}

/// The releases of a stack, and the plan of a rollback.
pub(crate) fn describe_history(history: &StackHistory) -> Vec<String> {
    let header = "RELEASE\tTIME\tAUTHOR\tOUTCOME\tIMAGES".to_owned();
    let mut lines = align(&Vec::from_iter(
        [header]
            .into_iter()
            .chain(history.releases.iter().map(release_row)),
    ));
    lines.push(String::new());
    let failed = history
        .releases
        .iter()
        .filter(|release| !release.reason.is_empty());
    lines.extend(failed.map(|release| {
        format!(
            "Release {} has failed: {}.",
            release.number,
            plain(&release.reason)
        )
    }));
    if let Some((holder, since)) = history.holder.as_ref().zip(history.held_since) {
        lines.push(format!(
            "A deploy is under way since {since}, by {}.",
            plain(holder)
        ));
    }
    let current = history.releases.iter().find(|release| release.is_current);
    if history.is_unfinished
        && current.is_some_and(|release| {
            matches!(
                release.outcome,
                ReleaseOutcome::Good | ReleaseOutcome::Undone
            )
        })
    {
        lines.push("The last rollback has not finished.".to_owned());
    }
    if !history.changed_by_others.is_empty() {
        lines.push(format!(
            "These services differ from that release, by another client or a partial rollback: {}.",
            history.changed_by_others.join(", ")
        ));
    }
    let Some(rollback) = &history.rollback else {
        lines.push("There is no earlier good release.".to_owned());
        return lines;
    };
    let effect = if rollback.changes.is_empty() {
        ", and change nothing."
    } else {
        ":"
    };
    lines.push(format!(
        "A rollback would restore release {}{effect}",
        cell::optional(rollback.release)
    ));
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
