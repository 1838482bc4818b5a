//! What a container is made of, besides its command.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::cgroup::{BadCgroup, Cgroup};
use super::host_access::{BadDevice, HostAccess};
use super::log::{BadLog, LogSpec};

/// Settings of a container. A task without them is a process on the host's file system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    /// Name of the image. Managers add the digest, so that all tasks have the same content.
    pub image: String,
    /// Replaces the entrypoint of the image.
    pub entrypoint: Option<Vec<String>>,
    /// Further groups of its user.
    pub groups: Vec<String>,
    /// Volumes and directories of the host.
    pub mounts: Vec<Mount>,
    /// Whether its root file system is read-only.
    pub is_read_only: bool,
    /// Whether process 1 is one that only passes signals on and reaps.
    pub has_init: bool,
    /// Whether it has a terminal.
    pub has_terminal: bool,
    /// Further names for `/etc/hosts`.
    pub hosts: Vec<(String, IpAddr)>,
    /// Search domains for names.
    pub dns_search: Vec<String>,
    /// Options of `/etc/resolv.conf`.
    pub dns_options: Vec<String>,
    /// Kernel parameters of its namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// Resource limits of processes (`getrlimit(2)`), by their names in lower case: `nofile`.
    pub ulimits: BTreeMap<String, Ulimit>,
    /// Name servers for names outside of the cluster; those of the node if there are none.
    #[serde(default)]
    pub dns_servers: Vec<IpAddr>,
    /// Login for the registry of the image. It is only for nodes.
    #[serde(default)]
    pub login: Option<RegistryLogin>,
    /// Where its output goes.
    #[serde(default)]
    pub log: LogSpec,
    /// Exceptions from its isolation.
    #[serde(default)]
    pub host_access: HostAccess,
    /// Whether its standard input stays open.
    #[serde(default)]
    pub has_input: bool,
    /// Whether its processes gain no privileges from programs with a set-user-ID bit or capabilities.
    #[serde(default)]
    pub no_new_privileges: bool,
    /// From -1000 to 1000: which processes are killed first when the host has no memory left.
    #[serde(default)]
    pub oom_score: i32,
    /// Size of `/dev/shm` in bytes; 0 for 64 MiB.
    #[serde(default)]
    pub shm_bytes: u64,
    /// Settings of its cgroup besides the limits of CPU time, memory and processes.
    #[serde(default)]
    pub cgroup: Cgroup,
    /// Its NIS domain name, and the domain of its host name in `/etc/hosts`.
    #[serde(default)]
    pub domain_name: String,
    /// Names in `/etc/hosts` for the node that it runs on: Docker's `host-gateway`.
    #[serde(default)]
    pub gateway_hosts: Vec<String>,
    /// Annotations for the OCI runtime.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
}

/// User name and password for a registry.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryLogin {
    /// The user.
    pub user: String,
    /// The password or token.
    pub password: String,
}

impl fmt::Debug for RegistryLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RegistryLogin({})", self.user)
    }
}

/// A resource limit of processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    /// The limit in force.
    pub soft: u64,
    /// Up to which a process may raise it.
    pub hard: u64,
}

/// A file system in a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Its path in the container.
    pub target: String,
    /// Whether it is read-only.
    pub is_read_only: bool,
    /// Its content.
    pub source: Source,
    /// The file or directory of a volume that is mounted instead of all of it.
    #[serde(default)]
    pub subpath: Option<String>,
    /// Treatment of the mounts below the source of a bind mount. By default they are included, and read-only if this one is.
    #[serde(default)]
    pub recursion: Option<Recursion>,
    /// Options of mount(8) for a tmpfs, besides its size in bytes and its mode: `exec`, `uid=1000`.
    #[serde(default)]
    pub tmpfs_options: Vec<String>,
    /// Whether the missing source of a bind mount is created as a directory at each start.
    #[serde(default)]
    pub creates_source: bool,
}

impl Mount {
    /// The label of a volume whose name netd has chosen.
    pub const ANONYMOUS: &str = "com.docker.volume.anonymous";

    /// A writable volume without a name, as an image declares one.
    #[must_use]
    pub fn unnamed_volume(target: &str) -> Self {
        Self {
            target: target.to_owned(),
            is_read_only: false,
            source: Source::Volume {
                name: None,
                options: BTreeMap::new(),
                is_empty: false,
                labels: BTreeMap::new(),
            },
            subpath: None,
            recursion: None,
            tmpfs_options: Vec::new(),
            creates_source: false,
        }
    }

    /// The name of its volume, which may be a template.
    #[must_use]
    pub fn volume_name(&self) -> Option<&str> {
        match &self.source {
            Source::Volume { name, .. } => name.as_deref(),
            Source::Bind { .. } | Source::Memory { .. } => None,
        }
    }
}

/// Docker's `bind-recursive`, other than its default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recursion {
    /// Submounts are left out.
    Disabled,
    /// Submounts of a read-only mount stay writable.
    Writable,
    /// Submounts are read-only, or the container does not start.
    ReadOnly,
}

/// Content of a mount. Sources are templates: `/data/{{.Task.Slot}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// A file or directory of the host.
    Bind {
        /// Its path.
        path: String,
        /// Mount propagation (`mount_namespaces(7)`): `rprivate` unless given.
        propagation: Option<String>,
    },
    /// A volume, which is created where it is missing.
    Volume {
        /// Its name; `None` for one that is removed with the container.
        name: Option<String>,
        /// Options of the local driver: `type`, `device` and `o`.
        options: BTreeMap<String, String>,
        /// Whether a new volume gets no files from the image.
        is_empty: bool,
        /// Labels of a new volume.
        #[serde(default)]
        labels: BTreeMap<String, String>,
    },
    /// Memory.
    Memory {
        /// Maximum size in bytes; 0 for half of the host's memory.
        size: u64,
        /// Permissions of its root directory.
        mode: u32,
    },
}

/// A container that cannot be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadContainer {
    /// There is no image.
    #[error("ContainerSpec: image reference must be provided")]
    NoImage,
    /// A mount has no place.
    #[error("invalid mount target, must be an absolute path in the container: `{0}`")]
    Target(String),
    /// Two mounts have the same place.
    #[error("ContainerSpec: duplicate mount point: {0}")]
    SameTarget(String),
    /// A directory of the host has no absolute path.
    #[error("invalid bind mount source, must be an absolute path: `{0}`")]
    Source(String),
    /// A volume has a name that cannot be one of a directory.
    #[error(
        "`{0}` includes invalid characters for a local volume name, only \"[a-zA-Z0-9][a-zA-Z0-9_.-]\" are allowed. \
         If you intended to pass a host directory, use absolute path"
    )]
    Volume(String),
    /// A volume with options has no name.
    #[error("a volume with volume-opt needs a name: add source=NAME")]
    NoName,
    /// Not a kind of mount propagation.
    #[error(
        "invalid propagation `{0}`: expected private, rprivate, shared, rshared, slave or rslave"
    )]
    Propagation(String),
    /// A subpath is absolute or has `..`.
    #[error("invalid volume-subpath `{0}`: subpath must be a relative path within the volume")]
    Subpath(String),
    /// An option does not apply to this mount.
    #[error("invalid mount at {target}: {option} needs {needed}")]
    MountOption {
        /// The path in the container.
        target: String,
        /// The option, as in `--mount`.
        option: &'static str,
        /// The kind of mount that it applies to.
        needed: &'static str,
    },
    /// There is no such resource limit.
    #[error("invalid ulimit type: {0}")]
    Ulimit(String),
    /// The limit in force is above the other one.
    #[error("ulimit {0}: the soft limit must not be greater than the hard limit")]
    UlimitOrder(String),
    /// There is no such log driver or option.
    #[error(transparent)]
    Log(#[from] BadLog),
    /// A device has no path.
    #[error(transparent)]
    Device(#[from] BadDevice),
    /// A setting of the cgroup is out of range.
    #[error(transparent)]
    Cgroup(#[from] BadCgroup),
    /// The score is outside of the kernel's range.
    #[error("Invalid value {0}, range for oom score adj is [-1000, 1000]")]
    OomScore(i32),
}

/// Resource limits as Docker names them.
const ULIMITS: [&str; 15] = [
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];
const PROPAGATIONS: [&str; 6] = [
    "private", "rprivate", "shared", "rshared", "slave", "rslave",
];

impl Container {
    /// Removes the labels of its volumes.
    pub fn clear_volume_labels(&mut self) {
        for mount in &mut self.mounts {
            if let Source::Volume { labels, .. } = &mut mount.source {
                labels.clear();
            }
        }
    }

    /// Whether there can be such a container, as far as that can be said without its image and node.
    ///
    /// # Errors
    /// When Swarm refuses it.
    pub fn check(&self) -> Result<(), BadContainer> {
        if self.image.is_empty() {
            return Err(BadContainer::NoImage);
        }
        let mut targets = BTreeSet::new();
        for mount in &self.mounts {
            let target = mount.target.trim_end_matches('/');
            if !target.starts_with('/') {
                return Err(BadContainer::Target(mount.target.clone()));
            }
            if !targets.insert(target) {
                return Err(BadContainer::SameTarget(mount.target.clone()));
            }
            mount.check()?;
        }
        for (name, limit) in &self.ulimits {
            if !ULIMITS.contains(&name.as_str()) {
                return Err(BadContainer::Ulimit(name.clone()));
            }
            if limit.soft > limit.hard {
                return Err(BadContainer::UlimitOrder(name.clone()));
            }
        }
        if !(-1000..=1000).contains(&self.oom_score) {
            return Err(BadContainer::OomScore(self.oom_score));
        }
        self.log.check()?;
        self.cgroup.check()?;
        Ok(self.host_access.check()?)
    }
}

impl Mount {
    fn check(&self) -> Result<(), BadContainer> {
        let refuse = |option, needed| {
            Err(BadContainer::MountOption {
                target: self.target.clone(),
                option,
                needed,
            })
        };
        if let Some(subpath) = &self.subpath {
            if !matches!(self.source, Source::Volume { name: Some(_), .. }) {
                return refuse("volume-subpath", "a volume with a name");
            }
            if subpath.starts_with('/') || subpath.split('/').any(|it| it == "..") {
                return Err(BadContainer::Subpath(subpath.clone()));
            }
        }
        if !self.tmpfs_options.is_empty() && !matches!(self.source, Source::Memory { .. }) {
            return refuse("an option of tmpfs", "type=tmpfs");
        }
        let Some(recursion) = self.recursion else {
            return self.source.check();
        };
        let Source::Bind { propagation, .. } = &self.source else {
            return refuse("bind-recursive", "type=bind");
        };
        // Mounts that propagate from the host later would be writable.
        let is_private = propagation.as_ref().is_none_or(|it| it == "rprivate");
        match recursion {
            Recursion::Writable | Recursion::ReadOnly if !self.is_read_only => {
                refuse("this bind-recursive", "readonly")
            }
            Recursion::ReadOnly if !is_private => {
                refuse("bind-recursive=readonly", "bind-propagation=rprivate")
            }
            Recursion::Disabled | Recursion::Writable | Recursion::ReadOnly => self.source.check(),
        }
    }
}

impl Source {
    fn check(&self) -> Result<(), BadContainer> {
        match self {
            Self::Bind { path, propagation } => {
                let is_known = |it: &String| PROPAGATIONS.contains(&it.as_str());
                match propagation {
                    Some(it) if !is_known(it) => Err(BadContainer::Propagation(it.clone())),
                    _ if path.starts_with('/') => Ok(()),
                    _ => Err(BadContainer::Source(path.clone())),
                }
            }
            Self::Volume {
                name: None,
                options,
                ..
            } if !options.is_empty() => Err(BadContainer::NoName),
            // The name of one with a template is checked on its node.
            Self::Volume { name: Some(it), .. } if !it.contains("{{") && !is_volume_name(it) => {
                Err(BadContainer::Volume(it.clone()))
            }
            Self::Volume { .. } | Self::Memory { .. } => Ok(()),
        }
    }
}

/// Whether a volume can have this name.
#[must_use]
pub fn is_volume_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    name.len() <= 255
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(mounts: &[(&str, Source)]) -> Container {
        let mounts = mounts.iter().map(|(target, source)| Mount {
            target: (*target).to_owned(),
            is_read_only: false,
            source: source.clone(),
            subpath: None,
            recursion: None,
            tmpfs_options: Vec::new(),
            creates_source: false,
        });
        Container {
            image: "nginx".to_owned(),
            mounts: mounts.collect(),
            ..Container::default()
        }
    }

    fn volume(name: &str) -> Source {
        Source::Volume {
            name: Some(name.to_owned()),
            options: BTreeMap::new(),
            is_empty: false,
            labels: BTreeMap::new(),
        }
    }

    fn bind(path: &str, propagation: Option<&str>) -> Source {
        Source::Bind {
            path: path.to_owned(),
            propagation: propagation.map(str::to_owned),
        }
    }

    #[test]
    fn mounts_that_cannot_be_are_refused() {
        let refused = |mounts: &[(&str, Source)]| with(mounts).check().unwrap_err().to_string();
        assert_eq!(
            with(&[("/a", volume("data")), ("/b", bind("/", None))]).check(),
            Ok(())
        );
        assert_eq!(
            with(&[("/a", volume("data-{{.Task.Slot}}"))]).check(),
            Ok(())
        );
        let twice = refused(&[("/a", volume("data")), ("/a/", bind("/x", None))]);
        assert_eq!(twice, "ContainerSpec: duplicate mount point: /a/");
        assert!(refused(&[("a", volume("data"))]).starts_with("invalid mount target"));
        assert!(refused(&[("/a", volume("../data"))]).starts_with("`../data` includes invalid"));
        let unnamed = Source::Volume {
            name: None,
            options: BTreeMap::from([("type".to_owned(), "nfs".to_owned())]),
            is_empty: false,
            labels: BTreeMap::new(),
        };
        assert!(refused(&[("/a", unnamed)]).ends_with("add source=NAME"));
        assert!(refused(&[("/a", bind("data", None))]).starts_with("invalid bind mount source"));
        assert!(refused(&[("/a", bind("/x", Some("up")))]).starts_with("invalid propagation `up`"));
    }

    #[test]
    fn subpath_and_recursion_are_refused_where_they_cannot_apply() {
        let is_valid = |source, subpath: Option<&str>, recursion, is_read_only| {
            let mut container = with(&[("/a", source)]);
            let mount = &mut container.mounts[0];
            mount.subpath = subpath.map(str::to_owned);
            (mount.recursion, mount.is_read_only) = (recursion, is_read_only);
            container.check().is_ok()
        };
        assert!(is_valid(volume("data"), Some("a/b..c"), None, false));
        for subpath in ["/a", "..", "a/../../b"] {
            assert!(!is_valid(volume("data"), Some(subpath), None, false));
        }
        assert!(!is_valid(bind("/", None), Some("a"), None, false));
        let (disabled, forced) = (Some(Recursion::Disabled), Some(Recursion::ReadOnly));
        assert!(is_valid(bind("/", None), None, disabled, false));
        assert!(is_valid(bind("/", None), None, forced, true));
        assert!(!is_valid(bind("/", None), None, forced, false));
        assert!(!is_valid(bind("/", Some("rslave")), None, forced, true));
        assert!(!is_valid(volume("data"), None, disabled, false));
    }

    #[test]
    fn limits_have_names_and_an_order() {
        let with = |name: &str, soft| Container {
            ulimits: BTreeMap::from([(name.to_owned(), Ulimit { soft, hard: 5 })]),
            ..with(&[])
        };
        assert_eq!(with("nofile", 5).check(), Ok(()));
        assert_eq!(
            with("nofile", 6).check(),
            Err(BadContainer::UlimitOrder("nofile".into()))
        );
        assert_eq!(
            with("files", 5).check(),
            Err(BadContainer::Ulimit("files".into()))
        );
        assert_eq!(Container::default().check(), Err(BadContainer::NoImage));
    }
}
