//! Stacks through the API.

use api::cluster::Container;
use api::{StackReport, StackSpec, StackStep};
use control::{Task, TaskState, TaskStatus};

use super::*;

/// A name whose lookup fails at once.
const IMAGE: &str = "127.0.0.1:1/app:1";

#[tokio::test]
async fn a_stack_is_planned_deployed_rotated_and_rolled_back() {
    let cluster = start().await;
    let client = &cluster.node.client;
    let pinned = format!("{IMAGE}@sha256:{}", "a".repeat(64));
    let first = shop("first password", &pinned, 0);
    let plan = client.plan_stack("shop", &first).await.unwrap();
    assert_eq!(summary(&plan), ["create back", "create key", "create web"]);
    assert_eq!(client.stacks().await.unwrap(), []);
    assert_eq!(client.apply_stack("shop", &first).await.unwrap(), plan);
    assert_eq!(
        status(
            &client
                .roll_back_stack("shop", None, false, None)
                .await
                .unwrap_err()
        ),
        409
    );

    let mut same = shop("first password", IMAGE, 0);
    assert_eq!(
        client.apply_stack("shop", &same).await.unwrap(),
        StackReport::default()
    );
    same.resolve.push("web".to_owned());
    let planned = client.plan_stack("shop", &same).await;
    for refused in [planned, client.apply_stack("shop", &same).await] {
        assert_lookup_failed(refused);
    }

    let second = shop("second password", IMAGE, 0);
    let report = client.apply_stack("shop", &second).await.unwrap();
    assert_eq!(summary(&report), ["rotate key.v2", "update web"]);
    let [field] = &report.changes[1].fields[..] else {
        panic!("{report:?}");
    };
    assert_eq!(field.path, "Task.Secrets[key].Source");
    assert_eq!(field.new, "key.v2");
    assert!(client.stacks().await.unwrap()[0].can_roll_back);

    let report = client
        .roll_back_stack("shop", None, false, None)
        .await
        .unwrap();
    assert_eq!(summary(&report), ["rotate key", "update web"]);
    assert_eq!(
        client.plan_stack("shop", &first).await.unwrap(),
        StackReport::default()
    );
}

#[tokio::test]
async fn a_refused_step_names_its_object_and_changes_nothing() {
    let cluster = start().await;
    let client = &cluster.node.client;
    let refusal = async |change: fn(&mut StackStep)| {
        let mut step = shop("password", &format!("app@sha256:{}", "a".repeat(64)), 0);
        change(&mut step);
        client
            .apply_stack("shop", &step)
            .await
            .unwrap_err()
            .to_string()
    };
    let text = refusal(|it| it.spec.secrets.clear()).await;
    assert!(text.contains("service web: secret key not found"), "{text}");
    let text = refusal(|it| it.spec.secrets[0].data.0.clear()).await;
    assert!(text.contains("secret key: secret data must be"), "{text}");
    let text = refusal(|it| it.spec.networks.push(back())).await;
    assert!(
        text.contains("network back: the stack has it twice"),
        "{text}"
    );
    let text = refusal(|it| it.services.push("db".to_owned())).await;
    assert!(
        text.contains("service db: the stack has no such service"),
        "{text}"
    );
    assert_eq!(status(&client.remove_stack("shop").await.unwrap_err()), 404);
}

#[tokio::test]
async fn a_removal_keeps_the_network_until_the_tasks_have_ended() {
    let cluster = start().await;
    let (client, manager) = (&cluster.node.client, &cluster.manager);
    let step = shop("password", &format!("app@sha256:{}", "a".repeat(64)), 1);
    client.apply_stack("shop", &step).await.unwrap();
    let task = || manager.state().all::<Task>().next().cloned();
    cluster
        .until(|| async { task().is_some_and(|it| it.node.is_some()) })
        .await;

    let node = async {
        cluster
            .until(|| async { task().is_some_and(|it| !it.is_wanted()) })
            .await;
        assert!(client.network("back").await.is_ok());
        let ended = TaskStatus {
            state: TaskState::Shutdown,
            ..TaskStatus::default()
        };
        manager
            .report(NodeReport::Status(Id::new(7), task().unwrap().id, ended))
            .await;
    };
    let (report, ()) = tokio::join!(client.remove_stack("shop"), node);
    let report = report.unwrap();
    assert_eq!(
        summary(&report),
        ["remove web", "remove back", "remove key"]
    );
    assert_eq!(report.warnings, [""; 0]);
    assert_eq!(status(&client.remove_stack("shop").await.unwrap_err()), 404);
}

#[tokio::test]
async fn a_failed_lookup_refuses_every_command_that_has_asked_for_one() {
    let cluster = start().await;
    let client = &cluster.node.client;
    let step = shop("password", IMAGE, 0);
    assert_lookup_failed(client.apply_stack("shop", &step).await);
    assert_eq!(client.stacks().await.unwrap(), []);

    let mut bare = step.spec.services[0].clone();
    bare.task.secrets.clear();
    bare.task.networks.clear();
    let label = "com.docker.stack.image".to_owned();
    bare.labels.insert(label.clone(), IMAGE.to_owned());
    assert_lookup_failed(client.create_service(&bare).await);
    let mut pinned = bare.clone();
    pinned.task.container.as_mut().unwrap().image = format!("{IMAGE}@sha256:{}", "a".repeat(64));
    client.create_service(&pinned).await.unwrap();

    let update = async |spec: &ServiceSpec| {
        let version = client.service("web").await.unwrap().version;
        let spec = spec.clone();
        client
            .update_service("web", &Change { version, spec })
            .await
    };
    assert_lookup_failed(update(&bare).await);
    // `docker stack deploy` of an unchanged file.
    bare.docker = Some("{}".to_owned());
    assert_lookup_failed(update(&bare).await);
    // `docker service update --no-resolve-image`.
    let mut unresolved = bare.clone();
    unresolved.task.placement.platforms = vec!["linux/amd64".to_owned()];
    update(&unresolved).await.unwrap();
    update(&pinned).await.unwrap();
    // `docker stack deploy --resolve-image never` with another image.
    bare.labels.insert(label, "127.0.0.1:1/app:2".to_owned());
    "127.0.0.1:1/app:2".clone_into(&mut bare.task.container.as_mut().unwrap().image);
    update(&bare).await.unwrap();
}

fn assert_lookup_failed<T: std::fmt::Debug>(answer: Result<T, ClientError>) {
    let text = answer.unwrap_err().to_string();
    assert!(
        text.contains(&format!("the lookup of image {IMAGE} failed")),
        "{text}"
    );
}

/// A cluster whose format has been raised.
pub(super) async fn start() -> Cluster {
    let cluster = Cluster::start().await;
    let is_raised = || async { cluster.manager.state().format() == formats::Format::NEWEST };
    cluster.until(is_raised).await;
    cluster
}

/// A whole deploy in one step.
fn shop(password: &str, image: &str, replicas: u64) -> StackStep {
    let mut web = web();
    web.mode = Mode::Replicated { replicas };
    web.task.container = Some(Container {
        image: image.to_owned(),
        ..Container::default()
    });
    web.task.secrets.push(DataUse {
        source: "key".to_owned(),
        ..DataUse::default()
    });
    let key = DataSpec {
        name: "key".to_owned(),
        labels: [].into(),
        data: Contents(password.into()),
        template: false,
    };
    StackStep {
        spec: StackSpec {
            networks: vec![back()],
            secrets: vec![key],
            configs: Vec::new(),
            services: vec![web],
        },
        services: vec!["web".to_owned()],
        finish: true,
        ..StackStep::default()
    }
}

fn summary(report: &StackReport) -> Vec<String> {
    let changes = report.changes.iter();
    changes
        .map(|it| format!("{} {}", it.action.as_str(), it.name))
        .collect()
}
