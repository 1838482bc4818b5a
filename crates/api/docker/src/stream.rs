//! Connections that become the input and output of a process.
//!
//! Without a terminal, output is in frames: 1 for standard output or 2 for standard error, three zeros, the length in four bytes, and
//! the data. Input, and the output of a terminal, are sent as they are.

mod web_socket;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use api::body::{Channel, Sender};
use api::{DetachKeys, InputStream, Output, OutputStream};
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{CONNECTION, CONTENT_TYPE, UPGRADE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, duplex, split};
use tokio::sync::watch;
use tokio::time::sleep;

const OUTPUT: u8 = 1;
const ERROR: u8 = 2;

/// Interval at which the client of a silent container is checked.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

const BUFFER: usize = 32 << 10;
/// Parts of the output that may wait for a client without an upgrade.
const QUEUE: usize = 16;

/// Output in Docker's form.
pub(crate) fn frame(is_error: bool, data: &[u8]) -> Vec<u8> {
    let kind = if is_error { ERROR } else { OUTPUT };
    let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
    let mut frame = vec![kind, 0, 0, 0];
    frame.extend(length.to_be_bytes());
    frame.extend_from_slice(data);
    frame
}

/// Output that tells why a process has not started.
pub(crate) fn failure(reason: &str, has_terminal: bool) -> Vec<u8> {
    let text = format!("{reason}\r\n").into_bytes();
    if has_terminal {
        text
    } else {
        frame(true, &text)
    }
}

/// The type of a body with output.
pub(crate) const fn content_type(has_terminal: bool) -> &'static str {
    if has_terminal {
        "application/vnd.docker.raw-stream"
    } else {
        "application/vnd.docker.multiplexed-stream"
    }
}

/// Rows and columns of terminals, by the process that has one. A client states them by requests of their own.
#[derive(Debug, Default)]
pub(crate) struct Terminals(Mutex<BTreeMap<String, watch::Sender<Size>>>);

type Size = Option<(u16, u16)>;
type Reader = Box<dyn AsyncRead + Send + Unpin>;

impl Terminals {
    fn open(&self, view: &View) -> watch::Receiver<Size> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let terminal = all.entry(view.id.clone()).or_default();
        let size = terminal.subscribe();
        if view.has_terminal && view.size.is_some_and(|it| it != (0, 0)) {
            terminal.send_replace(view.size);
        }
        size
    }

    /// Forgets a terminal unless another client has it.
    fn close(&self, id: &str) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.get(id).is_some_and(|it| it.receiver_count() == 0) {
            all.remove(id);
        }
    }

    /// Sets the size of a terminal, if there is a client.
    pub(crate) fn resize(&self, id: &str, rows: u16, columns: u16) {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(terminal) = all.get(id) {
            terminal.send_replace(Some((rows, columns)));
        }
    }
}

/// What a client sees of a process, and may send to it.
#[derive(Debug)]
pub(crate) struct View {
    /// The process, for the size of its terminal.
    pub(crate) id: String,
    pub(crate) has_terminal: bool,
    /// Whether output has no frames.
    pub(crate) is_raw: bool,
    /// The first size of the terminal.
    pub(crate) size: Size,
    pub(crate) has_input: bool,
    /// Whether the process has no input but this client's.
    pub(crate) owns_input: bool,
    /// Whether its input ends with this client's.
    pub(crate) ends_input: bool,
    pub(crate) has_output: bool,
    pub(crate) has_errors: bool,
    /// Keys that end the connection, not the process.
    pub(crate) detach_keys: DetachKeys,
}

/// Input and output of a process.
pub(crate) struct Streams {
    /// Earlier output in Docker's form, which is sent first.
    pub(crate) log: Body,
    /// `None` for a client that wants the log only.
    pub(crate) live: Option<(InputStream, OutputStream)>,
}

/// The end of a connection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The process has ended.
    Exit(i32),
    /// It could not be started.
    Failed(String),
    /// The client has gone.
    Detached,
    /// The connection with the node has broken off.
    Lost,
}

/// Keys such as `ctrl-p,ctrl-q`; Docker's own unless they are stated.
pub(crate) fn detach_keys(text: &str) -> crate::error::Result<DetachKeys> {
    let keys = text.parse::<DetachKeys>();
    keys.map_err(|error| crate::error::Error::invalid(error.to_string()))
}

/// Makes the connection of a request a view of a process. `ended` hears its end before the client does.
pub(crate) fn hijack(
    mut request: Request,
    terminals: std::sync::Arc<Terminals>,
    (streams, view): (Streams, View),
    ended: impl FnOnce(&End) + Send + 'static,
) -> Response {
    let kind = HeaderValue::from_static(content_type(view.is_raw));
    let size = terminals.open(&view);
    let id = view.id.clone();
    let mut response;
    if request.headers().contains_key(UPGRADE) {
        let upgraded = hyper::upgrade::on(&mut request);
        tokio::spawn(async move {
            if let Ok(client) = upgraded.await {
                converse(halves(TokioIo::new(client)), streams, (view, size), ended).await;
            }
            terminals.close(&id);
        });
        response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let headers = response.headers_mut();
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("tcp"));
    } else {
        // Such a client has no way to send input.
        let (parts, body) = Channel::new(QUEUE);
        tokio::spawn(async move {
            converse((None, Target::Body(parts)), streams, (view, size), ended).await;
            terminals.close(&id);
        });
        response = Response::new(Body::new(body));
    }
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

/// The same for a request to open a WebSocket.
pub(crate) fn hijack_web_socket(
    mut request: Request,
    terminals: std::sync::Arc<Terminals>,
    (streams, view): (Streams, View),
) -> crate::error::Result<Response> {
    let response = web_socket::accept(request.headers())?;
    let (size, id) = (terminals.open(&view), view.id.clone());
    let upgraded = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        if let Ok(client) = upgraded.await {
            let (near, far) = duplex(BUFFER);
            let conversation = converse(halves(near), streams, (view, size), |_| {});
            let conversation = tokio::spawn(conversation);
            web_socket::relay(TokioIo::new(client), far).await;
            conversation.abort();
            // It holds the terminal until it has ended.
            let _ = conversation.await;
        }
        terminals.close(&id);
    });
    Ok(response)
}

fn halves(client: impl AsyncRead + AsyncWrite + Send + 'static) -> (Option<Reader>, Target) {
    let (input, output) = split(client);
    (Some(Box::new(input)), Target::Connection(Box::new(output)))
}

/// Where output goes.
enum Target {
    Connection(Box<dyn AsyncWrite + Send + Unpin>),
    Body(Sender<Bytes>),
}

impl Target {
    /// Returns whether the client is still there.
    async fn send(&mut self, data: Vec<u8>) -> bool {
        match self {
            Self::Connection(client) => {
                client.write_all(&data).await.is_ok() && client.flush().await.is_ok()
            }
            Self::Body(parts) => parts.send_data(data.into()).await.is_ok(),
        }
    }

    /// Returns when the client has closed both directions. Reading cannot tell that from a half-close; an empty write does.
    async fn closed(&mut self) {
        match self {
            Self::Connection(client) => loop {
                sleep(PROBE_INTERVAL).await;
                if client.write(&[]).await.is_err() {
                    return;
                }
            },
            Self::Body(parts) => parts.closed().await,
        }
    }

    async fn end(self) {
        if let Self::Connection(mut client) = self {
            // The client may have gone.
            let _ = client.shutdown().await;
        }
    }
}

async fn converse(
    (client, mut target): (Option<Reader>, Target),
    Streams { mut log, live }: Streams,
    (view, size): (View, watch::Receiver<Size>),
    ended: impl FnOnce(&End) + Send,
) {
    while let Some(Ok(part)) = log.frame().await {
        if !target
            .send(part.into_data().unwrap_or_default().into())
            .await
        {
            break;
        }
    }
    let Some((input, mut output)) = live else {
        return target.end().await;
    };
    let mut speaking = pin!(speak(client, input, &view, size));
    let listen = async {
        loop {
            let next = tokio::select! {
                next = output.next() => next,
                // A silent command of `docker exec` goes on without its client.
                () = target.closed(), if !view.owns_input => return End::Detached,
            };
            let (is_error, data) = match next {
                Ok(Some(Output::Output(data))) if view.has_output => (false, data),
                Ok(Some(Output::Error(data))) if view.has_errors => (true, data),
                Ok(Some(Output::Output(_) | Output::Error(_))) => continue,
                Ok(Some(Output::End(code))) => return End::Exit(code),
                Ok(Some(Output::Failed(reason))) => {
                    target.send(failure(&reason, view.is_raw)).await;
                    return End::Failed(reason);
                }
                Ok(None) | Err(_) => return End::Lost,
            };
            let data = if view.is_raw {
                data
            } else {
                frame(is_error, &data)
            };
            if !target.send(data).await {
                return End::Detached;
            }
        }
    };
    let end = tokio::select! {
        end = listen => end,
        () = &mut speaking => End::Detached,
    };
    ended(&end);
    target.end().await;
}

/// Passes on input and sizes; returns when the client has detached.
async fn speak(
    mut client: Option<Reader>,
    mut input: InputStream,
    view: &View,
    mut size: watch::Receiver<Size>,
) {
    let mut buffer = vec![0; BUFFER];
    let mut keys = view.detach_keys.clone();
    if view.owns_input && !view.has_input {
        let _ = input.end().await;
    }
    loop {
        let read = async {
            match &mut client {
                Some(client) => client.read(&mut buffer).await.unwrap_or_default(),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            count = read => {
                if count == 0 {
                    // The client sends nothing more, and may still listen.
                    client = None;
                    if view.has_input && view.ends_input {
                        let _ = input.end().await;
                    }
                    continue;
                }
                if !view.has_input {
                    continue;
                }
                let data = &buffer[..count];
                if view.has_terminal {
                    let (data, has_detached) = keys.filter(data);
                    // A process that has ended says so by its output.
                    let _ = input.write(&data).await;
                    if has_detached {
                        return;
                    }
                } else {
                    let _ = input.write(data).await;
                }
            }
            Ok(()) = size.changed() => {
                let now = *size.borrow_and_update();
                if let Some((rows, columns)) = now {
                    let _ = input.resize(rows, columns).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_have_their_stream_and_length() {
        assert_eq!(frame(true, b"ab"), b"\x02\0\0\0\0\0\0\x02ab");
    }
}
