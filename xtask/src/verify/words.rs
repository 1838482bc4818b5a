//! Rejects certain words and names: markers of unfinished work without an issue, disabled tests,
//! vague module names, local paths.

use std::path::Path;

use anyhow::Result;

use crate::workspace::Workspace;

/// Markers of unfinished work; allowed with a reference to an issue, `(#`.
const UNFINISHED: &[&str] = &[
    concat!("TO", "DO"),
    concat!("FIX", "ME"),
    concat!("X", "XX"),
];

/// Attributes of disabled tests.
const DISABLED: &[&str] = &[concat!("#[ign", "ore"), concat!("#[should_", "panic")];

/// Vague module names.
const VAGUE: &[&str] = &[
    "common",
    "helper",
    "helpers",
    "misc",
    "types",
    "util",
    "utils",
    "core_utils",
];

/// Parent directories of personal files.
const PERSONAL: &[&str] = &[concat!("/ho", "me/"), concat!("/ro", "ot/")];

/// Checks all texts.
pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let mut findings = Vec::new();
    let checkout = workspace.root().display().to_string();
    for source in workspace.sources()? {
        findings.extend(vague(&source));
        let Some(text) = workspace.text(&source)? else {
            continue;
        };
        let rust = source
            .extension()
            .is_some_and(|extension| extension == "rs");
        for (index, line) in text.lines().enumerate() {
            let marker = rust
                .then(|| unfinished(line).or_else(|| disabled(line)))
                .flatten();
            if let Some(what) = marker.or_else(|| machine_path(line, &checkout)) {
                findings.push(format!("{}:{}: {what}", source.display(), index + 1));
            }
        }
    }
    Ok(findings)
}

fn vague(source: &Path) -> Option<String> {
    let rust = source
        .extension()
        .is_some_and(|extension| extension == "rs");
    let parts = source.with_extension("");
    let name = parts
        .iter()
        .find_map(|part| VAGUE.iter().find(|vague| part == **vague))?;
    rust.then(|| {
        format!(
            "{}: `{name}` says nothing about what is in it",
            source.display()
        )
    })
}

fn unfinished(line: &str) -> Option<String> {
    let word = UNFINISHED.iter().find(|unfinished| {
        line.split(|c: char| !c.is_alphanumeric() && c != '_')
            .any(|word| word == **unfinished)
            && !line.contains(&format!("{unfinished}(#"))
    })?;
    Some(format!("{word} without an issue"))
}

fn disabled(line: &str) -> Option<String> {
    let attribute = DISABLED
        .iter()
        .find(|attribute| line.trim_start().starts_with(**attribute))?;
    Some(format!("{attribute}] is not used here"))
}

fn machine_path(line: &str, checkout: &str) -> Option<String> {
    // A checkout directly under the root directory may have any name, like `/src`.
    let deep = checkout.matches('/').count() > 1;
    let path = PERSONAL
        .iter()
        .copied()
        .chain(deep.then_some(checkout))
        .find(|path| contains_path(line, path))?;
    Some(format!("a path of this machine: {path}"))
}

/// Whether `path` occurs in `line` at the beginning of a path.
fn contains_path(line: &str, path: &str) -> bool {
    line.match_indices(path).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        before.is_none_or(|c| !c.is_alphanumeric() && !"_-./*}".contains(c))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfinished_work_needs_an_issue() {
        let word = UNFINISHED[0];
        assert!(unfinished(&format!("// {word}: later")).is_some());
        assert!(unfinished(&format!("// {word}(#12): later")).is_none());
        assert!(unfinished(&format!("mktemp x.{}{}", UNFINISHED[2], UNFINISHED[2])).is_none());
    }

    #[test]
    fn vague_module_names_are_rejected() {
        assert!(vague(Path::new("netd/src/utils.rs")).is_some());
        assert!(vague(Path::new("integration/tests/common/mod.rs")).is_some());
        assert!(vague(Path::new("netd/src/topology.rs")).is_none());
        assert!(vague(Path::new("docs/common/text.md")).is_none());
    }

    #[test]
    fn local_paths_are_recognized_at_their_beginning() {
        let checkout = "/srv/code";
        assert!(machine_path("see /srv/code/netd", checkout).is_some());
        assert!(machine_path("see ./srv/code", checkout).is_none());
        assert!(machine_path("see crates/srv/code", checkout).is_none());
        assert!(machine_path("in src/main.rs, or /src", "/src").is_none());
        assert!(machine_path(&format!("cd {}me", PERSONAL[0]), checkout).is_some());
    }
}
