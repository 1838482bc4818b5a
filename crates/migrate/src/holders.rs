//! Containers of dockerd that keep volumes and images that no task has from the swarm and from prunes.
//!
//! `system prune` first removes stopped containers, so the holder of a volume's only copy runs a program that waits.

use std::collections::BTreeSet;
use std::path::PathBuf;

use api::Client;
use futures_util::future::try_join_all;
use model::spec::clean_path;
use serde_json::{Value, json};

use crate::engine::Call;
use crate::error::{Error, Result, found};
use crate::journal::{Group, VolumeCopy};
use crate::objects::{Container, MountPoint, Object, is_unnamed, text};
use crate::session::Migration;
use crate::spec;
use crate::step::Step;
use crate::survey::{Machine, Survey};

/// A static program that can wait in any image. The package recommends it.
const PAUSE: &str = "/usr/bin/catatonit";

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

    /// Holds the volumes of a group for the time between the stop of its tasks and their own move.
    pub(crate) async fn hold_volumes(&self, survey: &Survey, group: &Group) -> Result<()> {
        let hold = async |copy: &VolumeCopy| {
            let step = Step::Hold {
                name: copy.source.clone(),
                holder: holder_of(copy, group, survey),
            };
            self.on::<()>(&survey.machine(&copy.node)?.node, step).await
        };
        try_join_all(group.volumes().into_iter().map(hold))
            .await
            .map(drop)
    }

    /// Undoes that, once they have left.
    pub(crate) async fn end_holds(&self, survey: &Survey, group: &Group) -> Result<()> {
        for copy in group.volumes() {
            let call = Call::delete(format!("/containers/{}?force=1", holder_name(&copy.source)));
            found(
                self.dockerd::<Value>(&survey.machine(&copy.node)?.node, call)
                    .await,
            )?;
        }
        Ok(())
    }

    /// Removes the holders, without their volumes. One stays if no running task has its returned files, as with a job.
    pub(crate) async fn release_volumes(&self, group: &Group) -> Result<()> {
        let volumes = group.volumes();
        for machine in self.machines().await? {
            let all = &machine.facts.containers;
            let is_exposed = |mount: &MountPoint| {
                let mut tasks = all.iter().filter(|it| it.service().is_some() && it.runs());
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
            }) {
                if let Some(volume) = holder.volumes().find(|it| is_exposed(it)) {
                    let limit = if holder.state == "running" {
                        ""
                    } else {
                        ", though not from `system prune`"
                    };
                    (self.report)(format!(
                        "{}: no task has volume {}, so the container {} keeps it from prunes{limit}: `docker rm -f` ends that",
                        machine.node.name,
                        volume.name,
                        holder.name()
                    ));
                    continue;
                }
                found(
                    self.dockerd::<Value>(
                        &machine.node,
                        Call::delete(format!("/containers/{}?force=1", holder.id)),
                    )
                    .await,
                )?;
            }
        }
        Ok(())
    }
}

/// The ID of a service with a volume, and an image for its holder.
pub(crate) fn holder_of(
    copy: &VolumeCopy,
    group: &Group,
    survey: &Survey,
) -> Option<(String, String)> {
    let mut users = group
        .services
        .values()
        .filter(|it| it.volumes.contains(copy));
    users.find_map(|member| {
        let stated = text(&spec::container(&survey.service(&member.id)?.spec)["Image"]);
        let image = member.image_id.as_deref().unwrap_or(stated);
        Some((member.id.clone(), image.to_owned()))
    })
}

/// Without the volume's name: scripts find tasks by `docker ps --filter name=`.
fn holder_name(volume: &str) -> String {
    format!(
        "netd-migrate.{}",
        xxhash_rust::xxh3::xxh3_64(volume.as_bytes())
    )
}

/// One that cannot start still holds its volume against all but a prune of containers.
pub(crate) async fn start_holder(dockerd: &Client, volume: &str) {
    let start = Call::post(
        format!("/containers/{}/start", holder_name(volume)),
        Value::Null,
    );
    let _ = start.to::<Value>(dockerd).await;
}

/// Creates the holder of a volume, with the service's image or else with any.
pub(crate) async fn hold_volume(
    dockerd: &Client,
    volume: &str,
    service: &String,
    image: &str,
) -> Result<()> {
    let name = holder_name(volume);
    let ask = async |path: String| found(Call::get(path).to::<Value>(dockerd).await);
    if ask(format!("/containers/{name}/json")).await?.is_some() {
        return Ok(());
    }
    let all: Vec<Value> = Call::get("/images/json").to(dockerd).await?;
    for image in all.iter().map(|it| text(&it["Id"])).chain([image]).rev() {
        let Some(image) = ask(format!("/images/{image}/json")).await? else {
            continue;
        };
        let paths = image["Config"]["Volumes"].as_object().into_iter().flatten();
        let paths = BTreeSet::from_iter(paths.map(|it| clean_path(it.0)));
        let volume = json!({"Type": "volume", "Source": volume, "Target": "/netd-migrate", "ReadOnly": true, "VolumeOptions": {"NoCopy": true}});
        let mounts = Vec::from_iter(paths.iter().map(|it| unused_mount(it)).chain([volume]));
        let create = async |mounts: Vec<Value>| {
            let mut spec = never_started(text(&image["Id"]), Some(service), mounts.into_iter());
            spec["Entrypoint"] = json!(["/netd-pause", "-P"]);
            spec["Healthcheck"] = json!({"Test": ["NONE"]});
            spec["User"] = json!("65534:65534");
            spec["HostConfig"]["LogConfig"] = json!({"Type": "none"});
            spec["HostConfig"]["RestartPolicy"] = json!({"Name": "unless-stopped"});
            let call = Call::post(format!("/containers/create?name={name}"), spec);
            call.to::<Value>(dockerd).await.map(drop)
        };
        let pause =
            json!({"Type": "bind", "Source": PAUSE, "Target": "/netd-pause", "ReadOnly": true});
        // dockerd refuses the bind if it does not see that file.
        return match create([mounts.clone(), vec![pause]].concat()).await {
            Err(Error::Refused { .. }) => create(mounts).await,
            created => created,
        };
    }
    Err(Error::blocked(format!(
        "dockerd has no image for a container that keeps volume {volume} from prunes: pull or load {image}"
    )))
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
