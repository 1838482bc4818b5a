//! `netctl policy`.

use std::io::Write;

use api::{Client, NodeApi as _, PolicySuggestion};

use super::print::{self, warn};
use crate::args::policy::PolicyVerb;
use crate::failure::Failure;
use crate::noun::policy;

pub(super) async fn execute(
    client: &Client,
    verb: PolicyVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        PolicyVerb::Ls { stack, list } => {
            let mut rules = client.policy_rules().await?;
            if let Some(stack) = stack {
                rules.retain(|it| it.stack == stack);
                if rules.is_empty() {
                    return Err(Failure::UnknownStack(stack));
                }
            }
            print::rows(&rules, &list, out)
        }
        PolicyVerb::Denials { list } => {
            let all = client.denials().await?;
            warn(&all.warnings);
            print::rows(&all.denials, &list, out)
        }
        PolicyVerb::Suggest { stack, format } => {
            let suggestion = client.suggest_policy(stack.clone()).await?;
            warn(&suggestion.warnings);
            let human = |it: &PolicySuggestion| policy::describe(it, stack.as_deref());
            print::object(&suggestion, &format, human, out)
        }
    }
}
