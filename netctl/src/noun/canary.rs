//! Canaries: their table, and their lines in `service inspect`.

use std::time::SystemTime;

use api::Timestamp;
use api::cluster::{Canary, CanaryState, CanaryTraffic, TaskSpec};

use super::requests::error_share;
use crate::cell;
use crate::output::{Row, Shown, Width};

impl Shown for Canary {
    fn example() -> Self {
        Self {
            service: "web".to_owned(),
            state: CanaryState::Open,
            reason: String::new(),
            started: Timestamp(SystemTime::UNIX_EPOCH),
            share: 10,
            replicas: 1,
            running: 1,
            max_errors: Some(200),
            task: TaskSpec::default(),
            traffic: Some(CanaryTraffic::default()),
        }
    }
}

impl Row for Canary {
    const HEADERS: &'static [&'static str] = &[
        "SERVICE",
        "SHARE",
        "READY",
        "REQUESTS",
        "ERRORS",
        "STABLE ERRORS",
        "STATE",
    ];

    fn cells(&self, _: Width) -> Vec<String> {
        let traffic = self.traffic.unwrap_or_default();
        vec![
            self.service.clone(),
            format!("{}%", self.share),
            ready(self),
            cell::optional(self.traffic.map(|traffic| traffic.requests)),
            error_share(traffic.errors, traffic.requests),
            error_share(traffic.stable_errors, traffic.stable_requests),
            state(self),
        ]
    }

    fn reference(&self) -> String {
        self.service.clone()
    }
}

/// The lines of a canary in the long form of its service.
pub(super) fn describe(canary: &Canary) -> Vec<String> {
    let container = canary.task.container.as_ref();
    let image = container.map(|container| &container.image);
    let limit = canary
        .max_errors
        .map(|hundredths| format!("{}%", f64::from(hundredths) / 100.0));
    vec![
        format!("Canary:\t{}", state(canary)),
        format!("Canary started:\t{}", canary.started),
        format!("Canary image:\t{}", cell::optional(image)),
        format!("Canary running:\t{}", ready(canary)),
        format!("Canary share:\t{}%", canary.share),
        format!(
            "Canary errors:\t{}",
            limit.map_or_else(|| "no limit".to_owned(), |limit| format!("at most {limit}"))
        ),
    ]
}

fn ready(canary: &Canary) -> String {
    let has_tasks = canary.state != CanaryState::Aborted;
    cell::optional(has_tasks.then(|| format!("{}/{}", canary.running, canary.replicas)))
}

fn state(canary: &Canary) -> String {
    match canary.reason.as_str() {
        "" => canary.state.as_str().to_owned(),
        reason => format!(
            "{}: {}",
            canary.state.as_str(),
            reason.replace(char::is_control, " ")
        ),
    }
}
