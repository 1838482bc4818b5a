//! The commands that are measured, and the check that netctl has no others.

use anyhow::{Context as _, Result, bail};

const SCRIPT: &str = include_str!("script.txt");
/// Generated from netctl's command line, and kept current by its tests.
const REFERENCE: &str = include_str!("../../../docs/reference/commands.md");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// About one service, stack or node.
    One,
    Other,
    Setup,
    Skip,
}

#[derive(Debug)]
pub(super) struct Step {
    pub(super) kind: Kind,
    /// The client and its command: `netctl service scale`.
    pub(super) command: &'static str,
    pub(super) arguments: &'static str,
    /// The name of its row: `netctl-service-scale-up`.
    pub(super) variant: String,
}

/// All steps.
///
/// # Errors
/// For a malformed line, and if netctl has a command that is neither measured nor skipped.
pub(super) fn steps() -> Result<Vec<Step>> {
    let lines = SCRIPT
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let steps = lines.map(|line| step(line).with_context(|| format!("a malformed step: {line}")));
    let steps = steps.collect::<Result<Vec<_>>>()?;
    let unknown = unknown(REFERENCE, &steps);
    if !unknown.is_empty() {
        bail!("bench/src/commands/script.txt lacks {}", unknown.join(", "));
    }
    Ok(steps)
}

fn step(line: &'static str) -> Option<Step> {
    let (kind, rest) = line.split_once(' ')?;
    let (name, arguments) = rest.split_once(" |")?;
    let kinds = [
        ("one", Kind::One),
        ("other", Kind::Other),
        ("setup", Kind::Setup),
        ("skip", Kind::Skip),
    ];
    Some(Step {
        kind: kinds.into_iter().find(|(word, _)| *word == kind)?.1,
        command: name.split(" [").next()?,
        arguments,
        variant: name.replace(['[', ']'], "").replace(' ', "-"),
    })
}

/// The commands of a reference that no step covers.
fn unknown<'a>(reference: &'a str, steps: &[Step]) -> Vec<&'a str> {
    let headings = reference
        .lines()
        .filter_map(|line| line.strip_prefix("## ").or(line.strip_prefix("### ")));
    let all = Vec::from_iter(headings);
    let is_below = |command: &str, noun: &str| {
        command
            .strip_prefix(noun)
            .is_some_and(|rest| rest.starts_with(' '))
    };
    let is_known = |command: &str| {
        let mut listed = steps.iter().filter(|step| step.kind != Kind::Setup);
        all.iter().any(|other| is_below(other, command))
            || listed.any(|step| {
                step.command == command
                    || step.kind == Kind::Skip && is_below(command, step.command)
            })
    };
    all.iter()
        .copied()
        .filter(|command| !is_known(command))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_of_netctl_is_measured_or_skipped_with_a_reason() {
        let steps = steps().unwrap();
        let later = format!(
            "{REFERENCE}\n### netctl service pause\n### netctl image sign\n## netctl quota\n"
        );
        assert_eq!(
            unknown(&later, &steps),
            ["netctl service pause", "netctl quota"]
        );
    }
}
