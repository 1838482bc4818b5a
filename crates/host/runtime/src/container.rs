//! Containers: the directory that an OCI runtime starts one from, by the OCI runtime specification 1.0.
//!
//! | in the task's directory | content |
//! |---|---|
//! | `config.json` | the specification of the container |
//! | `root/` | its root file system: overlayfs of the image's layers and `upper/` |
//! | `marks/` | the lowest layer, with `/.dockerenv` and `/etc/mtab` |
//! | `shm/` | `/dev/shm` of the container whose IPC namespace it joins |
//! | `subpath-N` | the part of a volume that mount N shows |
//! | `image.json` | what the image says about its containers |

mod apparmor;
mod cdi;
mod devices;
mod exec;
mod identity;
mod namespaces;
mod rootfs;
mod runtimes;
mod seccomp;
mod spec;
mod subpath;
mod tmpfs;
mod volume_device;
mod volumes;

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use images::{Digest, ProcessDefaults, Tree};
use model::spec::{BadLog, Container, Process, Recursion, Source};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use cdi::CDI_DIRECTORIES;
pub use runtimes::{NoRuntime, OciRuntime, RuntimeVersion};

use crate::executor::TaskFiles;
pub(crate) use exec::exec;
pub(crate) use rootfs::{ROOT, changed, mount};

/// What the image says, as a file in the task's directory.
pub(crate) const IMAGE: &str = "image.json";

/// The image of a container, extracted.
#[derive(Clone, Debug)]
pub struct Root {
    /// The directory of layers.
    pub layers: PathBuf,
    /// The names of the image's layers there, the uppermost first.
    pub names: Vec<String>,
    /// The image's digest.
    pub image: Digest,
    /// How the container runs unless its task says something else.
    pub defaults: ProcessDefaults,
}

impl Root {
    /// Whether a layer has anything but an empty directory at an absolute path. A link counts as a file, also above it.
    #[must_use]
    pub fn has_files(&self, path: &str) -> bool {
        self.names.iter().any(|layer| {
            let mut place = self.layers.join(layer);
            for part in path.split('/').filter(|it| !it.is_empty()) {
                place.push(part);
                match place.symlink_metadata() {
                    Ok(it) if it.is_dir() => {}
                    found => return found.is_ok(),
                }
            }
            place.read_dir().is_ok_and(|mut it| it.next().is_some())
        })
    }
}

/// The content of [`IMAGE`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ImageFile {
    pub(crate) image: Digest,
    pub(crate) defaults: ProcessDefaults,
}

/// Why a container cannot be started. The texts are Docker's where it has some.
#[derive(Debug, thiserror::Error)]
pub enum BadContainer {
    /// Neither the task nor the image has a command.
    #[error("no command specified")]
    NoCommand,
    /// The image has a symbolic link or a file in the place of a directory that the kernel's files are mounted on. Runtimes
    /// follow it out of the container.
    #[error("the image has no directory at {0}: such an image could write to the host")]
    Disguised(&'static str),
    /// A volume or a symbolic link of the image would put a mount on the runtime's own files.
    #[error("the image redirects the mount {0} to {path}: such an image could write to the host", path = .1.display())]
    Covered(String, PathBuf),
    /// The user or group is not in the image.
    #[error("unable to find {noun} {name}: no matching entries in {file}")]
    Unknown {
        /// `user` or `group`.
        noun: &'static str,
        /// Its name.
        name: String,
        /// The file of the image.
        file: &'static str,
    },
    /// A file with users or groups is a device, a pipe or a directory. The runtime would open it, too.
    #[error("{0} of the container is not a regular file")]
    Irregular(&'static str),
    /// A variable has no name, or a null byte.
    #[error("invalid environment variable: {0:?}")]
    Variable(String),
    /// The working directory of a further process is relative.
    #[error("the working directory {} is not an absolute path", .0.display())]
    Relative(PathBuf),
    /// A tmpfs has no such option.
    #[error("invalid tmpfs option {0:?}")]
    TmpfsOption(String),
    /// The seccomp profile is not in Docker's format.
    #[error("invalid seccomp profile: {0}")]
    Seccomp(serde_json::Error),
    /// No specification of the node describes a device.
    #[error("unresolvable CDI device {name}: {reason}")]
    Cdi {
        /// The device.
        name: String,
        /// Why.
        reason: String,
    },
    /// A limit would not hold on this host.
    #[error(transparent)]
    Cgroup(io::Error),
    /// The log driver has no such options.
    #[error(transparent)]
    Log(#[from] BadLog),
    /// A directory of the host to mount is missing.
    #[error("invalid mount config for type \"bind\": bind source path does not exist: {0}")]
    NoSource(String),
    /// A mount's place in the image leads nowhere.
    #[error("mount at {target}")]
    Target {
        /// The path in the container.
        target: String,
        /// Why.
        source: io::Error,
    },
    /// A volume cannot be used.
    #[error("volume {name}")]
    Volume {
        /// Its name.
        name: String,
        /// Why.
        source: io::Error,
    },
    /// The part of a volume to mount is missing, or outside of it.
    #[error("cannot access volume-subpath {path}")]
    Subpath {
        /// The path in the volume.
        path: String,
        /// Why.
        source: io::Error,
    },
    /// The runtime cannot make submounts read-only.
    #[error("bind-recursive=readonly needs crun or runc on the node")]
    NoRecursiveReadOnly,
    /// The container names a profile that cannot be applied.
    #[error("AppArmor profile {0} cannot be applied: AppArmor is off on this node")]
    NoAppArmor(String),
    /// No program for process 1.
    #[error("--init needs the program catatonit or tini on the node: apt install catatonit")]
    NoInit,
    /// There is no program that starts containers.
    #[error(transparent)]
    NoRuntime(#[from] NoRuntime),
    /// The host has refused something.
    #[error("{action}")]
    Host {
        /// What was to be done.
        action: &'static str,
        /// Why it was not.
        source: io::Error,
    },
}

pub(crate) fn to(action: &'static str) -> impl Fn(io::Error) -> BadContainer {
    move |source| BadContainer::Host { action, source }
}

/// Runs a program; its error is what it has written.
fn run(command: &mut Command) -> io::Result<()> {
    let output = command.output()?;
    if output.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(text.trim().to_owned()))
}

/// Checks the settings that need no image, and creates the sources of `-v` mounts.
pub(crate) fn check(process: &Process, settings: &Container) -> Result<(), BadContainer> {
    exec::set_all(&mut Vec::new(), &process.environment)?;
    seccomp::of(&settings.host_access, 0)?;
    for mount in &settings.mounts {
        tmpfs::check(&mount.tmpfs_options)?;
    }
    for mount in &settings.mounts {
        if let Source::Bind { path, .. } = &mount.source {
            volumes::require(Path::new(path), mount)?;
        }
    }
    Ok(())
}

/// Checks that the runtime can start a further process in the container of a directory: it reads the users, and waits for ever
/// at a pipe.
pub(crate) fn check_users(directory: &Path) -> Result<(), BadContainer> {
    let tree = Tree::open(&directory.join(ROOT));
    identity::files(&tree.map_err(to("open the root file system"))?).map(drop)
}

/// The numbers of a user and its group, by the files below `root`.
pub(crate) fn owner(root: &Path, user: &str) -> Result<(u32, u32), BadContainer> {
    let tree = Tree::open(root).map_err(to("open the root file system"))?;
    let identity = identity::Identity::find(&tree, user, &[])?;
    Ok((identity.user, identity.group))
}

/// Mounts the root file system of a container that does not run. Returns its volumes, which are not mounted: three words each, as
/// the shim takes them.
pub(crate) fn view(
    directory: &Path,
    volumes: &Path,
    task: &TaskFiles,
) -> Result<Vec<String>, BadContainer> {
    let (Some(settings), Some(image)) = (&task.process.container, &task.root) else {
        return Err(BadContainer::NoCommand);
    };
    let changes = task.keeping.changes.as_deref();
    let is_new = changes.is_none_or(|it| !it.exists());
    let root = mount(directory, image, changes);
    let root = root.map_err(to("mount the root file system"))?;
    let tree = Tree::open(&root).map_err(to("open the root file system"))?;
    let mut mounts = volumes::mounts(directory, volumes, (&root, &tree), (task, is_new), settings)?;
    if let Ok(etc) = tree.resolve(Path::new("/etc")) {
        let etc = root.join(etc.strip_prefix("/").unwrap_or(&etc));
        for name in ["hostname", "hosts", "resolv.conf"] {
            // As in Docker, they exist before the first start. The image may have them already.
            let _ = std::fs::File::create_new(etc.join(name));
        }
    }
    mounts.retain(|it| it["type"] == "bind");
    sort(&mut mounts);
    let words = mounts.iter().flat_map(|it| {
        let options = it["options"].as_array().into_iter().flatten();
        let is_read_only = options.into_iter().any(|it| it == "ro");
        let text = |key: &str| it[key].as_str().unwrap_or_default().to_owned();
        let access = if is_read_only { "ro" } else { "rw" };
        [text("source"), text("destination"), access.to_owned()]
    });
    Ok(words.collect())
}

/// As in Docker, only the top mount is read-only under a runtime that can do no more, unless the user insists.
fn drop_recursive_read_only(
    mounts: &mut [Value],
    settings: &Container,
) -> Result<(), BadContainer> {
    if settings
        .mounts
        .iter()
        .any(|it| it.recursion == Some(Recursion::ReadOnly))
    {
        return Err(BadContainer::NoRecursiveReadOnly);
    }
    for options in mounts
        .iter_mut()
        .filter_map(|it| it["options"].as_array_mut())
    {
        options.retain(|it| it != volumes::RECURSIVE_READ_ONLY);
    }
    Ok(())
}

/// A mount hides what is mounted below it before.
fn sort(mounts: &mut [Value]) {
    mounts.sort_by_key(|it| {
        let target = it["destination"].as_str().unwrap_or_default();
        Path::new(target).components().count()
    });
}

/// Prepares the directory of a container: mounts its root file system, and writes its specification. `files` are the files of
/// the task with their sources.
pub(crate) fn prepare(
    directory: &Path,
    volumes: &Path,
    task: &TaskFiles,
    files: &[shim::Mount],
    runtime: OciRuntime,
) -> Result<shim::Container, BadContainer> {
    let (Some(settings), Some(image)) = (&task.process.container, &task.root) else {
        return Err(BadContainer::NoCommand);
    };
    let file = ImageFile {
        image: image.image.clone(),
        defaults: image.defaults.clone(),
    };
    let written = shim::write(&directory.join(IMAGE), &file);
    written.map_err(to("write the image's settings"))?;
    let changes = task.keeping.changes.as_deref();
    let is_new = changes.is_none_or(|it| !it.exists());
    let root = mount(directory, image, changes);
    let root = root.map_err(to("mount the root file system"))?;
    let tree = Tree::open(&root).map_err(to("open the root file system"))?;
    for place in ["/dev", "/proc", "/sys"] {
        let is_real = tree.is_directory_or_missing(Path::new(place));
        if !is_real.map_err(to("look at the root file system"))? {
            return Err(BadContainer::Disguised(place));
        }
    }
    let mut mounts = volumes::mounts(directory, volumes, (&root, &tree), (task, is_new), settings)?;
    if runtime.is_gvisor() {
        drop_recursive_read_only(&mut mounts, settings)?;
    }
    for file in files {
        let mount = spec::file(&tree, file, settings)?;
        // The service may mount something else there.
        if !mounts
            .iter()
            .any(|it| it["destination"] == mount["destination"])
        {
            mounts.push(mount);
        }
    }
    sort(&mut mounts);
    let spec = spec::spec(&spec::Parts {
        task,
        settings,
        tree: &tree,
        directory,
        runtime: &runtime,
        mounts,
    })?;
    let written = shim::write(&directory.join(shim::SPEC), &spec);
    written.map_err(to("write the container's specification"))?;
    let (copies, link) = (
        volumes.with_file_name("runtimes"),
        directory.join(shim::RUNTIME_COPY),
    );
    runtime
        .keep_copy(&copies, &link)
        .map_err(to("copy the OCI runtime"))?;
    Ok(shim::Container {
        options: runtime.options(),
        runtime: runtime.program,
        has_terminal: settings.has_terminal,
        has_input: task.keeping.has_input,
        awaits_client: task.keeping.awaits_client,
    })
}
