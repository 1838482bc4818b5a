//! Looks at objects again as soon as they change.

use std::time::Duration;

use api::{Client, ClientError, Mark, NodeApi as _, Subject};
use tokio::time::{Instant, sleep};

/// Longest time between two looks: some verdicts change with time alone.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(1);
/// Least time between two looks.
const MIN_PAUSE: Duration = Duration::from_millis(20);
/// Pause after a look, as a multiple of its duration: a service with many tasks changes all the time, and would keep a manager busy.
const PAUSE_FACTOR: u32 = 3;
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// Pause after a failed request, as during an election.
const RETRY: Duration = Duration::from_millis(100);

/// Some objects of one kind.
pub(super) struct Changes<'a> {
    client: &'a Client,
    kind: Subject,
    names: Vec<String>,
    /// From just before the last look, so that no change is missed.
    mark: Option<Mark>,
    pause: Duration,
}

impl<'a> Changes<'a> {
    pub(super) fn of(client: &'a Client, kind: Subject, names: &[String]) -> Self {
        Self {
            client,
            kind,
            names: names.to_vec(),
            mark: None,
            pause: Duration::ZERO,
        }
    }

    pub(super) fn of_one(client: &'a Client, kind: Subject, name: &str) -> Self {
        Self::of(client, kind, &[name.to_owned()])
    }

    /// Awaits `read` once the objects have changed since the last look, or after `limit`. The first look does not wait, nor does one
    /// with a limit of zero.
    pub(super) async fn look<T>(
        &mut self,
        limit: Duration,
        read: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        if !limit.is_zero() && !self.pause.is_zero() {
            sleep(self.pause).await;
        }
        let (since, rest) = (
            self.mark.map(|mark| mark.digest),
            limit.saturating_sub(self.pause),
        );
        self.mark = self
            .client
            .await_change(self.kind, &self.names, since, rest)
            .await
            .ok();
        let begin = Instant::now();
        let result = read.await;
        self.mark = self.mark.filter(|_| result.is_ok());
        let least = if self.mark.is_some() {
            MIN_PAUSE
        } else {
            RETRY
        };
        let took = if result.is_ok() {
            begin.elapsed()
        } else {
            Duration::ZERO
        };
        self.pause = (took * PAUSE_FACTOR).clamp(least, MAX_PAUSE);
        result
    }

    /// Whether, at the last look, the services were settled, and none of their tasks had changed for this long.
    pub(super) fn were_quiet_for(&self, time: Duration) -> bool {
        self.mark.is_some_and(|mark| {
            mark.is_settled
                && mark
                    .unchanged_ms
                    .is_none_or(|millis| Duration::from_millis(millis) >= time)
        })
    }
}
