//! Drives the election of `gossip::floating`: feeds it the node's state, and carries out its effects.
//!
//! It runs beside the agent's loop. The data plane answers on every floating address all the time, so a takeover
//! needs no pass: it adds the address to an interface and announces it.

mod effects;
mod hook;
pub(crate) mod keeper;
mod listeners;
mod placement;
mod replies;

use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use gossip::Rng;
use gossip::floating::{Election, Input, Members, Wanted};
use model::chain;
use model::edge::Eligible;
use swim::{Cluster, Snapshot};
use tokio::sync::watch;
use tokio::time::sleep_until;
use tracing::error;

use self::effects::Executor;
use crate::answer::DataplaneView;

/// Runs until the agent ends. Addresses then stay until their leases end, so that a restart keeps them.
pub(crate) async fn run(
    (instance, hook): (String, Option<PathBuf>),
    (mut wanted, mut is_leaving): (watch::Receiver<Wanted>, watch::Receiver<bool>),
    mut cluster: watch::Receiver<Option<Cluster>>,
    view: watch::Receiver<Arc<DataplaneView>>,
    eligible: watch::Sender<Eligible>,
) {
    let mut election = Election::new(
        read_wanted(&wanted, &is_leaving),
        eligible.borrow().clone(),
        hook.as_ref().map(|path| path.display().to_string()),
        Rng::new(RandomState::new().hash_one(&instance)),
        Instant::now(),
    );
    let mut executor = match Executor::new(instance, hook, cluster.clone(), view, eligible) {
        Ok(executor) => executor,
        Err(error) => return error!(error = chain(&error), "cannot hold floating addresses"),
    };
    let mut snapshots: Option<watch::Receiver<Arc<Snapshot>>> = None;
    cluster.mark_changed();
    loop {
        let due = election.poll_timeout();
        let heard = async { snapshots.as_mut()?.changed().await.ok() };
        let timeout = async {
            sleep_until(due?.into()).await;
            Some(())
        };
        let input = tokio::select! {
            changed = wanted.changed() => match changed {
                Ok(()) => Input::Wanted(read_wanted(&wanted, &is_leaving)),
                Err(_) => return,
            },
            Ok(()) = is_leaving.changed() => Input::Wanted(read_wanted(&wanted, &is_leaving)),
            Ok(()) = cluster.changed() => {
                snapshots = cluster.borrow_and_update().as_ref().map(Cluster::snapshots);
                Input::Gossip(snapshots.as_mut().map(read_members))
            }
            Some(()) = heard => Input::Gossip(snapshots.as_mut().map(read_members)),
            Some(answer) = executor.next_answer() => answer,
            Some(()) = timeout => Input::Timeout,
        };
        election.handle(input, Instant::now());
        while let Some(effect) = election.poll_effect() {
            if let Some(answer) = executor.carry_out(effect).await {
                election.handle(answer, Instant::now());
            }
        }
    }
}

fn read_wanted(wanted: &watch::Receiver<Wanted>, is_leaving: &watch::Receiver<bool>) -> Wanted {
    Wanted {
        is_leaving: *is_leaving.borrow(),
        ..wanted.borrow().clone()
    }
}

fn read_members(snapshots: &mut watch::Receiver<Arc<Snapshot>>) -> Members {
    let snapshot = snapshots.borrow_and_update();
    Members {
        tables: snapshot.tables.clone(),
        liveness: snapshot.liveness.clone(),
    }
}
