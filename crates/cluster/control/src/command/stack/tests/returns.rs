//! Services, jobs and rollbacks that come a second time.

use super::others::{change_web, release, revision};
use super::*;
use crate::object::{Update, UpdateState, VolumeFiles};
use crate::testing::with_volumes;

#[test]
fn a_pruned_service_gets_its_unnamed_volume_again_from_a_later_deploy() {
    let mut world = world();
    deploy(&mut world, &revision(vec![spec("web")]));
    let first = web(&world).id;
    world.decide(|it| {
        it.change(first, |it: &mut Service| {
            it.unnamed_volumes.push("/data".to_owned())
        });
        let name = crate::unnamed_volume("web", first, "/data");
        crate::volumes::create(it, &name, Some(Id::new(1)), VolumeFiles::Marked);
    });
    for name in ["second", "third"] {
        let wanted = revision(vec![spec(name)]);
        step(
            &mut world,
            &wanted,
            &DeployStep {
                prune: true,
                ..whole(&wanted)
            },
        );
    }
    let mut by_docker = Draft::new(&world.state, world.time, 7);
    let id = crate::command::create_service(&mut by_docker, spec("web")).unwrap();
    assert_eq!(by_docker.get::<Service>(id).unwrap().volume_holder(), first);
    let warnings = deploy(&mut world, &revision(vec![spec("third"), spec("web")]));
    assert_eq!(
        warnings,
        ["service web gets the files again that it had in /data [files-returned]"]
    );
    assert_eq!(web(&world).volume_holder(), first);
}

#[test]
fn a_repeated_rollback_resumes_one_that_is_paused() {
    let mut world = world();
    deploy(&mut world, &release("good"));
    deploy(&mut world, &release("bad"));
    world.ask(|it| roll_back_stack(it, SHOP, BACK)).unwrap();
    let id = web(&world).id;
    let pause = |it: &mut Update| it.state = UpdateState::RollbackPaused;
    world.decide(|it| it.change(id, |it: &mut Service| it.update.iter_mut().for_each(pause)));
    roll_back(&mut world);
    assert_eq!(
        world.wanted(id)[0].spec.process.hostname.as_deref(),
        Some("good")
    );
}

fn job(mut spec: ServiceSpec) -> ServiceSpec {
    spec.mode = Mode::ReplicatedJob {
        concurrent: 1,
        total: 1,
    };
    spec.task.restart.condition = RestartCondition::None;
    spec.update = self::spec("job").update;
    spec
}

/// Deploys, and leaves the jobs running.
fn start(world: &mut World, wanted: &Revision, step: &DeployStep) {
    world
        .ask(|it| deploy_stack(it, SHOP, wanted, step))
        .unwrap();
    converge(world, TaskState::Running);
}

#[test]
fn a_running_job_starts_again_when_its_dependency_was_replaced() {
    let (mut world, mut migrate) = (world(), job(spec("migrate")));
    migrate
        .labels
        .insert(ServiceSpec::DEPENDS_ON.to_owned(), "web".to_owned());
    for (name, iteration) in [("first", 0), ("first", 0), ("second", 1)] {
        let wanted = revision([release(name).services, vec![migrate.clone()]].concat());
        start(&mut world, &wanted, &only("web"));
        start(
            &mut world,
            &wanted,
            &DeployStep {
                rerun: ["migrate".to_owned()].into(),
                ..only("migrate")
            },
        );
        assert_eq!(
            world.state.named::<Service>("migrate").unwrap().iteration,
            iteration
        );
    }
}

#[test]
fn a_rollback_stops_an_unchanged_job_that_reads_its_node() {
    let (mut world, mut migrate) = (world(), job(with_volumes("migrate", 1, &["steps"])));
    migrate.task.process.container.as_mut().unwrap().mounts[0].source = Source::Bind {
        path: "/srv/steps".to_owned(),
        propagation: None,
    };
    for name in ["first", "second"] {
        let wanted = revision([release(name).services, vec![migrate.clone()]].concat());
        start(&mut world, &wanted, &whole(&wanted));
    }
    let remarks = world.ask(|it| roll_back_stack(it, SHOP, BACK)).unwrap();
    assert_eq!(remarks.warnings, ["the run of job migrate is stopped"]);
    assert_eq!(
        world.wanted(world.state.named::<Service>("migrate").unwrap().id),
        []
    );
}

#[test]
fn the_defaults_of_docker_do_not_restart_a_service_that_has_completed() {
    let (mut world, mut seed) = (world(), spec("web"));
    seed.labels
        .insert(ServiceSpec::COMPOSE.to_owned(), String::new());
    seed.task.restart.condition = RestartCondition::OnFailure;
    deploy(&mut world, &revision(vec![seed]));
    let by_docker = ServiceSpec {
        docker: "{}".into(),
        ..spec("web")
    };
    let condition = |world: &World| {
        let verb = crate::testing::put(&world.state, by_docker.clone());
        let stored = crate::command::admission::preview(&world.state, verb).unwrap();
        stored.task.restart.condition
    };
    assert_eq!(condition(&world), RestartCondition::Any);
    let task = world.wanted(web(&world).id)[0].id;
    world.decide(|it| it.change(task, |it: &mut Task| it.status.state = TaskState::Complete));
    assert_eq!(condition(&world), RestartCondition::OnFailure);
}

#[test]
fn a_rollback_removes_a_one_shot_that_keeps_failing() {
    let mut world = world();
    let with_seed = |name| {
        let mut seed = ServiceSpec {
            name: "seed".parse().unwrap(),
            ..release(name).services.remove(0)
        };
        seed.task.restart.condition = RestartCondition::OnFailure;
        revision(vec![spec("web"), seed])
    };
    deploy(&mut world, &with_seed("good"));
    let task = world.wanted(world.state.named::<Service>("seed").unwrap().id)[0].id;
    world.decide(|it| it.change(task, |it: &mut Task| it.status.state = TaskState::Complete));
    step(&mut world, &with_seed("bad"), &only("seed"));
    roll_back(&mut world);
    assert_eq!(names::<Service>(&world), ["web"]);
}

#[test]
fn a_deploy_names_the_nodes_that_it_has_not_reached() {
    let mut world = world();
    deploy(&mut world, &release("first"));
    step(&mut world, &release("second"), &only("web"));
    let mut silent = node(2);
    silent.set_silent(world.time);
    world.put(silent);
    assert!(
        step(&mut world, &release("second"), &finish())[0]
            .ends_with("until managers reach them: n2")
    );
}

#[test]
fn a_rollback_to_other_files_needs_force() {
    let mut world = world();
    for volume in ["old", "new"] {
        deploy(
            &mut world,
            &revision(vec![with_volumes("web", 1, &[volume])]),
        );
    }
    let (_, text) = world.refusal(|it| roll_back_stack(it, SHOP, BACK));
    assert!(text.contains("gives web other files at /3"), "{text}");
    change_web(&mut world, |it| it.mode = Mode::Replicated { replicas: 0 });
    converge(&mut world, TaskState::Complete);
    world.refusal(|it| roll_back_stack(it, SHOP, BACK));
    assert_eq!(roll_back_within(&mut world, FORCED), [""; 0]);
}

#[test]
fn a_rollback_gives_a_completed_service_its_spec_and_no_task() {
    let mut world = world();
    for name in ["first", "second"] {
        let mut wanted = release(name);
        wanted.services[0].task.restart.condition = RestartCondition::OnFailure;
        deploy(&mut world, &wanted);
        let task = world.wanted(web(&world).id)[0].id;
        world.decide(|it| it.change(task, |it: &mut Task| it.status.state = TaskState::Complete));
        converge(&mut world, TaskState::Complete);
    }
    roll_back(&mut world);
    assert_eq!(
        web(&world).spec.task.process.hostname.as_deref(),
        Some("first")
    );
    assert_eq!(world.wanted(web(&world).id), []);
}

#[test]
fn a_renamed_job_is_stopped_before_its_successor_starts() {
    let mut world = world();
    for name in ["migrate", "next"] {
        start(
            &mut world,
            &revision(vec![job(spec(name))]),
            &DeployStep {
                prune: true,
                ..only(name)
            },
        );
    }
    assert_eq!(names::<Service>(&world), ["next"]);
}
