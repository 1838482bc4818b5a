//! Whether a task works, found out by a command that ends with 0 if it does.

use std::io;
use std::time::{Duration, SystemTime};

use model::spec::Health;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

use crate::{Error, Running, to};

/// What tests have shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Condition {
    /// Not enough yet.
    Starting,
    /// It works.
    Healthy,
    /// It does not.
    Unhealthy,
}

impl Condition {
    /// Docker's word for it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        }
    }
}

/// Results that are kept, as in Docker.
const LOGGED: usize = 5;
/// Exit code of a test without one.
const NO_CODE: i32 = -1;

/// What the last tests of a task have shown.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HealthLog {
    /// What follows from them.
    pub condition: Condition,
    /// How many have failed since the last success.
    pub failures: u32,
    /// The last ones.
    pub tests: Vec<HealthTest>,
}

/// A test that has ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HealthTest {
    /// When it began.
    pub start: SystemTime,
    /// When it ended.
    pub end: SystemTime,
    /// Its exit code; -1 without one.
    pub exit: i32,
    /// The beginning of what it has written.
    pub output: String,
}

/// The tests of a task.
#[derive(Debug)]
pub struct HealthCheck {
    running: Running,
    started: SystemTime,
    tests: Tests,
    next: Instant,
    log: HealthLog,
}

impl HealthCheck {
    /// Begins to test a task, the first time after an interval.
    ///
    /// # Errors
    /// When the task's status cannot be read.
    pub fn new(running: Running, health: Health) -> Result<Self, Error> {
        let started = running.status()?.started.unwrap_or_else(SystemTime::now);
        let tests = Tests {
            health,
            condition: Condition::Starting,
            failures: 0,
        };
        let next = Instant::now() + tests.pause(age(started));
        let log = HealthLog {
            condition: Condition::Starting,
            failures: 0,
            tests: Vec::new(),
        };
        running
            .set_health(&log)
            .map_err(to("save the task's health status"))?;
        Ok(Self {
            running,
            started,
            tests,
            next,
            log,
        })
    }

    /// Tests until the task's condition changes. Nothing is lost when this is dropped and called again.
    pub async fn changed(&mut self) -> Condition {
        loop {
            sleep_until(self.next).await;
            let Health { test, timeout, .. } = &self.tests.health;
            let (start, was_frozen) = (SystemTime::now(), self.running.is_frozen());
            let (exit, output) = match self.running.test(test, *timeout).await {
                Ok((status, output)) => (status.code().unwrap_or(NO_CODE), output),
                Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                    let text = format!("Health check exceeded timeout ({timeout:?})");
                    (NO_CODE, text.into_bytes())
                }
                Err(error) => (NO_CODE, error.to_string().into_bytes()),
            };
            let age = age(self.started);
            // A paused task cannot answer.
            if exit != 0 && (was_frozen || self.running.is_frozen()) {
                self.next = Instant::now() + self.tests.pause(age);
                continue;
            }
            let before = self.tests.condition;
            self.tests.record(exit == 0, age);
            self.log.tests.push(HealthTest {
                start,
                end: SystemTime::now(),
                exit,
                output: String::from_utf8_lossy(&output).into_owned(),
            });
            let old = self.log.tests.len().saturating_sub(LOGGED);
            self.log.tests.drain(..old);
            self.log.condition = self.tests.condition;
            self.log.failures = self.tests.failures;
            // Without room on the disk it is missing in what users are shown.
            let _ = self.running.set_health(&self.log);
            self.next = Instant::now() + self.tests.pause(age);
            if self.tests.condition != before {
                return self.tests.condition;
            }
        }
    }
}

/// How long a task has run; a clock that was set back makes it new.
fn age(started: SystemTime) -> Duration {
    started.elapsed().unwrap_or_default()
}

/// What tests have shown so far, and when the next one is due.
#[derive(Debug)]
struct Tests {
    health: Health,
    condition: Condition,
    failures: u32,
}

impl Tests {
    fn record(&mut self, is_passed: bool, age: Duration) {
        if is_passed {
            self.failures = 0;
            self.condition = Condition::Healthy;
        } else if !self.is_starting(age) {
            self.failures += 1;
            if self.failures >= self.health.retries {
                self.condition = Condition::Unhealthy;
            }
        }
    }

    fn pause(&self, age: Duration) -> Duration {
        if self.is_starting(age) {
            self.health.start_interval
        } else {
            self.health.interval
        }
    }

    /// Whether failures do not count yet.
    fn is_starting(&self, age: Duration) -> bool {
        self.condition == Condition::Starting && age < self.health.start_period
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    fn tests() -> Tests {
        Tests {
            health: Health {
                test: Vec::new(),
                interval: seconds(30),
                timeout: seconds(30),
                retries: 2,
                start_period: seconds(60),
                start_interval: seconds(5),
            },
            condition: Condition::Starting,
            failures: 0,
        }
    }

    #[test]
    fn failures_do_not_count_while_it_starts() {
        let mut tests = tests();
        for age in 0..60 {
            tests.record(false, seconds(age));
        }
        assert_eq!(tests.condition, Condition::Starting);
        assert_eq!(tests.pause(seconds(59)), seconds(5));
        tests.record(false, seconds(60));
        assert_eq!(tests.condition, Condition::Starting);
        tests.record(false, seconds(90));
        assert_eq!(tests.condition, Condition::Unhealthy);
    }

    #[test]
    fn the_first_success_ends_the_start() {
        let mut tests = tests();
        tests.record(true, seconds(5));
        assert_eq!(tests.condition, Condition::Healthy);
        assert_eq!(tests.pause(seconds(5)), seconds(30));
        tests.record(false, seconds(6));
        tests.record(true, seconds(7));
        tests.record(false, seconds(8));
        assert_eq!(tests.condition, Condition::Healthy);
        tests.record(false, seconds(9));
        assert_eq!(tests.condition, Condition::Unhealthy);
        tests.record(true, seconds(10));
        assert_eq!(tests.condition, Condition::Healthy);
    }
}
