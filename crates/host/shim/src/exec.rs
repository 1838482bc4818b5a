//! A further process beside a task's own. Its input and output are frames on this process's stdin and stdout; the first frame
//! says what it is.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, ExitCode, Stdio};
use std::thread;

use anyhow::{Context, Result};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rustix::process::{PidfdFlags, pidfd_open};
use rustix::termios::{Winsize, tcsetwinsize};
use shim::{Exec, Task, stream};

use crate::again;
use crate::container::{self, Detached};
use crate::enter::EXEC;

/// The process, and its ends of pipes or of a terminal.
#[derive(Debug)]
struct Session {
    process: Process,
    input: Option<File>,
    /// Output and error.
    output: Vec<(u8, File)>,
    has_terminal: bool,
}

#[derive(Debug)]
enum Process {
    /// One that runs it on the host's file system, and ends as it does.
    Child(Child),
    /// One in a container.
    Detached(Detached),
}

/// Runs the process, and tells its end or why there is none. Returns its exit code, or 126.
pub(crate) fn execute(directory: &Path) -> Result<ExitCode> {
    let order = stream::read(&mut io::stdin().lock())?;
    let (_, order) = order.context("the stream ended before the command")?;
    let order: Exec = serde_json::from_slice(&order).context("read what to run")?;
    let ended = Session::start(directory, &order).and_then(Session::serve);
    let mut stdout = io::stdout().lock();
    let told = match &ended {
        Ok(code) => stream::write(&mut stdout, stream::END, &code.to_be_bytes()),
        Err(error) => stream::write(&mut stdout, stream::FAILED, format!("{error:#}").as_bytes()),
    };
    // The client may have gone.
    drop(told);
    let code = ended.ok().and_then(|it| u8::try_from(it).ok());
    Ok(code.unwrap_or(126).into())
}

impl Session {
    fn start(directory: &Path, order: &Exec) -> Result<Self> {
        let task: Task = shim::read(&directory.join(shim::TASK)).context("read the task")?;
        if task.container.is_some() {
            let (process, files) = container::exec_detached(directory, &task, order)?;
            return Ok(Self {
                process: Process::Detached(process),
                input: files.stdin.map(File::from),
                output: outputs([files.stdout, files.stderr]),
                has_terminal: order.has_terminal,
            });
        }
        let mut child = again("beside", directory)
            .env(EXEC, serde_json::to_string(order)?)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("start a process")?;
        let output = [
            child.stdout.take().map(OwnedFd::from),
            child.stderr.take().map(OwnedFd::from),
        ];
        Ok(Self {
            input: child.stdin.take().map(|it| OwnedFd::from(it).into()),
            output: outputs(output),
            process: Process::Child(child),
            has_terminal: false,
        })
    }

    /// Passes on input and output until the process has ended; returns its exit code.
    fn serve(mut self) -> Result<i32> {
        let pid = self.process.pid()?;
        let number = rustix::process::Pid::from_raw(pid.as_raw());
        let ended = pidfd_open(
            number.context("a process has a number")?,
            PidfdFlags::empty(),
        )?;
        let terminal = match self.output.first() {
            Some((_, terminal)) if self.has_terminal => Some(terminal.try_clone()?),
            _ => None,
        };
        let input = self.input.take();
        thread::spawn(move || copy_input(input, terminal, pid));
        while !self.copy_output(ended.as_fd(), PollTimeout::NONE)? {}
        // Others may hold the pipes open.
        while self.has_output()? {
            self.copy_output(ended.as_fd(), PollTimeout::ZERO)?;
        }
        self.process.end()
    }

    /// Whether there is output to copy now.
    fn has_output(&self) -> Result<bool> {
        let mut files: Vec<_> = self.output.iter().map(|(_, file)| readable(file)).collect();
        Ok(!files.is_empty() && poll(&mut files, PollTimeout::ZERO)? > 0)
    }

    /// Waits for output and copies it. Returns whether the process has ended.
    fn copy_output(&mut self, ended: BorrowedFd<'_>, timeout: PollTimeout) -> Result<bool> {
        let mut files = vec![PollFd::new(ended, PollFlags::POLLIN)];
        files.extend(self.output.iter().map(|(_, file)| readable(file)));
        poll(&mut files, timeout)?;
        let mut ready = files.iter().map(|file| file.any().unwrap_or(true));
        let has_ended = ready.next().unwrap_or(true);
        let ready: Vec<bool> = ready.collect();
        let mut ready = ready.into_iter();
        let mut buffer = vec![0; 64 << 10];
        let mut written = Ok(());
        self.output.retain_mut(|(kind, file)| {
            if !ready.next().unwrap_or(false) {
                return true;
            }
            // A terminal without processes ends with an error.
            let count = file.read(&mut buffer).unwrap_or(0);
            if count > 0 && written.is_ok() {
                written = stream::write(&mut io::stdout().lock(), *kind, &buffer[..count]);
            }
            count > 0
        });
        if written.is_err() {
            // The client has disconnected: the process finds its pipes closed.
            self.output.clear();
        }
        Ok(has_ended)
    }
}

fn outputs(files: [Option<OwnedFd>; 2]) -> Vec<(u8, File)> {
    let files = [stream::OUTPUT, stream::ERROR].into_iter().zip(files);
    files
        .filter_map(|(kind, file)| Some((kind, file?.into())))
        .collect()
}

fn readable(file: &File) -> PollFd<'_> {
    PollFd::new(file.as_fd(), PollFlags::POLLIN)
}

/// Passes on input until the client has gone; the process then gets the signal of a lost terminal.
fn copy_input(mut input: Option<File>, terminal: Option<File>, pid: Pid) {
    while let Ok(Some((kind, data))) = stream::read(&mut io::stdin().lock()) {
        match kind {
            stream::INPUT if data.is_empty() => input = None,
            stream::INPUT => {
                let written = input.as_mut().map(|file| file.write_all(&data));
                if written.is_some_and(|it| it.is_err()) {
                    input = None;
                }
            }
            stream::SIZE => resize(terminal.as_ref(), &data),
            _ => {}
        }
    }
    // The main thread reaps it and ends at once.
    let _ = kill(pid, Signal::SIGHUP);
}

/// Sets the size of a terminal, if there is one.
pub(crate) fn resize(terminal: Option<&File>, data: &[u8]) {
    if let (Some(terminal), &[a, b, c, d]) = (terminal, data) {
        let size = Winsize {
            ws_row: u16::from_be_bytes([a, b]),
            ws_col: u16::from_be_bytes([c, d]),
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        // A program that ends needs no size.
        let _ = tcsetwinsize(terminal, size);
    }
}

impl Process {
    fn pid(&self) -> Result<Pid> {
        match self {
            Self::Child(child) => Ok(Pid::from_raw(child.id().try_into()?)),
            Self::Detached(process) => Ok(process.pid),
        }
    }

    fn end(self) -> Result<i32> {
        match self {
            Self::Child(mut child) => {
                let status = child.wait()?;
                let signal = status.signal().map(|signal| 128 + signal);
                Ok(status.code().or(signal).unwrap_or(1))
            }
            Self::Detached(process) => process.end(),
        }
    }
}
