//! Keeps host commands from netd's sockets. They share the host's file system, where a socket outside netd's own directories
//! cannot be hidden from them: it may be created anew.

use std::path::{Path, PathBuf};
use std::{fs, io};

use api::Caller;
use axum::serve::Listener;
use tokio::net::unix::SocketAddr;
use tokio::net::{UnixListener, UnixStream};

/// A listener that closes connections of host commands.
#[derive(Debug)]
pub(super) struct Clients {
    pub(super) listener: UnixListener,
    /// The state directory; `None` if the socket's own directory is hidden from host commands.
    pub(super) hidden: Option<Landmark>,
}

/// A directory by which the file system of another process is told from this one's.
#[derive(Debug)]
pub(super) struct Landmark {
    path: PathBuf,
    /// The path without links, as it was last resolved: an absolute link below `/proc/PID/root` leads out of that root.
    canonical: Option<PathBuf>,
}

impl Landmark {
    pub(super) fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            canonical: None,
        }
    }

    /// Whether the process has the same directory at this path.
    fn is_seen_by(&mut self, pid: i32) -> io::Result<bool> {
        let own = super::identity(&self.path.join("."))?;
        let is_same = |path: &PathBuf| {
            let inside = format!("/proc/{pid}/root{}/.", path.display());
            super::identity(Path::new(&inside)).map(|it| it == own)
        };
        if matches!(self.canonical.as_ref().map(is_same), Some(Ok(true))) {
            return Ok(true);
        }
        is_same(self.canonical.insert(self.path.canonicalize()?))
    }
}

impl Listener for Clients {
    type Io = UnixStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (UnixStream, SocketAddr) {
        loop {
            let (stream, address) = Listener::accept(&mut self.listener).await;
            // A process that has ended cannot be identified.
            let is_refused = |hidden| is_confined(&stream, hidden).unwrap_or(true);
            if !self.hidden.as_mut().is_some_and(is_refused) {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// The process at the other end.
pub(super) fn caller(stream: &UnixStream) -> Caller {
    stream
        .peer_cred()
        .map_or(Caller::Unknown, |it| Caller::Process {
            uid: it.uid(),
            pid: it.pid().and_then(|it| it.try_into().ok()),
        })
}

/// Whether the peer is a task with the host's root directory, but without `hidden`. A container has the socket only if the
/// operator has mounted it there.
fn is_confined(stream: &UnixStream, hidden: &mut Landmark) -> io::Result<bool> {
    // Processes outside netd's PID namespace have no number.
    let Some(pid) = stream.peer_cred()?.pid().filter(|it| *it > 0) else {
        return Ok(false);
    };
    // The usual case first: control groups take long to read.
    if hidden.is_seen_by(pid).unwrap_or(false) {
        return Ok(false);
    }
    if !fs::read_to_string(format!("/proc/{pid}/cgroup"))?.contains("/netd-") {
        return Ok(false);
    }
    Ok(Landmark::new(Path::new("/")).is_seen_by(pid)? && !hidden.is_seen_by(pid)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn landmark_follows_a_link_that_changes() {
        let root = tempfile::tempdir().unwrap();
        let link = root.path().join("state");
        let mut landmark = Landmark::new(&link);
        let pid = std::process::id().try_into().unwrap();
        assert!(landmark.is_seen_by(pid).is_err());
        for name in ["old", "new"] {
            let target = root.path().canonicalize().unwrap().join(name);
            fs::create_dir(&target).unwrap();
            symlink(&target, &link).unwrap();
            assert!(landmark.is_seen_by(pid).unwrap());
            assert_eq!(landmark.canonical, Some(target));
            fs::remove_file(&link).unwrap();
        }
    }
}
