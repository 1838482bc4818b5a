//! The one list of a cluster's problems, which netctl, the web UI, `doctor`, the metrics and the alerts read.
//!
//! Each problem follows from the state and from a manager's [`Observations`]. Planned work, such as a deploy or a drain, is no
//! problem however long it takes: a missing task counts only if a record says why it is missing. A [`Tracker`] works on the
//! differences between states.

mod certificates;
mod code;
mod data;
mod nodes;
mod services;
#[cfg(test)]
mod tests;
mod tracker;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use model::Id;

use crate::command_line::netctl;
use crate::object::{Alert, ProblemRecord};
use crate::state::State;
use crate::time::Time;
pub use code::Code;
pub(crate) use services::is_short;
pub use services::{given_up, is_late, recent_failures};
pub use tracker::Tracker;

/// Maximum length of a cause in bytes. It may quote the output of programs.
const MAX_CAUSE: usize = 1024;

/// Something that needs the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The code's topic and the object, as in `service/web`. It stays the same while the problem lasts, even if the code changes.
    pub key: String,
    pub code: Code,
    /// The name of the node, service, volume, address, certificate or alert.
    pub object: String,
    pub title: String,
    pub cause: String,
    pub since: Time,
    /// Whether something is down, or data is in danger.
    pub is_critical: bool,
    /// A command line that works in the present state.
    pub next: String,
    /// The node on which that command has to run; `None` for any manager.
    pub next_on: Option<String>,
    /// The key of the problem that causes this one. That problem is no effect itself.
    pub effect_of: Option<String>,
    /// The ended task whose output may explain the problem.
    pub task: Option<Id>,
}

/// Facts that a manager has besides the state.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// `None` while the manager has a quorum.
    pub isolation: Option<Isolation>,
    /// The faults of floating addresses, from gossip.
    pub addresses: Vec<(IpAddr, String)>,
}

/// The view of a manager without a quorum, whose state no longer says which nodes are down.
#[derive(Clone, Debug)]
pub struct Isolation {
    /// The name of this manager.
    pub manager: String,
    pub since: Time,
    /// The nodes that do not answer it, each with the start of its silence.
    pub silent: BTreeMap<Id, Time>,
}

impl Problem {
    fn new(code: Code, object: &str, cause: &str, since: Time, next: String) -> Self {
        Self {
            key: code.key(object),
            code,
            object: object.to_owned(),
            title: code.title(object),
            cause: cause[..cause.floor_char_boundary(MAX_CAUSE)].to_owned(),
            since,
            is_critical: code.is_critical(),
            next,
            next_on: None,
            effect_of: None,
            task: None,
        }
    }
}

/// The records of the problems that have not ended, by key.
pub(crate) fn open_records(state: &State) -> BTreeMap<&str, &Arc<ProblemRecord>> {
    let open = state
        .all::<ProblemRecord>()
        .filter(|record| record.ended.is_none());
    open.map(|record| (record.key.as_str(), record)).collect()
}

fn of_addresses(faults: &[(IpAddr, String)], now: Time) -> impl Iterator<Item = Problem> {
    faults
        .chunk_by(|one, next| one.0 == next.0)
        .map(move |faults| {
            let causes = Vec::from_iter(faults.iter().map(|(_, fault)| fault.as_str()));
            Problem::new(
                Code::AddressFault,
                &faults[0].0.to_string(),
                &causes.join("; "),
                now,
                netctl(&["address", "ls", "--no-trunc"]),
            )
        })
}

fn of_alert(alert: &Alert) -> Option<Problem> {
    let failure = alert.delivery.as_ref();
    let failure = failure.filter(|delivery| !delivery.error.is_empty())?;
    let cause = format!(
        "{}; a successful `netctl alert test {}` ends this problem",
        failure.error, alert.name
    );
    let next = netctl(&["alert", "ls"]);
    Some(Problem::new(
        Code::AlertFails,
        &alert.name,
        &cause,
        failure.since,
        next,
    ))
}
