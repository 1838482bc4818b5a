//! `netd hold-sinks`: the process that keeps the data plane's sinks open, so that published ports can ask the host's firewall while
//! netd does not run.
//!
//! The sinks are its standard output and error, to which it writes nothing. Its standard input is a listening socket, and the first
//! connection to that ends it.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, Read as _};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::thread;
use std::time::Duration;

use tracing::warn;

const DIRECTORY: &str = "/run/netd";
const SUFFIX: &str = ".sinks";
/// Pause before a holder that has ended is replaced.
const RESTART: Duration = Duration::from_secs(1);
/// Time that a holder may take to end.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Replaces the holder of an earlier netd, and keeps a holder running from now on.
pub(crate) fn hold(instance: &str, sinks: [BorrowedFd<'_>; 2]) {
    let place = Path::new(DIRECTORY).join(format!("{instance}{SUFFIX}"));
    let sinks = sinks.map(|sink| sink.try_clone_to_owned());
    let keep = move || -> io::Result<()> {
        let [tcp, udp] = sinks;
        let (tcp, udp) = (tcp?, udp?);
        loop {
            start(&place, &tcp, &udp)?.wait()?;
            thread::sleep(RESTART);
        }
    };
    thread::spawn(move || {
        if let Err(error) = keep() {
            warn!(%error, "with a firewall on this host, published ports will refuse new connections while netd restarts");
        }
    });
}

fn start(place: &Path, tcp: &OwnedFd, udp: &OwnedFd) -> io::Result<Child> {
    end(place)?;
    let listener = UnixListener::bind(place)?;
    fs::set_permissions(place, Permissions::from_mode(0o600))?;
    Command::new("/proc/self/exe")
        .arg0("netd")
        .arg("hold-sinks")
        .arg(place)
        .env_clear()
        .current_dir("/")
        .process_group(0)
        .stdin(OwnedFd::from(listener))
        .stdout(tcp.try_clone()?)
        .stderr(udp.try_clone()?)
        .spawn()
}

/// Runs the holder.
pub fn run() -> io::Result<()> {
    let listener = UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    listener.accept().map(drop)
}

/// Ends the holder at this place, if there is one, and removes its socket.
pub fn end(place: &Path) -> io::Result<()> {
    // A holder that was killed refuses the connection.
    if let Ok(mut holder) = UnixStream::connect(place) {
        holder.set_read_timeout(Some(TIMEOUT))?;
        // A holder that is stopped ends when it runs again.
        drop(holder.read(&mut [0]));
    }
    match fs::remove_file(place) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// The sockets of the holders of one instance, or of all.
pub fn places(instance: Option<&str>) -> Vec<PathBuf> {
    let entries = fs::read_dir(DIRECTORY).into_iter().flatten().flatten();
    let is_wanted = |name: &str| {
        name.strip_suffix(SUFFIX)
            .is_some_and(|owner| instance.is_none_or(|wanted| wanted == owner))
    };
    let wanted = entries.filter(|entry| entry.file_name().to_str().is_some_and(is_wanted));
    wanted.map(|entry| entry.path()).collect()
}
