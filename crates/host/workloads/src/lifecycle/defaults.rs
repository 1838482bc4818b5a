//! Health check and stop signal of a process that is merged with its image, with Docker's defaults.

use std::time::Duration;

use model::spec::{Health, Process};
use runtime::Signal;

/// Stands in the place of a test for none, also where the image has one.
const NONE: &str = "NONE";
const INTERVAL: Duration = Duration::from_secs(30);
const START_INTERVAL: Duration = Duration::from_secs(5);
const RETRIES: u32 = 3;

/// How to find out whether a task works; `None` if it does as soon as it runs.
pub(crate) fn health(process: &Process) -> Option<Health> {
    let health = process.health.clone();
    let health = health.filter(|it| !it.test.is_empty() && it.test != [NONE])?;
    let time = |stated: Duration, default| if stated.is_zero() { default } else { stated };
    Some(Health {
        interval: time(health.interval, INTERVAL),
        timeout: time(health.timeout, INTERVAL),
        retries: Some(health.retries)
            .filter(|it| *it != 0)
            .unwrap_or(RETRIES),
        start_interval: time(health.start_interval, START_INTERVAL),
        ..health
    })
}

/// The signal that asks a task to end. One that names no signal was started by another netd: this one would have refused it.
pub(crate) fn stop_signal(process: &Process) -> Signal {
    let named = process.stop_signal.as_deref();
    named.and_then(|it| it.parse().ok()).unwrap_or(Signal::TERM)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked_by(test: &[&str]) -> Process {
        Process {
            health: Some(Health {
                test: test.iter().map(|it| (*it).to_owned()).collect(),
                interval: Duration::from_secs(2),
                timeout: Duration::ZERO,
                retries: 0,
                start_period: Duration::ZERO,
                start_interval: Duration::ZERO,
            }),
            ..Process::default()
        }
    }

    #[test]
    fn a_check_needs_a_test_and_gets_defaults_for_the_rest() {
        let found = health(&checked_by(&["true"])).unwrap();
        let times = [found.interval, found.timeout, found.start_interval];
        assert_eq!(times.map(|it| it.as_secs()), [2, 30, 5]);
        assert_eq!(found.retries, 3);
        assert_eq!(health(&checked_by(&["NONE"])), None);
        assert_eq!(health(&checked_by(&[])), None);
    }
}
