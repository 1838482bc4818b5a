//! The web UI: its files, and the few routes that its page calls. It reads [`api::NodeApi`] and stores nothing.
//!
//! ```text
//! browser ─► guard ─┬─► files (web/, embedded)
//!                   └─► Access ─► Session ─┬─► view: one stream with all that a screen shows
//!                                          └─► action
//! ```
//!
//! `netctl ui` serves it with [`Codes`], and netd with its tokens.
#![forbid(unsafe_code)]

mod access;
mod action;
mod files;
mod guard;
mod logs;
mod routes;
#[cfg(test)]
mod tests;
mod view;

pub use access::{Access, Codes, Session};
pub use routes::router;
