//! The filters of lists, and the wait for changes.

use std::sync::Arc;
use std::time::Duration;

use api::{AccessRole, STACK_LABEL, Subject};

use super::*;

async fn two_stacks() -> Cluster {
    let cluster = stack::start().await;
    for (name, port) in [("a", 80), ("b", 81)] {
        cluster
            .node
            .client
            .apply_stack(name, &growth::stack(name, port))
            .await
            .unwrap();
    }
    cluster
        .until(async || cluster.node.client.tasks().await.unwrap().len() == 4)
        .await;
    cluster
}

#[tokio::test]
async fn a_list_has_the_objects_that_pass_all_its_filters() {
    let cluster = two_stacks().await;
    let client = &cluster.node.client;
    let (of_a, id) = (
        || Some(format!("{STACK_LABEL}=a")),
        client.service("b_web").await.unwrap().id,
    );
    for (label, prefixes, expected) in [
        (None, vec![], "a_web b_web"),
        (of_a(), vec![], "a_web"),
        (None, vec!["b_", "b_w"], "b_web"),
        (None, vec![&id[..20], "a_web"], "a_web b_web"),
        (None, vec!["B_"], ""),
        (of_a(), vec!["b_"], ""),
    ] {
        let prefixes = Vec::from_iter(prefixes.into_iter().map(str::to_owned));
        let services = client.list_services(label, &prefixes).await.unwrap();
        assert_eq!(
            Vec::from_iter(services.into_iter().map(|service| service.name)).join(" "),
            expected,
            "{prefixes:?}"
        );
    }
    let node = Some(machine().id.to_string());
    for (service, node, label, expected) in [
        (None, None, of_a(), 2),
        (Some(id.clone()), None, of_a(), 0),
        (Some(id), node, None, 0),
    ] {
        assert_eq!(
            client.list_tasks(service, node, label).await.unwrap().len(),
            expected
        );
    }
    let [network] = &client.list_networks(of_a(), &[]).await.unwrap()[..] else {
        panic!("one network")
    };
    assert_eq!(
        (&*network.name, network.services, network.endpoints),
        ("a_net", 1, 2)
    );
    assert_eq!(
        client.list_data(Secret, of_a(), &[]).await.unwrap()[0].name,
        "a_key"
    );
    assert_eq!(
        client.list_stacks(Some("b".to_owned())).await.unwrap()[0].name,
        "b"
    );
    let references = client.list_references(&["b_net".to_owned()]).await.unwrap();
    assert_eq!(
        Vec::from_iter(references.networks.keys()),
        ["b_net", "ingress"]
    );
    assert_eq!(
        status(
            &client
                .list_services(Some("tier".to_owned()), &[])
                .await
                .unwrap_err()
        ),
        400
    );

    let discover = crate::access::restrict(Arc::new(client.clone()), AccessRole::Discover);
    assert!(
        discover
            .list_references(&["a_key".to_owned()])
            .await
            .unwrap()
            .secrets
            .is_empty()
    );
    assert!(
        discover.list_services(of_a(), &[]).await.unwrap()[0]
            .spec
            .task
            .secrets
            .is_empty()
    );
    assert!(
        discover.list_tasks(None, None, of_a()).await.unwrap()[0]
            .command
            .is_empty()
    );
}

#[tokio::test]
async fn a_wait_ends_with_a_change_of_its_own_objects() {
    let cluster = two_stacks().await;
    let client = &cluster.node.client;
    for (replicas, kind, name) in [(1, Subject::Service, "a_web"), (0, Subject::Stack, "a")] {
        let (names, scale) = (
            [name.to_owned()],
            Scale {
                replicas,
                keep_previous: false,
            },
        );
        let wait = async |since, seconds| {
            client
                .await_change(kind, &names, since, Duration::from_secs(seconds))
                .await
                .unwrap()
        };
        let before = wait(None, 60).await;
        client.scale("b_web", &scale).await.unwrap();
        assert_eq!(wait(Some(before.digest), 0).await.digest, before.digest);
        let (after, scaled) =
            tokio::join!(wait(Some(before.digest), 60), client.scale("a_web", &scale));
        scaled.unwrap();
        assert_ne!(after.digest, before.digest);
        cluster
            .until(async || client.tasks().await.unwrap().len() as u64 == 2 * replicas)
            .await;
    }
    let mark = client
        .await_change(
            Subject::Service,
            &["a_web".to_owned()],
            None,
            Duration::ZERO,
        )
        .await
        .unwrap();
    assert_eq!((mark.is_settled, mark.unchanged_ms), (true, None));
}
