//! Volumes of dockerd that cannot be mounted. Without them, a deploy to the swarm would start a moved database with empty or old files.

use std::collections::BTreeSet;
use std::path::PathBuf;

use api::cluster::Node;
use serde_json::{Value, json};

use crate::engine::Call;
use crate::error::{Result, found};
use crate::journal::{Group, Phase};
use crate::objects::{Container, Volume, list};
use crate::session::Migration;
use crate::step::Step;
use crate::survey::Survey;

fn names(group: &Group) -> BTreeSet<&String> {
    group
        .volumes()
        .into_iter()
        .filter(|it| it.unnamed_at.is_none())
        .map(|it| &it.source)
        .collect()
}

/// A sentence for each node on which dockerd could make an empty volume in place of a moved one.
pub(crate) fn gaps(group: &Group, survey: &Survey) -> Vec<String> {
    let gaps = survey.members().filter_map(|(_, machine)| {
        let lost = list(names(group).into_iter().filter(|it| machine.volume(it).is_none()));
        (group.phase == Phase::Moved && !lost.is_empty()).then(|| format!(
            "{}: dockerd would start a container on a new volume {lost}: repeat `netctl migrate move {}`",
            machine.node.name, group.name().replace(',', "")
        ))
    });
    gaps.collect()
}

/// A sentence for each directory of dockerd that has been filled since a group's volumes have left.
pub(crate) fn late_files(group: &Group, survey: &Survey) -> Vec<String> {
    let moved = group.volumes();
    let filled = survey.members().flat_map(|(_, machine)| {
        let is_filled = |volume: &&Volume| {
            let has_left = moved.iter().any(|it| it.source == volume.name && it.node == machine.node.name);
            volume.has_late_files || volume.has_files && has_left && group.phase == Phase::Moved
        };
        let volumes = names(group).into_iter().filter_map(|it| machine.volume(it));
        volumes.filter(is_filled).map(|it| format!(
            "{}: something still writes to {}, and netd lacks those files: point it at netd's volume, and move them there",
            machine.node.name, it.mountpoint.display()
        ))
    });
    filled.collect()
}

impl Container {
    /// Whether it has ended, and was a task of the group or the holder of its volumes.
    fn is_spent(&self, group: &Group) -> bool {
        let service = self.service().or(self.labels.get(Self::HOLDER));
        !self.runs() && service.is_some_and(|it| group.has(it))
    }
}

impl Migration {
    /// Guards each name on each node, and hides unused copies. It leaves devices, new volumes, and those of running containers.
    pub(crate) async fn add_guards(&self, group: &Group) -> Result<()> {
        let survey = self.survey().await?;
        for (_, machine) in survey.members() {
            let node = &machine.node;
            for name in names(group) {
                let has_moved = group
                    .volumes()
                    .iter()
                    .any(|it| it.source == *name && it.node == node.name);
                let containers = machine.facts.containers.iter();
                let users =
                    Vec::from_iter(containers.filter(|it| it.volumes().any(|it| it.name == *name)));
                match machine.volume(name) {
                    None => self.create_guard(node, name).await?,
                    Some(it) if it.is_guard() && !it.has_late_files && it.link.is_none() => {
                        self.seal(node, name).await?
                    }
                    // A prune spares only volumes with options.
                    Some(volume)
                        if volume.is_vacated && users.iter().all(|it| it.is_spent(group)) =>
                    {
                        // Jobs are not parked, so their logs are not kept yet.
                        let logs = Step::KeepLogs(users.iter().copied().cloned().collect());
                        self.on::<Value>(node, logs).await?;
                        self.remove_with(node, name, &users).await?;
                        self.create_guard(node, name).await?;
                    }
                    // A stopped container has it, or it keeps the original of a copy.
                    Some(_) if has_moved => self.on(node, Step::Block(name.clone())).await?,
                    Some(_) if users.iter().any(|it| it.service().is_none() && it.runs()) => {}
                    Some(_) => self.on(node, Step::Hide(name.clone())).await?,
                }
            }
        }
        Ok(())
    }

    async fn create_guard(&self, node: &Node, name: &str) -> Result<()> {
        let spec = json!({"Name": name, "DriverOpts": {"type": "none", "o": "bind", "device": Volume::GUARD}});
        let created = self.dockerd::<Value>(node, Call::post("/volumes/create", spec));
        created.await?;
        self.seal(node, name).await
    }

    async fn seal(&self, node: &Node, guard: &str) -> Result<()> {
        let place: Option<PathBuf> = self.on(node, Step::Seal(guard.to_owned())).await?;
        if let Some(place) = place {
            (self.warn)(format!(
                "{}: the files that were written to dockerd's directory of {guard} after the move are now in {}",
                node.name,
                place.display()
            ));
        }
        Ok(())
    }

    /// Removes a volume without files, and the containers that have it.
    async fn remove_with(&self, node: &Node, name: &str, users: &[&Container]) -> Result<()> {
        let containers = users.iter().map(|it| {
            format!(
                "/containers/{}?force={}",
                it.id,
                it.labels.contains_key(Container::HOLDER)
            )
        });
        for path in containers.chain([format!("/volumes/{name}")]) {
            // The swarm may be removing a container, too.
            self.until(async || {
                found(self.dockerd::<Value>(node, Call::delete(&path)).await).map(|_| Vec::new())
            })
            .await?;
        }
        Ok(())
    }

    /// With the containers that have failed on them.
    pub(crate) async fn remove_guards(&self, group: &Group) -> Result<()> {
        for machine in self.machines().await? {
            if machine.fault.is_some() && !names(group).is_empty() {
                (self.warn)(format!(
                    "{} does not answer, and its dockerd may keep guards in place of {}: remove them or their links `_data` there, and rename `_data.unused` to `_data`",
                    machine.node.name,
                    list(names(group))
                ));
            }
            let is_guard = |name: &&String| machine.volume(name).is_some_and(Volume::is_guard);
            for name in names(group)
                .into_iter()
                .filter(|it| machine.volume(it).is_some())
            {
                let node = &machine.node;
                if group
                    .volumes()
                    .iter()
                    .all(|it| it.name != *name || it.node != node.name)
                {
                    self.on::<()>(node, Step::Reveal(name.clone())).await?;
                } else if machine.volume(name).is_some_and(|it| it.has_unused_files) {
                    self.on::<()>(node, Step::Outdate(name.clone())).await?;
                    (self.report)(format!(
                        "{}: dockerd's unused copy of {name} is now `_data.old-N`",
                        node.name
                    ));
                } else if machine.volume(name).is_some_and(Volume::is_blocked) {
                    self.on::<()>(node, Step::Reveal(name.clone())).await?;
                }
            }
            for name in names(group).into_iter().filter(is_guard) {
                let users = machine
                    .facts
                    .containers
                    .iter()
                    .filter(|it| it.volumes().any(|it| it.name == *name));
                self.seal(&machine.node, name).await?;
                self.remove_with(&machine.node, name, &Vec::from_iter(users))
                    .await?;
            }
        }
        Ok(())
    }
}
