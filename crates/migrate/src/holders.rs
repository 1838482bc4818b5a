//! Containers of dockerd that never start. They keep volumes and images that no task has from the swarm and from prunes.

use std::collections::BTreeSet;
use std::path::PathBuf;

use api::NodeApi as _;
use serde_json::{Value, json};

use crate::engine::Call;
use crate::error::{Result, found};
use crate::journal::Group;
use crate::objects::{Container, MountPoint, Object, Volume, is_unnamed, text};
use crate::session::Migration;
use crate::spec;
use crate::step::Step;
use crate::survey::{Machine, Survey};

impl Migration {
    /// The swarm deletes logs with their task, and unnamed volumes unless another container has them. A prune spares that one's image, too.
    pub(crate) async fn keep_files(&self, machine: &Machine, services: &[Object]) -> Result<()> {
        let all: Vec<Container> = self
            .dockerd(&machine.node, Call::get("/containers/json?all=1"))
            .await?;
        let mut tasks = all.clone();
        tasks.retain(|it| {
            services
                .iter()
                .any(|service| it.service() == Some(&service.id))
        });
        if !tasks.is_empty()
            && let Some(path) = self
                .on::<Option<PathBuf>>(&machine.node, Step::KeepLogs(tasks.clone()))
                .await?
        {
            (self.report)(format!(
                "{}: the logs of the swarm's tasks stay in {}",
                machine.node.name,
                path.display()
            ));
        }
        let mut images = BTreeSet::new();
        for task in &tasks {
            let has_data =
                |name: &str| task.runs() || machine.volume(name).is_some_and(|it| it.has_files);
            let (unnamed, named): (Vec<_>, Vec<_>) = task
                .volumes()
                .filter(|it| has_data(&it.name))
                .partition(|it| is_unnamed(&it.name));
            let has_new_image = task.runs() && images.insert((task.service(), &task.image_id));
            // Guards replace the second.
            for (ending, mounts, is_needed) in
                [("", unnamed, has_new_image), (".named", named, false)]
            {
                let name = format!("netd-migrate.{}{ending}", task.name());
                if (is_needed || !mounts.is_empty()) && all.iter().all(|it| it.name() != name) {
                    let spec = holder(task, &mounts);
                    let call = Call::post(format!("/containers/create?name={name}"), spec);
                    self.dockerd::<Value>(&machine.node, call).await?;
                }
            }
        }
        Ok(())
    }

    /// Creates dockerd's volumes for a return, each with a holder. A prune spares those with options anyway.
    pub(crate) async fn hold_volumes(&self, survey: &Survey, group: &Group) -> Result<()> {
        let own = self.netd.cluster_volumes().await?;
        for member in group.services.values() {
            let service = survey.service(&member.id);
            let stated = service.map_or("", |it| text(&spec::container(&it.spec)["Image"]));
            let image = member.image_id.as_deref().unwrap_or(stated);
            for copy in &member.volumes {
                let (machine, name) = (
                    survey.machine(&copy.node)?,
                    format!("netd-migrate.{}.held", copy.name),
                );
                let own = own
                    .iter()
                    .find(|it| it.name == copy.name && it.node.as_ref() == Some(&copy.node));
                let ask = async |path: String| {
                    found(self.dockerd::<Value>(&machine.node, Call::get(path)).await)
                };
                if let Some(own) = own.filter(|it| it.options.is_empty() && service.is_some())
                    && !machine.volume(&copy.name).is_some_and(Volume::is_device)
                    && ask(format!("/containers/{name}/json")).await?.is_none()
                    && let Some(image) = ask(format!("/images/{image}/json")).await?
                {
                    let paths = image["Config"]["Volumes"].as_object().into_iter().flatten();
                    let volume = json!({"Type": "volume", "Source": copy.name, "Target": "/netd-migrate", "VolumeOptions": {"NoCopy": true, "Labels": own.labels}});
                    let mounts = paths.map(|it| unused_mount(it.0)).chain([volume]);
                    let spec = never_started(text(&image["Id"]), Some(&member.id), mounts);
                    let call = Call::post(format!("/containers/create?name={name}"), spec);
                    self.dockerd::<Value>(&machine.node, call).await?;
                }
            }
        }
        Ok(())
    }

    /// Removes the holders, without their volumes. One stays if no task has its returned files, as with a job.
    pub(crate) async fn release_volumes(&self, group: &Group) -> Result<()> {
        let volumes = group.volumes();
        for machine in self.machines().await? {
            let all = &machine.facts.containers;
            let is_exposed = |mount: &MountPoint| {
                let mut tasks = all.iter().filter(|it| it.service().is_some());
                volumes
                    .iter()
                    .any(|it| it.name == mount.name && it.node == machine.node.name)
                    && machine.volume(&mount.name).is_some_and(|it| it.has_files)
                    && !tasks.any(|it| it.volumes().any(|it| it.name == mount.name))
            };
            for holder in all.iter().filter(|it| {
                it.labels
                    .get(Container::HOLDER)
                    .is_some_and(|id| group.has(id))
                    && !it.volumes().any(is_exposed)
            }) {
                found(
                    self.dockerd::<Value>(
                        &machine.node,
                        Call::delete(format!("/containers/{}", holder.id)),
                    )
                    .await,
                )?;
            }
        }
        Ok(())
    }
}

/// A holder with the image and some volumes of a task.
fn holder(task: &Container, volumes: &[&MountPoint]) -> Value {
    let mount = |it: &MountPoint| {
        if volumes
            .iter()
            .any(|kept| kept.destination == it.destination)
        {
            json!({"Type": "volume", "Source": it.name, "Target": it.destination, "VolumeOptions": {"NoCopy": true}})
        } else {
            unused_mount(&it.destination)
        }
    };
    never_started(
        &task.image_id,
        task.service(),
        task.mounts.iter().map(mount),
    )
}

/// Otherwise each `VOLUME` of the image would get a new one.
fn unused_mount(path: &str) -> Value {
    json!({"Type": "tmpfs", "Target": path})
}

fn never_started(
    image: &str,
    service: Option<&String>,
    mounts: impl Iterator<Item = Value>,
) -> Value {
    json!({
        "Image": image, "Entrypoint": ["/never-started"], "Labels": {Container::HOLDER: service},
        "HostConfig": {"Mounts": Vec::from_iter(mounts), "NetworkMode": "none"},
    })
}
