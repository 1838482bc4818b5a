//! `netctl events`.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::{Duration, UNIX_EPOCH};

use api::{Client, Event, HistoryQuery, NodeApi as _, Timestamp};

use super::print::warn;
use crate::args::monitoring::Events;
use crate::failure::Failure;
use crate::message;
use crate::output::Listing;
use crate::watch::Pace;

/// Time before the newest event from which a watch asks again: managers answer late, and their clocks differ.
const OVERLAP: Duration = Duration::from_secs(60);

pub(super) async fn show(
    client: &Client,
    options: &Events,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let (mut query, is_watching) = (options.query(), options.watch);
    let style = options.format.read()?.into();
    let (mut pace, mut listing) = (Pace::new(), Listing::new(&style));
    let (mut shown, mut warned) = (None::<Vec<Event>>, Vec::new());
    while is_watching || shown.is_none() {
        let Some(mut history) = pace.next(client.history(&query)).await? else {
            continue;
        };
        if history.has_more {
            let count = history.events.len();
            history.warnings.push(format!(
                "only the newest {count} events are shown: raise --limit"
            ));
            query.since = history.events.first().map(|it| it.time);
        }
        if shown.is_none() && history.events.is_empty() && !is_watching {
            message::note("no events match");
        }
        if history.warnings != warned {
            warn(&history.warnings);
            warned = history.warnings;
        }
        let shown = shown.get_or_insert_default();
        let known: BTreeSet<_> = shown.iter().map(key).collect();
        let new = history.events.iter().filter(|it| !known.contains(&key(it)));
        let new: Vec<_> = new.cloned().collect();
        listing.show(&new, out)?;
        shown.extend(new);
        let newest = history
            .events
            .last()
            .map(|it| it.time.0.max(UNIX_EPOCH + OVERLAP));
        query.since = query.since.max(newest.map(|it| Timestamp(it - OVERLAP)));
        query.limit = Some(HistoryQuery::MAX_LIMIT);
        shown.retain(|it| {
            query
                .since
                .is_none_or(|since| it.time.0 + OVERLAP >= since.0)
        });
    }
    Ok(())
}

/// The time of a shared event depends on the managers that have answered.
fn key(event: &Event) -> (Option<(Timestamp, &str)>, &str, &str, u64) {
    let origin = (!event.is_shared).then_some((event.time, event.node.as_str()));
    (origin, &event.id, &event.action, event.version)
}
