//! Obstacles and differences of one service.

mod addresses;
mod contents;
mod overlap;
mod places;
mod rollback;
mod templates;

use std::collections::BTreeSet;

use api::cluster::NetworkSpec;
use serde_json::{Value, json};

pub(super) use self::addresses::lost_trust;
pub(super) use self::contents::replaced_configs;
pub(crate) use self::contents::stated_texts;
use super::readings::Readings;
use crate::code::Code;
use crate::data::{binds, bound_paths, has_volumes_by_slot, host_paths, locate, names};
use crate::finding::Remarks;
use crate::journal::Member;
use crate::objects::{MountPoint, Object, items, list, text};
use crate::spec;
use crate::step::Sender;
use crate::survey::{Machine, Survey};

pub(super) fn data(member: &Member, survey: &Survey) -> Vec<String> {
    let volumes = member.volumes.iter().map(|it| match &it.unnamed_at {
        Some(path) => format!("unnamed volume {path} on {}", it.node),
        None => format!("volume {} on {}", it.name, it.node),
    });
    let nodes = if member.nodes.is_empty() {
        "any node".to_owned()
    } else {
        list(&member.nodes)
    };
    let binds = survey
        .service(&member.id)
        .into_iter()
        .flat_map(|it| binds(&it.spec));
    volumes
        .chain(binds.map(|it| format!("bind {} on {nodes}", text(&it["Source"]))))
        .collect()
}

pub(super) fn examine(
    service: &Object,
    survey: &Survey,
    around: &Readings,
    stops_first: bool,
) -> Remarks {
    let found = locate(service, survey);
    let mut check = Check {
        service,
        survey,
        around,
        member: found.member,
        remarks: Remarks {
            notes: found.notes,
            blockers: found.blockers,
        },
    };
    for path in found.left {
        check.remarks.add(Code::Replicas, format!("its replicas have files in unnamed volumes at {path}, which end with their tasks: save those that you need"));
    }
    for reason in found.unused {
        check.remarks.add(Code::Unused, reason);
    }
    check.tasks();
    check.rollback();
    check.overlap(stops_first);
    check.placement();
    check.nodes();
    check.idle_data();
    check.failover();
    check.addresses();
    check.volumes(&around.volumes);
    check.binds_of_dockerd();
    check.identifiers();
    check.writers();
    check.ports();
    check.slots();
    check.images();
    check.readers();
    check.neighbours();
    check.remarks
}

struct Check<'a> {
    service: &'a Object,
    survey: &'a Survey,
    around: &'a Readings,
    member: Member,
    remarks: Remarks,
}

impl Check<'_> {
    fn note(&mut self, difference: impl Into<String>) {
        self.remarks.notes.insert(difference.into());
    }

    fn tasks(&mut self) {
        let (service, running) = (self.service, self.member.running as u64);
        if spec::is_parked(&service.spec) {
            self.remarks.add(Code::Parked, super::NO_JOURNAL);
        } else if ["updating", "rollback_started"].contains(&text(&service.update_status["State"]))
            && running > 0
        {
            self.remarks
                .add(Code::Updating, "it is being updated: wait for the end");
        } else if text(&service.update_status["State"]).ends_with("paused") && running > 0 {
            self.remarks.add_about(Code::PausedUpdate, service.name(), "its update is paused, and netd would start all tasks with the new spec: roll it back");
        } else if spec::is_job(&service.spec) && self.survey.tasks(&service.id).next().is_some() {
            self.remarks
                .add(Code::RunningJob, "the job runs: wait for its end");
        } else if spec::is_job(&service.spec) {
            self.note("the job does not run again by itself: it gets the label netd.schedule=manual, for `netctl service run`; do not run `docker stack rm` in the swarm, which would keep the job from returning");
        } else if self.has_finished_global_task() {
            self.remarks.add_about(
                Code::Finished,
                service.name(),
                "netd would run its finished tasks again: remove it",
            );
        } else if let Some(wanted) = self.member.replicas.filter(|it| *it > running) {
            let reason = format!(
                "{running} of its {wanted} tasks are healthy, and netd would start all, finished ones too: wait, or scale it to {running}"
            );
            self.remarks
                .add_about(Code::Unhealthy, service.name(), reason);
        } else if running > 0
            && service.spec["TaskTemplate"]["RestartPolicy"]["Condition"] == "none"
        {
            let reason = "its tasks run only once, and netd would stop them and start them anew: wait for their end".to_owned();
            self.remarks.add(Code::Reruns, reason);
        } else if spec::is_global(&service.spec) && self.survey.unhealthy.contains(&service.id) {
            let reason = "not all of its tasks are healthy: wait".to_owned();
            self.remarks
                .add_about(Code::Unhealthy, service.name(), reason);
        }
        for used in items(&spec::container(&service.spec)["Secrets"]) {
            if self
                .survey
                .secrets
                .iter()
                .any(|it| used["SecretID"] == it.id && it.spec["Driver"].is_object())
            {
                self.remarks.add(
                    Code::Driver,
                    format!(
                        "secret {} comes from a plugin, and netd has none",
                        text(&used["SecretName"])
                    ),
                );
            }
        }
        let mut ports = items(&service.endpoint["Ports"]).iter();
        if ports.any(|it| it["PublishMode"] == "host" && it["PublishedPort"].is_null()) {
            self.note("its automatic ports in host mode get other numbers");
        }
        let is_connected =
            |it: &Sender, port: &Value| it.is_local && port["PublishedPort"] == it.peer.port();
        for reason in self.survey.lost_senders(service, is_connected) {
            self.remarks.add(Code::Senders, reason);
        }
        if spec::has_socket(&service.spec) {
            self.note("by Docker's socket it sees only the cluster that runs it; if it updates or deploys services, stop it first; a move of only some stacks needs --ignore sockets");
        }
    }

    fn has_finished_global_task(&self) -> bool {
        let (id, spec) = (&self.service.id, &self.service.spec);
        let mut past = self
            .survey
            .containers()
            .filter(|(_, it)| it.service() == Some(id));
        spec::is_global(spec)
            && spec::may_finish(spec)
            && (self.member.running == 0
                || past.any(|(machine, _)| {
                    self.survey
                        .tasks(id)
                        .all(|it| it.0.node.id != machine.node.id)
                }))
    }

    fn placement(&mut self) {
        let (survey, spec) = (self.survey, &self.service.spec);
        let has = |key: &str| {
            spec::constraints(spec).any(|it| it.to_lowercase().contains(&key.to_lowercase()))
        };
        for (node, machine) in survey.members() {
            let name = &machine.node.name;
            if has("node.role") && node.spec["Role"] != json!(machine.node.role) {
                self.remarks.add(Code::Roles, format!("it is placed by role, and {name} has another in netd: see `netctl node promote`"));
            }
            for (label, value) in node.description["Engine"]["Labels"]
                .as_object()
                .into_iter()
                .flatten()
            {
                if has(&format!("engine.labels.{label}"))
                    && json!(machine.node.engine_labels.get(label)) != *value
                {
                    self.remarks.add(Code::NodeSettings, format!("it is placed by the engine label {label}: add that to the setting `label` of {name}"));
                }
            }
        }
        let reserved =
            items(&spec["TaskTemplate"]["Resources"]["Reservations"]["GenericResources"]);
        for kind in reserved
            .iter()
            .map(|it| text(&it["DiscreteResourceSpec"]["Kind"]))
        {
            for node in survey.tasks(&self.service.id).map(|it| &it.0.node) {
                if node
                    .generic_resources
                    .iter()
                    .all(|it| it.split('=').next() != Some(kind))
                {
                    self.remarks.add(
                        Code::NodeSettings,
                        format!(
                            "it reserves {kind}: add that to the setting `generic_resources` of {}",
                            node.name
                        ),
                    );
                }
            }
        }
        if self.member.is_loose
            && !spec::pinned_nodes(self.service, survey, &self.member).is_empty()
            && (survey.is_on_host(self.service)
                || spec::host_ports(&self.service.spec).next().is_some())
        {
            self.wandering_ports();
        }
    }

    /// netd has to allow the same nodes.
    fn nodes(&mut self) {
        let (survey, service) = (self.survey, self.service);
        let keys = Vec::from_iter(spec::placing_labels(&service.spec));
        for (theirs, machine) in survey.members() {
            let (name, labels) = (&machine.node.name, survey.copied_labels(theirs, machine));
            for key in keys
                .iter()
                .filter(|it| json!(labels.get(**it)) != theirs.spec["Labels"][it])
            {
                self.remarks.add(Code::Labels, format!("it is placed by the label {key}, which differs on {name} in netd: see `netctl node update`"));
            }
            let availability = text(&theirs.spec["Availability"]);
            let has_task = survey.tasks(&service.id).any(|it| it.0.node.name == *name);
            if availability == "pause" && has_task {
                self.remarks.add_about(Code::InactiveNode, name, format!("{name} is paused in the swarm, which could not start it again after a failed move: make it active"));
            }
            // `prepare` copies a drain while netd has no services.
            if (availability == "pause" && !has_task
                || availability == "drain" && !survey.own.is_empty())
                && json!(machine.node.spec.availability) == "active"
                && (self.member.may_run_on(name) || spec::is_global(&service.spec))
                && spec::allows(&service.spec, theirs)
            {
                self.remarks.add(Code::Drains, format!("{name} takes no tasks only in the swarm, and would get its tasks: run `netctl node update --availability {availability} {name}`"));
            }
            let is_bound = spec::is_global(&service.spec)
                || spec::constraints(&service.spec).next().is_some()
                || !self.member.nodes.is_empty()
                || !self.member.volumes.is_empty();
            if is_bound && json!(machine.node.spec.availability) != "active" && has_task {
                self.remarks.add_about(
                    Code::InactiveNode,
                    name,
                    format!("it runs on {name}, which takes no tasks of netd: make it active"),
                );
            }
        }
    }

    fn volumes(&mut self, taken: &[api::Volume]) {
        let (survey, service) = (self.survey, self.service);
        for copy in self.member.volumes.clone() {
            let (name, node) = (copy.unnamed_at.as_ref().unwrap_or(&copy.name), &copy.node);
            let Some(volume) = survey
                .machine(node)
                .ok()
                .and_then(|it| it.volume(&copy.source))
            else {
                continue;
            };
            if spec::returned_mounts(&service.spec).any(|it| it["Source"] == copy.source) {
                self.remarks.add(Code::Unnamed, format!("volume {} would become the unnamed one at {name} again: if the Compose file states it, first deploy that file to the swarm", copy.source));
            } else if copy.unnamed_at.is_some() && copy.had_files {
                self.note(format!("its unnamed volume {name} moves with it; if it returns to the swarm, its Compose file has to state the name that the volume then has"));
            }
            if volume.is_blocked() {
                self.remarks.add(
                    Code::BlockedVolume,
                    format!(
                        "an earlier move has blocked volume {name} on {node}: remove the link {}",
                        volume.mountpoint.display()
                    ),
                );
            } else if let Some(target) = &volume.link {
                self.remarks.add(Code::Links, format!("volume {name} is a link to {} on {node}, and its files would leave that directory for good", target.display()));
            }
            if volume.options.get("type").is_some_and(|it| it == "tmpfs") {
                self.note(format!("volume {name} is in memory, and starts empty"));
            }
            let mount =
                spec::named_volumes(&service.spec).find(|it| names(service, it, &copy.name));
            let stated =
                mount.and_then(|it| it["VolumeOptions"]["DriverConfig"]["Options"].as_object());
            if stated.is_some_and(|it| !it.is_empty() && json!(it) != json!(volume.options)) {
                self.remarks.add(Code::Options, format!("volume {name} on {node} lacks the options that its mount states, and netd would apply the options: remove them from the mount"));
            }
            if volume.is_mount_point {
                self.remarks.add(Code::MountPoint, format!("volume {name} is a mount point on {node}, and cannot leave: mount it elsewhere, and use a bind"));
            }
            if volume.driver != "local" {
                self.remarks.add(
                    Code::Driver,
                    format!(
                        "volume {name} has the driver {}, and netd has no plugins",
                        volume.driver
                    ),
                );
            }
            if taken.iter().any(|it| it.name == copy.name) {
                self.remarks.add(
                    Code::OtherVolume,
                    format!("netd has a volume {name} already: see `netctl volume ls`"),
                );
            }
            if let Some(bytes) = volume.copy_bytes {
                let reason = format!(
                    "volume {name} ({} MiB) would be copied while the stack is down: on {node}, put netd's state_dir on its file system",
                    bytes >> 20
                );
                self.remarks.add(Code::Copy, reason);
            }
        }
        for volume in taken.iter().filter(|it| {
            spec::named_volumes(&service.spec).any(|mount| names(service, mount, &it.name))
        }) {
            self.remarks.add(
                Code::OtherVolume,
                format!(
                    "netd has a volume {} already: see `netctl volume ls`",
                    volume.name
                ),
            );
        }
        let is_unresolved = |mount: &Value| {
            let mut found = self.member.volumes.iter();
            text(&mount["Source"]).contains("{{")
                && !found
                    .any(|it| spec::is_global(&service.spec) || names(service, mount, &it.name))
        };
        if self.member.running == 0 && spec::named_volumes(&service.spec).any(is_unresolved) {
            self.remarks.add_about(Code::Templates, service.name(), "without a task it is not clear which volumes its templates name, and none would move");
        }
        let nodes = BTreeSet::from_iter(self.member.volumes.iter().map(|it| &it.node)).len();
        if has_volumes_by_slot(&service.spec) && nodes > 1 {
            self.remarks.add(Code::Slots, "the swarm cannot place a slot with its volume: a failed move can only be repeated, and `back` needs all volumes on one node");
        }
    }

    /// Its own binds of dockerd's directory, which the moved volumes leave.
    fn binds_of_dockerd(&mut self) {
        let (survey, service) = (self.survey, self.service);
        let is_dockers = |path: &str| {
            let mut roots = survey
                .members()
                .map(|it| text(&it.1.facts.info["DockerRootDir"]));
            roots.any(|root| {
                self.around
                    .spellings
                    .of(path)
                    .any(|it| it.starts_with(root))
            })
        };
        for path in host_paths(&service.spec, survey)
            .iter()
            .filter(|it| is_dockers(it))
        {
            self.remarks.add_about(
                Code::Reader,
                service.name(),
                format!("it binds {path}, where it would find other files than now"),
            );
        }
    }

    /// A job cannot be parked, and only volumes that move get a guard.
    fn writers(&mut self) {
        let (survey, service) = (self.survey, self.service);
        let devices = spec::named_volumes(&service.spec).filter(|mount| {
            let mut copies = survey
                .members()
                .filter_map(|it| it.1.volume(text(&mount["Source"])));
            copies.any(|it| !it.options.is_empty())
        });
        let written = binds(&service.spec)
            .chain(devices)
            .filter(|it| it["ReadOnly"] != true);
        let written = list(written.map(|it| text(&it["Source"])));
        if !written.is_empty() && spec::is_job(&service.spec) {
            self.remarks.add(Code::Writers, format!("a deploy to the swarm after the move would start a second writer of {written}: first stop all that deploys there"));
        } else if !written.is_empty() {
            self.note(format!("a new or renamed service of the swarm could still write {written}: stop all that deploys there"));
        }
    }

    fn ports(&mut self) {
        let (survey, service) = (self.survey, self.service);
        let mut ports = items(&service.endpoint["Ports"]).iter().peekable();
        let is_internal = survey
            .networks_of(service)
            .map(|it| it["Internal"] == true)
            .min()
            == Some(true);
        if is_internal && ports.peek().is_some() && ports.all(|it| it["PublishMode"] == "host") {
            self.remarks.add_about(Code::ClosedPorts, service.name(), "its ports are closed by its internal networks, and would be open in netd: remove them");
        }
        for port in spec::host_ports(&service.spec) {
            let is_rival = |(theirs, machine): &(&Object, &Machine)| {
                let tasks = machine
                    .facts
                    .containers
                    .iter()
                    .filter(|it| it.runs() && it.service().is_some());
                spec::allows(&service.spec, theirs)
                    && machine.facts.servers.contains(&(port.0, port.1.to_owned()))
                    && !tasks
                        .flat_map(|it| items(&it.ports))
                        .any(|it| it["PublicPort"] == port.0)
            };
            let nodes = list(survey.members().filter(is_rival).map(|it| &it.1.node.name));
            if !nodes.is_empty() {
                self.remarks.add_about(Code::TakenPort, service.name(), format!("another server has its port {} on {nodes}, and a task of netd would take the port: give the service a constraint that excludes these nodes", port.0));
            }
            if let Some(other) = survey
                .own
                .iter()
                .find(|it| spec::host_ports(&it.spec).any(|it| it == port))
            {
                self.remarks.add_about(
                    Code::TakenPort,
                    other.name(),
                    format!(
                        "{} of netd has its port {} too: keep them on different nodes",
                        other.name(),
                        port.0
                    ),
                );
            }
        }
    }

    fn images(&mut self) {
        let (survey, service) = (self.survey, self.service);
        let name = text(&spec::container(&service.spec)["Image"]);
        let ids = BTreeSet::from_iter(
            survey
                .tasks(&service.id)
                .map(|(machine, task)| machine.image_of(task)),
        );
        let mut tasks = survey
            .tasks(&service.id)
            .filter(|_| !name.contains("sha256:"));
        if let Some((machine, task)) = tasks.find(|(_, it)| it.image == it.image_id) {
            let reason = format!(
                "its image has lost the name {name} on {}, so after a failed move the swarm would start another or none: run `docker tag {} {name}` there, or `docker service update --force`",
                machine.node.name, task.image_id
            );
            self.remarks.add(Code::Images, reason);
        }
        let is_namesake = |other: &&Object| {
            spec::container(&other.spec)["Image"] == name
                && !name.contains('@')
                && survey
                    .tasks(&other.id)
                    .any(|(machine, task)| !ids.is_empty() && !ids.contains(machine.image_of(task)))
        };
        if let Some(other) = survey.services.iter().find(is_namesake) {
            let reason = format!(
                "{} runs another image as {name}, and a deploy to netd would give both the same: give one of them another tag",
                other.name()
            );
            self.remarks.add(Code::Images, reason);
        }
        if ids.len() > 1 && !name.contains('@') {
            self.remarks.add(Code::MixedImages, format!("its tasks run different images as {name}: load one on all nodes, and run `docker service update --force`"));
        }
    }

    /// Those that reach its volumes by a bind of dockerd's directory, as backups do.
    fn readers(&mut self) {
        let survey = self.survey;
        let copies = self.member.volumes.iter();
        let volumes = Vec::from_iter(
            copies.filter_map(|it| survey.machine(&it.node).ok()?.volume(&it.source)),
        );
        for (reader, path) in bound_paths(
            survey,
            survey.services.iter().filter(|it| it.id != self.service.id),
        ) {
            if volumes
                .iter()
                .any(|it| self.around.spellings.reaches(&path, &it.mountpoint))
            {
                self.remarks.add_about(
                    Code::Reader,
                    reader,
                    format!("{reader} binds {path}, and would no longer find its volumes there"),
                );
            }
        }
    }

    fn neighbours(&mut self) {
        let (survey, service) = (self.survey, self.service);
        for network in survey
            .networks_of(service)
            .filter(|it| it["Driver"] != "overlay" && it["Name"] != "host")
        {
            self.remarks.add(
                Code::Driver,
                format!(
                    "network {} has the driver {}: netd's services use overlay or host",
                    text(&network["Name"]),
                    text(&network["Driver"])
                ),
            );
        }
        for network in survey
            .networks_of(service)
            .filter(|it| !["", "true", "1"].contains(&text(&it["Options"][NetworkSpec::ICC])))
        {
            self.remarks.add(Code::Icc, format!("the swarm ignores enable_icc of network {}, and a deploy with it would keep its members apart in netd: take it out of the Compose file; the copy lacks it", text(&network["Name"])));
        }
        for (machine, other) in survey
            .containers()
            .filter(|(_, it)| it.runs() && it.service().is_none())
        {
            let (name, node) = (other.name(), &machine.node.name);
            let is_named = |mount: &&MountPoint| {
                self.member
                    .volumes
                    .iter()
                    .any(|it| it.node != *node && it.source == mount.name)
            };
            if let Some(copy) = other.volumes().find(is_named) {
                self.remarks.add_about(Code::VolumeRival, name, format!("container {name} on {node} has another volume {}, on which a deploy to the swarm could start: stop it", copy.name));
            }
            let mut networks = survey.networks_of(service).map(|it| text(&it["Name"]));
            if let Some(shared) = networks
                .find(|it| *it != "host" && other.network_settings["Networks"][it].is_object())
            {
                self.remarks.add_about(
                    Code::Neighbour,
                    name,
                    format!(
                        "container {name} on {node} would lose it on network {shared}: stop the container"
                    ),
                );
            }
        }
    }
}
