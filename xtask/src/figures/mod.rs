//! Writes the results of the benchmarks into their page: the last column of its table, and its chart.

mod chart;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::workspace::Workspace;

/// The output of `cargo xtask bench --json`.
const DATA: &str = "docs/benchmarks.jsonl";
const PAGE: &str = "docs/benchmarks.md";
const CHART: &str = "docs/images/benchmarks.svg";
/// The result of a goal that the data may lack.
const UNMEASURED: &str = "–";

/// Results by name and variant, with a space between them: the ratio if there is one, else the value and its unit.
struct Figures(BTreeMap<String, (f64, String)>);

/// Rewrites the page and the chart.
///
/// # Errors
/// When a file cannot be read or written, or the data lacks a figure that they show.
pub(crate) fn execute(workspace: &Workspace) -> Result<()> {
    for (path, text) in render(workspace)? {
        fs::write(workspace.root().join(path), text).with_context(|| format!("write {path}"))?;
    }
    Ok(())
}

/// A finding for each file that does not show the data.
///
/// # Errors
/// As [`execute`].
pub(crate) fn outdated(workspace: &Workspace) -> Result<Vec<String>> {
    let mut findings = Vec::new();
    for (path, text) in render(workspace)? {
        if workspace.text(Path::new(path))? != Some(text) {
            findings.push(format!(
                "{path} differs from {DATA}: run `cargo xtask figures`"
            ));
        }
    }
    Ok(findings)
}

fn render(workspace: &Workspace) -> Result<[(&'static str, String); 2]> {
    let read = |path| {
        workspace
            .text(Path::new(path))?
            .with_context(|| format!("{path} is no text"))
    };
    let figures = Figures::parse(&read(DATA)?).with_context(|| format!("read {DATA}"))?;
    let page = read(PAGE)?;
    let lines = page.lines().map(|it| Ok(figures.fill(it)? + "\n"));
    Ok([
        (PAGE, lines.collect::<Result<_>>()?),
        (CHART, chart::draw(&figures)?),
    ])
}

impl Figures {
    fn parse(lines: &str) -> Result<Self> {
        let figure = |row: &Value| {
            let name = format!("{} {}", row["name"].as_str()?, row["variant"].as_str()?);
            Some(match row["ratio"].as_f64() {
                Some(ratio) => (name, (ratio, String::new())),
                None => (
                    name,
                    (row["ours"].as_f64()?, row["unit"].as_str()?.to_owned()),
                ),
            })
        };
        let rows = lines.lines().map(|line| {
            figure(&serde_json::from_str(line)?).with_context(|| format!("no figure in {line}"))
        });
        rows.collect::<Result<_>>().map(Self)
    }

    fn get(&self, name: &str) -> Result<&(f64, String)> {
        self.0
            .get(name)
            .with_context(|| format!("{DATA} has no `{name}`"))
    }

    /// Sets the result in a row of the table, in bold if it misses the floor. Other lines stay as they are.
    fn fill(&self, line: &str) -> Result<String> {
        let ["", name, subject, floor, aim, result, ""] =
            Vec::from_iter(line.split('|').map(str::trim))[..]
        else {
            return Ok(line.to_owned());
        };
        let Some(key) = name.strip_prefix('`').and_then(|it| it.strip_suffix('`')) else {
            return Ok(line.to_owned());
        };
        if result == UNMEASURED && !self.0.contains_key(key) {
            return Ok(line.to_owned());
        }
        let (value, unit) = self.get(key)?;
        let digits = match value.abs() {
            0.0 | 50.0.. => 0,
            5.0.. => 1,
            0.1.. => 2,
            _ => 3,
        };
        let number = format!("{value:.digits$}");
        let (shown, mut words) = (number.parse::<f64>()?, floor.split(' '));
        let holds = match (words.next(), words.next().and_then(|it| it.parse().ok())) {
            (Some("≥"), Some(floor)) => shown >= floor,
            (Some("≤"), Some(floor)) => shown <= floor,
            _ => bail!("the floor of `{key}` is neither `≥ NUMBER` nor `≤ NUMBER`"),
        };
        let (result, mark) = (format!("{number} {unit}"), if holds { "" } else { "**" });
        Ok(format!(
            "| {name} | {subject} | {floor} | {aim} | {mark}{}{mark} |",
            result.trim_end()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_stand_beside_their_goals_and_misses_in_bold() {
        let data = r#"{"name":"a","variant":"x","ours":9.0,"ratio":1.196,"unit":"1/s"}
            {"name":"a","variant":"y","ours":238.4,"ratio":null,"unit":"MB"}"#;
        let figures = Figures::parse(data).unwrap();
        let fill = |line| figures.fill(line).map_err(|it| it.to_string());
        assert_eq!(
            fill("| `a x` | b | ≥ 1.2 | 2 | |").unwrap(),
            "| `a x` | b | ≥ 1.2 | 2 | 1.20 |"
        );
        assert_eq!(
            fill("| `a y` | b | ≤ 200 MB | 9 | 1 |").unwrap(),
            "| `a y` | b | ≤ 200 MB | 9 | **238 MB** |"
        );
        assert_eq!(fill("| `a z` | b |").unwrap(), "| `a z` | b |");
        let unmeasured = "| `a z` | b | ≥ 1 | 2 | – |";
        assert_eq!(fill(unmeasured).unwrap(), unmeasured);
        assert!(
            fill("| `a z` | b | ≥ 1 | 2 | |")
                .unwrap_err()
                .contains("no `a z`")
        );
    }
}
