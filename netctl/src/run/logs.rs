//! `netctl service logs` and `netctl task logs`.

use std::io::{self, Write};

use api::cluster::{LogEvent, LogQuery};
use api::{Client, NodeApi as _};

use crate::failure::Failure;
use crate::noun::log;
use crate::output::{Format, Listing, OutputError};
use crate::request::{LogStyle, LogsOf};

/// Prints the logs until the stream ends. Lines that tasks wrote to standard error go to standard error.
pub(super) async fn show(
    client: &Client,
    of: LogsOf,
    query: LogQuery,
    style: &LogStyle,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let (mut logs, is_service) = match of {
        LogsOf::Service(name) => (client.service_logs(&name, &query).await?, true),
        LogsOf::Task(name) => (client.task_logs(&name, &query).await?, false),
        LogsOf::Container(name) => (client.container_logs(&name, &query).await?, false),
    };
    let mut listing = Listing::new(&style.list);
    let mut is_complete = true;
    while let Some(event) = logs.next().await? {
        match event {
            LogEvent::Line(line) if matches!(style.list.format, Format::Human) => {
                let text = log::text(&line, is_service, style.timestamps);
                let written = if line.stream == log::STDERR {
                    // On a terminal, lines are in their order.
                    out.flush().map_err(OutputError::Write)?;
                    io::stderr().write_all(text.as_bytes())
                } else {
                    out.write_all(text.as_bytes())
                };
                written.map_err(OutputError::Write)?;
            }
            LogEvent::Line(line) => listing.show(&[line], out)?,
            LogEvent::Missing(what) => {
                is_complete = false;
                // A closed standard error is no reason to stop.
                let _ = writeln!(io::stderr(), "netctl: {}", what.message);
            }
        }
        if !logs.has_next() {
            out.flush().map_err(OutputError::Write)?;
        }
    }
    if is_complete {
        Ok(())
    } else {
        Err(Failure::Incomplete)
    }
}
