//! Keeps other deploys of a stack out while one is under way.

use std::time::Duration;
use std::{env, process};

use api::{Client, HoldRequest, NodeApi as _, StackHold};
use tokio::time::{Instant, sleep, timeout};

use super::console::Console;
use crate::args::stack::Waiting;
use crate::failure::Failure;

/// Interval of renewals, a quarter of the lease.
const RENEW: Duration = Duration::from_secs(5);
/// Interval of attempts while another client holds the stack.
const RETRY: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Hold {
    pub(super) id: String,
    /// Whether another client has held the stack meanwhile.
    pub(super) has_waited: bool,
}

/// Does `work` while holding the console's stack.
pub(super) async fn holding<'a>(
    client: &Client,
    waiting: &Waiting,
    console: &mut Console<'a>,
    work: impl AsyncFnOnce(Hold, &mut Console<'a>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let stack = console.outcome.name.clone();
    let hold = take(client, waiting, console).await?;
    let id = hold.id.clone();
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
        result = work(hold, console) => result,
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
) -> Result<Hold, Failure> {
    let user = env::var("SUDO_USER").or_else(|_| env::var("USER"));
    let host = rustix::system::uname();
    let request = HoldRequest::Take {
        holder: format!(
            "{}@{}, process {}",
            user.as_deref().unwrap_or("someone"),
            host.nodename().to_string_lossy(),
            process::id()
        ),
        force: waiting.force,
        force_data: false,
    };
    let (start, limit) = (Instant::now(), Duration::from_millis(waiting.timeout));
    let mut has_waited = false;
    loop {
        let reason = match client.hold_stack(&console.outcome.name, &request).await? {
            StackHold::Held(id) => return Ok(Hold { id, has_waited }),
            StackHold::Refused(reason) => reason,
            StackHold::None => {
                let text = "the managers cannot lock the stack against other deploys until their upgrade is finished: see `netctl cluster inspect`";
                return Err(Failure::Over(text.to_owned()));
            }
        };
        if !limit.is_zero() && start.elapsed() > limit {
            return Err(Failure::Over(format!(
                "{reason}: try again, or take over with --force"
            )));
        }
        if !std::mem::replace(&mut has_waited, true) {
            console.warn(format!(
                "{reason}: waiting for the other command to end; --force takes over"
            ));
        }
        sleep(RETRY).await;
    }
}
