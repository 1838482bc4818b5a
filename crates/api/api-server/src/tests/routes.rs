//! Arguments and results on their way through HTTP.

use api::{ClientError, NodeApi as _, Reason, Timestamp, VolumeSpec};

use super::node::{Kernel, Node};

#[tokio::test]
async fn a_feed_has_remembered_values_and_then_new_ones() {
    let node = Node::start(Kernel::Answers);
    let spec = VolumeSpec {
        name: Some("data".to_owned()),
        ..VolumeSpec::default()
    };
    node.client.create_volume(&spec).await.unwrap();
    let since = Some(Timestamp(std::time::UNIX_EPOCH));
    let mut events = node.client.events(since).await.unwrap();
    node.client.remove_volume("data").await.unwrap();
    for action in ["create", "create_volume", "destroy", "remove_volume"] {
        assert_eq!(events.next().await.unwrap().unwrap().action, action);
    }
}

#[tokio::test]
async fn a_reason_is_the_same_for_both_kinds_of_clients() {
    let node = Node::start(Kernel::Answers);
    let error = node.client.services().await.unwrap_err();
    assert!(matches!(
        error,
        ClientError::Refused {
            status: 503,
            reason: Reason::NoManager,
            ..
        }
    ));
    let answer = node.raw("GET /services HTTP/1.1").await;
    assert!(answer.contains("Worker nodes can't be used"), "{answer}");
}

#[tokio::test]
async fn malformed_requests_are_refused_with_their_fault() {
    let node = Node::start(Kernel::Answers);
    for (request, status, text) in [
        ("POST /containers/a/signal", 400, "missing field `signal`"),
        ("POST /images/a/remove?force=1", 400, "`true` or `false`"),
        ("POST /volumes", 400, "EOF while parsing"),
        ("GET /volumes/%FF", 400, "Invalid UTF-8 in `name`"),
        ("GET /image-archive?other=a", 400, "name is missing"),
        ("POST /containers/a/attach", 404, "No such container: a"),
        ("PUT /secrets", 405, "only GET or POST is"),
        ("GET /cluster/tokens/worker/rotate", 405, "only POST is"),
    ] {
        let line = request.replace(" /", " /netd/v1/") + " HTTP/1.1";
        let answer = node.raw(&line).await;
        let is_right = answer.starts_with(&format!("HTTP/1.1 {status}")) && answer.contains(text);
        assert!(is_right, "{request}: {answer}");
    }
}
