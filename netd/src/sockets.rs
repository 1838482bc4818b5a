//! The unix sockets of the APIs, which outlive netd.
//!
//! A bind mount refers to the inode of a socket, and no process can listen on that inode again once its listener is closed. So a
//! second process keeps the listeners open ([`holder`]). Each netd takes them from the holder of its predecessor, and starts a
//! holder of its own release.

pub(crate) mod holder;
mod socket;

use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, bail};
use api_server::{BindError, Server};
use rustix::io::Errno;
use rustix::process::getegid;
use tokio::time::sleep;
use tracing::warn;

use crate::config::Config;
use socket::Socket;

/// For how long the socket of a netd that was killed may seem to be in use: it closes when the last of
/// its threads, and of the programs that it was about to start, has ended.
const SUCCESSION: Duration = Duration::from_secs(2);
/// Pause before a holder that has ended is replaced.
const RESTART: Duration = Duration::from_secs(1);

/// The sockets of a netd that starts.
#[derive(Debug)]
pub(crate) struct Sockets {
    /// The holder's own socket; `None` if the holder belongs to a netd that runs.
    place: Option<PathBuf>,
    /// The previous holder, which accepts no clients while this connection lasts.
    predecessor: Option<UnixStream>,
    inherited: Vec<Socket>,
    used: Vec<Socket>,
}

impl Sockets {
    /// Takes the sockets that an earlier netd of the instance has left.
    pub(crate) async fn inherit(instance: &str) -> Self {
        let (place, deadline) = (holder::place(instance), Instant::now() + SUCCESSION);
        let mut met = holder::meet(&place);
        while met.as_ref().is_err_and(holder::is_busy) && Instant::now() < deadline {
            sleep(SUCCESSION / 100).await;
            met = holder::meet(&place);
        }
        let is_busy = met.as_ref().is_err_and(holder::is_busy);
        let (predecessor, inherited) = met.ok().unzip();
        Self {
            place: (!is_busy).then_some(place),
            predecessor,
            inherited: inherited.unwrap_or_default(),
            used: Vec::new(),
        }
    }

    /// Listens at a path, with the inherited socket if there is one.
    pub(crate) async fn listen(&mut self, path: &Path, config: &Config) -> Result<Server> {
        let context = || format!("listen on {}", path.display());
        let server = match self.inherited.iter().position(|it| it.is_at(path)) {
            Some(found) => {
                let listener = self.inherited.swap_remove(found).listener;
                // Clients see the process that has called listen(2) last as their peer: `netd shutdown` signals it.
                rustix::net::listen(&listener, -1).with_context(context)?;
                // The settings may have given it to another group.
                chown(path, None, Some(getegid().as_raw())).with_context(context)?;
                Server::inherit(path, listener)?
            }
            None => self.bind(path).await?,
        };
        let socket = server.listener().and_then(|it| Socket::new(path, it));
        self.used.push(socket.with_context(context)?);
        Ok(server.guarded(&config.hidden(), &config.state_dir))
    }

    /// Creates a socket, also in the place of a netd that has been killed this moment.
    async fn bind(&self, path: &Path) -> Result<Server, BindError> {
        let deadline = Instant::now() + SUCCESSION;
        loop {
            match Server::bind(path) {
                Err(BindError::InUse { .. })
                    if self.place.is_some() && Instant::now() < deadline =>
                {
                    sleep(SUCCESSION / 100).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Fails if another program has a socket at the path. That program notices nothing: a connection to `docker.socket` would
    /// make systemd start dockerd.
    pub(crate) fn ensure_free(&self, path: &Path) -> Result<()> {
        // The kernel compares the types of sockets before it connects them.
        let probe = UnixDatagram::unbound()?.connect(path);
        let is_bound = probe.is_err_and(|it| Errno::from_io_error(&it) == Some(Errno::PROTOTYPE));
        if is_bound && !self.inherited.iter().any(|it| it.is_at(path)) {
            bail!("another process listens on {}", path.display());
        }
        Ok(())
    }

    /// Removes the inherited sockets that no setting names any more, and keeps a holder running for the others.
    pub(crate) fn hold(self) {
        self.inherited.iter().for_each(Socket::remove);
        let Some(place) = self.place else {
            return warn!("another netd of this instance runs: the sockets end with this one");
        };
        let mut started = holder::start(&place, &self.used);
        drop(self.predecessor);
        thread::spawn(move || {
            loop {
                match started {
                    Ok((mut process, _connection)) => drop(process.wait()),
                    Err(error) => {
                        return warn!(%error, "containers lose the API's socket when netd restarts");
                    }
                }
                thread::sleep(RESTART);
                started = holder::start(&place, &self.used);
            }
        });
    }
}

/// Gives a socket to a group, if that exists and the service manager has not chosen another one.
pub(crate) fn share(socket: &Path, group: &str) -> io::Result<()> {
    let groups = match fs::read_to_string("/etc/group") {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        groups => groups?,
    };
    if fs::metadata(socket)?.gid() != 0 {
        return Ok(());
    }
    chown(socket, None, group_id(&groups, group))
}

fn group_id(groups: &str, name: &str) -> Option<u32> {
    let mut lines = groups.lines();
    let rest = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    rest.split(':').nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn only_a_listener_occupies_a_path_and_it_gets_no_connection() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("docker.sock");
        let sockets = Sockets::inherit("without-a-holder").await;
        sockets.ensure_free(&path).unwrap();
        let dockerd = UnixListener::bind(&path).unwrap();
        sockets.ensure_free(&path).unwrap_err();
        dockerd.set_nonblocking(true).unwrap();
        assert_eq!(dockerd.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
        drop(dockerd);
        sockets.ensure_free(&path).unwrap();
    }

    #[test]
    fn groups_are_found_by_their_whole_name() {
        let groups = "root:x:0:\ndockers:x:7:\ndocker:x:998:ann,bob\n";
        assert_eq!(group_id(groups, "docker"), Some(998));
        assert_eq!(group_id(groups, "dock"), None);
    }
}
