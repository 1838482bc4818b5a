//! Keeps host commands from netd's sockets. They share the host's file system, where a socket outside netd's own directories
//! cannot be hidden from them: it is created anew with each start.

use std::path::{Path, PathBuf};
use std::{fs, io};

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
    /// Known from the first use on: the directory may be created after the socket.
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
        // An absolute link below /proc/PID/root would lead back to this process's root.
        let path = match &mut self.canonical {
            Some(known) => known,
            unknown @ None => unknown.insert(self.path.canonicalize()?),
        };
        let inside = format!("/proc/{pid}/root{}/.", path.display());
        Ok(super::identity(Path::new(&inside))? == super::identity(path)?)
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
