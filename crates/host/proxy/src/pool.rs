//! The connections of one thread to one port of a task.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};
use std::{future, io};

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::task::{self, AbortHandle};
use tokio::time;

use crate::upload::Upload;
use crate::{limits, socket};

pub(crate) struct Pool {
    address: SocketAddr,
    is_h2c: bool,
    /// Whether the task has left. It then gets no request, and no connection is kept.
    is_retired: Cell<bool>,
    /// The idle HTTP/1.1 connections, the oldest first.
    idle: RefCell<VecDeque<(Instant, Single)>>,
    /// The h2c connections that take new streams. Each lease has a further reference.
    shared: RefCell<Vec<Rc<Shared>>>,
    /// Lets a burst of requests share one new h2c connection.
    dialing: Mutex<()>,
    has_reaper: Cell<bool>,
}

/// The right to send one request. Dropped without [`Lease::release`], it closes an HTTP/1.1 connection.
pub(crate) struct Lease {
    pool: Rc<Pool>,
    link: Link,
    pub(crate) is_reused: bool,
}

enum Link {
    Single(Single),
    Shared(Rc<Shared>),
}

/// An HTTP/1.1 connection.
struct Single {
    sender: http1::SendRequest<Upload>,
    driver: AbortHandle,
}

/// An h2c connection. Once this is dropped, it closes after its streams.
struct Shared {
    sender: RefCell<http2::SendRequest<Upload>>,
    /// The streams that the task allows.
    capacity: Rc<Cell<usize>>,
    used: Cell<Instant>,
}

#[derive(Clone)]
struct Executor;

type Sent = Result<Response<Incoming>, TrySendError<Request<Upload>>>;

impl Pool {
    pub(crate) fn new(address: SocketAddr, is_h2c: bool) -> Rc<Self> {
        Rc::new(Self {
            address,
            is_h2c,
            is_retired: Cell::new(false),
            idle: RefCell::default(),
            shared: RefCell::default(),
            dialing: Mutex::new(()),
            has_reaper: Cell::new(false),
        })
    }

    pub(crate) fn retire(&self) {
        self.is_retired.set(true);
        self.idle.take();
        self.shared.take();
    }

    /// Returns `None` if the task does not accept a connection, or leaves meanwhile.
    pub(crate) async fn lease(self: &Rc<Self>) -> Option<Lease> {
        let (link, is_reused) = match self.reuse() {
            Some(link) => (link, true),
            // In a box, so that the future of the usual request is small.
            None => (
                Box::pin(time::timeout(limits::CONNECT, self.dial()))
                    .await
                    .ok()?
                    .ok()?,
                false,
            ),
        };
        if self.is_retired.get() {
            self.retire();
            return None;
        }
        let pool = Rc::clone(self);
        Some(Lease {
            pool,
            link,
            is_reused,
        })
    }

    fn reuse(&self) -> Option<Link> {
        if self.is_h2c {
            let mut shared = self.shared.borrow_mut();
            shared.retain(|link| !link.sender.borrow().is_closed());
            let free = shared
                .iter()
                .find(|link| Rc::strong_count(link) <= link.capacity.get());
            return free.cloned().map(Link::Shared);
        }
        // The newest first, so that those of a past burst expire.
        let mut idle = self.idle.borrow_mut();
        let open = std::iter::from_fn(|| idle.pop_back()).find(|(_, link)| link.sender.is_ready());
        open.map(|(_, link)| Link::Single(link))
    }

    async fn dial(self: &Rc<Self>) -> io::Result<Link> {
        if !self.is_h2c {
            return Single::open(self.connect().await?).await.map(Link::Single);
        }
        let _turn = self.dialing.lock().await;
        if let Some(link) = self.reuse() {
            return Ok(link);
        }
        let link = Rc::new(Shared::open(self.connect().await?).await?);
        self.shared.borrow_mut().push(Rc::clone(&link));
        self.start_reaper();
        Ok(Link::Shared(link))
    }

    async fn connect(&self) -> io::Result<TokioIo<TcpStream>> {
        let stream = TcpStream::connect(self.address).await?;
        socket::configure(&stream)?;
        Ok(TokioIo::new(stream))
    }

    fn keep(self: &Rc<Self>, link: Single) {
        if !self.is_retired.get() && self.idle.borrow().len() < limits::IDLE_CONNECTIONS {
            self.idle.borrow_mut().push_back((Instant::now(), link));
            self.start_reaper();
        }
    }

    /// One timer serves the whole pool, and runs only while that has connections.
    fn start_reaper(self: &Rc<Self>) {
        if self.has_reaper.replace(true) {
            return;
        }
        let pool = Rc::downgrade(self);
        let mut next = Some(Instant::now() + self.idle_limit());
        task::spawn_local(async move {
            while let Some(deadline) = next {
                time::sleep_until(deadline.into()).await;
                next = Weak::upgrade(&pool).and_then(|pool| pool.reap(Instant::now()));
            }
        });
    }

    /// Closes the connections that were idle for too long, and returns when the next one will be.
    fn reap(&self, now: Instant) -> Option<Instant> {
        let limit = self.idle_limit();
        let (mut idle, mut shared) = (self.idle.borrow_mut(), self.shared.borrow_mut());
        idle.retain(|(since, _)| now < *since + limit);
        for link in shared.iter().filter(|link| Rc::strong_count(link) > 1) {
            link.used.set(now);
        }
        shared.retain(|link| now < link.used.get() + limit);
        let times = shared.iter().map(|link| link.used.get());
        let oldest = times.chain(idle.front().map(|(since, _)| *since)).min();
        self.has_reaper.set(oldest.is_some());
        oldest.map(|since| since + limit)
    }

    const fn idle_limit(&self) -> Duration {
        if self.is_h2c {
            limits::POOLED_H2C
        } else {
            limits::POOLED_HTTP1
        }
    }
}

impl Lease {
    /// The error has the request if nothing of it was sent.
    pub(crate) async fn send(&mut self, request: Request<Upload>) -> Sent {
        let link = match &mut self.link {
            Link::Single(link) => return link.sender.try_send_request(request).await,
            Link::Shared(link) => link,
        };
        let answer = link.sender.borrow_mut().try_send_request(request);
        let sent = answer.await;
        if sent.as_ref().is_err_and(|error| error.message().is_some()) {
            self.pool
                .shared
                .borrow_mut()
                .retain(|other| !Rc::ptr_eq(other, link));
        }
        sent
    }

    /// Returns the connection after a complete answer.
    pub(crate) fn release(self) {
        let pool = self.pool;
        match self.link {
            Link::Shared(link) => link.used.set(Instant::now()),
            Link::Single(link) if link.sender.is_ready() => pool.keep(link),
            Link::Single(link) if link.sender.is_closed() => {}
            // The task has answered before the end of the upload.
            Link::Single(mut link) => drop(task::spawn_local(async move {
                if let Ok(Ok(())) = time::timeout(limits::SILENCE, link.sender.ready()).await {
                    pool.keep(link);
                }
            })),
        }
    }
}

impl Single {
    async fn open(stream: TokioIo<TcpStream>) -> io::Result<Self> {
        let handshake = http1::Builder::new()
            .max_header_size(limits::HEAD_BYTES.into())
            .max_buf_size(limits::BUFFER_BYTES)
            .handshake(stream);
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        let driver = task::spawn_local(connection.with_upgrades()).abort_handle();
        Ok(Self { sender, driver })
    }
}

impl Drop for Single {
    fn drop(&mut self) {
        // hyper alone might keep the socket until the task sends more.
        self.driver.abort();
    }
}

impl Shared {
    async fn open(stream: TokioIo<TcpStream>) -> io::Result<Self> {
        let most = limits::STREAMS as usize;
        let handshake = http2::Builder::new(Executor)
            .initial_max_send_streams(most)
            .initial_stream_window_size(limits::STREAM_WINDOW_BYTES)
            // Room for all streams, so that slow clients do not hold up the others.
            .initial_connection_window_size(limits::STREAM_WINDOW_BYTES * limits::STREAMS)
            .max_header_list_size(limits::HEAD_BYTES.into())
            .max_send_buf_size(limits::BUFFER_BYTES)
            .handshake(stream);
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        let capacity = Rc::new(Cell::new(most));
        let allowed = Rc::clone(&capacity);
        task::spawn_local(async move {
            let mut connection = pin!(connection);
            let drive = future::poll_fn(|context| {
                allowed.set(connection.current_max_send_streams().clamp(1, most));
                Pin::as_mut(&mut connection).poll(context)
            });
            drive.await
        });
        Ok(Self {
            sender: sender.into(),
            capacity,
            used: Instant::now().into(),
        })
    }
}

impl<F: Future + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, future: F) {
        task::spawn_local(future);
    }
}
