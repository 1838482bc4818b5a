//! The limits on sizes, counts and times. `docs/reference/proxy.md` has them as a table.

use std::time::Duration;

/// The head of a request or of an answer, and its trailers.
pub(crate) const HEAD_BYTES: u16 = u16::MAX;
/// The buffer of an HTTP/1.1 connection in each direction, and of an HTTP/2 stream for sending.
pub(crate) const BUFFER_BYTES: usize = 128 << 10;
/// The bytes that a peer may send ahead on one HTTP/2 stream.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// The bytes that a client may send ahead on all streams of a connection.
pub(crate) const CLIENT_WINDOW_BYTES: u32 = 1 << 20;
/// The token of an ACME challenge.
pub(crate) const TOKEN_BYTES: usize = 256;
/// A message of netd.
pub(crate) const MESSAGE_BYTES: u64 = 256 << 20;

pub(crate) const THREADS: usize = 256;
/// The streams of an HTTP/2 connection, from a client or to a task.
pub(crate) const STREAMS: u32 = 100;
/// The requests in progress on one thread.
pub(crate) const REQUESTS: usize = 16_384;
/// Those of one service, so that a service that hangs leaves room for the others.
pub(crate) const SERVICE_REQUESTS: usize = REQUESTS / 2;
/// The requests of one service that wait for a task, on all threads.
pub(crate) const WAITING: usize = 1024;
/// The idle HTTP/1.1 connections of one thread to one port of a task.
pub(crate) const IDLE_CONNECTIONS: usize = 1024;

/// For the TLS handshake with the first head, and for each later head from its first byte.
pub(crate) const HEAD: Duration = Duration::from_secs(10);
/// For a client's connection without a request. Balancers in front commonly close theirs after 60 s, and have to be first.
pub(crate) const IDLE: Duration = Duration::from_secs(75);
/// For a peer that sends nothing of an upload, reads nothing of an answer, or acknowledges nothing.
pub(crate) const STALL: Duration = Duration::from_secs(60);
/// For a request or a WebSocket on which neither side sends anything.
pub(crate) const SILENCE: Duration = Duration::from_secs(3600);
/// For an idle connection to close after it was told to.
pub(crate) const CLOSE: Duration = Duration::from_secs(10);
/// For a client to read the last answer while it is still sending, and for a new connection's first byte during a stop.
pub(crate) const LINGER: Duration = Duration::from_secs(2);
/// For a task to accept a connection. It covers one lost SYN.
pub(crate) const CONNECT: Duration = Duration::from_secs(2);
/// For a request to find a task.
pub(crate) const WAIT: Duration = Duration::from_secs(30);
/// The pauses between attempts to reach tasks that refuse connections double from the first to the last.
pub(crate) const FIRST_PAUSE: Duration = Duration::from_millis(25);
pub(crate) const LAST_PAUSE: Duration = Duration::from_secs(1);
/// For an idle HTTP/1.1 connection to a task. A server that closed it first would break a request that is on its way.
pub(crate) const POOLED_HTTP1: Duration = Duration::from_secs(1);
/// For an h2c connection without streams, whose server can announce its end.
pub(crate) const POOLED_H2C: Duration = Duration::from_secs(60);

/// The clients' connections, given the limit of open files: each may need another one to a task.
pub(crate) fn connections(files: u64) -> u32 {
    u32::try_from(files / 2).unwrap_or(u32::MAX).min(65_536)
}
