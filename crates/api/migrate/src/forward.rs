//! `move`: from the swarm to netd.
//!
//! | phase | without volumes | with volumes |
//! |---|---|---|
//! | `Starting` | netd's tasks start, with their ports on standby | netd gets the services, without tasks |
//! | `Switching` | the ports switch, and the swarm's tasks stop | the swarm's tasks stop, the volumes move, netd's tasks start |

use std::collections::BTreeSet;
use std::time::Duration;

use api::NodeApi as _;
use futures_util::future::join_all;
use model::spec::unnamed_volume;
use model::steering::Handover;
use serde_json::Value;

use crate::code::Code;
use crate::data::{foreign_users, locate, other_copies};
use crate::engine::Call;
use crate::error::{Error, Result, refuse};
use crate::finding::{Finding, Remarks, lines};
use crate::guards::late_files;
use crate::journal::{Group, Journal, Phase, VolumeCopy};
use crate::objects::items;
use crate::plan::{changed, check_doctors, groups, removed, select};
use crate::room::{check_room, start_order};
use crate::session::Migration;
use crate::spec;
use crate::step::{Secrets, Step};
use crate::survey::Survey;
use crate::switch::Side;

/// Time for the swarm's tasks of an unfinished return, before a move does without them.
const RESUME_TIMEOUT: Duration = Duration::from_secs(20);

impl Migration {
    /// Moves these stacks, or all if there is none, and continues an interrupted move.
    ///
    /// # Errors
    /// When something blocks any of them, or a move fails. That one is then undone.
    pub async fn move_stacks(&self, stacks: &[String]) -> Result<()> {
        self.alone(async {
            let (mut journal, survey) = self.open().await?;
            refuse(survey.absences())?;
            self.check_stop_order(&survey, &journal.groups)?;
            let mut selected = select(groups(&survey, &journal), stacks)?;
            // An interrupted group may be down, and must not wait for an obstacle of a moved one.
            selected.sort_by_key(|it| it.phase == Phase::Moved);
            for mut group in selected.into_iter().filter(|it| it.phase != Phase::Swarm) {
                self.check_untaken(&survey, &group).await?;
                self.check_scaled(Side::Netd, &survey, &group)?;
                if group.phase == Phase::Resuming
                    && !group.stops_first
                    && self.services(Side::Netd, &group).await?.len() == group.services.len()
                {
                    // netd still serves, and the swarm's tasks may never start.
                    journal
                        .enter(&self.netd, &mut group, Phase::Switching)
                        .await?;
                }
                if group.phase == Phase::Moved {
                    self.park_again(&survey, &group).await?;
                } else if group.phase == Phase::Switching
                    && is_current(&group, &survey)
                    && !has_newcomer(&group, &survey, &journal)
                {
                    let switched = self.switch(&mut journal, &survey, &mut group).await;
                    if let Some(error) = switched.as_ref().err().filter(|it| it.undoes_move()) {
                        (self.warn)(format!("{}: {error}", group.name()));
                        self.check_return(&self.survey().await?, &group, &[])
                            .await
                            .map_err(|it| group.unfinished(it))?;
                    }
                    self.conclude(&mut journal, &mut group, switched).await?;
                } else if group.phase == Phase::Resuming && group.stops_first {
                    // The swarm has all, and its tasks may never start.
                    match Box::pin(self.with_timeout(RESUME_TIMEOUT).resume(&survey, &group)).await
                    {
                        Err(Error::Timeout(_)) => journal.awaited.extend(
                            group
                                .services
                                .values()
                                .map(|it| (it.id.clone(), it.running)),
                        ),
                        other => other?,
                    }
                    self.release_volumes(&group).await?;
                    journal.enter(&self.netd, &mut group, Phase::Swarm).await?;
                } else {
                    // The swarm may have changed since, so the move begins anew.
                    self.check_return(&survey, &group, &[]).await?;
                    self.undo(&mut journal, &mut group).await?;
                }
            }
            self.move_waiting(&mut journal, stacks).await
        })
        .await
    }

    async fn park_again(&self, survey: &Survey, group: &Group) -> Result<()> {
        refuse(removed(group, survey).collect())?;
        let mut remarks = Remarks::default();
        // As after a restore of netd's cluster from before a return.
        for reason in late_files(group, survey) {
            remarks.add(Code::Files, reason);
        }
        for own in self
            .netd
            .services()
            .await?
            .iter()
            .filter(|it| it.running == 0)
        {
            if group
                .services
                .get(&own.name)
                .is_some_and(|it| survey.healthy.contains(&it.id))
            {
                remarks.add_about(
                    Code::OnlyTasks,
                    &own.name,
                    format!(
                        "only the swarm runs {} now, and this would stop it: start it in netd",
                        own.name
                    ),
                );
            }
        }
        self.refuse(remarks)?;
        self.park_for_good(survey, group).await?;
        self.add_guards(group).await?;
        self.end_holds(survey, group).await?;
        self.label_ports(group, None).await?;
        changed(group, survey)
            .map(|it| spec::lost_change(it))
            .for_each(self.report);
        (self.report)(format!("{}: has moved before", group.name()));
        Ok(())
    }

    /// Parks and locks a group. During its move, a change that has come first is an error.
    async fn park_for_good(&self, survey: &Survey, group: &Group) -> Result<()> {
        self.park(survey, group).await?;
        let swarm = Side::Swarm(survey.manager());
        self.lock(swarm, group).await?;
        group.check_origins(&self.services(swarm, group).await?)
    }

    async fn move_waiting(&self, journal: &mut Journal, stacks: &[String]) -> Result<()> {
        let survey = self.survey().await?;
        let mut waiting = select(groups(&survey, journal), stacks)?;
        waiting.retain(|it| it.phase == Phase::Swarm);
        if waiting.is_empty() {
            return Ok(());
        }
        let plan = self.examine(&survey, &mut waiting).await?;
        refuse(plan.blockers())?;
        let secrets = self.on(survey.manager(), Step::Secrets).await?;
        for group in &mut waiting {
            self.prepare_group(&survey, &secrets, group).await?;
        }
        for group in &mut waiting {
            // Copies and earlier groups have taken time.
            let left = self.services(Side::Swarm(survey.manager()), group).await?;
            if left.len() < group.services.len() {
                return Err(Error::Changed(group.name()));
            }
            self.note_listeners(&survey, group).await?;
            for member in group.services.values_mut() {
                if let Some(service) = survey.service(&member.id) {
                    member.entry = spec::entry(service, &survey, member);
                }
            }
            journal.enter(&self.netd, group, Phase::Starting).await?;
            let moving = async {
                self.create(&survey, &secrets, group).await?;
                if !group.stops_first {
                    self.note_specs(group).await?;
                    journal.enter(&self.netd, group, Phase::Starting).await?;
                    self.await_health(&survey, group).await?;
                }
                let now = self.survey().await?;
                // The task of a silent node would not be awaited.
                refuse(now.absences())?;
                if !is_current(group, &now)
                    || !lost_members(group, &now).is_empty()
                    || !neighbours(group, &now).is_subset(&neighbours(group, &survey))
                {
                    return Err(Error::Changed(group.name()));
                }
                if group.stops_first {
                    // Earlier groups have taken time, and room.
                    let mut remarks = Remarks::default();
                    remarks.blockers.extend(foreign_users(group, &now));
                    check_room(
                        Side::Netd,
                        &now,
                        &self.netd.tasks().await?,
                        group,
                        &mut remarks,
                    );
                    self.refuse(remarks)?;
                    self.hold_volumes(&now, group).await?;
                }
                journal.enter(&self.netd, group, Phase::Switching).await?;
                self.switch(journal, &now, group).await
            };
            let moved = moving.await;
            self.conclude(journal, group, moved).await?;
        }
        Ok(())
    }

    async fn conclude(
        &self,
        journal: &mut Journal,
        group: &mut Group,
        moved: Result<()>,
    ) -> Result<()> {
        let Err(error) = moved else {
            if group.services.values().any(|it| it.image.is_some()) {
                (self.warn)(format!(
                    "{}: its images are copies: from now on, build or load them on a manager of netd; `netctl stack deploy` needs --pull",
                    group.name()
                ));
            }
            (self.report)(format!("{}: runs in netd", group.name()));
            return Ok(());
        };
        if !error.undoes_move() {
            return Err(error);
        }
        (self.warn)(format!("{}: undoing the move: {error}", group.name()));
        self.undo(journal, group).await?;
        Err(Error::Undone(error.into()))
    }

    async fn create(&self, survey: &Survey, secrets: &Secrets, group: &mut Group) -> Result<()> {
        (self.report)(format!("{}: creating the services in netd", group.name()));
        let mut members = Vec::from_iter(&mut group.services);
        members.sort_by_cached_key(|it| start_order(survey, it.1));
        for (name, member) in members {
            let Some(service) = survey.service(&member.id) else {
                continue;
            };
            let mut spec = spec::translate(service, survey, member);
            if !items(&spec["EndpointSpec"]["Ports"]).is_empty() {
                spec::set_label(&mut spec, Handover::LABEL, Some(Handover::Standby.as_str()));
            }
            if group.stops_first {
                spec::park(&mut spec);
                // netd looks for the copies of a volume when a service gets the mount.
                spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = Value::Null;
            }
            member.has_login = secrets.logins.contains_key(&member.id);
            self.check_hold().await?;
            let created: Value = Call::post("/services/create?takeover=1", spec)
                .with_login(secrets.logins.get(&member.id))
                .to(&self.netd)
                .await?;
            let id = crate::objects::text(&created["ID"])
                .parse()
                .map_err(|_| Error::NoId(name.clone()))?;
            let rename = |it: &VolumeCopy| VolumeCopy {
                name: it
                    .unnamed_at
                    .as_ref()
                    .map_or(it.name.clone(), |path| unnamed_volume(name, id, path)),
                ..it.clone()
            };
            member.volumes = member.volumes.iter().map(rename).collect();
        }
        Ok(())
    }

    async fn switch(
        &self,
        journal: &mut Journal,
        survey: &Survey,
        group: &mut Group,
    ) -> Result<()> {
        let mut guarded = Ok(());
        if group.stops_first {
            self.restart(journal, survey, group).await?;
            // netd's tasks are healthy, so this is no reason to return.
            guarded = self.add_guards(group).await;
            guarded = guarded.and(self.end_holds(survey, group).await);
            self.declare_devices(other_copies(group, survey)).await?;
        } else {
            self.await_tasks(Side::Netd, group).await?;
            self.hand_ports_to(Side::Netd, survey, group).await?;
            (self.report)(format!("{}: stopping the swarm's tasks", group.name()));
            self.park(survey, group).await?;
        }
        self.set_ports(survey, group, None).await?;
        // netd's tasks are healthy. Only a change that an undo can apply without a pause is a reason to return.
        match self.park_for_good(survey, group).await {
            Err(change @ (Error::Changed(_) | Error::Displaced)) => return Err(change),
            parked => guarded = parked.and(guarded),
        }
        self.note_specs(group).await?;
        // From the next step on netd accepts updates.
        for member in group.services.values_mut() {
            member.entry.is_moving = false;
            if member.is_loose || member.is_followed {
                member.entry.nodes.clear();
            }
        }
        journal.enter(&self.netd, group, Phase::Moved).await?;
        if matches!(guarded, Err(Error::Diverged(_))) {
            return guarded;
        }
        guarded.map_err(|cause| Error::Unguarded {
            group: group.name(),
            cause: cause.into(),
        })
    }

    /// The time in which a group with volumes is down.
    async fn restart(
        &self,
        journal: &mut Journal,
        survey: &Survey,
        group: &mut Group,
    ) -> Result<()> {
        if !group.has_taken {
            refuse(lost_members(group, survey))?;
        }
        (self.report)(format!("{}: stopping the swarm's tasks", group.name()));
        self.park(survey, group).await?;
        let services = self.services(Side::Netd, group).await?;
        if !group.has_taken {
            refuse(
                services
                    .iter()
                    .filter(|it| !spec::is_parked(&it.spec))
                    .map(|it| {
                        Finding::new(
                            Code::ForeignService,
                            format!("{} has been started in netd without its volumes", it.name()),
                        )
                    })
                    .collect(),
            )?;
            (self.report)(format!("{}: moving the volumes", group.name()));
            let take = async |it: &VolumeCopy| {
                self.on::<()>(
                    &survey.machine(&it.node)?.node,
                    Step::Take {
                        from: it.source.clone(),
                        to: it.name.clone(),
                    },
                )
                .await
            };
            // An undo must not overtake any.
            let taken = join_all(group.volumes().into_iter().map(take)).await;
            taken.into_iter().collect::<Result<()>>()?;
            group.has_taken = true;
            journal.enter(&self.netd, group, Phase::Switching).await?;
        }
        (self.report)(format!("{}: starting netd's tasks", group.name()));
        let mut parked = Vec::from_iter(services.iter().filter(|it| spec::is_parked(&it.spec)));
        parked.sort_by_cached_key(|it| start_order(survey, &group.services[it.name()]));
        for own in parked {
            let member = &group.services[own.name()];
            let service = survey.service(&member.id).ok_or_else(|| {
                Error::blocked(Code::Removed, format!("the swarm has lost {}", own.name()))
            })?;
            self.update(Side::Netd, &own.id, |it| {
                *it = spec::translate(service, survey, member)
            })
            .await?;
            self.await_nodes(Side::Netd, own, member).await?;
        }
        self.note_specs(group).await?;
        journal.enter(&self.netd, group, Phase::Switching).await?;
        // The wait may be interrupted. Both steps come again at the end, and their faults count only there.
        let _ = self.park_for_good(survey, group).await;
        let _ = self.add_guards(group).await;
        self.await_health(survey, group).await?;
        self.until(async || Ok(lines(&self.idle_volumes(group).await?)))
            .await
    }

    /// An obstacle for each volume that a task of the swarm has had, and none of its service has in netd.
    pub(crate) async fn idle_volumes(&self, group: &Group) -> Result<Vec<Finding>> {
        let (own, tasks) = (self.netd.cluster_volumes().await?, self.netd.tasks().await?);
        let mut reasons = Vec::new();
        for (name, member) in &group.services {
            let is_waived = self.ignores(Code::Volumes, name) || self.ignores(Code::Tasks, name);
            let is_task = |user: &String| {
                tasks
                    .iter()
                    .any(|it| it.service == *name && user.contains(&it.id))
            };
            let idle = member.volumes.iter().filter(|copy| {
                // Replicas may gather on fewer nodes, unless that leaves files behind.
                let may_gather = member.replicas > Some(1) && !copy.had_files;
                let is_there = |it: &api::Volume| it.node.as_ref() == Some(&copy.node);
                // A drain takes a volume along.
                let has_left = !own.iter().any(|it| it.name == copy.name && is_there(it));
                let is_copy = |it: &&api::Volume| {
                    it.name == copy.name && (may_gather || has_left || is_there(it))
                };
                member
                    .mounted
                    .contains(&(copy.node.clone(), copy.source.clone()))
                    && own
                        .iter()
                        .filter(is_copy)
                        .flat_map(|it| &it.used_by)
                        .all(|it| !is_task(it))
            });
            let idle = idle.filter(|_| member.running > 0 && !is_waived);
            reasons.extend(idle.map(|it| {
                Finding::about(
                    Code::Volumes,
                    name,
                    format!("{name} runs without its volume {} on {}", it.name, it.node),
                )
            }));
        }
        Ok(reasons)
    }

    /// Records the specs that the move has just written, so that `back` finds later changes.
    async fn note_specs(&self, group: &mut Group) -> Result<()> {
        for service in self.services(Side::Netd, group).await? {
            if let Some(member) = group.services.get_mut(service.name()) {
                member
                    .fingerprint
                    .get_or_insert_with(|| spec::fingerprint(&service.spec));
            }
        }
        Ok(())
    }

    /// Waits until netd's tasks run for good, and are reached from every node.
    async fn await_health(&self, survey: &Survey, group: &Group) -> Result<()> {
        self.until(async || {
            let lacking = self.lacking_tasks(Side::Netd, group).await?;
            if !lacking.is_empty() {
                return Ok(lines(&lacking));
            }
            let (doctors, unsteady) =
                tokio::try_join!(self.doctors(survey), self.unsteady_tasks(Side::Netd, group))?;
            let mut remarks = Remarks::default();
            check_doctors(&doctors, &mut remarks);
            remarks.accept(&self.options.ignore);
            Ok(lines(unsteady.iter().chain(&remarks.blockers)))
        })
        .await?;
        self.await_listeners(Side::Netd, survey, group).await?;
        self.await_ports(survey, group, |it| {
            it.backends > 0 || group.services[&it.service].running == 0
        })
        .await
    }
}

fn lost_members(group: &Group, survey: &Survey) -> Vec<Finding> {
    let all = group.services.iter();
    let lost = all.filter(|it| survey.service(&it.1.id).is_none());
    Vec::from_iter(
        lost.map(|it| Finding::new(Code::Removed, format!("the swarm has lost {}", it.0))),
    )
}

/// Whether the swarm's services have the specs, and running ones the image, nodes and volumes, that the journal says.
fn is_current(group: &Group, survey: &Survey) -> bool {
    let places = |all: &BTreeSet<VolumeCopy>| {
        Vec::from_iter(all.iter().map(|it| (it.node.clone(), it.source.clone())))
    };
    group.services.values().all(|member| {
        let running = survey
            .service(&member.id)
            .filter(|it| !spec::is_parked(&it.spec) && !spec::is_job(&it.spec));
        survey
            .service(&member.id)
            .is_none_or(|it| spec::origin(&it.spec) == member.origin)
            && running
                .map(|it| locate(it, survey).member)
                .is_none_or(|now| {
                    now.replicas == member.replicas
                        && (now.image_id.is_none()
                            || member.image_id.is_none()
                            || now.image_id == member.image_id
                                && now.nodes.is_subset(&member.nodes))
                        && places(&now.volumes) == places(&member.volumes)
                })
    })
}

/// The services that would move with a group.
fn neighbours(group: &Group, survey: &Survey) -> BTreeSet<String> {
    let all = groups(survey, &Journal::default()).into_iter();
    let linked = all.filter(|it| it.services.values().any(|it| group.has(&it.id)));
    linked.flat_map(|it| it.services.into_keys()).collect()
}

/// Whether the swarm has got a service that belongs with a half-moved group.
fn has_newcomer(group: &Group, survey: &Survey, journal: &Journal) -> bool {
    let is_known = |name: &String| {
        journal
            .groups
            .iter()
            .filter(|it| !matches!(it.phase, Phase::Returning | Phase::Resuming))
            .any(|it| it.services.contains_key(name))
    };
    !neighbours(group, survey).iter().all(is_known)
}
