//! Tests of the manager API against a real single-node cluster.

mod action;
mod growth;
mod lists;
mod stack;
mod stepped;

use api::DataKind::{Config, Secret};
use api::cluster::{
    Availability, Change, Contents, DataSpec, DataUse, Mode, NetworkSpec, NetworkUse, Publish,
    Scale, ServiceSpec, TaskSpec,
};
use api::{ClientError, NodeApi as _, PortMode, Protocol, Resource};
use control::{Description, Time};
use model::spec::{NodeSpec, Role};
use model::{HostNetworks, Id};
use raft::{Manager, NodeReport};
use tempfile::TempDir;
use tokio::sync::watch;

use super::node::{Kernel, Node};
use crate::testing;

struct Cluster {
    node: Node,
    manager: Manager,
    _state: TempDir,
}

impl Cluster {
    async fn start() -> Self {
        let state = TempDir::new().unwrap();
        let manager = testing::manager(state.path()).await;
        let cluster = Self::of(manager, state);
        cluster.found().await;
        let here = NodeReport::Description(Id::new(7), machine().description, testing::origin());
        cluster.manager.report(here).await;
        cluster
    }

    fn of(manager: Manager, state: TempDir) -> Self {
        let (_, current) = watch::channel(Some(manager.clone()));
        Self {
            node: Node::with_manager(Kernel::Answers, current),
            manager,
            _state: state,
        }
    }

    async fn found(&self) {
        let founding = self.manager.command(|draft| {
            control::command::create_cluster(draft, testing::cluster(), machine())
        });
        founding.await.unwrap();
    }

    /// Waits until managers have decided so.
    async fn until<F: Future<Output = bool>>(&self, is_so: impl Fn() -> F) {
        let mut index = 0;
        while !is_so().await {
            index = self.manager.changed(index).await;
        }
    }
}

fn machine() -> control::Node {
    let spec = NodeSpec {
        role: Role::Manager,
        ..NodeSpec::default()
    };
    control::Node {
        description: Description {
            hostname: "n1".to_owned(),
            ..Description::default()
        }
        .reporting(&HostNetworks::default(), ""),
        ..control::Node::new(Id::new(7), spec, Time::default())
    }
}

fn web() -> ServiceSpec {
    ServiceSpec {
        name: "web".to_owned(),
        mode: Mode::Replicated { replicas: 2 },
        task: TaskSpec {
            command: vec!["serve".to_owned()],
            networks: vec![NetworkUse {
                network: "back".to_owned(),
                aliases: vec!["site".to_owned()],
            }],
            ..TaskSpec::default()
        },
        ..ServiceSpec::default()
    }
}

fn back() -> NetworkSpec {
    NetworkSpec {
        name: "back".to_owned(),
        ..NetworkSpec::default()
    }
}

fn status(error: &ClientError) -> u16 {
    let ClientError::Refused { status, .. } = error else {
        panic!("{error:?}");
    };
    *status
}

#[tokio::test]
async fn a_service_is_made_scaled_and_removed() {
    let cluster = Cluster::start().await;
    let client = &cluster.node.client;
    client.create_network(&back()).await.unwrap();
    let made = client.create_service(&web()).await.unwrap();

    let assigned = async |count: usize| {
        let tasks = client.tasks().await.unwrap();
        let wanted = tasks.iter().filter(|it| it.desired_state == "running");
        wanted.filter(|it| it.node == "n1").count() == count
    };
    cluster.until(|| assigned(2)).await;
    let service = client.service("web").await.unwrap();
    assert_eq!((&service.id, service.desired), (&made.id, 2));
    assert_eq!(
        (service.vips.len(), service.vips[0].network.as_str()),
        (1, "back")
    );
    let tasks = client.tasks().await.unwrap();
    let names: Vec<_> = tasks.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, ["web.1", "web.2"]);
    assert_eq!(
        client.task(&tasks[0].id).await.unwrap().networks[0].network,
        "back"
    );

    client
        .scale(
            "web",
            &Scale {
                replicas: 3,
                keep_previous: false,
            },
        )
        .await
        .unwrap();
    cluster.until(|| assigned(3)).await;
    client.roll_back("web", None).await.unwrap();
    let mode = client.service("web").await.unwrap().spec.mode;
    assert_eq!(mode, Mode::Replicated { replicas: 2 });

    client.remove(Resource::Service, "web").await.unwrap();
    assert!(client.services().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_spec_that_was_read_changes_nothing() {
    let cluster = Cluster::start().await;
    let client = &cluster.node.client;
    client.create_network(&back()).await.unwrap();
    let data = DataSpec {
        name: "key".to_owned(),
        labels: [("a".to_owned(), "b".to_owned())].into(),
        data: Contents(vec![0, 255]),
        template: false,
    };
    client.create_data(Secret, &data).await.unwrap();
    client.create_data(Config, &data).await.unwrap();
    assert_eq!(client.data(Secret, "key").await.unwrap().data, None);
    assert_eq!(
        client.data(Config, "key").await.unwrap().data,
        Some(data.data)
    );

    let mut spec = web();
    spec.ports.push(Publish {
        firewall: None,
        port: Some(8080),
        target: 80,
        protocol: Protocol::Tcp,
        mode: PortMode::Host,
        algorithm: None,
        affinity: 60,
        direct_return: true,
        from: vec!["192.0.2.0/24".to_owned()],
        rate: Some("10/m".to_owned()),
        addresses: vec![[100, 64, 0, 1].into()],
    });
    let key = || DataUse {
        source: "key".to_owned(),
        ..DataUse::default()
    };
    spec.task.secrets.push(key());
    spec.task.configs.push(key());
    spec.task
        .placement
        .constraints
        .push("node.role==manager".to_owned());
    spec.task.placement.platforms.push("linux/".to_owned());
    client.create_service(&spec).await.unwrap();
    let kept = || {
        cluster
            .manager
            .state()
            .find::<control::Service>("web")
            .unwrap()
    };
    let before = kept().spec.clone();
    loop {
        let service = client.service("web").await.unwrap();
        let change = Change {
            version: service.version,
            spec: service.spec,
        };
        match client.update_service("web", &change).await {
            Ok(_) => break,
            Err(error) => assert!(error.is_out_of_sequence(), "{error}"),
        }
    }
    assert_eq!(kept().spec, before);
    let error = client
        .remove(Resource::Data(Secret), "key")
        .await
        .unwrap_err();
    assert_eq!(status(&error), 400);
    assert!(
        error
            .to_string()
            .contains("in use by the following service: web")
    );
}

#[tokio::test]
async fn networks_are_the_clusters_where_there_is_a_manager() {
    let cluster = Cluster::start().await;
    let client = &cluster.node.client;
    let names = async || {
        let networks = client.networks().await.unwrap();
        let names = networks.into_iter().map(|it| it.name);
        names.collect::<Vec<_>>()
    };
    assert_eq!(names().await, ["ingress"]);
    let made = client.create_network(&back()).await.unwrap();
    let subnets = async || !client.networks().await.unwrap()[0].subnets.is_empty();
    cluster.until(subnets).await;
    let network = client.network("back").await.unwrap().network;
    assert_eq!((&network.id, network.gateways.len()), (&made.id, 1));
    client
        .remove(Resource::Network, &made.id[..20])
        .await
        .unwrap();
    assert_eq!(names().await, ["ingress"]);
}

#[tokio::test]
async fn a_node_is_changed_and_removed() {
    let cluster = Cluster::start().await;
    let client = &cluster.node.client;
    cluster
        .until(async || client.node("n1").await.unwrap().state == "ready")
        .await;
    let node = client.node("n1").await.unwrap();
    let mut change = Change {
        version: node.version,
        spec: node.spec,
    };
    change.spec.availability = Availability::Drain;
    client.update_node("n1", false, &change).await.unwrap();
    let error = client.update_node("n1", false, &change).await.unwrap_err();
    assert!(
        error.is_out_of_sequence() && status(&error) == 500,
        "{error}"
    );
    let nodes = client.nodes().await.unwrap();
    assert_eq!(nodes[0].spec.availability, Availability::Drain);

    let error = client.remove(Resource::Node, "n1").await.unwrap_err();
    assert!(
        error
            .to_string()
            .contains("is not down and can't be removed")
    );
    client.force_remove_node("n1").await.unwrap();
    assert!(client.nodes().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_refusal_has_swarms_status() {
    let cluster = Cluster::start().await;
    let client = &cluster.node.client;
    let error = client.create_service(&web()).await.unwrap_err();
    assert_eq!(
        (status(&error), error.to_string().as_str()),
        (404, "network back not found")
    );
    client.create_network(&back()).await.unwrap();
    let error = client.create_network(&back()).await.unwrap_err();
    assert_eq!(status(&error), 409);
    let error = client.service("web").await.unwrap_err();
    assert_eq!(
        (status(&error), error.to_string().as_str()),
        (404, "service web not found")
    );
    let mut spec = web();
    spec.task
        .placement
        .constraints
        .push("node.role=manager".to_owned());
    let error = client.create_service(&spec).await.unwrap_err();
    assert_eq!(status(&error), 400);
    spec = web();
    spec.mode = Mode::Global;
    client.create_service(&spec).await.unwrap();
    assert_eq!(
        status(
            &client
                .scale(
                    "web",
                    &Scale {
                        replicas: 2,
                        keep_previous: false
                    }
                )
                .await
                .unwrap_err()
        ),
        400
    );
}

#[tokio::test]
async fn who_is_no_manager_says_so() {
    let node = Node::start(Kernel::Answers);
    let error = node.client.services().await.unwrap_err();
    assert_eq!(status(&error), 503);
    let text = error.to_string();
    assert!(
        text.starts_with("This node is not a swarm manager. "),
        "{text}"
    );
    assert_eq!(
        status(&node.client.create_network(&back()).await.unwrap_err()),
        503
    );
}
