//! The threads of the tunnel's process.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle, sleep};
use std::time::Duration;

use crate::message::{Settings, Status, program};
use crate::peer::PeerTable;
use crate::socket::TunnelSocket;
use crate::steering::SocketGroup;
use crate::worker::{Shared, Worker, tick};

/// Interval of timers; those of the protocol are in seconds.
const TICK: Duration = Duration::from_millis(100);
/// Longer than any packet without data.
const ROOM: usize = 2048;

/// The tunnel, while it has a port.
pub(crate) struct Engine {
    queues: Vec<File>,
    sockets: SocketGroup,
    running: Option<Running>,
}

struct Running {
    port: u16,
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl Engine {
    /// An engine for the queues of a TUN device, which must not block.
    pub(crate) fn new(queues: Vec<File>) -> Self {
        let sockets = u32::try_from(queues.len()).unwrap_or(1);
        Self {
            queues,
            sockets: SocketGroup::default().next(sockets),
            running: None,
        }
    }

    /// Takes new settings. Sessions go on unless the port changes.
    pub(crate) fn configure(&mut self, settings: &Settings) -> io::Result<()> {
        let is_same = |it: &&Running| it.port == settings.port;
        let running = match self.running.take().filter(|it| is_same(&it)) {
            Some(running) => running,
            None => {
                if let Some(before) = settings.replaces {
                    self.sockets = before.sockets.next(self.sockets.sockets);
                }
                self.start(settings)?
            }
        };
        let next = running.shared.peers.load().next(settings);
        running.shared.peers.store(Arc::new(next));
        self.running = Some(running);
        Ok(())
    }

    fn start(&self, settings: &Settings) -> io::Result<Running> {
        let port = settings.port;
        let shared = Arc::new(Shared::default());
        let peers = PeerTable::with_parity(self.sockets.parity);
        shared.peers.store(Arc::new(peers));
        let is_reading = settings.replaces.is_none();
        shared.is_reading.store(is_reading, Ordering::Relaxed);
        let mut workers = Vec::new();
        for queue in &self.queues {
            let socket = TunnelSocket::bind(port)?;
            if workers.is_empty()
                && let Some(before) = settings.replaces
            {
                before.sockets.share(self.sockets, &socket)?;
            }
            workers.push(Worker {
                shared: shared.clone(),
                device: queue.try_clone()?,
                socket: Arc::new(socket),
            });
        }
        let mut threads = Vec::new();
        if let Some(first) = workers.first() {
            let (shared, socket) = (shared.clone(), first.socket.clone());
            threads.push(spawn("timers", move || run_timers(&shared, &socket))?);
        }
        for worker in workers {
            threads.push(spawn("packets", move || worker.run())?);
        }
        Ok(Running {
            port,
            shared,
            threads,
        })
    }

    /// Whether to leave handshakes to another process.
    pub(crate) fn set_retiring(&self, is_retiring: bool) {
        if let Some(running) = &self.running {
            let shared = &running.shared;
            shared.is_retiring.store(is_retiring, Ordering::Relaxed);
        }
    }

    /// Whether to take packets from the device, which another process may read as well.
    pub(crate) fn set_reading(&self, is_reading: bool) {
        if let Some(running) = &self.running {
            let shared = &running.shared;
            shared.is_reading.store(is_reading, Ordering::Relaxed);
        }
    }

    pub(crate) fn queues(&self) -> &[File] {
        &self.queues
    }

    /// Whether another program has deleted the device.
    pub(crate) fn has_lost_device(&self) -> bool {
        let shared = self.running.as_ref().map(|it| &it.shared);
        shared.is_some_and(|it| it.has_lost_device.load(Ordering::Relaxed))
    }

    pub(crate) fn status(&self) -> Status {
        let shared = self.running.as_ref().map(|it| &it.shared);
        Status {
            implementation: "netd".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            peers: shared.map_or(Vec::new(), |it| it.peers.load().status()),
            failures: shared.map_or_else(Default::default, |it| it.failures.read()),
            program: program(),
            sockets: self.sockets,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.shared.is_ending.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // A thread that has panicked has ended as well.
            let _ = thread.join();
        }
    }
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    thread::Builder::new().name(name.to_owned()).spawn(run)
}

fn run_timers(shared: &Shared, socket: &TunnelSocket) {
    let mut room = vec![0; ROOM];
    while !shared.is_ending.load(Ordering::Relaxed) {
        tick(shared, socket, &mut room);
        sleep(TICK);
    }
}

#[cfg(test)]
mod tests;
