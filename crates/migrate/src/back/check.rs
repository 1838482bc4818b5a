//! Reasons for which a moved group must not return.

use std::collections::BTreeSet;

use api::NodeApi as _;
use serde_json::Value;

use crate::data::{foreign_users, names, waiting_users};
use crate::engine::Call;
use crate::error::{Result, found, refuse};
use crate::journal::{Group, Journal, Member, Phase};
use crate::objects::{Object, items, list, service_of_task, text};
use crate::plan::{NO_JOURNAL, Remarks, groups, split_watchers};
use crate::session::Migration;
use crate::spec;
use crate::step::Step;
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
        match group.phase {
            Phase::Swarm => remarks.blockers.extend(unrecorded(survey, group)),
            Phase::Starting | Phase::Switching | Phase::Returning | Phase::Resuming => {
                self.check_changes(survey, group, &mut remarks).await?
            }
            Phase::Moved => {
                for reason in survey.absences() {
                    let rest = if group.volumes().is_empty() {
                        ""
                    } else {
                        "; without it, its dockerd keeps guards and `_data.unused` in place of these volumes"
                    };
                    remarks.object(&self.options, "nodes", reason + rest);
                }
                let returns =
                    |own: &Object| all.iter().any(|it| it.services.contains_key(own.name()));
                for reason in split_watchers(&survey.own, returns) {
                    remarks.object(&self.options, "sockets", reason);
                }
                for reason in crate::guards::late_files(group, survey) {
                    remarks.object(&self.options, "files", reason);
                }
                self.check_changes(survey, group, &mut remarks).await?;
                self.check_neighbours(survey, group, all, &mut remarks)
                    .await?;
                self.check_logins(survey, group, &mut remarks);
                self.check_outsiders(survey, group, &mut remarks).await?;
                self.check_clients(survey, group, &mut remarks).await?;
                self.check_places(survey, group, &mut remarks).await?;
            }
        }
        // After an interrupted move, netd may run the only tasks.
        if group.phase == Phase::Switching && group.has_taken {
            self.check_room(Side::Swarm(survey.manager()), survey, group, &mut remarks)
                .await?;
            for member in group.services.values() {
                self.check_start(survey, member, &mut remarks).await?;
            }
        }
        if group.has_taken && group.phase != Phase::Resuming {
            for (name, volume) in waiting_users(survey, group, all) {
                remarks.object(&self.options, name, format!("the swarm's {name} waits for volume {volume}, and would write beside {}, or start on an empty one: remove it", group.name()));
            }
        }
        refuse(remarks.blockers.into_iter().collect())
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
            self.check_neighbours(survey, group, all, &mut remarks)
                .await?;
            self.check_clients(survey, group, &mut remarks).await?;
        }
        refuse(remarks.blockers.into_iter().collect())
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
                remarks.object(&self.options, name, format!("volume {name} has no service any more, and would stay in netd: see `netctl volume export`"));
            }
        }
        refuse(remarks.blockers.into_iter().collect())
    }

    /// A deploy may reach netd while the swarm's tasks start.
    pub(super) async fn check_unchanged(&self, group: &Group) -> Result<()> {
        let mut remarks = Remarks::default();
        self.check_settings(group, &mut remarks).await?;
        for own in self.services(Side::Netd, group).await? {
            if group.services[own.name()]
                .fingerprint
                .is_some_and(|it| it != spec::fingerprint(&own.spec))
            {
                remarks.object(&self.options, own.name(), changed_in_netd(own.name()));
            }
        }
        refuse(remarks.blockers.into_iter().collect())
    }

    /// Settings that only one of the clusters has.
    async fn check_changes(
        &self,
        survey: &Survey,
        group: &Group,
        remarks: &mut Remarks,
    ) -> Result<()> {
        self.check_settings(group, remarks).await?;
        if group.phase != Phase::Starting {
            self.check_blocks(survey, group, remarks).await?;
        }
        let tasks = self.netd.tasks().await?;
        for (name, member) in &group.services {
            let Some(theirs) = survey.service(&member.id) else {
                remarks.blockers.extend(
                    survey.own(name).map(|_| {
                        format!("{name} has been removed from the swarm, and cannot return: keep its stack in netd, or remove it there, too")
                    }),
                );
                continue;
            };
            let own = survey.own(name).map(|it| spec::fingerprint(&it.spec));
            if own.is_none() && group.phase != Phase::Moved {
                continue;
            }
            if spec::is_parked(&theirs.spec) && spec::origin(&theirs.spec) != member.origin {
                remarks.object(&self.options, name, format!("{name} has changed in the swarm, and would run with that spec: undo the change"));
            }
            if member.fingerprint.is_some() && own != member.fingerprint {
                remarks.object(&self.options, name, changed_in_netd(name));
            }
            if group.phase == Phase::Moved
                && (member.running == 0 || has_finished(name, &tasks))
                && member.replicas > Some(0)
                && spec::may_finish(&theirs.spec)
            {
                remarks.object(
                    &self.options,
                    name,
                    format!(
                        "the swarm would run the finished {name} again: remove it in both clusters"
                    ),
                );
            }
        }
        Ok(())
    }

    /// Stacks, networks and volumes that the group shares with others in netd.
    async fn check_neighbours(
        &self,
        survey: &Survey,
        group: &Group,
        all: &[Group],
        remarks: &mut Remarks,
    ) -> Result<()> {
        let networks = |it: &Object| {
            BTreeSet::from_iter(
                attachments(&it.spec)
                    .iter()
                    .map(|it| text(&it["Target"]).to_owned()),
            )
        };
        let listed: Vec<Value> = Call::get("/networks").to(&self.netd).await?;
        let mut used = BTreeSet::from_iter(
            survey
                .own
                .iter()
                .filter(|it| group.services.contains_key(it.name()))
                .flat_map(networks),
        );
        used.retain(|id| {
            listed
                .iter()
                .any(|it| it["Id"] == *id && it["Driver"] == "overlay")
        });
        self.check_networks(survey, group, &listed, remarks).await?;
        for other in survey.own.iter().filter(|it| {
            all.iter()
                .all(|group| !group.services.contains_key(it.name()))
        }) {
            let name = other.name();
            if group.volumes().iter().any(|it| {
                spec::named_volumes(&other.spec).any(|mount| names(other, mount, &it.name))
            }) {
                remarks.blockers.insert(format!(
                    "{name} stays in netd, and has a volume of {}: remove it",
                    group.name()
                ));
            } else if group.stacks.contains(other.stack()) {
                remarks.object(
                    &self.options,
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
                remarks.object(
                    &self.options,
                    name,
                    format!("{name} stays in netd, and has a port of {}", group.name()),
                );
            } else if !networks(other).is_disjoint(&used) {
                remarks.object(
                    &self.options,
                    name,
                    format!(
                        "{name} stays in netd, and would lose {} on their network",
                        group.name()
                    ),
                );
            }
        }
        let shared = listed.iter().filter(|it| used.contains(text(&it["Id"])));
        let shared = Vec::from_iter(shared.map(|it| text(&it["Name"]).to_owned()));
        self.check_containers(survey, &shared, remarks).await
    }

    /// Standalone containers of netd do not reach the swarm's `networks`.
    async fn check_containers(
        &self,
        survey: &Survey,
        networks: &[String],
        remarks: &mut Remarks,
    ) -> Result<()> {
        for machine in survey.reachable() {
            let members: Vec<String> = self
                .on(&machine.node, Step::Members(networks.to_vec()))
                .await?;
            let is_task = |name: &str| {
                let service = service_of_task(name);
                survey.own.iter().any(|it| Some(it.name()) == service)
            };
            for name in members.iter().filter(|it| !is_task(it)) {
                remarks.object(&self.options, name, format!("container {name} on {} stays in netd, and would lose the services on its network", machine.node.name));
            }
        }
        Ok(())
    }

    /// The swarm needs an active node for each service, with the image: dockerd copies none. No other node can run a service with data.
    async fn check_start(
        &self,
        survey: &Survey,
        member: &Member,
        remarks: &mut Remarks,
    ) -> Result<()> {
        let Some(service) = survey.service(&member.id) else {
            return Ok(());
        };
        let (name, image) = (
            service.name(),
            text(&spec::container(&service.spec)["Image"]),
        );
        self.check_nodes(survey, service, member, remarks);
        let runs_in_netd = |it: &Machine| {
            survey
                .own(name)
                .is_some_and(|it| !spec::is_parked(&it.spec))
                && it.node.spec.availability != api::cluster::Availability::Drain
        };
        let (mut lacks, mut has_node) = (Vec::new(), false);
        for (theirs, machine) in survey.members() {
            let (node, path) = (&machine.node.name, format!("/images/{image}/json"));
            if member.volumes.iter().any(|it| it.node == *node) {
                let images: Vec<Value> = self
                    .dockerd(&machine.node, Call::get("/images/json"))
                    .await?;
                remarks.blockers.extend(images.is_empty().then(|| format!("dockerd on {node} needs an image to keep returned volumes from prunes: pull or load {image}")));
            }
            let is_allowed = spec::allows(&service.spec, theirs);
            let lack = if !is_allowed {
                Some("its constraints exclude the node".to_owned())
            } else if theirs.spec["Availability"] != "active" {
                Some("the node is not active".to_owned())
            } else if (member.image.is_some() || member.image_id.is_some())
                && found(self.dockerd::<Value>(&machine.node, Call::get(path)).await)?
                    .is_none_or(|it| member.image_id.as_ref().is_some_and(|id| it["Id"] != *id))
            {
                Some(format!(
                    "dockerd lacks the {image} that it has run: pull or load it"
                ))
            } else if member.running > 0
                && let Some(paths) = self.missing_paths(service, machine).await?
            {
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
            remarks.object(&self.options, &format!("start:{name}"), reason);
        }
        Ok(())
    }

    /// The swarm has to run each service with the files that it has now.
    async fn check_places(
        &self,
        survey: &Survey,
        before: &Group,
        remarks: &mut Remarks,
    ) -> Result<()> {
        let mut group = before.clone();
        self.find_volumes(survey, &mut group).await?;
        self.check_room(Side::Swarm(survey.manager()), survey, &group, remarks)
            .await?;
        remarks.blockers.extend(foreign_users(&group, survey));
        self.check_replicas(&group, remarks).await?;
        self.check_readers(survey, &group, remarks).await?;
        self.check_disks(survey, &group, remarks).await?;
        self.check_holders(survey, &group, remarks).await?;
        let all = self.netd.cluster_volumes().await?;
        for (name, member) in &group.services {
            for volume in member.volumes.iter().filter(|it| it.had_files) {
                let Some(path) = &volume.unnamed_at else {
                    continue;
                };
                if member.replicas > Some(1) {
                    remarks.blockers.insert(format!("the replicas of {name} would share the files at {path} in the swarm: scale it to 1"));
                }
                remarks.object(&self.options, "unnamed", format!("later replicas of {name} would share {path}, and a deploy to the swarm would start it with an empty {path}: first add `{}:{path}` to its Compose file, as an external volume", volume.name));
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
                remarks.object(&self.options, "copies", format!("{name} has fewer tasks than copies of its volumes, and the swarm would pick any of {}: see `netctl volume ls`", list(nodes)));
            }
            self.check_start(survey, member, remarks).await?;
            let owned = all.iter().filter(|it| {
                it.ownership
                    .as_ref()
                    .is_some_and(|it| it.services.contains(name))
            });
            for volume in owned.filter(|volume| {
                !volume.name.contains(".old-")
                    && member.volumes.iter().all(|it| it.name != volume.name)
            }) {
                remarks.object(
                    &self.options,
                    &volume.name,
                    format!(
                        "{name} has volume {} only in netd, where it would stay",
                        volume.name
                    ),
                );
            }
        }
        Ok(())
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
fn unrecorded(survey: &Survey, group: &Group) -> impl Iterator<Item = String> {
    group.services.iter().filter_map(|(name, member)| {
        if spec::is_parked(&survey.service(&member.id)?.spec) {
            return Some(format!("{name}: {NO_JOURNAL}"));
        }
        survey
            .own(name)
            .filter(|it| it.spec["Labels"][spec::MOVED] != "no")
            .map(|_| format!("netd has a service {name} that no move has created: remove it there"))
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
