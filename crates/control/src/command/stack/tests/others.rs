//! Deploys beside other clients, and beside services that the files have lost.

use std::time::Duration;

use super::*;
use crate::command::{Rollback, update_service};
use crate::testing::with_volumes;

pub(super) fn change_web(world: &mut World, change: impl FnOnce(&mut ServiceSpec)) {
    let (web, before) = (web(world), world.state.clone());
    let mut spec = web.spec.clone();
    change(&mut spec);
    world.decide(|draft| {
        update_service(draft, web.id, web.meta.version, spec, Rollback::None).unwrap();
        note_other_client(draft, &before);
    });
}

#[test]
fn a_rollback_does_not_skip_the_release_of_another_client() {
    let mut world = world();
    deploy(&mut world, &shop("a"));
    deploy(&mut world, &shop("b"));
    change_web(&mut world, |it| it.mode = Mode::Replicated { replicas: 2 });
    assert_eq!(roll_back(&mut world), [""; 0]);
    change_web(&mut world, |it| {
        it.task.process.hostname = Some("third".to_owned())
    });
    let (_, text) = world.refusal(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease));
    assert!(text.starts_with("another client has changed web"), "{text}");
    world
        .ask(|it| roll_back_stack(it, SHOP, RollbackScope::Any))
        .unwrap();
    assert_eq!(web(&world).spec.task.process.hostname, None);
}

#[test]
fn a_rollback_does_not_keep_off_a_restriction_that_another_client_has_lifted() {
    let (mut world, from) = (world(), model::spec::policy::FROM);
    for mut release in ["a", "b"].map(shop) {
        let labels = &mut release.services[0].labels;
        labels.insert(from.to_owned(), "none".to_owned());
        deploy(&mut world, &release);
    }
    change_web(&mut world, |it| drop(it.labels.remove(from)));
    let (_, text) = world.refusal(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease));
    assert!(text.starts_with("another client has changed web"), "{text}");
    world
        .ask(|it| roll_back_stack(it, SHOP, RollbackScope::Any))
        .unwrap();
    assert_eq!(web(&world).spec.any_label(from), Some("none"));
}

#[test]
fn a_renamed_writer_needs_a_prune() {
    let named = |name| Revision {
        services: vec![ServiceSpec {
            labels: labels(),
            ..with_volumes(name, 1, &["data"])
        }],
        ..Revision::default()
    };
    let (mut world, renamed) = (world(), named("postgres"));
    deploy(&mut world, &named("db"));
    let (_, text) = world.refusal(|it| deploy_stack(it, SHOP, &renamed, &whole(&renamed)));
    assert!(
        text.contains("would write volume data beside postgres"),
        "{text}"
    );
    let pruning = DeployStep {
        prune: true,
        ..whole(&renamed)
    };
    assert_eq!(step(&mut world, &renamed, &pruning), [""; 0]);
}

pub(super) fn revision(services: Vec<ServiceSpec>) -> Revision {
    let own = |mut spec: ServiceSpec| {
        spec.labels.extend(labels());
        spec
    };
    Revision {
        services: services.into_iter().map(own).collect(),
        ..Revision::default()
    }
}

#[test]
fn docker_cannot_create_a_renamed_writer_beside_the_old_one() {
    let mut world = world();
    deploy(
        &mut world,
        &revision(vec![with_volumes("db", 1, &["data"])]),
    );
    let mut new = revision(vec![with_volumes("postgres", 1, &["data"])])
        .services
        .remove(0);
    new.docker = "{}".into();
    let (_, text) = world.refusal(|it| check_successor(it, &new, None));
    assert!(text.contains("would write volume data beside db"), "{text}");
    new.task.process.command = vec!["backup".to_owned()];
    world.ask(|it| check_successor(it, &new, None)).unwrap();
}

#[test]
fn one_docker_process_may_create_two_writers_but_the_next_one_may_not() {
    let by_docker = |name| ServiceSpec {
        docker: "{}".into(),
        labels: labels(),
        ..with_volumes(name, 1, &["data"])
    };
    let mut world = world();
    world
        .ask(|it| crate::command::create_service(it, by_docker("db")))
        .unwrap();
    world.wait(Duration::from_secs(2));
    let check = |seconds| {
        move |it: &mut Draft| {
            check_successor(it, &by_docker("pg"), Some(Duration::from_secs(seconds)))
        }
    };
    world.ask(check(3)).unwrap();
    let (_, text) = world.refusal(check(1));
    assert!(text.contains("beside db"), "{text}");
}

#[test]
fn a_pruned_service_serves_until_its_successor_is_applied() {
    let mut world = world();
    let writer = |name| with_volumes(name, 1, &["data"]);
    deploy(&mut world, &revision(vec![writer("old")]));
    let mut job = spec("migrate");
    job.mode = Mode::ReplicatedJob {
        concurrent: 1,
        total: 1,
    };
    let wanted = revision(vec![job, spec("cache"), writer("new")]);
    for (service, has_old) in [("migrate", true), ("cache", true), ("new", false)] {
        step(
            &mut world,
            &wanted,
            &DeployStep {
                prune: true,
                ..only(service)
            },
        );
        assert_eq!(world.state.named::<Service>("old").is_some(), has_old);
    }
}

#[test]
fn a_rollback_gives_a_pruned_service_its_unnamed_volumes_again() {
    let mut world = world();
    deploy(&mut world, &revision(vec![spec("web")]));
    let first = web(&world).id;
    world.decide(|it| {
        it.change(first, |it: &mut Service| {
            it.unnamed_volumes.push("/data".to_owned())
        })
    });
    let renamed = revision(vec![spec("front")]);
    let warnings = step(
        &mut world,
        &renamed,
        &DeployStep {
            prune: true,
            ..whole(&renamed)
        },
    );
    assert!(
        warnings[0].contains("of the removed service web stays"),
        "{warnings:?}"
    );
    roll_back(&mut world);
    assert_eq!(web(&world).volume_holder(), first);
    assert_eq!(web(&world).unnamed_volumes, ["/data"]);
}

pub(super) fn release(name: &str) -> Revision {
    let mut web = spec("web");
    web.task.process.hostname = Some(name.to_owned());
    revision(vec![web])
}

fn running_release(world: &World) -> String {
    web(world).spec.task.process.hostname.clone().unwrap()
}

#[test]
fn the_fix_of_another_client_is_the_release_to_return_to() {
    let mut world = world();
    deploy(&mut world, &release("first"));
    step(&mut world, &release("failed"), &only("web"));
    change_web(&mut world, |it| {
        it.task.process.hostname = Some("fix".to_owned())
    });
    converge(&mut world, TaskState::Complete);
    deploy(&mut world, &release("last"));
    roll_back(&mut world);
    assert_eq!(running_release(&world), "fix");
}

#[test]
fn a_repeated_rollback_goes_on_with_one_that_has_not_finished() {
    let mut world = world();
    deploy(&mut world, &release("good"));
    deploy(&mut world, &release("bad"));
    world
        .ask(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease))
        .unwrap();
    roll_back_within(&mut world, RollbackScope::Any);
    assert_eq!(running_release(&world), "good");
    roll_back(&mut world);
    assert_eq!(running_release(&world), "bad");
}

#[test]
fn a_rollback_does_not_run_a_seed_again() {
    let mut world = world();
    let mut seed = spec("seed");
    seed.task.restart.condition = RestartCondition::OnFailure;
    deploy(&mut world, &revision(vec![spec("web"), seed]));
    let seed = world.state.named::<Service>("seed").unwrap().id;
    let task = world.wanted(seed)[0].id;
    world.decide(|it| it.change(task, |it: &mut Task| it.status.state = TaskState::Complete));
    let without = revision(vec![spec("web")]);
    step(
        &mut world,
        &without,
        &DeployStep {
            prune: true,
            ..whole(&without)
        },
    );
    roll_back(&mut world);
    assert!(world.state.named::<Service>("seed").is_none());
}

#[test]
fn a_rollback_stops_no_service_whose_earlier_release_cannot_run() {
    let mut far = spec("web");
    far.task.placement.constraints = vec!["node.hostname==far".parse().unwrap()];
    for (first, is_taken) in [(far, false), (spec("old"), true)] {
        let (mut world, second) = (world(), revision(vec![spec("web")]));
        deploy(&mut world, &revision(vec![first]));
        step(
            &mut world,
            &second,
            &DeployStep {
                prune: true,
                ..whole(&second)
            },
        );
        if is_taken {
            world.put(service(9, "old", 1));
        }
        let (_, text) = world.refusal(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease));
        assert!(text.contains("cannot run"), "{text}");
        world
            .ask(|it| roll_back_stack(it, SHOP, RollbackScope::Any))
            .unwrap();
    }
}

#[test]
fn a_service_that_cannot_be_restored_is_a_failure() {
    let (mut world, mut first) = (world(), shop("a"));
    first.services.push(spec("old"));
    deploy(&mut world, &first);
    let second = shop("b");
    step(
        &mut world,
        &second,
        &DeployStep {
            prune: true,
            ..whole(&second)
        },
    );
    world.put(service(9, "old", 1));
    let failures = roll_back_within(&mut world, RollbackScope::Any);
    assert!(
        failures[0].starts_with("not restored: service old exists"),
        "{failures:?}"
    );
    assert_eq!(web(&world).spec.task.process.secrets[0].name, "password");
    world.decide(|it| it.remove::<Service>(Id::new(9)));
    assert_eq!(roll_back(&mut world), [""; 0]);
    assert_eq!(names::<Service>(&world), ["old", "web"]);
}

#[test]
fn a_deploy_that_has_changed_nothing_is_not_rolled_back() {
    let mut world = world();
    deploy(&mut world, &release("first"));
    deploy(&mut world, &release("second"));
    step(&mut world, &release("second"), &only("web"));
    let (_, text) = world.refusal(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease));
    assert!(text.contains("before it changed the release"), "{text}");
    deploy(&mut world, &release("third"));
    roll_back(&mut world);
    assert_eq!(running_release(&world), "second");
}

#[test]
fn only_the_services_whose_place_is_needed_are_pruned_early() {
    let (mut world, writer) = (world(), |name| with_volumes(name, 1, &["data"]));
    deploy(
        &mut world,
        &revision(vec![writer("old"), with_volumes("redis", 1, &["dump"])]),
    );
    let wanted = revision(vec![writer("new")]);
    let pruning = |step| DeployStep {
        prune: true,
        ..step
    };
    step(&mut world, &wanted, &pruning(only("new")));
    assert_eq!(names::<Service>(&world), ["new", "redis"]);
    let warnings = step(&mut world, &wanted, &pruning(finish()));
    assert!(warnings[0].starts_with("volume dump of the removed service redis stays"));
}

#[test]
fn a_restriction_that_the_files_lack_is_warned_of() {
    let mut world = world();
    deploy(&mut world, &shop("a"));
    let id = web(&world).id;
    world.decide(|draft| {
        draft.change(id, |it: &mut Service| {
            it.spec
                .labels
                .insert("netd.allow.from".to_owned(), "api".to_owned());
        });
    });
    assert_eq!(
        deploy(&mut world, &shop("a")),
        ["service web loses the restriction netd.allow.from"]
    );
}

#[test]
fn a_failed_release_that_another_client_has_not_repaired_is_not_returned_to() {
    let mut world = world();
    deploy(&mut world, &release("good"));
    step(&mut world, &release("failed"), &only("web"));
    change_web(&mut world, |it| {
        it.task.process.environment.push("DEBUG=1".to_owned())
    });
    for task in world.wanted(web(&world).id) {
        world.decide(|it| it.change(task.id, |it: &mut Task| it.status.state = TaskState::Failed));
    }
    deploy(&mut world, &release("last"));
    roll_back_within(&mut world, RollbackScope::Any);
    assert_eq!(running_release(&world), "good");
}

#[test]
fn docker_cannot_start_the_writer_of_another_stack_again_unless_a_label_says_so() {
    let mut world = world();
    deploy(
        &mut world,
        &revision(vec![with_volumes("db", 1, &["data"])]),
    );
    let mut new = with_volumes("green_db", 1, &["data"]);
    (new.docker, new.labels) = (
        "{}".into(),
        [(STACK_LABEL.to_owned(), "green".to_owned())].into(),
    );
    let (_, text) = world.refusal(|it| check_successor(it, &new, None));
    assert!(text.contains("would write volume data beside db"), "{text}");
    new.labels
        .insert("netd.writers".to_owned(), "many".to_owned());
    world.ask(|it| check_successor(it, &new, None)).unwrap();
}

#[test]
fn a_secret_that_its_stack_has_rotated_is_warned_of_in_others() {
    let mut world = world();
    deploy(&mut world, &shop("a"));
    let mut reader = service(0, "reader", 1).spec;
    reader.task.process.secrets = web(&world).spec.task.process.secrets.clone();
    reader
        .labels
        .insert(STACK_LABEL.to_owned(), "other".to_owned());
    let other = Revision {
        services: vec![reader],
        ..Revision::default()
    };
    let deploy_other = |world: &mut World| {
        world
            .ask(|it| deploy_stack(it, "other", &other, &whole(&other)))
            .unwrap()
    };
    assert_eq!(deploy_other(&mut world), [""; 0]);
    deploy(&mut world, &shop("b"));
    assert!(deploy_other(&mut world)[0].contains("has rotated it to password.v2"));
}

#[test]
fn a_rollback_keeps_the_replicas_and_labels_that_other_clients_have_set() {
    let mut world = world();
    deploy(&mut world, &release("first"));
    deploy(&mut world, &release("second"));
    change_web(&mut world, |it| {
        it.mode = Mode::Replicated { replicas: 2 };
        it.labels
            .insert("netd.allow.from".to_owned(), "api".to_owned());
    });
    let before = web(&world).spec.clone();
    roll_back(&mut world);
    assert_eq!(running_release(&world), "first");
    assert_eq!(
        (web(&world).spec.mode, &web(&world).spec.labels),
        (before.mode, &before.labels)
    );
}

#[test]
fn a_rollback_to_the_running_release_is_refused() {
    let mut world = world();
    deploy(&mut world, &release("good"));
    step(&mut world, &release("failed"), &only("web"));
    deploy(&mut world, &release("good"));
    let (_, text) = world.refusal(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease));
    assert!(text.contains("is the one that runs"), "{text}");
}
