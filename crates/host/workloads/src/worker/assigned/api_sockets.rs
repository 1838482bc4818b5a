//! The sockets of services with the label `netd.api`: `api/SERVICE/docker.sock` in the state directory.
//!
//! Tasks mount their service's directory, so they also see the socket that the next netd binds. Everyone may use a socket, but
//! only root can enter `api`.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use control::{Assignment, Service, Task, has_api_socket};
use model::Id;
use model::spec::{Mount, Process, Source};
use tokio::sync::watch;
use tracing::warn;

use crate::host::lock;

/// A service's directory as its tasks see it.
const TARGET: &str = "/run/netd-api";
const SOCKET: &str = "docker.sock";

/// Listeners that do not block, by service.
pub(super) type Listeners = BTreeMap<Id, Arc<UnixListener>>;

#[derive(Debug)]
pub(super) struct ApiSockets {
    root: PathBuf,
    /// Services that have a directory.
    directories: Mutex<BTreeSet<Id>>,
    pub(super) listeners: watch::Sender<Listeners>,
}

impl ApiSockets {
    pub(super) fn open(state: &Path) -> Self {
        let root = state.join("api");
        let entries = fs::read_dir(&root).into_iter().flatten().flatten();
        let found = entries.filter_map(|it| it.file_name().to_str()?.parse().ok());
        Self {
            directories: Mutex::new(found.collect()),
            root,
            listeners: watch::Sender::default(),
        }
    }

    /// Binds and closes sockets. A directory stays while its service has tasks here: they may get the label again.
    pub(super) fn follow(&self, assignment: &Assignment) {
        let is_labelled =
            |it: &&Arc<Task>| has_api_socket(assignment.get::<Service>(it.service), it);
        let wanted = assignment.tasks().filter(is_labelled);
        let wanted: BTreeSet<_> = wanted.map(|it| it.service).collect();
        let mut directories = lock(&self.directories);
        self.listeners.send_if_modified(|listeners| {
            if listeners.keys().eq(&wanted) {
                return false;
            }
            listeners.retain(|service, _| wanted.contains(service));
            for &service in &wanted {
                if let Entry::Vacant(entry) = listeners.entry(service) {
                    directories.insert(service);
                    match self.bind(service) {
                        Ok(listener) => _ = entry.insert(Arc::new(listener)),
                        Err(error) => {
                            warn!(%service, %error, "cannot create the API socket of a service");
                        }
                    }
                }
            }
            true
        });
        directories.retain(|service| {
            let is_used = assignment.tasks().any(|it| it.service == *service);
            if !is_used {
                // Leftovers are harmless, and the next netd tries again.
                let directory = self.directory(*service);
                let _ = fs::remove_file(directory.join(SOCKET));
                let _ = fs::remove_dir(directory);
            }
            is_used
        });
    }

    /// Gives a task's container the directory of its service, and `DOCKER_HOST` unless it sets that itself.
    pub(super) fn mount(&self, service: Id, process: &mut Process) -> Result<()> {
        let Some(container) = &mut process.container else {
            return Ok(());
        };
        ensure!(
            self.listeners.borrow().contains_key(&service),
            "the socket for the label netd.api could not be created: see the log of netd"
        );
        container.mounts.push(Mount {
            target: TARGET.to_owned(),
            is_read_only: true,
            source: Source::Bind {
                path: self.directory(service).display().to_string(),
                propagation: None,
            },
            subpath: None,
            recursion: None,
            tmpfs_options: Vec::new(),
            creates_source: false,
        });
        let variable = format!("DOCKER_HOST=unix://{TARGET}/{SOCKET}");
        process.environment.insert(0, variable);
        Ok(())
    }

    fn directory(&self, service: Id) -> PathBuf {
        self.root.join(service.to_string())
    }

    fn bind(&self, service: Id) -> io::Result<UnixListener> {
        let directory = self.directory(service);
        for (path, mode) in [(&self.root, 0o700), (&directory, 0o755)] {
            fs::create_dir_all(path)?;
            fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        // The real path may exceed the 107 bytes of an address.
        let opened = File::open(&directory)?;
        let socket = format!("/proc/self/fd/{}/{SOCKET}", opened.as_raw_fd());
        // If the socket of an earlier netd stays, binding reports it.
        let _ = fs::remove_file(&socket);
        let listener = UnixListener::bind(&socket)?;
        fs::set_permissions(&socket, Permissions::from_mode(0o666))?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    }
}
