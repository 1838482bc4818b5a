//! `finish`: saves the swarm's state, ends the swarm, and hands Docker's socket to netd.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use api::NodeApi as _;
use api::cluster::{Availability, Service};
use model::spec::SwarmClaim;
use serde_json::{Value, json};

use crate::code::Code;
use crate::data::stray_volumes;
use crate::engine::Call;
use crate::error::{Error, Result};
use crate::finding::{Finding, Remarks};
use crate::journal::{Group, Journal, Phase};
use crate::objects::{Container, Object, list, text};
use crate::plan::{ClusterSettings, changed, check_autolock, groups, revived};
use crate::session::Migration;
use crate::spec::lost_change;
use crate::step::Step;
use crate::survey::{Machine, Survey};

impl Migration {
    /// Ends the swarm. dockerd stays on nodes where it has other containers, and its files stay everywhere.
    ///
    /// # Errors
    /// When a stack has not moved, or does not run in netd; and at the end, when netd lacks Docker's socket on a node.
    pub async fn finish(&self) -> Result<()> {
        self.alone(async {
            let mut journal = Journal::read(&self.netd).await?;
            if !journal.is_final {
                let survey = self.survey().await?;
                self.check_ignored(&survey, &journal).await?;
                let (services, settings) = (
                    self.netd.services().await?,
                    self.cluster_settings(&survey).await?,
                );
                self.refuse(check_end(&survey, &journal, &services, &settings))?;
                self.copy_unused(
                    &survey,
                    &journal,
                    &self.on(survey.manager(), Step::Secrets).await?,
                )
                .await?;
                self.declare_devices(stray_volumes(&survey)).await?;
                for (_, machine) in survey.members().filter(|it| it.1.manages_swarm()) {
                    let path: PathBuf = self.on(&machine.node, Step::SaveSwarm).await?;
                    (self.report)(format!(
                        "{}: the swarm's state is in {}",
                        machine.node.name,
                        path.display()
                    ));
                }
                let volumes = survey.members().flat_map(|it| &it.1.facts.volumes);
                journal.devices = volumes
                    .filter(|it| it.is_device())
                    .map(|it| it.name.clone())
                    .collect();
                journal.is_final = true;
                // From now on owners and ties keep single tasks with their files.
                for member in journal
                    .groups
                    .iter_mut()
                    .flat_map(|group| group.services.values_mut())
                {
                    member.entry.nodes.clear();
                }
                journal.nodes = survey
                    .members()
                    .map(|(it, machine)| (machine.node.id.clone(), it.id.clone()))
                    .collect();
                journal
                    .claims
                    .insert(String::new(), crate::claims::lasting(&survey).collect());
                journal.write(&self.netd).await?;
            }
            // Those of a service that has just been removed take a moment.
            self.until(async || {
                let machines = self.machines().await?;
                let ended = machines
                    .iter()
                    .filter(|it| journal.covers(&it.node.id, it.swarm_id()));
                let tasks = ended
                    .flat_map(|it| &it.facts.containers)
                    .filter(|it| it.runs() && it.service().is_some());
                Ok(tasks
                    .map(|it| format!("the swarm runs {}: remove its service", it.name()))
                    .collect())
            })
            .await?;
            let machines = self.machines().await?;
            self.note_remains(&mut journal, &machines).await?;
            let mut rest = Remarks::default();
            // Managers come last.
            for machine in machines
                .iter()
                .rev()
                .filter(|it| journal.covers(&it.node.id, it.swarm_id()))
            {
                if let Some(reason) = self.leave(machine).await? {
                    let text =
                        format!("the swarm has ended on {}, but {reason}", machine.node.name);
                    rest.add(Code::Socket, text);
                }
            }
            rest.accept(&self.options.ignore);
            rest.notes.iter().cloned().for_each(self.report);
            self.refuse(rest)
        })
        .await
    }

    /// Records the volumes that stay in dockerd, and the daemons that go on running containers.
    async fn note_remains(&self, journal: &mut Journal, machines: &[Machine]) -> Result<()> {
        let moved = Vec::from_iter(
            journal
                .groups
                .iter()
                .flat_map(Group::volumes)
                .map(|it| &it.name),
        );
        let volumes = machines.iter().flat_map(|it| &it.facts.volumes);
        let left =
            volumes.filter(|it| it.holds_data() && !it.is_device() && !moved.contains(&&it.name));
        journal
            .claims
            .entry(String::new())
            .or_default()
            .extend(left.map(|it| SwarmClaim::Volume(it.name.clone())));
        let busy = machines
            .iter()
            .filter(|it| it.fault.is_some() || it.facts.containers.iter().any(Container::runs));
        journal.sockets = busy
            .map(|it| (it.node.id.clone(), self.socket(&it.node)))
            .collect();
        journal.write(&self.netd).await
    }

    /// Returns the reason if netd has not got Docker's socket.
    async fn leave(&self, machine: &Machine) -> Result<Option<String>> {
        let (node, name) = (&machine.node, &machine.node.name);
        if let Some(fault) = &machine.fault {
            return Err(Error::blocked(
                Code::Absent,
                format!("node {name}: {fault}"),
            ));
        }
        if machine.facts.info.is_null() {
            let info = self.dockerd::<Value>(node, Call::get("/info")).await;
            return Ok(info.is_err().then(|| "nothing listens at Docker's socket: keep dockerd from starting, and restart netd".to_owned()));
        }
        if !machine.swarm_id().is_empty() {
            self.dockerd::<Value>(node, Call::post("/swarm/leave?force=1", json!({})))
                .await?;
            (self.report)(format!("{name}: has left the swarm"));
        }
        let volumes = list(
            machine
                .facts
                .volumes
                .iter()
                .filter(|it| it.has_files || it.has_unused_files)
                .map(|it| {
                    if it.has_files {
                        it.name.clone()
                    } else {
                        format!("{}/_data.unused", it.name)
                    }
                }),
        );
        if !volumes.is_empty() {
            (self.warn)(format!(
                "{name}: these volumes have not moved, and stay in {}: {volumes}",
                text(&machine.facts.info["DockerRootDir"])
            ));
        }
        let running = list(
            machine
                .facts
                .containers
                .iter()
                .filter(|it| it.runs())
                .map(|it| it.name()),
        );
        if !running.is_empty() {
            return Ok(Some(format!(
                "dockerd keeps its socket for {running}: move them to netd, remove them there, and repeat this command"
            )));
        }
        let stopped = machine
            .facts
            .containers
            .iter()
            .filter(|it| it.service().is_none() && !it.labels.contains_key(Container::HOLDER));
        let stopped = list(stopped.map(Container::name));
        if !stopped.is_empty() {
            return Ok(Some(format!(
                "dockerd keeps its socket for the stopped {stopped}, which cannot start without it: save their files, remove them, and repeat this command"
            )));
        }
        if let Some(reason) = self.on::<Option<String>>(node, Step::RetireDockerd).await? {
            return Ok(Some(format!("dockerd keeps its socket, since {reason}")));
        }
        self.until(async || {
            let info: Value = self.dockerd(node, Call::get("/info")).await?;
            Ok(Vec::from_iter((info["Swarm"]["NodeID"] != node.id).then(
                || format!("netd on {name} does not have Docker's socket"),
            )))
        })
        .await?;
        (self.report)(format!("{name}: netd has Docker's socket"));
        Ok(None)
    }
}

fn check_end(
    survey: &Survey,
    journal: &Journal,
    services: &[Service],
    settings: &ClusterSettings,
) -> Remarks {
    let mut remarks = Remarks {
        blockers: survey.absences().into_iter().collect(),
        ..Remarks::default()
    };
    for group in groups(survey, journal) {
        for reason in crate::guards::late_files(&group, survey) {
            remarks.add(Code::Files, reason);
        }
        for name in changed(&group, survey) {
            remarks.add_about(Code::Changed, name, lost_change(name));
        }
        if group.phase != Phase::Moved || revived(&group, survey).next().is_some() {
            remarks.add(
                Code::NotMoved,
                format!("the swarm still has {}: move or remove it", group.name()),
            );
        }
    }
    for name in journal
        .groups
        .iter()
        .flat_map(|it| it.services.keys())
        .filter(|name| {
            survey.own.iter().all(|it| it.name() != *name)
                && survey.services.iter().any(|it| it.name() == *name)
        })
    {
        remarks.add_about(
            Code::OnlyTasks,
            name,
            format!("netd has no service {name}, and `finish` would end its way back to the swarm"),
        );
    }
    for service in services {
        let ran = journal
            .groups
            .iter()
            .find_map(|it| it.services.get(&service.name))
            .map_or(0, |it| it.running as u64);
        if service.running < service.desired.min(ran) {
            remarks.add_about(
                Code::OnlyTasks,
                &service.name,
                format!(
                    "{} lacks tasks in netd, and `finish` would end its way back to the swarm",
                    service.name
                ),
            );
        }
    }
    for (machine, it) in survey
        .containers()
        .filter(|(_, it)| it.runs() && it.service().is_none())
    {
        let mut overlays = survey
            .networks
            .values()
            .filter(|it| it["Name"] != "host")
            .map(|it| text(&it["Name"]));
        if let Some(network) =
            overlays.find(|name| it.network_settings["Networks"][name].is_object())
        {
            remarks.add_about(
                Code::Neighbour,
                it.name(),
                format!(
                    "container {} on {} would lose network {network}",
                    it.name(),
                    machine.node.name
                ),
            );
        }
    }
    check_autolock(settings, &mut remarks);
    remarks
        .blockers
        .extend(survey.members().flat_map(differences));
    for reason in scattered_volumes(survey) {
        remarks.add(Code::Scattered, reason);
    }
    remarks
}

/// The obstacles of a node whose labels or availability would be lost: only netd's remain.
fn differences((theirs, machine): (&Object, &Machine)) -> Vec<Finding> {
    let (node, own) = (&machine.node.name, &machine.node.spec);
    let labels = theirs.spec["Labels"].as_object().into_iter().flatten();
    let mut keys = BTreeSet::from_iter(labels.map(|it| it.0).chain(own.labels.keys()));
    keys.retain(|it| json!(own.labels.get(*it)) != theirs.spec["Labels"][it]);
    let availability = text(&theirs.spec["Availability"]);
    let is_lifted = availability != "active" && own.availability == Availability::Active;
    let labels = (!keys.is_empty()).then(|| Finding::new(Code::Labels, format!(
        "{node} has other values for {} in the swarm, and only netd's labels would place tasks: see `netctl node update`", list(keys)
    )));
    let drains = is_lifted.then(|| Finding::new(Code::Drains, format!(
        "{node} takes no tasks only in the swarm: run `netctl node update --availability {availability} {node}`"
    )));
    labels.into_iter().chain(drains).collect()
}

/// A sentence for each volume that stays in dockerd on several nodes. netd refuses its name only until the first import.
fn scattered_volumes(survey: &Survey) -> Vec<String> {
    let mut nodes = BTreeMap::<_, Vec<_>>::new();
    for (machine, volume) in stray_volumes(survey).filter(|it| !it.1.is_device()) {
        nodes
            .entry(&volume.name)
            .or_default()
            .push(&machine.node.name);
    }
    let scattered = nodes.into_iter().filter(|it| it.1.len() > 1);
    Vec::from_iter(scattered.map(|(name, nodes)| format!(
        "volume {name} of no service has files on {}, and after one import, tasks on the other nodes would start without theirs: import each copy, and remove it from dockerd",
        list(nodes)
    )))
}
