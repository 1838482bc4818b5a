//! Serves one connection of a client, from its first byte to its close.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use hyper::server::conn::{http1, http2};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{self, timeout, timeout_at};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use crate::activity::Activity;
use crate::certificates::Identity;
use crate::forward::{Handler, Session};
use crate::headers::Client;
use crate::shard::Shard;
use crate::{limits, socket};

/// The fatal TLS alert `unrecognized_name`, as a record.
const UNRECOGNIZED_NAME: [u8; 7] = [21, 3, 3, 0, 2, 2, 112];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listener {
    Plain,
    Tls,
}

enum Transport {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// A client's stream, which tells its [`Activity`] of input.
struct Watched {
    transport: Transport,
    /// For HTTP/1.1 only: HTTP/2 has other frames than heads between requests.
    activity: Option<Rc<Activity>>,
}

/// Runs each HTTP/2 stream as a task. hyper calls it right after the handler's `call`.
#[derive(Clone)]
struct Streams(Rc<Activity>);

pub(crate) async fn serve(shard: Rc<Shard>, stream: TcpStream, peer: IpAddr, listener: Listener) {
    let accepted = Instant::now();
    // The stages are in boxes, so that a connection has the memory of its present one only.
    let opening = Box::pin(timeout_at(
        (accepted + limits::HEAD).into(),
        open(&shard, stream, listener),
    ));
    let Ok(Some((transport, identity, is_http2))) = opening.await else {
        return;
    };
    let session = Rc::new(Session {
        activity: Activity::new(Rc::clone(&shard.running), accepted),
        shard,
        peer: Client::new(peer, listener == Listener::Tls),
        identity,
        upgrade: Cell::new(None),
        has_upload: Cell::new(false),
    });
    if is_http2 {
        Box::pin(serve_http2(&session, transport)).await;
    } else {
        session.activity.head_since.set(Some(accepted));
        Box::pin(serve_http1(&session, transport)).await;
    }
    session.activity.abandon();
}

/// Returns the stream, its certificate, and whether it carries HTTP/2.
async fn open(
    shard: &Shard,
    stream: TcpStream,
    listener: Listener,
) -> Option<(Transport, Option<Arc<Identity>>, bool)> {
    let mut start = [0; 4];
    let stop = async {
        if !shard.is_stopping.get() {
            shard.stopped.notified().await;
        }
        time::sleep(limits::LINGER).await;
    };
    tokio::select! {
        biased;
        length = stream.peek(&mut start) => length.ok().filter(|length| *length > 0)?,
        () = stop => return None,
    };
    if listener == Listener::Plain {
        return Some((Transport::Plain(stream), None, start == *b"PRI "));
    }
    let mut hello = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream)
        .await
        .ok()?;
    let identity = hello.client_hello().server_name().and_then(|name| {
        let host = name.strip_suffix('.').unwrap_or(name);
        shard.settings.borrow().certificates.find(host).cloned()
    });
    let Some(identity) = identity else {
        let _ = hello.io.write_all(&UNRECOGNIZED_NAME).await;
        return None;
    };
    let stream = hello.into_stream(Arc::clone(&identity.config)).await.ok()?;
    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
    Some((Transport::Tls(stream.into()), Some(identity), is_http2))
}

async fn serve_http2(session: &Rc<Session>, transport: Transport) {
    let stream = TokioIo::new(Watched {
        transport,
        activity: None,
    });
    let mut connection = http2::Builder::new(Streams(Rc::clone(&session.activity)))
        .max_concurrent_streams(limits::STREAMS)
        .max_header_list_size(limits::HEAD_BYTES.into())
        .initial_stream_window_size(limits::STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::CLIENT_WINDOW_BYTES)
        .max_send_buf_size(limits::BUFFER_BYTES)
        .serve_connection(stream, Handler(Rc::clone(session)));
    supervise(session, &mut connection).await;
}

async fn serve_http1(session: &Rc<Session>, transport: Transport) {
    let activity = &session.activity;
    let stream = TokioIo::new(Watched {
        transport,
        activity: Some(Rc::clone(activity)),
    });
    let mut connection = http1::Builder::new()
        .max_header_size(limits::HEAD_BYTES.into())
        .max_buf_size(limits::BUFFER_BYTES)
        .serve_connection(stream, Handler(Rc::clone(session)));
    let result = supervise(session, &mut connection).await;
    let is_cut = activity.is_broken.get() || result.is_none() && !activity.is_idle();
    let http1::Parts { io, read_buf, .. } = connection.into_parts();
    let mut stream = io.into_inner();
    stream.activity = None;
    match (result, session.upgrade.take()) {
        _ if is_cut => socket::reset_on_close(stream.transport.socket()),
        (Some(Ok(())), Some(upgrade)) => drop(Box::pin(tunnel(stream, &read_buf, upgrade)).await),
        (Some(result), _) if result.is_err() || session.has_upload.get() => {
            // A close with unread input is a reset, which could overtake the answer.
            let linger = async {
                stream.shutdown().await?;
                tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
            };
            let _ = Box::pin(timeout(limits::LINGER, linger)).await;
        }
        _ => {}
    }
}

/// The two kinds of hyper's connections.
trait Protocol: Future<Output = hyper::Result<()>> + Unpin {
    /// Whether a request can end, or a close be announced, without harm to the others.
    const HAS_STREAMS: bool;

    fn close(&mut self);
}

impl Protocol for http1::Connection<TokioIo<Watched>, Handler> {
    const HAS_STREAMS: bool = false;

    fn close(&mut self) {
        Pin::new(self).graceful_shutdown();
    }
}

impl Protocol for http2::Connection<TokioIo<Watched>, Handler, Streams> {
    const HAS_STREAMS: bool = true;

    fn close(&mut self) {
        Pin::new(self).graceful_shutdown();
    }
}

/// Drives a connection, and returns `None` if a time limit ends it.
async fn supervise<P: Protocol>(
    session: &Session,
    connection: &mut P,
) -> Option<hyper::Result<()>> {
    let Session {
        shard, activity, ..
    } = session;
    let mut timer = pin!(time::sleep(limits::STALL));
    let mut stopped = pin!(shard.stopped.notified());
    // The task's waker never changes, so one registration is enough.
    let _ = poll_fn(|context| Poll::Ready(stopped.as_mut().poll(context))).await;
    let mut is_closing = false;
    let drive = poll_fn(|context| {
        loop {
            if let Poll::Ready(result) = Pin::new(&mut *connection).poll(context) {
                return Poll::Ready(Some(result));
            }
            let head = activity.head_deadline();
            // A request that has begun is served. Its answer announces the close.
            let may_close = P::HAS_STREAMS || activity.is_idle() && head.is_none();
            if !is_closing && may_close && shard.is_stopping.get() {
                is_closing = true;
                connection.close();
                continue;
            }
            if let Some(head) = head.filter(|head| *head < timer.deadline().into_std()) {
                timer.as_mut().reset(head.into());
            }
            std::task::ready!(timer.as_mut().poll(context));
            let now = Instant::now();
            let has_passed =
                |deadline: Option<Instant>| deadline.is_some_and(|deadline| deadline <= now);
            let last = activity
                .idle_deadline()
                .map(|deadline| deadline + limits::CLOSE);
            if activity.expire(now) && !P::HAS_STREAMS || has_passed(head) || has_passed(last) {
                return Poll::Ready(None);
            }
            if !is_closing && has_passed(activity.idle_deadline()) {
                is_closing = true;
                connection.close();
            }
            let next = last
                .into_iter()
                .fold(activity.next_check(now), Instant::min);
            timer.as_mut().reset(next.into());
        }
    });
    drive.await
}

/// Copies the bytes of a WebSocket. `early` is what the client has sent right after its request.
async fn tunnel(mut client: Watched, early: &[u8], upgrade: OnUpgrade) -> io::Result<()> {
    let mut copy = pin!(async {
        let mut task = TokioIo::new(upgrade.await.map_err(io::Error::other)?);
        task.write_all(early).await?;
        tokio::io::copy_bidirectional(&mut client, &mut task).await
    });
    let mut timer = pin!(time::sleep(limits::SILENCE));
    let mut moved = time::Instant::now();
    let watch = poll_fn(|context| {
        // Whatever else wakes this task is traffic.
        if !timer.is_elapsed() {
            moved = time::Instant::now();
        }
        while timer.as_mut().poll(context).is_ready() {
            if timer.deadline() >= moved + limits::SILENCE {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            timer.as_mut().reset(moved + limits::SILENCE);
        }
        copy.as_mut().poll(context).map_ok(drop)
    });
    watch.await
}

impl<F: Future + 'static> hyper::rt::Executor<F> for Streams {
    fn execute(&self, stream: F) {
        self.0
            .attach(tokio::task::spawn_local(stream).abort_handle());
    }
}

impl Transport {
    fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => stream.get_ref().0,
        }
    }

    fn writer(&mut self) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        match self {
            Self::Plain(stream) => Pin::new(stream),
            Self::Tls(stream) => Pin::new(&mut **stream),
        }
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = match &mut self.transport {
            Transport::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Transport::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
        };
        if let Some(activity) = &self.activity
            && buffer.filled().len() > before
        {
            activity.note_input();
        }
        polled
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.transport.writer().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.transport.writer().poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.transport.writer().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.transport.writer().poll_shutdown(context)
    }
}
