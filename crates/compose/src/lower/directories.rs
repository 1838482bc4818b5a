//! Relative binds that hold data: a directory of one node, or a volume.

use std::path::{Path, PathBuf};

use api::cluster::{Mode, Mount, MountKind, ServiceSpec, TaskSpec};
use api::{ADDED_CONSTRAINTS_LABEL, DATA_DIRS_LABEL};

use super::Lowering;
use super::binds::is_for_data;
use super::data::{SECRETS, max_bytes};
use super::mounts::is_pinned;
use super::template::escape;
use crate::files::FileKind;
use crate::problem::{Cause, Result};
use crate::site::DataDirectories;
use crate::tree::{Node, Value};

const PINS: [&str; 2] = ["node.hostname==", "node.id=="];

impl Lowering<'_> {
    /// Completes the mount of a relative bind; returns false if it shows no data, and its files are to be sent.
    pub(super) fn keep_data(
        &mut self,
        item: &Node,
        mount: &mut Mount,
        (service, mode, task): (&str, Mode, &mut TaskSpec),
    ) -> Result<bool> {
        let is_single = matches!(
            mode,
            Mode::Replicated { replicas: 0 | 1 }
                | Mode::ReplicatedJob {
                    concurrent: 0 | 1,
                    ..
                }
        );
        let is_spread = !is_single && !is_pinned(task);
        let source = Path::new(item["source"].as_str());
        let related = self.related_data(source);
        let top = related
            .iter()
            .filter(|it| source.starts_with(it))
            .min_by_key(|it| it.as_os_str().len());
        let keeps_nodes = !is_pinned(task) && self.keeps_nodes(service, mode, source);
        let is_bound = keeps_nodes
            || self.deployed_binds().any(|(_, it)| {
                let path = Path::new(it.source.as_deref().unwrap_or_default());
                path == source || !it.read_only && related.iter().any(|it| it == path)
            });
        let with_volume = related.iter().find(|it| self.has_volume(it));
        let kept = is_bound
            .then_some(DataDirectories::Node)
            .or(with_volume.map(|_| DataDirectories::Volume));
        let is_sent = self.writers(source).all(|(key, item)| {
            let deployed = self.site.services.get(&self.service_name(key));
            deployed.is_some_and(|it| has_copy(it, item["target"].as_str()))
        });
        let is_tied = self.site.is_only_node
            || self.tie(|_| true).is_some()
            || self.site.left.contains_key(item["source"].as_str());
        let implied = (is_tied && !is_sent).then_some(DataDirectories::Node);
        let is_placed =
            is_bound || with_volume.is_some_and(|it| self.is_mounted(&self.data_name(it)));
        let chosen = match self.stated_place(item, kept.filter(|_| is_placed)) {
            // Also what is too large to be sent. A proxy on all nodes is not tied to one for its settings.
            Some(DataDirectories::Node)
                if (!is_spread || self.site.is_only_node) && !self.is_settings_file(item) =>
            {
                Some(DataDirectories::Node)
            }
            _ if related.is_empty() => kept,
            stated => stated.or(kept).or(implied),
        };
        match (chosen, top) {
            (None, _) => return Ok(false),
            (Some(DataDirectories::Node), _) => {
                if !is_bound && top.is_some() {
                    self.check_directory(item, &mount.target)?;
                }
                if let Some(volume) = with_volume
                    .filter(|_| !is_bound)
                    .map(|it| self.data_name(it))
                {
                    self.leave_volume(item, &volume)?;
                }
                mount.source = Some(escape(item["source"].as_str()));
                mount.create_source =
                    !related.is_empty() && !item["bind"]["create_host_path"].is_false();
                mount.propagation = item["bind"]["propagation"].stated();
                mount.bind_recursive = item["bind"]["recursive"].as_str().parse().ok();
                if !is_bound || !keeps_nodes {
                    self.pin(item, task)?;
                }
                self.has_input |= !is_for_data(source, &mount.target, true);
                if (related.is_empty() || self.is_settings_file(item))
                    && matches!(mode, Mode::Replicated { .. } | Mode::Global)
                {
                    let path = self.reader.shown(source).display();
                    let text = format!(
                        "tasks read {path} on their node, and a deploy does not restart them for its changes"
                    );
                    self.reader.warn(&item.at, text);
                }
                if !is_bound && !self.site.is_only_node {
                    self.warn_of_node(item, task, is_spread);
                }
            }
            (Some(DataDirectories::Volume), Some(top))
                if with_volume.is_none_or(|it| it == top) =>
            {
                if is_spread {
                    return Err(self.refusal(
                        item,
                        "it holds data, and tasks on several nodes cannot share a volume",
                    ));
                }
                self.mount_volume(item, mount, top)?;
            }
            (Some(DataDirectories::Volume), _) => {
                let path = self.reader.shown(source).display().to_string();
                return Err(item.problem(Cause::AboveVolume { path }));
            }
        }
        Ok(true)
    }

    /// The place that the user has chosen, unless the directory is in use at another one.
    fn stated_place(
        &mut self,
        item: &Node,
        present: Option<DataDirectories>,
    ) -> Option<DataDirectories> {
        let stated = self.site.data_directories?;
        if present.is_none_or(|it| it == stated) || self.site.is_forced {
            return Some(stated);
        }
        self.reader.warn(
            &item.at,
            "it keeps its place: --data-dirs gives it another one only with --force-data"
                .to_owned(),
        );
        None
    }

    /// Refuses a directory without files in place of the volume that an earlier deploy has made of it, and warns of one with files.
    fn leave_volume(&mut self, item: &Node, volume: &str) -> Result<()> {
        let path = item["source"].as_str().to_owned();
        if !self.site.is_forced
            && !self.site.left.contains_key(&path)
            && !self.has_files(Path::new(&path))
        {
            let earlier = format!("volume {volume}");
            return Err(item.problem(Cause::OtherDirectory { path, earlier }));
        }
        self.reader.warn(
            &item.at,
            format!(
                "the files of an earlier deploy stay in volume {volume}, and tasks do not see them"
            ),
        );
        Ok(())
    }

    /// Mounts the volume of the directory `top`, in which the source of a bind is.
    fn mount_volume(&mut self, item: &Node, mount: &mut Mount, top: &Path) -> Result<()> {
        let volume = self.data_name(top);
        self.check_volume(item, top, &volume)?;
        self.warn_of_namesake(item, &volume);
        if self.has_files(top) && !self.is_mounted(&volume) {
            self.reader.warn(
                &item.at,
                format!("tasks get the files of volume {volume}, and not those that are here"),
            );
        }
        let below = Path::new(item["source"].as_str())
            .strip_prefix(top)
            .ok()
            .and_then(Path::to_str);
        mount.subpath = below.filter(|it| !it.is_empty()).map(escape);
        mount.create_source = mount.subpath.is_some();
        (mount.kind, mount.source) = (MountKind::Volume, Some(volume));
        mount.volume_labels = self.labels(&Node::default());
        Ok(())
    }

    fn is_mounted(&self, volume: &str) -> bool {
        self.site
            .services
            .values()
            .flat_map(mounts)
            .any(|it| it.source.as_deref() == Some(volume))
    }

    /// The directories and files at, above and below `source` in which some service keeps data.
    fn data_around(&self, source: &Path) -> Vec<PathBuf> {
        let sources = self.writers(source).map(|(_, it)| it["source"].as_str());
        sources.map(PathBuf::from).collect()
    }

    /// The mounts of those, with the keys of their services.
    fn writers(&self, source: &Path) -> impl Iterator<Item = (&str, &Node)> {
        let services = self.root["services"].entries();
        let items =
            services.flat_map(|(key, it)| it["volumes"].items().iter().map(move |it| (key, it)));
        items.filter(move |(_, it)| {
            let path = Path::new(it["source"].as_str());
            matches!(it["source"].value, Value::Local(_))
                && !it["read_only"].is_true()
                && (source.starts_with(path) || path.starts_with(source))
                && self.holds_data(it)
        })
    }

    /// The binds of the deployed services that are tied to the project's directory, or to a node by their file.
    fn deployed_binds(&self) -> impl Iterator<Item = (&ServiceSpec, &Mount)> {
        let tied = self.site.services.values().filter(|it| is_pinned(&it.task));
        let all = tied.flat_map(|service| mounts(service).map(move |it| (service, it)));
        all.filter(|(_, it)| it.kind == MountKind::Bind)
    }

    fn has_volume(&self, directory: &Path) -> bool {
        let name = self.data_name(directory);
        self.site.volumes.contains(&name) || self.is_mounted(&name)
    }

    /// The constraint for the node on which the stack has one of these directories. A later deploy may come from another manager.
    fn tie(&self, is_meant: impl Fn(&Path) -> bool) -> Option<&String> {
        let tied = self.deployed_binds().filter(|(service, mount)| {
            service.labels.contains_key(DATA_DIRS_LABEL)
                && is_meant(Path::new(mount.source.as_deref().unwrap_or_default()))
        });
        let mut constraints = tied.flat_map(|(it, _)| &it.task.placement.constraints);
        constraints.find(|it| PINS.iter().any(|pin| it.replace(' ', "").starts_with(pin)))
    }

    /// The data directories around a path, and those above it that have a volume.
    fn related_data(&self, source: &Path) -> Vec<PathBuf> {
        let mut related = self.data_around(source);
        // Also if the files have lost its writer.
        related.extend(
            source
                .ancestors()
                .filter(|it| self.has_volume(it))
                .map(Path::to_owned),
        );
        related
    }

    /// Whether a service has this bind without a tie: on the nodes of its replicas, or on those that a takeover has fixed.
    fn keeps_nodes(&self, service: &str, mode: Mode, source: &Path) -> bool {
        let is_spread = |it| matches!(it, Mode::Global | Mode::Replicated { replicas: 2.. });
        self.site.services.get(service).is_some_and(|it| {
            !it.labels.contains_key(DATA_DIRS_LABEL)
                && (is_spread(it.mode) && is_spread(mode) && !is_pinned(&it.task)
                    || it.labels.get(ADDED_CONSTRAINTS_LABEL).is_some_and(|added| {
                        added
                            .split(',')
                            .all(|pin| it.task.placement.constraints.iter().any(|it| it == pin))
                    }))
                && mounts(it).any(|it| it.source.as_deref() == source.to_str())
        })
    }

    fn pin(&mut self, item: &Node, task: &mut TaskSpec) -> Result<()> {
        self.is_tied = true;
        let source = Path::new(item["source"].as_str());
        let is_same = |one: &String, other: &String| {
            one.replace(' ', "")
                .eq_ignore_ascii_case(&other.replace(' ', ""))
        };
        let left = self
            .site
            .left
            .get(item["source"].as_str())
            .filter(|_| !self.site.is_forced);
        match self.tie(|it| it.starts_with(source) || source.starts_with(it)) {
            tie if !is_pinned(task) => {
                let own = || format!("{}{}", PINS[0], self.site.node);
                let tie = tie.or(left).or_else(|| self.tie(|_| true)).cloned();
                task.placement.constraints.push(tie.unwrap_or_else(own));
            }
            // Services of one file may have a directory of this name on a node each.
            _ if self.site.is_forced || self.is_bound_for(source, task) => {}
            Some(tie) if !task.placement.constraints.iter().any(|it| is_same(it, tie)) => {
                let (path, tie) = (item["source"].as_str().to_owned(), tie.clone());
                return Err(item.problem(Cause::OtherNode { path, tie }));
            }
            Some(_) => {}
            None => {
                if let Some(left) = left.filter(|left| {
                    !task
                        .placement
                        .constraints
                        .iter()
                        .any(|it| is_same(it, left))
                }) {
                    let mut deployed = self.site.services.values().flat_map(mounts);
                    if deployed.any(|it| it.source.as_deref() == source.to_str()) {
                        let (path, tie) = (item["source"].as_str().to_owned(), left.clone());
                        return Err(item.problem(Cause::OtherNode { path, tie }));
                    }
                    self.reader.warn(&item.at, format!("a removed service has left its files with {left}, and tasks do not see them"));
                }
            }
        }
        Ok(())
    }

    /// Warns of a new tie that takes tasks from other nodes, or shows other files than the client has.
    fn warn_of_node(&mut self, item: &Node, task: &TaskSpec, was_spread: bool) {
        let source = Path::new(item["source"].as_str());
        let mut constraints = task
            .placement
            .constraints
            .iter()
            .map(|it| it.replace(' ', ""));
        let Some(node) = constraints.find_map(|it| it.strip_prefix(PINS[0]).map(str::to_owned))
        else {
            return;
        };
        let path = self.reader.shown(source).display().to_string();
        if !node.eq_ignore_ascii_case(&self.site.node) && self.has_files(source) {
            self.reader.warn(
                &item.at,
                format!("tasks get {path} as it is on {node}, not the files that are here"),
            );
        } else if was_spread {
            self.reader.warn(
                &item.at,
                format!("all tasks of the service run on {node}, which has {path}"),
            );
        }
    }

    /// Whether a deployed service has this directory on the node of a task.
    fn is_bound_for(&self, source: &Path, task: &TaskSpec) -> bool {
        let mut bound = self
            .deployed_binds()
            .filter(|(_, it)| it.source.as_deref().map(Path::new) == Some(source));
        bound.any(|(it, _)| it.task.placement.constraints == task.placement.constraints)
    }

    /// Refuses another directory in place of one that the files no longer have. One with code may change with each release.
    fn check_directory(&self, item: &Node, target: &str) -> Result<()> {
        let (files, path) = (self.reader.files, Path::new(item["source"].as_str()));
        let is_lost = |source: &&String| {
            self.data_around(Path::new(source)).is_empty()
                && !files.is_same(Path::new(source), path)
        };
        let relative = path.strip_prefix(self.directory).unwrap_or(path);
        let is_namesake = |it: &&String| {
            Path::new(it).ends_with(relative) && !Path::new(it).starts_with(self.directory)
        };
        let is_known = self.site.left.contains_key(item["source"].as_str());
        let same = self.deployed_binds().filter(|(service, it)| {
            let is_tied = service.labels.contains_key(DATA_DIRS_LABEL);
            !it.read_only
                && (it.target == target || is_tied && it.source.iter().any(|it| is_namesake(&it)))
        });
        let left = self
            .site
            .left
            .keys()
            .filter(|it| is_namesake(it) && !is_known && !self.has_files(path));
        let earlier = same
            .filter_map(|(_, it)| it.source.as_ref())
            .chain(left)
            .find(is_lost);
        let is_data = is_for_data(path, target, true) || !self.has_files(path);
        match earlier.filter(|_| is_data && !self.site.is_forced) {
            Some(earlier) => Err(item.problem(Cause::OtherDirectory {
                path: path.display().to_string(),
                earlier: earlier.clone(),
            })),
            None => Ok(()),
        }
    }

    /// Refuses other files in place of those that the deployed service has at the target of a mount.
    pub(super) fn check_place(&self, item: &Node, service: &str, mount: &Mount) -> Result<()> {
        let deployed = self
            .site
            .services
            .get(service)
            .and_then(|it| mount_at(it, &mount.target));
        let Some(deployed) = deployed.filter(|it| !it.read_only && !self.site.is_forced) else {
            return Ok(());
        };
        let (path, earlier) = (
            Path::new(item["source"].as_str()),
            deployed.source.clone().unwrap_or_default(),
        );
        let is_kept = match (deployed.kind, mount.kind) {
            _ if (&deployed.source, &deployed.subpath) == (&mount.source, &mount.subpath) => true,
            (MountKind::Bind, MountKind::Bind) => {
                let has_code = !is_for_data(path, &mount.target, true) && self.has_files(path);
                has_code || self.reader.files.is_same(Path::new(&earlier), path)
            }
            // The user has brought the files over.
            (_, MountKind::Bind) => self.has_files(path),
            (MountKind::Bind, _) => path.ancestors().any(|it| self.has_volume(it)),
            _ => false,
        };
        if is_kept || earlier.is_empty() {
            return Ok(());
        }
        let path = path.display().to_string();
        Err(item.problem(Cause::OtherDirectory { path, earlier }))
    }

    /// Whether a bind is of one file that can be sent, so that a deploy sees its changes.
    fn is_settings_file(&self, item: &Node) -> bool {
        let (files, source, limit) = (
            self.reader.files,
            Path::new(item["source"].as_str()),
            max_bytes(SECRETS),
        );
        item["read_only"].is_true()
            && files
                .metadata(source)
                .is_ok_and(|it| it.kind == FileKind::File)
            && files
                .read(source, limit as u64)
                .is_ok_and(|it| it.len() < limit)
    }

    /// A file with content is a configuration, unless its name says otherwise.
    fn holds_data(&self, item: &Node) -> bool {
        let (files, source) = (self.reader.files, Path::new(item["source"].as_str()));
        !files
            .metadata(source)
            .is_ok_and(|it| it.kind == FileKind::File)
            || files.read(source, 1).is_ok_and(|it| it.is_empty())
            || is_for_data(source, item["target"].as_str(), false)
    }

    fn has_files(&self, directory: &Path) -> bool {
        match self.reader.files.list(directory) {
            Ok(names) => names
                .iter()
                .map(|it| it.to_string_lossy())
                .any(|it| !it.starts_with(".git") && it != ".keep"),
            Err(error) => error.kind() != std::io::ErrorKind::NotFound,
        }
    }

    /// Warns of a new volume beside an unused one for another directory, as after a move of the files.
    fn warn_of_namesake(&mut self, item: &Node, volume: &str) {
        let directory = |name: &str| Some(name.rsplit_once('-')?.0.rsplit_once('_')?.1.to_owned());
        let is_for_directory = |name: &str| {
            let hash = name.rsplit_once('-').map_or("", |it| it.1);
            (name.starts_with(&format!("{}_", self.stack))
                || self.site.idle_volumes.contains(name) && directory(name) == directory(volume))
                && hash.len() == 8
                && u32::from_str_radix(hash, 16).is_ok()
        };
        let mut others = self
            .site
            .volumes
            .iter()
            .filter(|it| is_for_directory(it) && !self.is_mounted(it));
        if let Some(other) = others
            .next()
            .filter(|_| !self.site.volumes.contains(volume))
        {
            let text = format!(
                "tasks get the new volume {volume}, and not the files of {other}, which was for another path or stack"
            );
            self.reader.warn(&item.at, text);
        }
    }

    fn check_volume(&self, item: &Node, top: &Path, volume: &str) -> Result<()> {
        let files = self.reader.files;
        if files
            .metadata(top)
            .is_ok_and(|it| it.kind != FileKind::Directory)
        {
            return Err(self.refusal(
                item,
                "it is writable (no :ro), and only a directory can become a volume",
            ));
        }
        let writes = |(service, mount): (&ServiceSpec, &Mount)| {
            service.mode != Mode::Replicated { replicas: 0 }
                && !mount.read_only
                && !matches!(service.mode, Mode::ReplicatedJob { .. } | Mode::GlobalJob)
                && Path::new(mount.source.as_deref().unwrap_or_default()).starts_with(top)
        };
        let mut deployed = self.site.services.values();
        if let Some(service) = deployed.find(|service| {
            mounts(service).any(|it| it.kind == MountKind::Bind && writes((service, it)))
        }) {
            let (path, service) = (
                self.reader.shown(top).display().to_string(),
                service.name.clone(),
            );
            return Err(item.problem(Cause::InUse { path, service }));
        }
        if self.site.data_directories.is_none()
            && self.has_files(top)
            && self.has_volume(top)
            && !self.is_mounted(volume)
        {
            return Err(self.refusal(
                item,
                "it has files, and so has its volume of an earlier deploy",
            ));
        }
        if self.has_files(top) && !self.has_volume(top) {
            let (path, volume) = (
                self.reader.shown(top).display().to_string(),
                volume.to_owned(),
            );
            return Err(item.problem(Cause::NotImported { path, volume }));
        }
        Ok(())
    }
}

fn mounts(service: &ServiceSpec) -> impl Iterator<Item = &Mount> {
    service.task.container.iter().flat_map(|it| &it.mounts)
}

pub(super) fn mount_at<'a>(service: &'a ServiceSpec, target: &str) -> Option<&'a Mount> {
    mounts(service).find(|it| it.target == target)
}

/// Whether a deployed service has the files of a bind as configs or secrets.
fn has_copy(service: &ServiceSpec, target: &str) -> bool {
    let files = service.task.configs.iter().chain(&service.task.secrets);
    files
        .filter_map(|it| it.target.as_ref())
        .any(|it| Path::new(it).starts_with(target))
}
