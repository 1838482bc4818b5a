//! Options of `netctl events` and `netctl ui`.

use api::{Event, HistoryQuery, Timestamp};
use clap::builder::NonEmptyStringValueParser;

use super::FormatArg;
use super::value::since;

/// Selects events.
#[derive(Debug, clap::Args)]
pub(crate) struct Events {
    /// Show events since a time: 2026-12-22T08:00:00Z, or 24h for a day ago
    #[arg(long, value_name = "TIME", value_parser = since)]
    since: Option<Timestamp>,
    /// Show events until a time
    #[arg(long, value_name = "TIME", value_parser = since, conflicts_with = "watch")]
    until: Option<Timestamp>,
    /// Only events of a service and its tasks, even if the service is removed
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    service: Option<String>,
    /// Only events of a stack
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    stack: Option<String>,
    /// Only events of a node and its tasks, including the events that only the node itself has stored
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    node: Option<String>,
    /// Only events of a type; `request` shows who changed what
    #[arg(long = "type", value_name = "TYPE", value_parser = Event::KINDS)]
    kind: Option<String>,
    /// Only failures and other warnings
    #[arg(long)]
    warnings: bool,
    /// Include routine events, such as those of containers, images and volumes
    #[arg(short, long)]
    all: bool,
    /// Show at most so many of the newest events
    #[arg(short = 'n', long, value_name = "NUMBER", default_value_t = HistoryQuery::DEFAULT_LIMIT)]
    limit: usize,
    /// Keep printing new events
    #[arg(short, long)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) format: FormatArg,
}

impl Events {
    pub(crate) fn query(&self) -> HistoryQuery {
        let text = |it: &Option<String>| it.clone().unwrap_or_default();
        HistoryQuery {
            since: self.since,
            until: self.until,
            service: text(&self.service),
            stack: text(&self.stack),
            node: text(&self.node),
            kind: text(&self.kind),
            warnings: self.warnings,
            // These types have only routine events.
            all: self.all || ["container", "image", "volume"].contains(&text(&self.kind).as_str()),
            limit: Some(self.limit),
        }
    }
}

/// The listener of the web UI.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Ui {
    /// Port on 127.0.0.1 [default: 9324, or any free one if that is taken]
    #[arg(short, long)]
    pub(crate) port: Option<u16>,
    /// Offer no actions, such as scale and drain
    #[arg(long)]
    pub(crate) read_only: bool,
}
