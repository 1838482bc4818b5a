mod round_trip;

use api::cluster::{EndpointMode, FailureAction, UpdateOrder};
use clap::Parser;

use super::*;

#[derive(Debug, Parser)]
enum Line {
    Create(Box<Create>),
    Update(Box<Update>),
}

fn read(line: &str) -> Result<Line, clap::Error> {
    Line::try_parse_from(["netctl"].into_iter().chain(line.split(' ')))
}

fn created(line: &str) -> ServiceSpec {
    let on_host = if line.contains("--image") {
        ""
    } else {
        " --on-host"
    };
    match read(&format!("create --name web{on_host} {line}")).unwrap() {
        Line::Create(create) => create.spec(),
        Line::Update(update) => panic!("{update:?}"),
    }
}

fn updated(mut spec: ServiceSpec, line: &str) -> ServiceSpec {
    match read(&format!("update web {line}")).unwrap() {
        Line::Update(update) => drop(update.apply(&mut spec)),
        Line::Create(create) => panic!("{create:?}"),
    }
    spec
}

#[test]
fn what_is_not_said_is_left_to_managers() {
    let expected = ServiceSpec {
        name: "web".to_owned(),
        task: TaskSpec {
            command: vec!["serve".to_owned(), "--port".to_owned(), "80".to_owned()],
            ..Default::default()
        },
        ..ServiceSpec::default()
    };
    assert_eq!(created("serve --port 80"), expected);
    assert_eq!(created("-- serve --port 80"), expected);
}

#[test]
fn labels_for_load_balancing_count_unless_an_option_overrides_them() {
    let spec = created("--label netd.algorithm=lc --label netd.affinity=60 sh");
    assert_eq!((spec.algorithm.as_deref(), spec.affinity), (Some("lc"), 60));
    let spec = updated(spec, "--algorithm sh --label-add netd.affinity=5");
    assert_eq!((spec.algorithm.as_deref(), spec.affinity), (Some("sh"), 5));
}

#[test]
fn options_are_swarms() {
    let spec = created(
        "--replicas 3 -p 8080:80 --network app --env A=b=c --limit-memory 64m --reserve-cpu 0.5 \
         --update-delay 10s --update-order start-first --rollback-failure-action continue \
         --stop-grace-period 1m --endpoint-mode dnsrr --health-cmd true --health-retries 5 \
         --constraint node.role!=manager --placement-pref spread=node.labels.rack --algorithm lc sh",
    );
    let task = &spec.task;
    assert_eq!(spec.mode, Mode::Replicated { replicas: 3 });
    assert_eq!((spec.ports[0].port, spec.ports[0].target), (Some(8080), 80));
    assert_eq!(spec.endpoint_mode, EndpointMode::RoundRobin);
    assert_eq!(spec.algorithm.as_deref(), Some("lc"));
    assert_eq!((spec.update.delay_ms, spec.rollback.delay_ms), (10_000, 0));
    assert_eq!(spec.update.order, UpdateOrder::StartFirst);
    assert_eq!(spec.rollback.failure_action, FailureAction::Continue);
    assert_eq!(task.environment, ["A=b=c"]);
    assert_eq!(task.stop_grace_ms, Some(60_000));
    assert_eq!(task.resources.limit_memory_bytes, 64 << 20);
    assert_eq!(task.resources.reserve_nano_cpus, 500_000_000);
    assert_eq!(task.placement.spread, ["node.labels.rack"]);
    let health = task.health.as_ref().unwrap();
    assert_eq!((health.test[2].as_str(), health.retries), ("true", Some(5)));
}

#[test]
fn a_job_runs_all_its_tasks_at_once_unless_told() {
    let both = |concurrent, total| Mode::ReplicatedJob { concurrent, total };
    assert_eq!(
        created("--mode replicated-job --replicas 5 x").mode,
        both(5, 5)
    );
    let few = "--mode replicated-job --replicas 5 --max-concurrent 2 x";
    assert_eq!(created(few).mode, both(2, 5));
}

#[test]
fn an_update_changes_what_it_names() {
    let before = created("--env A=1 --env B=2 --network app -p 80:80 --label a=b --user 7 serve");
    assert_eq!(updated(before.clone(), "--replicas 1"), before);
    let after = updated(
        before.clone(),
        "--env-add A=3 --env-rm B --network-rm app --publish-rm 80 --label-rm a --force",
    );
    assert_eq!(after.task.environment, ["A=3"]);
    assert!(after.task.networks.is_empty() && after.ports.is_empty() && after.labels.is_empty());
    assert_eq!((after.task.force, after.task.user), (1, before.task.user));
    assert_eq!(after.task.command, ["serve"]);
}

#[test]
fn a_port_that_is_published_again_changes_only_in_the_stated_options() {
    let before = created("-p 8080:80 -p 81:81 serve");
    let line = "--publish-add published=8080,target=80,from=192.0.2.0/24";
    let after = updated(before, line);
    let ports: Vec<_> = after
        .ports
        .iter()
        .map(|it| (it.port, it.from.len()))
        .collect();
    assert_eq!(ports, [(Some(8080), 1), (Some(81), 0)]);
    let mut spec = after;
    for (option, from, has_rate) in [
        ("rate=1/s", 1, true),
        ("from=10.0.0.0/8,from=::/0", 2, true),
        // Managers end a rule for these values, and keep it for an absent one.
        ("from=any", 1, true),
        ("rate=none", 1, true),
    ] {
        spec = updated(
            spec,
            &format!("--publish-add published=8080,target=80,{option} --publish-add 8080:80"),
        );
        assert_eq!(
            (spec.ports[0].from.len(), spec.ports[0].rate.is_some()),
            (from, has_rate),
            "{option}"
        );
    }
}

#[test]
fn a_word_that_means_nothing_is_refused_with_those_that_do() {
    let error = read("create --name web --on-host --update-order sideways x").unwrap_err();
    let text = error.to_string();
    assert!(
        text.contains("expected one of stop-first, start-first"),
        "{text}"
    );
    assert!(read("create --name web").is_err());
    assert!(read("create --on-host serve").is_err());
}

#[test]
fn capabilities_are_added_to_the_default_and_dropped_from_it() {
    let spec = created("--cap-add cap_net_admin --cap-drop MKNOD sh");
    let lists = |spec: &ServiceSpec| (spec.task.cap_add.clone(), spec.task.cap_drop.clone());
    let names = |names: &[&str]| Some(names.iter().map(|it| (*it).to_owned()).collect());
    assert_eq!(lists(&spec), (names(&["NET_ADMIN"]), names(&["MKNOD"])));
    let spec = updated(spec, "--cap-add mknod --cap-drop NET_ADMIN");
    assert_eq!(lists(&spec), (names(&["MKNOD"]), names(&["NET_ADMIN"])));
    assert_eq!(lists(&updated(created("sh"), "--force")), (None, None));
}

#[test]
fn switches_and_the_numbers_of_a_job_can_be_changed() {
    let job = created("--mode replicated-job --image a -t --read-only --pid host");
    let line = "--tty=false --read-only=false --pid private --replicas 4 --max-concurrent 2";
    let expected = created("--mode replicated-job --image a --replicas 4 --max-concurrent 2");
    assert_eq!(updated(job, line), expected);
}

#[test]
fn options_without_effect_are_reported() {
    let line = "update web --mount-rm /a --env-rm A --host-rm db --replicas 2";
    let Line::Update(update) = read(line).unwrap() else {
        panic!("{line}")
    };
    let mut spec = created("--mode global serve");
    let warnings = update.apply(&mut spec);
    assert_eq!(warnings.len(), 4);
    assert_eq!(warnings[1], "--env-rm A: the service has no such entry");
    assert_eq!(spec, created("--mode global serve"));
}

#[test]
fn a_service_has_either_an_image_or_a_program_of_the_host() {
    for (rest, named) in [
        ("busybox sh", ["--image", "--on-host"]),
        ("busybox --on-host", ["--image", "--on-host"]),
        ("--on-host --image busybox sh", ["--image", "--on-host"]),
        ("--on-host", ["required", "<COMMAND>"]),
    ] {
        let error = read(&format!("create --name web {rest}")).unwrap_err();
        let text = error.to_string();
        let (reason, _) = text.split_once("Usage").unwrap();
        assert!(named.iter().all(|word| reason.contains(word)), "{text}");
    }
}
