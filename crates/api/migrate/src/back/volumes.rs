//! The places of a group's volumes at its return.

use std::collections::BTreeSet;

use api::NodeApi as _;
use api::cluster::Task;

use super::readings::DataReadings;
use crate::code::Code;
use crate::data::{bound_paths, has_volumes_by_slot, has_writable_bind, locate, names};
use crate::error::{Error, Result};
use crate::finding::Remarks;
use crate::journal::{Group, Member, Phase, VolumeCopy};
use crate::objects::{Object, list};
use crate::session::Migration;
use crate::spec;
use crate::survey::Survey;
use crate::switch::LIVE;

impl Migration {
    /// Records where the volumes are now: netd may have moved or added some.
    pub(super) async fn find_volumes(&self, survey: &Survey, group: &mut Group) -> Result<()> {
        let (all, tasks) = (self.netd.cluster_volumes().await?, self.netd.tasks().await?);
        follow_volumes(survey, group, &all, &tasks)
    }

    /// An unnamed volume without files needs no name, which later replicas would share.
    pub(super) async fn drop_empty_unnamed(&self, group: &mut Group) -> Result<()> {
        if group.volumes().iter().all(|it| it.unnamed_at.is_none()) {
            return Ok(());
        }
        let now = self.survey().await?;
        for member in group.services.values_mut() {
            let service = now.service(&member.id);
            let named = Vec::from_iter(
                service
                    .into_iter()
                    .flat_map(|it| spec::returned_mounts(&it.spec)),
            );
            member.volumes.retain(|copy| {
                let Some(path) = &copy.unnamed_at else {
                    return true;
                };
                copy.had_files
                    || now.machine(&copy.node).is_err()
                    || now.has_files(&copy.node, &copy.name)
                    || named.iter().any(|it| spec::is_at(it, path))
            });
        }
        Ok(())
    }

    /// Records those of the `present` volumes that the stop of their tasks has emptied, as one with only a socket.
    pub(super) async fn note_emptied(
        &self,
        present: &BTreeSet<(String, String)>,
        group: &mut Group,
    ) -> Result<()> {
        let now = self.survey().await?;
        let is_emptied = |it: &VolumeCopy| {
            present.contains(&(it.node.clone(), it.name.clone()))
                && now.machine(&it.node).is_ok()
                && !now.has_files(&it.node, &it.name)
        };
        for member in group.services.values_mut() {
            let noted = member.volumes.iter().map(|it| VolumeCopy {
                had_files: it.had_files && !is_emptied(it),
                ..it.clone()
            });
            member.volumes = noted.collect();
        }
        Ok(())
    }
}

/// Gives a group the places of `all` of netd's volumes, or fails if they cannot return.
pub(super) fn follow_volumes(
    survey: &Survey,
    group: &mut Group,
    all: &[api::Volume],
    tasks: &[Task],
) -> Result<()> {
    let names_of_group = BTreeSet::from_iter(group.services.keys().cloned());
    let is_own = |user: &String| {
        tasks
            .iter()
            .any(|it| names_of_group.contains(&it.service) && user.contains(&it.id))
    };
    let is_down = group.may_be_down();
    for (name, member) in &mut group.services {
        let Some(service) = survey.service(&member.id) else {
            continue;
        };
        let is_meant = |volume: &&api::Volume| {
            member.volumes.iter().any(|it| it.name == volume.name)
                || spec::named_volumes(&service.spec).any(|it| names(service, it, &volume.name))
        };
        let mut copies = Vec::from_iter(all.iter().filter(is_meant));
        note_tasks((name, member), group.phase, (service, survey), tasks);
        check_silent_writers((name, member), survey)?;
        check_copies(
            &copies,
            (!group.has_taken).then_some(&*member),
            survey,
            is_own,
        )?;
        if group.phase == Phase::Moved
            && let Some(lost) = member
                .volumes
                .iter()
                .find(|it| copies.iter().all(|copy| copy.name != it.name))
        {
            return Err(Error::blocked(
                Code::LostVolume,
                format!(
                    "netd has no volume {}, and {name} would start without its data: restore or create it",
                    lost.name
                ),
            ));
        }
        if group.phase == Phase::Switching
            && copies.is_empty()
            && survey.absences().is_empty()
            && !spec::is_parked(&service.spec)
        {
            rename_like(member, locate(service, survey).member.volumes);
        }
        let is_global = spec::is_global(&service.spec);
        // Until the end of a move, netd may take another service's copy for the data.
        let follows_owner = |name: &str| {
            let is_there = |it: &VolumeCopy| {
                it.name == name
                    && all
                        .iter()
                        .any(|own| own.name == name && own.node.as_ref() == Some(&it.node))
            };
            group.phase == Phase::Moved || group.has_taken && !member.volumes.iter().any(is_there)
        };
        copies.retain(|it| {
            is_global || may_have_used((name, member), it, tasks, follows_owner(&it.name))
        });
        relocate(member, &copies, is_global);
        if group.phase == Phase::Moved {
            note_files(member, &copies);
        }
        let nodes = BTreeSet::from_iter(member.volumes.iter().map(|it| &it.node));
        check_data_nodes(member, is_down, survey)?;
        if nodes.len() > 1 && has_volumes_by_slot(&service.spec) {
            return Err(Error::blocked(
                Code::SlotPlaces,
                format!(
                    "the swarm cannot place the slots of {name} with their volumes on {}: bring all to one node with `netctl volume move`",
                    list(nodes)
                ),
            ));
        }
        group.stops_first |= !nodes.is_empty();
    }
    Ok(())
}

/// The unnamed volumes of replicas do not return.
pub(super) fn check_replicas(
    all: &[api::Volume],
    tasks: &[Task],
    group: &Group,
    remarks: &mut Remarks,
) {
    let left = all.iter().filter(|volume| {
        volume.labels.contains_key(api::Volume::ANONYMOUS)
            && volume.size_bytes != Some(0)
            && group.volumes().iter().all(|it| it.name != volume.name)
    });
    for volume in left {
        let mut own = tasks
            .iter()
            .filter(|it| group.services.contains_key(&it.service));
        if let Some(task) = own.find(|task| volume.used_by.iter().any(|it| it.contains(&task.id))) {
            remarks.add(
                Code::Replicas,
                format!(
                    "{} has files in the unnamed volume {}, which stays in netd",
                    task.name, volume.name
                ),
            );
        }
    }
}

pub(super) fn check_disks(data: &DataReadings, group: &Group, remarks: &mut Remarks) {
    for (node, needs) in &data.shortages {
        remarks.add(Code::Disk, format!("{node}: dockerd's directory lacks room for copies of {needs}, and {} would be down until it has", group.name()));
    }
}

/// Backups of the group's volumes: netd's own, and whatever binds their directories.
pub(super) fn check_readers(
    survey: &Survey,
    data: &DataReadings,
    group: &Group,
    remarks: &mut Remarks,
) {
    let mut volumes = Vec::from_iter(&data.volumes);
    volumes.retain(|own| group.volumes().iter().any(|it| it.name == own.name));
    let (spellings, backups) = (&data.spellings, &data.backups);
    let others = survey.own.iter().chain(&survey.services);
    for (name, path) in bound_paths(
        survey,
        others.filter(|it| !group.services.contains_key(it.name())),
    ) {
        if volumes
            .iter()
            .any(|it| spellings.reaches(&path, it.mountpoint.as_ref()))
        {
            remarks.add_about(
                Code::Reader,
                name,
                format!(
                    "{name} binds {path}, and would no longer find the volumes of {} there",
                    group.name()
                ),
            );
        }
    }
    let covered = backups.items.iter().filter(|item| {
        backups.spec.is_some()
            && !["disabled", "excluded"].contains(&&*item.state)
            && volumes.iter().any(|it| it.name == item.name)
    });
    let covered = list(covered.map(|it| &it.name));
    if !covered.is_empty() {
        remarks.add(
            Code::Backups,
            format!("netd's backups of {covered} would end: set up backups in the swarm"),
        );
    }
}

/// The nodes and names of a group's volumes that dockerd has, or that are among netd's `own`. A pruned one is not.
pub(super) fn present_volumes(
    survey: &Survey,
    own: &[api::Volume],
    group: &Group,
) -> Vec<(String, String)> {
    let is_present = |it: &&VolumeCopy| {
        let machine = survey.machine(&it.node).ok();
        let in_dockerd = machine.and_then(|machine| machine.volume(&it.source));
        in_dockerd.is_some_and(|it| !it.is_guard() && !it.is_vacated && !it.is_blocked())
            || own
                .iter()
                .any(|own| own.name == it.name && own.node.as_ref() == Some(&it.node))
    };
    let present = group.volumes().into_iter().filter(is_present);
    present
        .map(|it| (it.node.clone(), it.name.clone()))
        .collect()
}

/// Fails without the nodes of a service's data. One without volumes can wait for its node alone, while the others start.
pub(super) fn check_data_nodes(member: &Member, is_down: bool, survey: &Survey) -> Result<()> {
    let can_wait = |node: &str| {
        is_down
            && member.volumes.is_empty()
            && survey.nodes.iter().any(|it| spec::hostname(it) == node)
    };
    let mut needed = member.data_nodes().into_iter().filter(|it| !can_wait(it));
    needed.try_for_each(|it| survey.machine(it).map(drop))
}

/// Records the places and the number of a service's `tasks` in netd.
fn note_tasks(
    (name, member): (&String, &mut Member),
    phase: Phase,
    (service, survey): (&Object, &Survey),
    tasks: &[Task],
) {
    let live = tasks
        .iter()
        .filter(|it| it.service == *name && LIVE.contains(&&*it.state));
    member.started_on.extend(live.map(|it| it.node.clone()));
    if phase == Phase::Moved
        && let Some(own) = survey.own.iter().find(|it| it.name() == name)
    {
        member.replicas = spec::replicas(&own.spec).or(member.replicas);
        member.running = member.running.max(usize::from(
            tasks
                .iter()
                .any(|it| it.service == *name && it.state == "running")
                && member.replicas.is_some(),
        ));
    }
    let runners = tasks
        .iter()
        .filter(|it| it.service == *name && it.state == "running");
    let runners = BTreeSet::from_iter(runners.map(|it| it.node.clone()));
    if spec::is_global(&service.spec) {
        if phase == Phase::Moved && !spec::is_job(&service.spec) {
            member.running = member.running.max(runners.len());
        }
        // Nodes may have left the swarm.
        let allowed = survey.nodes.iter().filter(|it| {
            it.status["State"] == "ready"
                && it.spec["Availability"] == "active"
                && spec::allows(&service.spec, it)
        });
        member.running = member.running.min(allowed.count().max(1));
    }
    if phase == Phase::Moved && member.is_loose && !runners.is_empty() {
        member.nodes = places(survey, service, runners);
    }
}

/// Fails if a task of netd may write on a node that cannot be asked.
pub(super) fn check_silent_writers((name, member): (&str, &Member), survey: &Survey) -> Result<()> {
    let is_silent = |node: &&String| {
        survey
            .machines
            .iter()
            .any(|it| it.node.name == **node && it.fault.is_some())
    };
    // A machine whose dockerd is ready lives, and the swarm may start a task beside netd's.
    let has_hidden_node = survey.nodes.iter().any(|it| {
        it.status["State"] == "ready" && survey.members().all(|known| known.0.id != it.id)
    });
    let service = survey.service(&member.id);
    let has_bind = service.is_some_and(|it| has_writable_bind(&it.spec));
    let writes = !member.volumes.is_empty() || has_hidden_node && has_bind;
    if let Some(node) = member.started_on.iter().find(is_silent).filter(|_| writes) {
        return Err(Error::blocked(
            Code::SilentWriter,
            format!(
                "{name} may still write on {node}, which does not answer: start its netd, or turn it off and use `netctl node rm`"
            ),
        ));
    }
    Ok(())
}

/// Those of the nodes of its tasks on which a service without data starts in the swarm. Reservations alone need no inactive one.
fn places(survey: &Survey, service: &Object, mut nodes: BTreeSet<String>) -> BTreeSet<String> {
    if !survey.is_on_host(service) && spec::host_ports(&service.spec).next().is_none() {
        let inactive = survey
            .members()
            .filter(|it| it.0.spec["Availability"] != "active");
        for (_, machine) in inactive {
            nodes.remove(&machine.node.name);
        }
    }
    nodes
}

/// Other services make copies on nodes where this one has never run.
fn may_have_used(
    (name, member): (&str, &Member),
    copy: &api::Volume,
    tasks: &[Task],
    follows_owner: bool,
) -> bool {
    let node = copy.node.as_deref().unwrap_or_default();
    let is_new = member.volumes.iter().all(|it| it.name != copy.name);
    let has_owner = copy
        .ownership
        .as_ref()
        .is_some_and(|it| !it.owner.is_empty());
    member.nodes.is_empty() && is_new
        || member.nodes.contains(node)
        || member.volumes.iter().any(|it| it.node == node)
        || follows_owner && has_owner
        || tasks.iter().any(|it| it.service == name && it.node == node)
}

/// A task may have emptied or filled a volume since the move.
fn note_files(member: &mut Member, copies: &[&api::Volume]) {
    let has_files = |it: &VolumeCopy| {
        copies.iter().any(|copy| {
            copy.name == it.name
                && copy.node.as_ref() == Some(&it.node)
                && copy.size_bytes.map_or(it.had_files, |it| it > 0)
        })
    };
    let noted = member.volumes.iter().map(|it| VolumeCopy {
        had_files: has_files(it),
        ..it.clone()
    });
    member.volumes = noted.collect();
}

/// Follows netd's `copies` of a service's volumes. Of one with an owner only that copy counts.
fn relocate(member: &mut Member, copies: &[&api::Volume], is_global: bool) {
    for volume in copies {
        let (name, node) = (&volume.name, volume.node.clone().unwrap_or_default());
        let owner = volume.ownership.as_ref().map(|it| &it.owner).filter(|it| {
            !it.is_empty()
                && !is_global
                && member.replicas.is_none_or(|it| {
                    it < 2 || copies.iter().filter(|it| it.name == *name).count() == 1
                })
        });
        let is_only_declared = !volume.options.is_empty() && volume.used_by.is_empty();
        if owner.map_or(is_only_declared, |it| *it != node) {
            continue;
        }
        let known = || member.volumes.iter().filter(|it| it.name == *name);
        if known().all(|it| it.node != node) {
            let unnamed_at = known().find_map(|it| it.unnamed_at.clone());
            member.volumes.insert(VolumeCopy {
                node,
                source: name.clone(),
                name: name.clone(),
                unnamed_at,
                had_files: volume.size_bytes.is_some_and(|it| it > 0),
            });
        }
        member
            .volumes
            .retain(|it| it.name != *name || owner.is_none_or(|owner| *owner == it.node));
    }
}

/// Fails unless all copies can pass to dockerd. `untaken` is their service if its volumes may still be there.
fn check_copies(
    copies: &[&api::Volume],
    untaken: Option<&Member>,
    survey: &Survey,
    is_own: impl Fn(&String) -> bool,
) -> Result<()> {
    for volume in copies {
        let is_left =
            |it: &VolumeCopy| it.name == volume.name && survey.has_files(&it.node, &it.source);
        if let Some(member) = untaken
            && volume.size_bytes != Some(0)
            && member
                .volumes
                .iter()
                .filter(|it| it.name == volume.name)
                .map(is_left)
                .min()
                == Some(true)
        {
            return Err(Error::blocked(
                Code::OtherVolume,
                format!(
                    "volume {} has not left dockerd, and netd has other files under its name: save netd's files if you need them, and remove netd's volume",
                    volume.name
                ),
            ));
        }
        let node = volume.node.as_deref().unwrap_or_default();
        let theirs = survey
            .machine(node)
            .ok()
            .and_then(|it| it.volume(&volume.name));
        if theirs.is_some_and(|it| !it.is_guard() && it.options != volume.options) {
            return Err(Error::blocked(
                Code::OtherVolume,
                format!(
                    "dockerd's volume {} on {node} has other options than netd's, and so other files: save the files, then remove the volume from dockerd, with the containers netd-migrate.* that mount it",
                    volume.name
                ),
            ));
        }
        if let Some(user) = volume.used_by.iter().find(|it| !is_own(it)) {
            return Err(Error::blocked(
                Code::UsedVolume,
                format!(
                    "container {user} of netd has volume {}: remove it, or its service",
                    volume.name
                ),
            ));
        }
        if volume
            .ownership
            .as_ref()
            .is_some_and(|it| it.moving.is_some() || it.is_awaited)
        {
            return Err(Error::blocked(
                Code::BusyVolume,
                format!(
                    "volume {} is being moved or restored: wait for the end",
                    volume.name
                ),
            ));
        }
    }
    Ok(())
}

/// Gives a service the volumes that its tasks have now, unnamed ones under the names that it had for their paths.
fn rename_like(member: &mut Member, volumes: BTreeSet<VolumeCopy>) {
    let named = |it: VolumeCopy| {
        let known = member
            .volumes
            .iter()
            .find(|known| it.unnamed_at.is_some() && known.unnamed_at == it.unnamed_at);
        VolumeCopy {
            name: known.unwrap_or(&it).name.clone(),
            ..it
        }
    };
    member.volumes = volumes.into_iter().map(named).collect();
}
