//! The work of the programs for each kind of packet, against that of the last release and the last record.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use integration::can_make_labs;
use integration::counts::{self, Counts};

/// If set, the test writes the section `current` instead of comparing. The value `release` writes that section, too.
const RECORD: &str = "NETD_RECORD_INSTRUCTIONS";
/// Maximum growth in per cent.
const MOST: u64 = 2;
/// Instructions for an established packet of the default path, on both nodes. No record raises this limit.
const MOST_INSTRUCTIONS: u64 = 1150;

/// The counts by section and row.
type Record = BTreeMap<String, BTreeMap<String, Counts>>;

#[test]
fn executed_instructions_have_not_grown() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let measured = counts::measure()?;
    let mut record: Record = toml::from_str(&fs::read_to_string(file())?)?;
    if let Some(section) = std::env::var_os(RECORD) {
        if section == "release" {
            record.insert("release".to_owned(), measured.0.clone());
        }
        record.insert("current".to_owned(), measured.0);
        return write(&record);
    }
    assert!(measured.sum("socket-request").instructions <= MOST_INSTRUCTIONS);
    assert_eq!(measured.sum("socket-connection").lookups, 0);
    let mut grown = Vec::new();
    for (section, recorded) in &record {
        for (row, then) in recorded {
            let now = measured.0.get(row).context("a row is gone")?;
            for ((count, now), (_, then)) in now.named().into_iter().zip(then.named()) {
                // Reads and calls count as instructions, too. One more of them would exceed any percentage.
                let is_limited = section == "current" || !["reads", "calls"].contains(&count);
                if is_limited && now * 100 > then * (100 + MOST) {
                    grown.push(format!("{row}: {now} {count}, {then} in `{section}`"));
                }
            }
        }
    }
    ensure!(
        grown.is_empty(),
        "more than in ebpf/executed.toml:\n{}",
        grown.join("\n")
    );
    Ok(())
}

fn file() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ebpf/executed.toml")
}

fn write(record: &Record) -> Result<()> {
    let mut text = format!(
        "# The work of the programs for each kind of packet: see integration/src/counts.rs.\n\
         # Growth by more than {MOST} % over either section fails.\n\
         # `{RECORD}=1 cargo xtask test instructions` writes `current`.\n\
         # At a release, `{RECORD}=release` writes both.\n"
    );
    for (section, rows) in record {
        write!(text, "\n[{section}]\n")?;
        for (row, counts) in rows {
            let fields = counts
                .named()
                .map(|(name, count)| format!("{name} = {count}"));
            writeln!(text, "{row} = {{ {} }}", fields.join(", "))?;
        }
    }
    fs::write(file(), text).context("write ebpf/executed.toml")
}
