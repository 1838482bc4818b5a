//! `netctl trace`.

use std::collections::BTreeMap;
use std::io::Write;

use api::{Client, NodeApi as _, Trace, TraceQuestion};

use super::print;
use crate::args::FormatArg;
use crate::failure::Failure;
use crate::noun::trace::{Ends, describe};

mod probe;

pub(super) async fn execute(
    first: Client,
    others: Vec<Client>,
    ends: Ends,
    format: &FormatArg,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let trace = match ends.sending() {
        None => follow(first, others, ends.question()).await?,
        Some(timeout) => probe::send(first, others, ends.question(), timeout).await?,
    };
    print::object(&trace, format, describe, out)
}

/// Asks one netd after the other what becomes of a packet, as far as their sockets are known.
async fn follow(
    first: Client,
    others: Vec<Client>,
    question: TraceQuestion,
) -> Result<Trace, Failure> {
    let mut trace = first.trace(&question).await?;
    let mut clients = BTreeMap::new();
    if trace.next.is_some() {
        if others.is_empty() {
            match first.cluster_trace(&question).await {
                // Not a manager.
                Err(error) if matches!(error.status(), Some(404 | 503)) => {}
                answer => return Ok(answer?),
            }
        }
        for client in others.into_iter().chain([first]) {
            clients.insert(client.status().await?.node, client);
        }
    }
    while let Some(next) = trace.next.take() {
        // Query each node once: a second visit means a loop.
        let Some(client) = clients.remove(&next.node) else {
            trace.next = Some(next);
            break;
        };
        trace.extend(client.trace(&next.question).await?);
    }
    match &trace.next {
        Some(next) if trace.hops.is_empty() => Err(Failure::Elsewhere(next.node.clone())),
        _ => Ok(trace),
    }
}
