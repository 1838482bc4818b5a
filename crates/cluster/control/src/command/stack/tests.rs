mod others;
mod releases;
mod restrictions;
mod returns;

use std::time::Duration;

use model::HostNetworks;
use model::spec::{
    Container, DataFile, Mode, Mount, NetworkSpec, NetworkUse, RestartCondition, SecretSpec, Source,
};

use super::*;
use crate::command::{CommandErrorKind, Verb, admit};
use crate::object::SavedRevision;
use crate::testing::{World, node, port, service};
use crate::{API_LABEL, Meta, STACK_LABEL, Task, TaskState};

const SHOP: &str = "shop";
const BACK: StackRollback = StackRollback {
    to: None,
    is_forced: false,
};
const FORCED: StackRollback = StackRollback {
    to: None,
    is_forced: true,
};

#[test]
fn an_unchanged_deploy_writes_nothing_and_keeps_the_revision() {
    let mut world = world();
    deploy(&mut world, &shop("a"));
    assert_eq!(previous(&world), None);
    deploy(&mut world, &shop("b"));
    let id = web(&world).id;
    world.decide(|draft| {
        draft.change(id, |it: &mut Service| {
            (it.spec.task.force, it.spec.docker) = (3, "{}".to_owned());
        });
    });
    let wanted = shop("b");
    let events = world.decide(|draft| {
        assert_eq!(
            deploy_stack(draft, SHOP, &wanted, &whole(&wanted)),
            Ok(vec![])
        );
    });
    assert_eq!(events, []);

    let rerun = DeployStep {
        rerun: ["web".to_owned()].into(),
        ..whole(&wanted)
    };
    step(&mut world, &wanted, &rerun);
    assert_eq!(web(&world).spec.task.force, 4);
    assert_eq!(previous(&world).unwrap().secrets[0].spec.data, b"a");
}

#[test]
fn a_secret_is_rotated_for_the_listed_services_and_removed_when_no_task_has_it() {
    let mut world = world();
    let with_api = |password| {
        let mut wanted = shop(password);
        let mut api = wanted.services[0].clone();
        api.name = "api".parse().unwrap();
        wanted.services.push(api);
        wanted
    };
    deploy(&mut world, &with_api("a"));
    let (wanted, before) = (with_api("b"), world.state.named::<Service>("api").cloned());
    step(&mut world, &wanted, &only("web"));
    step(&mut world, &wanted, &finish());
    assert_eq!(names::<Secret>(&world), ["password", "password.v2"]);
    assert_eq!(world.state.named::<Service>("api").cloned(), before);
    let file = web(&world).spec.task.process.secrets[0].clone();
    assert_eq!((&*file.name, &*file.target), ("password.v2", "password"));

    world
        .ask(|draft| deploy_stack(draft, SHOP, &wanted, &whole(&wanted)))
        .unwrap();
    assert_eq!(names::<Secret>(&world), ["password", "password.v2"]);
    converge(&mut world, TaskState::Complete);
    step(&mut world, &wanted, &finish());
    assert_eq!(names::<Secret>(&world), ["password.v2"]);
    deploy(&mut world, &with_api("c"));
    assert_eq!(names::<Secret>(&world), ["password.v3"]);
}

#[test]
fn a_version_of_the_longest_name_is_a_valid_name() {
    let mut world = world();
    for password in ["a", "b"] {
        let mut wanted = shop(password);
        wanted.secrets[0].spec.name = "x".repeat(64);
        deploy(&mut world, &wanted);
    }
    assert_eq!(names::<Secret>(&world), ["x".repeat(61) + ".v2"]);
}

#[test]
fn a_rollback_restores_the_stack_before_a_repeated_deploy_and_can_be_undone() {
    let mut world = world();
    let mut first = shop("a");
    first.services.push(spec("old"));
    deploy(&mut world, &first);
    let good = web(&world).spec.task.process.command.clone();

    let mut second = shop("b");
    second.networks[0].spec.name = "front".parse().unwrap();
    second.services.push(spec("new"));
    let unfinished = DeployStep {
        prune: true,
        finish: false,
        ..whole(&second)
    };
    step(&mut world, &second, &unfinished);
    second.services[0].task.process.command = vec!["other".to_owned()];
    step(&mut world, &second, &unfinished);
    step(
        &mut world,
        &second,
        &DeployStep {
            prune: true,
            ..finish()
        },
    );
    let after = ["new", "web", "front", "password.v2"];
    assert_eq!(objects(&world), after);

    assert_eq!(roll_back(&mut world), [""; 0]);
    assert_eq!(objects(&world), ["old", "web", "back", "password"]);
    assert_eq!(
        world.state.named::<Secret>("password").unwrap().spec.data,
        b"a"
    );
    let (task, back) = (&web(&world).spec.task, world.state.named::<Network>("back"));
    assert_eq!(
        (&task.process.command, task.networks[0].network),
        (&good, back.unwrap().id)
    );
    roll_back_within(
        &mut world,
        StackRollback {
            to: Some(2),
            ..BACK
        },
    );
    assert_eq!(objects(&world), after);
}

#[test]
fn a_job_runs_again_after_a_failure_and_never_by_a_rollback() {
    let mut world = world();
    let with_job = |password| {
        let mut wanted = shop(password);
        let job = &mut wanted.services[0];
        job.mode = Mode::ReplicatedJob {
            concurrent: 1,
            total: 1,
        };
        job.task.restart.condition = RestartCondition::None;
        wanted
    };
    let run = |world: &mut World, password, end| {
        let wanted = with_job(password);
        world
            .ask(|draft| deploy_stack(draft, SHOP, &wanted, &whole(&wanted)))
            .unwrap();
        converge(world, end);
        web(world).iteration
    };
    assert_eq!(run(&mut world, "a", TaskState::Failed), 0);
    assert_eq!(run(&mut world, "a", TaskState::Complete), 1);
    assert_eq!(run(&mut world, "a", TaskState::Complete), 1);
    assert_eq!(run(&mut world, "b", TaskState::Complete), 2);
    let tasks = world.state.tables.tasks.clone();
    assert_eq!(roll_back(&mut world), [""; 0]);
    assert_eq!(web(&world).spec.task.process.secrets[0].name, "password");
    assert!(world.state.tables.tasks.keys().eq(tasks.keys()));

    let warnings = deploy(&mut world, &shop("a"));
    assert!(
        warnings[0].contains("removed and created again"),
        "{warnings:?}"
    );
    assert!(roll_back(&mut world)[0].starts_with("job web is not restored"));
}

#[test]
fn objects_of_others_are_refused_and_the_draft_stays_as_it_was() {
    let mut world = world();
    world.put(service(9, "web", 1));
    let mut wanted = shop("a");
    wanted.services.insert(0, spec("first"));
    let (kind, text) = world.refusal(|draft| deploy_stack(draft, SHOP, &wanted, &whole(&wanted)));
    assert_eq!(kind, CommandErrorKind::AlreadyExists);
    assert!(
        text.starts_with("service web exists and belongs to no stack"),
        "{text}"
    );
    assert_eq!(objects(&world), [""; 0]);

    wanted.secrets[0].spec.data = vec![0; MAX_BYTES];
    let (_, text) = world.refusal(|draft| deploy_stack(draft, SHOP, &wanted, &whole(&wanted)));
    assert!(text.starts_with("a stack can have at most"), "{text}");
}

#[test]
fn a_port_moves_between_services_in_one_step() {
    let mut world = world();
    let mut ingress = NetworkSpec::named("ingress".parse().unwrap());
    ingress.ingress = true;
    world
        .ask(|draft| crate::command::create_network(draft, ingress))
        .unwrap();
    let with_port = |index: usize| {
        let mut wanted = shop("a");
        wanted.services.insert(0, spec("proxy"));
        wanted.services[index].endpoint.ports.push(port(80));
        wanted
    };
    deploy(&mut world, &with_port(1));
    deploy(&mut world, &with_port(0));
    assert_eq!(
        world
            .state
            .named::<Service>("proxy")
            .unwrap()
            .endpoint
            .ports
            .len(),
        1
    );
    assert_eq!(roll_back(&mut world), [""; 0]);
    assert_eq!(web(&world).endpoint.ports.len(), 1);
}

#[test]
fn settings_that_stay_are_warned_of() {
    let mut world = world();
    let mut first = shop("a");
    first.services.push(spec("old"));
    deploy(&mut world, &first);
    let mut second = shop("a");
    let network = &mut second.networks[0].spec;
    (network.mtu, network.attachable) = (Some(1300), true);
    let warnings = deploy(&mut world, &second);
    assert!(
        warnings[0].starts_with("service old is not in the files"),
        "{warnings:?}"
    );
    assert!(
        warnings[1].contains("are not changed: MTU;"),
        "{warnings:?}"
    );
    let spec = &world.state.named::<Network>("back").unwrap().spec;
    assert!(spec.attachable && spec.mtu.is_none());
    second.networks[0].spec.internal = true;
    world.refusal(|it| deploy_stack(it, SHOP, &second, &whole(&second)));
}

#[test]
fn the_history_goes_with_the_last_service() {
    let mut world = world();
    deploy(&mut world, &shop("a"));
    deploy(&mut world, &shop("b"));
    let id = web(&world).id;
    world.decide(|draft| draft.remove::<Service>(id));
    let (_, text) = world.refusal(|draft| roll_back_stack(draft, SHOP, BACK));
    assert!(text.starts_with("stack shop has no earlier good release"));
    converge(&mut world, TaskState::Complete);
    assert_eq!(world.state.all::<StackHistory>().count(), 0);
    assert_eq!(world.state.all::<SavedRevision>().count(), 0);
}

#[test]
fn a_job_that_still_runs_is_not_run_again() {
    let (mut world, wanted) = (world(), migration("a", 1));
    let rerun = DeployStep {
        rerun: ["web".to_owned()].into(),
        ..whole(&wanted)
    };
    for (end, iteration) in [
        (TaskState::Running, 0),
        (TaskState::Complete, 0),
        (TaskState::Complete, 1),
    ] {
        world
            .ask(|draft| deploy_stack(draft, SHOP, &wanted, &rerun))
            .unwrap();
        converge(&mut world, end);
        assert_eq!(web(&world).iteration, iteration);
    }
}

#[test]
fn a_rollback_stops_a_job_that_runs_or_retries() {
    for (end, total) in [
        (TaskState::Running, 1),
        (TaskState::Failed, 1),
        (TaskState::Running, 2),
    ] {
        let mut world = world();
        deploy(&mut world, &migration("a", total));
        let broken = migration("b", total);
        world
            .ask(|draft| deploy_stack(draft, SHOP, &broken, &whole(&broken)))
            .unwrap();
        converge(&mut world, end);
        world.lead();
        assert!(world.state.all::<Task>().any(|it| it.is_wanted()));
        let known = world.state.tables.tasks.clone();
        let remarks = world
            .ask(|draft| roll_back_stack(draft, SHOP, BACK))
            .unwrap();
        converge(&mut world, TaskState::Shutdown);
        let is_old = |task: &Arc<Task>| !task.is_wanted() && known.keys().any(|id| *id == task.id);
        assert!(world.state.all::<Task>().all(is_old), "{end:?} {total}");
        if total == 1 {
            assert_eq!([remarks.warnings, remarks.failures].concat(), [""; 0]);
            assert_eq!(web(&world).spec.task.process.secrets[0].name, "password");
        } else {
            assert!(remarks.warnings[0].starts_with("job web is removed"));
            assert_eq!(remarks.failures.len(), 1);
        }
    }
}

#[test]
fn a_rollback_forces_new_tasks_only_for_the_api_label() {
    for (has_label, force) in [(false, 1), (true, 3)] {
        let (mut world, mut wanted) = (world(), shop("a"));
        wanted.services[0].task.process.container = Some(container(Vec::new()));
        deploy(&mut world, &wanted);
        wanted.services[0].mode = Mode::Replicated { replicas: 2 };
        if has_label {
            wanted.services[0]
                .labels
                .insert(API_LABEL.to_owned(), "discover".to_owned());
        }
        deploy(&mut world, &wanted);
        step(
            &mut world,
            &wanted,
            &DeployStep {
                rerun: ["web".to_owned()].into(),
                ..whole(&wanted)
            },
        );
        assert_eq!(roll_back(&mut world), [""; 0]);
        assert_eq!(web(&world).spec.mode, Mode::Replicated { replicas: 1 });
        assert_eq!(web(&world).spec.task.force, force);
    }
}

#[test]
fn the_rollback_of_one_service_after_a_rotation_points_to_that_of_the_stack() {
    let mut world = world();
    deploy(&mut world, &shop("a"));
    deploy(&mut world, &shop("b"));
    let id = web(&world).id;
    let (_, text) = world.refusal(|draft| admit(draft, Verb::Rollback { id, version: None }));
    assert_eq!(
        text,
        "the previous spec cannot be restored: secret not found: password; if a deploy has replaced it, run `netctl stack rollback`"
    );
}

fn container(mounts: Vec<Mount>) -> Box<Container> {
    Box::new(Container {
        image: "shop".to_owned(),
        mounts,
        ..Container::default()
    })
}

/// [`shop`] with a job that retries without limit.
fn migration(password: &str, total: u64) -> Revision {
    let mut wanted = shop(password);
    let job = &mut wanted.services[0];
    job.mode = Mode::ReplicatedJob {
        concurrent: 1,
        total,
    };
    job.task.restart.condition = RestartCondition::OnFailure;
    wanted
}

fn world() -> World {
    let mut world = World::with_nodes(0);
    let mut node = node(1);
    node.description = node.description.reporting(&HostNetworks::default(), "");
    world.put(node);
    world.decide(|draft| draft.raise(formats::Format::NEWEST));
    world
}

fn labels() -> Labels {
    [(STACK_LABEL.to_owned(), SHOP.to_owned())].into()
}

fn spec(name: &str) -> ServiceSpec {
    ServiceSpec {
        labels: labels(),
        ..service(0, name, 1).spec
    }
}

/// The service `web` with a network and a secret.
fn shop(password: &str) -> Revision {
    let (id, meta, name) = (Id::new(1), Meta::default(), "password".to_owned());
    let mut web = spec("web");
    web.task.networks.push(NetworkUse {
        network: id,
        aliases: Vec::new(),
    });
    web.task.process.secrets.push(DataFile {
        id,
        name: name.clone(),
        target: name.clone(),
        owner: (0, 0),
        mode: 0o444,
    });
    let network = Network {
        id,
        meta,
        spec: NetworkSpec {
            labels: labels(),
            ..NetworkSpec::named("back".parse().unwrap())
        },
        vni: None,
        subnets: Vec::new(),
    };
    let spec = SecretSpec {
        name,
        labels: labels(),
        data: password.into(),
        is_template: false,
    };
    Revision {
        services: vec![web],
        networks: vec![network],
        secrets: vec![Secret { id, meta, spec }],
        ..Revision::default()
    }
}

fn finish() -> DeployStep {
    DeployStep {
        finish: true,
        ..DeployStep::default()
    }
}

fn only(service: &str) -> DeployStep {
    DeployStep {
        services: [service.to_owned()].into(),
        ..DeployStep::default()
    }
}

fn whole(wanted: &Revision) -> DeployStep {
    DeployStep {
        services: wanted
            .services
            .iter()
            .map(|it| it.name.to_string())
            .collect(),
        ..finish()
    }
}

fn step(world: &mut World, wanted: &Revision, step: &DeployStep) -> Vec<String> {
    let warnings = world.ask(|draft| deploy_stack(draft, SHOP, wanted, step));
    converge(world, TaskState::Complete);
    warnings.unwrap()
}

/// Deploys as a client does: all services, and when they run the finishing step.
fn deploy(world: &mut World, wanted: &Revision) -> Vec<String> {
    let first = DeployStep {
        finish: false,
        hold: new_hold(world),
        ..whole(wanted)
    };
    let warnings = step(world, wanted, &first);
    step(
        world,
        wanted,
        &DeployStep {
            hold: first.hold,
            ..finish()
        },
    );
    warnings
}

/// The identifier by which the steps of one deploy belong together.
fn new_hold(world: &World) -> Option<Id> {
    Some(Id::new(u128::from(world.time.0) + 1))
}

/// Returns the failures.
fn roll_back(world: &mut World) -> Vec<String> {
    roll_back_within(world, BACK)
}

fn roll_back_within(world: &mut World, request: StackRollback) -> Vec<String> {
    let remarks = world
        .ask(|draft| roll_back_stack(draft, SHOP, request))
        .unwrap();
    converge(world, TaskState::Complete);
    if remarks.failures.is_empty() {
        assert_eq!(step(world, &Revision::default(), &finish()), [""; 0]);
    }
    remarks.failures
}

/// Has the leader decide, and the node obey. The tasks of jobs end as `job_end`.
fn converge(world: &mut World, job_end: TaskState) {
    for _ in 0..8 {
        world.wait(Duration::from_secs(2));
        world.lead();
        world.decide(|draft| {
            let tasks = draft
                .all::<Task>()
                .filter(|it| it.node.is_some() && !it.status.state.has_ended());
            for task in tasks.cloned().collect::<Vec<_>>() {
                let is_job = draft
                    .get::<Service>(task.service)
                    .is_some_and(|it| it.spec.mode.is_job());
                let state = if is_job {
                    job_end
                } else {
                    task.desired.min(TaskState::Shutdown)
                };
                let now = draft.time();
                draft.change(task.id, |it: &mut Task| {
                    if it.status.state != state {
                        (it.status.state, it.status.since) = (state, now);
                        it.status.running = it
                            .status
                            .running
                            .or((state == TaskState::Running).then_some(now));
                    }
                });
            }
        });
    }
}

fn web(world: &World) -> Arc<Service> {
    world.state.named("web").cloned().unwrap()
}

/// The contents of the release that a rollback would restore.
fn previous(world: &World) -> Option<Revision> {
    let release = world.state.named::<StackHistory>(SHOP)?.rollback_target()?;
    Some(
        world
            .state
            .get::<SavedRevision>(release.revision?)?
            .revision
            .clone(),
    )
}

fn names<T: StackMember>(world: &World) -> Vec<String> {
    let all = stack_members::<T>(&world.state, SHOP);
    all.iter().map(|it| it.name().unwrap().to_owned()).collect()
}

fn objects(world: &World) -> Vec<String> {
    [
        names::<Service>(world),
        names::<Network>(world),
        names::<Secret>(world),
    ]
    .concat()
}
