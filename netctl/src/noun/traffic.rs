//! The traffic map, as a table and as a graph.

use std::time::Duration;

use api::TrafficRow;

use crate::cell;
use crate::output::{Row, Shown, Width};

impl Shown for TrafficRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for TrafficRow {
    const HEADERS: &'static [&'static str] = &[
        "CLIENT",
        "SERVER",
        "PORT",
        "CONNECTIONS",
        "OPEN",
        "FAILED",
        "SENT",
        "RECEIVED",
        "RETRANSMITTED",
        "RTT",
    ];

    fn cells(&self, _: Width) -> Vec<String> {
        let time = (self.connections > 0).then(|| Duration::from_micros(self.round_trip_us));
        vec![
            self.client.clone(),
            self.server.clone(),
            self.port.to_string(),
            self.connections.to_string(),
            self.open.to_string(),
            self.failures.to_string(),
            cell::bytes(self.sent_bytes),
            cell::bytes(self.received_bytes),
            self.retransmissions.to_string(),
            cell::optional(time.map(cell::short_span)),
        ]
    }

    fn reference(&self) -> String {
        self.client.clone()
    }
}

/// A graph in Graphviz's language. Edges with failures are red.
pub(crate) fn graph(rows: &[TrafficRow]) -> String {
    let quoted = |name: &str| format!("\"{}\"", name.escape_default());
    let edges = rows.iter().map(|it| {
        let (ends, bytes) = (
            [&it.client, &it.server].map(|it| quoted(it)).join(" -> "),
            cell::bytes(it.sent_bytes + it.received_bytes),
        );
        let label = format!("port {}\\n{} connections, {bytes}", it.port, it.connections);
        match it.failures {
            0 => format!("  {ends} [label=\"{label}\"];\n"),
            failures => format!("  {ends} [label=\"{label}\\n{failures} failed\", color=red];\n"),
        }
    });
    format!(
        "digraph traffic {{\n  rankdir=LR;\n{}}}\n",
        edges.collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text_in_the_graph() {
        let row = TrafficRow {
            client: "a\" -> \"b\\".to_owned(),
            server: "db".to_owned(),
            port: 80,
            failures: 2,
            ..TrafficRow::default()
        };
        let edge = r#"  "a\" -> \"b\\" -> "db" [label="port 80\n0 connections, 0B\n2 failed", color=red];"#;
        assert_eq!(graph(&[row]).lines().nth(2), Some(edge));
    }
}
