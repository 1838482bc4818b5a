//! Volumes, binds of the nodes' paths, and tmpfs.

use std::collections::BTreeSet;
use std::path::Path;

use api::cluster::{Labels, Mode, Mount, MountKind, TaskSpec};

use super::directories::mount_at;
use super::template::escape;
use super::{Lowering, clash};
use crate::problem::{Cause, Result};
use crate::schema::target_in;
use crate::tree::{Node, Value};

impl Lowering<'_> {
    /// The mounts of a service. Files of relative binds are added to its task.
    pub(super) fn mounts(
        &mut self,
        (name, service): (&str, &Node),
        mode: Mode,
        task: &mut TaskSpec,
    ) -> Result<Vec<Mount>> {
        let (mut mounts, mut targets) = (Vec::new(), BTreeSet::new());
        let items = service["volumes"].items();
        targets.extend(items.iter().map(|it| target_in("", it)));
        for item in service["tmpfs"].items() {
            let (target, options) = item.as_str().split_once(':').unwrap_or((item.as_str(), ""));
            let mount = Mount::from_tmpfs(&escape(target), options);
            let expected = "an absolute path, with options such as :size=64m,mode=1777";
            mounts.push(mount.map_err(|_| item.expected("tmpfs", expected))?);
            if !targets.insert(target.to_owned()) {
                return Err(clash(item, "the target", target));
            }
        }
        for (section, directory) in [("secrets", "/run/secrets"), ("configs", "")] {
            for item in service[section].items() {
                if let Some(target) = targets.replace(target_in(directory, item)) {
                    return Err(clash(item, "the target", &target));
                }
            }
        }
        for item in items {
            let step = self.mount(item, (name, mode, &targets), task);
            let step = step.map(|mount| mounts.extend(mount));
            self.reader.report(step)?;
        }
        Ok(mounts)
    }

    fn mount(
        &mut self,
        item: &Node,
        (service, mode, targets): (&str, Mode, &BTreeSet<String>),
        task: &mut TaskSpec,
    ) -> Result<Option<Mount>> {
        let kind = &item["type"];
        let unknown = |_| kind.unsupported("the type", "mounts are volumes, binds or tmpfs");
        if !item["target"].as_str().starts_with('/') {
            return Err(item["target"].expected("target", "an absolute path in the container"));
        }
        let mut mount = Mount {
            kind: kind.as_str().parse().map_err(unknown)?,
            target: escape(item["target"].as_str()),
            read_only: item["read_only"].is_true(),
            ..Mount::default()
        };
        for other in ["bind", "volume", "tmpfs"] {
            if other != kind.as_str() && item[other].keys().any(|it| it != "selinux") {
                self.ignore(
                    &item[other],
                    &format!("the options of {other}"),
                    "the mount has another type",
                );
            }
        }
        let (source, options) = (&item["source"], &item[kind.as_str()]);
        match mount.kind {
            MountKind::Bind if matches!(source.value, Value::Local(_)) => {
                if !self.keep_data(item, &mut mount, (service, mode, &*task))? {
                    return self.send(item, targets, task);
                }
            }
            MountKind::Bind => {
                let path = source
                    .stated()
                    .ok_or_else(|| item.problem(Cause::Missing("source")))?;
                mount.source = Some(escape(&path));
                mount.propagation = options["propagation"].stated();
                mount.bind_recursive = options["recursive"].as_str().parse().ok();
                mount.create_source = self.creates_source(item, service, &mount);
                let is_spread =
                    matches!(mode, Mode::Replicated { replicas: 2.. }) && !is_pinned(task);
                if !mount.read_only && is_spread && !is_of_system(&path) {
                    let text = format!(
                        "{path} is another directory on each node, and tasks do not follow it: constrain the service to one node, \
                         add :ro, or use a named volume"
                    );
                    self.reader.warn(&item.at, text);
                }
            }
            MountKind::Tmpfs => {
                mount.tmpfs_size = options["size"].or_zero()?;
                mount.tmpfs_mode = options["mode"].ranged()?;
            }
            MountKind::Volume => {
                mount.no_copy = options["nocopy"].is_true();
                mount.subpath = options["subpath"].stated();
                mount.volume_labels = escaped(options["labels"].pairs());
                if source.stated().is_some() {
                    self.name_volume(&mut mount, source)?;
                    self.warn_of_copies(&mount, source, (mode, task));
                } else if !matches!(mode, Mode::Replicated { replicas: 0 | 1 } | Mode::Global) {
                    let text = format!(
                        "the volume at {} has no name, so each new task starts with an empty volume; to keep the files, name the volume",
                        mount.target
                    );
                    self.reader.warn(&item.at, text);
                }
            }
        }
        self.has_input |= mount.kind == MountKind::Bind && self.is_input(item, service);
        Ok(Some(mount))
    }

    /// Whether a bind has files of the project such as migrations, and no data that it shares with another service.
    fn is_input(&self, item: &Node, service: &str) -> bool {
        let source = Path::new(item["source"].as_str());
        let others = self.root["services"]
            .entries()
            .filter(|(key, _)| self.service_name(key) != service);
        let mut items = others.flat_map(|(_, it)| it["volumes"].items());
        // A mount of the whole project shares no data.
        let shares = |other: &Node| {
            let path = Path::new(other["source"].as_str());
            let is_below = path.starts_with(source) && !self.directory.starts_with(source);
            let is_above = !item["read_only"].is_true()
                && source.starts_with(path)
                && !self.directory.starts_with(path);
            (is_above || is_below) && !(item["read_only"].is_true() && other["read_only"].is_true())
        };
        source.starts_with(self.directory) && !items.any(shares)
    }

    /// Whether nodes create the missing source of a bind. One that nothing writes would stay an empty directory, where the
    /// user means a file of the client.
    fn creates_source(&self, item: &Node, service: &str, mount: &Mount) -> bool {
        let (stated, path) = (
            &item["bind"]["create_host_path"],
            Path::new(item["source"].as_str()),
        );
        let items = self.root["services"]
            .entries()
            .flat_map(|(_, it)| it["volumes"].items());
        let mut written =
            items.filter(|it| it["type"].as_str() == "bind" && !it["read_only"].is_true());
        let is_written = written.any(|it| {
            let other = Path::new(it["source"].as_str());
            path.starts_with(other) || other.starts_with(path)
        });
        let present = self
            .site
            .services
            .get(service)
            .and_then(|it| mount_at(it, &mount.target));
        let is_kept = present.is_some_and(|it| it.source == mount.source && it.create_source);
        !stated.is_false()
            && (stated.is_true()
                || is_written
                || is_kept
                || is_of_system(item["source"].as_str()) && !path.starts_with("/tmp"))
    }

    fn name_volume(&mut self, mount: &mut Mount, source: &Node) -> Result<()> {
        let volume = &self.root["volumes"][source.as_str()];
        self.reader.spend(&source.at, volume.weight())?;
        let name = volume["name"].as_str();
        mount.source = Some(escape(name));
        if volume["external"].is_true() {
            // A template names no single volume that could be looked for.
            let known = Some(name.to_owned()).filter(|it| !it.contains("{{"));
            self.deployment.externals.volumes.extend(known);
            return Ok(());
        }
        if !["", "local"].contains(&volume["driver"].as_str()) {
            let reason = "netd has only `local`, which also mounts NFS and CIFS by driver_opts";
            return Err(volume["driver"].unsupported("the volume driver", reason));
        }
        mount.volume_options = escaped(volume["driver_opts"].pairs());
        mount
            .volume_labels
            .extend(escaped(self.labels(&volume["labels"])));
        if matches!(volume["driver_opts"]["device"].value, Value::Local(_)) {
            let text = "the device is a directory of the client: the nodes need that same path";
            self.reader.warn(&volume["driver_opts"]["device"].at, text);
        }
        Ok(())
    }

    /// Only services with one task follow a volume to its owner. On one host, all tasks would see the same files.
    fn warn_of_copies(&mut self, mount: &Mount, source: &Node, (mode, task): (Mode, &TaskSpec)) {
        let key = source.as_str();
        let is_shared = self.uses.volumes.get(key).is_some_and(|it| it.len() > 1);
        let is_spread = match mode {
            Mode::Replicated { replicas: tasks }
            | Mode::ReplicatedJob {
                concurrent: tasks, ..
            } => tasks > 1,
            Mode::Global | Mode::GlobalJob => is_shared,
        };
        let is_intended = mount.volume_options.contains_key("device")
            || mount
                .volume_labels
                .get("netd.scope")
                .is_some_and(|it| it == "node")
            || mount.source.as_ref().is_some_and(|it| it.contains("{{"));
        if is_spread && !is_pinned(task) && !is_intended {
            let text = format!(
                "tasks on different nodes see different copies of the volume {key}: run one replica, constrain the service to one \
                 node, or label the volume netd.scope=node"
            );
            self.reader.warn(&source.at, text);
        }
    }
}

pub(super) fn is_pinned(task: &TaskSpec) -> bool {
    task.placement
        .constraints
        .iter()
        .any(|constraint| names_node(constraint))
}

pub(super) fn names_node(constraint: &str) -> bool {
    let name = constraint.split_once("==").map(|(name, _)| name.trim());
    matches!(name, Some("node.hostname" | "node.id"))
}

/// Whether a path is of a kind that holds no data of a service.
fn is_of_system(path: &str) -> bool {
    let roots = [
        "/dev",
        "/proc",
        "/sys",
        "/run",
        "/var/run",
        "/tmp",
        "/etc/localtime",
        "/etc/timezone",
    ];
    roots.iter().any(|it| Path::new(path).starts_with(it))
}

fn escaped(mut labels: Labels) -> Labels {
    labels.values_mut().for_each(|it| *it = escape(it));
    labels
}
