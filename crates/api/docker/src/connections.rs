//! HTTP connections of clients, from accept to shutdown.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::time::Duration;

use axum::http::Request;
use axum::response::Response;
use axum::serve::Listener;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{self, AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::timeout;
use tower::{Service, ServiceExt as _};

use crate::panics;

/// Timeout for the head of the next request, and for a JSON body.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
/// Time for requests that are under way at shutdown.
const GRACE: Duration = Duration::from_secs(2);
/// Time for the bodies of their answers. Streams such as events never end, and a node whose restart is slow counts as down.
const BODY_GRACE: Duration = Duration::from_millis(200);

/// Time for a client that is still sending to read its answer.
const LINGER: Duration = Duration::from_secs(5);

/// Answers clients until `shutdown` is ready. Idle and slow ones are disconnected.
pub async fn serve<S>(listener: impl Listener, routes: S, shutdown: impl Future<Output = ()>)
where
    S: Service<Request<Incoming>, Response = Response, Error = Infallible, Future: Send>,
    S: Clone + Send + 'static,
{
    serve_each(listener, move |_, _| routes.clone(), shutdown).await;
}

/// The same with routes that depend on the connection.
pub async fn serve_each<L: Listener, S>(
    mut listener: L,
    routes: impl Fn(&mut L::Io, L::Addr) -> S,
    shutdown: impl Future<Output = ()>,
) where
    S: Service<Request<Incoming>, Response = Response, Error = Infallible, Future: Send>,
    S: Clone + Send + 'static,
{
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(TIMEOUT);
    let stop = watch::Sender::new(());
    // Each request holds a receiver until the head of its answer is ready.
    let unanswered = watch::Sender::new(());
    let mut shutdown = pin!(shutdown);
    loop {
        let (mut stream, address) = tokio::select! {
            accepted = listener.accept() => accepted,
            () = &mut shutdown => break,
        };
        let (routes, requests) = (routes(&mut stream, address), unanswered.clone());
        let service = service_fn(move |request: Request<Incoming>| {
            // A wait for the end of a container is as endless as a stream.
            let is_finite = !request.uri().path().ends_with("/wait");
            let held = is_finite.then(|| requests.subscribe());
            let uri = request.uri().clone();
            let answer = routes.clone().oneshot(request);
            async move {
                let _held = held;
                Ok::<_, Infallible>(panics::catch(uri, answer).await)
            }
        });
        let mut connection = http
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades();
        let mut stopped = stop.subscribe();
        tokio::spawn(async move {
            // An error of a connection concerns its client only.
            let is_stopped = tokio::select! {
                _ = &mut connection => false,
                _ = stopped.changed() => true,
            };
            if is_stopped {
                Pin::new(&mut connection).graceful_shutdown();
                return drop(connection.await);
            }
            drop(stopped);
            if let Some(stream) = connection.into_parts().map(|it| it.io.into_inner()) {
                let _ = timeout(LINGER, linger(stream)).await;
            }
        });
    }
    drop(listener);
    stop.send_replace(());
    let _ = timeout(GRACE, unanswered.closed()).await;
    let _ = timeout(BODY_GRACE, stop.closed()).await;
}

/// Closes in stages (RFC 9112, 9.6). Otherwise a client whose upload is refused early gets a broken pipe instead of the
/// reason.
async fn linger(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<u64> {
    stream.shutdown().await?;
    io::copy(&mut stream, &mut io::sink()).await
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, DuplexStream};
    use tokio::net::{UnixListener, UnixStream};
    use tokio::time::{Instant, sleep, sleep_until};

    use super::*;

    /// How long the shutdown takes during a request whose answer starts after `delay` and never ends.
    async fn shutdown_time(path: &str, delay: Duration) -> Duration {
        let (mut client, server) = io::duplex(1 << 10);
        let request = format!("POST {path} HTTP/1.1\r\n\r\n");
        client.write_all(request.as_bytes()).await.unwrap();
        let routes = axum::Router::new().fallback(async move || {
            sleep(delay).await;
            let (parts, body) = api::body::Channel::<bytes::Bytes>::new(1);
            tokio::spawn(async move { parts.closed().await });
            axum::body::Body::new(body)
        });
        let end = Instant::now() + Duration::from_secs(1);
        serve(Once(Some(server)), routes, sleep_until(end)).await;
        end.elapsed()
    }

    /// A listener with one connection.
    struct Once(Option<DuplexStream>);

    impl Listener for Once {
        type Io = DuplexStream;
        type Addr = ();

        async fn accept(&mut self) -> (DuplexStream, ()) {
            match self.0.take() {
                Some(stream) => (stream, ()),
                None => std::future::pending().await,
            }
        }

        fn local_addr(&self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn shutdown_waits_for_answers_but_hardly_for_streams() {
        let seconds = Duration::from_secs;
        assert_eq!(shutdown_time("/", seconds(0)).await, BODY_GRACE);
        assert_eq!(
            shutdown_time("/", seconds(2)).await,
            seconds(1) + BODY_GRACE
        );
        assert_eq!(shutdown_time("/", seconds(60)).await, GRACE + BODY_GRACE);
        assert_eq!(shutdown_time("/web/wait", seconds(60)).await, BODY_GRACE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_upload_gets_its_answer() {
        let (mut client, server) = io::duplex(1 << 10);
        tokio::spawn(serve(
            Once(Some(server)),
            axum::Router::new(),
            std::future::pending(),
        ));
        client
            .write_all(b"POST / HTTP/1.1\r\nContent-Length: 99999\r\n\r\n")
            .await
            .unwrap();
        sleep(LINGER / 2).await;
        client.write_all(&[0; 9999]).await.unwrap();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 404"), "{answer}");
        sleep(LINGER).await;
        client.write_all(&[0]).await.unwrap_err();
    }

    #[tokio::test(start_paused = true)]
    async fn idle_and_slow_clients_are_disconnected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let routes = crate::router(std::sync::Arc::new(api::Client::new(
            directory.path().join("none"),
        )));
        tokio::spawn(serve(
            UnixListener::bind(&path).unwrap(),
            routes,
            std::future::pending(),
        ));
        for request in [
            "",
            "GET /info HT",
            "POST /services/create HTTP/1.1\r\nContent-Length: 9\r\n\r\n{",
            "POST /containers/create HTTP/1.1\r\nContent-Length: 9\r\n\r\n{",
        ] {
            let mut client = UnixStream::connect(&path).await.unwrap();
            client.write_all(request.as_bytes()).await.unwrap();
            let mut answer = Vec::new();
            let mut ended = pin!(client.read_to_end(&mut answer));
            let mut seconds = 0;
            // In steps: a paused clock does not wait for sockets.
            while timeout(Duration::from_secs(1), &mut ended).await.is_err() {
                seconds += 1;
                assert!(seconds < 2 * TIMEOUT.as_secs(), "{request}");
            }
        }
    }
}
