//! Servers that misbehave. The real ones are in `integration/tests/cluster/stores.rs`.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket};

use super::*;

#[test]
fn urls_have_servers_and_a_prefix() {
    let parse = |url: &str| {
        let store: Store = url.parse()?;
        let servers: Vec<_> = store.servers.iter().map(|it| it.with_port(1)).collect();
        Ok(servers.join(" ") + &store.directory(Group::Managers))
    };
    for (url, expected) in [
        (
            "zk://a,b:2,[fd00::1]/x/y/",
            Ok("a:1 b:2 [fd00::1]:1/x/y/managers"),
        ),
        ("consul+https://a", Ok("a:1/netd/managers")),
        ("http://a/x", Err(BadStore::Scheme)),
        ("zk+https://a/x", Err(BadStore::Scheme)),
        ("etcd://user:secret@a/x", Err(BadStore::Credentials)),
        ("consul://a/x?token=secret", Err(BadStore::Credentials)),
        ("etcd:///x", Err(BadStore::Server)),
        ("etcd://a,/x", Err(BadStore::Server)),
        ("consul://a/../session", Err(BadStore::Prefix)),
        ("consul://a/x y", Err(BadStore::Prefix)),
    ] {
        assert_eq!(parse(url), expected.map(str::to_owned), "{url}");
    }
}

#[tokio::test]
async fn bad_answers_are_errors() {
    let huge = format!("[{}\"\"]", "\"192.0.2.1:1\",".repeat(100_000));
    let greeting = frame(&[0, 30_000]);
    let children = |fields: &[i32]| vec![greeting.clone(), frame(fields)];
    for (scheme, answers, expected) in [
        ("consul", http("200 OK", "<html>"), "malformed"),
        ("consul", http("200 OK", &huge), "too large"),
        ("consul", http("403 Forbidden", ""), "permission denied"),
        ("consul", http("302 Found\r\nLocation: /", ""), "status 302"),
        ("consul", http("404 Not Found", ""), "status 404"),
        (
            "etcd",
            http(
                "400 Bad Request",
                r#"{"message":"user \u001bname is empty"}"#,
            ),
            "user name is empty",
        ),
        ("etcd", http("200 OK", "{}"), "malformed"),
        ("etcd", http("404 Not Found", ""), "status 404"),
        ("etcd", vec![greeting.clone()], "invalid HTTP"),
        ("zk", http("400 Bad Request", ""), "another protocol"),
        ("zk", vec![frame(&[0])], "malformed"),
        ("zk", children(&[7, 0, 0, 0, 0]), "malformed"),
        ("zk", children(&[1, 0, 0, 0, i32::MAX]), "malformed"),
        ("zk", children(&[1, 0, 0, 0, 1, -1]), "malformed"),
        ("zk", children(&[1, 0, 0, -102]), "permission denied"),
    ] {
        let error = list(scheme, &[serve(answers).await]).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{expected}: {error}");
    }
}

#[tokio::test]
async fn the_next_server_is_asked_and_other_keys_are_skipped() {
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let keys = r#"["x/managers/", "x/managers/n1.example:1", "x/managers/[fd00::1]:2"]"#;
    let working = serve(http("200 OK", keys)).await;
    let found = list("consul", &[closed.local_addr().unwrap(), working]).await;
    assert_eq!(found.unwrap(), ["[fd00::1]:2".parse().unwrap()]);
}

#[tokio::test]
async fn a_silent_server_times_out() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let servers = [silent.local_addr().unwrap()];
    let (etcd, zookeeper) = tokio::join!(list("etcd", &servers), list("zk", &servers));
    for error in [etcd.unwrap_err(), zookeeper.unwrap_err()] {
        assert!(error.to_string().ends_with("no answer in time"), "{error}");
    }
}

async fn list(scheme: &str, servers: &[SocketAddr]) -> Result<Vec<SocketAddr>, StoreError> {
    let servers: Vec<_> = servers.iter().map(ToString::to_string).collect();
    let url = format!("{scheme}://{}/x", servers.join(","));
    url.parse::<Store>().unwrap().list(Group::Managers).await
}

/// Accepts one connection, and sends an answer after each request.
async fn serve(answers: Vec<Vec<u8>>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await?;
        for answer in answers {
            let _ = stream.read(&mut [0; 4096]).await?;
            stream.write_all(&answer).await?;
        }
        stream.read_to_end(&mut Vec::new()).await
    });
    address
}

fn http(status: &str, body: &str) -> Vec<Vec<u8>> {
    let length = body.len();
    vec![format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{body}").into_bytes()]
}

fn frame(fields: &[i32]) -> Vec<u8> {
    let length = i32::try_from(fields.len() * 4).unwrap();
    let all = [&[length], fields].concat();
    all.into_iter().flat_map(i32::to_be_bytes).collect()
}
