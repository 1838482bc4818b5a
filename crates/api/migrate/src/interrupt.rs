//! Gives the ports of an interrupted switch back to the cluster that accepts updates: those must reach the clients.
//!
//! netctl does that at a signal. For a command that is killed or loses its connection, the managers wait for the end of its hold.

use std::time::Duration;

use api::cluster::Role;
use futures_util::future::try_join_all;
use model::steering::Handover;

use crate::error::Result;
use crate::journal::{Group, Journal, Phase};
use crate::session::{Migration, unless_aside};
use crate::spec;
use crate::step::Step;
use crate::survey::Survey;
use crate::switch::Side;

/// Time for the nodes to give the ports back.
const TIMEOUT: Duration = Duration::from_secs(3);
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

impl Group {
    /// Whether both clusters may run it. A return closes it for updates before netd's tasks end.
    fn is_switching(&self) -> bool {
        !self.stops_first
            && (self.phase == Phase::Switching || self.phase == Phase::Resuming && !self.is_leaving)
    }
}

impl Migration {
    /// Gives the ports back, if this command has got as far as the hold.
    ///
    /// # Errors
    /// When a cluster does not answer.
    pub async fn interrupt(&self) -> Result<()> {
        if !self.has_held() {
            return Ok(());
        }
        let groups = Journal::read(&self.netd).await?.groups;
        for group in groups.iter().filter(|it| it.is_switching()) {
            // The phase does not tell: the undo of a move resumes, and a move that ends a return switches.
            let own = self.services(Side::Netd, group).await?;
            let (survey, brief) = (self.survey().await?, self.with_timeout(TIMEOUT));
            let swarm = Side::Swarm(survey.manager());
            if group.is_moving(&own) {
                brief.leave_ports(&survey, group).await?;
            } else if self.can_replace(Side::Netd, swarm, group).await? {
                brief
                    .set_ports(&survey, group, Some(Handover::Active))
                    .await?;
            }
        }
        Ok(())
    }

    /// Whether a cluster has its tasks. `--ignore` does not excuse those that the `other` runs.
    async fn can_replace(&self, side: Side<'_>, other: Side<'_>, group: &Group) -> Result<bool> {
        let mut strict = self.quiet();
        strict.options.ignore.clear();
        let lacking = strict.lacking_tasks(side, group).await?.len();
        Ok(lacking == 0
            || self.lacking_tasks(side, group).await?.is_empty()
                && lacking <= strict.lacking_tasks(other, group).await?.len())
    }

    async fn leave_ports(&self, survey: &Survey, group: &Group) -> Result<()> {
        let swarm = Side::Swarm(survey.manager());
        let serves = async || -> Result<bool> {
            let all = self.services(swarm, group).await?;
            let is_stopped = all.iter().any(|it| {
                spec::is_parked(&it.spec)
                    || spec::replicas(&it.spec) == Some(0) && group.services[it.name()].running > 0
            });
            Ok(!is_stopped && self.can_replace(swarm, Side::Netd, group).await?)
        };
        if !serves().await? {
            return Ok(());
        }
        let given = self.set_ports(survey, group, Some(Handover::Standby)).await;
        // The request that parks them may have been on its way.
        if !serves().await? {
            self.set_ports(survey, group, Some(Handover::Active))
                .await?;
        }
        given
    }

    /// Has all managers [`watch`](Self::watch) this command: one may end with it. A switch does not depend on them.
    pub(crate) async fn start_watch(&self, survey: &Survey) -> Result<()> {
        let all = survey.reachable().map(|it| &it.node);
        let starts = all.filter(|it| it.role == Role::Manager).map(|manager| {
            let step = Step::Watch {
                socket: self.options.socket.clone(),
                ignore: self.options.ignore.clone(),
            };
            unless_aside::<()>(false, self.on(manager, step))
        });
        try_join_all(starts).await.map(drop)
    }

    /// Waits for the end of another command's switch, and gives the ports back if that command ends first.
    pub(crate) async fn watch(self) -> Result<()> {
        let watcher = self.with_timeout(Duration::MAX).urgent();
        let pending = async || {
            tokio::time::sleep(WATCH_INTERVAL).await;
            let groups = Journal::read(&self.netd).await?.groups;
            let is_over =
                !groups.iter().any(Group::is_switching) || self.try_hold().await?.is_none();
            Ok(Vec::from_iter((!is_over).then(|| "a switch".to_owned())))
        };
        watcher.quiet().until(pending).await?;
        let given = self.interrupt().await;
        self.release_hold().await;
        given
    }
}
