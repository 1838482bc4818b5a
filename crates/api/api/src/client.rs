//! The client of one netd: [`crate::NodeApi`] over HTTP/1 on its unix socket.
//!
//! A request opens a connection, has a limit of time and is not repeated; what can go wrong is one
//! enum, so that `netctl` can tell an operator what to do. What an answer means is not looked at
//! here.

use std::io::BufRead;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::header::{AUTHORIZATION, CONNECTION, HOST, UPGRADE};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

use crate::feed::{PANIC_LINE, panicked};
use crate::{
    Archive, ClientError, ErrorBody, Feed, Reason, Streams, TokenSecret, archive, path, streams,
};
use call::Call;

mod call;

/// Most bytes of an answer of another node: the containers of one that has 10,000.
const MAX_FOREIGN: usize = 64 << 20;

/// A client of one netd, over its unix socket. Every request has a connection of its own, so a
/// client outlives netd's restarts.
#[derive(Clone, Debug)]
pub struct Client {
    socket: PathBuf,
    timeout: Duration,
    is_content: bool,
    dial: Option<Dial>,
    max_answer: usize,
    /// `host:port` of a listener for tokens, and the token.
    remote: Option<(String, Option<TokenSecret>)>,
}

/// A connection of any kind.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// A connection that is being opened.
pub type Dialing<S = UnixStream> = Pin<Box<dyn Future<Output = io::Result<S>> + Send>>;

/// Opens connections other than by the socket.
#[derive(Clone)]
struct Dial(Arc<dyn Fn() -> Dialing<Box<dyn Stream>> + Send + Sync>);

impl std::fmt::Debug for Dial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Dial")
    }
}

impl Client {
    /// A client of the netd that listens on `socket`. Nothing is sent before the first request.
    #[must_use]
    pub fn new(socket: impl Into<PathBuf>) -> Self {
        Self {
            socket: socket.into(),
            timeout: Duration::from_secs(10),
            is_content: false,
            dial: None,
            max_answer: usize::MAX,
            remote: None,
        }
    }

    /// A client of the netd whose `api_address` is `address`, a host with a port. It has no TLS.
    #[must_use]
    pub fn over_tcp(address: &str, token: Option<TokenSecret>) -> Self {
        Self {
            remote: Some((address.to_owned(), token)),
            ..Self::new(format!("http://{address}"))
        }
    }

    /// A client of another node's netd, called `name` in errors, over connections that `dial` opens.
    #[must_use]
    pub fn with_dial(
        name: impl Into<PathBuf>,
        dial: impl Fn() -> Dialing + Send + Sync + 'static,
    ) -> Self {
        // Other nodes are not trusted as this one is.
        Self {
            max_answer: MAX_FOREIGN,
            ..Self::new("").through(name, dial)
        }
    }

    /// The same client over connections that `dial` opens, such as by SSH or TLS. Errors call it `name`.
    #[must_use]
    pub fn through<S: Stream + 'static>(
        self,
        name: impl Into<PathBuf>,
        dial: impl Fn() -> Dialing<S> + Send + Sync + 'static,
    ) -> Self {
        let boxed = move || -> Dialing<Box<dyn Stream>> {
            let opening = dial();
            Box::pin(async { Ok(Box::new(opening.await?) as Box<dyn Stream>) })
        };
        Self {
            socket: name.into(),
            dial: Some(Dial(Arc::new(boxed))),
            ..self
        }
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

    /// Whether netd is on this machine.
    #[must_use]
    pub const fn is_local(&self) -> bool {
        self.remote.is_none() && self.dial.is_none()
    }

    /// The socket's path.
    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Writes an archive that this client receives.
    ///
    /// # Errors
    /// When the archive is cut off, or cannot be written.
    pub async fn write_archive(
        &self,
        mut archive: Archive,
        file: &mut impl Write,
    ) -> Result<(), ClientError> {
        let written = async {
            while let Some(frame) = archive.frame().await {
                file.write_all(&frame?.into_data().unwrap_or_default())?;
            }
            file.flush()
        };
        written.await.map_err(|error| self.hung_up(error))
    }

    async fn json<T: DeserializeOwned>(&self, call: Call) -> Result<T, ClientError> {
        let (request, limit) = (call.uri.clone(), call.timeout);
        let answer = async { self.read(self.open(call, StatusCode::OK).await?).await };
        parse(&request, &self.within(limit, answer).await?)
    }

    async fn lines<T>(&self, call: Call) -> Result<Feed<T>, ClientError>
    where
        T: DeserializeOwned + Send + 'static,
    {
        let (client, request) = (self.clone(), call.uri.clone());
        let mut body = self.download(call).await?;
        let (feeder, feed) = Feed::new(1);
        tokio::spawn(async move {
            let (batches, mut rest) = (&feeder.batches, Vec::new());
            loop {
                let part = tokio::select! {
                    part = body.frame() => part,
                    () = batches.closed() => return,
                };
                let mut is_failed = false;
                let batch = match part {
                    Some(Ok(part)) => {
                        let known = rest.len();
                        rest.extend_from_slice(&part.into_data().unwrap_or_default());
                        let end = rest[known..].iter().rposition(|it| *it == b'\n');
                        let whole = rest.drain(..end.map_or(0, |it| known + it + 1));
                        // Unlike that of slices, this `split` uses memchr.
                        let lines = BufRead::split(whole.as_slice(), b'\n').flatten();
                        let lines = lines.filter(|it| !it.is_empty()).take_while(|it| {
                            is_failed = it == PANIC_LINE.trim_end().as_bytes();
                            !is_failed
                        });
                        lines.map(|line| parse(&request, &line)).collect()
                    }
                    Some(Err(error)) => Err(client.hung_up(error)),
                    None => return,
                };
                let is_last = batch.is_err();
                if batches.send(batch).await.is_err() || is_last {
                    return;
                }
                if is_failed {
                    return drop(batches.send(Err(panicked())).await);
                }
            }
        });
        Ok(feed)
    }

    async fn download(&self, call: Call) -> Result<Archive, ClientError> {
        let answer = self.within(call.timeout, self.open(call, StatusCode::OK));
        Ok(archive(answer.await?.into_body()))
    }

    async fn upgrade(&self, call: Call) -> Result<Streams, ClientError> {
        let limit = call.timeout;
        let answer = self.within(limit, self.open(call, StatusCode::SWITCHING_PROTOCOLS));
        let upgraded = hyper::upgrade::on(answer.await?).await;
        let upgraded = upgraded.map_err(|error| self.hung_up(error))?;
        Ok(streams(TokioIo::new(upgraded), &self.socket))
    }

    async fn within<T>(
        &self,
        limit: Option<Duration>,
        answer: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let Some(after) = limit else {
            return answer.await;
        };
        let answer = tokio::time::timeout(after, answer).await;
        answer.map_err(|_elapsed| ClientError::TimedOut {
            socket: self.socket.clone(),
            after,
        })?
    }

    /// Sends a request, and returns the beginning of an answer with the expected status.
    async fn open(
        &self,
        call: Call,
        expected: StatusCode,
    ) -> Result<Response<Incoming>, ClientError> {
        let connected = self.connect().await;
        let stream = connected.map_err(|error| self.unreachable(error))?;
        let greeted = http1::handshake(TokioIo::new(stream)).await;
        let (mut sender, connection) = greeted.map_err(|error| self.hung_up(error))?;
        // Ends by itself as soon as the answer is read and the sender dropped.
        tokio::spawn(connection.with_upgrades());
        let mut head = self.request().method(call.method).uri(call.uri);
        if self.is_content {
            head = head.header(path::STALE, "yes");
        }
        if let Some(argument) = call.argument {
            head = head.header(path::ARGUMENT, argument.into_bytes());
        }
        if expected == StatusCode::SWITCHING_PROTOCOLS {
            head = head.header(CONNECTION, "Upgrade");
            head = head.header(UPGRADE, path::STREAM);
        }
        let request = head.body(call.body).map_err(|error| self.hung_up(error))?;
        let answer = sender.send_request(request).await;
        let answer = answer.map_err(|error| self.hung_up(error))?;
        let status = answer.status();
        if status == expected {
            return Ok(answer);
        }
        let body = serde_json::from_slice::<ErrorBody>(&self.read(answer).await?);
        let message = body.map_or_else(|_| format!("netd answered {status}"), |it| it.message);
        Err(ClientError::Refused {
            status: status.as_u16(),
            reason: Reason::of(&message),
            message,
        })
    }

    /// The beginning of a request, with the host and the token.
    #[must_use]
    pub fn request(&self) -> hyper::http::request::Builder {
        let remote = self.remote.as_ref();
        let head = Request::builder().header(HOST, remote.map_or("netd", |(address, _)| address));
        match remote.and_then(|(_, token)| token.as_ref()) {
            Some(token) => head.header(AUTHORIZATION, format!("Bearer {}", token.secret)),
            None => head,
        }
    }

    /// Opens a connection, which has Docker's API too.
    ///
    /// # Errors
    /// When netd cannot be reached.
    pub async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        Ok(match (&self.dial, &self.remote) {
            (Some(Dial(dial)), _) => dial().await?,
            (None, Some((address, _))) => {
                let stream = TcpStream::connect(address).await?;
                stream.set_nodelay(true)?;
                Box::new(stream)
            }
            (None, None) => Box::new(UnixStream::connect(&self.socket).await?),
        })
    }

    async fn read(&self, answer: Response<Incoming>) -> Result<Bytes, ClientError> {
        let body = Limited::new(answer.into_body(), self.max_answer)
            .collect()
            .await;
        Ok(body.map_err(|error| self.hung_up(error))?.to_bytes())
    }

    fn unreachable(&self, error: io::Error) -> ClientError {
        let socket = self.socket.clone();
        if error.kind() == io::ErrorKind::NotFound {
            ClientError::SocketMissing { socket }
        } else if error.kind() == io::ErrorKind::PermissionDenied {
            ClientError::PermissionDenied { socket }
        } else {
            self.hung_up(error)
        }
    }

    fn hung_up(&self, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> ClientError {
        ClientError::hung_up(&self.socket, source)
    }
}

fn parse<T: DeserializeOwned>(request: &str, text: &[u8]) -> Result<T, ClientError> {
    serde_json::from_slice(text).map_err(|source| ClientError::Malformed {
        request: request.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests;
