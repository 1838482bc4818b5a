//! Keeps other deploys of a stack out while one is under way.

use std::time::Duration;
use std::{env, fs, process};

use api::{Client, HoldRequest, NodeApi as _, StackHold};
use tokio::time::{Instant, sleep, timeout};

use super::console::Console;
use crate::args::stack::Waiting;
use crate::failure::Failure;

/// Interval of renewals, a quarter of the lease.
const RENEW: Duration = Duration::from_secs(5);
/// Interval of attempts while another client holds the stack.
const RETRY: Duration = Duration::from_millis(500);

/// Does `work` while holding the console's stack. It gets the ID of the hold, unless the cluster is too old for one.
pub(super) async fn holding<'a>(
    client: &Client,
    waiting: &Waiting,
    console: &mut Console<'a>,
    work: impl AsyncFnOnce(Option<String>, &mut Console<'a>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let stack = console.outcome.name.clone();
    let Some(id) = take(client, waiting, console).await? else {
        console.warn("other deploys of the stack are not kept out until every node runs this release of netd".to_owned());
        return work(None, console).await;
    };
    let renewing = async {
        loop {
            sleep(RENEW).await;
            // After other errors the hold lasts until another client takes it, and then the next step is refused.
            if let Ok(StackHold::Refused(reason)) = client
                .hold_stack(&stack, &HoldRequest::Renew(id.clone()))
                .await
            {
                return Err(Failure::Over(reason));
            }
        }
    };
    let result = tokio::select! {
        result = work(Some(id.clone()), console) => result,
        lost = renewing => lost,
    };
    // It runs out by itself.
    let _ = timeout(RENEW, client.hold_stack(&stack, &HoldRequest::Release(id))).await;
    result
}

async fn take(
    client: &Client,
    waiting: &Waiting,
    console: &mut Console<'_>,
) -> Result<Option<String>, Failure> {
    let user = env::var("SUDO_USER").or_else(|_| env::var("USER"));
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let request = HoldRequest::Take {
        holder: format!(
            "{}@{}, process {}",
            user.as_deref().unwrap_or("someone"),
            host.trim(),
            process::id()
        ),
        force: waiting.force,
    };
    let (start, limit) = (Instant::now(), Duration::from_millis(waiting.timeout));
    let mut has_told = false;
    loop {
        let reason = match client.hold_stack(&console.outcome.name, &request).await {
            Ok(StackHold::Held(id)) => return Ok(Some(id)),
            Ok(StackHold::Refused(reason)) => reason,
            Ok(StackHold::None) => return Ok(None),
            Err(error) if error.status() == Some(404) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        if !limit.is_zero() && start.elapsed() > limit {
            return Err(Failure::Over(format!(
                "{reason}: try again, or take over with --force"
            )));
        }
        if !std::mem::replace(&mut has_told, true) {
            console.warn(format!("{reason}: waiting for that; --force takes over"));
        }
        sleep(RETRY).await;
    }
}
