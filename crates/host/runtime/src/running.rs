//! A task that has been started.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use images::ProcessDefaults;
use model::spec::{Cgroup, Resources};
use serde::Serialize;
use serde::de::DeserializeOwned;
use shim::{Exec, Exit, SocketPath, Status, cgroup};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::join;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::container::{self, ImageFile};
use crate::executor::limits;
use crate::files::Files;
use crate::health::HealthLog;
use crate::volumes::Use;
use crate::{Error, Signal, to, tuning};

/// What tests of its health have shown, in its directory.
const HEALTH: &str = "health";
/// The caller's description of the task, for the next netd.
const DESCRIPTION: &str = "description";
/// The caller's summary of the task, which is kept with its log.
pub(crate) const SUMMARY: &str = "summary";
/// Bytes that are kept of what a test writes, as in Docker.
const MAX_OUTPUT: usize = 4096;
/// Time for the last of it.
const REST: Duration = Duration::from_millis(50);
/// Time for the runtime to start a test, as in Docker.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Where files for the task are, in its directory.
pub(crate) const FILES: &str = "files";

/// A task that has been started, and may have ended. Dropping it changes nothing.
#[derive(Clone, Debug)]
pub struct Running {
    shim: PathBuf,
    directory: PathBuf,
    /// Where its log is kept when it has ended.
    ended: PathBuf,
    /// The directory with hard links to its log.
    links: PathBuf,
}

impl Running {
    pub(crate) const fn new(
        shim: PathBuf,
        directory: PathBuf,
        ended: PathBuf,
        links: PathBuf,
    ) -> Self {
        Self {
            shim,
            directory,
            ended,
            links,
        }
    }

    /// Where its log and status are.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// What its shim has written last. Its end is missing also when the shim was killed: [`Self::wait`] knows.
    ///
    /// # Errors
    /// When that cannot be read.
    pub fn status(&self) -> Result<Status, Error> {
        shim::read(&self.directory.join(shim::STATUS)).map_err(to("read the task's status"))
    }

    /// Waits until it has ended, and tells how.
    ///
    /// # Errors
    /// When its status cannot be read.
    pub async fn wait(&self) -> Result<Exit, Error> {
        if let Some(mut shim) = self.connect().await? {
            // The shim says nothing; its end is the end of the connection, in whatever way.
            let _ = shim.read_u8().await;
        }
        let end = self.status()?.end.map(|end| end.exit);
        Ok(end.unwrap_or_else(|| Exit::Failed("its shim was killed".to_owned())))
    }

    /// Sends it a signal, if it has not ended.
    ///
    /// # Errors
    /// When its shim cannot be reached.
    pub async fn signal(&self, signal: Signal) -> Result<(), Error> {
        if let Some(mut shim) = self.connect().await? {
            // It has ended just now if this fails.
            let _ = shim.write_all(&[signal.number()]).await;
        }
        Ok(())
    }

    /// Sends a signal that is to end it, also if it is paused.
    ///
    /// # Errors
    /// As [`Self::signal`].
    pub async fn signal_end(&self, signal: Signal) -> Result<(), Error> {
        // A full disk must not prevent the stop.
        let _ = fs::File::create(self.directory.join(shim::STOPPED));
        self.signal(signal).await?;
        if self.is_frozen() {
            // It may have ended just now.
            let _ = self.freeze(false);
        }
        Ok(())
    }

    /// Whether it has got [`Self::signal_end`], from any netd, or the signal of a power-off.
    #[must_use]
    pub fn was_stopped(&self) -> bool {
        self.directory.join(shim::STOPPED).exists()
    }

    /// Asks it to end, and kills it when it has not within `grace`.
    ///
    /// # Errors
    /// As [`Self::signal`] and [`Self::wait`].
    pub async fn stop(&self, signal: Signal, grace: Duration) -> Result<Exit, Error> {
        self.signal_end(signal).await?;
        match timeout(grace, self.wait()).await {
            Ok(exit) => exit,
            Err(_) => self.kill().await,
        }
    }

    /// Stops it with the signal and the grace period that it was started with, also if it is paused.
    ///
    /// # Errors
    /// As [`Self::stop`].
    pub async fn stop_as_started(&self) -> Result<Exit, Error> {
        const DEFAULT_GRACE: Duration = Duration::from_secs(10);
        let task: shim::Task = shim::read(&self.directory.join(shim::TASK)).unwrap_or_default();
        let named = task
            .stop_signal
            .or_else(|| self.image_defaults()?.stop_signal);
        let signal = named.and_then(|it| it.parse().ok()).unwrap_or(Signal::TERM);
        if self.is_frozen() {
            self.freeze(false)?;
        }
        self.stop(signal, task.stop_grace.unwrap_or(DEFAULT_GRACE))
            .await
    }

    /// Ends it and whatever it has started.
    ///
    /// # Errors
    /// As [`Self::signal`] and [`Self::wait`].
    pub async fn kill(&self) -> Result<Exit, Error> {
        self.signal_end(Signal::KILL).await?;
        self.wait().await
    }

    /// Writes a description that lasts until the task is removed.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn set_description(&self, description: &impl Serialize) -> Result<(), Error> {
        let written = shim::write(&self.directory.join(DESCRIPTION), description);
        written.map_err(to("write the task's description"))
    }

    /// The description, if one has been written.
    #[must_use]
    pub fn description<T: DeserializeOwned>(&self) -> Option<T> {
        shim::read(&self.directory.join(DESCRIPTION)).ok()
    }

    /// Writes a summary that outlives the task, as its log does: see [`crate::Executor::summaries`].
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn set_summary(&self, summary: &impl Serialize) -> Result<(), Error> {
        let written = shim::write(&self.directory.join(SUMMARY), summary);
        written.map_err(to("write the task's summary"))
    }

    /// The summary, once it has been written. The rest may have been removed then.
    #[must_use]
    pub fn summary<T: DeserializeOwned>(&self) -> Option<T> {
        let mut places = [&self.directory, &self.ended].into_iter();
        places.find_map(|it| shim::read(&it.join(SUMMARY)).ok())
    }

    /// Kills it if it runs, and leaves nothing of it but its log and summary, if it has any: no control group, mount or
    /// other file.
    ///
    /// # Errors
    /// When something is left. It can be called again.
    pub async fn remove(&self) -> Result<(), Error> {
        // One that has never run has no status.
        let _ = self.kill().await;
        if self.is_container() {
            self.delete_container().await?;
        }
        let running = self.clone();
        let removed = spawn_blocking(move || running.remove_files()).await;
        removed
            .unwrap_or_else(|error| Err(io::Error::other(error)))
            .map_err(to("remove the task"))
    }

    /// Removes a container whose shim was killed; others are gone.
    async fn delete_container(&self) -> Result<(), Error> {
        let mut delete = Command::new(&self.shim);
        let output = delete.arg("delete").arg(&self.directory).output().await;
        let output = output.map_err(to("start the shim"))?;
        if output.status.success() {
            return Ok(());
        }
        let reason = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        Err(to("delete the container")(io::Error::other(reason)))
    }

    fn remove_files(&self) -> io::Result<()> {
        if let Ok(status) = self.status() {
            cgroup::remove(&status.groups)?;
        }
        mounts::detach(&self.directory)?;
        // Dropped when the specification is gone: the last user of a volume unmounts it.
        let _uses = Use::of_container(&self.directory);
        if self.has_written() || self.directory.join(SUMMARY).exists() {
            return self.keep_log();
        }
        mounts::remove_tree(&self.links)?;
        mounts::remove_tree(&self.directory)
    }

    /// Removes the log and the summary that [`Self::remove`] has kept.
    pub(crate) fn remove_ended(&self) -> io::Result<()> {
        // Unless it runs again.
        if !self.directory.exists() {
            mounts::remove_tree(&self.links)?;
        }
        mounts::remove_tree(&self.ended)
    }

    fn has_written(&self) -> bool {
        let size = |name: &String| fs::metadata(self.directory.join(name)).map_or(0, |it| it.len());
        shim::log_names(&self.directory)
            .iter()
            .any(|name| size(name) > 0)
    }

    /// Removes everything but log and summary, and moves the directory. The rename is atomic for a [`LogReader`](crate::LogReader).
    fn keep_log(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let name = entry.file_name();
            let is_log = name.to_str().is_some_and(|it| shim::log_age(it).is_some());
            if entry.file_type()?.is_dir() {
                mounts::remove_tree(&entry.path())?;
            } else if !is_log && name != SUMMARY {
                fs::remove_file(entry.path())?;
            }
        }
        if let Some(parent) = self.ended.parent() {
            fs::create_dir_all(parent)?;
        }
        // It has run before if no manager had heard of its end.
        mounts::remove_tree(&self.ended)?;
        fs::rename(&self.directory, &self.ended)
    }

    /// Has the log go on where it ended.
    pub(crate) fn restore_log(&self) -> io::Result<()> {
        for name in shim::log_names(&self.ended) {
            match fs::rename(self.ended.join(&name), self.directory.join(&name)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Connects to its input and output, as frames of [`shim::stream`]; `None` when it does not run.
    ///
    /// # Errors
    /// When its shim cannot be reached.
    pub async fn attach(&self) -> Result<Option<UnixStream>, Error> {
        let Some(mut stream) = self.connect().await? else {
            return Ok(None);
        };
        let sent = stream.write_all(&[shim::stream::ATTACH]).await;
        Ok(sent.is_ok().then_some(stream))
    }

    /// Has a container start that waits for its first client. Nothing happens if it has started.
    ///
    /// # Errors
    /// When the shim cannot be reached.
    pub async fn let_go(&self) -> Result<(), Error> {
        if let Some(mut shim) = self.connect().await? {
            // It has ended just now if this fails.
            let _ = shim.write_all(&[shim::stream::GO]).await;
        }
        Ok(())
    }

    /// Stops all its processes where they are, or has them go on.
    ///
    /// # Errors
    /// When it does not run, or the host cannot.
    pub fn freeze(&self, is_frozen: bool) -> Result<(), Error> {
        let frozen = cgroup::freeze(&self.status()?.groups, is_frozen);
        frozen.map_err(to("pause the task"))
    }

    /// Has it go on if netd ends while it is frozen.
    ///
    /// # Errors
    /// When it does not run, or the host refuses.
    pub fn thaw_without_netd(&self) -> Result<crate::ThawGuard, Error> {
        crate::ThawGuard::start(&self.status()?.groups).map_err(to("watch the paused task"))
    }

    /// Gives it other limits. Settings that `settings` does not state stay as they are, but for swap, which has its default.
    ///
    /// # Errors
    /// When it does not run, or the host refuses.
    pub fn limit(&self, resources: &Resources, settings: &Cgroup) -> Result<(), Error> {
        let groups = self.status()?.groups;
        let apply = || {
            let tuning = tuning::settings(settings, resources.limit_memory_bytes)?;
            cgroup::limit(&groups, &limits(resources))?;
            cgroup::tune(&groups, &tuning).map(drop)
        };
        apply().map_err(to("limit the task"))
    }

    /// Whether a freeze has reached all its processes.
    #[must_use]
    pub fn is_quiescent(&self) -> bool {
        self.status()
            .is_ok_and(|it| cgroup::is_quiescent(&it.groups))
    }

    /// Whether its processes are stopped where they are.
    #[must_use]
    pub fn is_frozen(&self) -> bool {
        let status = self.status();
        status.is_ok_and(|it| it.end.is_none() && cgroup::is_frozen(&it.groups))
    }

    /// The files that it sees.
    ///
    /// # Errors
    /// When it does not run.
    pub fn files(&self) -> Result<Files, Error> {
        let status = self.status()?;
        let is_running = status.end.is_none() && self.has_shim();
        let pid = status.pid.filter(|_| is_running);
        let ended = || to("look at the files")(io::Error::other("the container does not run"));
        let root = format!("/proc/{}/root", pid.ok_or_else(ended)?);
        Ok(Files::at(self.shim.clone(), root.into()))
    }

    /// The directory with its root file system, without what is mounted there.
    #[must_use]
    pub fn root(&self) -> PathBuf {
        self.directory.join(container::ROOT)
    }

    /// The files that the container of a service's task has changed.
    #[must_use]
    pub fn changed_files(&self) -> Files {
        Files::at(self.shim.clone(), container::changed(&self.directory))
    }

    /// [`Self::is_listening`] for synchronous callers. The status of a task whose shim was killed,
    /// or whose host has rebooted, shows no end, and its pid may be another process's.
    #[must_use]
    pub fn has_shim(&self) -> bool {
        let path = SocketPath::new(&self.directory, shim::CONTROL);
        path.and_then(std::os::unix::net::UnixStream::connect)
            .is_ok()
    }

    /// Whether its shim listens.
    pub async fn is_listening(&self) -> bool {
        matches!(self.connect().await, Ok(Some(_)))
    }

    /// Starts a further process beside it. Its input and output are frames of [`shim::stream`] on the stdin and stdout of the
    /// returned one; closing these ends it.
    ///
    /// # Errors
    /// When its settings are wrong, or the host refuses.
    pub async fn exec(&self, order: Exec) -> Result<Child, Error> {
        let order = if self.is_container() {
            container::exec(&self.directory, order)?
        } else {
            order
        };
        let order = serde_json::to_vec(&order).map_err(io::Error::from);
        let order = order.map_err(to("describe the process"))?;
        let mut exec = Command::new(&self.shim)
            .arg("exec")
            .arg(&self.directory)
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .map_err(to("start the shim"))?;
        if let Some(stdin) = &mut exec.stdin {
            let mut frame = shim::stream::header(shim::stream::INPUT, &order).to_vec();
            frame.extend(order);
            let written = stdin.write_all(&frame).await;
            written.map_err(to("tell the shim what to run"))?;
        }
        Ok(exec)
    }

    /// Starts a command beside it, with pipes for its output. It is killed when both results are dropped.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn enter(&self, command: &[String]) -> io::Result<(Child, UnixStream)> {
        if self.is_container() {
            container::check_users(&self.directory).map_err(io::Error::other)?;
        }
        let (own, other) = std::os::unix::net::UnixStream::pair()?;
        own.set_nonblocking(true)?;
        let channel = UnixStream::from_std(own)?;
        let child = Command::new(&self.shim)
            .arg("enter")
            .arg(&self.directory)
            .args(command)
            // The shim reports the start there, and ends a command in a container when this is closed.
            .stdin(OwnedFd::from(other))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(!self.is_container())
            .spawn()?;
        Ok((child, channel))
    }

    /// Runs a command beside it, in its namespaces and as its user, at most for `limit` from its start. Returns its status and the
    /// beginning of what it has written.
    pub(crate) async fn test(
        &self,
        command: &[String],
        limit: Duration,
    ) -> io::Result<(ExitStatus, Vec<u8>)> {
        let (mut test, mut channel) = self.enter(command)?;
        let (output, errors) = (test.stdout.take(), test.stderr.take());
        let written = Mutex::default();
        let mut reading = pin!(async { join!(keep(output, &written), keep(errors, &written)) });
        let waiting = async {
            tokio::select! {
                status = test.wait() => {
                    // What it has left behind may hold the pipes for ever.
                    let _ = timeout(REST, &mut reading).await;
                    status
                }
                _ = &mut reading => test.wait().await,
            }
        };
        let deadline = async {
            let _ = timeout(START_TIMEOUT, channel.read_u8()).await;
            sleep(limit).await;
        };
        let status = tokio::select! {
            biased;
            status = waiting => status?,
            () = deadline => return Err(io::ErrorKind::TimedOut.into()),
        };
        let written = written.lock().unwrap_or_else(PoisonError::into_inner);
        Ok((status, written.clone()))
    }

    /// What the last tests of its health have shown; `None` without any.
    #[must_use]
    pub fn health(&self) -> Option<HealthLog> {
        shim::read(&self.directory.join(HEALTH)).ok()
    }

    pub(crate) fn set_health(&self, log: &HealthLog) -> io::Result<()> {
        shim::write(&self.directory.join(HEALTH), log)
    }

    fn is_container(&self) -> bool {
        self.directory.join(shim::SPEC).exists()
    }

    /// The image of its container.
    pub(crate) fn image(&self) -> Option<ImageFile> {
        shim::read(&self.directory.join(container::IMAGE)).ok()
    }

    /// How containers of its image run unless they are told otherwise; `None` on the host's file system.
    #[must_use]
    pub fn image_defaults(&self) -> Option<ProcessDefaults> {
        self.image().map(|image| image.defaults)
    }

    /// `None` when its shim has ended.
    async fn connect(&self) -> Result<Option<UnixStream>, Error> {
        let path = SocketPath::new(&self.directory, shim::CONTROL);
        // By reference: tokio drops its argument before it connects.
        match async { UnixStream::connect(&path?).await }.await {
            Ok(stream) => Ok(Some(stream)),
            Err(error)
                if matches!(
                    error.kind(),
                    // Reset: it ends at this moment.
                    io::ErrorKind::ConnectionRefused
                        | io::ErrorKind::ConnectionReset
                        | io::ErrorKind::NotFound
                ) =>
            {
                Ok(None)
            }
            Err(error) => Err(to("reach the task's shim")(error)),
        }
    }
}

/// Reads to the end, and keeps the beginning.
async fn keep(stream: Option<impl AsyncRead + Unpin>, kept: &Mutex<Vec<u8>>) {
    let Some(mut stream) = stream else {
        return;
    };
    let mut part = [0; 1024];
    while let Ok(count @ 1..) = stream.read(&mut part).await {
        let mut kept = kept.lock().unwrap_or_else(PoisonError::into_inner);
        let room = MAX_OUTPUT.saturating_sub(kept.len());
        kept.extend_from_slice(&part[..count.min(room)]);
    }
}
