//! A container, as its supervisor sees it: an OCI runtime has started it, and its first process has become a child of the
//! supervisor when the runtime ended.

use std::fs::{self, File};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::SystemTime;

use anyhow::{Context, Result, bail};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, dup2_stderr};
use rustix::process::{PidfdFlags, WaitOptions, pidfd_open, waitpid};
use serde::Deserialize;
use serde_json::{Value, json};
use shim::{Container, Exec, Exit, Limits, SocketPath, Status, Task, cgroup};

use crate::supervisor::{Files, Workload, ignored_signals};
use crate::{init, signal};

/// The runtime's own files, in the task's directory.
const STATE: &str = "runtime";
/// Errors of the runtime, one JSON object a line.
const LOG: &str = "runtime.log";
const PID: &str = "pid";
const CONSOLE: &str = "console.sock";

/// A container that runs.
#[derive(Debug)]
pub(crate) struct Running {
    runtime: Runtime,
    pid: Pid,
    /// Readable when the first process has ended.
    process: OwnedFd,
}

/// The command line of an OCI runtime for one container.
#[derive(Debug)]
struct Runtime {
    program: PathBuf,
    options: Vec<String>,
    limits: Limits,
    tuning: Vec<cgroup::Setting>,
    directory: PathBuf,
    log: PathBuf,
    /// The container's name.
    id: String,
}

#[derive(Deserialize)]
struct LogEntry {
    #[serde(default)]
    level: String,
    msg: String,
}

/// What systemd tells netd, and runtimes would pass on to the container.
const SYSTEMD: [&str; 4] = [
    "NOTIFY_SOCKET",
    "LISTEN_FDS",
    "LISTEN_PID",
    "LISTEN_FDNAMES",
];

impl Runtime {
    fn new(directory: &Path, task: &Task, container: &Container) -> Self {
        Self {
            program: container.runtime.clone(),
            options: container.options.clone(),
            limits: task.limits,
            tuning: task.tuning.clone(),
            log: directory.join(LOG),
            directory: directory.to_owned(),
            id: task.group.clone(),
        }
    }

    fn command(&self, verb: &str) -> Command {
        let copy = self.directory.join(shim::RUNTIME_COPY);
        let is_removed = !self.program.exists() && copy.exists();
        let mut command = Command::new(if is_removed { &copy } else { &self.program });
        let state = self.directory.join(STATE);
        command.args(&self.options).arg("--root").arg(state);
        command
            .arg("--log")
            .arg(&self.log)
            .args(["--log-format", "json", verb]);
        command.stdin(Stdio::null()).current_dir("/");
        for variable in SYSTEMD {
            command.env_remove(variable);
        }
        command
    }

    /// Runs a command, whose error is the last one in the runtime's log.
    fn run(&self, command: &mut Command) -> Result<()> {
        let name = self.program.display();
        let status = command.status().with_context(|| format!("run {name}"))?;
        if status.success() {
            return Ok(());
        }
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let mut entries = log
            .lines()
            .filter_map(|line| serde_json::from_str::<LogEntry>(line).ok());
        let last = entries.rfind(|it| it.level != "warning");
        let message = last.map_or_else(|| format!("{name} ends with {status}"), |it| it.msg);
        bail!("{message}")
    }

    fn delete(&self) -> Result<()> {
        let mut command = self.command("delete");
        command
            .args(["--force", &self.id])
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        self.run(&mut command)
    }
}

/// A container that has been created, and waits for its start.
#[derive(Debug)]
pub(crate) struct Created {
    runtime: Runtime,
    pid_file: PathBuf,
}

impl Created {
    /// Creates the container whose specification is in the directory.
    pub(crate) fn new(
        directory: &Path,
        task: &Task,
        container: &Container,
    ) -> Result<(Self, Files)> {
        let runtime = Runtime::new(directory, task, container);
        set_child_subreaper(true).context("adopt the container")?;
        let pid_file = directory.join(PID);
        let mut create = runtime.command("create");
        create
            .arg("--bundle")
            .arg(directory)
            .arg("--pid-file")
            .arg(&pid_file);
        let console = container.has_terminal.then_some(CONSOLE);
        // The container would inherit the mask.
        ignored_signals().thread_unblock()?;
        let made = runtime.start_with_files(create, container.has_input, console);
        ignored_signals().thread_block()?;
        if made.is_err() {
            // It may have got as far as control groups.
            let _ = runtime.delete();
        }
        Ok((Self { runtime, pid_file }, made?))
    }

    pub(crate) fn start(self, status: &mut Status) -> Result<Running> {
        let started = self.runtime.begin(&self.pid_file, status);
        if started.is_err() {
            // The first error says more than one about its remains.
            let _ = self.runtime.delete();
        }
        let (pid, process) = started?;
        Ok(Running {
            runtime: self.runtime,
            pid,
            process,
        })
    }

    /// Gives up the container.
    pub(crate) fn delete(&self) -> Result<()> {
        self.runtime.delete()
    }
}

impl Runtime {
    /// Runs a command that leaves a process behind; returns the other ends of its input and output. A process with a terminal
    /// sends that to the socket `console`.
    fn start_with_files(
        &self,
        mut command: Command,
        has_input: bool,
        console: Option<&str>,
    ) -> Result<Files> {
        let mut files = Files::default();
        let console = match console {
            Some(name) => {
                let socket = SocketPath::new(&self.directory, name)?;
                let listener = UnixListener::bind(&socket).context("listen for the terminal")?;
                command.arg("--console-socket").arg(socket.as_ref());
                command.stdout(Stdio::null()).stderr(Stdio::null());
                Some((listener, socket))
            }
            None => {
                let (stdout, stderr) = (std::io::pipe()?, std::io::pipe()?);
                command.stdout(stdout.1).stderr(stderr.1);
                files.stdout = Some(stdout.0.into());
                files.stderr = Some(stderr.0.into());
                if has_input {
                    let stdin = std::io::pipe()?;
                    command.stdin(stdin.0);
                    files.stdin = Some(stdin.1.into());
                }
                None
            }
        };
        self.run(command.arg(&self.id))?;
        // It holds the other ends of the pipes.
        drop(command);
        if let Some((listener, socket)) = console {
            let terminal = receive(&listener).context("receive the terminal")?;
            files.stdin = Some(terminal.try_clone()?);
            files.stdout = Some(terminal);
            fs::remove_file(socket)?;
        }
        Ok(files)
    }

    /// Starts the created container.
    fn begin(&self, pid_file: &Path, status: &mut Status) -> Result<(Pid, OwnedFd)> {
        let pid = fs::read_to_string(pid_file).context("read the container's PID")?;
        let pid = Pid::from_raw(pid.trim().parse()?);
        status.groups = cgroup::of(pid.as_raw(), &self.id).context("find the control groups")?;
        if self.limits != Limits::default() {
            cgroup::limit(&status.groups, &self.limits)?;
        }
        // netd has given the warnings.
        cgroup::tune(&status.groups, &self.tuning)?;
        let number = rustix::process::Pid::from_raw(pid.as_raw()).context("read the PID")?;
        let process = pidfd_open(number, PidfdFlags::empty()).context("find the container")?;
        self.run(self.command("start").arg(&self.id).stderr(Stdio::null()))?;
        status.pid = Some(pid.as_raw());
        status.started = Some(SystemTime::now());
        Ok((pid, process))
    }
}

impl Workload for Running {
    fn begin(&mut self) -> Result<()> {
        dup2_stderr(File::options().write(true).open("/dev/null")?)?;
        Ok(())
    }

    fn events(&self) -> BorrowedFd<'_> {
        self.process.as_fd()
    }

    fn is_running(&mut self) -> bool {
        let mut file = [PollFd::new(self.process.as_fd(), PollFlags::POLLIN)];
        poll(&mut file, PollTimeout::ZERO).is_ok_and(|count| count == 0)
    }

    fn signal(&mut self, signal: u8) {
        signal::send(self.pid, signal);
    }

    fn end(&mut self) -> Result<Exit> {
        wait(self.pid).context("wait for the container")
    }

    fn remove(&mut self) -> Result<()> {
        self.runtime.delete().context("delete the container")
    }
}

/// Waits for the end of a process that has become a child of this one.
fn wait(pid: Pid) -> Result<Exit> {
    // nix fails on an end by a real-time signal.
    let pid = rustix::process::Pid::from_raw(pid.as_raw()).context("read the PID")?;
    let ended = waitpid(Some(pid), WaitOptions::empty())?;
    let exit = ended.and_then(|(_, status)| init::exit(status));
    exit.context("it has not ended")
}

/// Receives the terminal that the runtime has made for a container.
fn receive(listener: &UnixListener) -> Result<OwnedFd> {
    let (stream, _) = listener.accept()?;
    Ok(shim::descriptor::receive(stream)?)
}

/// Removes a container whose supervisor was killed, with its processes.
pub(crate) fn delete(directory: &Path) -> Result<()> {
    // The runtime has state only between a complete preparation and the first step of a removal. At other
    // times any file may be missing, since netd can be killed in both.
    if !fs::read_dir(directory.join(STATE)).is_ok_and(|mut it| it.next().is_some()) {
        return Ok(());
    }
    let task = shim::read::<Task>(&directory.join(shim::TASK));
    if let Ok(task) = &task
        && let Some(container) = task.container.as_ref().filter(|it| it.runtime.exists())
    {
        return Runtime::new(directory, task, container).delete();
    }
    // The runtime has been uninstalled, or a power failure has lost the settings.
    let status: Status = shim::read(&directory.join(shim::STATUS)).unwrap_or_default();
    cgroup::kill(&status.groups)?;
    Ok(cgroup::remove(&status.groups)?)
}

/// A further process of a container.
#[derive(Debug)]
pub(crate) struct Detached {
    pub(crate) pid: Pid,
}

impl Detached {
    /// Waits for its end, and returns the exit code as a shell tells it.
    pub(crate) fn end(self) -> Result<i32> {
        Ok(match wait(self.pid).context("wait for the process")? {
            Exit::Code(code) => code,
            Exit::Signal(signal) => 128 + signal,
            Exit::Failed(_) => 1,
        })
    }
}

/// Starts a further process in a container, with pipes or a terminal.
pub(crate) fn exec_detached(
    directory: &Path,
    task: &Task,
    order: &Exec,
) -> Result<(Detached, Files)> {
    let process = order.process.as_ref().context("there is no process")?;
    let socket = format!("exec-{}.sock", std::process::id());
    let console = order.has_terminal.then_some(socket.as_str());
    start_exec(directory, task, process, |runtime, exec| {
        runtime.start_with_files(exec, true, console)
    })
}

/// Runs a command in a container, with the settings of its own process, and ends with its code. The command is killed when stdin
/// is closed.
pub(crate) fn exec(directory: &Path, task: &Task, command: &[&str]) -> Result<ExitCode> {
    let spec: Value = shim::read(&directory.join(shim::SPEC)).context("read the specification")?;
    let mut process = spec["process"].clone();
    process["args"] = json!(command);
    process["terminal"] = json!(false);
    let (process, ()) = start_exec(directory, task, &process, |runtime, mut exec| {
        runtime.run(exec.arg(&runtime.id))
    })?;
    crate::enter::report_start();
    let number = rustix::process::Pid::from_raw(process.pid.as_raw());
    let running = pidfd_open(
        number.context("a process has a number")?,
        PidfdFlags::empty(),
    )?;
    let stdin = std::io::stdin();
    let mut files = [
        PollFd::new(running.as_fd(), PollFlags::POLLIN),
        PollFd::new(stdin.as_fd(), PollFlags::POLLIN),
    ];
    poll(&mut files, PollTimeout::NONE)?;
    if !files[0].any().unwrap_or(true) {
        // The children of a shell, if the runtime has given it a group of its own.
        let _ = nix::sys::signal::killpg(process.pid, Signal::SIGKILL);
        kill(process.pid, Signal::SIGKILL)?;
    }
    let code = process.end()?;
    Ok(u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Has the runtime start a process, which becomes a child of this one.
fn start_exec<T>(
    directory: &Path,
    task: &Task,
    process: &Value,
    start: impl FnOnce(&Runtime, Command) -> Result<T>,
) -> Result<(Detached, T)> {
    let container = task.container.as_ref().context("it is no container")?;
    let mut runtime = Runtime::new(directory, task, container);
    set_child_subreaper(true).context("adopt the process")?;
    let number = std::process::id();
    let place = |end: &str| directory.join(format!("exec-{number}.{end}"));
    let (settings, pid_file) = (place("json"), place("pid"));
    runtime.log = place("log");
    shim::write(&settings, process).context("write the process's settings")?;
    // Options such as --user are read differently by some versions of crun.
    let mut exec = runtime.command("exec");
    exec.arg("--detach")
        .arg("--process")
        .arg(&settings)
        .arg("--pid-file")
        .arg(&pid_file);
    let started = start(&runtime, exec);
    let pid = fs::read_to_string(&pid_file);
    for file in [settings, pid_file, runtime.log] {
        // There is none if the runtime has failed early.
        let _ = fs::remove_file(file);
    }
    let started = started?;
    let pid = pid.context("read the PID")?.trim().parse()?;
    let pid = Pid::from_raw(pid);
    Ok((Detached { pid }, started))
}
