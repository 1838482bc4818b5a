//! Starting tasks, and finding those that another netd has started.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use images::Digest;
use model::Id;
use model::route::{HTTP_PORT, HTTPS_PORT, PROXY_COMMAND};
use model::spec::{Process, Resources, Source, is_volume_name};
use nix::mount::{MsFlags, mount};
use serde::de::DeserializeOwned;
use shim::{Limits, Mount, Task};
use tokio::io::AsyncReadExt;
use tokio::process::Command;
use tokio::task::spawn_blocking;

use crate::container::{self, BadContainer, NoRuntime, OciRuntime, Root};
use crate::files::{self, Files};
use crate::log_reader::LogReader;
use crate::running::{FILES, Running, SUMMARY};
use crate::settings::{LOGS, NodeSettings};
use crate::volumes::{self, Use, VOLUMES};
use crate::{Error, logging, to, tuning, with_image};

/// Directory with the logs and summaries of ended tasks, in the directory of tasks. Task IDs contain no hyphen.
const ENDED: &str = "ended-tasks";

/// Runs tasks, in containers or as processes on the host's file system.
#[derive(Clone, Debug)]
pub struct Executor {
    shim: PathBuf,
    tasks: PathBuf,
    volumes: PathBuf,
    hidden: Vec<PathBuf>,
    settings: NodeSettings,
}

/// The name of `/etc/resolv.conf` among the files of a task.
const RESOLVER: &str = "resolv.conf";

/// What a task is started with. Templates in its spec have been filled in.
#[derive(Clone, Debug)]
pub struct TaskFiles {
    /// The task.
    pub id: Id,
    /// What people call it.
    pub name: String,
    /// What runs. Its secrets and configs are not looked at: they are in `files`.
    pub process: Process,
    /// What it may use.
    pub resources: Resources,
    /// Its network namespace as a file; the host's unless given.
    pub network: Option<PathBuf>,
    /// What only it sees: secrets, configs, `/etc/resolv.conf`, `/etc/hosts`.
    pub files: Vec<File>,
    /// The image of its container.
    pub root: Option<Root>,
    /// What a container has besides that of a task.
    pub keeping: Keeping,
}

/// Settings of containers that can be started again, and that clients are attached to.
#[derive(Clone, Debug, Default)]
pub struct Keeping {
    /// Where changes of its files are kept after its end. Its log is, too, then.
    pub changes: Option<PathBuf>,
    /// Whether clients can write to its standard input.
    pub has_input: bool,
    /// Whether it starts only when a client is attached.
    pub awaits_client: bool,
    /// The first process, as the host numbers it, of the container whose PID namespace it joins.
    pub pid_namespace_of: Option<i32>,
    /// The first process of the container whose IPC namespace and `/dev/shm` it joins.
    pub ipc_namespace_of: Option<i32>,
    /// The running task whose `/etc/resolv.conf` it shares. A VPN rewrites that file for all programs in its network namespace.
    pub resolver_of: Option<Id>,
    /// Whether the task is the cluster's proxy.
    pub is_proxy: bool,
}

impl TaskFiles {
    /// The name of its control groups. Tools find a container by Docker's ID there.
    pub(crate) fn group(&self) -> String {
        match self.process.container {
            Some(_) => format!("netd-{}", self.id.container_id()),
            None => format!("netd-{}", self.id),
        }
    }
}

/// A file as a task sees it.
#[derive(Clone)]
pub struct File {
    /// Where it is, from the root.
    pub path: PathBuf,
    /// What it says.
    pub data: Vec<u8>,
    /// Its owner and group.
    pub owner: (u32, u32),
    /// Its permissions.
    pub mode: u32,
}

impl std::fmt::Debug for File {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("File")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl Executor {
    /// Tasks are started by the program `shim`, and have a directory each in `tasks`. Volumes are beside it.
    #[must_use]
    pub fn new(shim: PathBuf, tasks: PathBuf) -> Self {
        Self {
            shim,
            volumes: tasks.with_file_name(VOLUMES),
            tasks,
            hidden: Vec::new(),
            settings: NodeSettings::default(),
        }
    }

    /// Hides these directories from tasks.
    #[must_use]
    pub fn hiding(self, hidden: Vec<PathBuf>) -> Self {
        Self { hidden, ..self }
    }

    /// Starts containers with the runtime of this name or path, if there is one.
    #[must_use]
    pub fn with_runtime(mut self, runtime: Option<String>) -> Self {
        self.settings.runtime = runtime;
        self
    }

    /// Starts containers with these settings.
    #[must_use]
    pub fn with_settings(self, settings: NodeSettings) -> Self {
        Self { settings, ..self }
    }

    /// The settings of containers.
    #[must_use]
    pub const fn settings(&self) -> &NodeSettings {
        &self.settings
    }

    /// The path that the source of a bind mount stands for: Docker's socket and data directory are netd's.
    #[must_use]
    pub fn host_path(&self, source: &Path) -> PathBuf {
        self.settings.host_path(self.state(), source)
    }

    fn state(&self) -> &Path {
        self.tasks.parent().unwrap_or(&self.tasks)
    }

    /// Docker's `LogPath`, once a container with the driver `json-file` has been started.
    #[must_use]
    pub fn log_path(&self, id: Id) -> Option<PathBuf> {
        Some(self.log_link(id)).filter(|it| it.exists())
    }

    fn log_link(&self, id: Id) -> PathBuf {
        let name = format!("{}-json.log", id.container_id());
        self.links(id).join(name)
    }

    fn links(&self, id: Id) -> PathBuf {
        let all = self.tasks.with_file_name(LOGS);
        all.join(id.container_id())
    }

    /// Checks that a container can run on this node, as each start does, and creates the missing sources of its `-v` mounts.
    /// Returns a warning for each setting that has no effect here. Blocks.
    ///
    /// # Errors
    /// When it cannot run, or one of its limits would not hold.
    pub fn check(
        &self,
        process: &Process,
        resources: &Resources,
    ) -> Result<Vec<String>, BadContainer> {
        let Some(settings) = &process.container else {
            return Ok(Vec::new());
        };
        logging::complete(&settings.log, &self.settings.log)?;
        let mut translated = settings.clone();
        self.settings.translate(self.state(), &mut translated);
        container::check(process, &translated)?;
        let probe = || match &*tuning::settings(&settings.cgroup, resources.limit_memory_bytes)? {
            [] => Ok(Vec::new()),
            all => shim::cgroup::probe(&limits(resources), all),
        };
        Ok([
            probe().map_err(BadContainer::Cgroup)?,
            settings.log.warnings(),
        ]
        .concat())
    }

    /// A task with the paths of this node as the sources of its bind mounts.
    fn with_host_paths(&self, task: &TaskFiles) -> TaskFiles {
        let mut task = task.clone();
        if let Some(container) = &mut task.process.container {
            self.settings.translate(self.state(), container);
        }
        task
    }

    /// The program that starts containers.
    ///
    /// # Errors
    /// When it is not installed.
    pub fn runtime(&self) -> Result<OciRuntime, NoRuntime> {
        OciRuntime::find(self.settings.runtime.as_deref())
    }

    /// Starts a task. One whose command cannot be run has been started too, and has ended as [`crate::Exit::Failed`].
    ///
    /// # Errors
    /// When it has been started before, or the host refuses what is needed; then nothing is left of the attempt.
    pub async fn start(&self, mut files: TaskFiles) -> Result<Running, Error> {
        if let Some(root) = &files.root {
            files.process = with_image(files.process, &root.defaults);
        }
        let running = self.running(files.id);
        let directory = running.directory().to_owned();
        private(&directory).map_err(to("make the task's directory"))?;
        if files.keeping.changes.is_some() {
            let restored = running.restore_log();
            restored.map_err(to("continue the task's log"))?;
        }
        let executor = self.clone();
        let written = spawn_blocking(move || write(&executor, &directory, &files)).await;
        let written =
            written.map_err(|error| to("write the task's files")(io::Error::other(error)));
        let started = match written.and_then(|written| written) {
            Ok(()) => self.start_shim(running.directory()).await,
            Err(error) => Err(error),
        };
        if let Err(error) = started {
            // The first error says more than one about its remains.
            let _ = running.remove().await;
            return Err(error);
        }
        Ok(running)
    }

    /// Finds the tasks that have a directory, whoever has started them. Some may have ended.
    ///
    /// # Errors
    /// When the directory of tasks cannot be read.
    pub fn adopt(&self) -> Result<Vec<(Id, Running)>, Error> {
        let entries = match fs::read_dir(&self.tasks) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(to("list tasks"))?,
        };
        let mut found = Vec::new();
        for entry in entries {
            let name = entry.map_err(to("list tasks"))?.file_name();
            if let Some(id) = name.to_str().and_then(|name| name.parse().ok()) {
                found.push((id, self.running(id)));
            }
        }
        found.sort_by_key(|(id, _)| *id);
        Ok(found)
    }

    /// Finds a task that has been started, or is about to be.
    #[must_use]
    pub fn find(&self, id: Id) -> Option<Running> {
        let running = self.running(id);
        running.directory().exists().then_some(running)
    }

    /// The files of a container that does not run: those of its image with its changes, and its volumes. `place` is a directory for
    /// the mount. The container must not be started meanwhile.
    ///
    /// # Errors
    /// When they cannot be mounted.
    pub fn stopped_files(&self, place: &Path, task: &TaskFiles) -> Result<Files, Error> {
        // netd may have been killed while they were mounted.
        files::remove(place).map_err(to("unmount the container's files"))?;
        private(place).map_err(to("make a directory for the container's files"))?;
        let uses = self.uses(task);
        let volumes = container::view(place, &self.volumes, &self.with_host_paths(task));
        if volumes.is_err() {
            // The error says more than one about its remains.
            let _ = files::remove(place);
        }
        Ok(Files::mounted(
            self.shim.clone(),
            place.to_owned(),
            volumes?,
            uses,
        ))
    }

    /// The files that a container with this directory for changes has changed.
    #[must_use]
    pub fn changed_files(&self, changes: &Path) -> Files {
        self.files_at(container::changed(changes))
    }

    /// The files in a root directory.
    #[must_use]
    pub fn files_at(&self, root: PathBuf) -> Files {
        Files::at(self.shim.clone(), root)
    }

    /// Unmounts what [`Self::stopped_files`] has mounted for a netd that was killed.
    ///
    /// # Errors
    /// When that fails.
    pub fn remove_stopped_files(place: &Path) -> Result<(), Error> {
        files::remove(place).map_err(to("unmount the container's files"))
    }

    /// The summaries of removed tasks ([`Running::set_summary`]), without those that cannot be read.
    #[must_use]
    pub fn summaries<T: DeserializeOwned>(
        &self,
        is_wanted: impl Fn(Id) -> bool,
    ) -> BTreeMap<Id, T> {
        let entries = fs::read_dir(self.tasks.join(ENDED)).into_iter().flatten();
        let read = |entry: fs::DirEntry| {
            let id = entry.file_name().to_str()?.parse().ok();
            let id = id.filter(|id| is_wanted(*id))?;
            Some((id, shim::read(&entry.path().join(SUMMARY)).ok()?))
        };
        entries.flatten().filter_map(read).collect()
    }

    /// Removes log and summary of an ended task.
    ///
    /// # Errors
    /// When it cannot be removed.
    pub fn remove_ended_log(&self, id: Id) -> Result<(), Error> {
        let ended = self.tasks.join(ENDED);
        let removed = self.running(id).remove_ended();
        removed.map_err(to("remove the log of a task"))?;
        // Fails unless it is empty.
        let _ = fs::remove_dir(&ended);
        Ok(())
    }

    /// The images of all tasks that have a directory.
    ///
    /// # Errors
    /// When the directory of tasks cannot be read.
    pub fn used_images(&self) -> Result<BTreeSet<Digest>, Error> {
        let tasks = self.adopt()?.into_iter();
        let images = tasks.filter_map(|(_, running)| running.image());
        Ok(images.map(|image| image.image).collect())
    }

    /// The tasks that have a directory and a volume with a name, by that name.
    ///
    /// # Errors
    /// When the directory of tasks cannot be read.
    pub fn volume_users(&self) -> Result<BTreeMap<String, Vec<Id>>, Error> {
        let mut users = BTreeMap::<_, Vec<_>>::new();
        for (id, running) in self.adopt()? {
            for name in volumes::of_container(running.directory(), &self.volumes) {
                users.entry(name).or_default().push(id);
            }
        }
        Ok(users)
    }

    /// Opens a task's log at its last `tail` entries, or at the oldest one.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn read_log(&self, task: Id, tail: Option<u64>) -> Result<LogReader, Error> {
        let name = task.to_string();
        let directories = [self.tasks.join(&name), self.tasks.join(ENDED).join(&name)];
        LogReader::open(directories, tail).map_err(to("read the task's log"))
    }

    /// Removes logs and summaries of all ended tasks but these.
    ///
    /// # Errors
    /// When a log cannot be removed.
    pub fn remove_ended_logs(&self, kept: &BTreeSet<Id>) -> Result<(), Error> {
        let ended = self.tasks.join(ENDED);
        let entries = match fs::read_dir(&ended) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(to("list ended tasks"))?,
        };
        for entry in entries {
            let name = entry.map_err(to("list ended tasks"))?.file_name();
            let id = name.to_str().and_then(|name| name.parse::<Id>().ok());
            let removed = match id {
                Some(id) if kept.contains(&id) => continue,
                Some(id) => self.running(id).remove_ended(),
                None => mounts::remove_tree(&ended.join(name)),
            };
            removed.map_err(to("remove the log of a task"))?;
        }
        // Fails unless it is empty.
        let _ = fs::remove_dir(&ended);
        Ok(())
    }

    /// The handle of a task, whether or not it has been started.
    #[must_use]
    pub fn running(&self, id: Id) -> Running {
        let name = id.to_string();
        let ended = self.tasks.join(ENDED).join(&name);
        Running::new(
            self.shim.clone(),
            self.tasks.join(name),
            ended,
            self.links(id),
        )
    }

    /// Keeps the devices of a task's named volumes mounted, once they are.
    fn uses(&self, task: &TaskFiles) -> Vec<Use> {
        let mounts = task.process.container.iter().flat_map(|it| &it.mounts);
        let names = mounts.filter_map(|mount| match &mount.source {
            Source::Volume { name, .. } => name.as_deref().filter(|it| is_volume_name(it)),
            Source::Bind { .. } | Source::Memory { .. } => None,
        });
        names.map(|name| Use::new(&self.volumes, name)).collect()
    }

    /// Returns when the shim has started the task, which it says by closing stderr.
    async fn start_shim(&self, directory: &Path) -> Result<(), Error> {
        let mut shim = Command::new(&self.shim)
            .arg(directory)
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(to("start the shim"))?;
        let mut reason = String::new();
        if let Some(mut stderr) = shim.stderr.take() {
            let read = stderr.read_to_string(&mut reason).await;
            read.map_err(to("read from the shim"))?;
        }
        if reason.is_empty() {
            return Ok(());
        }
        let reason = reason.trim_end().to_owned();
        Err(Error::Shim { reason })
    }
}

/// Makes a directory for root alone, which must not be there.
fn private(directory: &Path) -> io::Result<()> {
    if let Some(parent) = directory.parent() {
        fs::create_dir_all(parent)?;
    }
    fs::DirBuilder::new().mode(0o700).create(directory)
}

/// Writes all that the shim reads.
fn write(executor: &Executor, directory: &Path, files: &TaskFiles) -> Result<(), Error> {
    let mut mounts = write_files(directory, files).map_err(to("write the task's files"))?;
    if let Some(provider) = files.keeping.resolver_of {
        let source = executor
            .running(provider)
            .directory()
            .join(FILES)
            .join(RESOLVER);
        fs::metadata(&source)
            .map_err(to("share the provider's resolv.conf; restart that service"))?;
        mounts.push(Mount {
            source,
            target: Path::new("/etc").join(RESOLVER),
        });
    }
    let mut task = task(files);
    if let Some(settings) = &files.process.container {
        for warning in executor.check(&files.process, &files.resources)? {
            tracing::warn!(container = files.name, warning, "a setting is not applied");
        }
        let log = settings.log.or(&executor.settings.log);
        task.log = logging::of(&log, files, executor.log_link(files.id));
        let tuning = tuning::settings(&settings.cgroup, task.limits.memory_bytes);
        task.tuning = tuning.map_err(BadContainer::Cgroup)?;
        // Until the specification names the volumes.
        let _uses = executor.uses(files);
        let runtime = executor.runtime().map_err(BadContainer::from)?;
        task.container = Some(container::prepare(
            directory,
            &executor.volumes,
            &executor.with_host_paths(files),
            &mounts,
            runtime,
        )?);
    } else {
        task.files = mounts;
        // A task with all capabilities could unmount the cover.
        if task.capabilities.is_some() {
            task.hidden.clone_from(&executor.hidden);
        }
        if files.keeping.is_proxy {
            make_proxy(&mut task, executor.shim.with_file_name(PROXY_COMMAND));
        }
    }
    let written = shim::write(&directory.join(shim::TASK), &task);
    written.map_err(to("write the task's settings"))
}

/// Lets a task run the proxy. Its user may have no access to the directory of the `program`, so the task sees that among its own files.
fn make_proxy(task: &mut Task, program: PathBuf) {
    let target = Path::new(shim::SECRETS).join(PROXY_COMMAND);
    task.command = vec![target.display().to_string()];
    task.files.push(Mount {
        source: program,
        target,
    });
    task.listeners = vec![HTTP_PORT, HTTPS_PORT];
    task.environment.push("LISTEN_FDS=3".to_owned());
}

/// Writes the task's own files to memory: secrets are not for disks.
fn write_files(directory: &Path, files: &TaskFiles) -> io::Result<Vec<Mount>> {
    if files.files.is_empty() {
        return Ok(Vec::new());
    }
    let memory = directory.join(FILES);
    private(&memory)?;
    let bare = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    let (kind, options) = (Some("tmpfs"), Some("mode=700"));
    mount(kind, &memory, kind, bare, options)?;
    let mut mounts = Vec::new();
    for (number, file) in files.files.iter().enumerate() {
        let mut source = memory.join(number.to_string());
        if file.path == Path::new("/etc/hostname") {
            // Programs find the ID of their container by this path in `/proc/self/mountinfo`.
            let place = memory.join("docker/containers");
            let place = place.join(files.id.container_id());
            if !place.exists() {
                private(&place)?;
                source = place.join("hostname");
            }
        }
        if file.path == Path::new("/etc").join(RESOLVER) && !memory.join(RESOLVER).exists() {
            source = memory.join(RESOLVER);
        }
        write_file(&source, file)?;
        let target = file.path.clone();
        mounts.push(Mount { source, target });
    }
    Ok(mounts)
}

fn write_file(path: &Path, file: &File) -> io::Result<()> {
    let mut options = fs::File::options();
    let mut written = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    written.write_all(&file.data)?;
    chown(path, Some(file.owner.0), Some(file.owner.1))?;
    written.set_permissions(fs::Permissions::from_mode(file.mode))
}

pub(crate) fn limits(resources: &Resources) -> Limits {
    Limits {
        memory_bytes: resources.limit_memory_bytes,
        nano_cpus: resources.limit_nano_cpus,
        pids: resources.limit_pids,
    }
}

fn task(files: &TaskFiles) -> Task {
    let TaskFiles {
        process, resources, ..
    } = files;
    Task {
        command: process.command.clone(),
        environment: process.environment.clone(),
        directory: process.directory.as_ref().map(PathBuf::from),
        user: process.user.clone(),
        hostname: process.hostname.clone(),
        network: files.network.clone(),
        group: files.group(),
        limits: limits(resources),
        stop_signal: process.stop_signal.clone(),
        stop_grace: Some(process.stop_grace),
        capabilities: process.capabilities.limit(),
        ..Task::default()
    }
}
