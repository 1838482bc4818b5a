//! How requests find a task, and what happens when that fails or leaves.

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use crate::rig::{GET, OK, OK_KEEP_ALIVE, POST, Proxy, Task, bind_pair, service};

const LABEL: &str = "http://a.test=PORT";

#[tokio::test]
async fn each_request_of_a_connection_is_balanced_unless_there_is_affinity() {
    let (mut proxy, (sockets, addresses)) = (Proxy::start().await, bind_pair());
    sockets
        .into_iter()
        .for_each(|socket| drop(tokio::spawn(answer_all(Task::on(socket)))));
    let mut web = service(LABEL, &addresses);
    (web.backends[0].weight, web.backends[1].weight) = (65_535, 7281);
    let mut client = proxy.send("").await;
    for count in 0..300 {
        // Updates must not start the round again.
        if count % 3 == 0 {
            proxy.set("web", web.clone()).await;
        }
        client.write(GET).await;
        assert_eq!(client.status().await, 200);
    }
    let before = proxy.counters().await;
    assert!(before[1].total.requests.abs_diff(30) <= 3, "{before:?}");
    assert_eq!(
        (&*before[1].service, &*before[1].route, &*before[1].task),
        ("web", "http://a.test/", "127.0.0.3")
    );
    assert_eq!(
        before[1].total.latency.iter().sum::<u64>(),
        before[1].total.requests
    );

    let mut web = service(LABEL, &addresses);
    web.routes.has_affinity = true;
    proxy.set("web", web).await;
    for _ in 0..10 {
        assert_eq!(proxy.status(GET).await, 200);
    }
    let after = proxy.counters().await;
    assert!(matches!(
        after[0].total.requests - before[0].total.requests,
        0 | 10
    ));
}

#[tokio::test]
async fn a_task_that_refuses_is_skipped() {
    let (mut proxy, ([_closed, open], addresses)) = (Proxy::start().await, bind_pair());
    let task = Task::on(open);
    proxy.set("web", service(LABEL, &addresses)).await;
    for _ in 0..4 {
        let mut client = proxy.send(POST).await;
        let (mut server, head) = task.accept().await;
        assert_eq!(server.body(&head).await, "data");
        server.write(OK).await;
        assert_eq!(client.status().await, 200);
    }
    assert_eq!(proxy.totals().await, (4, 0));
}

#[tokio::test]
async fn a_request_waits_for_a_task_to_be_ready_and_to_listen() {
    let (mut proxy, ([socket, _], [address, _])) = (Proxy::start().await, bind_pair());
    proxy.set("web", service(LABEL, &[])).await;
    let mut client = proxy.send(POST).await;
    // The pauses only make it likely that the request sees each state.
    let pause = || tokio::time::sleep(std::time::Duration::from_millis(50));
    pause().await;
    proxy.set("web", service(LABEL, &[address])).await;
    pause().await;
    Task::on(socket).answer(OK).await;
    assert_eq!(client.status().await, 200);
}

#[tokio::test]
async fn only_a_request_that_is_safe_to_repeat_is_repeated_and_only_once() {
    let (mut proxy, task) = Proxy::with_task(LABEL).await;
    for (request, answers, expected) in [
        (GET, &["", OK][..], 200),
        (GET, &["", ""], 502),
        (GET, &["nonsense\r\n\r\n"], 502),
        (
            GET,
            &["HTTP/1.1 500 Oh\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"],
            500,
        ),
        (POST, &[""], 502),
        ("POST / HTTP/1.1\r\nhost: a.test\r\n\r\n", &[""], 502),
        (
            "PUT / HTTP/1.1\r\nhost: a.test\r\ncontent-length: 1\r\n\r\nx",
            &[""],
            502,
        ),
    ] {
        let mut client = proxy.send(request).await;
        for answer in answers {
            task.answer(answer).await;
        }
        assert_eq!(client.status().await, expected, "{request} {answers:?}");
    }
    assert_eq!(proxy.totals().await, (9, 8));
}

#[tokio::test]
async fn a_broken_answer_is_a_reset() {
    let (mut proxy, task) = Proxy::with_task(LABEL).await;
    for request in [GET, "GET / HTTP/1.0\r\nhost: a.test\r\n\r\n"] {
        for rest in [
            "content-length: 9\r\n\r\npart",
            "transfer-encoding: chunked\r\n\r\n4\r\npart\r\n",
        ] {
            let mut client = proxy.send(request).await;
            let (mut server, _) = task.accept().await;
            server.write(&format!("HTTP/1.1 200 OK\r\n{rest}")).await;
            client.until("part").await;
            drop(server);
            assert!(client.rest().await.is_err());
        }
    }
    assert_eq!(proxy.totals().await, (4, 4));
}

#[tokio::test]
async fn a_client_that_leaves_frees_the_task_and_is_no_error() {
    let (mut proxy, task) = Proxy::with_task(LABEL).await;
    for (request, answer) in [
        (GET, ""),
        (&POST[..POST.len() - 1], ""),
        (GET, &OK[..OK.len() - 1]),
    ] {
        let mut client = proxy.send(request).await;
        let (mut server, _) = task.accept().await;
        if !answer.is_empty() {
            server.write(answer).await;
            client.head().await;
        }
        drop(client);
        let _ = server.rest().await;
    }
    assert_eq!(proxy.totals().await.1, 0);
}

#[tokio::test]
async fn a_task_that_leaves_finishes_its_request_and_gets_no_other() {
    let (mut proxy, old) = Proxy::with_task(LABEL).await;
    let mut slow = proxy.send(GET).await;
    let (mut busy, _) = old.accept().await;
    let mut quick = proxy.send(GET).await;
    let (mut idle, _) = old.accept().await;
    idle.write(OK_KEEP_ALIVE).await;
    assert_eq!(quick.status().await, 200);

    let new = Task::start().await;
    proxy.set("web", service(LABEL, &[new.address()])).await;
    assert_eq!(idle.rest().await.unwrap(), "");
    busy.write(OK_KEEP_ALIVE).await;
    assert_eq!(slow.status().await, 200);
    slow.write(GET).await;
    new.answer(OK).await;
    assert_eq!(busy.rest().await.unwrap(), "");
}

#[tokio::test]
async fn a_connection_to_a_task_is_reused_and_closed_when_idle() {
    let (proxy, task) = Proxy::with_task(LABEL).await;
    // The second request is there when the first ends, so the connection has no time to expire.
    let mut client = proxy.send(&GET.repeat(2)).await;
    let (mut server, _) = task.accept().await;
    server.write(OK_KEEP_ALIVE).await;
    server.head().await;
    server.write(OK_KEEP_ALIVE).await;
    assert_eq!((client.status().await, client.status().await), (200, 200));
    assert_eq!(server.rest().await.unwrap(), "");
}

async fn answer_all(task: Task) {
    while let Ok((stream, _)) = task.0.accept().await {
        tokio::spawn(async move {
            let mut lines = BufReader::new(stream).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                if line.is_empty() {
                    let _ = lines.get_mut().write_all(OK_KEEP_ALIVE.as_bytes()).await;
                }
            }
        });
    }
}
