//! One pass of rsync(1) through a tunnel.
//!
//! The sender is a daemon, since only that changes its root: a container that swaps a directory for a symbolic link
//! during the pass cannot make it read files of the host.

use std::ffi::OsStr;
use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context as _, Result, ensure};
use rpc::{Tunnel, VolumeOffer};
use tokio::io::{AsyncReadExt as _, Interest};
use tokio::net::UnixStream;
use tokio::process::{ChildStdout, Command};
use tokio::time::sleep;

use workloads::host::{random, read_tail, shim};

const CONFIG: &str = "\
log file = /dev/null
reverse lookup = no
[volume]
path = %VOLUME%
use chroot = yes
read only = yes
uid = 0
gid = 0
numeric ids = yes
munge symlinks = no
";

/// Hands the client's connection to netd, through descriptor 3. A relay would copy all data twice more.
const CONNECT: &str = r#"exec "$NETD_SHIM" pass >&3"#;

/// Exit codes for files that have changed or vanished during a pass.
const INCOMPLETE: [i32; 2] = [23, 24];

/// Capacity of a pipe with pages of up to 64 KiB.
const PIPE_BYTES: usize = 1 << 20;
/// Time between two reads of the progress. rsync prints a line for each file, and a wake-up for each slows small files down.
const PROGRESS_PAUSE: Duration = Duration::from_millis(10);

/// How a pass finds the files that differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    /// As [`Self::Running`], and whole files are sent without checksums or temporary names: the last pass compares them.
    First,
    /// By sizes and times, while tasks change them.
    Running,
    /// By content: a write through mmap(2) may change neither size nor times.
    Content,
    /// By sizes and times, once the content is equal.
    Attributes,
}

/// How far a pass is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) bytes: u64,
    pub(super) files: u64,
    /// It grows while rsync lists directories.
    pub(super) known_files: u64,
}

impl Progress {
    /// Takes a line of `--info=progress2`: `4096 3% 1.2MB/s 0:00:01 (xfr#2, to-chk=5/8)`. Within a file it has no counts.
    fn after(self, line: &str) -> Option<Self> {
        let bytes = line.split_whitespace().next()?.parse().ok()?;
        let counts = || {
            let (left, all) = line
                .split_once("-chk=")?
                .1
                .split_once(')')?
                .0
                .split_once('/')?;
            let all: u64 = all.parse().ok()?;
            Some((all.saturating_sub(left.parse().ok()?), all))
        };
        let (files, known_files) = counts().unwrap_or((self.files, self.known_files));
        Some(Self {
            bytes,
            files,
            known_files,
        })
    }
}

/// Makes sure that rsync is installed.
pub(super) async fn check() -> Result<()> {
    let version = Command::new("rsync").arg("--version").output().await;
    version.map(drop).context("start rsync (is it installed?)")
}

/// A socket for this process, and its other end for a child.
pub(super) fn pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (near, far) = std::os::unix::net::UnixStream::pair()?;
    near.set_nonblocking(true)?;
    Ok((UnixStream::from_std(near)?, far.into()))
}

/// The daemon's settings, until this is dropped.
struct ConfigFile(PathBuf);

impl Drop for ConfigFile {
    fn drop(&mut self) {
        // It is in a directory for temporary files.
        let _ = fs::remove_file(&self.0);
    }
}

/// Serves the files of a directory. The settings go beside netd's `socket`: a full disk is a reason to move a volume.
pub(super) async fn send(directory: &Path, socket: &Path, tunnel: Tunnel) -> Result<()> {
    let config = ConfigFile(socket.with_added_extension(format!("rsyncd-{:x}", random())));
    fs::File::create_new(&config.0)?.write_all(CONFIG.as_bytes())?;
    let (near, far) = pair()?;
    let _daemon = Command::new("rsync")
        .args(["--daemon", "--config"])
        .arg(&config.0)
        .env("VOLUME", directory)
        .stdout(far.try_clone()?)
        .stdin(far)
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    Ok(tunnel.send_files(near).await?)
}

/// Connects the tunnel with the socket that [`CONNECT`] sends.
async fn relay(from: UnixStream, tunnel: Tunnel) -> Result<()> {
    let receiving = from.async_io(Interest::READABLE, || runtime::descriptor::receive(&from));
    // It may be a TCP socket, which is read and written alike.
    let socket = std::os::unix::net::UnixStream::from(receiving.await?);
    socket.set_nonblocking(true)?;
    Ok(tunnel.join(UnixStream::from_std(socket)?).await?)
}

/// Makes a directory equal to the one that is served, but for the offer's sparse files; `show` gets its progress.
pub(super) async fn fetch(
    directory: &Path,
    tunnel: Tunnel,
    (comparison, offer): (Comparison, &VolumeOffer),
    show: impl Fn(Progress),
) -> Result<Progress> {
    check().await?;
    let (near, far) = pair()?;
    let mut command = Command::new("sh");
    command
        .args(["-c", "exec rsync \"$@\" 3<&0 </dev/null", "rsync"])
        .args(["--archive", "--hard-links", "--acls", "--xattrs"])
        .args(["--numeric-ids", "--delete", "--modify-window=-1"])
        .args(["--info=progress2", "--no-human-readable"]);
    // With it rsync looks for zeros in all data, and writes small blocks.
    if !offer.is_dense {
        command.arg("--sparse");
    }
    for path in &offer.sparse {
        command.arg(OsStr::from_bytes(&[b"--exclude=/", &path[..]].concat()));
    }
    command.args(match comparison {
        Comparison::First => &["--checksum-choice=none", "--inplace"][..],
        Comparison::Content => &["--checksum", "--inplace"],
        Comparison::Running | Comparison::Attributes => &[],
    });
    let mut child = command
        .args(["rsync://owner/volume/", "./"])
        .current_dir(directory)
        .env("RSYNC_CONNECT_PROG", CONNECT)
        .env("NETD_SHIM", shim())
        .stdin(far)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    // It has the child's end of the socket.
    drop(command);
    let (output, errors) = child
        .stdout
        .take()
        .zip(child.stderr.take())
        .context("no pipes")?;
    let running = async {
        let mut relay = Box::pin(relay(near, tunnel));
        tokio::select! {
            status = child.wait() => (status, None),
            ended = &mut relay => (child.wait().await, ended.err()),
        }
    };
    let showing = follow(output, show);
    let ((status, broken), progress, errors) = tokio::join!(running, showing, read_tail(errors));
    let status = status?;
    let is_incomplete = status.code().is_some_and(|it| INCOMPLETE.contains(&it));
    let broken = broken.map(|it| format!("the connection with the owner: {it}; "));
    ensure!(
        status.success()
            || is_incomplete && matches!(comparison, Comparison::First | Comparison::Running),
        "{}{errors}",
        broken.unwrap_or_default()
    );
    Ok(progress)
}

/// Shows the progress in rsync's output, and returns the last.
async fn follow(mut output: ChildStdout, show: impl Fn(Progress)) -> Progress {
    let (mut progress, mut buffer) = (Progress::default(), vec![0; PIPE_BYTES]);
    while let Ok(length @ 1..) = output.read(&mut buffer).await {
        // rsync writes each line at once, and a read empties the pipe.
        let text = String::from_utf8_lossy(&buffer[..length]);
        progress = text
            .rsplit('\r')
            .find_map(|it| progress.after(it))
            .unwrap_or(progress);
        show(progress);
        sleep(PROGRESS_PAUSE).await;
    }
    progress
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_has_bytes_and_files() {
        let first = Progress::default()
            .after("  4096   3%  1.20MB/s  0:00:01 (xfr#2, ir-chk=5/8)")
            .unwrap();
        assert_eq!((first.bytes, first.files, first.known_files), (4096, 3, 8));
        let within = first.after("  8192   6%  1.20MB/s  0:00:01  ").unwrap();
        assert_eq!(
            within,
            Progress {
                bytes: 8192,
                ..first
            }
        );
        assert_eq!(first.after(""), None);
    }
}
