//! Changes the members of the log on the leader until they match the nodes' roles. [`control::next_step`] picks each
//! change.

use std::collections::BTreeMap;
use std::time::Duration;

use control::command::{self, CommandError};
use control::{Step, next_step};
use raft::{Leadership, Log, Manager, Member};
use tokio::time::sleep;
use tracing::{debug, info};

/// Delay before a step is repeated that has failed or has to wait for another manager.
const RETRY: Duration = Duration::from_millis(200);

/// Runs until the log is closed.
pub(super) async fn run(log: Log, manager: Manager) {
    let mut leadership = log.leadership();
    let mut index = 0;
    loop {
        if leadership.wait_for(Leadership::is_leader).await.is_err() {
            return;
        }
        let members = log.members().into_iter();
        let members: BTreeMap<_, _> = members.map(|it| (it.member.id, it.votes)).collect();
        match next_step(&manager.state(), &members, log.id()) {
            None => tokio::select! {
                now = manager.changed(index) => index = now,
                _ = leadership.changed() => {}
            },
            Some(step) => {
                if let Err(error) = apply(&log, &manager, step.clone()).await {
                    debug!(
                        ?step,
                        error = format!("{error:#}"),
                        "cannot change the Raft membership yet"
                    );
                    sleep(RETRY).await;
                }
            }
        }
    }
}

async fn apply(log: &Log, manager: &Manager, step: Step) -> anyhow::Result<()> {
    info!(?step, "changing the Raft membership");
    match step {
        Step::SetRole(node, role) => {
            let setting =
                manager.command(|draft| match command::set_node_role(draft, node, role) {
                    // The node was removed meanwhile.
                    Err(CommandError::Find(_)) => Ok(()),
                    other => other,
                });
            setting.await?;
        }
        Step::AddVoter(it) => {
            let member = Member {
                id: it.raft,
                address: it.address,
            };
            log.add(member).await?;
            log.promote(it.raft).await?;
        }
        Step::RemoveMember(id) => log.remove(id).await?,
        Step::TransferLeadership => log.transfer_leadership().await,
    }
    Ok(())
}
