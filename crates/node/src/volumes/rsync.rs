//! One pass of rsync(1) through a tunnel.
//!
//! The sender is a daemon, since only that changes its root: a container that swaps a directory for a symbolic link
//! during the pass cannot make it read files of the host.

use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{fs, io};

use anyhow::{Context as _, Result, ensure};
use rpc::{Pass, Tunnel};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::process::Command;

use crate::host::{random, read_tail};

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

/// Connects the client with its descriptor 3, and ends when either side does.
const CONNECT: &str = "exec 4<&0; cat <&4 >&3 & cat <&3; kill $! 2>/dev/null";

/// Exit codes for files that have changed or vanished during a pass.
const INCOMPLETE: [i32; 2] = [23, 24];

/// Makes sure that rsync is installed.
pub(super) async fn check() -> Result<()> {
    let version = Command::new("rsync").arg("--version").output().await;
    version.map(drop).context("start rsync (is it installed?)")
}

/// A socket for this process, and its other end for a child.
fn pair() -> io::Result<(UnixStream, OwnedFd)> {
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
    Ok(tunnel.join(near).await?)
}

/// Makes a directory equal to the one that is served; `show` gets the bytes so far.
pub(super) async fn fetch(
    directory: &Path,
    tunnel: Tunnel,
    pass: Pass,
    show: impl Fn(u64),
) -> Result<()> {
    check().await?;
    let (near, far) = pair()?;
    let mut command = Command::new("sh");
    command
        .args(["-c", "exec rsync \"$@\" 3<&0 </dev/null", "rsync"])
        .args([
            "--archive",
            "--hard-links",
            "--acls",
            "--xattrs",
            "--sparse",
        ])
        .args(["--numeric-ids", "--delete", "--modify-window=-1"])
        .args(["--info=progress2", "--no-human-readable"]);
    if pass == Pass::Last {
        // A write through mmap(2) may change neither size nor times.
        command.args(["--checksum", "--inplace"]);
    }
    let mut child = command
        .args(["rsync://owner/volume/", "./"])
        .current_dir(directory)
        .env("RSYNC_CONNECT_PROG", CONNECT)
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
        let mut relay = Box::pin(tunnel.join(near));
        tokio::select! {
            status = child.wait() => (status, None),
            ended = &mut relay => (child.wait().await, ended.err()),
        }
    };
    let showing = async {
        let mut lines = BufReader::new(output).split(b'\r');
        while let Ok(Some(line)) = lines.next_segment().await {
            let line = String::from_utf8_lossy(&line);
            let bytes = line.split_whitespace().next();
            bytes
                .and_then(|it| it.parse().ok())
                .into_iter()
                .for_each(&show);
        }
    };
    let ((status, broken), (), errors) = tokio::join!(running, showing, read_tail(errors));
    let status = status?;
    let is_incomplete = status.code().is_some_and(|it| INCOMPLETE.contains(&it));
    let broken = broken.map(|it| format!("the connection with the owner: {it}; "));
    ensure!(
        status.success() || is_incomplete && pass != Pass::Last,
        "{}{errors}",
        broken.unwrap_or_default()
    );
    Ok(())
}
