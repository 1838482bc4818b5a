//! This node's part of the traffic map.

use std::collections::BTreeMap;

use agent::TrafficSums;
use api::TrafficRow;

use super::refusal::Refusal;
use crate::Handle;

pub(crate) async fn list(agent: &Handle) -> Result<Vec<TrafficRow>, Refusal> {
    // A connection that closes in between is missed this time, and never counted twice.
    let closed = agent.live.traffic().await?;
    let state = agent.state.borrow().clone();
    let listing = tokio::task::spawn_blocking(move || match &state.topology {
        Some(topology) => agent::traffic::open(topology, &state.node),
        None => Ok(TrafficSums::new()),
    });
    let open = listing.await.unwrap_or_else(|error| Err(error.into()));
    let open = open.map_err(|it| Refusal::Failed(format!("list open connections: {it}")))?;
    let open = rows(open).map(|row| TrafficRow {
        open: row.connections,
        ..row
    });
    Ok(sum(rows(closed).chain(open)))
}

fn rows(sums: TrafficSums) -> impl Iterator<Item = TrafficRow> {
    sums.into_iter()
        .map(|((client, server, port), it)| TrafficRow {
            client,
            server,
            port,
            connections: it.connections,
            open: 0,
            failures: it.failures,
            sent_bytes: it.sent,
            received_bytes: it.received,
            retransmissions: it.retransmissions,
            round_trip_us: it.rtt_us.checked_div(it.connections).unwrap_or(0),
        })
}

/// Adds up the rows with the same client, server and port.
pub(crate) fn sum(rows: impl IntoIterator<Item = TrafficRow>) -> Vec<TrafficRow> {
    let mut sums = BTreeMap::<_, TrafficRow>::new();
    for row in rows {
        let key = (row.client.clone(), row.server.clone(), row.port);
        sums.entry(key).and_modify(|it| it.add(&row)).or_insert(row);
    }
    sums.into_values().collect()
}
