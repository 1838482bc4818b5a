//! The last release as a peer.
//!
//! Its own `netd-bench` measures it. Some measurements link the product's crates, and the others expect answers of their own release.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::report::Row;
use crate::{Effort, progress};

/// Runs a measurement with the programs in `directory`. Returns a row for each of `ours` that the release has, too.
///
/// # Errors
/// When its `netd-bench` cannot be started.
pub(crate) fn compare(
    directory: &Path,
    name: &str,
    ours: &[Row],
    effort: &Effort,
) -> Result<Vec<Row>> {
    progress(&format!("{name}: the last release"));
    let program = directory.join("netd-bench");
    let output = Command::new(&program)
        .args([
            name,
            "--json",
            "--rounds",
            &effort.rounds.to_string(),
            "--seconds",
            &effort.window.as_secs_f64().to_string(),
        ])
        .env("NETD_BIN_DIR", directory)
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("start {}", program.display()))?;
    if !output.status.success() {
        progress(&format!(
            "{name}: the last release lacks this measurement, or has failed in it"
        ));
    }
    rows(ours, &String::from_utf8_lossy(&output.stdout))
}

/// Where a row has a ratio, the ratios are compared: each was taken against a peer in the same minute.
fn rows(ours: &[Row], lines: &str) -> Result<Vec<Row>> {
    let theirs = lines
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<Vec<Value>, _>>()?;
    let row = |own: &Row| {
        let other = theirs
            .iter()
            .find(|other| other["name"] == own.name && other["variant"] == own.variant)?;
        let (value, field, unit) = own.ratio.map_or((own.ours, "ours", own.unit), |ratio| {
            (ratio, "ratio", "times")
        });
        Some(Row {
            peer: Some("last release".to_owned()),
            peer_value: Some(other[field].as_f64()?),
            ..Row::absolute(own.name, &format!("{}-release", own.variant), value, unit)
        })
    };
    Ok(ours.iter().filter_map(row).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_paired_by_name_and_variant() {
        let ours = [
            Row {
                ratio: Some(0.97),
                ..Row::absolute("vip", "socket", 9000.0, "1/s")
            },
            Row::absolute("vip", "new", 1.0, "s"),
            Row::absolute("vip", "memory", 120.0, "MB"),
        ];
        let theirs = r#"{"name":"vip","variant":"memory","ours":250.0,"ratio":null}
            {"name":"vip","variant":"socket","ours":8000.0,"ratio":0.92}"#;
        let rows = rows(&ours, theirs).unwrap().into_iter();
        let rows = rows.map(|row| {
            format!(
                "{} {} {:?} {}",
                row.variant, row.ours, row.peer_value, row.unit
            )
        });
        assert_eq!(
            Vec::from_iter(rows),
            [
                "socket-release 0.97 Some(0.92) times",
                "memory-release 120 Some(250.0) MB"
            ]
        );
    }
}
