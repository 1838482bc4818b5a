//! A process that also holds the tasks' DNS sockets, and answers from the saved names while netd is
//! down. netd starts it from its own binary; it outlives netd, and passes the sockets to the next
//! netd that connects. It keeps answering until that netd takes over, task by task.
//!
//! It ends when it has nothing to hold: namespaces that are gone take their sockets with them. While netd is
//! connected, netd reports those, and the holder sleeps.

mod answers;
mod client;
mod held;
mod message;
mod saved;
mod serving;

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Instant;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{SocketFlags, accept_with};

pub(crate) use client::Client;
pub use client::{end, is_free, places};
pub(super) use held::Held;
use message::Message;
use serving::Serving;

use super::thread::{LOOK, identity};

/// Holds sockets until there are none; `listener` is bound to `place`.
///
/// # Errors
/// When the peer's credentials cannot be read.
pub fn run(listener: OwnedFd, place: &Path) -> io::Result<()> {
    // Signals to netd's terminal are for netd.
    let _ = rustix::process::setsid();
    super::names::open_many_files();
    Holder::new(listener).hold(place)
}

struct Holder {
    listener: OwnedFd,
    /// One at a time; the next one waits to be accepted.
    netd: Option<OwnedFd>,
    held: Held,
    looked: Instant,
    /// While no netd answers.
    serving: Option<Serving>,
}

/// Whether to go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    GoOn,
    End,
}

impl Holder {
    fn new(listener: OwnedFd) -> Self {
        Self {
            listener,
            netd: None,
            held: Held::default(),
            looked: Instant::now(),
            serving: None,
        }
    }

    fn hold(mut self, place: &Path) -> io::Result<()> {
        let own = identity(place);
        loop {
            let is_called = self.wait()?;
            let next = match (is_called, self.netd.is_some()) {
                (true, true) => self.hear(place),
                (true, false) => self.meet(),
                (false, false) if self.held.is_empty() => Next::End,
                (false, _) => Next::GoOn,
            };
            if self.netd.is_none() && self.looked.elapsed() >= LOOK {
                self.held.look();
                self.looked = Instant::now();
            }
            if identity(place) != own {
                // Another holder owns the socket name, so this one is unreachable.
                return Ok(());
            }
            if next == Next::End {
                // Before listener and connection close: a netd that sees that finds no name.
                saved::remove(place);
                return std::fs::remove_file(place);
            }
        }
    }

    /// Waits for a connection or message from netd; false on timeout or interruption.
    fn wait(&self) -> io::Result<bool> {
        let caller = self.netd.as_ref().unwrap_or(&self.listener);
        let look = Timespec {
            tv_sec: LOOK.as_secs().cast_signed(),
            tv_nsec: 0,
        };
        let mut waiting = [PollFd::new(caller, PollFlags::IN)];
        match poll(&mut waiting, self.netd.is_none().then_some(&look)) {
            Err(rustix::io::Errno::INTR) => Ok(false),
            called => Ok(called? > 0),
        }
    }

    /// Gives a netd that has come everything there is.
    fn meet(&mut self) -> Next {
        if let Ok(netd) = accept_with(&self.listener, SocketFlags::CLOEXEC) {
            self.held.look();
            let mut held = self.held.iter();
            let told = held.try_for_each(|(namespace, it)| message::hold(&netd, namespace, it));
            self.netd = told
                .and_then(|()| message::end(&netd))
                .is_ok()
                .then_some(netd);
        }
        Next::GoOn
    }

    /// Handles a message from netd.
    fn hear(&mut self, place: &Path) -> Next {
        let said = self.netd.as_ref().map(message::receive);
        match said {
            Some(Ok(Some(Message::Hold(namespace, sockets)))) => {
                self.leave(&namespace);
                self.held.insert(namespace, sockets);
            }
            Some(Ok(Some(Message::Release(namespace)))) => {
                self.leave(&namespace);
                self.held.take(&namespace);
            }
            Some(Ok(Some(Message::End))) => return Next::End,
            // It has ended, or is none.
            Some(Ok(None) | Err(_)) | None => {
                self.netd = None;
                self.serving = Serving::start(place, &self.held);
            }
        }
        Next::GoOn
    }

    /// Leaves a task to netd, which answers it from now on.
    fn leave(&mut self, namespace: &Path) {
        let is_last = |serving: &mut Serving| serving.leave(namespace);
        if self.serving.as_mut().is_some_and(is_last) {
            self.serving = None;
        }
    }
}

#[cfg(test)]
mod tests;
