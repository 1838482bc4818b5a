//! `netd hold-api`: the process that keeps the listening sockets open.
//!
//! It is connected to one netd, at first by its standard input. While it has none, it refuses clients with an explanation, and
//! passes the sockets to the first process that connects to its own socket. It ends when that process sends a byte, when
//! another holder has replaced it, or when the files of all sockets are gone.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::net::sockopt::socket_peercred;

use super::socket::{Socket, receive, send};

/// The directory of the holders' own sockets. Tasks do not see it.
const DIRECTORY: &str = "/run/netd";
const SUFFIX: &str = ".api";
/// Timeout for an answer of the holder, and for the request of a client.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a holder without a netd looks for its files.
const INTERVAL: Timespec = Timespec {
    tv_sec: 1,
    tv_nsec: 0,
};
const REFUSAL: &str = r#"{"message":"netd is not running: see `systemctl status netd`"}"#;

/// The socket of an instance's holder.
pub(crate) fn place(instance: &str) -> PathBuf {
    Path::new(DIRECTORY).join(format!("{instance}{SUFFIX}"))
}

/// The sockets of the holders of one instance, or of all.
pub(crate) fn places(instance: Option<&str>) -> Vec<PathBuf> {
    let entries = fs::read_dir(DIRECTORY).into_iter().flatten().flatten();
    let is_wanted = |path: &PathBuf| match instance {
        Some(instance) => *path == place(instance),
        None => path.to_string_lossy().ends_with(SUFFIX),
    };
    entries.map(|it| it.path()).filter(is_wanted).collect()
}

/// Starts a holder. It leaves the clients to this process for as long as the returned connection lasts.
pub(super) fn start(place: &Path, sockets: &[Socket]) -> io::Result<(Child, UnixStream)> {
    fs::create_dir_all(DIRECTORY)?;
    // If the file stays, bind says why.
    let _ = fs::remove_file(place);
    let own = Socket::new(place, UnixListener::bind(place)?)?;
    fs::set_permissions(place, Permissions::from_mode(0o600))?;
    own.listener.set_nonblocking(true)?;
    let (netd, holder) = UnixStream::pair()?;
    let all: Vec<_> = [&own].into_iter().chain(sockets).collect();
    send(&netd, &all)?;
    let process = Command::new("/proc/self/exe")
        .arg0("netd")
        .arg("hold-api")
        .arg(place)
        .env_clear()
        .current_dir("/")
        .process_group(0)
        .stdin(OwnedFd::from(holder))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    Ok((process, netd))
}

/// Connects to a holder, and receives its sockets.
pub(super) fn meet(place: &Path) -> io::Result<(UnixStream, Vec<Socket>)> {
    let holder = UnixStream::connect(place)?;
    holder.set_read_timeout(Some(TIMEOUT))?;
    let sockets = receive(&holder)?;
    Ok((holder, sockets))
}

/// Whether [`meet`] has failed because the holder has a netd.
pub(super) fn is_busy(error: &io::Error) -> bool {
    error.kind() == ErrorKind::UnexpectedEof
}

/// Whether [`end`] would succeed.
pub(crate) fn is_free(place: &Path) -> bool {
    meet(place).map_or_else(|it| it.kind() == ErrorKind::ConnectionRefused, |_| true)
}

/// Ends a holder, and returns when its sockets are gone.
///
/// # Errors
/// When there is none, or its netd runs.
pub(crate) fn end(place: &Path) -> io::Result<()> {
    match meet(place) {
        Ok((mut holder, _)) => {
            holder.write_all(b"e")?;
            holder.read(&mut [0]).map(drop)
        }
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => fs::remove_file(place),
        Err(error) => Err(error),
    }
}

/// Runs the holder.
pub(crate) fn run() -> io::Result<()> {
    let netd = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut sockets = receive(&netd)?.into_iter();
    let own = sockets.next().ok_or(ErrorKind::InvalidData)?;
    let (mut sockets, mut netd): (Vec<_>, _) = (sockets.collect(), Some(netd));
    loop {
        wait(&own, netd.as_ref(), &sockets)?;
        if let Some(connection) = &mut netd {
            connection.set_nonblocking(true)?;
            match connection.read(&mut [0]) {
                Ok(1) => break,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    drop(own.listener.accept());
                    continue;
                }
                Ok(_) | Err(_) => netd = None,
            }
        }
        if !own.is_current() {
            return Ok(());
        }
        sockets.retain(Socket::is_current);
        if sockets.is_empty() {
            break;
        }
        if let Ok((caller, _)) = own.listener.accept() {
            let all: Vec<_> = sockets.iter().collect();
            netd = send(&caller, &all).is_ok().then_some(caller);
            continue;
        }
        let clients: Vec<_> = sockets.iter().flat_map(|it| it.listener.accept()).collect();
        if clients.iter().any(|(client, _)| is_netd(client)) {
            break;
        }
        for (client, _) in clients {
            // Without a thread the connection is closed.
            let _ = thread::Builder::new().spawn(move || refuse(client));
        }
    }
    sockets.iter().chain([&own]).for_each(Socket::remove);
    Ok(())
}

/// Waits for a connection to the holder's own socket, and for the netd or else for clients.
fn wait(own: &Socket, netd: Option<&UnixStream>, sockets: &[Socket]) -> io::Result<()> {
    let mut all = vec![own.listener.as_fd()];
    match netd {
        Some(netd) => all.push(netd.as_fd()),
        None => all.extend(sockets.iter().map(|it| it.listener.as_fd())),
    }
    let all = all.iter().map(|it| PollFd::new(it, PollFlags::IN));
    let mut all: Vec<_> = all.collect();
    retry_on_intr(|| poll(&mut all, netd.is_none().then_some(&INTERVAL)))?;
    Ok(())
}

/// Whether the client is a netd that wants the path but does not ask this holder: one of another instance.
/// It connects to see whether the socket is in use, and retries for two seconds.
fn is_netd(client: &UnixStream) -> bool {
    socket_peercred(client).is_ok_and(|peer| {
        let name = fs::read_to_string(format!("/proc/{}/comm", peer.pid.as_raw_nonzero()));
        peer.uid.is_root() && name.is_ok_and(|it| it == "netd\n")
    })
}

/// Tells a client of Docker that netd is down. Clients of netd's own API know that from a closed connection.
fn refuse(mut client: UnixStream) -> io::Result<()> {
    client.set_read_timeout(Some(TIMEOUT))?;
    let mut start = [0; 4096];
    let length = client.read(&mut start)?;
    let start = String::from_utf8_lossy(&start[..length]);
    let mut words = start.split(' ');
    let (method, path) = (words.next(), words.next().unwrap_or_default());
    if path.starts_with(api::path::PREFIX) {
        return Ok(());
    }
    let body = if method == Some("HEAD") { "" } else { REFUSAL };
    let answer = format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        REFUSAL.len()
    );
    client.write_all(answer.as_bytes())?;
    client.shutdown(Shutdown::Write)?;
    // Unread bytes would reset the connection before the client has read the answer.
    io::copy(&mut client, &mut io::sink()).map(drop)
}
