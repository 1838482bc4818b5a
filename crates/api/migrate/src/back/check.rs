//! Reasons for which a moved group must not return.

use std::collections::BTreeSet;

use api::NodeApi as _;
use serde_json::Value;

use super::clients::{check_blocks, check_clients};
use super::readings::{ClientReadings, DataReadings, NetdState, Starts};
use super::settings::{check_logins, check_networks, check_nodes, check_outsiders, check_settings};
use super::volumes::{check_disks, check_readers, check_replicas, follow_volumes};
use crate::code::Code;
use crate::data::{foreign_users, names, waiting_users};
use crate::error::Result;
use crate::finding::{Finding, Remarks};
use crate::journal::{Group, Journal, Member, Phase};
use crate::objects::{Object, items, list, service_of_task, text};
use crate::plan::{NO_JOURNAL, check_hosts, groups, lack_of_paths, split_watchers};
use crate::room::check_room;
use crate::session::Migration;
use crate::spec;
use crate::survey::{Machine, Survey, attachments};
use crate::switch::Side;

impl Migration {
    /// The swarm runs the specs that it has, and reaches nothing that stays in netd.
    pub(crate) async fn check_return(
        &self,
        survey: &Survey,
        group: &Group,
        all: &[Group],
    ) -> Result<()> {
        let mut remarks = Remarks::default();
        if group.phase == Phase::Swarm {
            remarks.blockers.extend(unrecorded(survey, group));
        } else {
            let (netd, swarm) = (self.netd_state().await?, Side::Swarm(survey.manager()));
            check_changes(survey, &netd, group, &mut remarks);
            if group.phase == Phase::Moved {
                check_moved(survey, &netd, group, all, &mut remarks);
                let clients = self.read_clients(survey, &netd, group).await?;
                check_neighbours(survey, &netd, group, all, &mut remarks);
                check_serving(survey, &netd, group, &clients, &mut remarks);
                let (mut found, volumes) = (group.clone(), self.netd.cluster_volumes().await?);
                follow_volumes(survey, &mut found, &volumes, &netd.tasks)?;
                let data = self.read_data(survey, &found, volumes).await?;
                check_places(survey, &netd, &found, &data, &mut remarks);
                check_starts(
                    survey,
                    &found,
                    &self.read_starts(survey, &found).await?,
                    &mut remarks,
                );
            } else if group.phase == Phase::Switching && group.has_taken {
                // After an interrupted move, netd may run the only tasks.
                check_room(swarm, survey, &netd.tasks, group, &mut remarks);
                check_starts(
                    survey,
                    group,
                    &self.read_starts(survey, group).await?,
                    &mut remarks,
                );
            }
        }
        if group.has_taken && group.phase != Phase::Resuming {
            for (name, volume) in waiting_users(survey, group, all) {
                remarks.add_about(Code::VolumeRival, name, format!("the swarm's {name} waits for volume {volume}, and would write beside {}, or start on an empty volume: remove {name} from the swarm", group.name()));
            }
        }
        self.refuse(remarks)
    }

    /// After an interrupted move, netd may serve the clients.
    pub(super) async fn check_half_moved(
        &self,
        survey: &Survey,
        group: &Group,
        all: &[Group],
    ) -> Result<()> {
        let mut remarks = Remarks::default();
        if matches!(group.phase, Phase::Switching | Phase::Resuming)
            && (group.has_taken || !group.stops_first)
        {
            let netd = self.netd_state().await?;
            let clients = self.read_clients(survey, &netd, group).await?;
            check_neighbours(survey, &netd, group, all, &mut remarks);
            check_serving(survey, &netd, group, &clients, &mut remarks);
        }
        self.refuse(remarks)
    }

    /// The volumes of a service that has been removed from both clusters do not return.
    pub(super) async fn check_orphans(
        &self,
        journal: &Journal,
        survey: &Survey,
        stacks: &[String],
    ) -> Result<()> {
        let (own, mut remarks) = (self.netd.cluster_volumes().await?, Remarks::default());
        let recorded = journal
            .groups
            .iter()
            .filter(|it| stacks.is_empty() || stacks.iter().any(|name| it.stacks.contains(name)));
        let live = groups(survey, journal);
        let returning = BTreeSet::from_iter(
            live.iter()
                .filter(|it| it.phase != Phase::Swarm)
                .flat_map(Group::volumes)
                .map(|it| &it.name),
        );
        for name in recorded.flat_map(Group::volumes).map(|it| &it.name) {
            if !returning.contains(name) && own.iter().any(|it| it.name == *name) {
                remarks.add_about(Code::LeftVolume, name, format!("volume {name} has no service any more, and would stay in netd: see `netctl volume export`"));
            }
        }
        self.refuse(remarks)
    }

    /// A deploy may reach netd while the swarm's tasks start.
    pub(super) async fn check_unchanged(&self, group: &Group) -> Result<()> {
        let mut remarks = Remarks::default();
        check_settings(&self.netd.services().await?, group, &mut remarks);
        for own in self.services(Side::Netd, group).await? {
            if group.services[own.name()]
                .fingerprint
                .is_some_and(|it| it != spec::fingerprint(&own.spec))
            {
                remarks.add_about(Code::Changed, own.name(), changed_in_netd(own.name()));
            }
        }
        self.refuse(remarks)
    }
}

/// Settings that only one of the clusters has.
fn check_changes(survey: &Survey, netd: &NetdState, group: &Group, remarks: &mut Remarks) {
    check_settings(&netd.services, group, remarks);
    if group.phase != Phase::Starting {
        check_blocks(survey, netd, group, remarks);
    }
    for (name, member) in &group.services {
        let Some(theirs) = survey.service(&member.id) else {
            if survey.own(name).is_some() {
                remarks.add(Code::Removed, format!("{name} has been removed from the swarm, and cannot return: keep its stack in netd, or remove the service from netd, too"));
            }
            continue;
        };
        let own = survey.own(name).map(|it| spec::fingerprint(&it.spec));
        if own.is_none() && group.phase != Phase::Moved {
            continue;
        }
        if spec::is_parked(&theirs.spec) && spec::origin(&theirs.spec) != member.origin {
            remarks.add_about(
                Code::Changed,
                name,
                format!(
                    "{name} has changed in the swarm, and would run with that spec: undo the change"
                ),
            );
        }
        if member.fingerprint.is_some() && own != member.fingerprint {
            remarks.add_about(Code::Changed, name, changed_in_netd(name));
        }
        if group.phase == Phase::Moved
            && (member.running == 0 || has_finished(name, &netd.tasks))
            && member.replicas > Some(0)
            && spec::may_finish(&theirs.spec)
        {
            remarks.add_about(
                Code::Finished,
                name,
                format!(
                    "the swarm would run the finished {name} again: remove it in both clusters"
                ),
            );
        }
    }
}

/// Stacks, networks and volumes that the group shares with others in netd.
fn check_neighbours(
    survey: &Survey,
    netd: &NetdState,
    group: &Group,
    all: &[Group],
    remarks: &mut Remarks,
) {
    let used = netd.overlays(survey, group);
    let is_used = |attachment: &Value| used.contains_key(text(&attachment["Target"]));
    for other in survey.own.iter().filter(|it| {
        all.iter()
            .all(|group| !group.services.contains_key(it.name()))
    }) {
        let name = other.name();
        if group
            .volumes()
            .iter()
            .any(|it| spec::named_volumes(&other.spec).any(|mount| names(other, mount, &it.name)))
        {
            remarks.add(
                Code::UsedVolume,
                format!(
                    "{name} stays in netd, and has a volume of {}: remove it",
                    group.name()
                ),
            );
        } else if group.stacks.contains(other.stack()) {
            remarks.add_about(
                Code::LeftService,
                name,
                format!(
                    "the swarm lacks {name}, which would stay in netd with its data: remove it"
                ),
            );
        } else if survey
            .services
            .iter()
            .any(|it| group.has(&it.id) && shares_port(it, other))
        {
            remarks.add_about(
                Code::TakenPort,
                name,
                format!("{name} stays in netd, and has a port of {}", group.name()),
            );
        } else if attachments(&other.spec).iter().any(is_used) {
            remarks.add_about(
                Code::Neighbour,
                name,
                format!(
                    "{name} stays in netd, and would lose {} on their network",
                    group.name()
                ),
            );
        }
    }
}

/// The swarm needs an active node for each service, with the image: dockerd copies none. No other node can run a service with data.
fn check_start(survey: &Survey, member: &Member, starts: &Starts, remarks: &mut Remarks) {
    let Some(service) = survey.service(&member.id) else {
        return;
    };
    let (name, image) = (
        service.name(),
        text(&spec::container(&service.spec)["Image"]),
    );
    check_nodes(survey, service, member, remarks);
    let runs_in_netd = |it: &Machine| {
        survey
            .own(name)
            .is_some_and(|it| !spec::is_parked(&it.spec))
            && it.node.spec.availability != api::cluster::Availability::Drain
    };
    let (mut lacks, mut has_node) = (Vec::new(), false);
    for (theirs, machine) in survey.members() {
        let node = &machine.node.name;
        let start = &starts[&(member.id.clone(), node.clone())];
        if start.lacks_any_image {
            remarks.add(Code::NoImage, format!("dockerd on {node} needs an image to keep returned volumes from prunes: pull or load {image}"));
        }
        let is_allowed = spec::allows(&service.spec, theirs);
        let lack = if !is_allowed {
            Some("its constraints exclude the node".to_owned())
        } else if theirs.spec["Availability"] != "active" {
            Some("the node is not active".to_owned())
        } else if start.lacks_own_image {
            Some(format!(
                "dockerd lacks the {image} that it has run: pull or load it"
            ))
        } else if let Some(paths) = lack_of_paths(&start.missing_paths, machine) {
            Some(paths)
        } else {
            taken_port(survey, service, (theirs, machine)).filter(|_| member.running > 0)
        };
        has_node |= lack.is_none();
        let is_needed = member.nodes.contains(node)
            || member.volumes.iter().any(|it| it.node == *node)
            || spec::is_global(&service.spec)
                && is_allowed
                && (theirs.spec["Availability"] == "active" || runs_in_netd(machine));
        lacks.extend(lack.map(|it| {
            (
                is_needed,
                format!("the swarm cannot start {name} on {node}: {it}"),
            )
        }));
    }
    lacks.retain(|(is_needed, _)| *is_needed || !has_node && member.running > 0);
    for (_, reason) in lacks {
        remarks.add_about(Code::Start, name, reason);
    }
}

/// The swarm has to run each service with the files that it has now.
fn check_places(
    survey: &Survey,
    netd: &NetdState,
    group: &Group,
    data: &DataReadings,
    remarks: &mut Remarks,
) {
    check_room(
        Side::Swarm(survey.manager()),
        survey,
        &netd.tasks,
        group,
        remarks,
    );
    remarks.blockers.extend(foreign_users(group, survey));
    check_replicas(&data.volumes, &netd.tasks, group, remarks);
    check_readers(survey, data, group, remarks);
    check_disks(data, group, remarks);
    check_hosts(&data.hosts, remarks);
    for (name, member) in &group.services {
        for volume in member.volumes.iter().filter(|it| it.had_files) {
            let Some(path) = &volume.unnamed_at else {
                continue;
            };
            if member.replicas > Some(1) {
                remarks.add(Code::SharedUnnamed, format!("the replicas of {name} would share the files at {path} in the swarm: scale it to 1"));
            }
            remarks.add(Code::Unnamed, format!("later replicas of {name} would share {path}, and a deploy to the swarm would start it with an empty {path}: first add `{}:{path}` to its Compose file, as an external volume", volume.name));
        }
        let nodes = BTreeSet::from_iter(
            member
                .volumes
                .iter()
                .filter(|it| it.had_files)
                .map(|it| &it.node),
        );
        if member
            .replicas
            .is_some_and(|it| (1..nodes.len() as u64).contains(&it))
        {
            remarks.add(Code::Copies, format!("{name} has fewer tasks than copies of its volumes, and the swarm would pick any of {}: see `netctl volume ls`", list(nodes)));
        }
        let owned = data.volumes.iter().filter(|it| {
            it.ownership
                .as_ref()
                .is_some_and(|it| it.services.contains(name))
        });
        for volume in owned.filter(|volume| {
            !volume.name.contains(".old-") && member.volumes.iter().all(|it| it.name != volume.name)
        }) {
            remarks.add_about(
                Code::LeftVolume,
                &volume.name,
                format!(
                    "{name} has volume {} only in netd, where it would stay",
                    volume.name
                ),
            );
        }
    }
}

/// The obstacles of a group whose move has ended.
fn check_moved(
    survey: &Survey,
    netd: &NetdState,
    group: &Group,
    all: &[Group],
    remarks: &mut Remarks,
) {
    let rest = if group.volumes().is_empty() {
        ""
    } else {
        "; without it, its dockerd keeps guards and `_data.unused` in place of these volumes"
    };
    for absence in survey.absences() {
        remarks.add(Code::Nodes, absence.message + rest);
    }
    let returns = |own: &Object| {
        all.iter()
            .any(|other| other.services.contains_key(own.name()))
    };
    for reason in split_watchers(&survey.own, returns) {
        remarks.add(Code::Sockets, reason);
    }
    for reason in crate::guards::late_files(group, survey) {
        remarks.add(Code::Files, reason);
    }
    check_logins(survey, group, remarks);
    check_outsiders(survey, netd, group, remarks);
}

/// The losses of the clients that netd serves. Its standalone containers do not reach the swarm's networks.
fn check_serving(
    survey: &Survey,
    netd: &NetdState,
    group: &Group,
    clients: &ClientReadings,
    remarks: &mut Remarks,
) {
    check_networks(survey, netd, group, &clients.swarm_networks, remarks);
    check_clients(survey, netd, group, &clients.restricted_nodes, remarks);
    for (node, name) in &clients.containers {
        if service_of_task(name)
            .and_then(|service| survey.own(service))
            .is_none()
        {
            remarks.add_about(Code::Neighbour, name, format!("container {name} on {node} stays in netd, and would lose the services on its network"));
        }
    }
}

fn check_starts(survey: &Survey, group: &Group, starts: &Starts, remarks: &mut Remarks) {
    for member in group.services.values() {
        check_start(survey, member, starts, remarks);
    }
}

/// Whether a task of a service has ended well, and is not replaced.
fn has_finished(service: &str, tasks: &[api::cluster::Task]) -> bool {
    let own = || tasks.iter().filter(|it| it.service == service);
    let is_replaced = |ended: &api::cluster::Task| {
        own().any(|it| it.name == ended.name && ["starting", "running"].contains(&&*it.state))
    };
    own().any(|it| it.state == "complete" && !is_replaced(it))
}

fn shares_port(one: &Object, other: &Object) -> bool {
    let ports = |service: &Object| {
        let all = items(&service.endpoint["Ports"]).iter();
        BTreeSet::from_iter(
            all.filter_map(|it| Some((it["PublishedPort"].as_u64()?, it["Protocol"].to_string()))),
        )
    };
    !ports(one).is_disjoint(&ports(other))
}

fn changed_in_netd(name: &str) -> String {
    format!(
        "{name} has changed in netd, and the swarm would run its earlier spec and placement: undo the change"
    )
}

/// An obstacle for each service that does not simply run in the swarm, although the journal has no move of it.
fn unrecorded(survey: &Survey, group: &Group) -> impl Iterator<Item = Finding> {
    group.services.iter().filter_map(|(name, member)| {
        if spec::is_parked(&survey.service(&member.id)?.spec) {
            return Some(Finding::new(Code::Parked, format!("{name}: {NO_JOURNAL}")));
        }
        survey
            .own(name)
            .filter(|it| it.spec["Labels"][spec::MOVED] != "no")
            .map(|_| {
                Finding::new(
                    Code::ForeignService,
                    format!("netd has a service {name} that no move has created: remove it from netd with `netctl service rm {name}`"),
                )
            })
    })
}

/// An obstacle if another task of the swarm has a host port of a service on a node, or waits for netd to release it.
fn taken_port(
    survey: &Survey,
    service: &Object,
    (node, machine): (&Object, &Machine),
) -> Option<String> {
    let tasks = machine.facts.containers.iter().filter(|it| it.runs());
    let running = tasks.filter_map(|it| survey.service(it.service()?));
    let waiting = survey.unhealthy.iter().filter_map(|it| survey.service(it));
    let all = running.chain(waiting.filter(|it| spec::allows(&it.spec, node)));
    let others = Vec::from_iter(all.filter(|it| it.id != service.id));
    let has_port = |other: &&&Object| {
        spec::host_ports(&other.spec)
            .any(|port| spec::host_ports(&service.spec).any(|it| it == port))
    };
    let rival = others.iter().find(has_port)?;
    Some(format!("{} has its port", rival.name()))
}
