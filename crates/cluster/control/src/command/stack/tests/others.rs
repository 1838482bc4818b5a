//! Deploys beside other clients, and beside services that the files have lost.

use super::*;
use crate::command::update_service;
use crate::testing::with_volumes;

pub(super) fn change_web(world: &mut World, change: impl FnOnce(&mut ServiceSpec)) {
    let web = web(world);
    let mut spec = web.spec.clone();
    change(&mut spec);
    world
        .ask(|draft| update_service(draft, web.id, web.meta.version, spec))
        .unwrap();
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

pub(super) fn running_release(world: &World) -> String {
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
    world.ask(|it| roll_back_stack(it, SHOP, BACK)).unwrap();
    roll_back_within(&mut world, FORCED);
    assert_eq!(running_release(&world), "good");
    world.refusal(|draft| roll_back_stack(draft, SHOP, BACK));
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
        let (_, text) = world.refusal(|it| roll_back_stack(it, SHOP, BACK));
        assert!(text.contains("cannot run"), "{text}");
        world.ask(|it| roll_back_stack(it, SHOP, FORCED)).unwrap();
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
    let failures = roll_back_within(&mut world, FORCED);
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
    roll_back_within(&mut world, FORCED);
    assert_eq!(running_release(&world), "good");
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
