//! The part that stays on the host: keeps status and log, passes signals on, and ends last.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::SystemTime;

use anyhow::{Context, Error, Result, bail};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{close, setsid};
use shim::{End, Exit, SocketPath, Status, Task, cgroup, stream};

use crate::container::Created;
use crate::exec::resize;
use crate::log::{Log, Stream};
use crate::process::Process;
use crate::viewers::Viewers;

/// Time within which the client comes without which a task does not start.
const CLIENT_TIMEOUT_MS: u16 = 60_000;

/// What a supervisor stays with: the processes of a task.
pub(crate) trait Workload: std::fmt::Debug {
    /// Tells netd that the task has started, or why it has not.
    fn begin(&mut self) -> Result<()>;

    /// A file that is readable when [`is_running`](Self::is_running) has news.
    fn events(&self) -> BorrowedFd<'_>;

    /// False when the task has ended.
    fn is_running(&mut self) -> bool;

    /// Sends a signal, if it has not ended.
    fn signal(&mut self, signal: u8);

    /// Waits until all is over, and returns how the task has ended.
    fn end(&mut self) -> Result<Exit>;

    /// Removes what is left of it, besides control groups.
    fn remove(&mut self) -> Result<()> {
        Ok(())
    }
}

/// The other ends of a process's pipes, or of its terminal.
#[derive(Debug, Default)]
pub(crate) struct Files {
    pub(crate) stdin: Option<OwnedFd>,
    pub(crate) stdout: Option<OwnedFd>,
    pub(crate) stderr: Option<OwnedFd>,
}

/// Runs the task of a directory to its end. Whoever has started this reads an error from stderr; its end without
/// one says that the task has started.
pub(crate) fn execute(directory: &Path) -> Result<()> {
    close_inherited().context("close inherited files")?;
    // Refused to the leader of a group, which has a session as good as its own.
    let _ = setsid();
    // Before there is another thread.
    ignored_signals().thread_block().context("block signals")?;
    let task: Task = shim::read(&directory.join(shim::TASK)).context("read the task")?;
    let listener = SocketPath::new(directory, shim::CONTROL).and_then(UnixListener::bind);
    let listener = listener.context("listen for signals")?;
    let log = Log::open(directory, &task.log).context("open the log")?;
    let mut status = Status::default();
    if task.container.is_none() {
        let groups = cgroup::create(&task.group, &task.limits);
        status.groups = groups.context("make control groups")?;
    }
    let path = directory.join(shim::STATUS);
    // It lives until the status is on disk: the end of a connection says that.
    let mut supervisor = Supervisor::start(directory, &task, &mut status, (listener, log));
    let exit = match &mut supervisor {
        Ok(supervisor) => supervisor.serve().unwrap_or_else(|error| failed(&error)),
        Err(error) => failed(error),
    };
    if is_powering_off() {
        // A full disk must not prevent the clean-up.
        let _ = File::create(directory.join(shim::STOPPED));
    }
    let code = match &exit {
        Exit::Code(code) => *code,
        Exit::Signal(signal) => 128 + signal,
        Exit::Failed(_) => 127,
    };
    status.end = Some(End {
        time: SystemTime::now(),
        exit,
        out_of_memory: cgroup::oom_kills(&status.groups) > 0,
    });
    let removed = match &mut supervisor {
        Ok(supervisor) => supervisor.workload.remove(),
        Err(_) => Ok(()),
    };
    let removed = removed.and_then(|()| Ok(cgroup::remove(&status.groups)?));
    shim::write(&path, &status).context("write the status")?;
    if let Ok(supervisor) = supervisor {
        // netd need not wait for clients that are slow.
        drop((supervisor.clients, supervisor.listener));
        supervisor.viewers.end(stream::END, &code.to_be_bytes());
    }
    removed.context("remove control groups")
}

/// The signals that init sends to all processes at power-off. A task that writes while it stops needs the reader of its pipes.
pub(crate) fn ignored_signals() -> SigSet {
    Signal::SIGTERM | Signal::SIGHUP
}

/// Whether such a signal is pending. A task that has exited with 0 has then not completed its work.
fn is_powering_off() -> bool {
    let pending = SignalFd::with_flags(&Signal::SIGTERM.into(), SfdFlags::SFD_NONBLOCK);
    pending
        .and_then(|it| it.read_signal())
        .is_ok_and(|it| it.is_some())
}

/// Closes files that netd has inherited from its parent, so that tasks do not inherit them.
fn close_inherited() -> Result<()> {
    let files = fs::read_dir("/proc/self/fd")?.flatten();
    let numbers = files.filter_map(|it| it.file_name().to_str()?.parse::<i32>().ok());
    for number in numbers.filter(|number| *number > 2).collect::<Vec<_>>() {
        // The directory that was read is closed already.
        let _ = close(number);
    }
    Ok(())
}

fn failed(error: &Error) -> Exit {
    Exit::Failed(format!("{error:#}"))
}

struct Supervisor {
    workload: Box<dyn Workload>,
    output: Vec<Stream>,
    log: Log,
    listener: UnixListener,
    clients: Vec<UnixStream>,
    /// Clients that see the output.
    viewers: Viewers,
    input: Input,
    has_terminal: bool,
}

/// The standard input of a task; `None` when it is closed.
type Input = Arc<Mutex<Option<File>>>;

impl Supervisor {
    fn start(
        directory: &Path,
        task: &Task,
        status: &mut Status,
        (listener, log): (UnixListener, Log),
    ) -> Result<Self> {
        let path = directory.join(shim::STATUS);
        // The processes of the task find their groups there.
        shim::write(&path, status).context("write the status")?;
        let (mut viewers, mut clients) = (Viewers::default(), Vec::new());
        let (workload, files, input): (Box<dyn Workload>, _, _) = match &task.container {
            Some(container) => {
                let (created, mut files) = Created::new(directory, task, container)?;
                let input = Input::new(Mutex::new(files.stdin.take().map(File::from)));
                if container.awaits_client {
                    let client = first_client(&listener, &mut clients);
                    if client.is_err() {
                        // The first error says more than one about its remains.
                        let _ = created.delete();
                    }
                    if let Some(client) = client? {
                        accompany(client.try_clone()?, input.clone(), container.has_terminal);
                        viewers.add(client);
                    }
                }
                (Box::new(created.start(status)?), files, input)
            }
            None => {
                let (process, files) = Process::start(directory, status)?;
                (Box::new(process), files, Input::default())
            }
        };
        shim::write(&path, status).context("write the status")?;
        let output = [(shim::STDOUT, files.stdout), (shim::STDERR, files.stderr)];
        Ok(Self {
            workload,
            output: output
                .into_iter()
                .filter_map(|(name, pipe)| Some(Stream::new(name, pipe?)))
                .collect(),
            log,
            listener,
            clients,
            viewers,
            input,
            has_terminal: task.container.as_ref().is_some_and(|it| it.has_terminal),
        })
    }

    /// Serves the task until it has ended, and tells how.
    fn serve(&mut self) -> Result<Exit> {
        self.workload.begin()?;
        loop {
            let ready = self.wait()?;
            self.viewers.forget(&ready.gone);
            self.viewers.flush();
            self.copy(&ready.output);
            if ready.workload && !self.workload.is_running() {
                break;
            }
            self.obey(&ready.clients);
            if ready.listener {
                self.clients
                    .extend(self.listener.accept().map(|(client, _)| client));
            }
        }
        let exit = self.workload.end()?;
        self.copy_rest()?;
        Ok(exit)
    }

    fn wait(&self) -> Result<Ready> {
        let fixed = [self.workload.events(), self.listener.as_fd()];
        let interest = |is_wanted, flags| if is_wanted { flags } else { PollFlags::empty() };
        let is_behind = self.viewers.is_behind();
        let readable = |file| PollFd::new(file, PollFlags::POLLIN);
        let output = self.output.iter().map(AsFd::as_fd);
        let output = output.map(|file| PollFd::new(file, interest(!is_behind, PollFlags::POLLIN)));
        let clients = self.clients.iter().map(AsFd::as_fd);
        let viewers = self.viewers.streams();
        let viewers = viewers
            .map(|(file, is_waiting)| PollFd::new(file, interest(is_waiting, PollFlags::POLLOUT)));
        let mut all: Vec<PollFd<'_>> = fixed
            .into_iter()
            .map(readable)
            .chain(output)
            .chain(clients.map(readable))
            .chain(viewers)
            .collect();
        while let Err(error) = poll(&mut all, PollTimeout::NONE) {
            if error != Errno::EINTR {
                return Err(error).context("wait for the task");
            }
        }
        let viewers = all.iter().skip(all.len() - self.viewers.streams().count());
        let lost = PollFlags::POLLHUP | PollFlags::POLLERR;
        let is_gone = |file: &PollFd<'_>| file.revents().is_none_or(|it| it.intersects(lost));
        let gone = viewers.map(is_gone).collect();
        let mut ready = all.iter().map(|file| file.any().unwrap_or(true));
        Ok(Ready {
            gone,
            workload: ready.next().unwrap_or(false),
            listener: ready.next().unwrap_or(false),
            output: ready.by_ref().take(self.output.len()).collect(),
            clients: ready.by_ref().take(self.clients.len()).collect(),
        })
    }

    fn copy(&mut self, ready: &[bool]) {
        let mut ready = ready.iter();
        self.output.retain_mut(|stream| {
            ready.next() != Some(&true) || stream.copy(&mut self.log, &mut self.viewers)
        });
    }

    /// Copies what the task has left in its pipes. They may be open still: a task can hand them to others.
    fn copy_rest(&mut self) -> Result<()> {
        for stream in &mut self.output {
            loop {
                let mut file = [PollFd::new(stream.as_fd(), PollFlags::POLLIN)];
                if poll(&mut file, PollTimeout::ZERO)? == 0
                    || !stream.copy(&mut self.log, &mut self.viewers)
                {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Does what clients ask for, and forgets those who have gone.
    fn obey(&mut self, ready: &[bool]) {
        let mut ready = ready.iter();
        let clients = std::mem::take(&mut self.clients);
        for mut client in clients {
            if ready.next() != Some(&true) {
                self.clients.push(client);
                continue;
            }
            // What follows may be a stream.
            let mut byte = [0];
            match client.read(&mut byte) {
                Ok(1) if byte == [stream::ATTACH] => {
                    if let Ok(other) = client.try_clone() {
                        accompany(other, self.input.clone(), self.has_terminal);
                        self.viewers.add(client);
                    }
                }
                Ok(1) => {
                    if byte != [stream::GO] {
                        self.workload.signal(byte[0]);
                    }
                    self.clients.push(client);
                }
                _ => {}
            }
        }
    }
}

/// Waits for the client without which the task does not start; `None` if it is to start without one. A signal that comes before is
/// meant to end it.
fn first_client(
    listener: &UnixListener,
    clients: &mut Vec<UnixStream>,
) -> Result<Option<UnixStream>> {
    loop {
        let files = clients.iter().map(AsFd::as_fd).chain([listener.as_fd()]);
        let mut files: Vec<_> = files.map(|it| PollFd::new(it, PollFlags::POLLIN)).collect();
        if poll(&mut files, PollTimeout::from(CLIENT_TIMEOUT_MS))? == 0 {
            bail!("the client that was to be attached has gone");
        }
        let ready = files.iter().position(|file| file.any().unwrap_or(true));
        let ready = ready.unwrap_or_default();
        if ready == clients.len() {
            clients.push(listener.accept()?.0);
            continue;
        }
        let mut byte = [0];
        let count = clients[ready].read(&mut byte).unwrap_or(0);
        let client = clients.remove(ready);
        match (count, byte[0]) {
            (0, _) => {}
            (_, stream::ATTACH) => return Ok(Some(client)),
            (_, stream::GO) => return Ok(None),
            _ => bail!("it was ended before it started"),
        }
    }
}

/// Passes a client's input on to the task, for as long as there is any. This needs a thread: a task may not read.
fn accompany(mut client: UnixStream, input: Input, has_terminal: bool) {
    let copy = move || {
        while let Ok(Some((kind, data))) = stream::read(&mut client) {
            let open = || input.lock().unwrap_or_else(PoisonError::into_inner);
            let file = open().as_ref().and_then(|it| it.try_clone().ok());
            match kind {
                stream::INPUT if data.is_empty() && !has_terminal => {
                    open().take();
                }
                stream::INPUT => {
                    // It may have closed its input.
                    let _ = file.map(|mut file| file.write_all(&data));
                }
                stream::SIZE if has_terminal => resize(file.as_ref(), &data),
                _ => {}
            }
        }
    };
    // Without one the task has no input from this client.
    let _ = thread::Builder::new().spawn(copy);
}

/// Who has something to say.
struct Ready {
    workload: bool,
    listener: bool,
    output: Vec<bool>,
    clients: Vec<bool>,
    /// Viewers that have gone.
    gone: Vec<bool>,
}
