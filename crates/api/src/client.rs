//! The client of one netd: a method for each question, over HTTP/1 on its unix socket.
//!
//! A request opens a connection, has a limit of time and is not repeated; what can go wrong is one
//! enum, so that `netctl` can tell an operator what to do. What an answer means is not looked at
//! here.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper::http::request;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use tokio::net::UnixStream;

use crate::{
    DropCount, Endpoint, ErrorBody, Finding, Flow, Network, NetworkDetail, Port, ProbeSent,
    Sighting, Status, Trace, TraceQuestion, Vip, Watched, path,
};

mod cluster;
mod containers;
mod direct;
mod events;
mod images;
mod lines;
mod logs;
mod managed;
mod volumes;

pub use containers::{InputStream, Output, OutputStream};
pub use direct::{Direct, Pending};
pub use events::Events;
pub use images::PullEvents;
pub use logs::Logs;

/// Most bytes of an answer of another node: the containers of one that has 10,000.
const MAX_FOREIGN: usize = 64 << 20;

/// A client of one netd, over its unix socket. Every request has a connection of its own, so a
/// client outlives netd's restarts.
#[derive(Clone, Debug)]
pub struct Client {
    socket: PathBuf,
    timeout: Duration,
    is_content: bool,
    direct: Option<Arc<dyn Direct>>,
    dial: Option<Dial>,
}

/// A connection that is being opened.
pub type Dialing = Pin<Box<dyn Future<Output = io::Result<UnixStream>> + Send>>;

/// Opens connections other than by the socket.
#[derive(Clone)]
struct Dial(Arc<dyn Fn() -> Dialing + Send + Sync>);

impl std::fmt::Debug for Dial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Dial")
    }
}

/// Why there is no answer. Requests only read, but for those about a probe, which ends by itself, and
/// those that change what other nodes do: without an answer, they may have done so or not.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// There is no socket of that name.
    #[error("no socket at {}", socket.display())]
    SocketMissing {
        /// The path.
        socket: PathBuf,
    },
    /// The socket belongs to somebody else.
    #[error("permission denied on {}", socket.display())]
    PermissionDenied {
        /// The path.
        socket: PathBuf,
    },
    /// The socket is there, but nobody listens, or the listener hung up.
    #[error("netd does not answer on {}", socket.display())]
    NotAnswering {
        /// The path.
        socket: PathBuf,
        /// What the connection ended with.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The connection stands, but no answer came in time.
    #[error("no answer on {} within {after:?}", socket.display())]
    TimedOut {
        /// The path.
        socket: PathBuf,
        /// How long was waited.
        after: Duration,
    },
    /// netd has answered that it will not, or that there is no such thing.
    #[error("{message}")]
    Refused {
        /// The HTTP status.
        status: u16,
        /// netd's own words.
        message: String,
    },
    /// The answer is not what this version expects.
    #[error("answer to {request} not understood")]
    Malformed {
        /// The path that was asked for.
        request: String,
        /// Where the answer differs.
        #[source]
        source: serde_json::Error,
    },
}

impl Client {
    /// A client of the netd that listens on `socket`. Nothing is sent before the first request.
    #[must_use]
    pub fn new(socket: impl Into<PathBuf>) -> Self {
        Self {
            socket: socket.into(),
            timeout: Duration::from_secs(10),
            is_content: false,
            direct: None,
            dial: None,
        }
    }

    /// A client of another node's netd, called `name` in errors, over connections that `dial` opens.
    #[must_use]
    pub fn with_dial(
        name: impl Into<PathBuf>,
        dial: impl Fn() -> Dialing + Send + Sync + 'static,
    ) -> Self {
        Self {
            dial: Some(Dial(Arc::new(dial))),
            ..Self::new(name)
        }
    }

    /// The same client for netd itself. The socket remains for streams.
    #[must_use]
    pub fn with_direct(mut self, direct: impl Direct + 'static) -> Self {
        self.direct = Some(Arc::new(direct));
        self
    }

    /// The same client with another limit for each request; 10 s if never called.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The same client, to whom managers say what they know though too few others are reachable to say whether that
    /// is the newest.
    #[must_use]
    pub const fn content(mut self) -> Self {
        self.is_content = true;
        self
    }

    /// The socket's path.
    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// What the node is doing.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn status(&self) -> Result<Status, ClientError> {
        self.get(path::STATUS).await
    }

    /// Every network.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn networks(&self) -> Result<Vec<Network>, ClientError> {
        self.get(path::NETWORKS).await
    }

    /// One network, by name, id or the beginning of its id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn network(&self, name: &str) -> Result<NetworkDetail, ClientError> {
        self.get(&path::of(path::NETWORKS, name)).await
    }

    /// Every endpoint of the cluster.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn endpoints(&self) -> Result<Vec<Endpoint>, ClientError> {
        self.get(path::ENDPOINTS).await
    }

    /// One endpoint, by name, id or the beginning of its id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn endpoint(&self, name: &str) -> Result<Endpoint, ClientError> {
        self.get(&path::of(path::ENDPOINTS, name)).await
    }

    /// The VIP of every service.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn vips(&self) -> Result<Vec<Vip>, ClientError> {
        self.get(path::VIPS).await
    }

    /// The VIP of one service, by the service's name, id or the beginning of its id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn vip(&self, service: &str) -> Result<Vip, ClientError> {
        self.get(&path::of(path::VIPS, service)).await
    }

    /// Every published port.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn ports(&self) -> Result<Vec<Port>, ClientError> {
        self.get(path::PORTS).await
    }

    /// Every live flow of the node.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn flows(&self) -> Result<Vec<Flow>, ClientError> {
        self.get(path::FLOWS).await
    }

    /// Every reason for which packets are dropped, those that never occurred included.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn drops(&self) -> Result<Vec<DropCount>, ClientError> {
        self.get(path::DROPS).await
    }

    /// What there is to be said about the node's host.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn doctor(&self) -> Result<Vec<Finding>, ClientError> {
        self.get(path::DOCTOR).await
    }

    /// What would become of a packet.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn trace(&self, question: &TraceQuestion) -> Result<Trace, ClientError> {
        self.get(&asked(path::TRACE, question, None)).await
    }

    /// Has the node's programs note what they do with a probe that is about to be sent. They stop a few
    /// seconds after `timeout`, or when asked by [`Self::collect`].
    ///
    /// # Errors
    /// See [`ClientError`]; status 409 when another probe is watched.
    pub async fn watch(
        &self,
        question: &TraceQuestion,
        timeout: Duration,
    ) -> Result<Watched, ClientError> {
        let path = asked(path::PROBE_WATCH, question, Some(timeout));
        self.ask((Method::POST, &path), Bytes::new(), self.timeout)
            .await
    }

    /// Sends a probe from where its source is, which must be this node, and waits for the answer.
    ///
    /// # Errors
    /// See [`ClientError`]; status 409 when the source's port is taken.
    pub async fn send(
        &self,
        question: &TraceQuestion,
        timeout: Duration,
    ) -> Result<ProbeSent, ClientError> {
        let path = asked(path::PROBE_SEND, question, Some(timeout));
        self.ask((Method::POST, &path), Bytes::new(), self.timeout + timeout)
            .await
    }

    /// What the programs have noted, in order.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn collect(&self) -> Result<Vec<Sighting>, ClientError> {
        self.ask(
            (Method::POST, path::PROBE_COLLECT),
            Bytes::new(),
            self.timeout,
        )
        .await
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.ask((Method::GET, path), Bytes::new(), self.timeout)
            .await
    }

    async fn ask<T: DeserializeOwned>(
        &self,
        (method, path): (Method, &str),
        body: Bytes,
        after: Duration,
    ) -> Result<T, ClientError> {
        let answer = tokio::time::timeout(after, self.exchange((method, path), body));
        let (status, body) = answer.await.map_err(|_elapsed| ClientError::TimedOut {
            socket: self.socket.clone(),
            after,
        })??;
        if status != StatusCode::OK {
            return Err(refusal(status, &body));
        }
        serde_json::from_slice(&body).map_err(|source| ClientError::Malformed {
            request: path.to_owned(),
            source,
        })
    }

    async fn exchange(
        &self,
        question: (Method, &str),
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), ClientError> {
        if let Some(direct) = &self.direct {
            let request = self.head(question).body(body);
            let request = request.map_err(|error| self.hung_up(error.into()))?;
            return direct.answer(request).await;
        }
        let stream = self.connect().await?;
        self.request(stream, question, body)
            .await
            .map_err(|error| self.hung_up(error))
    }

    async fn connect(&self) -> Result<UnixStream, ClientError> {
        let connected = match &self.dial {
            Some(Dial(dial)) => dial().await,
            None => UnixStream::connect(&self.socket).await,
        };
        connected.map_err(|error| self.unreachable(error))
    }

    async fn request(
        &self,
        stream: UnixStream,
        (method, uri): (Method, &str),
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), Box<dyn std::error::Error + Send + Sync>> {
        let answer = self.answer(stream, (method, uri), Full::new(body)).await?;
        let status = answer.status();
        // Other nodes are not trusted as this one is.
        let limit = if self.dial.is_some() {
            MAX_FOREIGN
        } else {
            usize::MAX
        };
        let body = Limited::new(answer.into_body(), limit);
        Ok((status, body.collect().await?.to_bytes()))
    }

    /// The beginning of an answer.
    async fn answer<B>(
        &self,
        stream: UnixStream,
        question: (Method, &str),
        body: B,
    ) -> Result<Response<Incoming>, Box<dyn std::error::Error + Send + Sync>>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // Ends by itself as soon as the answer is read and the sender dropped.
        tokio::spawn(connection);
        let request = self.head(question).body(body)?;
        Ok(sender.send_request(request).await?)
    }

    fn head(&self, (method, uri): (Method, &str)) -> request::Builder {
        let request = Request::builder()
            .method(method)
            .uri(uri)
            .header(HOST, "netd");
        if self.is_content {
            request.header(path::STALE, "yes")
        } else {
            request
        }
    }

    fn unreachable(&self, error: io::Error) -> ClientError {
        let socket = self.socket.clone();
        if error.kind() == io::ErrorKind::NotFound {
            ClientError::SocketMissing { socket }
        } else if error.kind() == io::ErrorKind::PermissionDenied {
            ClientError::PermissionDenied { socket }
        } else {
            self.hung_up(error.into())
        }
    }

    fn hung_up(&self, source: Box<dyn std::error::Error + Send + Sync>) -> ClientError {
        ClientError::NotAnswering {
            socket: self.socket.clone(),
            source,
        }
    }
}

/// A path with a question.
fn asked(path: &str, question: &TraceQuestion, timeout: Option<Duration>) -> String {
    let (port, vni, backend) = (
        question.source_port.to_string(),
        question.vni.to_string(),
        question.backend.to_string(),
    );
    let milliseconds = timeout.map(|it| it.as_millis().to_string());
    let mut parameters: Vec<(&str, &str)> = vec![
        ("source", &question.source),
        ("destination", &question.destination),
        ("protocol", &question.protocol),
        ("source_port", &port),
        ("network", &question.network),
        ("from", &question.from),
        ("vni", &vni),
        ("backend", &backend),
    ];
    parameters.extend(milliseconds.as_deref().map(|it| ("milliseconds", it)));
    path::with(path, &parameters)
}

fn refusal(status: StatusCode, body: &[u8]) -> ClientError {
    let message = serde_json::from_slice::<ErrorBody>(body).map_or_else(
        |_| format!("netd answered {status}"),
        |answer| answer.message,
    );
    ClientError::Refused {
        status: status.as_u16(),
        message,
    }
}

#[cfg(test)]
mod tests;
