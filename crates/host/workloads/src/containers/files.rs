//! A container's files: for copies, for archives, and for images made of them.

use std::io::{self, Read};
use std::sync::Arc;

use api::ContainerSpec;
use images::{Change, Commit, HealthCheck, Image, Name, ProcessDefaults};
use runtime::{Files, FilesError, Keeping, LayerReader, TaskFiles};
use serde_json::json;
use tokio::task::spawn_blocking;

use super::{Container, ContainerError, Containers, OpenFiles, StartError, VIEW, lock, record};
use crate::images::blocking;

/// Files and directories that runtimes make in every container, for mounts.
const PLACES: [&str; 6] = [
    "/dev",
    "/proc",
    "/sys",
    "/etc/hosts",
    "/etc/hostname",
    "/etc/resolv.conf",
];

impl Containers {
    /// The files of a container, whether or not it runs. Without `has_mounts`, what is mounted in it is missing.
    pub async fn files(
        &self,
        container: &Arc<Container>,
        has_mounts: bool,
    ) -> Result<OpenFiles, ContainerError> {
        let of_running = || {
            let running = container.process()?;
            let files = if has_mounts {
                running.files()?
            } else {
                self.0.executor.files_at(running.root())
            };
            Ok::<_, ContainerError>(OpenFiles { files, _turn: None })
        };
        if let Ok(files) = of_running() {
            return Ok(files);
        }
        let turn = container.files.clone().lock_owned().await;
        if let Ok(files) = of_running() {
            return Ok(files);
        }
        if container.phase.borrow().is_gone {
            return Err(ContainerError::NotFound(container.name()));
        }
        let record = container.record();
        let root = self.0.images.root(&record.image).await?;
        let place = container.directory.join(VIEW);
        let (mut process, resources) =
            crate::spec::local_task(&record.spec.task).map_err(StartError::from)?;
        if let Some(settings) = process.container.as_mut().filter(|_| !has_mounts) {
            settings.mounts.clear();
        }
        let task = TaskFiles {
            id: container.id,
            name: record.name,
            process,
            resources,
            network: None,
            files: Vec::new(),
            root: Some(root),
            keeping: Keeping {
                changes: Some(record::changes(&container.directory)),
                ..Keeping::default()
            },
        };
        let executor = self.0.executor.clone();
        // New volumes get the files of the image.
        let mounting = spawn_blocking(move || executor.stopped_files(&place, &task));
        let files = mounting
            .await
            .map_err(|error| ContainerError::Write(io::Error::other(error)))??;
        let turn = Some(turn);
        Ok(OpenFiles { files, _turn: turn })
    }

    /// Which of its image's files a container has changed, and the new ones.
    pub async fn changes(&self, container: &Arc<Container>) -> Result<Vec<Change>, ContainerError> {
        let record = container.record();
        let root = self.0.images.root(&record.image).await?;
        let lower: Vec<_> = root.names.iter().map(|it| root.layers.join(it)).collect();
        let Some(files) = self.changed_files(container) else {
            return Ok(Vec::new());
        };
        let hidden = hidden(&record.spec, &root.defaults);
        let changes = blocking(move || {
            let layer = files.layer(false, hidden).map_err(read_error)?;
            images::changes(layer, &lower)
        });
        Ok(changes.await?)
    }

    /// Makes an image of a container: its own with one more layer. Of `commit`, the settings are added to the container's.
    pub async fn commit(
        &self,
        container: &Arc<Container>,
        (mut commit, instructions, pauses): (Commit, &[String], bool),
    ) -> Result<(Name, Image), ContainerError> {
        let record = container.record();
        // Its layers are there as long as it is.
        let root = self.0.images.root(&record.image).await?;
        let hidden = hidden(&record.spec, &root.defaults);
        commit.defaults = defaults(root.defaults, &container.stored().spec);
        for instruction in instructions {
            commit.defaults.follow(instruction)?;
        }
        // They are not removed meanwhile, unless that takes long.
        let _files = container.files.lock().await;
        let files = self.changed_files(container);
        let store = self.0.images.store()?;
        // One that does not run, or is paused, has the files of one moment anyway.
        let _paused = pauses.then(|| Paused::new(container.clone())).flatten();
        let removed = container.clone();
        let committed = blocking(move || {
            let base = store
                .image(&root.image)?
                .ok_or_else(|| images::Error::NotFound(record.image.clone()))?;
            match files {
                Some(files) => {
                    let layer = files.layer(true, hidden).map_err(read_error)?;
                    let layer = Whole { layer, of: removed };
                    store.commit(&base, layer, commit)
                }
                None => store.commit(&base, EMPTY.as_slice(), commit),
            }
        });
        let committed = committed.await?;
        self.emit("commit", container);
        Ok(committed)
    }

    /// The files that a container has changed; `None` for one that has never been started.
    pub(super) fn changed_files(&self, container: &Container) -> Option<Files> {
        let changes = record::changes(&container.directory);
        let files = self.0.executor.changed_files(&changes);
        changes.exists().then_some(files)
    }
}

/// A container's layer. It ends with an error if the container was removed while it was read.
struct Whole {
    layer: LayerReader,
    of: Arc<Container>,
}

impl Read for Whole {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.layer.read(buffer)?;
        if count == 0 && *lock(&self.of.writing) {
            return Err(io::Error::other("the container was removed meanwhile"));
        }
        Ok(count)
    }
}

/// An archive without files.
const EMPTY: [u8; 1024] = [0; 1024];

fn read_error(error: FilesError) -> images::Error {
    images::Error::ReadArchive(io::Error::other(error))
}

/// Paths excluded from a container's changes: its mount points.
fn hidden(spec: &ContainerSpec, defaults: &ProcessDefaults) -> Vec<String> {
    let mounts = spec.task.container.iter().flat_map(|it| &it.mounts);
    let mounts = mounts.map(|it| it.target.trim_end_matches('/'));
    let volumes = defaults.volumes.iter().flatten();
    let volumes = volumes.map(|(path, _)| path.trim_end_matches('/'));
    let all = PLACES.into_iter().chain(mounts).chain(volumes);
    all.map(str::to_owned).collect()
}

/// The settings of an image that is made of a container, whose spec is merged with its own image.
fn defaults(image: ProcessDefaults, spec: &ContainerSpec) -> ProcessDefaults {
    let task = &spec.task;
    let list = |words: &[String]| (!words.is_empty()).then(|| words.to_vec());
    let entrypoint = task
        .container
        .as_ref()
        .and_then(|it| it.entrypoint.as_deref());
    let published = spec
        .ports
        .iter()
        .map(|it| format!("{}/{}", it.target, it.protocol));
    let ports = published.chain(spec.exposed.iter().cloned());
    let nanos = |it: Option<u64>| {
        i64::try_from(it.unwrap_or_default()).map_or(i64::MAX, |it| it.saturating_mul(1_000_000))
    };
    ProcessDefaults {
        entrypoint: entrypoint.and_then(list),
        cmd: list(&task.command),
        env: list(&task.environment),
        working_dir: task.directory.clone().unwrap_or_default(),
        user: task.user.clone().unwrap_or_default(),
        labels: Some(task.labels.clone()),
        exposed_ports: Some(ports.map(|it| (it, json!({}))).collect()),
        stop_signal: task.stop_signal.clone(),
        healthcheck: task.health.as_ref().map(|it| HealthCheck {
            test: list(&it.docker_test()),
            interval: nanos(it.interval_ms),
            timeout: nanos(it.timeout_ms),
            start_period: nanos(it.start_period_ms),
            start_interval: nanos(it.start_interval_ms),
            retries: it.retries.unwrap_or_default().into(),
        }),
        ..image
    }
}

/// A container that goes on when this is dropped.
struct Paused(Arc<Container>);

impl Paused {
    /// `None` for one that does not run, or is paused already.
    fn new(container: Arc<Container>) -> Option<Self> {
        container.pause(true).ok().map(|()| Self(container))
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        // It has ended meanwhile.
        let _ = self.0.pause(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_of_a_container_has_its_settings() {
        let mut image = ProcessDefaults::default();
        for instruction in [
            r#"ENTRYPOINT ["/init"]"#,
            r#"CMD ["serve"]"#,
            "ENV A=1 B=2",
            "EXPOSE 80",
        ] {
            image.follow(instruction).unwrap();
        }
        let text = r#"{"Task": {"Command": ["other"], "Environment": ["B=3", "C"], "User": "me", "Container": {"Image": "web",
            "Mounts": [{"Target": "/data/"}]}}, "Ports": [{"Target": 53, "Protocol": "udp"}]}"#;
        let spec: ContainerSpec = serde_json::from_str(text).unwrap();
        let (id, time) = (model::Id::new(1), std::time::UNIX_EPOCH.into());
        let container = crate::description::created(id, String::new(), time, spec.clone());
        let merged = crate::description::with_image(container, &image).spec;
        let all = defaults(image.clone(), &merged);
        assert_eq!(all.entrypoint, image.entrypoint);
        assert_eq!(all.cmd, Some(vec!["other".to_owned()]));
        assert_eq!(all.env.unwrap(), ["B=3", "C", "A=1"]);
        let ports: Vec<_> = all.exposed_ports.unwrap().into_keys().collect();
        assert_eq!(ports, ["53/udp", "80/tcp"]);
        assert_eq!(hidden(&spec, &image).last().unwrap(), "/data");
    }
}
