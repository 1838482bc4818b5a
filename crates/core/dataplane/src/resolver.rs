//! Name servers of tasks: opens their sockets in the tasks' namespaces, and writes the
//! `resolv.conf` files for `ip netns exec`. The caller answers the queries.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::{SocketAddr, SocketAddrV4, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};

use rustix::net::sockopt::set_socket_recv_buffer_size_force;

use crate::desired::Resolver;
use crate::kernel::netlink::{Netlink, NetlinkError};
use crate::kernel::netns::{Netns, NetnsError};
use crate::lock;
use crate::lower::resolv_conf::{FILE, FILES, HEADER, RESOLVER_ADDRESS};
use crate::names::Names;

/// Preferred ports: stable across restarts, so that connected clients continue to work, and outside
/// of the ephemeral range (`ip_local_port_range`).
const PORTS: std::ops::Range<u16> = 61_053..61_061;

/// Size of the receive buffer for queries in bytes.
const RECEIVE_BUFFER: usize = 1 << 20;

/// Index of the loopback interface in every namespace.
pub(crate) const LOOPBACK: u32 = 1;

/// Name prefix of temporary files, followed by the instance name.
const TEMPORARY: &str = "resolv.conf.netd-";

/// The sockets of one name server.
#[derive(Debug)]
pub struct ResolverSockets {
    /// UDP.
    pub udp: UdpSocket,
    /// TCP.
    pub tcp: TcpListener,
}

impl ResolverSockets {
    /// The ports of the sockets.
    ///
    /// # Errors
    /// When a port cannot be read.
    pub fn resolver(&self) -> Result<Resolver, ListenError> {
        let port = |address: io::Result<SocketAddr>| address.map(|it| it.port());
        Ok(Resolver {
            udp: port(self.udp.local_addr()).map_err(ListenError::Socket)?,
            tcp: port(self.tcp.local_addr()).map_err(ListenError::Socket)?,
        })
    }

    /// Duplicates the sockets.
    ///
    /// # Errors
    /// When the process has too many open files.
    pub fn try_clone(&self) -> Result<Self, ListenError> {
        Ok(Self {
            udp: self.udp.try_clone().map_err(ListenError::Socket)?,
            tcp: self.tcp.try_clone().map_err(ListenError::Socket)?,
        })
    }
}

/// The sockets cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The namespace does not exist, or cannot be entered.
    #[error("enter the task's namespace")]
    Namespace(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// Its loopback interface cannot be brought up.
    #[error("bring up the task's loopback interface")]
    Loopback(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// No port is free, or the process has too many open files.
    #[error("listen on {RESOLVER_ADDRESS}")]
    Socket(#[source] io::Error),
}

impl From<NetnsError> for ListenError {
    fn from(error: NetnsError) -> Self {
        Self::Namespace(Box::new(error))
    }
}

impl From<NetlinkError> for ListenError {
    fn from(error: NetlinkError) -> Self {
        Self::Loopback(Box::new(error))
    }
}

/// Opens the sockets of a name server in a task's namespace. Must be called inside a tokio runtime.
///
/// # Errors
/// When the namespace or a socket cannot be opened.
pub async fn open_resolver_sockets(namespace: &Path) -> Result<ResolverSockets, ListenError> {
    let namespace = Netns::open(namespace)?;
    match namespace.run(open)? {
        // The address is only available while the loopback interface is up.
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
            Netlink::open_in(&namespace)??.set_up(LOOPBACK).await?;
            namespace.run(open)?.map_err(ListenError::Socket)
        }
        opened => opened.map_err(ListenError::Socket),
    }
}

fn open() -> io::Result<ResolverSockets> {
    let sockets = ResolverSockets {
        udp: bind_first_free(UdpSocket::bind)?,
        tcp: bind_first_free(TcpListener::bind)?,
    };
    set_socket_recv_buffer_size_force(&sockets.udp, RECEIVE_BUFFER)?;
    sockets.udp.set_nonblocking(true)?;
    sockets.tcp.set_nonblocking(true)?;
    Ok(sockets)
}

fn bind_first_free<T>(bind: impl Fn(SocketAddrV4) -> io::Result<T>) -> io::Result<T> {
    let bind = |port| bind(SocketAddrV4::new(RESOLVER_ADDRESS, port));
    for port in PORTS {
        match bind(port) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            outcome => return outcome,
        }
    }
    bind(0)
}

/// The present files of an instance. A desired file that exists but belongs to another program
/// counts as present.
pub(crate) fn observe(
    wanted: &BTreeMap<PathBuf, String>,
    names: &Names,
) -> BTreeMap<PathBuf, String> {
    let mut files = own_files(names);
    for (path, text) in wanted {
        if !files.contains_key(path) && path.symlink_metadata().is_ok() {
            files.insert(path.clone(), text.clone());
        }
    }
    files
}

/// Whether a file exists that belongs to another program.
pub(crate) fn is_foreign(path: &Path, names: &Names) -> bool {
    let text = fs::read_to_string(path).unwrap_or_default();
    path.symlink_metadata().is_ok() && instance_of(FILE, &text) != Some(names.instance())
}

/// Removes the files of an instance, because the name servers are unreachable.
pub(crate) fn remove_files(names: &Names) {
    for path in own_files(names).keys() {
        if let Err(error) = remove(path) {
            tracing::debug!(path = %path.display(), %error, "a file stays");
        }
    }
}

/// The files of an instance. Unreadable files are ignored: tasks work without them.
fn own_files(names: &Names) -> BTreeMap<PathBuf, String> {
    let written = all_files().unwrap_or_default().into_iter();
    let own = written.filter(|(_, (instance, _))| instance == names.instance());
    own.map(|(path, (_, text))| (path, text)).collect()
}

/// The files of every instance, with the instance name and the text; includes temporary files left
/// by killed processes.
pub(crate) fn all_files() -> io::Result<BTreeMap<PathBuf, (String, String)>> {
    let directories = match fs::read_dir(FILES) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        directories => directories?,
    };
    let mut files = BTreeMap::new();
    for directory in directories {
        // Skip files that disappeared meanwhile, and those that are not text.
        let entries = fs::read_dir(directory?.path()).into_iter().flatten();
        let names = entries
            .flatten()
            .map(|entry| (entry.path(), entry.file_name()));
        for (path, name) in names {
            let name = name.to_string_lossy();
            if !name.starts_with(FILE) {
                continue;
            }
            let text = fs::read_to_string(&path).unwrap_or_default();
            if let Some(instance) = instance_of(&name, &text) {
                files.insert(path, (instance.to_owned(), text));
            }
        }
    }
    Ok(files)
}

/// The instance that wrote a file. Temporary files are identified by name, since they may be empty.
fn instance_of<'a>(name: &'a str, text: &'a str) -> Option<&'a str> {
    let marked = text.strip_prefix(HEADER).and_then(|it| it.split_once(':'));
    let marked = marked.map(|(instance, _)| instance);
    name.strip_prefix(TEMPORARY)
        .or(marked.filter(|_| name == FILE))
}

/// Writes a file atomically.
pub(crate) fn write(path: &Path, text: &str) -> io::Result<()> {
    let _host = lock_host()?;
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    let temporary = path.with_file_name(format!(
        "{TEMPORARY}{}",
        instance_of(FILE, text).unwrap_or_default()
    ));
    let written = fs::write(&temporary, text).and_then(|()| fs::rename(&temporary, path));
    written.inspect_err(|_| drop(delete(&temporary)))
}

/// Removes a file, and its directories if they are empty.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    let _host = lock_host()?;
    delete(path)
}

fn delete(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    for directory in path.ancestors().skip(1).take(2) {
        if fs::remove_dir(directory).is_err() {
            break;
        }
    }
    Ok(())
}

/// Prevents other instances from removing a directory that was just created.
fn lock_host() -> io::Result<fs::File> {
    let lock = lock::host(Path::new(lock::DIRECTORY));
    lock.map_err(|problem| io::Error::other(problem.to_string()))
}
