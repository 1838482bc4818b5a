//! `netctl traffic --http`.

use std::collections::BTreeMap;
use std::io::Write;

use api::{Client, HttpRow, HttpTraffic, NodeApi as _};

use super::print::warn;
use crate::failure::Failure;
use crate::message;
use crate::output::{Format, Listing, Style};
use crate::watch::Pace;

pub(super) async fn show(
    client: &Client,
    stack: Option<String>,
    is_watching: bool,
    format: Option<&str>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    if format == Some("dot") {
        let reason =
            "only connections have a graph: use `netctl traffic --format dot` without --http";
        return Err(Failure::Over(reason.to_owned()));
    }
    let (mut pace, mut shown) = (Pace::new(), None::<HttpTraffic>);
    let style = Style::from(Format::parse(format)?);
    let mut listing = Listing::new(&style);
    while is_watching || shown.is_none() {
        let Some(traffic) = pace.next(client.http_traffic(stack.clone(), None)).await? else {
            continue;
        };
        let before = shown.unwrap_or_default();
        if before.warnings != traffic.warnings {
            warn(&traffic.warnings);
        }
        let known = BTreeMap::from_iter(before.rows.iter().map(|row| (key(row), row)));
        let changed = traffic
            .rows
            .iter()
            .filter(|row| known.get(&key(row)) != Some(row));
        listing.show(&Vec::from_iter(changed.cloned()), out)?;
        shown = Some(traffic);
    }
    Ok(())
}

/// Points from the table of connections to that of requests, if there are routes.
pub(super) async fn hint(client: &Client) {
    let routes = client.http_routes(None).await;
    if routes.is_ok_and(|all| !all.routes.is_empty()) {
        message::note(
            "the cluster has HTTP routes: see their requests with `netctl traffic --http`",
        );
    }
}

fn key(row: &HttpRow) -> (&str, &str) {
    (&row.route, &row.task_id)
}
