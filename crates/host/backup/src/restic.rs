//! One run of restic(1). It ends with its caller or with netd, and when it stops making progress.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use crate::access::Access;
use crate::error::RepositoryError;

/// If the input ends without a line, restic is interrupted, so that it removes its lock. It must not share netd's
/// protection from the kernel's OOM killer.
const SUPERVISE: &str = r#"exec 3<&0
{ read -r _ <&3 || { trap '' INT; kill -INT 0; sleep 3; kill -KILL 0; }; } >/dev/null 2>&1 &
echo 500 2>/dev/null >/proc/self/oom_score_adj
exec restic "$@" <"${INPUT:-/dev/null}" 3<&-"#;
/// The shell's status for a missing program.
const NOT_FOUND: i32 = 127;
/// Reads and writes that count as progress. Retries and lines of status take less.
const PROGRESS_BYTES: u64 = 256 << 10;
/// Time without progress for commands that read little, and for the others.
const STALL: [Duration; 2] = [Duration::from_secs(20), Duration::from_secs(120)];
const ERROR_LINES: usize = 6;
/// In the output of `backup --json` for a file that cannot be read. restic would go on, and save a partial snapshot.
pub(crate) const UNREADABLE: &str = r#""message_type":"error""#;

/// Errors that end a run. restic would try a full disk again for many minutes, and since 0.18 also a missing bucket.
const FINAL: [&str; 3] = [
    UNREADABLE,
    "no space left on device",
    "bucket does not exist",
];

/// The output of a run so far.
pub(crate) enum Output<'a> {
    Line(&'a str),
    /// The bytes that it has read; once a second.
    Read(u64),
}

pub(crate) async fn run(
    access: &Access,
    directory: &Path,
    arguments: &[&str],
    mut show: impl FnMut(Output<'_>),
) -> Result<(), RepositoryError> {
    let mut child = Command::new("sh")
        .args(["-c", SUPERVISE, "restic"])
        .args(arguments)
        .args(&access.arguments)
        .env_clear()
        .envs(
            std::env::vars_os()
                .filter(|(name, _)| ["PATH", "HOME", "TMPDIR"].iter().any(|it| name == it)),
        )
        .envs(access.variables.iter().cloned())
        .env("RESTIC_PROGRESS_FPS", "1")
        .current_dir(directory)
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let pipes = child
        .stdin
        .take()
        .zip(child.stdout.take())
        .zip(child.stderr.take());
    let ((mut lifeline, output), errors) = pipes.ok_or_else(|| io::Error::other("no pipes"))?;
    let (mut output, mut errors) = (
        BufReader::new(output).split(b'\n'),
        BufReader::new(errors).split(b'\n'),
    );
    let (command, pid) = (arguments[0].to_owned(), child.id().unwrap_or_default());
    let limit = STALL[usize::from(!["cat", "init", "snapshots", "unlock"].contains(&arguments[0]))];
    let (mut tail, mut progress) = (VecDeque::new(), (0, Instant::now()));
    let text = |tail: VecDeque<String>| access.redact(&Vec::from(tail).join("; "));
    let mut tick = std::pin::pin!(sleep(Duration::from_secs(1)));
    let mut is_open = [true; 2];
    while is_open != [false; 2] {
        tokio::select! {
            line = output.next_segment(), if is_open[0] => match line? {
                Some(line) => show(Output::Line(&String::from_utf8_lossy(&line))),
                None => is_open[0] = false,
            },
            line = errors.next_segment(), if is_open[1] => match line? {
                Some(line) => keep(&mut tail, &String::from_utf8_lossy(&line)),
                None => is_open[1] = false,
            },
            () = &mut tick => {
                tick.set(sleep(Duration::from_secs(1)));
                let [read, written] = transferred(pid).unwrap_or_default();
                show(Output::Read(read));
                if read == 0 || read + written > progress.0 + PROGRESS_BYTES {
                    progress = (read + written, Instant::now());
                }
            }
        }
        if progress.1.elapsed() > limit {
            return Err(RepositoryError::Stalled {
                seconds: limit.as_secs(),
                output: text(tail),
            });
        }
        if tail
            .back()
            .is_some_and(|line| FINAL.iter().any(|text| line.contains(text)))
        {
            return Err(match text(tail) {
                output if is_missing(&output) => RepositoryError::Missing(access.location.clone()),
                output => RepositoryError::Restic { command, output },
            });
        }
    }
    let status = child.wait().await?;
    // Otherwise the watcher ends a little later.
    let _ = lifeline.write_all(b"\n").await;
    match text(tail) {
        // It lists the others, and a restore would take an older one.
        output if command == "snapshots" && output.contains("load snapshot") => {
            Err(RepositoryError::Unreadable(output))
        }
        _ if status.success() => Ok(()),
        _ if status.code() == Some(NOT_FOUND) => Err(RepositoryError::NotInstalled),
        output if output.contains("wrong password") => {
            Err(RepositoryError::WrongPassword(access.location.clone()))
        }
        output if is_missing(&output) => Err(RepositoryError::Missing(access.location.clone())),
        output if output.contains("already locked") => Err(RepositoryError::Locked(output)),
        output if output.is_empty() => Err(RepositoryError::Restic {
            command,
            output: status.to_string(),
        }),
        output => Err(RepositoryError::Restic { command, output }),
    }
}

/// Whether restic has reached the location and found no repository. Only releases since 0.17 have an exit status for that.
fn is_missing(output: &str) -> bool {
    let absences = [
        "no such file",
        "file does not exist",
        "key does not exist",
        "repository does not exist",
    ];
    output.contains("bucket does not exist")
        || output.contains("unable to open config file")
            && absences.iter().any(|text| output.contains(text))
}

/// Keeps the last lines, without Go's stack traces.
fn keep(tail: &mut VecDeque<String>, line: &str) {
    if !line.trim().is_empty()
        && !["\t", "github.com/", "golang.org/", "runtime.", "main."]
            .iter()
            .any(|it| line.starts_with(it))
    {
        tail.push_back(line.trim().to_owned());
        tail.drain(..tail.len().saturating_sub(ERROR_LINES));
    }
}

/// The bytes that a process has read and written, on sockets too.
fn transferred(pid: u32) -> Option<[u64; 2]> {
    let text = fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
    let mut numbers = text.split_whitespace().filter_map(|it| it.parse().ok());
    Some([numbers.next()?, numbers.next()?])
}
