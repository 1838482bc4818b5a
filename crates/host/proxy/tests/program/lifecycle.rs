//! The start, netd's connection, and the stop.

use std::process::Command;

use proxy::Update;
use rustix::process::Signal;

use crate::rig::{GET, OK, Proxy, Task, field, get, service};

#[test]
fn the_program_explains_a_wrong_start() {
    for (arguments, code, expected) in [
        (&["--version"][..], 0, env!("CARGO_PKG_VERSION")),
        (&["--threads", "0"], 2, "usage"),
        (&[], 1, "netctl proxy create"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_netd-proxy"));
        let output = command
            .args(arguments)
            .env_remove("LISTEN_FDS")
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code));
        assert!(
            String::from_utf8([output.stdout, output.stderr].concat())
                .unwrap()
                .contains(expected)
        );
    }
}

#[tokio::test]
async fn tables_come_before_clients_and_outlive_the_connection_of_netd() {
    let mut proxy = Proxy::start().await;
    let mut early = proxy.send(GET).await;
    proxy.set("a", service("a.test=PORT", &[])).await;
    assert_eq!(early.status().await, 308);
    let mut earlier = proxy.reconnect().await;
    assert_eq!(earlier.rest().await.unwrap(), "");
    proxy.set("b", service("b.test=PORT", &[])).await;
    assert_eq!(proxy.status(GET).await, 308);

    let services = [("b".to_owned(), Some(service("b.test=PORT", &[])))].into();
    proxy
        .update(Update {
            has_all_services: true,
            services,
            settings: None,
        })
        .await;
    assert_eq!(
        (
            proxy.status(GET).await,
            proxy.status(&get("b.test", "/")).await
        ),
        (404, 308)
    );
    proxy
        .update(Update {
            services: [("b".to_owned(), None)].into(),
            ..Update::default()
        })
        .await;
    assert_eq!(proxy.status(&get("b.test", "/")).await, 404);
}

#[tokio::test]
async fn a_stop_closes_idle_connections_and_finishes_requests() {
    let (mut proxy, task) = Proxy::with_task("http://a.test=PORT").await;
    let mut idle = [
        proxy.send(&get("b.test", "/")).await,
        proxy.send(&get("b.test", "/")).await,
    ];
    for client in &mut idle {
        assert_eq!(client.status().await, 404);
    }
    let mut busy = proxy.send(GET).await;
    let (mut server, _) = task.accept().await;
    // With the process halted, this connection is in the listener's queue when the signal comes.
    proxy.signal(Signal::STOP);
    let mut queued = proxy.send(&get("b.test", "/")).await;
    proxy.signal(Signal::TERM);
    proxy.signal(Signal::CONT);
    assert_eq!(queued.status().await, 404);
    for client in &mut idle {
        assert_eq!(client.rest().await.unwrap(), "");
    }
    server.write(OK).await;
    assert_eq!(
        field(&busy.rest().await.unwrap(), "connection"),
        Some("close")
    );
    proxy.expect_exit().await;
}

#[tokio::test]
async fn a_waiting_request_gets_its_task_during_a_stop() {
    let (mut proxy, task) = (Proxy::start().await, Task::start().await);
    proxy.set("web", service("http://a.test=PORT", &[])).await;
    let mut client = proxy.send(GET).await;
    proxy.signal(Signal::TERM);
    proxy
        .set("web", service("http://a.test=PORT", &[task.address()]))
        .await;
    task.answer(OK).await;
    assert_eq!(client.status().await, 200);
    proxy.expect_exit().await;
}
