//! Clients with less than all rights, and clients that do not use the node's own socket.
//!
//! ```text
//! TCP, with a token ──────── Gate ─────────────────┐
//! TLS, with a certificate ── its OU ───────────────┼─► routes of both APIs ─► Restricted ─► NodeApi
//! a task's socket ─► its node ── mutual TLS ─► a manager
//! ```
//!
//! `restricted` is the one check: it applies `rules` to each operation, and `filter` to each answer.

mod bounded;
pub(crate) mod connections;
mod filter;
mod gate;
mod listener;
mod metrics;
mod nodes;
mod restricted;
mod routes;
mod rules;
#[cfg(test)]
mod tests;
mod ui;
mod updates;

use api::{ClientError, Reason};
use axum::http::StatusCode;

pub use self::ui::serve_ui;
pub use bounded::{Bounded, Connection};
pub use gate::{Gate, Transport};
pub use listener::serve_tokens;
pub use metrics::serve_metrics;
pub use nodes::{serve_nodes, serve_tasks};
pub use restricted::restrict;
pub use routes::guard;

fn refusal(status: StatusCode, message: impl Into<String>) -> ClientError {
    ClientError::Refused {
        status: status.as_u16(),
        reason: Reason::Other,
        message: message.into(),
    }
}
