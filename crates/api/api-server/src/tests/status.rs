//! A node that is busy, or has left out an object.

use std::sync::Arc;

use agent::AssignedObject;
use api::{NodeApi as _, Verdict};
use model::Failure;

use super::node::{Kernel, Node};

#[tokio::test]
async fn reads_do_not_wait_for_a_reconciliation() {
    let node = Node::start(Kernel::Answers);
    let before = node.client.status().await.unwrap();
    assert_eq!(before.counts.flows, 3);
    let _reconciling = node.busy.lock().await;
    node.change(|state| state.load.generation = 4);
    let during = node.client.status().await.unwrap();
    assert_eq!(during.topology.generation, 4);
    assert_eq!(
        (during.counts, during.programs),
        (before.counts, before.programs)
    );
    for path in ["/_ping", "/version", "/info"] {
        let answer = node.raw(&format!("GET {path} HTTP/1.1")).await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    }
}

#[tokio::test]
async fn status_and_doctor_give_the_reason_of_a_rejection() {
    let node = Node::start(Kernel::Answers);
    let rejection = Failure {
        object: AssignedObject {
            tasks: Vec::new(),
            name: topology::ObjectName::Service("web".to_owned()),
        },
        cause: "too many ports".to_owned(),
    };
    node.change(|state| {
        state.problems.clear();
        state.rejections = Arc::new(vec![rejection]);
    });
    let expected = ("rejected", "service web: too many ports");
    let problem = &node.client.status().await.unwrap().problems[0];
    assert_eq!((&*problem.code, &*problem.message), expected);
    let finding = &node.client.doctor().await.unwrap()[0];
    assert_eq!((&*finding.name, &*finding.message), expected);
    assert_eq!(finding.verdict, Verdict::Fail);
}
