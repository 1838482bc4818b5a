//! Does the work that `control::certificates` asks for, while this manager is the leader.
//!
//! The driver runs beside the leader's decisions, and each conversation with the CA in a task of its own.

use std::time::Duration;

use control::certificates::{self, Work};
use control::{Certificate, State, Time};
use raft::{Manager, NotDone};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{debug, warn};

use super::acme;
use crate::ThisNode;

/// Least time between two looks at the state.
const PAUSE: Duration = Duration::from_millis(250);
/// Pause after the log has refused a record.
const RETRY: Duration = Duration::from_secs(5);
/// Longest wait for a time of the cluster's clock, which may jump.
const LONGEST_WAIT: Duration = Duration::from_mins(10);

/// Runs until netd ends.
pub async fn run_certificates(agent: ThisNode) {
    let mut managers = agent.manager.clone();
    loop {
        let manager = managers.borrow_and_update().clone();
        let driving = async {
            if let Some(manager) = manager {
                let mut leadership = manager.leadership();
                while leadership.wait_for(|now| now.is_leader()).await.is_ok() {
                    tokio::select! {
                        () = async { loop { lead(&manager).await; } } => {}
                        changed = leadership.changed() => if changed.is_err() { break },
                    }
                }
            }
            std::future::pending().await
        };
        if tokio::select! { changed = managers.changed() => changed.is_err(), () = driving => true }
        {
            return;
        }
    }
}

/// Ends, with all its work, when the CA changes.
async fn lead(manager: &Manager) {
    let acme = certificates::acme(&manager.state()).cloned();
    let (mut running, mut tasks) = (Vec::new(), JoinSet::new());
    // The state of the last plan, and the time of the next one.
    let (mut seen, mut wake) = (State::default(), None::<Time>);
    loop {
        let (index, mut state) = manager.indexed_state();
        let is_due = wake.is_some_and(|wake| wake <= manager.now());
        if is_due || certificates::have_changed(&seen, &state) {
            let now = manager.now();
            wake = match follow_routes(manager).await {
                Ok(latest) if certificates::acme(&latest) != acme.as_ref() => return,
                Ok(latest) => {
                    let plan = certificates::plan(&latest, &running, now);
                    for work in plan.start {
                        running.push(work);
                        tasks.spawn(attempt(manager.clone(), latest.clone(), work));
                    }
                    plan.wake
                }
                Err(error) => {
                    debug!(%error, "the certificates do not follow the routes yet");
                    Some(now.after(RETRY))
                }
            };
        }
        // A kept state makes the next change copy parts of its tables.
        if !certificates::exist(&state) {
            state = State::default();
        }
        seen = state;
        sleep(PAUSE).await;
        let wait = wake.map(|wake| wake.since(manager.now()).min(LONGEST_WAIT));
        tokio::select! {
            _ = manager.changed(index) => {}
            () = sleep(wait.unwrap_or_default()), if wait.is_some() => {}
            Some(ended) = tasks.join_next() => match ended {
                Ok(work) => {
                    running.retain(|other| *other != work);
                    wake = Some(Time(0));
                }
                Err(_) => return sleep(RETRY).await,
            },
        }
    }
}

/// Returns the newest state. That of a new leader may lack the order that its predecessor has stored.
async fn follow_routes(manager: &Manager) -> Result<State, NotDone> {
    let following = manager.command(|draft| {
        certificates::follow_routes(draft);
        Ok(())
    });
    following.await?;
    Ok(manager.latest().await?)
}

async fn attempt(manager: Manager, state: State, work: Work) -> Work {
    let Err(failure) = Box::pin(acme::execute(&manager, &state, work)).await else {
        return work;
    };
    let certificate = match work {
        Work::Register => None,
        Work::Order(id) | Work::Inquire(id) => state.get::<Certificate>(id),
    };
    let host = certificate.map(|certificate| certificate.name.as_str());
    warn!(host, error = ?failure.text, "a request to the CA has failed, and is tried again later");
    let recording = manager.command(|draft| {
        certificates::note_failure(draft, &state, work, &failure);
        Ok(())
    });
    if let Err(error) = recording.await {
        debug!(%error, "the failure is not recorded");
        sleep(RETRY).await;
    }
    work
}
