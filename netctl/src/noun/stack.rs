//! Stacks: their table, and their changes.

use api::{FieldChange, Stack, StackAction, StackChange, StackObject};
use serde::Serialize;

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
        }
    }
}

impl Row for Stack {
    const HEADERS: &'static [&'static str] = &["NAME", "SERVICES", "TASKS", "ROLLBACK"];

    fn cells(&self, _: Width) -> Vec<String> {
        vec![
            self.name.clone(),
            self.services.len().to_string(),
            format!("{}/{}", self.running, self.desired),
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
    let field = |it: &FieldChange| format!("    {}: {} -> {}", it.path, it.old, it.new);
    let mut lines = Vec::new();
    for change in &plan.changes {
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
