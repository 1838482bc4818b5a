//! HTTP connections of clients, from accept to shutdown.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use axum::http::Request;
use axum::response::Response;
use axum::serve::Listener;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::sync::watch;
use tower::Service;

/// Timeout for the head of the next request, and for a JSON body.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
/// Time for requests that are under way at shutdown.
const GRACE: Duration = Duration::from_secs(2);

/// Answers clients until `shutdown` is ready. Idle and slow ones are disconnected.
pub async fn serve<S>(mut listener: impl Listener, routes: S, shutdown: impl Future<Output = ()>)
where
    S: Service<Request<Incoming>, Response = Response, Error = Infallible, Future: Send>,
    S: Clone + Send + 'static,
{
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(TIMEOUT);
    let stop = watch::Sender::new(());
    let mut shutdown = pin!(shutdown);
    loop {
        let (stream, _) = tokio::select! {
            accepted = listener.accept() => accepted,
            () = &mut shutdown => break,
        };
        let service = TowerToHyperService::new(routes.clone());
        let connection = http.serve_connection(TokioIo::new(stream), service);
        let mut stopped = stop.subscribe();
        tokio::spawn(async move {
            let mut connection = pin!(connection.with_upgrades());
            // An error of a connection concerns its client only.
            tokio::select! {
                _ = &mut connection => return,
                _ = stopped.changed() => connection.as_mut().graceful_shutdown(),
            }
            let _ = connection.await;
        });
    }
    drop(listener);
    stop.send_replace(());
    // Streams such as events never end.
    let _ = tokio::time::timeout(GRACE, stop.closed()).await;
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{UnixListener, UnixStream};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn idle_and_slow_clients_are_disconnected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let routes = crate::router(api::Client::new(directory.path().join("none")));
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
            while tokio::time::timeout(Duration::from_secs(1), &mut ended)
                .await
                .is_err()
            {
                seconds += 1;
                assert!(seconds < 2 * TIMEOUT.as_secs(), "{request}");
            }
        }
    }
}
