//! Makes one answer of those of several nodes.

use api::cluster::Node;
use axum::body::Body;
use axum::extract::Request;
use serde_json::{Value, json};

use super::placement::Strategy;
use super::places::Place;

/// Label of containers, and attribute of their events, with the name of their node.
pub(super) const NODE: &str = "netd.node";

/// The same request for another node. It has no body.
pub(super) fn copy(request: &Request) -> Request {
    let mut copy = Request::new(Body::empty());
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    copy
}

/// An entry of `docker ps`, with its node.
pub(super) fn entry(mut entry: Value, node: &Node) -> Value {
    entry["Labels"][NODE] = json!(node.name);
    for port in entry["Ports"].as_array_mut().into_iter().flatten() {
        locate(&mut port["IP"], node);
    }
    entry
}

/// Adds its node to what is known of a container.
pub(super) fn add_node(container: &mut Value, node: &Node) {
    container["Node"] = json!({
        "ID": node.id, "Name": node.name, "IP": node.address, "Addr": node.address, "Cpus": node.nano_cpus / 1_000_000_000,
        "Memory": node.memory_bytes, "Labels": node.spec.labels,
    });
    container["Config"]["Labels"][NODE] = json!(node.name);
    let ports = container["NetworkSettings"]["Ports"].as_object_mut();
    for bindings in ports.into_iter().flat_map(|it| it.values_mut()) {
        for binding in bindings.as_array_mut().into_iter().flatten() {
            locate(&mut binding["HostIp"], node);
        }
    }
}

/// Replaces all addresses of a node by the one that others reach.
fn locate(address: &mut Value, node: &Node) {
    if *address == "0.0.0.0" {
        *address = json!(node.address);
    }
}

/// Adds the containers and resources of all nodes to what one says of itself.
pub(super) fn add_nodes(info: &mut Value, places: &[Place], strategy: Strategy) {
    let states = places.iter().flat_map(|it| &it.containers);
    let states: Vec<&str> = states.map(|it| it.state.as_str()).collect();
    let count = |state: &str| states.iter().filter(|it| **it == state).count();
    let (running, paused) = (count("running") + count("restarting"), count("paused"));
    info["Containers"] = json!(states.len());
    info["ContainersRunning"] = json!(running);
    info["ContainersPaused"] = json!(paused);
    info["ContainersStopped"] = json!(states.len() - running - paused);
    let sum = |of: fn(&Place) -> u64| places.iter().map(of).sum::<u64>();
    info["MemTotal"] = json!(sum(|it| it.node.memory_bytes));
    info["NCPU"] = json!(sum(|it| it.node.nano_cpus) / 1_000_000_000);
    let mut status = vec![json!(["Strategy", strategy.as_str()])];
    status.extend(places.iter().map(|it| {
        let text = format!("{}, {} containers", it.node.address, it.containers.len());
        json!([it.node.name, text])
    }));
    info["DriverStatus"] = Value::Array(status);
}
