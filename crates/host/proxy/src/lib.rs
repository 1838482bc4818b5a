//! The protocol between netd and `netd-proxy`, and the [`spelling`] of requests, which a fuzzer tests.
//!
//! The proxy inherits three listening sockets: [`HTTP_FD`], [`HTTPS_FD`] and [`CONTROL_FD`]. netd connects to the last one, and sends
//! [`Request`]s. The proxy answers each with one [`Answer`], in order. A new connection replaces the one before, and the proxy keeps
//! its tables without any. Each message is a line of JSON.
//!
//! A proxy outlives an upgrade of netd. So later releases only add fields with defaults, or raise [`VERSION`].

#![forbid(unsafe_code)]

pub mod spelling;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use std::{fmt, io};

use model::Sources;
use model::route::Routes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// The version of these messages.
pub const VERSION: u32 = 1;

/// The descriptors of the two TCP listeners, which take both families, and of the unix socket.
pub const HTTP_FD: i32 = 3;
pub const HTTPS_FD: i32 = 4;
pub const CONTROL_FD: i32 = 5;

/// The upper bounds of the buckets of [`Counts::latency`], in milliseconds. A last bucket has the rest.
pub const LATENCY_BOUNDS_MS: [u64; 13] =
    [1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000];
/// The time that [`Counters::recent`] covers, to within five seconds.
pub const RECENT: Duration = Duration::from_secs(60);

/// A message of netd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// The first message of a connection, with netd's [`VERSION`]. The answer is [`Answer::Hello`].
    Hello(u32),
    /// The answer is [`Answer::Applied`].
    Update(Box<Update>),
    /// The answer is [`Answer::Counters`].
    Counters,
}

/// A message of the proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The proxy's [`VERSION`].
    Hello(u32),
    /// No thread starts a request by the earlier tables any more, and idle connections to tasks that have left are closing.
    Applied,
    Counters(Vec<Counters>),
}

/// A change of the proxy's tables. It accepts no client before the first one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Update {
    /// Whether the services that it does not name are gone.
    pub has_all_services: bool,
    /// The changed services by name; `None` for one that has no routes any more.
    pub services: BTreeMap<String, Option<Service>>,
    /// All certificates and settings, if they have changed. Without managers netd has none, and the proxy keeps the last ones.
    pub settings: Option<Settings>,
}

/// A service with routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Service {
    /// Of two services with one route, as while a node that is down still announces a removed one, the higher generation has it.
    pub generation: u64,
    pub routes: Routes,
    /// The tasks that take new requests. A request in progress stays with a task that has left the list.
    pub backends: Vec<Backend>,
}

/// A ready task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backend {
    /// `SERVICE.SLOT.ID`.
    pub task: String,
    pub address: IpAddr,
    /// Its share of the requests, in relation to the other weights; above 0.
    pub weight: u16,
}

/// The settings from the managers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The peers whose `X-Forwarded-For` and `X-Forwarded-Proto` count; none if the list is empty.
    pub trusted: Sources,
    /// The port in redirects to HTTPS: the one that the proxy's service publishes. 443 unless given.
    pub https_port: Option<u16>,
    /// The thumbprint of the ACME account's key, in base64url. Without it, the proxy answers no challenge.
    pub thumbprint: Option<String>,
    /// A host gets the first certificate that covers it.
    pub certificates: Vec<Certificate>,
}

/// A certificate with its key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// Its DNS names in lower case. `*.example.com` covers the hosts with exactly one more label.
    pub hosts: Vec<String>,
    /// In PEM, beginning with the certificate itself.
    pub chain: String,
    /// In PEM.
    pub key: String,
}

/// The requests of one route that one task has got.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counters {
    pub service: String,
    /// [`model::route::Route::name`].
    pub route: String,
    /// Empty for the requests that have found no task. The row of a task goes a minute after the task has left.
    pub task: String,
    /// Since the start of the proxy.
    pub total: Counts,
    /// Of the last minute.
    pub recent: Counts,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    pub requests: u64,
    /// Answers with a status of 5xx, broken answers, and gRPC's `UNKNOWN`, `INTERNAL`, `UNAVAILABLE` and `DATA_LOSS`.
    pub errors: u64,
    /// The number of requests by the time until the head of their answer: see [`LATENCY_BOUNDS_MS`]. It is not cumulative.
    pub latency: [u64; LATENCY_BOUNDS_MS.len() + 1],
    /// The sum of those times.
    pub latency_sum_us: u64,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate")
            .field("hosts", &self.hosts)
            .finish_non_exhaustive()
    }
}

/// Writes one message.
///
/// # Errors
/// When the connection fails.
pub async fn send<W: AsyncWrite + Unpin, T: Serialize>(
    writer: &mut W,
    message: &T,
) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    writer.write_all(&line).await
}

/// Reads one message.
///
/// # Errors
/// When the connection ends or fails, or the message is unknown.
pub async fn receive<R: AsyncBufRead + Unpin, T: DeserializeOwned>(
    reader: &mut R,
) -> io::Result<T> {
    let mut line = Vec::new();
    if reader.read_until(b'\n', &mut line).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(serde_json::from_slice(&line)?)
}
