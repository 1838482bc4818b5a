//! Relative binds that hold data: a directory of one node, or a volume.
//!
//! A directory keeps the place that is on record: the node of a tie, or the volume with its name.

use std::path::{Path, PathBuf};

use api::cluster::{Mode, Mount, MountKind, ServiceSpec, TaskSpec};
use api::{DATA_DIRS_LABEL, Tie};

use super::Lowering;
use super::binds::is_for_data;
use super::data::{SECRETS, max_bytes};
use super::mounts::{is_pinned, names_node};
use super::template::escape;
use crate::files::FileKind;
use crate::problem::{Cause, Result};
use crate::site::DataDirectories;
use crate::tree::{Node, Value};

/// The node on which the service that is being lowered has its relative binds.
#[derive(Debug, Default)]
pub(super) struct StatedTie {
    constraint: Option<String>,
    /// The target of each bind. A tab and the earlier source follow if that is the same directory, as by a link in each checkout.
    targets: Vec<String>,
}

impl StatedTie {
    /// Adds the tie to a request. Managers take it out of the specification, and record it.
    pub(super) fn state(self, spec: &mut ServiceSpec, is_forced: bool) {
        spec.force_data = is_forced;
        if let Some(constraint) = self.constraint {
            spec.task.placement.constraints.push(constraint);
            spec.labels
                .insert(DATA_DIRS_LABEL.to_owned(), self.targets.join("\n"));
        }
    }
}

impl<'a> Lowering<'a> {
    /// Completes the mount of a relative bind; returns false if it shows no data, and its files are to be sent.
    pub(super) fn keep_data(
        &mut self,
        item: &Node,
        mount: &mut Mount,
        (service, mode, task): (&str, Mode, &TaskSpec),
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
        let tie = self.recorded_tie(service, source, &mount.target, &related);
        let mut present = self.site.services.get(service).into_iter().flat_map(mounts);
        let has_bind = present.any(|own| own.source.as_deref() == source.to_str());
        let is_bound = tie.is_some() || has_bind;
        let with_volume = related.iter().find(|it| self.has_volume(it));
        let kept = is_bound
            .then_some(DataDirectories::Node)
            .or(with_volume.map(|_| DataDirectories::Volume));
        let implied = self.site.is_only_node.then_some(DataDirectories::Node);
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
                if let Some(directory) = with_volume.filter(|_| !is_bound) {
                    self.leave_volume(item, &self.data_name(directory))?;
                }
                mount.source = Some(escape(item["source"].as_str()));
                mount.create_source =
                    !related.is_empty() && !item["bind"]["create_host_path"].is_false();
                mount.propagation = item["bind"]["propagation"].stated();
                mount.bind_recursive = item["bind"]["recursive"].as_str().parse().ok();
                // Another client may have given a service this directory on each of its nodes.
                if !has_bind || tie.is_some_and(|tie| tie.service == service) {
                    self.state_tie(item, (&mount.target, task, is_spread), tie);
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
                self.check_successor(item, service, mount)?;
            }
            (Some(DataDirectories::Volume), _) => {
                let path = self.reader.shown(source).display().to_string();
                return Err(item.problem(Cause::AboveVolume { path }));
            }
        }
        Ok(true)
    }

    /// The tie that says on which node a directory is: that of the service itself, or else of any service with the same data.
    fn recorded_tie(
        &self,
        service: &str,
        source: &Path,
        target: &str,
        related: &[PathBuf],
    ) -> Option<&'a Tie> {
        let is_data = related.iter().any(|path| path == source);
        let rank = |tie: &Tie| {
            let (is_own, path) = (tie.service == service, Path::new(&tie.source));
            // The same target stands for the same data in another checkout, which managers refuse.
            let kinds = [
                is_own && path == source,
                is_own && is_data && tie.target == target,
                path == source,
                related.iter().any(|other| other == path),
            ];
            kinds.iter().position(|is_meant| *is_meant)
        };
        let ranked = self
            .site
            .ties
            .iter()
            .filter_map(|tie| Some((rank(tie)?, tie)));
        Some(ranked.min_by_key(|(rank, _)| *rank)?.1)
    }

    /// Ties the service to the node that its file names, or that has the directory, or else to the node that is asked.
    fn state_tie(
        &mut self,
        item: &Node,
        (target, task, is_spread): (&str, &TaskSpec, bool),
        recorded: Option<&Tie>,
    ) {
        let source = Path::new(item["source"].as_str());
        let link = recorded.filter(|tie| {
            Path::new(&tie.source) != source
                && self.reader.files.is_same(Path::new(&tie.source), source)
        });
        let line = link.map(|tie| format!("{target}\t{}", tie.source));
        self.tie
            .targets
            .push(line.unwrap_or_else(|| target.to_owned()));
        let recorded = recorded.filter(|tie| !(tie.is_absent && self.site.is_forced));
        let node = recorded.map_or(&self.site.node, |tie| &tie.node);
        let own = task
            .placement
            .constraints
            .iter()
            .rfind(|constraint| names_node(constraint));
        let constraint = own
            .cloned()
            .unwrap_or_else(|| format!("node.hostname=={node}"));
        if recorded.is_none() && !self.site.is_only_node {
            self.warn_of_node(item, &constraint, is_spread);
        }
        if recorded.is_some() || self.tie.constraint.is_none() {
            self.tie.constraint = Some(constraint);
        }
    }

    /// Warns of a new tie that takes tasks from other nodes, or shows other files than the client has.
    fn warn_of_node(&mut self, item: &Node, constraint: &str, was_spread: bool) {
        let (source, constraint) = (
            Path::new(item["source"].as_str()),
            constraint.replace(' ', ""),
        );
        let Some(node) = constraint.strip_prefix("node.hostname==") else {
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
            "the data keeps its place: --data-dirs changes the place of existing data only with --force-data"
                .to_owned(),
        );
        None
    }

    /// Refuses a directory without files in place of the volume that an earlier deploy has made of it, and warns of one with files.
    fn leave_volume(&mut self, item: &Node, volume: &str) -> Result<()> {
        let path = item["source"].as_str().to_owned();
        if !self.site.is_forced && !self.has_files(Path::new(&path)) {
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

    /// Refuses the volume of a directory in place of the files that the deployed service writes there, unless it has been imported.
    fn check_successor(&self, item: &Node, service: &str, volume: &Mount) -> Result<()> {
        let deployed = self.site.services.get(service);
        let deployed = deployed.and_then(|deployed| mount_at(deployed, &volume.target));
        let is_imported = volume
            .source
            .iter()
            .any(|name| self.site.volumes.contains(name));
        let replaced = deployed.filter(|old| {
            let is_same = (&old.source, &old.subpath) == (&volume.source, &volume.subpath);
            !(is_same || old.read_only || is_imported && old.source != volume.source)
        });
        match replaced.and_then(|old| old.source.clone()) {
            Some(earlier) if !self.site.is_forced => {
                let path = item["source"].as_str().to_owned();
                Err(item.problem(Cause::OtherDirectory { path, earlier }))
            }
            Some(_) | None => Ok(()),
        }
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
        let items = self.root["services"]
            .entries()
            .flat_map(|(_, service)| service["volumes"].items());
        let written = items.filter(|item| {
            let path = Path::new(item["source"].as_str());
            matches!(item["source"].value, Value::Local(_))
                && !item["read_only"].is_true()
                && (source.starts_with(path) || path.starts_with(source))
                && self.holds_data(item)
        });
        written
            .map(|item| PathBuf::from(item["source"].as_str()))
            .collect()
    }

    fn has_volume(&self, directory: &Path) -> bool {
        let name = self.data_name(directory);
        self.site.volumes.contains(&name) || self.is_mounted(&name)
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
                "the directory has files, and so has its volume of an earlier deploy",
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
