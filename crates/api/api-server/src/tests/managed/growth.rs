//! The allocations and the answered bytes of requests beside N and 4N stacks. Unlike times, they are the same on every machine.
//!
//! Only the request's own future counts. The decisions of the leader that follow are counted by a test of `control`.
//! The leader stands still during each request, so no command is drafted twice and no node goes down.

use std::fmt::Write as _;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use api::{StackSpec, StackStep};
use axum::Router;
use axum::body::Body;
use http_body_util::BodyExt as _;
use serde_json::json;
use tower::ServiceExt as _;

use super::stepped::SteppedCluster;
use super::*;

const FEW: u16 = 6;
/// The requests, in an order that can be repeated: `one` or `list`, the allocations and bytes beside [`FEW`] stacks at the last
/// release, the method, the path, and perhaps the name of a body. `one` is about one service, stack or node.
const RECORD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/managed/growth.txt");
const REWRITE: &str = "NETD_RECORD_COUNTS";

/// Allocations and answered bytes.
type Counts = [u64; 2];

struct Request<'a> {
    kind: &'a str,
    recorded: Counts,
    line: &'a str,
}

#[tokio::test]
async fn a_request_costs_what_it_touches_and_no_more_than_in_the_last_release() {
    let text = std::fs::read_to_string(RECORD).unwrap();
    let requests = Vec::from_iter(text.lines().map(request));
    let mut cluster = SteppedCluster::start().await;
    // The first request of a kind also fills static tables.
    count(&mut cluster, 0..1, &requests).await;
    let small = count(&mut cluster, 1..FEW, &requests).await;
    let large = count(&mut cluster, FEW..4 * FEW, &requests).await;
    let is_renewed = std::env::var_os(REWRITE).is_some();
    let (mut faults, mut renewed) = (Vec::new(), String::new());
    for (request, (small, large)) in requests.iter().zip(small.into_iter().zip(large)) {
        let Request {
            kind,
            recorded,
            line,
        } = *request;
        // Deeper trees and longer numbers add a little.
        let exceeds = |counts: Counts, base: Counts, percent: u64| {
            (0..2).any(|index| counts[index] > base[index] * percent / 100 + 40)
        };
        if exceeds(large, small, if kind == "list" { 440 } else { 110 }) {
            faults.push(format!("{line} grows from {small:?} to {large:?}"));
        }
        if !is_renewed && exceeds(small, recorded, 125) {
            faults.push(format!("{line} has risen from {recorded:?} to {small:?}"));
        }
        writeln!(renewed, "{kind} {} {} {line}", small[0], small[1]).unwrap();
    }
    if is_renewed {
        std::fs::write(RECORD, renewed).unwrap();
    }
    assert!(faults.is_empty(), "[allocations, bytes]: {faults:#?}");
}

fn request(line: &str) -> Request<'_> {
    let [kind, allocations, bytes, line] = Vec::from_iter(line.splitn(4, ' ')).try_into().unwrap();
    let recorded = [allocations, bytes].map(|count: &str| count.parse().unwrap());
    Request {
        kind,
        recorded,
        line,
    }
}

/// Adds stacks, and counts all requests.
async fn count(
    stepped: &mut SteppedCluster,
    stacks: std::ops::Range<u16>,
    requests: &[Request<'_>],
) -> Vec<Counts> {
    let client = &stepped.cluster.node.client;
    for number in stacks {
        let name = format!("s{number}");
        client
            .apply_stack(&name, &stack(&name, 1000 + number))
            .await
            .unwrap();
    }
    let api: api::SharedApi = Arc::new(stepped.cluster.node.this.clone());
    let router =
        crate::routes::router(api.clone(), api.clone()).fallback_service(docker::Routes::new(api));
    let router: Router = router.with_state(());
    let mut counts = Vec::new();
    stepped.step().await;
    for request in requests {
        counts.push(
            send(
                router.clone(),
                &stepped.cluster.manager.state(),
                request.line,
            )
            .await,
        );
        if !request.line.starts_with("GET") {
            stepped.step().await;
        }
    }
    counts
}

/// A stack with a network, a secret, and a published service with a policy, whose tasks find no node.
pub(super) fn stack(name: &str, port: u16) -> StackStep {
    let [network, secret, service] = ["net", "key", "web"].map(|part| format!("{name}_{part}"));
    let spec = json!({
        "Name": service,
        "Labels": {"netd.allow.from": "web", "netd.ports.from": "any"},
        "Mode": {"Replicated": {"Replicas": 2}},
        "Task": {
            "Command": ["serve"],
            "Labels": {api::STACK_LABEL: name},
            "Networks": [{"Network": network}],
            "Secrets": [{"Source": secret}],
            "Placement": {"Constraints": ["node.hostname==none"]},
        },
        "Ports": [{"Port": port, "Target": 80, "Protocol": "tcp", "Mode": "ingress"}],
    });
    let secret = DataSpec {
        name: secret,
        labels: [].into(),
        data: Contents(vec![1]),
        template: false,
    };
    StackStep {
        spec: StackSpec {
            networks: vec![NetworkSpec {
                name: network,
                ..NetworkSpec::default()
            }],
            secrets: vec![secret],
            configs: Vec::new(),
            services: vec![serde_json::from_value(spec).unwrap()],
        },
        services: vec![service],
        finish: true,
        ..StackStep::default()
    }
}

fn body(state: &control::State, name: &str) -> serde_json::Value {
    let service = |port| ServiceSpec {
        name: "new".to_owned(),
        ..stack("s0", port).spec.services.remove(0)
    };
    let image = format!("127.0.0.1:1/app:1@sha256:{}", "a".repeat(64));
    match name {
        "unchanged" => json!(stack("s0", 1000)),
        "stack" => json!(stack("new", 80)),
        "service" => json!(service(80)),
        "change" => json!({"Version": version(state), "Spec": service(81)}),
        "scale" => json!({"Replicas": 3}),
        "node" => {
            json!({"Version": state.find::<control::Node>("n1").unwrap().meta.version, "Spec": {"Role": "manager"}})
        }
        "docker" => json!({
            "Name": "new",
            "Mode": {"Replicated": {"Replicas": 0}},
            "TaskTemplate": {"ContainerSpec": {"Image": image}, "Networks": [{"Target": "s0_net"}]},
            "EndpointSpec": {"Ports": [{"TargetPort": 80}]},
        }),
        _ => panic!("no body {name}"),
    }
}

fn version(state: &control::State) -> u64 {
    state
        .named::<control::Service>("new")
        .map_or(0, |service| service.meta.version)
}

async fn send(router: Router, state: &control::State, line: &str) -> Counts {
    let mut words = line.split(' ');
    let (method, mut uri) = (words.next().unwrap(), words.next().unwrap().to_owned());
    let (label, filter) = (
        format!("{}=s0", api::STACK_LABEL),
        |name: &str, value: &str| json!({name: [value]}).to_string(),
    );
    for (name, value) in [
        (
            "{service}",
            state
                .find::<control::Service>("s0_web")
                .unwrap()
                .id
                .to_string(),
        ),
        ("{node}", machine().id.to_string()),
        ("{version}", version(state).to_string()),
        ("{name}", filter("name", "s0_")),
        ("{label}", filter("label", &label)),
        ("{of-service}", filter("service", "s0_web")),
        ("{of-node}", filter("node", "n1")),
        ("{network}", filter("network", "s0_net")),
        ("{stack}", label),
    ] {
        uri = uri.replace(name, &api::path::with("", &[("", &value)])[2..]);
    }
    let body = words
        .next()
        .map(|name| body(state, name).to_string())
        .unwrap_or_default();
    let request = axum::http::Request::builder()
        .method(method)
        .uri(uri)
        .header("content-type", "application/json");
    let request = request.body(Body::from(body)).unwrap();
    let mut answering = pin!(async {
        let Ok(response) = router.oneshot(request).await;
        (
            response.status(),
            response.into_body().collect().await.unwrap().to_bytes(),
        )
    });
    let mut allocations = 0;
    let (status, answer) = poll_fn(|context| {
        let mut poll = Poll::Pending;
        allocations +=
            allocation_counter::measure(|| poll = answering.as_mut().poll(context)).count_total;
        poll
    })
    .await;
    assert!(status.is_success(), "{line}: {answer:?}");
    [allocations, answer.len() as u64]
}
