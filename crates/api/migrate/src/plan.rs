//! Groups of services, and the differences and obstacles of a move. Nothing here changes either cluster.

mod downtime;
mod networks;
mod nodes;
mod readings;
mod servers;
mod services;
mod tasks;

use std::collections::BTreeSet;

use serde::Serialize;

pub use self::downtime::Downtime;
pub(crate) use self::networks::{is_leftover, network_conflict, subnets};
pub(crate) use self::nodes::{check_autolock, check_doctors, check_hosts, split_watchers};
use self::readings::Readings;
pub(crate) use self::readings::{ClusterSettings, HostReadings};
pub(crate) use self::services::stated_texts;
pub(crate) use self::tasks::lack_of_paths;
use crate::code::Code;
use crate::data::{foreign_users, locate, stray_volumes};
use crate::error::{Error, Result, refuse};
use crate::finding::{Finding, Remarks};
use crate::guards::{gaps, late_files};
use crate::journal::{Group, Journal, Member, Phase, VolumeCopy};
use crate::objects::{Object, list, text};
use crate::room::check_room;
use crate::session::{Migration, Options};
use crate::spec::{self, lost_change};
use crate::survey::Survey;
use crate::switch::Side;

pub(crate) const NO_JOURNAL: &str = "an earlier move has parked it, and the journal is gone: see with `netctl volume ls` whether netd has its data before you remove it anywhere";

/// The state of a takeover, and what is left.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Plan {
    /// About nodes and the whole swarm.
    #[serde(flatten)]
    pub remarks: Remarks,
    /// All services of the swarm.
    pub groups: Vec<GroupPlan>,
    /// The next command; empty at the end.
    pub next: String,
}

/// Stacks that share networks, volumes or host ports. A service without a stack counts as one.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct GroupPlan {
    /// Their names.
    pub stacks: BTreeSet<String>,
    /// Their progress.
    pub phase: Phase,
    /// Whether they are down during a move.
    pub stops_first: bool,
    /// The time for which they would be down; `None` if there is no pause, or their move has begun.
    pub downtime: Option<Downtime>,
    /// The services in each step of their stop.
    pub stop_order: Vec<BTreeSet<String>>,
    /// Their services.
    pub services: Vec<ServicePlan>,
}

/// A service of the swarm.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServicePlan {
    /// Its name in both clusters.
    pub name: String,
    /// Its volumes and binds, with their nodes.
    pub data: Vec<String>,
    /// About this service.
    #[serde(flatten)]
    pub remarks: Remarks,
}

impl Plan {
    /// The obstacles of all levels, those of services with their names.
    #[must_use]
    pub fn blockers(&self) -> Vec<Finding> {
        let of_services = self.services().flat_map(|service| {
            service.remarks.blockers.iter().map(|finding| Finding {
                message: format!("{}: {}", service.name, finding.message),
                ..finding.clone()
            })
        });
        self.remarks
            .blockers
            .iter()
            .cloned()
            .chain(of_services)
            .collect()
    }

    fn services(&self) -> impl Iterator<Item = &ServicePlan> {
        self.groups.iter().flat_map(|group| &group.services)
    }
}

/// The groups of the journal, and those that the other services form.
pub(crate) fn groups(survey: &Survey, journal: &Journal) -> Vec<Group> {
    let mut all = Vec::<(BTreeSet<String>, Group)>::new();
    for service in survey
        .services
        .iter()
        .filter(|it| !journal.groups.iter().any(|group| group.has(&it.id)))
    {
        let (mut found, mut links) = (locate(service, survey), links(service, survey));
        let awaited = journal.awaited.get(&service.id).copied();
        found.member.running = found.member.running.max(awaited.unwrap_or(0));
        let mut group = Group {
            stacks: [service.stack().to_owned()].into(),
            phase: Phase::Swarm,
            has_taken: false,
            is_leaving: false,
            stops: Vec::new(),
            stops_first: found.stops_first,
            services: [(service.name().to_owned(), found.member)].into(),
        };
        for (more, other) in Vec::from_iter(all.extract_if(.., |it| !it.0.is_disjoint(&links))) {
            links.extend(more);
            group.stacks.extend(other.stacks);
            group.services.extend(other.services);
            group.stops_first |= other.stops_first;
        }
        all.push((links, group));
    }
    let mut known = journal.groups.clone();
    for group in known
        .iter_mut()
        .filter(|it| matches!(it.phase, Phase::Moved | Phase::Resuming))
    {
        group.services.retain(|name, member| {
            survey.service(&member.id).is_some() || survey.own.iter().any(|it| it.name() == name)
        });
    }
    known.retain(|it| !it.services.is_empty());
    known
        .into_iter()
        .chain(all.into_iter().map(|it| it.1))
        .collect()
}

/// The services of a moved group whose specs have changed in the swarm since.
pub(crate) fn changed<'a>(
    group: &'a Group,
    survey: &'a Survey,
) -> impl Iterator<Item = &'a String> {
    let all = group.services.iter().filter(|(_, member)| {
        let service = survey.service(&member.id);
        group.phase == Phase::Moved
            && service.is_some_and(|it| {
                spec::origin(&it.spec) != member.origin
                    || spec::is_parked(&it.spec) && spec::replicas(&it.spec) > Some(0)
            })
    });
    all.map(|it| it.0)
}

/// An obstacle for each service of a moved group that has been removed from netd.
pub(crate) fn removed<'a>(group: &'a Group, survey: &'a Survey) -> impl Iterator<Item = Finding> {
    let names = group
        .services
        .keys()
        .filter(|it| group.phase == Phase::Moved && survey.own(it).is_none());
    names.map(|it| Finding::new(Code::Removed, format!("only the swarm has {it} now: deploy it to netd, use `docker service rm` there, or run `netctl migrate back`")))
}

/// An obstacle for each volume of a single task that another service has on another node: netd keeps one copy of it.
fn split_volumes(group: &Group, survey: &Survey) -> BTreeSet<String> {
    let replicated = || {
        group.services.iter().filter(|(_, it)| {
            survey
                .service(&it.id)
                .is_some_and(|it| !spec::is_global(&it.spec))
        })
    };
    let single = replicated().filter(|(_, it)| it.replicas.is_none_or(|it| it < 2));
    let volumes = single.flat_map(|(_, it)| &it.volumes);
    let is_local = |it: &&VolumeCopy| {
        let volume = survey
            .machine(&it.node)
            .ok()
            .and_then(|node| node.volume(&it.source));
        volume.is_some_and(|it| it.options.is_empty())
    };
    let obstacle = |own: &VolumeCopy| {
        let copies = replicated().flat_map(|(_, it)| &it.volumes);
        // A global service has a copy on each node, and netd would choose among those with files.
        let filled = group.volumes().into_iter().filter(|it| it.had_files);
        let namesakes = copies.chain(filled).filter(|it| it.name == own.name);
        let nodes = BTreeSet::from_iter(namesakes.map(|it| &it.node));
        (nodes.len() > 1).then(|| format!(
            "services have separate volumes {} on {}, and netd would keep one: run them on one node, give the volumes different names, or remove the copies that you do not need",
            own.name, list(nodes)
        ))
    };
    volumes.filter(is_local).filter_map(obstacle).collect()
}

/// The things that tie a service to others.
pub(crate) fn links(service: &Object, survey: &Survey) -> BTreeSet<String> {
    let networks = survey
        .networks_of(service)
        .filter(|it| it["Name"] != "host")
        .map(|it| format!("network {}", text(&it["Name"])));
    let stated = spec::named_volumes(&service.spec)
        .map(|it| text(&it["Source"]))
        .filter(|it| !it.contains("{{"));
    let mounted = survey
        .tasks(&service.id)
        .flat_map(|(_, it)| it.volumes())
        .map(|it| &*it.name);
    networks
        .chain(stated.chain(mounted).map(|it| format!("volume {it}")))
        // Neither scheduler knows the ports of the other.
        .chain(
            spec::host_ports(&service.spec)
                .map(|(port, protocol)| format!("port {port}/{protocol}")),
        )
        .chain([format!("stack {}", service.stack())])
        .collect()
}

/// The groups with these stacks, or all. No stack moves without being named.
pub(crate) fn select(mut all: Vec<Group>, stacks: &[String]) -> Result<Vec<Group>> {
    if let Some(name) = stacks
        .iter()
        .find(|name| all.iter().all(|it| !it.stacks.contains(*name)))
    {
        return Err(Error::blocked(
            Code::Stacks,
            format!("the swarm has no stack {name}: `netctl migrate status` lists them"),
        ));
    }
    if !stacks.is_empty() {
        all.retain(|group| stacks.iter().any(|it| group.stacks.contains(it)));
        if let Some(group) = all
            .iter()
            .find(|it| it.stacks.iter().any(|it| !stacks.contains(it)))
        {
            return Err(Error::blocked(
                Code::Stacks,
                format!(
                    "{} share networks, volumes or host ports, and move together: name all of them",
                    group.name()
                ),
            ));
        }
    }
    Ok(all)
}

/// The services of a moved group that the swarm has been told to run again.
pub(crate) fn revived<'a>(
    group: &'a Group,
    survey: &'a Survey,
) -> impl Iterator<Item = &'a Object> {
    let services = group
        .services
        .values()
        .filter_map(|it| survey.service(&it.id));
    let is_revived = |it: &&Object| {
        !spec::is_job(&it.spec) && !spec::is_parked(&it.spec)
            || survey.tasks(&it.id).next().is_some()
    };
    services
        .filter(|_| group.phase == Phase::Moved)
        .filter(is_revived)
}

/// A sentence for each thing that has happened to a group since its move.
fn later_events(group: &Group, survey: &Survey) -> Vec<String> {
    let mut notes = [gaps(group, survey), late_files(group, survey)].concat();
    notes.extend(changed(group, survey).map(|it| lost_change(it)));
    notes.extend(removed(group, survey).map(|finding| finding.message));
    let is_lost =
        |it: &(&String, &Member)| group.phase == Phase::Moved && survey.service(&it.1.id).is_none();
    let lost = list(group.services.iter().filter(is_lost).map(|it| it.0));
    if !lost.is_empty() {
        notes.push(format!("{lost} has been removed only from the swarm: netd runs the service, which cannot return, and a deploy to the swarm would start it a second time"));
    }
    let revived = list(revived(group, survey).map(Object::name));
    if !revived.is_empty() {
        notes.push(format!("something has started {revived} in the swarm again: `move` stops these services, and copies none of their changes; point the tool that deploys them at netd"));
    }
    notes
}

fn next(groups: &[Group], survey: &Survey) -> String {
    let is_due = |it: &&Group| it.phase != Phase::Moved || revived(it, survey).next().is_some();
    groups
        .iter()
        .find(is_due)
        .map_or("netctl migrate finish".to_owned(), |group| {
            let verb = if matches!(group.phase, Phase::Returning | Phase::Resuming) {
                "back"
            } else {
                "move"
            };
            format!("netctl migrate {verb} {}", group.name().replace(',', ""))
        })
}

impl Migration {
    /// Describes the takeover as it stands.
    ///
    /// # Errors
    /// When one of the clusters cannot be read.
    pub async fn plan(&self) -> Result<Plan> {
        let journal = Journal::read(&self.netd).await?;
        if journal.is_final {
            let (mut plan, machines) = (Plan::default(), self.machines().await?);
            for it in machines
                .iter()
                .filter(|it| journal.covers(&it.node.id, it.swarm_id()))
            {
                if it.fault.is_some() || !it.swarm_id().is_empty() {
                    "netctl migrate finish".clone_into(&mut plan.next);
                } else if !it.facts.info.is_null() {
                    plan.remarks.notes.insert(format!("{}: dockerd still has Docker's socket: `netctl migrate finish` names the remaining step", it.node.name));
                }
            }
            return Ok(plan);
        }
        let survey = self.survey().await?;
        self.check_ignored(&survey, &journal).await?;
        let mut plan = self
            .examine(&survey, &mut groups(&survey, &journal))
            .await?;
        if !journal.exists() {
            plan.remarks.notes.insert("deploy nothing to netd before `netctl migrate prepare`: until then, netd may take the swarm's ports and volume names".to_owned());
        }
        for (machine, volume) in stray_volumes(&survey) {
            let fate = if volume.is_device() {
                "is on a device and has no service: netd gets it at `finish`"
            } else {
                "has files and no service, and stays in dockerd: see `netctl volume import --node`"
            };
            let note = format!("{}: volume {} {fate}", machine.node.name, volume.name);
            plan.remarks.notes.insert(note);
        }
        Ok(plan)
    }

    /// Also records the order of stops in the groups that have not begun to move.
    pub(crate) async fn examine(&self, survey: &Survey, groups: &mut [Group]) -> Result<Plan> {
        self.check_stop_order(survey, &[])?;
        let readings = self.readings(survey, groups).await?;
        Ok(decide(survey, &readings, groups, &self.options))
    }

    /// `begun` are the groups that have their order.
    pub(crate) fn check_stop_order(&self, survey: &Survey, begun: &[Group]) -> Result<()> {
        let stated = &self.options.stop_order;
        let is_unknown = |name: &&String| survey.services.iter().all(|it| it.name() != *name);
        let unknown = stated.iter().filter(is_unknown);
        let unknown = unknown.map(|it| format!("--stop-order: the swarm has no service {it}"));
        let omitted = begun.iter().flat_map(|it| it.omitted(stated));
        let omitted = omitted
            .map(|it| format!("--stop-order lacks {it}, which would stop before its clients"));
        refuse(
            unknown
                .chain(omitted)
                .map(|message| Finding::new(Code::StopOrder, message))
                .collect(),
        )
    }
}

fn decide(survey: &Survey, readings: &Readings, groups: &mut [Group], options: &Options) -> Plan {
    let mut plan = Plan {
        remarks: nodes::examine(survey, readings, groups),
        groups: Vec::new(),
        next: next(groups, survey),
    };
    for group in groups {
        if group.phase == Phase::Swarm {
            let roles = servers::roles(survey, &readings.listeners, group);
            group.stops = roles.stops(&options.stop_order);
            let unordered = list(roles.unordered(&options.stop_order));
            if !unordered.is_empty() {
                plan.remarks.add(Code::Order, format!("nothing shows whether one of {unordered} writes to another: if so, name the client before its server in --stop-order"));
            }
            for reason in split_volumes(group, survey) {
                plan.remarks.add(Code::SplitVolume, reason);
            }
            plan.remarks.blockers.extend(foreign_users(group, survey));
            check_hosts(&readings.hosts[&group.name()], &mut plan.remarks);
            check_room(
                Side::Netd,
                survey,
                &readings.tasks,
                group,
                &mut plan.remarks,
            );
        }
        let mut all = Vec::new();
        for (name, member) in &group.services {
            let mut remarks = Remarks::default();
            if let Some(service) = survey
                .service(&member.id)
                .filter(|_| group.phase == Phase::Swarm)
            {
                remarks = examine_service(service, survey, readings, group);
                remarks.accept(&options.ignore);
            }
            all.push(ServicePlan {
                name: name.clone(),
                data: services::data(member, survey),
                remarks,
            });
        }
        plan.remarks.notes.extend(later_events(group, survey));
        plan.groups.push(GroupPlan {
            stacks: group.stacks.clone(),
            phase: group.phase,
            stops_first: group.stops_first,
            downtime: (group.stops_first && group.phase == Phase::Swarm)
                .then(|| downtime::of(group, survey)),
            stop_order: group.stops.clone(),
            services: all,
        });
    }
    plan.remarks.accept(&options.ignore);
    plan
}

fn examine_service(
    service: &Object,
    survey: &Survey,
    readings: &Readings,
    group: &Group,
) -> Remarks {
    let mut remarks = services::examine(service, survey, readings, group.stops_first);
    if group.stops_first
        && group.services.len() > 1
        && !spec::is_job(&service.spec)
        && (spec::gives_up(&service.spec) || spec::restarts_late(&service.spec))
    {
        remarks.add_about(Code::Restarts, service.name(), "all services of its group start at once, and this service stays down if it fails to reach a server: give it a restart policy without a limit of attempts, and with a delay of at most 30 s");
    }
    for network in survey
        .networks_of(service)
        .filter(|network| network["Driver"] == "overlay")
    {
        remarks
            .blockers
            .extend(networks::conflicts(network, &readings.networks));
    }
    let replaced = services::replaced_configs(service, survey, &readings.configs);
    remarks.blockers.extend(replaced);
    let own = &readings.services[&service.id];
    tasks::examine(survey, service, &own.tasks, &mut remarks);
    match &own.admission {
        Ok(warnings) => remarks.notes.extend(warnings.iter().cloned()),
        Err(message) => remarks.add(Code::Refused, format!("netd refuses it: {message}")),
    }
    remarks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_after_a_stuck_return_awaits_the_tasks_that_the_journal_has() {
        let service = Object {
            id: "db".to_owned(),
            ..Object::default()
        };
        let survey = Survey {
            services: vec![service],
            ..Survey::default()
        };
        let mut journal = Journal::default();
        journal.awaited.insert("db".to_owned(), 2);
        let stored = serde_json::from_value(serde_json::json!(journal)).unwrap();
        assert_eq!(groups(&survey, &stored)[0].services[""].running, 2);
    }
}
