//! A health URL for each published port, which tells a load balancer whether this node has a live task for it.
//!
//! Answers come from the node's own topology and assignment, so they need no manager.

use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use control::TaskState;
use model::{BackendState, NodeName, Protocol};
use tokio::net::TcpListener;
use topology::{FrontendKind, TaskId, Topology};
use tracing::error;

use crate::ThisNode;
use crate::access::{Gate, Transport, connections};

/// Answers requests until the future is dropped.
pub async fn serve(listener: TcpListener, node: ThisNode) {
    let gate = match listener.local_addr() {
        Ok(address) => Gate::new(&node, address, Transport::Plain),
        Err(error) => return error!(%error, "cannot serve the health URLs"),
    };
    let respond = move |request| answer(node.clone(), gate.clone(), request);
    connections::serve(listener, respond).await;
}

async fn answer(node: ThisNode, gate: Gate, request: Parts) -> Response {
    // HAProxy's `option httpchk` sends OPTIONS.
    if ![Method::GET, Method::HEAD, Method::OPTIONS].contains(&request.method) {
        let allowed = [(header::ALLOW, "GET, HEAD, OPTIONS")];
        return (StatusCode::METHOD_NOT_ALLOWED, allowed).into_response();
    }
    if let Err(error) = gate.admit(&request.headers, &request.uri).await {
        let status = error.status().and_then(|it| StatusCode::from_u16(it).ok());
        let status = status.unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
        return text(status, &error.to_string());
    }
    let Some(port) = port(request.uri.path()) else {
        let usage = "expected /ports/NUMBER or /ports/NUMBER/udp";
        return text(StatusCode::NOT_FOUND, usage);
    };
    let state = node.state.borrow().clone();
    let Some(topology) = state.topology.as_ref() else {
        return text(StatusCode::SERVICE_UNAVAILABLE, "no topology yet");
    };
    match ready_tasks(topology, &state.node, port) {
        Some(tasks) if is_any_staying(&node, &tasks) => {
            text(StatusCode::OK, "a live task on this node")
        }
        Some(_) => text(StatusCode::SERVICE_UNAVAILABLE, "no live task on this node"),
        None => text(StatusCode::NOT_FOUND, "no such published port"),
    }
}

fn text(status: StatusCode, line: &str) -> Response {
    let headers = [(header::CACHE_CONTROL, "no-store")];
    (status, headers, format!("{line}\n")).into_response()
}

fn port(path: &str) -> Option<(u16, Protocol)> {
    let rest = path.strip_prefix("/ports/")?;
    let (number, protocol) = match rest.split_once('/') {
        None => (rest, Protocol::Tcp),
        Some((number, "tcp")) => (number, Protocol::Tcp),
        Some((number, "udp")) => (number, Protocol::Udp),
        Some(_) => return None,
    };
    Some((number.parse().ok()?, protocol))
}

/// The tasks of `node` that take new connections to a port there; `None` if the port is not published.
fn ready_tasks<'a>(
    topology: &'a Topology,
    node: &NodeName,
    port: (u16, Protocol),
) -> Option<Vec<&'a TaskId>> {
    let all = topology.services.values().flat_map(|it| &it.frontends);
    let mut frontends = all
        .filter(|it| matches!(it.kind, FrontendKind::Published(_)))
        .filter(|it| it.port.map(|(number, protocol)| (number.get(), protocol)) == Some(port))
        .peekable();
    frontends.peek()?;
    let tasks = frontends
        .filter(|frontend| topology.answers(node, &frontend.scope))
        .flat_map(|it| &it.backends)
        .map(|id| &topology.backends[id])
        .filter(|it| it.state == BackendState::Ready && it.weight > 0)
        .filter_map(|backend| Some(&topology.endpoints.get(&backend.endpoint)?.task))
        .filter(|it| it.node == *node);
    Some(tasks.collect())
}

/// A task stays ready during its `netd.deregister-delay`, in which load balancers are to turn away from it.
fn is_any_staying(node: &ThisNode, tasks: &[&TaskId]) -> bool {
    let assigned = node.containers.assigned();
    let assignment = assigned.get();
    let leaving = assignment
        .tasks()
        .filter(|it| it.desired > TaskState::Running);
    let leaving: Vec<_> = leaving.map(|it| it.id.to_string()).collect();
    // The name of a task's namespace ends with its ID.
    let is_leaving = |task: &&TaskId| {
        let namespace = task.namespace.to_string_lossy();
        leaving.iter().any(|id| namespace.ends_with(id))
    };
    let is_shutting_down = *assigned.shutdown().borrow();
    !is_shutting_down && !tasks.iter().all(is_leaving)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_name_a_port_and_a_protocol() {
        assert_eq!(port("/ports/80"), Some((80, Protocol::Tcp)));
        assert_eq!(port("/ports/80/tcp"), Some((80, Protocol::Tcp)));
        assert_eq!(port("/ports/53/udp"), Some((53, Protocol::Udp)));
        for bad in ["/", "/ports/", "/ports/65536", "/ports/80/sctp", "/80"] {
            assert_eq!(port(bad), None, "{bad}");
        }
    }
}
