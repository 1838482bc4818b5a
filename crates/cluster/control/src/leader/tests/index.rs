//! The index of the state gives the decisions of whole tables, at a cost that does not grow with them.

use model::spec::policy::FROM;
use model::spec::{Availability, Mode};
use model::{Protocol, PublishMode};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use super::*;
use crate::command::{DeployStep, Verb};
use crate::object::{Revision, STACK_LABEL, Service, Volume};
use crate::quotas::OF_CLUSTER;
use crate::state::{Sum, probe};
use crate::testing::{port, put, with_volumes};
use crate::{VolumeUsers, is_settled};

fn lab() -> Lab {
    let mut lab = Lab::new(3);
    lab.command(|draft| {
        draft.raise(formats::Format::NEWEST);
        draft.change(Id::new(1), |node: &mut Node| {
            node.manager = Some(crate::Manager {
                raft: 1,
                address: String::new(),
                reachability: crate::Reachability::Reachable,
            });
        });
        let ingress = NetworkSpec {
            ingress: true,
            ..network("ingress")
        };
        for spec in [ingress, network("net0"), network("net1")] {
            command::create_network(draft, spec).unwrap();
        }
    });
    lab.decide();
    lab
}

fn join(state: &State, spec: &mut ServiceSpec, network: &str) {
    let network = state.named::<Network>(network).map(|network| network.id);
    spec.task.networks.extend(network.map(|network| NetworkUse {
        network,
        aliases: Vec::new(),
    }));
}

/// One of many specs, which share ports, volumes, networks and stacks.
fn varied(state: &State, name: &str, choice: [u8; 6]) -> ServiceSpec {
    let [replicas, volume, number, network, stack, client] = choice.map(usize::from);
    let volumes: [&[&str]; 6] = [
        &[],
        &[],
        &["a"],
        &["a", "bb"],
        &["s-{{.Task.Slot}}"],
        &["s-1"],
    ];
    let mut spec = with_volumes(name, [0, 1, 1, 2][replicas % 4], volumes[volume % 6]);
    if replicas % 11 == 0 {
        spec.mode = Mode::Global;
    }
    if number % 2 == 0 {
        let mut port = port([80, 81, 30_000][number / 2 % 3]);
        port.mode = [PublishMode::Ingress, PublishMode::Host][number / 6 % 2];
        port.published = port.published.filter(|_| number / 12 % 3 > 0);
        port.from = ["10.9.0.0/16", "10.8.0.0/16"][number / 36 % 2]
            .parse()
            .unwrap();
        spec.endpoint.ports.push(port);
    }
    join(state, &mut spec, &format!("net{}", network % 3));
    spec.labels
        .extend((stack % 3 > 0).then(|| (STACK_LABEL.to_owned(), format!("stack{}", stack % 3))));
    let clients = ["any", "service:w0", "service:w*", "service:none"];
    spec.labels
        .insert(FROM.to_owned(), clients[client % 4].to_owned());
    spec
}

/// Runs one command, and returns its answer.
fn execute(draft: &mut Draft, (verb, subject, choice): (u8, u8, [u8; 6])) -> String {
    let name = format!("w{}", subject % 4);
    let (present, spec) = (
        draft.named::<Service>(&name).cloned(),
        varied(draft, &name, choice),
    );
    match (verb % 12, present) {
        (0, Some(service)) => {
            command::remove_service(draft, service.id).unwrap();
            format!("{:?}", command::orphaned_rules(draft, &service.spec, &[]))
        }
        (1 | 2, _) => {
            let availability = if verb % 12 == 1 {
                Availability::Drain
            } else {
                Availability::Active
            };
            draft.change(Id::new(u128::from(subject % 3) + 1), |node: &mut Node| {
                node.spec.availability = availability
            });
            String::new()
        }
        (3, _) => match draft.named::<Network>("net1").map(|network| network.id) {
            Some(id) => format!("{:?}", command::remove_network(draft, id)),
            None => format!("{:?}", command::create_network(draft, network("net1"))),
        },
        (4, _) => {
            draft.put(draft.clone().history_of(&format!("stack{}", subject % 3)));
            String::new()
        }
        _ => format!("{:?}", command::admit(draft, put(draft, spec))),
    }
}

/// Compares what the index keeps with counts over all objects.
fn check_sums(state: &State) {
    let specs = || state.all::<Service>().map(|service| &service.spec);
    for (quota, (what, _, measure)) in OF_CLUSTER.iter().enumerate() {
        assert_eq!(
            state.quota_use(quota),
            specs().map(|spec| measure(spec, 3)).sum::<u64>(),
            "{what}"
        );
    }
    let ports = specs().flat_map(|spec| &spec.endpoint.ports);
    let in_range = ports.filter(|port| port.published.is_none_or(|number| number.get() == 30_000));
    assert_eq!(
        state.sum(Sum::AutomaticRange(Protocol::Tcp)),
        in_range.count() as u64
    );
    assert_eq!(
        state.sum(Sum::Publishing),
        specs().filter(|spec| spec.endpoint.needs_ingress()).count() as u64
    );
    let unserved = state
        .all::<Service>()
        .filter(|service| !state.tasks_of(service.id).any(|task| task.is_serving()));
    let mut expected = BTreeMap::from_iter(unserved.map(|service| {
        (
            (Kind::Service, service.id),
            Object::Service(service.clone()),
        )
    }));
    for network in state.all::<Network>() {
        let uses = |spec: &&ServiceSpec| {
            spec.task
                .networks
                .iter()
                .any(|used| used.network == network.id)
        };
        assert_eq!(
            state.sum(Sum::Services(network.id)),
            specs().filter(uses).count() as u64
        );
        let live = state
            .all::<Task>()
            .filter(|task| !task.status.state.has_ended());
        let members =
            live.filter(|task| task.attachments.iter().any(|own| own.network == network.id));
        assert_eq!(
            state.sum(Sum::Endpoints(network.id)),
            members.count() as u64
        );
        if expected
            .values()
            .any(|object| matches!(object, Object::Service(service) if uses(&&service.spec)))
        {
            expected.insert(
                (Kind::Network, network.id),
                Object::Network(network.clone()),
            );
        }
    }
    assert_eq!(BTreeMap::from_iter(state.unserved().clone()), expected);
    let is_abandoned = |name: &str| specs().all(|spec| crate::stack_of(&spec.labels) != Some(name));
    let abandoned = state
        .all::<crate::StackHistory>()
        .filter(|history| is_abandoned(&history.name));
    assert!(state.abandoned_stacks().eq(abandoned));
    for volume in state.all::<Volume>() {
        let claims = |service: &&Arc<Service>| {
            crate::volumes::claim::of_all_slots(service)
                .iter()
                .any(|claim| claim.name == volume.name)
        };
        let names = state
            .all::<Service>()
            .filter(claims)
            .map(|service| service.spec.name.to_string());
        assert_eq!(volume.services, Vec::from_iter(BTreeSet::from_iter(names)));
    }
}

/// The answers to commands, and the objects after each.
fn history(commands: &[(u8, u8, [u8; 6])]) -> Vec<(String, Vec<Object>)> {
    let mut lab = lab();
    let step = |command: &(u8, u8, [u8; 6])| {
        let answer = lab.command(|draft| execute(draft, *command));
        lab.pass(STEP * u32::from(1 + command.1 / 4 % 6));
        let state = &lab.state;
        check_sums(state);
        let users = ["a", "bb", "s-1", "s-2"].map(|name| VolumeUsers::of(state).naming(name));
        let assignments =
            [1, 2].map(|node| Assignment::of(state, Id::new(node)).all::<Volume>().count());
        let objects = state.keys().filter_map(|(kind, id)| state.object(kind, id));
        (
            format!("{answer} {users:?} {assignments:?}"),
            objects.collect(),
        )
    };
    commands.iter().map(step).collect()
}

#[test]
fn the_index_gives_the_answers_and_decisions_of_whole_tables() {
    let config = Config {
        cases: tier::quick_or_full(2, 12),
        max_shrink_iters: 50,
        failure_persistence: None,
        ..Config::default()
    };
    let mut runner =
        TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::default()));
    let result = runner.run(
        &proptest::collection::vec(any::<(u8, u8, [u8; 6])>(), 25),
        |commands| {
            let whole = probe::with_whole_tables(|| history(&commands));
            for (step, (indexed, whole)) in history(&commands).into_iter().zip(whole).enumerate() {
                prop_assert_eq!(indexed.0, whole.0, "step {}", step);
                let difference = indexed
                    .1
                    .iter()
                    .zip(&whole.1)
                    .find(|(one, other)| one != other);
                prop_assert!(indexed.1 == whole.1, "step {}: {:?}", step, difference);
            }
            Ok(())
        },
    );
    result.unwrap();
}

/// A service of its own stack, with a port, a volume and a policy.
fn whole_service(state: &State, name: &str, number: i64, network: &str) -> ServiceSpec {
    let mut spec = with_volumes(name, 1, &[&format!("{name}-data")]);
    spec.endpoint.ports.push(port(number));
    join(state, &mut spec, network);
    let labels = [
        (STACK_LABEL, name),
        (FROM, &format!("service:{name}")),
        (ServiceSpec::PORTS_FROM, "any"),
    ];
    spec.labels
        .extend(labels.map(|(label, value)| (label.to_owned(), value.to_owned())));
    spec
}

fn deploy(draft: &mut Draft, spec: ServiceSpec) {
    let name = spec.name.to_string();
    let step = DeployStep {
        services: [name.clone()].into(),
        finish: true,
        ..DeployStep::default()
    };
    command::deploy_stack(
        draft,
        &name,
        &Revision {
            services: vec![spec],
            ..Revision::default()
        },
        &step,
    )
    .unwrap();
}

type Command<'a> = &'a dyn Fn(&mut Draft);

/// The objects that each command visits, with the leader's decisions until its tasks run, and the assignment of their node.
fn visits_beside(others: i64) -> Vec<(&'static str, u64)> {
    let mut lab = lab();
    let pinned = |mut spec: ServiceSpec, node: &str| {
        spec.task
            .placement
            .constraints
            .push(format!("node.hostname=={node}").parse().unwrap());
        spec
    };
    for number in 0..others {
        lab.command(|draft| {
            deploy(
                draft,
                pinned(
                    whole_service(draft, &format!("s{number}"), 1000 + number, "net0"),
                    "n2",
                ),
            )
        });
    }
    lab.pass(Duration::from_secs(1));
    let web = |draft: &Draft| draft.named::<Service>("web").unwrap().id;
    let admit = |draft: &mut Draft, verb| drop(command::admit(draft, verb).unwrap());
    let spec = |draft: &Draft, number| pinned(whole_service(draft, "web", number, "net1"), "n1");
    let commands: [(_, Command<'_>); 8] = [
        ("create", &|draft| {
            admit(draft, Verb::Create(spec(draft, 80)))
        }),
        ("update", &|draft| admit(draft, put(draft, spec(draft, 81)))),
        ("restart", &|draft| admit(draft, Verb::Restart(web(draft)))),
        ("scale", &|draft| {
            admit(
                draft,
                Verb::Scale {
                    id: web(draft),
                    replicas: 0,
                    keeps_previous: false,
                },
            )
        }),
        ("remove", &|draft| {
            command::remove_service(draft, web(draft)).unwrap()
        }),
        ("deploy", &|draft| deploy(draft, spec(draft, 80))),
        ("remove stack", &|draft| {
            drop(command::remove_stack_services(draft, "web"))
        }),
        ("drain", &|draft| {
            draft.change(Id::new(1), |node: &mut Node| {
                node.spec.availability = Availability::Drain
            })
        }),
    ];
    // The assignment of n2 has all other services.
    lab.agents.retain(|node, _| *node != Id::new(2));
    let measure = |(name, command): (_, Command<'_>)| {
        let visits = probe::visits(|| {
            lab.command(command);
            for _ in 0..8 {
                lab.leader.handle_heartbeat(Id::new(2), lab.time);
                lab.step();
            }
        });
        (name, visits)
    };
    commands.into_iter().map(measure).collect()
}

#[test]
fn a_command_about_one_service_stack_or_node_visits_no_other_objects() {
    assert_eq!(visits_beside(12), visits_beside(3));
}

#[test]
fn a_service_is_settled_once_the_leader_and_its_nodes_have_nothing_to_do() {
    let mut lab = lab();
    let mut web = spec("web", 2);
    let mut global = spec("global", 0);
    global.mode = Mode::Global;
    let mut unpublished = spec("idle", 0);
    unpublished.endpoint.ports.push(port(80));
    let settled = |lab: &Lab, id| is_settled(&lab.state, lab.state.get::<Service>(id).unwrap());
    for spec in [web.clone(), global, unpublished] {
        let id = lab.command(|draft| command::create_service(draft, spec).unwrap());
        assert!(!settled(&lab, id), "the leader has yet to decide");
        lab.pass(Duration::from_secs(1));
        assert!(settled(&lab, id));
    }
    web.mode = Mode::Replicated { replicas: 1 };
    let id = lab.command(|draft| command::admit(draft, put(draft, web)).unwrap().id);
    assert!(!settled(&lab, id), "a task is surplus");
    lab.decide();
    assert!(!settled(&lab, id), "that task is stopping");
    lab.pass(Duration::from_secs(1));
    assert!(settled(&lab, id));
    lab.command(|draft| command::admit(draft, Verb::Restart(id)).unwrap());
    assert!(!settled(&lab, id), "a task is outdated");
}
