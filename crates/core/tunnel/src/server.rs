//! The control socket of the tunnel's process.
//!
//! A process can replace another one without a gap. It is started with a socket of another name, and gets sessions with
//! all nodes while the former one goes on. Then its socket gets the name of the former one's, and it reads from the
//! device, whose queues both have. The former process still delivers what is on the way, and ends.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant, UNIX_EPOCH};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::engine::Engine;
use crate::handover;
use crate::message::{Answer, Replaced, Request, Settings, read, write};

/// Interval at which the process looks whether its device exists, and its socket still has its name.
const LOOK: Duration = Duration::from_millis(250);
/// The same while it has yet to replace another one.
const SHORT_LOOK: Duration = Duration::from_millis(20);
/// Timeout for the rest of a request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a process may take to get as many sessions as the one that it replaces. Some nodes may just be away.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long packets of former sessions may still arrive.
const ON_THE_WAY: Duration = Duration::from_secs(1);
/// How long a process may stay on the port after another one has got its place: two looks, and the time for packets.
const LINGERS: Duration = Duration::from_secs(2);

/// Where the socket is, and whose name it is to have.
struct Place<'a> {
    wanted: &'a Path,
    bound: PathBuf,
    own: Option<(u64, u64)>,
}

impl Place<'_> {
    fn is_reached(&self) -> bool {
        self.own.is_some() && identity(self.wanted) == self.own
    }

    /// Whether the process may still get to its place.
    fn is_open(&self) -> bool {
        self.own.is_some() && identity(&self.bound) == self.own
    }

    /// Waits for the end of the process that has had the place before the present one: steering tells only two apart.
    /// Both sides of a replacement wait, since those of earlier releases do not.
    fn await_former(&self) {
        let renamed = fs::symlink_metadata(self.wanted).ok().and_then(|it| {
            let (seconds, nanos) = (
                it.ctime().try_into().ok()?,
                it.ctime_nsec().try_into().ok()?,
            );
            Some(UNIX_EPOCH + Duration::new(seconds, nanos))
        });
        if let Some(time) = renamed {
            sleep(LINGERS.saturating_sub(time.elapsed().unwrap_or_default()));
        }
    }
}

/// Runs the tunnel until netd ends it, or the device or the socket's name is gone. `listener` has the name `place`, or
/// gets it from the process that this one replaces, like the queues of the device: otherwise `open` opens them.
///
/// # Errors
/// When there is no device, or the kernel refuses to accept connections.
pub fn serve(
    open: impl FnOnce() -> io::Result<Vec<File>>,
    listener: OwnedFd,
    place: &Path,
) -> io::Result<()> {
    let listener = UnixListener::from(listener);
    let bound = listener.local_addr()?;
    let bound = bound.as_pathname().unwrap_or(place).to_owned();
    let place = Place {
        wanted: place,
        own: identity(&bound),
        bound,
    };
    let has_place = place.is_reached();
    let mut server = Server {
        engine: Engine::new(if has_place { open()? } else { Vec::new() }),
        has_place,
        started: Instant::now(),
        replaced: None,
        retired: None,
    };
    let ended = server.run(&listener, &place);
    for path in [place.wanted, &place.bound] {
        if place.own.is_some() && identity(path) == place.own {
            fs::remove_file(path)?;
        }
    }
    // The process ends now: all its sockets close at once, and not one after the other.
    std::mem::forget(server);
    ended
}

struct Server {
    engine: Engine,
    has_place: bool,
    started: Instant,
    /// The process to replace.
    replaced: Option<Replaced>,
    /// Since when another process is about to replace this one.
    retired: Option<Instant>,
}

impl Server {
    fn run(&mut self, listener: &UnixListener, place: &Place<'_>) -> io::Result<()> {
        // There is one netd; a former one has gone.
        let mut _watcher = None;
        while !self.engine.has_lost_device() && self.keeps_place(place)? {
            let mut sources = [PollFd::new(listener.as_fd(), PollFlags::POLLIN)];
            let look = if self.has_place { LOOK } else { SHORT_LOOK };
            let limit = PollTimeout::try_from(look).unwrap_or(PollTimeout::ZERO);
            if poll(&mut sources, limit).unwrap_or(0) == 0 {
                continue;
            }
            let (connection, _) = listener.accept()?;
            // A client that breaks off concerns nobody else.
            match self.answer(&connection, place) {
                Ok(Next::Keep) => _watcher = Some(connection),
                Ok(Next::End) => break,
                Ok(Next::GoOn) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Takes the place of another process when it is time, or leaves the own one. Returns whether to go on.
    fn keeps_place(&mut self, place: &Place<'_>) -> io::Result<bool> {
        if self
            .retired
            .is_some_and(|since| since.elapsed() > 2 * PATIENCE)
        {
            // The other one has failed.
            self.retired = None;
            self.engine.set_retiring(false);
        }
        if place.is_reached() {
            if !self.has_place {
                self.engine.set_reading(true);
                self.has_place = true;
            }
            return Ok(true);
        }
        if self.has_place {
            if self.retired.is_some() {
                // By now the other one reads from the device.
                sleep(LOOK);
                self.engine.set_reading(false);
                sleep(ON_THE_WAY);
            }
            return Ok(false);
        }
        let is_late = self.started.elapsed() > PATIENCE;
        if let Some(replaced) = self.replaced {
            let sessions = self.engine.status().sessions();
            if sessions >= replaced.sessions || is_late && sessions * 2 >= replaced.sessions {
                fs::rename(&place.bound, place.wanted)?;
                return self.keeps_place(place);
            }
        }
        Ok(place.is_open() && !is_late)
    }

    fn answer(&mut self, connection: &UnixStream, place: &Place<'_>) -> io::Result<Next> {
        connection.set_read_timeout(Some(TIMEOUT))?;
        connection.set_write_timeout(Some(TIMEOUT))?;
        let mut reader = BufReader::new(connection);
        let Some(request) = read(&mut reader)? else {
            return Ok(Next::GoOn);
        };
        let mut next = Next::GoOn;
        let mut refused = None;
        match request {
            Request::Configure(settings) => {
                if let Err(error) = self.configure(&settings, place) {
                    refused = Some(error.to_string());
                }
            }
            Request::Status => {}
            Request::Watch => next = Next::Keep,
            Request::Retire => {
                place.await_former();
                self.retired = Some(Instant::now());
                self.engine.set_retiring(true);
                handover::send(connection, self.engine.queues())?;
            }
            Request::End => next = Next::End,
        }
        let answer = refused.map_or_else(|| Answer::Status(self.engine.status()), Answer::Refused);
        write(&mut &*connection, &answer)?;
        Ok(next)
    }
}

impl Server {
    fn configure(&mut self, settings: &Settings, place: &Place<'_>) -> io::Result<()> {
        if settings.replaces.is_some() && self.replaced.is_none() && !self.has_place {
            place.await_former();
            self.engine = Engine::new(handover::take(place.wanted)?);
        }
        self.engine.configure(settings)?;
        self.replaced = settings.replaces.or(self.replaced);
        Ok(())
    }
}

enum Next {
    GoOn,
    Keep,
    End,
}

/// Device and inode of a socket's name.
fn identity(place: &Path) -> Option<(u64, u64)> {
    let metadata = fs::symlink_metadata(place).ok()?;
    Some((metadata.dev(), metadata.ino()))
}
