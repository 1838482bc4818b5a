//! Limits words and phrases for which the field has plainer ones. The limits may only fall.

use anyhow::Result;

use crate::workspace::Workspace;

/// A habit of writing.
struct Habit {
    /// Its forms; those that start with a letter are lowercase and match in any case.
    phrases: &'static [&'static str],
    /// Maximum number of lines with one of them.
    limit: usize,
    advice: &'static str,
}

const HABITS: &[Habit] = &[
    Habit {
        phrases: &["whoever", "somebody", "nobody"],
        limit: 105,
        advice: "name the actor",
    },
    Habit {
        phrases: &["/// What", "/// Who", "//! What", "//! Who"],
        limit: 363,
        advice: "start with a noun or a verb",
    },
    Habit {
        phrases: &["octet", "octets"],
        limit: 135,
        advice: "say byte",
    },
    Habit {
        phrases: &["way out", "led to"],
        limit: 18,
        advice: "say outbound access, redirected",
    },
];

/// Counts the lines of Rust sources and documentation with each habit.
pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let mut counts = [0; HABITS.len()];
    for source in workspace.sources()? {
        let is_prose = source
            .extension()
            .is_some_and(|it| it == "rs" || it == "md");
        if !is_prose || source.ends_with(file!()) {
            continue;
        }
        for line in workspace.text(&source)?.unwrap_or_default().lines() {
            let lowercase = line.to_lowercase();
            for (habit, count) in HABITS.iter().zip(&mut counts) {
                let occurs = |phrase: &&str| has(&lowercase, phrase) || has(line, phrase);
                *count += usize::from(habit.phrases.iter().any(occurs));
            }
        }
    }
    let mut findings = Vec::new();
    for (habit, count) in HABITS.iter().zip(counts) {
        let (limit, advice) = (habit.limit, habit.advice);
        let fact = format!("{count} lines have {:?}", habit.phrases);
        if count > limit {
            let error = format!("{fact}, {limit} at most: {advice}");
            findings.push(error);
        } else if count < limit {
            findings.push(format!("{fact}: lower the limit in {}", file!()));
        }
    }
    Ok(findings)
}

/// Whether `phrase` occurs as whole words, and not as the name of a function.
fn has(line: &str, phrase: &str) -> bool {
    let is_word = |it: char| it.is_alphanumeric() || it == '_';
    line.match_indices(phrase).any(|(at, _)| {
        let after = &line[at + phrase.len()..];
        !line[..at].ends_with(is_word) && !after.starts_with(is_word) && !after.starts_with('(')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_words_count() {
        assert!(has("// 80 octets less", "octets"));
        assert!(has("    /// Who.", "/// Who"));
        assert!(!has("address.octets()", "octets"));
        assert!(!has("/// Whole lines.", "/// Who"));
        assert!(!has("it failed to start", "led to"));
    }
}
