//! The reading half of Consul's HTTP API.
//!
//! A [`Query`] is parsed from a request. The [`View`] knows when each entry of the catalog has changed, and an
//! [`Answer`] is the body for one [`Question`], with the index of the last change in its part of the catalog.

mod answer;
mod expression;
mod query;
mod view;
mod wire;

pub use answer::{Answer, agent, members};
pub use query::{BadQuery, Query, Question, Subject};
pub use view::View;

#[cfg(test)]
mod tests;
