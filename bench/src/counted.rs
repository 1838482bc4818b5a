//! The work of the eBPF programs for each kind of packet, which is the same on every machine.

use anyhow::Result;
use integration::counts;

use super::progress;
use super::report::Row;

const NAME: &str = "counted";

pub(super) fn run() -> Result<Vec<Row>> {
    progress("counted: the programs in an interpreter, packet by packet");
    let table = counts::measure()?;
    let mut rows = Vec::new();
    for path in ["socket", "packet", "mesh", "local"] {
        let instructions = table.sum(&format!("{path}-request")).instructions;
        let lookups = table.sum(&format!("{path}-connection")).lookups;
        for (variant, count, unit) in [
            ("instructions", instructions, "instructions"),
            ("lookups", lookups, "look-ups"),
        ] {
            let variant = format!("{path}-{variant}");
            rows.push(Row::absolute(NAME, &variant, count as f64, unit));
        }
    }
    Ok(rows)
}
