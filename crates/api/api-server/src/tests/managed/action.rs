//! Plans of actions.

use api::OperatorAction;

use super::*;

#[tokio::test]
async fn a_plan_has_the_answer_of_its_action_and_changes_nothing() {
    let cluster = Cluster::start().await;
    let client = &cluster.node.client;
    client.create_network(&back()).await.unwrap();
    client.create_service(&web()).await.unwrap();
    let name = || "web".to_owned();
    let before = client.service("web").await.unwrap().spec;

    let scale = OperatorAction::Scale {
        name: name(),
        replicas: 3,
    };
    let drain = OperatorAction::Availability {
        name: "n1".to_owned(),
        availability: Availability::Drain,
    };
    for action in [scale, drain, OperatorAction::Restart { name: name() }] {
        client.plan_action(&action).await.unwrap();
    }
    assert_eq!(client.service("web").await.unwrap().spec, before);
    let node = client.node("n1").await.unwrap();
    assert_eq!(node.spec.availability, Availability::Active);

    let rollback = client.roll_back("web", None).await.unwrap_err();
    let run = client.run_job("web").await.unwrap_err();
    for (action, refusal) in [
        (OperatorAction::Rollback { name: name() }, rollback),
        (OperatorAction::Run { name: name() }, run),
    ] {
        let planned = client.plan_action(&action).await.unwrap_err();
        assert_eq!(planned.to_string(), refusal.to_string());
    }
}
