//! Accepts the clients' connections, from the first update until SIGTERM.
//!
//! One thread accepts for all. Threads that raced for a shared listener would leave a burst of connections with the first to wake.

use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::Signal;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::connection::Listener;
use crate::log::log;
use crate::socket;
use crate::worker::{Accepted, Workers};

/// The pause when the process or the kernel has no room for another socket.
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Listeners {
    plain: tokio::net::TcpListener,
    tls: tokio::net::TcpListener,
    /// Each connection holds a permit. Without one, clients wait in the kernel's queue.
    permits: Arc<Semaphore>,
    limit: u32,
}

impl Listeners {
    pub(crate) fn new(plain: TcpListener, tls: TcpListener, limit: u32) -> io::Result<Self> {
        let register = |listener: TcpListener| {
            listener.set_nonblocking(true)?;
            socket::configure(&listener)?;
            tokio::net::TcpListener::from_std(listener)
        };
        Ok(Self {
            plain: register(plain)?,
            tls: register(tls)?,
            permits: Semaphore::new(limit as usize).into(),
            limit,
        })
    }

    /// Returns when the last connection has closed after the signal.
    pub(crate) async fn serve(
        self,
        workers: &Workers,
        updated: &Notify,
        mut stop: Signal,
    ) -> anyhow::Result<()> {
        tokio::select! {
            biased;
            () = updated.notified() => {}
            _ = stop.recv() => return Ok(()),
        }
        tokio::select! {
            result = self.accept_all(workers) => result?,
            _ = stop.recv() => {}
        }
        // Closing a listener resets the connections in its queue.
        for (socket, listener) in [(self.plain, Listener::Plain), (self.tls, Listener::Tls)] {
            let socket = socket.into_std()?;
            for _ in 0..self.limit {
                let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
                    break;
                };
                match socket.accept() {
                    Ok((stream, peer)) => {
                        stream.set_nonblocking(true)?;
                        workers.serve(accepted(stream, peer, listener, permit))?;
                    }
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(_) => break,
                }
            }
        }
        workers.stop();
        drop(self.permits.acquire_many(self.limit).await?);
        Ok(())
    }

    async fn accept_all(&self, workers: &Workers) -> anyhow::Result<()> {
        let mut has_reported = false;
        loop {
            let permit = Arc::clone(&self.permits).acquire_owned().await?;
            let (result, listener) = tokio::select! {
                result = self.plain.accept() => (result, Listener::Plain),
                result = self.tls.accept() => (result, Listener::Tls),
            };
            match result.and_then(|(stream, peer)| Ok((stream.into_std()?, peer))) {
                Ok((stream, peer)) => workers.serve(accepted(stream, peer, listener, permit))?,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if !std::mem::replace(&mut has_reported, true) {
                        log!("accept a connection (reported once): {error}");
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }
}

fn accepted(
    stream: TcpStream,
    peer: SocketAddr,
    listener: Listener,
    permit: OwnedSemaphorePermit,
) -> Accepted {
    // A connection that was queued before the proxy started has not inherited it.
    let _ = stream.set_nodelay(true);
    let peer = peer.ip().to_canonical();
    Accepted {
        stream,
        peer,
        listener,
        permit,
    }
}
