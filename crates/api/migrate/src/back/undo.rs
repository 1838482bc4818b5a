//! The steps that lead a group from any phase to the swarm: those of `back`, and of a failed move.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use api::{NodeApi as _, Resource};
use model::steering::Handover;

use super::placements::local_volumes;
use super::volumes::{check_data_nodes, check_silent_writers, present_volumes};
use crate::code::Code;
use crate::data::other_copies;
use crate::error::{Error, Result, found, refuse};
use crate::finding::{Finding, lines};
use crate::holders::user_of;
use crate::journal::{Group, Journal, Member, Phase, VolumeCopy};
use crate::objects::{Object, list, service_of_task};
use crate::room::start_order;
use crate::session::{Migration, unless_aside};
use crate::spec;
use crate::step::Step;
use crate::survey::{Machine, Survey};
use crate::switch::Side;

const MIN_TIMEOUT: Duration = Duration::from_secs(120);
/// Time for a node with data to answer again, before the services that do not need it go on.
const SPLIT_DELAY: Duration = Duration::from_secs(10);
/// The most different faults after which an undo begins again.
const RETRIES: usize = 5;
/// Time for a daemon that is ending to stop answering.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The state that the attempts of an undo share.
struct Attempts {
    faults: Vec<String>,
    /// The volumes that were there before the stop. Unknown after an interruption: a prune may have emptied them.
    present: Option<BTreeSet<(String, String)>>,
    /// The groups that have been split off. Their tasks may need the others, so they are awaited last.
    parts: Vec<Group>,
    /// Whether this is such a group.
    is_part: bool,
}

impl Attempts {
    fn new(group: &Group) -> Self {
        Self {
            faults: Vec::new(),
            present: (group.phase != Phase::Returning).then(BTreeSet::new),
            parts: Vec::new(),
            is_part: false,
        }
    }
}

impl Migration {
    pub(crate) async fn undo(&self, journal: &mut Journal, group: &mut Group) -> Result<()> {
        // A short limit for netd's tasks must not cut off the way back.
        let patient = self.with_timeout(self.options.timeout.max(MIN_TIMEOUT));
        let mut attempts = Attempts::new(group);
        let mut undone = patient.repeat_undo(journal, group, &mut attempts).await;
        for part in &mut attempts.parts {
            undone = undone.and(Box::pin(self.undo(journal, part)).await);
        }
        undone
    }

    /// The restart of a daemon must not leave a stopped group down, so only a fault that comes twice ends this.
    async fn repeat_undo(
        &self,
        journal: &mut Journal,
        group: &mut Group,
        attempts: &mut Attempts,
    ) -> Result<()> {
        loop {
            let attempt = Box::pin(self.try_undo(journal, group, attempts));
            let Err(error) = attempt.await else {
                return Ok(());
            };
            if group.phase == Phase::Moved {
                return Err(error);
            }
            let (fault, faults) = (error.to_string(), &mut attempts.faults);
            // After the start of the swarm's tasks, a second wait would change nothing.
            let is_late = matches!(error, Error::Timeout(_)) && group.phase != Phase::Returning;
            if !group.stops_first
                || is_late
                || !error.may_pass()
                || faults.contains(&fault)
                || faults.len() == RETRIES
            {
                return Err(group.unfinished(error));
            }
            (self.warn)(format!("{}: trying again: {fault}", group.name()));
            faults.push(fault);
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn try_undo(
        &self,
        journal: &mut Journal,
        group: &mut Group,
        attempts: &mut Attempts,
    ) -> Result<()> {
        let (brief, is_retry) = (self.with_timeout(SPLIT_DELAY), !attempts.faults.is_empty());
        let survey = &match brief.survey_with_volumes(group, is_retry).await {
            Err(Error::Timeout(_)) => {
                self.start_reachable(journal, group, attempts).await?;
                self.survey_with_volumes(group, is_retry).await?
            }
            survey => survey?,
        };
        if is_retry {
            // The last record, or its answer, may have been lost.
            self.check_hold().await?;
            journal.catch_up(&self.netd).await?;
            journal.enter(&self.netd, group, group.phase).await?;
        }
        if group.phase == Phase::Swarm {
            return Ok(());
        }
        check_losses(group, survey)?;
        self.restore_tags(survey, group).await?;
        let is_untouched = |it: &Member| is_untouched(it, survey);
        if group.phase == Phase::Switching
            && group.stops_first
            && !group.has_taken
            && group.services.values().all(is_untouched)
            && group
                .volumes()
                .iter()
                .all(|it| survey.has_files(&it.node, &it.source))
        {
            journal.enter(&self.netd, group, Phase::Starting).await?;
        }
        // While netd has a service, its volumes may go to other nodes.
        let is_in_netd = group.services.keys().any(|it| survey.own(it).is_some());
        if matches!(group.phase, Phase::Switching | Phase::Moved)
            || group.phase == Phase::Returning && is_in_netd
        {
            let mut found = group.clone();
            self.find_volumes(survey, &mut found).await?;
            if found.stops_first && group.phase == Phase::Moved {
                self.close(journal, group).await?;
                // A drain may have come first.
                found = group.clone();
                self.find_volumes(survey, &mut found).await?;
            }
            found.is_leaving = found.stops_first;
            *group = found;
            journal.enter(&self.netd, group, Phase::Returning).await?;
        }
        if group.phase == Phase::Returning {
            if group.stops_first {
                let mut members = group.services.iter();
                members.try_for_each(|it| check_silent_writers((it.0, it.1), survey))?;
                self.remove_services(survey, group).await?;
                let own = self.netd.cluster_volumes().await?;
                let due = stopped_part(survey, &own, group);
                if let Some(present) = &mut attempts.present {
                    present.extend(present_volumes(survey, &own, group));
                }
                self.park(survey, &due).await?;
                self.remove_guards(group).await?;
                self.give_volumes(survey, &due).await?;
                if let Some(present) = &attempts.present {
                    self.note_emptied(present, group).await?;
                }
                self.drop_empty_unnamed(group).await?;
            }
            group.is_leaving = false;
            journal.enter(&self.netd, group, Phase::Resuming).await?;
        }
        if group.phase == Phase::Resuming && attempts.is_part {
            self.check_files(group).await?;
            return self.resume_specs(survey, group).await;
        }
        if group.phase == Phase::Resuming {
            self.resume(survey, group).await?;
            self.close(journal, group).await?;
        }
        self.remove_services(survey, group).await?;
        self.release_volumes(group).await?;
        journal.enter(&self.netd, group, Phase::Swarm).await
    }

    /// Starts the services of a stopped group that need no lost node. The `group` keeps the others.
    async fn start_reachable(
        &self,
        journal: &mut Journal,
        group: &mut Group,
        attempts: &mut Attempts,
    ) -> Result<()> {
        let survey = self.survey().await.ok().filter(|_| group.may_be_down());
        let Some(mut free) = survey.and_then(|it| group.split_off_reachable(&it)) else {
            return Ok(());
        };
        let waiting = list(group.services.keys());
        (self.warn)(format!(
            "{}: going on without {waiting}, whose node does not answer",
            group.name()
        ));
        let mut own = Attempts {
            present: attempts.present.clone(),
            is_part: true,
            ..Attempts::new(&free)
        };
        let starting = async {
            self.check_hold().await?;
            journal.split(&self.netd, group, &free).await?;
            Box::pin(self.repeat_undo(journal, &mut free, &mut own)).await
        };
        let started = starting.await;
        attempts.parts.push(free);
        attempts.parts.extend(own.parts);
        started
    }

    /// Has netd refuse updates of a group, unless one has come first.
    async fn close(&self, journal: &mut Journal, group: &mut Group) -> Result<()> {
        group.is_leaving = true;
        journal.enter(&self.netd, group, group.phase).await?;
        let checked = self.check_again(group).await;
        if checked.is_err() {
            group.is_leaving = false;
            journal.enter(&self.netd, group, group.phase).await?;
        }
        checked
    }

    /// Without the node of a half-moved volume, an old copy or none would seem to be the data.
    async fn survey_with_volumes(&self, group: &Group, is_retry: bool) -> Result<Survey> {
        let check = |survey: &Survey| {
            let all = group.services.iter();
            let mut due = all.filter(|_| !matches!(group.phase, Phase::Starting | Phase::Moved));
            due.try_for_each(|(name, it)| {
                check_data_nodes(it, group.may_be_down(), survey)?;
                // A first attempt refuses at once.
                if is_retry && group.phase == Phase::Returning {
                    check_silent_writers((name, it), survey)?;
                }
                Ok(())
            })
        };
        self.until(async || check(&self.survey().await?).map(|()| Vec::new()))
            .await?;
        let survey = self.survey().await?;
        check(&survey).map(|()| survey)
    }

    async fn remove_services(&self, survey: &Survey, group: &Group) -> Result<()> {
        if !self.services(Side::Netd, group).await?.is_empty() {
            (self.report)(format!(
                "{}: removing the services from netd, with their logs",
                group.name()
            ));
        }
        for part in group.parts(&self.options.stop_order) {
            self.remove_at_once(survey, &part).await?;
        }
        let is_needed = |it: &Machine| group.has_started_on(&it.node.name);
        self.for_stops(survey, group)
            .await_ports_of(survey, group, |_| false, is_needed)
            .await
    }

    async fn remove_at_once(&self, survey: &Survey, group: &Group) -> Result<()> {
        for service in self.services(Side::Netd, group).await? {
            self.check_hold().await?;
            self.netd.remove(Resource::Service, &service.id).await?;
        }
        // Binds have no record of their users, so the nodes are asked.
        self.for_stops(survey, group)
            .until(async || {
                let mut left = Vec::new();
                for machine in survey.reachable() {
                    let is_needed = group.has_started_on(&machine.node.name);
                    let tasks: Vec<String> =
                        unless_aside(is_needed, self.on(&machine.node, Step::Tasks)).await?;
                    let own = tasks.iter().filter(|it| {
                        service_of_task(it).is_some_and(|it| group.services.contains_key(it))
                    });
                    left.extend(own.map(|it| format!("{it} still runs on {}", machine.node.name)));
                }
                Ok(left)
            })
            .await
    }

    async fn give_volumes(&self, survey: &Survey, group: &Group) -> Result<()> {
        (self.report)(format!("{}: moving the volumes", group.name()));
        for copy in group.volumes() {
            let VolumeCopy {
                node, source, name, ..
            } = copy;
            let machine = survey.machine(node)?;
            // A task that has ended is a user until it is cleaned up.
            self.until(async || {
                if let Some(path) = self
                    .on::<Option<PathBuf>>(
                        &machine.node,
                        Step::Give {
                            name: name.clone(),
                            former: Some(source.clone()),
                            service: user_of(copy, group),
                            may_have_stayed: !group.has_taken && copy.unnamed_at.is_none(),
                        },
                    )
                    .await?
                {
                    (self.report)(format!(
                        "{node}: dockerd's other files of {name} are now in {}",
                        path.display()
                    ));
                }
                Ok(Vec::new())
            })
            .await?;
            self.remove_volume(name, node).await?;
        }
        let own = self.netd.cluster_volumes().await?;
        // A task on another node has made it, and it would block the next move.
        for copy in own
            .iter()
            .filter(|own| group.volumes().iter().any(|it| it.name == own.name))
        {
            if let Ok(machine) = survey.machine(copy.node.as_deref().unwrap_or_default()) {
                self.on::<()>(&machine.node, Step::RemoveEmpty(copy.name.clone()))
                    .await?;
            }
        }
        for (machine, volume) in other_copies(group, survey).filter(|it| it.1.is_device()) {
            let (name, node) = (&volume.name, &machine.node.name);
            if own.iter().any(|it| {
                it.name == *name && it.node.as_ref() == Some(node) && it.options == volume.options
            }) {
                self.remove_volume(name, node).await?;
            }
        }
        Ok(())
    }

    async fn remove_volume(&self, name: &str, node: &str) -> Result<()> {
        self.until(async || {
            self.check_hold().await?;
            found(self.netd.remove_volume_on(name, node).await).map(|_| Vec::new())
        })
        .await
    }

    pub(crate) async fn resume(&self, survey: &Survey, group: &Group) -> Result<()> {
        let swarm = Side::Swarm(survey.manager());
        self.check_files(group).await?;
        (self.report)(format!("{}: starting the swarm's tasks", group.name()));
        let own = self.services(Side::Netd, group).await?;
        let is_switched =
            |it: &Object| it.spec["Labels"][Handover::LABEL] == Handover::Standby.as_str();
        // A group that is down has no ports in netd, and must not wait for its nodes.
        if !own.is_empty() && !own.iter().any(is_switched) {
            self.set_ports(survey, group, Some(Handover::Active))
                .await?;
        }
        self.resume_specs(survey, group).await?;
        self.await_tasks(swarm, group).await?;
        self.until(async || Ok(lines(&self.unsteady_tasks(swarm, group).await?)))
            .await?;
        // A rollback must not park it again. Any sooner, this would leave a pending task of dockerd 20.10 pending for good.
        for service in self.services(swarm, group).await? {
            if spec::is_job(&service.spec) {
                continue;
            }
            if local_volumes(&service, group).is_empty() {
                self.update(swarm, &service.id, spec::unpin).await?;
            }
            self.update(swarm, &service.id, spec::rejoin_stack).await?;
        }
        self.await_listeners(swarm, survey, group).await?;
        (self.warn)(format!(
            "{}: `docker service rollback` changes nothing until the next update",
            group.name()
        ));
        self.free_placements(group).await?;
        if !group.stops_first {
            // Swarm's mesh learns of tasks by gossip.
            self.drain(group).await?;
            self.check_again(group).await?;
            self.hand_ports_to(swarm, survey, group).await?;
        }
        Ok(())
    }

    async fn resume_specs(&self, survey: &Survey, group: &Group) -> Result<()> {
        let swarm = Side::Swarm(survey.manager());
        let mut services = self.services(swarm, group).await?;
        services.sort_by_cached_key(|it| start_order(survey, &group.services[it.name()]));
        for service in services {
            let member = &group.services[service.name()];
            if spec::is_parked(&service.spec)
                || !member.volumes.is_empty() && !spec::is_job(&service.spec)
            {
                self.update(swarm, &service.id, |it| spec::resume(it, survey, member))
                    .await?;
                self.await_nodes(swarm, &service, member).await?;
            }
        }
        Ok(())
    }
}

/// Fails if an undo would remove a service that only netd has, or a deploy there.
fn check_losses(group: &Group, survey: &Survey) -> Result<()> {
    let removed = group.services.iter().filter(|(name, it)| {
        group.phase != Phase::Starting
            && survey.service(&it.id).is_none()
            && survey.own(name).is_some()
    });
    refuse(
        removed
            .map(|(name, _)| {
                Finding::new(
                    Code::Removed,
                    format!("only netd has {name} now: remove it there, too"),
                )
            })
            .collect(),
    )?;
    let foreign = survey.own.iter().filter(|it| {
        group.phase == Phase::Starting
            && group
                .services
                .get(it.name())
                .is_some_and(|member| !member.entry.is_moving)
    });
    refuse(
        foreign
            .map(|it| {
                Finding::new(
                    Code::ForeignService,
                    format!(
                        "netd's {} has been deployed since the move began: remove it there",
                        it.name()
                    ),
                )
            })
            .collect(),
    )
}

/// Whether no move has stopped a service in the swarm.
fn is_untouched(member: &Member, survey: &Survey) -> bool {
    let service = survey.service(&member.id);
    service.is_none_or(|it| !spec::is_parked(&it.spec) && spec::replicas(&it.spec) != Some(0))
}

/// The part of a group that has to stop, and to get volumes. The undo of a move must not need the stop that has failed, so the
/// running services stay as they are until netd has its `own` volumes.
fn stopped_part(survey: &Survey, own: &[api::Volume], group: &mut Group) -> Group {
    let mut part = group.clone();
    if group.has_taken {
        return part;
    }
    let has_left = |copy: &VolumeCopy| own.iter().any(|it| it.name == copy.name);
    let has_begun = group.volumes().into_iter().any(has_left);
    let is_spared = |it: &Member| {
        !has_begun && survey.tasks(&it.id).next().is_some() && is_untouched(it, survey)
    };
    part.services.retain(|_, it| !is_spared(it));
    for member in group.services.values_mut().filter(|it| is_spared(it)) {
        member.volumes.clear();
    }
    part
}
