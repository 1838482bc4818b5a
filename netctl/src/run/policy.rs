//! `netctl policy`.

use std::io::Write;

use api::{Client, NodeApi as _, PolicyRule, PolicySuggestion};

use super::mutation::warn;
use super::show;
use crate::failure::Failure;
use crate::noun::policy;
use crate::output::single;
use crate::request::PolicyRequest;

pub(super) async fn execute(
    client: &Client,
    request: PolicyRequest,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match request {
        PolicyRequest::List(stack, style) => {
            let rules = client.policy_rules().await?;
            let takes = |rule: &PolicyRule| stack.as_ref().is_none_or(|it| *it == rule.stack);
            match &stack {
                Some(stack) if !rules.iter().any(takes) => {
                    Err(Failure::Over(format!("no such stack: {stack}")))
                }
                Some(_) | None => show(rules, takes, &style, out),
            }
        }
        PolicyRequest::Denials(style) => {
            let all = client.denials().await?;
            warn(&all.warnings);
            show(all.denials, |_| true, &style, out)
        }
        PolicyRequest::Suggest(stack, format) => {
            let suggestion = client.suggest_policy(stack.clone()).await?;
            warn(&suggestion.warnings);
            let human = |it: &PolicySuggestion| policy::describe(it, stack.as_deref());
            Ok(single(&suggestion, &format, human, out)?)
        }
    }
}
