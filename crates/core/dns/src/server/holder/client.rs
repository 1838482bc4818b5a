//! netd's side: sockets inherited from the previous netd, and a thread that updates the holder. Callers never block on
//! the holder; a lost one is replaced and resynchronised.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::Index;
use dataplane::ResolverSockets;
use model::NodeName;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, SocketAddrUnix, SocketFlags, SocketType, bind, connect, listen, socket_with,
};
use tracing::warn;

use super::answers;
use super::held::Held;
use super::message::{self, Message};
use super::saved::{self, Names};
use crate::server::observer::Resolved;
use crate::server::thread::{IDLE_LOOK, LOOK};

/// Where holders are found.
const DIRECTORY: &str = "/run/netd";
/// Suffix after the instance in the holder's socket name.
const SUFFIX: &str = ".names";

/// Saving names takes at most one part in so many of the thread's time, however often they change.
const PAUSES: u32 = 10;

/// How long the holder may take for an answer.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

type Reports = tokio::sync::mpsc::Sender<Resolved>;

/// The holder of an instance, as netd has it.
#[derive(Debug)]
pub(crate) struct Client {
    commands: mpsc::Sender<HolderCommand>,
    /// Sockets inherited from the previous netd.
    left: Held,
}

#[derive(Debug)]
enum HolderCommand {
    Hold(PathBuf, ResolverSockets),
    Release(PathBuf),
    /// These names are in force, and the node has this one.
    Remember(NodeName, Arc<Index>),
    /// Another program has removed namespaces.
    Look,
}

impl Client {
    /// Takes over what the holder has, if there is one. `node` and `upstream` are what it has to know to
    /// answer in netd's place, and `reports` gets the answers that it has given.
    pub(crate) fn new(
        instance: &str,
        node: NodeName,
        upstream: Vec<SocketAddr>,
        reports: Option<Reports>,
    ) -> Self {
        let place = Path::new(DIRECTORY).join(format!("{instance}{SUFFIX}"));
        let (holder, left) = match meet(&place) {
            Ok((holder, left)) => (Some(holder), left),
            Err(_) => (None, Held::default()),
        };
        let (commands, received) = mpsc::channel();
        let keeper = Keeper {
            place,
            holder,
            process: None,
            held: Held::default(),
            failed: None,
            look_due: Instant::now() + LOOK,
            node,
            upstream,
            reports,
            unsaved: None,
            saved: None,
            due: Instant::now(),
        };
        let thread = std::thread::Builder::new().name("holder".to_owned());
        if let Err(error) = thread.spawn(move || keeper.follow(&received)) {
            warn!(%error, "DNS queries are refused while netd restarts");
        }
        Self { commands, left }
    }

    /// The sockets of a task that an earlier netd has opened.
    pub(crate) fn take(&mut self, namespace: &Path) -> Option<ResolverSockets> {
        self.left.take(namespace)
    }

    /// Has these held as well, in place of earlier ones of that namespace.
    pub(crate) fn hold(&self, namespace: PathBuf, sockets: ResolverSockets) {
        self.submit(HolderCommand::Hold(namespace, sockets));
    }

    /// Lets go of a task's sockets.
    pub(crate) fn release(&self, namespace: PathBuf) {
        self.submit(HolderCommand::Release(namespace));
    }

    /// Has these names answered while netd is away.
    pub(crate) fn remember(&self, node: NodeName, names: Arc<Index>) {
        self.submit(HolderCommand::Remember(node, names));
    }

    /// A function that has the sockets of removed namespaces released at once.
    pub(crate) fn notifier(&self) -> impl Fn() + Send + use<> {
        let commands = self.commands.clone();
        move || drop(commands.send(HolderCommand::Look))
    }

    /// Releases inherited sockets that are still unclaimed.
    pub(crate) fn release_left(&mut self) {
        let left = std::mem::take(&mut self.left);
        left.iter()
            .for_each(|(namespace, _)| self.release(namespace.to_owned()));
    }

    fn submit(&self, command: HolderCommand) {
        // A thread that failed to start has logged the error.
        let _ = self.commands.send(command);
    }
}

/// Keeps the holder up to date.
struct Keeper {
    place: PathBuf,
    holder: Option<OwnedFd>,
    /// The holder, if this netd has started it.
    process: Option<Child>,
    /// Sockets that the holder should have.
    held: Held,
    /// When there was none to be had.
    failed: Option<Instant>,
    /// When the holder and the namespaces are checked next.
    look_due: Instant,
    /// This node.
    node: NodeName,
    /// The resolvers to ask instead of the node's own.
    upstream: Vec<SocketAddr>,
    reports: Option<Reports>,
    /// The names in force, if they are not saved yet.
    unsaved: Option<Arc<Index>>,
    /// The names that the present holder has.
    saved: Option<Arc<Index>>,
    /// When they may be saved.
    due: Instant,
}

impl Keeper {
    fn follow(mut self, commands: &mpsc::Receiver<HolderCommand>) {
        loop {
            match commands.recv_timeout(self.command_timeout()) {
                Ok(HolderCommand::Hold(namespace, sockets)) => {
                    self.send(|holder| message::hold(holder, &namespace, &sockets));
                    self.held.insert(namespace, sockets);
                    self.ensure();
                    // The holder may have answered this task until now.
                    self.look_due = self.look_due.min(Instant::now() + LOOK);
                }
                Ok(HolderCommand::Look) => self.look_due = Instant::now(),
                Ok(HolderCommand::Release(namespace)) => {
                    self.send(|holder| message::release(holder, &namespace));
                    self.held.take(&namespace);
                }
                Ok(HolderCommand::Remember(node, names)) => {
                    self.saved.take_if(|_| node != self.node);
                    (self.node, self.unsaved) = (node, Some(names));
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if self.look_due <= Instant::now() {
                self.look();
            }
            if self.due <= Instant::now() {
                self.save();
            }
        }
    }

    /// Timeout for the next command.
    fn command_timeout(&self) -> Duration {
        let due = if self.unsaved.is_some() && self.holder.is_some() {
            self.due.min(self.look_due)
        } else {
            self.look_due
        };
        due.saturating_duration_since(Instant::now())
    }

    /// Saves the names only if a holder runs, because the holder removes the file.
    fn save(&mut self) {
        if self.holder.is_none() {
            return;
        }
        let Some(index) = self.unsaved.take() else {
            return;
        };
        // Most changes concern networks without a task on this node.
        if self
            .saved
            .replace(index.clone())
            .is_some_and(|it| it.has_views_of(&index, &self.node))
        {
            return;
        }
        let start = Instant::now();
        let names = Names {
            node: self.node.clone(),
            upstream: self.upstream.clone(),
            views: index.save(&self.node),
        };
        if let Err(error) = names.write(&saved::path(&self.place)) {
            warn!(%error, "DNS queries will wait while netd restarts");
            self.saved = None;
        }
        self.due = Instant::now() + start.elapsed() * PAUSES;
    }

    fn send(&mut self, write: impl FnOnce(&OwnedFd) -> io::Result<()>) {
        if self.holder.as_ref().is_some_and(|it| write(it).is_err()) {
            self.holder = None;
        }
    }

    /// Looks whether the holder is there, and has one if it is needed.
    fn look(&mut self) {
        for namespace in self.held.look() {
            self.send(|holder| message::release(holder, &namespace));
        }
        if let Some(reports) = &self.reports {
            for answer in answers::take(&self.place) {
                drop(reports.blocking_send(answer));
            }
        }
        if let Some(process) = &mut self.process {
            // One that has ended waits to be asked for its status.
            let _ = process.try_wait();
        }
        if self.holder.as_ref().is_some_and(has_gone) {
            self.holder = None;
            // It has removed what was there, which may have been written again meanwhile.
            saved::remove(&self.place);
        }
        self.ensure();
        // Until the first names are saved, a holder still answers for the previous netd.
        let is_settled = match self.holder {
            Some(_) => self.saved.is_some(),
            None => self.held.is_empty(),
        };
        self.look_due = Instant::now() + tick::delay(if is_settled { IDLE_LOOK } else { LOOK });
    }

    /// Has a holder if one is needed; after a failure not before some time has passed.
    fn ensure(&mut self) {
        let is_wanted = self.holder.is_none() && !self.held.is_empty();
        if is_wanted
            && self.failed.is_none_or(|failed| failed.elapsed() >= LOOK)
            && let Err(error) = self.replace()
        {
            warn!(%error, "DNS queries would be refused if netd restarted now");
            self.failed = Some(Instant::now());
        }
    }

    fn replace(&mut self) -> io::Result<()> {
        let (holder, left) = match meet(&self.place) {
            Ok(met) => met,
            Err(_) => {
                self.process = Some(start(&self.place)?);
                meet(&self.place)?
            }
        };
        for (namespace, _) in left.iter() {
            message::release(&holder, namespace)?;
        }
        for (namespace, sockets) in self.held.iter() {
            message::hold(&holder, namespace, sockets)?;
        }
        self.holder = Some(holder);
        self.unsaved = self.unsaved.take().or(self.saved.take());
        Ok(())
    }
}

/// Whether the peer has closed a connection on which it never sends.
fn has_gone(holder: &OwnedFd) -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    let now = Timespec::default();
    let mut ends = [PollFd::new(holder, PollFlags::IN)];
    poll(&mut ends, Some(&now)).is_ok_and(|ready| ready > 0)
}

/// Connects to the holder, and takes what it has.
pub(super) fn meet(place: &Path) -> io::Result<(OwnedFd, Held)> {
    let holder = socket()?;
    set_socket_timeout(&holder, Timeout::Recv, Some(REPLY_TIMEOUT))?;
    set_socket_timeout(&holder, Timeout::Send, Some(REPLY_TIMEOUT))?;
    connect(&holder, &SocketAddrUnix::new(place)?)?;
    let mut left = Held::default();
    loop {
        match message::receive(&holder)? {
            Some(Message::Hold(namespace, sockets)) => left.insert(namespace, sockets),
            Some(Message::End) => return Ok((holder, left)),
            Some(Message::Release(_)) => {}
            None => return Err(io::ErrorKind::ConnectionReset.into()),
        }
    }
}

fn start(place: &Path) -> io::Result<Child> {
    let listener = listen_at(place)?;
    Command::new("/proc/self/exe")
        .arg0("netd")
        .arg("hold")
        .arg(place)
        .env_clear()
        .current_dir("/")
        .stdin(Stdio::from(listener))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
}

pub(super) fn listen_at(place: &Path) -> io::Result<OwnedFd> {
    match fs::remove_file(place) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let listener = socket()?;
    bind(&listener, &SocketAddrUnix::new(place)?)?;
    fs::set_permissions(place, Permissions::from_mode(0o600))?;
    listen(&listener, 1)?;
    Ok(listener)
}

fn socket() -> io::Result<OwnedFd> {
    let (unix, packets) = (AddressFamily::UNIX, SocketType::SEQPACKET);
    Ok(socket_with(unix, packets, SocketFlags::CLOEXEC, None)?)
}

/// The holders of an instance, or of all; those too of which nothing is left but names.
pub fn places(instance: Option<&str>) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(DIRECTORY).into_iter().flatten().flatten();
    let mut places = BTreeSet::new();
    for entry in entries {
        let name = entry.file_name();
        let name = name.to_str().unwrap_or_default();
        let of = name
            .strip_suffix(SUFFIX)
            .or_else(|| name.strip_suffix(saved::SUFFIX));
        if let Some(of) = of
            && instance.is_none_or(|instance| instance == of)
        {
            places.insert(Path::new(DIRECTORY).join(format!("{of}{SUFFIX}")));
        }
    }
    places
}

/// Whether a holder can be ended: no netd has to do with it.
pub fn is_free(place: &Path) -> bool {
    meet(place).map_or_else(|error| was_killed(&error), |_| true)
}

/// Ends a holder, and returns when its name is gone.
///
/// # Errors
/// When netd has to do with it.
pub fn end(place: &Path) -> io::Result<()> {
    match meet(place) {
        Ok((holder, _)) => {
            message::end(&holder)?;
            while message::receive(&holder)?.is_some() {}
            Ok(())
        }
        Err(error) if was_killed(&error) => {
            saved::remove(place);
            match fs::remove_file(place) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                Ok(()) | Err(_) => Ok(()),
            }
        }
        Err(error) => Err(error),
    }
}

/// Whether a holder has left its name, or what it answers by, without an end.
fn was_killed(error: &io::Error) -> bool {
    let kinds = [io::ErrorKind::ConnectionRefused, io::ErrorKind::NotFound];
    kinds.contains(&error.kind())
}
