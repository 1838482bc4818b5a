//! netd's side of the control socket.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::{self, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::message::{Answer, Request, Settings, Status, read, write};

/// Sockets of all instances.
const DIRECTORY: &str = "/run/netd";
const SUFFIX: &str = ".tunnel";
/// The name of a process that is about to replace another one ends with this, too.
const NEXT: &str = "-next";
/// Timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Access to the process of an instance.
#[derive(Clone, Debug)]
pub struct Client {
    place: PathBuf,
}

impl Client {
    #[must_use]
    pub fn new(instance: &str) -> Self {
        let place = Path::new(DIRECTORY).join(format!("{instance}{SUFFIX}"));
        Self { place }
    }

    /// Access to the process that is about to replace this one.
    #[must_use]
    pub fn successor(&self) -> Self {
        let mut place = self.place.clone().into_os_string();
        place.push(NEXT);
        Self {
            place: place.into(),
        }
    }

    /// The path of the socket.
    #[must_use]
    pub fn place(&self) -> &Path {
        &self.place
    }

    /// Binds the socket for a new process, in place of one that was killed.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub fn listen(&self) -> io::Result<OwnedFd> {
        fs::create_dir_all(DIRECTORY)?;
        match fs::remove_file(&self.place) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let listener = UnixListener::bind(&self.place)?;
        fs::set_permissions(&self.place, Permissions::from_mode(0o600))?;
        Ok(listener.into())
    }

    /// Whether the process runs.
    #[must_use]
    pub fn is_running(&self) -> bool {
        UnixStream::connect(&self.place).is_ok()
    }

    /// Configures the tunnel.
    ///
    /// # Errors
    /// When the process does not run, or refuses the settings.
    pub fn configure(&self, settings: Settings) -> io::Result<Status> {
        self.ask(&Request::Configure(settings))
    }

    /// # Errors
    /// When the process does not run.
    pub fn status(&self) -> io::Result<Status> {
        self.ask(&Request::Status)
    }

    /// Blocks until the process has ended, if it runs.
    pub fn wait_for_end(&self) {
        let Ok(mut connection) = UnixStream::connect(&self.place) else {
            return;
        };
        if write(&mut &connection, &Request::Watch).is_ok() {
            // After the answer nothing comes but the end.
            let _ = io::copy(&mut connection, &mut io::sink());
        }
    }

    /// Ends the process.
    ///
    /// # Errors
    /// When the process does not run.
    pub fn end(&self) -> io::Result<()> {
        self.ask(&Request::End).map(drop)
    }

    fn ask(&self, request: &Request) -> io::Result<Status> {
        let connection = UnixStream::connect(&self.place)?;
        connection.set_read_timeout(Some(TIMEOUT))?;
        connection.set_write_timeout(Some(TIMEOUT))?;
        write(&mut &connection, request)?;
        match read(BufReader::new(&connection))? {
            Some(Answer::Status(status)) => Ok(status),
            Some(Answer::Refused(reason)) => Err(io::Error::other(reason)),
            None => Err(io::ErrorKind::ConnectionReset.into()),
        }
    }
}

/// Clients of all processes of an instance, or of all instances; also of those that were killed.
#[must_use]
pub fn places(instance: Option<&str>) -> Vec<Client> {
    let entries = fs::read_dir(DIRECTORY).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let instances: BTreeSet<String> = names
        .filter_map(|name| Some(name.strip_suffix(SUFFIX)?.to_owned()))
        .filter(|name| instance.is_none_or(|it| it == name))
        .collect();
    instances.iter().map(|it| Client::new(it)).collect()
}
