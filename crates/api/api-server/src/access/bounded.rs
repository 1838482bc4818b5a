//! A limit for the connections of a listener, and a means to end each of them.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use axum::serve::Listener;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

/// A listener with a limited number of connections. Further clients wait in the kernel's backlog.
#[derive(Debug)]
pub struct Bounded<L> {
    listener: L,
    free: Arc<Semaphore>,
}

/// A connection of a [`Bounded`] listener.
#[derive(Debug)]
pub struct Connection<S> {
    /// Shared with the tasks of `ends`, which take it.
    open: Arc<Mutex<Option<(S, OwnedSemaphorePermit)>>>,
    ends: JoinSet<()>,
}

impl<L> Bounded<L> {
    /// Accepts at most `max` connections at a time.
    pub fn new(listener: L, max: usize) -> Self {
        let free = Arc::new(Semaphore::new(max));
        Self { listener, free }
    }
}

impl<L: Listener> Listener for Bounded<L> {
    type Io = Connection<L::Io>;
    type Addr = L::Addr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        let permit = self.free.clone().acquire_owned().await;
        let permit = permit.expect("the semaphore is never closed");
        let (stream, address) = self.listener.accept().await;
        let connection = Connection {
            open: Arc::new(Mutex::new(Some((stream, permit)))),
            ends: JoinSet::new(),
        };
        (connection, address)
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        self.listener.local_addr()
    }
}

impl<S: Send + 'static> Connection<S> {
    /// Closes the connection once `end` is ready, also an upgraded one that is neither read nor written.
    pub(super) fn end_when(&mut self, end: impl Future<Output = ()> + Send + 'static) {
        let open = Arc::downgrade(&self.open);
        self.ends.spawn(async move {
            end.await;
            if let Some(open) = open.upgrade() {
                open.lock().unwrap_or_else(PoisonError::into_inner).take();
            }
        });
    }
}

impl<S: Unpin> Connection<S> {
    fn poll<T>(
        &mut self,
        context: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        // This has the caller woken at the end.
        let _ = self.ends.poll_join_next(context);
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        match &mut *open {
            Some((stream, _)) => poll(Pin::new(stream), context),
            None => Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into())),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Connection<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll(context, |it, context| it.poll_read(context, buffer))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Connection<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(context, |it, context| it.poll_write(context, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(context, S::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(context, S::poll_shutdown)
    }
}
