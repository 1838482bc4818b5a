//! Background processes that outlive the command that started them. They are identified by process
//! id and a part of the command line, so that a reused id is never signalled.

use std::fs::{self, File, OpenOptions};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use serde::{Deserialize, Serialize};

use crate::wait;

/// A process in the background.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Process {
    /// Its number.
    pub pid: i32,
    /// A part of its command line; empty for any.
    pub marker: String,
}

impl Process {
    /// Starts a program inside a namespace in a new session, with its output in `log`; `marker` is
    /// a part of its command line.
    ///
    /// # Errors
    /// When the log cannot be opened, or the program cannot be started.
    pub fn spawn_inside(
        namespace: &str,
        program: &Path,
        args: &[String],
        log: &Path,
        marker: &str,
    ) -> Result<Self> {
        let net = format!("--net={}", crate::netns::path(namespace).display());
        let mut all = vec!["nsenter".to_owned(), net, "--".to_owned()];
        all.push(program.display().to_string());
        all.extend_from_slice(args);
        Self::spawn(&all, log, marker)
    }

    /// Starts a program in a new session, with its output in `log`.
    ///
    /// # Errors
    /// As [`Process::spawn_inside`].
    pub fn spawn(words: &[String], log: &Path, marker: &str) -> Result<Self> {
        let out = append(log)?;
        let err = out.try_clone().context("duplicate the log")?;
        // `setsid` and `nsenter` execute the program in the same process, so the id does not
        // change.
        let mut child = Command::new("setsid")
            .args(words)
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(err)
            .spawn()
            .with_context(|| format!("start {}", words.join(" ")))?;
        let pid = i32::try_from(child.id()).context("a process number is positive")?;
        // Reaps the process, which would otherwise stay a zombie.
        std::thread::spawn(move || child.wait());
        Ok(Self {
            pid,
            marker: marker.to_owned(),
        })
    }

    /// Whether it is running.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        // One read(2): a second one finds nothing if the process ends in between.
        let read = |name: &str| {
            let mut text = vec![0; 64 << 10];
            let file = File::open(format!("/proc/{}/{name}", self.pid));
            let length = file.and_then(|mut it| it.read(&mut text)).unwrap_or(0);
            String::from_utf8_lossy(&text[..length]).into_owned()
        };
        let line = read("cmdline");
        if line.is_empty() {
            // Either a zombie, or in the middle of execve(2).
            let stat = read("stat");
            let fields = stat.rsplit(") ").next().unwrap_or_default();
            let mut fields = fields.split_whitespace();
            let (state, threads) = (fields.next(), fields.nth(16));
            return match state {
                // The first thread may have ended before the others, which keep all files open.
                Some("Z" | "X") => !matches!(threads, Some("0" | "1")),
                state => state.is_some(),
            };
        }
        line.contains(&self.marker)
    }

    /// Kills the process and waits for its end.
    pub fn kill(&self) {
        self.signal(Signal::KILL);
        let _ = self.wait_gone(Duration::from_secs(10));
    }

    /// Sends SIGTERM, and SIGKILL after `grace`; returns whether the process ended by itself.
    #[must_use]
    pub fn terminate(&self, grace: Duration) -> bool {
        self.signal(Signal::TERM);
        let graceful = self.wait_gone(grace).is_ok();
        if !graceful {
            self.kill();
        }
        graceful
    }

    /// Sends a signal, unless the process id was reused.
    pub fn signal(&self, signal: Signal) {
        let Some(pid) = Pid::from_raw(self.pid) else {
            return;
        };
        // Open the descriptor before the check, since it keeps referring to the same process.
        let Ok(descriptor) = pidfd_open(pid, PidfdFlags::empty()) else {
            return;
        };
        if self.is_alive() {
            let _ = pidfd_send_signal(&descriptor, signal);
        }
    }

    fn wait_gone(&self, limit: Duration) -> Result<()> {
        wait::until(limit, "the end of a process", || !self.is_alive())
    }
}

/// Every process inside a namespace.
///
/// # Errors
/// When there is no such namespace.
pub fn inside(namespace: &str) -> Result<Vec<Process>> {
    let identity = |path: &Path| fs::metadata(path).map(|it| (it.dev(), it.ino()));
    let wanted = identity(&crate::netns::path(namespace))
        .with_context(|| format!("look for the namespace {namespace}"))?;
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").context("list processes")?.flatten() {
        // Skip entries that are not processes, and processes that ended meanwhile.
        let pid = entry.file_name().to_str().and_then(|it| it.parse().ok());
        let own = identity(&entry.path().join("ns/net")).ok();
        if let Some(pid) = pid.filter(|_| own == Some(wanted)) {
            let marker = String::new();
            found.push(Process { pid, marker });
        }
    }
    Ok(found)
}

fn append(log: &Path) -> Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(log)
        .with_context(|| format!("open {}", log.display()))
}
