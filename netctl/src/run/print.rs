//! Prints answers as the options of a command say, and warnings.

use std::io::Write;

use crate::args::{FormatArg, ListArgs};
use crate::failure::Failure;
use crate::message;
use crate::output::{self, Listing, OutputError, Row, Shown};

/// Prints a list.
pub(super) fn rows<T: Row>(
    rows: &[T],
    list: &ListArgs,
    out: &mut impl Write,
) -> Result<(), Failure> {
    Ok(Listing::new(&list.style()?).show(rows, out)?)
}

/// Prints the only object of an answer; `human` gives its lines without `--format`.
pub(super) fn object<T: Shown>(
    object: &T,
    format: &FormatArg,
    human: impl Fn(&T) -> Vec<String>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    Ok(output::single(object, &format.read()?, human, out)?)
}

pub(super) fn say(lines: &[String], out: &mut impl Write) -> Result<(), Failure> {
    let mut write = || {
        for line in lines {
            writeln!(out, "{line}")?;
        }
        out.flush()
    };
    Ok(write().map_err(OutputError::Write)?)
}

pub(super) fn warn(warnings: &[String]) {
    for warning in warnings {
        message::warning(warning);
    }
}
