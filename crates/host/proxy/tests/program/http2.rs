//! HTTP/2 from clients and to tasks, frame by frame.

use bytes::Bytes;
use h2::client::SendRequest;
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::{HeaderMap, Request, Response, request};
use proxy::Settings;
use rustix::process::Signal;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::task::{JoinHandle, JoinSet};

use crate::rig::{GET, OK, Proxy, Task, field, service, soon};
use crate::tls;

const H2C: &str = "http://a.test=PORT/h2c";

#[tokio::test]
async fn a_request_over_tls_reaches_an_http1_task() {
    let (mut proxy, task) = Proxy::with_task("a.test=PORT").await;
    let certificate = tls::certificate(&["a.test"]);
    let connector = tls::connector(&certificate, &rustls::version::TLS13, "h2");
    proxy
        .configure(Settings {
            certificates: vec![certificate],
            ..Settings::default()
        })
        .await;
    let (mut client, _) =
        handshake(tls::connect(&proxy, &connector, "a.test").await.unwrap()).await;
    let request = Request::get("https://a.test/x?y")
        .header("cookie", "a=1")
        .header("cookie", "b=2");
    let (answer, _) = client
        .send_request(request.body(()).unwrap(), true)
        .unwrap();
    let head = task.answer(OK).await;
    assert!(head.starts_with("GET /x?y HTTP/1.1\r\n"));
    let fields = ["host", "cookie", "via", "transfer-encoding"].map(|name| field(&head, name));
    assert_eq!(
        fields,
        [Some("a.test"), Some("a=1; b=2"), Some("2 netd"), None]
    );
    assert_eq!(
        read(soon(answer).await.unwrap().body_mut()).await.unwrap(),
        b"ok"
    );

    for (request, expected) in [
        (
            Request::get("https://a.test/").header("host", "b.test"),
            400,
        ),
        (Request::get("https://a.test/%2e%2e/"), 400),
        (Request::head("https://b.test/"), 404),
    ] {
        let (answer, _) = client
            .send_request(request.body(()).unwrap(), true)
            .unwrap();
        let mut answer = soon(answer).await.unwrap();
        assert_eq!(answer.status(), expected);
        read(answer.body_mut()).await.unwrap();
    }
}

#[tokio::test]
async fn grpc_streams_pass_with_their_trailers_and_count_by_their_status() {
    let (mut proxy, task) = Proxy::with_task(H2C).await;
    let mut streams = serve(task);
    let (mut client, _) = connect(&proxy).await;
    for status in ["0", "5", "13"] {
        let request = post()
            .header("te", "trailers")
            .header("content-type", "application/grpc");
        let (answer, mut upload) = client
            .send_request(request.body(()).unwrap(), false)
            .unwrap();
        upload.send_data("ping".into(), false).unwrap();
        let (mut request, mut respond) = soon(streams.recv()).await.unwrap();
        assert_eq!(request.uri(), "http://a.test/");
        assert_eq!(request.headers()["te"], "trailers");
        assert_eq!(
            soon(request.body_mut().data()).await.unwrap().unwrap(),
            "ping"
        );
        let mut download = respond.send_response(Response::new(()), false).unwrap();
        download.send_data("pong".into(), false).unwrap();
        let trailers =
            HeaderMap::from_iter([("grpc-status".parse().unwrap(), status.parse().unwrap())]);
        download.send_trailers(trailers.clone()).unwrap();
        // With the upload still open, this sends a reset with NO_ERROR, as gRPC servers do.
        drop((request, respond, download));
        let mut body = soon(answer).await.unwrap().into_body();
        assert_eq!(read(&mut body).await.unwrap(), b"pong");
        assert_eq!(soon(body.trailers()).await.unwrap(), Some(trailers));
    }
    assert_eq!(proxy.totals().await, (3, 1));
}

#[tokio::test]
async fn a_reset_is_never_a_clean_end() {
    let (mut proxy, task) = Proxy::with_task(H2C).await;
    let mut streams = serve(task);
    let (mut client, _) = connect(&proxy).await;
    for reason in [Reason::NO_ERROR, Reason::REFUSED_STREAM] {
        let (answer, _) = client.send_request(post().body(()).unwrap(), true).unwrap();
        let (_request, mut respond) = soon(streams.recv()).await.unwrap();
        let mut download = respond.send_response(Response::new(()), false).unwrap();
        let mut body = soon(answer).await.unwrap().into_body();
        download.send_reset(reason);
        assert_eq!(
            read(&mut body).await.unwrap_err().reason(),
            Some(Reason::INTERNAL_ERROR)
        );

        let (_answer, mut upload) = client
            .send_request(post().body(()).unwrap(), false)
            .unwrap();
        let (mut request, _respond) = soon(streams.recv()).await.unwrap();
        upload.send_reset(reason);
        assert!(read(request.body_mut()).await.is_err());
    }
    assert_eq!(proxy.totals().await.1, 2);
}

#[tokio::test]
async fn a_large_body_passes_both_ways() {
    let (proxy, task) = Proxy::with_task(H2C).await;
    let mut streams = serve(task);
    let text = "0123456789".repeat(200_000);
    let mut client = proxy
        .send(&format!(
            "PUT / HTTP/1.1\r\nhost: a.test\r\ncontent-length: {}\r\n\r\n",
            text.len()
        ))
        .await;
    let (mut request, mut respond) = soon(streams.recv()).await.unwrap();
    let ((), received) = tokio::join!(client.write(&text), read(request.body_mut()));
    let answer = Response::builder()
        .header("content-length", text.len())
        .body(())
        .unwrap();
    let mut download = respond.send_response(answer, false).unwrap();
    download.send_data(received.unwrap().into(), true).unwrap();
    let head = client.head().await;
    assert!(client.body(&head).await == text);
}

#[tokio::test]
async fn an_h2c_connection_closes_after_its_streams_when_the_task_leaves() {
    let (mut proxy, task) = Proxy::with_task(H2C).await;
    let mut streams = serve(task);
    let mut client = proxy.send(GET).await;
    let (request, mut respond) = soon(streams.recv()).await.unwrap();
    proxy.set("web", service(H2C, &[])).await;
    respond.send_response(Response::new(()), true).unwrap();
    assert_eq!(client.status().await, 200);
    drop((request, respond));
    assert!(soon(streams.recv()).await.is_none());
}

#[tokio::test]
async fn a_stop_finishes_streams_and_then_closes() {
    let (mut proxy, task) = Proxy::with_task("http://a.test=PORT").await;
    let (mut client, connection) = connect(&proxy).await;
    let (answer, _) = client.send_request(post().body(()).unwrap(), true).unwrap();
    let (mut server, _) = task.accept().await;
    proxy.signal(Signal::TERM);
    soon(async {
        while client.clone().ready().await.is_ok() {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    })
    .await;
    server.write(OK).await;
    assert_eq!(
        read(soon(answer).await.unwrap().body_mut()).await.unwrap(),
        b"ok"
    );
    soon(connection).await.unwrap();
    proxy.expect_exit().await;
}

#[tokio::test]
async fn at_most_1024_requests_wait_for_a_service() {
    let mut proxy = Proxy::start().await;
    proxy.set("web", service(H2C, &[])).await;
    let mut answers = JoinSet::new();
    for _ in 0..25 {
        let (mut client, _) = connect(&proxy).await;
        for _ in 0..41 {
            client = soon(client.ready()).await.unwrap();
            answers.spawn(
                client
                    .send_request(post().body(()).unwrap(), true)
                    .unwrap()
                    .0,
            );
        }
    }
    assert_eq!(
        soon(answers.join_next())
            .await
            .unwrap()
            .unwrap()
            .unwrap()
            .status(),
        503
    );
    proxy.set("web", service("http://b.test=PORT", &[])).await;
    let rest = soon(answers.join_all()).await;
    assert!(
        rest.into_iter()
            .all(|answer| answer.unwrap().status() == 404)
    );
    let [row] = &proxy.counters().await[..] else {
        panic!("one row was expected");
    };
    assert_eq!((&*row.task, row.total.errors), ("", 1));
}

fn post() -> request::Builder {
    Request::post("http://a.test/")
}

async fn connect(proxy: &Proxy) -> (SendRequest<Bytes>, JoinHandle<()>) {
    let stream = TcpStream::connect(proxy.plain).await.unwrap();
    stream.set_nodelay(true).unwrap();
    handshake(stream).await
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> (SendRequest<Bytes>, JoinHandle<()>) {
    let (client, connection) = soon(h2::client::handshake(stream)).await.unwrap();
    (client, tokio::spawn(async { drop(connection.await) }))
}

/// The streams of the task's first connection, until that closes.
fn serve(task: Task) -> UnboundedReceiver<(Request<RecvStream>, SendResponse<Bytes>)> {
    let (sender, streams) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let (stream, _) = task.0.accept().await.unwrap();
        stream.set_nodelay(true).unwrap();
        let mut connection = h2::server::handshake(stream).await.unwrap();
        while let Some(Ok(stream)) = connection.accept().await {
            let _ = sender.send(stream);
        }
    });
    streams
}

async fn read(body: &mut RecvStream) -> Result<Vec<u8>, h2::Error> {
    let mut bytes = Vec::new();
    while let Some(part) = soon(body.data()).await.transpose()? {
        body.flow_control().release_capacity(part.len())?;
        bytes.extend(part);
    }
    Ok(bytes)
}
