//! The logs of a stack, service, task or container.

use std::io::{self, IsTerminal as _, Write};
use std::sync::Arc;

use api::cluster::{LogEvent, LogQuery};
use api::{Client, ErrorBody, Feed, Feeder, NodeApi as _};

use super::{stack, until_interrupted};
use crate::args::managed::Logs;
use crate::failure::Failure;
use crate::message;
use crate::noun::log;
use crate::output::{Format, Listing, OutputError, Style, plain};

/// The kind of object that a `logs` command names.
#[derive(Clone, Copy)]
pub(super) enum Origin<'a> {
    /// These services of a stack, or all of them.
    Stack(&'a [String]),
    Service,
    Task,
    Container,
}

/// Prints logs until their stream ends, or until Ctrl-C.
pub(super) async fn show(
    client: &Client,
    origin: Origin<'_>,
    args: &Logs,
    out: &mut impl Write,
) -> Result<(), Failure> {
    until_interrupted(async { print(open(client, origin, args).await?, origin, args, out).await })
        .await
}

async fn open(client: &Client, origin: Origin<'_>, args: &Logs) -> Result<Feed<LogEvent>, Failure> {
    let query = LogQuery {
        follow: args.follow,
        tail: args.tail.0,
        since: args.since,
    };
    Ok(match origin {
        Origin::Stack(services) => {
            let mut logs = Vec::new();
            for service in stack::named(client, &args.name, services).await? {
                logs.push(client.service_logs(&service.id, &query).await?);
            }
            merge(logs, query)
        }
        Origin::Service => client.service_logs(&args.name, &query).await?,
        Origin::Task => client.task_logs(&args.name, &query).await?,
        Origin::Container => client.container_logs(&args.name, &query).await?,
    })
}

/// Lines that tasks wrote to standard error go to standard error.
async fn print(
    mut logs: Feed<LogEvent>,
    origin: Origin<'_>,
    args: &Logs,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let is_stack = matches!(origin, Origin::Stack(_));
    let is_service = is_stack || matches!(origin, Origin::Service);
    let style = Style::from(Format::parse(args.format.as_deref())?);
    let mut listing = Listing::new(&style);
    let terminals = [io::stdout().is_terminal(), io::stderr().is_terminal()];
    let mut is_complete = true;
    while let Some(event) = logs.next().await? {
        match event {
            LogEvent::Line(line) if matches!(style.format, Format::Human) => {
                let mut text = log::text(&line, is_service, args.timestamps);
                if is_stack || terminals[usize::from(line.stream == log::STDERR)] {
                    // One task must not command the terminal, or write over the lines of others.
                    text = plain(&text.replace("\r\n", "\n"));
                }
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
                message::error(&what.message);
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

/// One log of several: in the order of time, or of arrival if they are followed.
fn merge(logs: Vec<Feed<LogEvent>>, query: LogQuery) -> Feed<LogEvent> {
    let (feeder, feed) = Feed::new(logs.len() + 1);
    let feeder = Arc::new(feeder);
    if query.follow {
        for log in logs {
            tokio::spawn(forward(vec![log], feeder.clone()));
        }
    } else {
        tokio::spawn(forward(logs, feeder));
    }
    feed
}

/// Sends the oldest of the logs' next lines, until all have ended.
async fn forward(logs: Vec<Feed<LogEvent>>, to: Arc<Feeder<LogEvent>>) {
    let time = |event: &LogEvent| match event {
        LogEvent::Line(line) => Some(line.time),
        LogEvent::Missing(_) => None,
    };
    let next = async |mut log: Feed<LogEvent>| match log.next().await {
        Ok(event) => Some((event?, Some(log))),
        Err(error) => {
            let message = format!("logs are missing: {error}");
            Some((LogEvent::Missing(ErrorBody { message }), None))
        }
    };
    let mut heads = Vec::new();
    for log in logs {
        heads.extend(next(log).await);
    }
    while let Some(oldest) = (0..heads.len()).min_by_key(|it| time(&heads[*it].0)) {
        let (event, log) = heads.swap_remove(oldest);
        if to.send(vec![event]).await.is_err() {
            return;
        }
        if let Some(log) = log {
            heads.extend(next(log).await);
        }
    }
}
