//! No number has two owners, in any order of changes.

use model::PublishMode;
use proptest::prelude::*;

use super::*;

/// A change of the object with a number.
#[derive(Clone, Copy, Debug)]
enum Step {
    Network(u128),
    Service(u128, Option<i64>),
    Task(u128, u128),
    End(u128),
    GiveUp(u128),
    Forget(Kind, u128),
    Node(u128, NodeState),
    Leader,
    Refusal,
}

fn step() -> impl Strategy<Value = Step> {
    let (network, service, task) = (102_u128..106, 200_u128..206, 300_u128..330);
    let port = prop_oneof![Just(None), (30_000_i64..30_003).prop_map(Some)];
    let state = prop_oneof![Just(NodeState::Down), Just(NodeState::Ready)];
    let gone = prop_oneof![
        network
            .clone()
            .prop_map(|id| Step::Forget(Kind::Network, id)),
        service
            .clone()
            .prop_map(|id| Step::Forget(Kind::Service, id)),
        task.clone().prop_map(|id| Step::Forget(Kind::Task, id)),
    ];
    prop_oneof![
        2 => network.prop_map(Step::Network),
        3 => (service.clone(), port).prop_map(|(id, port)| Step::Service(id, port)),
        12 => (task.clone(), service).prop_map(|(id, service)| Step::Task(id, service)),
        4 => task.clone().prop_map(Step::End),
        2 => task.prop_map(Step::GiveUp),
        2 => gone,
        2 => (1_u128..3, state).prop_map(|(id, state)| Step::Node(id, state)),
        1 => Just(Step::Leader),
        1 => Just(Step::Refusal),
    ]
}

fn take(world: &mut World, step: Step) {
    match step {
        Step::Network(id) if world.state.get::<Network>(Id::new(id)).is_none() => {
            // Two small subnets that overlap, and two from the pools.
            let subnets: &[&str] = match id {
                102 => &["10.9.0.0/29", "fd00:9::/125"],
                103 => &["10.9.0.0/28"],
                _ => &[],
            };
            world.decide(|draft| draft.put(network(id, subnets)));
        }
        Step::Service(id, port) => {
            let networks = [APP, 102 + id % 4];
            let mut new = service(id, &networks[..1 + usize::from(id % 3 > 0)]);
            new.spec.endpoint.ports = vec![publish(port, PublishMode::Ingress)];
            let is_forgotten = world.state.tasks_of(new.id).next().is_some();
            world.decide(|draft| match draft.get::<Service>(new.id) {
                None if is_forgotten => {}
                None => draft.put(new),
                Some(_) => draft.change(new.id, |it: &mut Service| it.spec = new.spec),
            });
        }
        Step::Task(id, service) if world.state.get::<Task>(Id::new(id)).is_none() => {
            if world.state.get::<Service>(Id::new(service)).is_some() {
                world.task(id, service);
            }
        }
        Step::End(id) => world.end(id, TaskState::Complete),
        Step::GiveUp(id) => {
            let task = world.state.get::<Task>(Id::new(id));
            if task.is_some_and(|task| !task.status.state.has_ended()) {
                world.end(id, TaskState::Orphaned);
            }
        }
        Step::Forget(Kind::Network, id) => {
            if !is_used(&world.state, Id::new(id)) {
                world.remove::<Network>(id);
            }
        }
        Step::Forget(Kind::Service, id) => world.remove::<Service>(id),
        Step::Forget(_, id) => world.remove::<Task>(id),
        Step::Node(id, state) => world.turn(id, state),
        Step::Leader => world.change_leader(),
        Step::Refusal => world.refuses = true,
        Step::Network(_) | Step::Task(..) => {}
    }
}

fn is_used(state: &State, network: Id) -> bool {
    let mut services = state.all::<Service>();
    let mut tasks = state.all::<Task>();
    services.any(|it| it.spec.task.networks.iter().any(|it| it.network == network))
        || tasks.any(|it| it.spec.networks.iter().any(|it| it.network == network))
}

/// Checks the state without the allocator's ledger.
pub(super) fn check(state: &State) {
    let networks: Vec<_> = state.all::<Network>().collect();
    let vnis: BTreeSet<_> = networks.iter().filter_map(|it| it.vni).collect();
    let numbered = networks.iter().filter(|it| it.vni.is_some());
    assert_eq!(vnis.len(), numbered.count());
    let subnets: Vec<_> = networks.iter().flat_map(|it| &it.subnets).collect();
    for (index, one) in subnets.iter().enumerate() {
        let mut others = subnets[..index].iter();
        assert!(!others.any(|it| it.contains(one.network()) || one.contains(it.network())));
    }
    let mut ports = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    let mut take = |network: Id, address| {
        assert!(
            addresses.insert((network, address)),
            "{address} was given twice"
        );
        if let Some(network) = state.get::<Network>(network) {
            let mut subnets = network.subnets.iter();
            let subnet = subnets.find(|subnet| subnet.contains(address)).unwrap();
            let never = [subnet.network(), subnet.iter().nth(1).unwrap()];
            assert!(!never.contains(&address));
            assert!(address.is_ipv6() || address != subnet.broadcast());
        }
    };
    for service in state.all::<Service>() {
        let endpoint = &service.endpoint;
        endpoint
            .vips
            .iter()
            .for_each(|vip| take(vip.network, vip.address));
        for port in &endpoint.ports {
            assert!(ports.insert(port.port), "{} was given twice", port.port);
        }
    }
    let of_nodes = state.all::<Node>().filter_map(|node| node.ingress.as_ref());
    let of_tasks = state
        .all::<Task>()
        .filter(|task| !task.status.state.has_ended());
    for attachment in of_tasks.flat_map(|task| &task.attachments).chain(of_nodes) {
        for address in &attachment.addresses {
            take(attachment.network, *address);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(tier::quick_or_full(8, 64)))]

    #[test]
    fn nothing_is_given_twice(steps in proptest::collection::vec(step(), 1..120)) {
        let mut world = World::new();
        for step in steps {
            take(&mut world, step);
            check(&world.state);
        }
        let addresses = |world: &World| {
            let tasks = world.state.all::<Task>();
            tasks.map(|it| it.attachments.clone()).collect::<Vec<_>>()
        };
        let before = addresses(&world);
        world.refuses = false;
        world.change_leader();
        world.decide(|_| {});
        prop_assert_eq!(before, addresses(&world));
    }
}
