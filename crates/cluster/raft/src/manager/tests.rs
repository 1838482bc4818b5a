use control::{Node, TaskState, Time};
use model::spec::{NodeSpec, SecretSpec, ServiceSpec};

use super::*;
use crate::testing::Cluster;

/// The manager of a cluster, which is to be closed in the end.
async fn manager() -> (Cluster, Manager) {
    let cluster = Cluster::of(1).await;
    let manager = Manager::start(cluster.leader().await);
    (cluster, manager)
}

fn secret(name: &str) -> SecretSpec {
    SecretSpec {
        name: name.to_owned(),
        labels: model::spec::Labels::new(),
        data: vec![1],
        is_template: false,
    }
}

#[tokio::test]
async fn a_command_is_in_the_state_when_it_is_answered() {
    let (cluster, manager) = manager().await;
    let create = |draft: &mut Draft| control::command::create_secret(draft, secret("a"));
    let id = manager.command(create).await.unwrap();
    assert!(manager.state().get::<control::Secret>(id).is_some());
    let error = manager.command(create).await.unwrap_err();
    assert!(error.to_string().contains("already exists"), "{error}");
    cluster.close(1).await;
}

#[tokio::test]
async fn nothing_is_refused_because_a_manager_is_behind() {
    let cluster = Cluster::of(3).await;
    let follower = cluster.followers().await.remove(0);
    cluster.cut(follower.id());
    let leader = Manager::start(cluster.leader().await);
    let create = |draft: &mut Draft| control::command::create_secret(draft, secret("a"));
    let id = leader.command(create).await.unwrap();
    cluster.heal();
    let follower = Manager::start(follower);
    assert!(follower.state().get::<control::Secret>(id).is_none());
    let remove = |draft: &mut Draft| control::command::remove_secret(draft, id);
    follower.command(remove).await.unwrap();
}

#[tokio::test]
async fn a_node_that_comes_is_given_the_tasks_of_services() {
    let (cluster, manager) = manager().await;
    let node = Id::new(7);
    let origin = Origin {
        address: [192, 0, 2, 1].into(),
        authority: control::ca::KeyId::default(),
    };
    let setting_up = manager.command(|draft| {
        draft.put(Node::new(node, NodeSpec::default(), Time::default()));
        Ok(())
    });
    setting_up.await.unwrap();
    let what = Description::default();
    manager
        .report(NodeReport::Description(node, what, origin))
        .await;
    let spec = ServiceSpec::new("web".parse().unwrap(), &["sleep", "60"]);
    let create = |draft: &mut Draft| control::command::create_service(draft, spec.clone());
    manager.command(create).await.unwrap();
    let mut index = 0;
    let task = loop {
        if let Some(task) = manager.assignment(node).tasks().next() {
            break task.clone();
        }
        index = manager.changed(index).await;
    };
    assert_eq!(task.status.state, TaskState::Assigned);
    cluster.close(1).await;
}
