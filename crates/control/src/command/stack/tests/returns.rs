//! Services, jobs and rollbacks that come a second time.

use model::spec::{Availability, NodeSpec};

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
    let mut moving = spec("web");
    moving
        .labels
        .insert(model::spec::MOVED_LABEL.to_owned(), "false".to_owned());
    assert!(crate::volumes::unnamed::left_for(&world.state, &moving).is_none());
    let mut by_docker = Draft::new(&world.state, world.time, 7);
    let id = crate::command::create_service(&mut by_docker, spec("web")).unwrap();
    assert_eq!(by_docker.get::<Service>(id).unwrap().volume_holder(), first);
    let warnings = deploy(&mut world, &revision(vec![spec("third"), spec("web")]));
    assert_eq!(
        warnings,
        ["service web gets the files again that it had in /data"]
    );
    assert_eq!(web(&world).volume_holder(), first);
}

#[test]
fn a_repeated_rollback_resumes_one_that_is_paused() {
    let mut world = world();
    deploy(&mut world, &release("good"));
    deploy(&mut world, &release("bad"));
    world
        .ask(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease))
        .unwrap();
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
    let remarks = world
        .ask(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease))
        .unwrap();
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
    let mut by_docker = ServiceSpec {
        docker: "{}".into(),
        ..spec("web")
    };
    assert_eq!(
        keep_completed(&world.state, &web(&world), &mut by_docker),
        None
    );
    let task = world.wanted(web(&world).id)[0].id;
    world.decide(|it| it.change(task, |it: &mut Task| it.status.state = TaskState::Complete));
    keep_completed(&world.state, &web(&world), &mut by_docker).unwrap();
    assert_eq!(
        by_docker.task.restart.condition,
        RestartCondition::OnFailure
    );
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

fn with_directory(name: &str) -> ServiceSpec {
    let mut spec = ServiceSpec {
        labels: labels(),
        docker: "{}".into(),
        ..with_volumes(name, 1, &["data"])
    };
    spec.task.process.container.as_mut().unwrap().mounts[0].source = Source::Bind {
        path: "/srv/data".to_owned(),
        propagation: None,
    };
    spec
}

#[test]
fn a_tie_to_a_directory_holds_against_docker_drains_and_removals() {
    let (mut world, mut tied) = (world(), with_directory("web"));
    tied.labels
        .insert(ServiceSpec::DATA_DIRS.to_owned(), "node".to_owned());
    tied.task.placement.constraints = vec!["node.hostname==n1".parse().unwrap()];
    tied.task.process.container.as_mut().unwrap().mounts[0].creates_source = true;
    deploy(&mut world, &revision(vec![tied.clone()]));
    let task = world.wanted(web(&world).id).remove(0);
    world.decide(|it| directories::note(it, &task));
    check_docker_deploy(&world.state, &tied).unwrap();
    let refusal = |world: &World, name| {
        check_docker_deploy(&world.state, &with_directory(name))
            .unwrap_err()
            .to_string()
    };
    assert!(refusal(&world, "web").contains("has directories on n1"));
    let node = world.state.all::<crate::Node>().next().unwrap().clone();
    let drained = NodeSpec {
        availability: Availability::Drain,
        ..node.spec.clone()
    };
    let (_, text) =
        world.refusal(|it| crate::command::update_node(it, node.id, node.meta.version, drained));
    assert!(text.contains("cannot leave (web)"), "{text}");
    world.decide(|it| drop(remove_stack_services(it, SHOP)));
    converge(&mut world, TaskState::Complete);
    assert!(refusal(&world, "front").contains("has /srv/data on n1"));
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
fn docker_cannot_bind_a_directory_that_has_become_a_volume() {
    let mut world = world();
    check_docker_deploy(&world.state, &with_directory("web")).unwrap();
    let name = format!(
        "shop_data-{}",
        ServiceSpec::directory_hash(SHOP, 0, "data".as_ref())
    );
    let mut spec = with_volumes("web", 1, &[&name]);
    "/4".clone_into(&mut spec.task.process.container.as_mut().unwrap().mounts[0].target);
    deploy(&mut world, &revision(vec![spec]));
    let refusal = check_docker_deploy(&world.state, &with_directory("web")).unwrap_err();
    assert!(refusal.to_string().contains(&format!("in volume {name}")));
    let absolute = revision(vec![with_directory("web")]);
    let (_, text) = world.refusal(|it| deploy_stack(it, SHOP, &absolute, &whole(&absolute)));
    assert!(text.contains("by a relative path"), "{text}");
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
    let (_, text) = world.refusal(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease));
    assert!(text.contains("gives web other files at /3"), "{text}");
    change_web(&mut world, |it| it.mode = Mode::Replicated { replicas: 0 });
    converge(&mut world, TaskState::Complete);
    world.refusal(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease));
    assert_eq!(roll_back_within(&mut world, RollbackScope::Any), [""; 0]);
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

/// A stack whose service `web` has a port with a list of clients.
fn restricted() -> World {
    let (mut world, mut first) = (world(), release("first"));
    let mut ingress = NetworkSpec::named("ingress".parse().unwrap());
    ingress.ingress = true;
    world
        .ask(|it| crate::command::create_network(it, ingress))
        .unwrap();
    let mut restricted = port(80);
    restricted.from = "192.0.2.0/24".parse().unwrap();
    first.services[0].endpoint.ports.push(restricted);
    deploy(&mut world, &first);
    world
}

#[test]
fn a_list_of_clients_that_goes_with_its_port_is_warned_of() {
    assert!(deploy(&mut restricted(), &release("first"))[0].contains("web loses its port to 80"));
}

#[test]
fn a_list_of_clients_returns_with_its_target_and_is_named_to_another_stack() {
    let mut world = restricted();
    deploy(&mut world, &release("first"));
    let mut returned = [web(&world).spec.clone()];
    returned[0].endpoint.ports.push(port(80));
    let mut other = returned.clone();
    returned[0].endpoint.ports[0].published = port(81).published;
    inherit(&world.state, SHOP, &mut returned);
    assert!(!returned[0].endpoint.ports[0].from.is_empty());
    other[0].labels.clear();
    assert!(inherit(&world.state, "other", &mut other)[0].contains("port 80 is open to all"));
}

#[test]
fn a_list_of_clients_follows_its_port_and_outlasts_its_stack() {
    let mut world = restricted();
    let is_inherited = |world: &World| {
        let mut renamed = [spec("front")];
        renamed[0].endpoint.ports.push(port(80));
        inherit(&world.state, SHOP, &mut renamed);
        !renamed[0].endpoint.ports[0].from.is_empty()
    };
    assert!(is_inherited(&world));
    let id = web(&world).id;
    world
        .ask(|it| crate::command::remove_service(it, id))
        .unwrap();
    converge(&mut world, TaskState::Complete);
    assert!(is_inherited(&world));
    world.decide(|it| drop(remove_stack_services(it, SHOP)));
    assert!(is_inherited(&world));
    world = restricted();
    world.decide(|it| drop(remove_stack_services(it, SHOP)));
    assert!(is_inherited(&world));
    for (name, published) in [("web", None), ("web", port(81).published), ("front", None)] {
        let mut returned = [spec(name)];
        returned[0].endpoint.ports.push(port(80));
        returned[0].endpoint.ports[0].published = published;
        inherit(&world.state, SHOP, &mut returned);
        assert_eq!(returned[0].endpoint.ports[0].from.is_empty(), name != "web");
    }
}

#[test]
fn the_absolute_path_of_a_directory_keeps_its_node() {
    let (mut world, mut absolute) = (world(), [with_directory("web")]);
    absolute[0].task.process.container.as_mut().unwrap().mounts[0].creates_source = true;
    let mut tied = absolute[0].clone();
    tied.labels
        .insert(ServiceSpec::DATA_DIRS.to_owned(), "node".to_owned());
    tied.task.placement.constraints = vec!["node.hostname==n1".parse().unwrap()];
    deploy(&mut world, &revision(vec![tied.clone()]));
    inherit(&world.state, SHOP, &mut absolute);
    assert_eq!(absolute, [tied]);
}

#[test]
fn a_rollback_returns_to_a_release_that_has_outlasted_its_client() {
    for (is_last, expected) in [(true, "slow"), (false, "first")] {
        let mut world = held();
        step(
            &mut world,
            &release("slow"),
            &DeployStep {
                is_last,
                ..only("web")
            },
        );
        deploy(&mut world, &release("bad"));
        roll_back(&mut world);
        assert_eq!(
            web(&world).spec.task.process.hostname.as_deref(),
            Some(expected)
        );
    }
}

#[test]
fn a_rollback_to_another_directory_needs_force_if_its_deploy_did() {
    for forces_data in [false, true] {
        let mut world = world();
        for path in ["/srv/16/data", "/srv/17/data"] {
            let mut tied = with_directory("web");
            tied.labels
                .insert(ServiceSpec::DATA_DIRS.to_owned(), "node".to_owned());
            tied.task.placement.constraints = vec!["node.hostname==n1".parse().unwrap()];
            let mount = &mut tied.task.process.container.as_mut().unwrap().mounts[0];
            (mount.source, mount.creates_source) = (
                Source::Bind {
                    path: path.to_owned(),
                    propagation: None,
                },
                true,
            );
            let hold = HoldRequest {
                id: Id::new(1),
                holder: String::new(),
                takes_over: false,
                forces_data,
            };
            world.ask(|it| hold_stack(it, SHOP, &hold)).unwrap();
            deploy(&mut world, &revision(vec![tied]));
        }
        let result = world.ask(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease));
        assert_eq!(result.is_err(), forces_data);
    }
}

#[test]
fn a_rollback_does_not_skip_the_release_of_docker() {
    let mut world = world();
    deploy(&mut world, &release("first"));
    deploy(&mut world, &release("second"));
    change_web(&mut world, |it| {
        (it.docker, it.task.process.hostname) = ("{}".into(), None)
    });
    let (_, text) = world.refusal(|it| roll_back_stack(it, SHOP, RollbackScope::OneRelease));
    assert!(text.starts_with("another client has changed web"), "{text}");
}

#[test]
fn a_rollback_does_not_return_to_a_detached_release_that_has_failed() {
    let mut world = held();
    step(
        &mut world,
        &release("bad"),
        &DeployStep {
            is_last: true,
            ..only("web")
        },
    );
    step(
        &mut world,
        &release("bad"),
        &DeployStep {
            is_detached: true,
            ..finish()
        },
    );
    let (id, pause) = (web(&world).id, |it: &mut Update| {
        it.state = UpdateState::Paused
    });
    world.decide(|it| it.change(id, |it: &mut Service| it.update.iter_mut().for_each(pause)));
    deploy(&mut world, &release("worse"));
    assert_eq!(
        previous(&world).unwrap().services,
        release("first").services
    );
}

/// A stack with the release `first`, which a client holds.
fn held() -> World {
    let mut world = world();
    deploy(&mut world, &release("first"));
    let hold = HoldRequest {
        id: Id::new(1),
        holder: String::new(),
        takes_over: false,
        forces_data: false,
    };
    world.ask(|it| hold_stack(it, SHOP, &hold)).unwrap();
    world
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

#[test]
fn a_renamed_job_does_not_start_beside_its_old_run() {
    let [old, new] = ["migrate", "schema"].map(|it| revision(vec![job(spec(it))]));
    let mut world = world();
    start(&mut world, &old, &whole(&old));
    let (_, text) = world.refusal(|it| deploy_stack(it, SHOP, &new, &whole(&new)));
    assert!(text.contains("still runs the program of schema"), "{text}");
    converge(&mut world, TaskState::Complete);
    start(&mut world, &new, &whole(&new));
    assert!(world.state.named::<Service>("schema").is_some());
}

#[test]
fn a_port_that_returns_has_its_list_of_clients() {
    let (mut world, mut other) = (restricted(), [spec("other")]);
    deploy(&mut world, &release("first"));
    other[0].endpoint.ports.push(port(80));
    inherit(&world.state, SHOP, &mut other);
    assert_eq!(other[0].endpoint.ports[0].from.to_string(), "192.0.2.0/24");
}

#[test]
fn a_restriction_during_a_release_is_not_what_its_rollback_undoes() {
    let mut world = restricted();
    let good = web(&world);
    change_web(&mut world, |it| {
        it.task.force += 1;
        it.update.failure_action = model::spec::FailureAction::Rollback;
    });
    world.decide(|draft| {
        let update = Update {
            state: UpdateState::Updating,
            started: draft.time(),
            ended: None,
            message: String::new(),
        };
        draft.change(good.id, |it: &mut Service| it.update = Some(update));
    });
    change_web(&mut world, |it| {
        it.endpoint.ports[0].from = "192.0.2.0/25".parse().unwrap()
    });
    let previous = web(&world).previous.clone().unwrap();
    assert_eq!(previous.task, good.spec.task);
    assert_eq!(previous.endpoint.ports[0].from.to_string(), "192.0.2.0/25");
}

#[test]
fn a_list_stays_with_its_target_when_two_ports_swap_numbers() {
    let mut world = restricted();
    let other = model::spec::PublishSpec {
        target: 81.try_into().unwrap(),
        ..port(81)
    };
    change_web(&mut world, |it| it.endpoint.ports.push(other.clone()));
    let mut next = [spec("web")];
    next[0].endpoint.ports = vec![port(80), other];
    let ports = &mut next[0].endpoint.ports;
    (ports[0].published, ports[1].published) = (ports[1].published, ports[0].published);
    inherit(&world.state, SHOP, &mut next);
    assert_eq!(
        Vec::from_iter(next[0].endpoint.ports.iter().map(|it| it.from.is_empty())),
        [false, true]
    );
}
