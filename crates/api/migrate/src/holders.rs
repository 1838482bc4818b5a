//! Containers of dockerd that keep volumes and images that no task has from the swarm and from prunes.
//!
//! `system prune` first removes stopped containers, so the holder of a volume's only copy runs a program that waits.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::SystemTime;

use api::Client;
use api::cluster::Node;
use futures_util::future::try_join_all;
use model::spec::clean_path;
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use crate::code::Code;
use crate::engine::Call;
use crate::error::{Error, Result, found};
use crate::finding::Remarks;
use crate::journal::{Group, VolumeCopy};
use crate::objects::{Container, MountPoint, Object, Volume, is_unnamed, text};
use crate::session::Migration;
use crate::spec;
use crate::step::Step;
use crate::survey::{Machine, Survey};

/// It has no files, and unlike the images of services no volumes or labels.
const EMPTY_IMAGE: &str = "netd-migrate-holder";
/// The label with the name of the volume that a running holder keeps.
const HELD: &str = "netd.migrate.volume";
/// A static program that can wait in that image. The package recommends it.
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
            self.note(format!(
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
                    self.create_holder(&machine.node, &name, holder(task, &mounts))
                        .await?;
                }
            }
        }
        Ok(())
    }

    /// The image of a task that has ended may be gone.
    async fn create_holder(&self, node: &Node, name: &str, mut spec: Value) -> Result<()> {
        let ask = async |call: Call| found(self.dockerd::<Value>(node, call).await);
        let path = format!("/containers/create?name={name}");
        if ask(Call::post(&path, spec.clone())).await?.is_none() {
            if ask(Call::get(format!("/images/{EMPTY_IMAGE}/json")))
                .await?
                .is_none()
            {
                ask(import_empty_image()).await?;
            }
            spec["Image"] = json!(EMPTY_IMAGE);
            self.dockerd::<Value>(node, Call::post(path, spec)).await?;
        }
        Ok(())
    }

    /// Holds the volumes of a group for the time between the stop of its tasks and their own move.
    pub(crate) async fn hold_volumes(&self, survey: &Survey, group: &Group) -> Result<()> {
        // Each stop repeats this, and an undo too, so it has to fail before the first.
        let mut services = survey.services.clone();
        services.retain(|it| group.has(&it.id) && !spec::is_job(&it.spec));
        let quiet = self.quiet();
        try_join_all(survey.members().map(|it| quiet.keep_files(it.1, &services))).await?;
        self.start_holders(survey, group, |copy, service| Step::Hold {
            name: copy.source.clone(),
            service,
        })
        .await
    }

    /// Runs a `step` for each volume, with the ID of its service, and refuses to go on without a holder that runs.
    pub(crate) async fn start_holders(
        &self,
        survey: &Survey,
        group: &Group,
        step: impl Fn(&VolumeCopy, Option<String>) -> Step,
    ) -> Result<()> {
        let volumes = group.volumes();
        // A node's first holder imports their image, and containerd's image store refuses two such imports at once.
        let hold_in_turn = async |name: &str| {
            let (node, mut faults) = (&survey.machine(name)?.node, Vec::new());
            for copy in volumes.iter().filter(|copy| copy.node == name) {
                let fault: Option<String> = self.on(node, step(copy, user_of(copy, group))).await?;
                faults.extend(fault.map(|cause| exposure(name, &cause)));
            }
            Ok::<_, Error>(faults)
        };
        let nodes = BTreeSet::from_iter(volumes.iter().map(|copy| copy.node.as_str()));
        let faults = try_join_all(nodes.into_iter().map(hold_in_turn)).await?;
        let mut remarks = Remarks::default();
        for reason in faults.into_iter().flatten() {
            remarks.add(Code::Prunes, reason);
        }
        self.refuse(remarks)
    }

    /// The nodes on which no holder of a group's volumes could run.
    pub(crate) async fn nodes_without_holder(
        &self,
        survey: &Survey,
        group: &Group,
    ) -> Result<Vec<String>> {
        let mut nodes = Vec::new();
        let is_exposed = |machine: &&Machine| {
            let mut here = group.volumes().into_iter();
            here.any(|it| {
                it.node == machine.node.name
                    && !machine.volume(&it.source).is_some_and(Volume::is_device)
            })
        };
        for machine in survey.members().map(|it| it.1).filter(is_exposed) {
            let step = Step::Missing(vec![PAUSE.to_owned()]);
            if !self
                .on::<Vec<String>>(&machine.node, step)
                .await?
                .is_empty()
            {
                nodes.push(machine.node.name.clone());
            }
        }
        Ok(nodes)
    }

    /// Undoes that, once they have left. A node may have left since, too.
    pub(crate) async fn end_holds(&self, survey: &Survey, group: &Group) -> Result<()> {
        for copy in group.volumes() {
            let Ok(Machine { node, .. }) = survey.machine(&copy.node) else {
                continue;
            };
            for volume in BTreeSet::from([&copy.source, &copy.name]) {
                let holders: Vec<Container> = self.dockerd(node, holders_of(volume)).await?;
                for it in holders {
                    found(self.dockerd::<Value>(node, removal(&it)).await)?;
                }
            }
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
                    (self.warn)(format!(
                        "{}: no task has volume {}, so the container {} keeps it from prunes{limit}: `docker rm -f` ends that",
                        machine.node.name,
                        volume.name,
                        holder.name()
                    ));
                    continue;
                }
                found(self.dockerd::<Value>(&machine.node, removal(holder)).await)?;
            }
        }
        Ok(())
    }
}

/// The ID of a service with a volume.
pub(crate) fn user_of(copy: &VolumeCopy, group: &Group) -> Option<String> {
    let mut all = group.services.values();
    all.find(|it| it.volumes.contains(copy))
        .map(|it| it.id.clone())
}

fn import_empty_image() -> Call {
    Call::post_nothing(format!("/images/create?fromSrc=-&repo={EMPTY_IMAGE}"))
}

fn holders_of(volume: &str) -> Call {
    Call::get(format!(
        "/containers/json?all=1&filters=%7B%22label%22:%5B%22{HELD}={volume}%22%5D%7D"
    ))
}

fn removal(holder: &Container) -> Call {
    Call::delete(format!("/containers/{}?force=1", holder.id))
}

pub(crate) fn exposure(node: &str, cause: &str) -> String {
    format!(
        "{node}: no container can hold the volumes while their tasks are stopped, so `docker system prune --volumes` would delete them: {cause}"
    )
}

/// Returns dockerd's error. One that cannot start still holds its volume against all but a prune of containers.
pub(crate) async fn start_holder(dockerd: &Client, id: &str) -> Option<String> {
    let start = Call::post_nothing(format!("/containers/{id}/start"));
    let error = start.to::<Value>(dockerd).await.err()?;
    // It runs already.
    (error.status() != Some(304)).then(|| error.to_string())
}

/// Creates the holder of a volume, unless it runs. Returns its ID.
pub(crate) async fn hold_volume(
    dockerd: &Client,
    volume: &str,
    service: &String,
) -> Result<String> {
    let known: Vec<Container> = holders_of(volume).to(dockerd).await?;
    if let Some(running) = known.iter().find(|it| it.state == "running") {
        return Ok(running.id.clone());
    }
    let ask = async |path: String| found(Call::get(path).to::<Value>(dockerd).await);
    // Scripts find tasks by parts of names, and dockerd keeps that of a container which it has failed to create.
    let unique = format!("{volume} {:?}", SystemTime::now());
    let name = format!("netd-migrate.{}", xxh3_64(unique.as_bytes()));
    if ask(format!("/images/{EMPTY_IMAGE}/json")).await?.is_none() {
        import_empty_image().to::<Value>(dockerd).await?;
    }
    let create = async |mounts: Vec<Value>| {
        let mut spec = never_started(EMPTY_IMAGE, Some(service), mounts.into_iter());
        spec["Entrypoint"] = json!(["/pause", "-P"]);
        spec["Labels"][HELD] = json!(volume);
        spec["User"] = json!("65534:65534");
        spec["HostConfig"]["LogConfig"] = json!({"Type": "none"});
        spec["HostConfig"]["RestartPolicy"] = json!({"Name": "unless-stopped"});
        let call = Call::post(format!("/containers/create?name={name}"), spec);
        call.to::<Value>(dockerd).await
    };
    let volume = json!({"Type": "volume", "Source": volume, "Target": "/volume", "ReadOnly": true, "VolumeOptions": {"NoCopy": true}});
    let pause = json!({"Type": "bind", "Source": PAUSE, "Target": "/pause", "ReadOnly": true});
    // dockerd refuses the bind if it does not see that file.
    let created = match create(vec![volume.clone(), pause]).await {
        Err(Error::Refused { .. }) => create(vec![volume]).await?,
        created => created?,
    };
    // The node may have got the program since.
    for stopped in known {
        found(removal(&stopped).to::<Value>(dockerd).await)?;
    }
    Ok(text(&created["Id"]).to_owned())
}

/// A holder with the image and some volumes of a task.
fn holder(task: &Container, volumes: &[&MountPoint]) -> Value {
    let mount = |it: &MountPoint| {
        if volumes
            .iter()
            .any(|kept| kept.destination == it.destination)
        {
            json!({"Type": "volume", "Source": it.name, "Target": clean_path(&it.destination), "VolumeOptions": {"NoCopy": true}})
        } else {
            unused_mount(&clean_path(&it.destination))
        }
    };
    never_started(
        &task.image_id,
        task.service(),
        task.visible_mounts().map(mount),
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
