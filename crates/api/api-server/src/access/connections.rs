//! HTTP connections whose requests may wait for minutes.

use std::convert::Infallible;
use std::io::Write as _;
use std::time::Duration;

use axum::http::header::CONNECTION;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::Response;
use axum::serve::Listener;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// More than requests may wait, so that others are still answered.
const MAX_CONNECTIONS: usize = 5120;
/// Maximum size of the head of a request in bytes.
const MAX_HEAD: usize = 16 << 10;
/// Time for the first request. A refusal ends its connection, so clients without a token cannot keep one for longer.
const ADMISSION: Duration = Duration::from_secs(10);
/// Time for a client to take an answer and to send its next request. Go's clients keep connections for 90 s.
const IDLE: Duration = Duration::from_secs(100);
const TOO_MANY: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\ncontent-length: 20\r\n\r\ntoo many connections";

/// Serves connections until the future is dropped. A request is cancelled when its client closes the connection.
pub(crate) async fn serve<F>(
    mut listener: TcpListener,
    respond: impl Fn(Parts) -> F + Clone + Send + 'static,
) where
    F: Future<Output = Response> + Send + 'static,
{
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(_) = connections.join_next() => {}
            (stream, _) = Listener::accept(&mut listener) => {
                if connections.len() < MAX_CONNECTIONS {
                    connections.spawn(converse(stream, respond.clone()));
                } else {
                    // The buffer of a new socket has room, so this does not have to wait.
                    let _ = stream.into_std().and_then(|mut it| it.write_all(TOO_MANY));
                }
            }
        }
    }
}

async fn converse<F>(stream: TcpStream, respond: impl Fn(Parts) -> F + Send + 'static)
where
    F: Future<Output = Response> + Send + 'static,
{
    let _ = stream.set_nodelay(true);
    let (busy, mut is_busy) = watch::channel(false);
    let service = service_fn(move |request: Request<Incoming>| {
        let (busy, response) = (busy.clone(), respond(request.into_parts().0));
        async move {
            busy.send_replace(true);
            let mut response = response.await;
            if ![StatusCode::OK, StatusCode::NOT_FOUND].contains(&response.status()) {
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(CONNECTION, close);
            }
            busy.send_replace(false);
            Ok::<_, Infallible>(response)
        }
    });
    let connection = http1::Builder::new()
        .max_buf_size(MAX_HEAD)
        .title_case_headers(true)
        .serve_connection(TokioIo::new(stream), service);
    let is_idle = async {
        let mut limit = ADMISSION;
        while let Ok(Ok(())) = timeout(limit, is_busy.changed()).await {
            limit = IDLE;
            let _ = is_busy.wait_for(|it| !it).await;
        }
    };
    tokio::select! {
        _ = connection => {}
        () = is_idle => {}
    }
}
