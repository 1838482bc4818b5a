//! The sockets of tasks with the label `netd.api`. A node passes their connections on unread, and a manager answers them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use axum::serve::Listener;
use cluster_node::OtherNodes;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{DuplexStream, copy_bidirectional};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::warn;

use super::restricted::Grant;
use super::routes::router_for;
use crate::ThisNode;

/// Most connections to the socket of one service on one node.
const MAX_CONNECTIONS: usize = 64;
/// Time for a client to ask and to read that no manager answers.
const REFUSING: Duration = Duration::from_secs(10);

/// Answers other nodes while this one is a manager, until the process ends.
pub async fn serve_nodes(node: ThisNode) {
    let [plain, with_task] = [Grant::Node, Grant::NodeWithTask].map(|grant| {
        let node = node.clone();
        // Most nodes never need them.
        LazyLock::new(move || router_for(&node, grant))
    });
    let routes =
        |_: &mut _, has_task| axum::Router::clone(if has_task { &with_task } else { &plain });
    let clients = Clients(node.others.clone());
    docker::serve_each(clients, routes, std::future::pending()).await;
}

/// Connections of nodes. The address says whether the node runs a task with the label.
struct Clients(OtherNodes);

impl Listener for Clients {
    type Io = DuplexStream;
    type Addr = bool;

    async fn accept(&mut self) -> (DuplexStream, bool) {
        let client = self.0.next_client().await;
        (client.stream, client.has_api_task)
    }

    fn local_addr(&self) -> io::Result<bool> {
        Ok(false)
    }
}

/// Serves the sockets of this node's tasks until the process ends. The connections of a socket end with it.
pub async fn serve_tasks(node: ThisNode) {
    let mut sockets = node.containers.assigned().api_sockets();
    let mut served = BTreeMap::new();
    loop {
        let wanted = sockets.borrow_and_update().clone();
        served.retain(|service, (socket, _): &mut (_, JoinSet<()>)| {
            wanted
                .get(service)
                .is_some_and(|it| Arc::ptr_eq(it, socket))
        });
        for (service, socket) in wanted {
            served.entry(service).or_insert_with(|| {
                let mut task = JoinSet::new();
                match socket.try_clone().and_then(UnixListener::from_std) {
                    Ok(listener) => drop(task.spawn(accept(listener, node.others.clone()))),
                    Err(error) => {
                        warn!(%service, %error, "cannot serve the API socket of a service")
                    }
                }
                (socket, task)
            });
        }
        if sockets.changed().await.is_err() {
            return;
        }
    }
}

async fn accept(mut listener: UnixListener, others: OtherNodes) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            (client, _) = Listener::accept(&mut listener), if connections.len() < MAX_CONNECTIONS => {
                connections.spawn(forward(client, others.clone()));
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

/// An error of a connection concerns its client only.
async fn forward(mut client: UnixStream, others: OtherNodes) {
    let message = match others.connect_manager().await {
        Ok(mut manager) => return drop(copy_bidirectional(&mut client, &mut manager).await),
        Err(error) => format!("no manager answers: {error}"),
    };
    let refuse = service_fn(|_| {
        let error = docker::Error::new(StatusCode::SERVICE_UNAVAILABLE, message.as_str());
        std::future::ready(Ok::<_, Infallible>(error.into_response()))
    });
    let mut http = http1::Builder::new();
    let refusing = http
        .keep_alive(false)
        .serve_connection(TokioIo::new(client), refuse);
    let _ = timeout(REFUSING, refusing).await;
}
