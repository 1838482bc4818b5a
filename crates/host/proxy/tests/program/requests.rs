//! Tests of how the proxy treats HTTP/1.1 requests.

use model::Sources;
use proxy::Settings;

use crate::rig::{GET, OK, Proxy, Task, field, get, service};

#[tokio::test]
async fn bad_input_reaches_no_task() {
    let (mut proxy, task) = Proxy::with_task("http://a.test=PORT").await;
    let with = |fields: &str| format!("POST / HTTP/1.1\r\nhost: a.test\r\n{fields}\r\n\r\n");
    for (request, expected) in [
        (get("b.test", "/"), 404),
        (get("[::1]", "/"), 404),
        (get("", "/"), 400),
        (get("user@a.test", "/"), 400),
        (get("a.test", "http://b.test/"), 400),
        (get("a.test", "/a/../b"), 400),
        (get("a.test", "/a/%2e%2E/b"), 400),
        (get("a.test", "/a/..%2fb"), 400),
        (get("a.test", "*"), 400),
        ("GET / HTTP/1.1\r\n\r\n".to_owned(), 400),
        ("nonsense\r\n\r\n".to_owned(), 400),
        (
            "CONNECT a.test:80 HTTP/1.1\r\nhost: a.test:80\r\n\r\n".to_owned(),
            501,
        ),
        (with("host: b.test"), 400),
        (with("content-length: 1\r\ncontent-length: 2"), 400),
        (with("content-length: -1"), 400),
        (with("transfer-encoding: chunked, gzip"), 400),
        (with("transfer-encoding: gzip, chunked"), 501),
        (with("transfer-encoding : chunked"), 400),
        (with("a: b\r\n folded"), 400),
        (with(&format!("a: {}", "x".repeat(64 << 10))), 431),
        (with(&["a: b"; 100].join("\r\n")), 431),
    ] {
        assert_eq!(proxy.status(&request).await, expected, "{request:.100}");
    }
    assert_eq!(proxy.totals().await, (0, 0));
    let _client = proxy
        .send(&with(&format!("a: {}", "x".repeat(63 << 10))))
        .await;
    assert!(task.answer(OK).await.len() > 63 << 10);
}

#[tokio::test]
async fn fields_are_rewritten_in_both_directions() {
    let (proxy, task) = Proxy::with_task("http://a.test=PORT").await;
    let request = "GET //x/%61?q=/../ HTTP/1.1\r\nHost: A.test:80\r\nConnection: secret, host, x-real-ip, upgrade\r\n\
                   Secret: 1\r\nUpgrade: h2c\r\nX-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Port: 1\r\n\r\n";
    let mut client = proxy.send(request).await;
    let head = task
        .answer("HTTP/1.0 200 OK\r\nconnection: inner\r\ninner: 1\r\nouter: 2\r\n\r\nok")
        .await;
    let mut lines = Vec::from_iter(head.trim().lines());
    lines.sort_unstable();
    let expected = [
        "GET //x/%61?q=/../ HTTP/1.1",
        "forwarded: for=127.0.0.1;proto=http",
        "host: A.test:80",
        "via: 1.1 netd",
        "x-forwarded-for: 127.0.0.1",
        "x-forwarded-host: A.test:80",
        "x-forwarded-proto: http",
        "x-real-ip: 127.0.0.1",
    ];
    assert_eq!(lines, expected);
    let answer = client.until("ok\r\n0\r\n\r\n").await;
    assert!(
        answer.starts_with("HTTP/1.1 200")
            && answer.contains("outer: 2")
            && !answer.contains("inner")
    );
}

#[tokio::test]
async fn chunking_wins_over_a_length_and_closes_the_connection() {
    let (proxy, task) = Proxy::with_task("http://a.test=PORT").await;
    let request = "GET / HTTP/1.1\r\nhost: a.test\r\ncontent-length: 1\r\ntransfer-encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n";
    let mut client = proxy.send(&[request, GET].concat()).await;
    let (mut server, head) = task.accept().await;
    assert_eq!(field(&head, "content-length"), None);
    assert_eq!(server.head().await, "2\r\nab\r\n0\r\n\r\n");
    server.write(OK).await;
    assert_eq!(client.status().await, 200);
    assert_eq!(client.rest().await.unwrap(), "");
}

#[tokio::test]
async fn a_restricted_route_holds_in_any_spelling_and_for_the_stated_client() {
    let (mut proxy, _task) = Proxy::with_task("http://a.test=PORT").await;
    let task = Task::start().await;
    let mut api = service("a.test/api=PORT", &[task.address()]);
    api.routes.from = Sources::read(["192.0.2.0/24"]).unwrap();
    proxy.set("api", api).await;
    for path in ["/api", "/%61pi/x", "//api", "/api?x"] {
        assert_eq!(proxy.status(&get("A.TEST.", path)).await, 403, "{path}");
    }
    let stating = |chain, scheme| {
        format!(
            "GET /api HTTP/1.1\r\nhost: a.test\r\nx-forwarded-for: {chain}\r\nx-forwarded-proto: {scheme}\r\n\r\n"
        )
    };
    assert_eq!(proxy.status(&stating("192.0.2.1", "https")).await, 403);
    proxy
        .configure(Settings {
            trusted: Sources::loopback(),
            ..Settings::default()
        })
        .await;
    assert_eq!(
        proxy
            .status(&stating("192.0.2.1, 198.51.100.1", "https"))
            .await,
        403
    );
    assert_eq!(proxy.status(&stating("192.0.2.1", "http")).await, 308);
    let _client = proxy.send(&stating("192.0.2.1", "https")).await;
    let head = task.answer(OK).await;
    assert_eq!(
        field(&head, "x-forwarded-for"),
        Some("192.0.2.1, 127.0.0.1")
    );
    assert_eq!(field(&head, "x-real-ip"), Some("192.0.2.1"));
}

#[tokio::test]
async fn the_plain_port_redirects_and_answers_challenges() {
    let (mut proxy, task) = Proxy::with_task("a.test=PORT, http://b.test=PORT").await;
    let challenge = |host, token| get(host, &format!("/.well-known/acme-challenge/{token}"));
    let head = proxy.send(&get("a.test:8080", "/x?y")).await.head().await;
    assert_eq!(field(&head, "location"), Some("https://a.test/x?y"));
    assert_eq!(proxy.status(&challenge("a.test", "t")).await, 308);
    let thumbprint = Some("print".to_owned());
    proxy
        .configure(Settings {
            https_port: Some(8443),
            thumbprint,
            ..Settings::default()
        })
        .await;
    let head = proxy.send(GET).await.head().await;
    assert_eq!(field(&head, "location"), Some("https://a.test:8443/"));
    for host in ["a.test", "unknown.test"] {
        let mut client = proxy.send(&challenge(host, "To-k_3n")).await;
        let head = client.head().await;
        assert_eq!(client.body(&head).await, "To-k_3n.print");
    }
    for token in ["", "a.b", "%3Cb", "a/b"] {
        assert_eq!(proxy.status(&challenge("a.test", token)).await, 404);
    }
    let _client = proxy.send(&challenge("b.test", "own")).await;
    assert!(task.answer(OK).await.contains("/own "));
}

#[tokio::test]
async fn an_upload_continues_and_has_trailers_both_ways() {
    let (proxy, task) = Proxy::with_task("http://a.test=PORT").await;
    let request = "PUT / HTTP/1.1\r\nhost: a.test\r\nexpect: 100-continue\r\nte: trailers\r\ntrailer: sum\r\n\
                   transfer-encoding: chunked\r\n\r\n";
    let mut client = proxy.send(request).await;
    assert_eq!(client.status().await, 100);
    let body = "1\r\na\r\n0\r\nsum: 1\r\n\r\n";
    client.write(body).await;
    let (mut server, head) = task.accept().await;
    assert_eq!(
        (field(&head, "te"), field(&head, "expect")),
        (Some("trailers"), None)
    );
    assert_eq!(server.head().await, body);
    server
        .write(&format!(
            "HTTP/1.1 200 OK\r\ntrailer: sum\r\ntransfer-encoding: chunked\r\n\r\n{body}"
        ))
        .await;
    client.head().await;
    assert_eq!(client.head().await, body);
}

#[tokio::test]
async fn a_websocket_passes_and_outlives_its_route() {
    let (mut proxy, task) = Proxy::with_task("http://a.test=PORT").await;
    let upgrade = "connection: keep-alive, Upgrade\r\nupgrade: websocket\r\n\r\n";
    let switch = format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}hello.");
    let mut client = proxy
        .send(&format!(
            "GET / HTTP/1.1\r\nhost: a.test\r\n{upgrade}early."
        ))
        .await;
    let (mut server, head) = task.accept().await;
    assert_eq!(field(&head, "upgrade"), Some("websocket"));
    server.write(&switch).await;
    assert_eq!(field(&client.head().await, "upgrade"), Some("websocket"));
    assert_eq!(client.until(".").await, "hello.");
    assert_eq!(server.until(".").await, "early.");

    let mut unasked = proxy.send(GET).await;
    task.answer(&switch).await;
    assert_eq!(unasked.status().await, 502);

    proxy.set("web", service("http://b.test=PORT", &[])).await;
    client.write("later.").await;
    assert_eq!(server.until(".").await, "later.");
    drop(server);
    assert_eq!(client.rest().await.unwrap(), "");
}
