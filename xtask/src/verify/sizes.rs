//! Limits the length of files. Functions and arguments are limited by clippy (`clippy.toml`).

use anyhow::Result;

use crate::workspace::Workspace;

/// Maximum number of lines.
const MAX_LINES: usize = 600;

/// Counts the lines of all Rust sources.
pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let mut findings = Vec::new();
    for source in workspace.sources()? {
        if source.extension().is_none_or(|extension| extension != "rs") {
            continue;
        }
        let lines = workspace
            .text(&source)?
            .map_or(0, |text| text.lines().count());
        if lines > MAX_LINES {
            let source = source.display();
            findings.push(format!("{source} has {lines} lines, {MAX_LINES} at most"));
        }
    }
    Ok(findings)
}
