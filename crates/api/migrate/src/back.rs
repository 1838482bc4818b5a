//! `back`: from netd to the swarm, with all that has been written meanwhile.

mod check;
mod clients;
mod placements;
mod readings;
mod settings;
mod split;
mod undo;
mod volumes;

use std::collections::BTreeSet;

use api::NodeApi as _;
use model::steering::Handover;

use crate::data::idle_copies;
use crate::error::{Error, Result, obstacles, refuse};
use crate::journal::{Group, Journal, Phase, VolumeCopy};
use crate::plan::{groups, select};
use crate::session::Migration;
use crate::step::Step;
use crate::survey::Survey;
use crate::switch::Side;

impl Migration {
    /// Returns these stacks to the swarm, or all if there is none.
    ///
    /// # Errors
    /// When something would be lost, or a step fails.
    pub async fn back(&self, stacks: &[String]) -> Result<()> {
        self.alone(async {
            let (mut journal, survey) = self.open().await?;
            self.check_stop_order(&survey, &journal.groups)?;
            let mut selected = select(groups(&survey, &journal), stacks)?;
            // A group that is down must not wait behind one that cannot return.
            selected.sort_by_key(|it| it.needs_lost_node(&survey));
            // One name may accept the obstacles of several groups, so all are shown.
            let mut reasons = BTreeSet::new();
            for group in &selected {
                reasons.extend(obstacles(
                    self.check_return(&survey, group, &selected).await,
                )?);
                reasons.extend(obstacles(
                    self.check_half_moved(&survey, group, &selected).await,
                )?);
                reasons.extend(obstacles(self.check_untaken(&survey, group).await)?);
                reasons.extend(obstacles(self.check_scaled(
                    Side::Swarm(survey.manager()),
                    &survey,
                    group,
                ))?);
            }
            reasons.extend(obstacles(
                self.check_orphans(&journal, &survey, stacks).await,
            )?);
            refuse(reasons.into_iter().collect())?;
            let all = selected.clone();
            for (index, group) in selected.iter_mut().enumerate() {
                if index > 0 && group.phase != Phase::Swarm {
                    // Earlier groups have taken time, and room.
                    self.check_return(&self.survey().await?, group, &all)
                        .await?;
                }
                let is_awaited = journal.awaited.keys().any(|it| group.has(it));
                if group.phase == Phase::Swarm && !is_awaited {
                    (self.report)(format!("{}: is in the swarm already", group.name()));
                    continue;
                }
                if is_awaited {
                    self.await_tasks(Side::Swarm(survey.manager()), group)
                        .await?;
                    journal.awaited.retain(|it, _| !group.has(it));
                    journal.write(&self.netd).await?;
                }
                self.check_unchanged(group).await?;
                self.return_group(&mut journal, group).await?;
                for it in self.netd.cluster_volumes().await? {
                    if it.options.is_empty()
                        && group.volumes().iter().any(|copy| copy.name == it.name)
                    {
                        (self.warn)(format!(
                            "{}: another copy of {} stays in netd: see `netctl volume export`",
                            it.node.unwrap_or_default(),
                            it.name
                        ));
                    }
                }
                (self.report)(format!("{}: runs in the swarm", group.name()));
                refuse(idle_copies(group, &self.survey().await?))?;
            }
            Ok(())
        })
        .await
    }

    /// A group that does not get as far as the stop of netd's tasks gets its guards again.
    async fn return_group(&self, journal: &mut Journal, group: &mut Group) -> Result<()> {
        if group.phase != Phase::Moved {
            return self.undo(journal, group).await;
        }
        let (survey, moved) = (self.survey().await?, group.clone());
        let mut found = group.clone();
        self.find_volumes(&survey, &mut found).await?;
        let returning = async {
            self.make_way(&survey, &found).await?;
            self.undo(journal, group).await
        };
        let returned = Box::pin(returning).await;
        if !matches!(returned, Ok(()) | Err(Error::Displaced)) && group.phase == Phase::Moved {
            let ended = self.end_holds(&survey, &found).await;
            if let Err(fault) = self.add_guards(&moved).await.and(ended) {
                (self.warn)(format!(
                    "dockerd may mount empty volumes of {} until the next `move` or `back`: {fault}",
                    group.name()
                ));
            }
            let opening = async {
                if std::mem::take(&mut group.is_leaving) {
                    journal.enter(&self.netd, group, Phase::Moved).await?;
                }
                self.label_ports(group, None).await
            };
            if let Err(fault) = opening.await {
                (self.warn)(format!(
                    "netd may refuse updates of {} until the next `move` or `back`: {fault}",
                    group.name()
                ));
            }
            (self.report)(format!("{}: still runs in netd", group.name()));
        }
        returned
    }

    /// Does dockerd's part of a return while netd's tasks still run, so that a fault there stops none of them.
    async fn make_way(&self, survey: &Survey, group: &Group) -> Result<()> {
        if !group.stops_first {
            return Ok(());
        }
        self.park(survey, group).await?;
        self.remove_guards(group).await?;
        let reserve = |copy: &VolumeCopy, service| Step::Reserve {
            name: copy.name.clone(),
            service,
        };
        self.start_holders(survey, group, reserve).await?;
        // Only ports in a handover outlast the removal of their service, so that last replies reach the clients.
        self.set_ports(survey, group, Some(Handover::Active)).await
    }
}
