//! Networks avoid the addresses of nodes' hosts, whenever those join.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use model::HostNetworks;
use model::spec::ClusterSpec;
use proptest::prelude::*;

use super::*;
use crate::command::{CommandError, create_network, renumber_network};

/// A cluster with both networks, and nodes whose hosts use these prefixes.
fn world(pools: &[&str], hosts: &[&str]) -> World {
    let mut world = World {
        state: State::default(),
        index: 0,
        changed: BTreeSet::new(),
        allocator: Allocator::default(),
        refuses: false,
    };
    world.decide(|draft| {
        let mut cluster = testing::cluster();
        cluster.spec.pools = match pools {
            [] => ClusterSpec::default().pools,
            pools => pools.iter().map(|it| it.parse().unwrap()).collect(),
        };
        draft.put(cluster);
        for (number, prefixes) in (1..).zip(hosts) {
            draft.put(node(number, prefixes));
        }
        let mut ingress = network(INGRESS, &[]);
        ingress.spec.ingress = true;
        draft.put(ingress);
        draft.put(network(APP, &[]));
    });
    world
}

fn node(number: u128, prefixes: &str) -> Node {
    let prefixes = prefixes.split_whitespace().map(|it| it.parse().unwrap());
    let mut node = testing::node(number);
    node.description = node.description.reporting(&HostNetworks::new(prefixes), "");
    node
}

/// Executes a command of a user.
fn ask(
    world: &mut World,
    command: impl FnOnce(&mut Draft) -> Result<(), CommandError>,
) -> Result<(), String> {
    let mut answer = Ok(());
    world.decide(|draft| answer = command(draft).map_err(|error| error.to_string()));
    answer
}

fn subnet(text: &str) -> SubnetSpec {
    let subnet = text.parse().unwrap();
    let range = None;
    SubnetSpec { subnet, range }
}

#[test]
fn subnets_are_those_that_no_host_uses() {
    let both = |hosts: &[&str]| {
        let world = world(&[], hosts);
        [INGRESS, APP].map(|id| world.subnets(id).join(" "))
    };
    assert_eq!(both(&[""]), ["10.201.0.0/16", "10.202.0.0/24"]);
    let some = both(&["10.201.0.2/32", "10.201.1.0/24 10.201.2.0/23"]);
    assert_eq!(some, ["10.202.0.0/16", "10.203.0.0/24"]);
    // Companies announce whole ranges.
    assert_eq!(both(&["10.0.0.0/8"]), ["172.16.0.0/16", "172.17.0.0/24"]);
    let most = both(&["10.0.0.0/8 172.16.0.0/12 192.168.0.0/17 100.64.0.0/10"]);
    assert_eq!(most, ["192.168.128.0/24", "192.168.129.0/24"]);
}

#[test]
fn a_pool_within_a_range_that_a_company_routes_is_used_if_it_is_named() {
    let all = "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 100.64.0.0/10 10.9.0.0/24";
    let mut none = world(&[], &[all]);
    assert_eq!(none.subnets(INGRESS), [""; 0]);
    none.decide(|draft| draft.put(publishing(200, Some(80))));
    none.task(300, 200);
    let error = &none.get::<Task>(300).status.error;
    assert!(error.contains("--default-addr-pool"), "{error}");
    let world = world(&["10.9.0.0/16"], &[all]);
    assert_eq!(world.subnets(INGRESS), ["10.9.1.0/24"]);
}

#[test]
fn a_network_makes_room_for_a_node_that_joins_unless_something_is_on_it() {
    let mut world = world(&[], &[""]);
    world.decide(|draft| draft.put(service(200, &[APP])));
    world.decide(|draft| draft.put(node(2, "10.200.0.0/14")));
    assert_eq!(world.subnets(INGRESS), ["10.204.0.0/16"]);
    assert_eq!(world.subnets(APP), ["10.202.0.0/24"]);
    let addresses = [1, 2].map(|id| world.get::<Node>(id).ingress.clone().unwrap().addresses);
    let expected = [0, 1].map(|last| vec![IpAddr::from([10, 204, 128, last])]);
    assert_eq!(addresses, expected);
    let vni = |id| world.get::<Network>(id).vni.unwrap().get();
    assert!(vni(INGRESS) > vni(APP), "nodes believe the highest");
}

#[test]
fn a_network_gets_another_subnet_while_tasks_run_on_it() {
    let mut world = world(&[], &["192.168.7.0/24"]);
    world.decide(|draft| draft.put(publishing(200, Some(80))));
    world.task(300, 200);
    assert_eq!(world.task_addresses(300), ["10.202.0.2", "10.201.0.2"]);
    let renumber = |world: &mut World, id, to: &str| {
        ask(world, |draft| {
            renumber_network(draft, Id::new(id), &[subnet(to)])
        })
    };
    renumber(&mut world, INGRESS, "10.202.0.0/22").unwrap_err();
    renumber(&mut world, INGRESS, "172.20.0.0/22").unwrap();
    renumber(&mut world, APP, "10.201.0.0/16").unwrap();
    assert_eq!(world.subnets(INGRESS), ["172.20.0.0/22"]);
    assert_eq!(world.task_addresses(300), ["10.201.0.2", "172.20.0.3"]);
    let vip = world.get::<Service>(200).endpoint.vips[0].address;
    assert_eq!(vip.to_string(), "10.201.0.128");
    world.change_leader();
    world.task(301, 200);
    assert_eq!(world.task_addresses(301), ["10.201.0.3", "172.20.0.4"]);
    let refused = renumber(&mut world, APP, "192.168.0.0/16").unwrap_err();
    let expected = "subnet 192.168.0.0/16 overlaps 192.168.7.0/24, which node n1 uses: ";
    assert!(refused.starts_with(expected), "{refused}");
    let refused = renumber(&mut world, APP, "172.21.0.0/24").unwrap_err();
    assert!(
        refused.contains("is smaller than 10.201.0.0/16"),
        "{refused}"
    );
}

/// A change at sites: a node joins, a network is created or used, or the leader changes.
#[derive(Clone, Debug)]
enum Step {
    Join(Vec<IpNetwork>),
    Network(Option<IpNetwork>),
    Use(usize),
    Renumber(usize, IpNetwork),
    Leader,
}

/// A prefix of private addresses; some of them overlap.
fn prefix() -> impl Strategy<Value = IpNetwork> {
    let address = prop_oneof![
        (198_u8..204, any::<u8>()).prop_map(|(second, third)| [10, second, third, 0]),
        (16_u8..32, any::<u8>()).prop_map(|(second, third)| [172, second, third, 0]),
        any::<u8>().prop_map(|third| [192, 168, third, 0]),
    ];
    let length = prop_oneof![1 => Just(8_u8), 2 => 12_u8..17, 6 => 17_u8..25];
    (address, length).prop_map(|(address, length)| {
        let wide = IpNetwork::new(address.into(), length).unwrap();
        IpNetwork::new(wide.network(), length).unwrap()
    })
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => proptest::collection::vec(prefix(), 0..6).prop_map(Step::Join),
        2 => proptest::option::of(prefix()).prop_map(Step::Network),
        2 => any::<usize>().prop_map(Step::Use),
        2 => (any::<usize>(), prefix()).prop_map(|(which, to)| Step::Renumber(which, to)),
        1 => Just(Step::Leader),
    ]
}

fn take(world: &mut World, number: u128, step: Step) {
    let networks: Vec<Id> = world.state.all::<Network>().map(|it| it.id).collect();
    let pick = |which: usize| networks[which % networks.len()];
    match step {
        Step::Join(prefixes) => world.decide(|draft| {
            let mut new = node(number, "");
            let host = HostNetworks::new(prefixes);
            new.description = new.description.reporting(&host, "");
            draft.put(new);
        }),
        Step::Network(asked) => {
            let mut spec = network(number, &[]).spec;
            spec.subnets.extend(asked.map(|it| subnet(&it.to_string())));
            drop(ask(world, |draft| create_network(draft, spec).map(drop)));
        }
        Step::Use(which) => {
            world.decide(|draft| {
                // Commands refuse a service that names the ingress network.
                let network = Some(pick(which).get()).filter(|it| *it != INGRESS);
                let mut new = service(number, network.as_slice());
                new.spec.endpoint.ports = vec![publish(None, PublishMode::Ingress)];
                draft.put(new);
            });
            world.task(1000 + number, number);
        }
        Step::Renumber(which, to) => {
            let to = [subnet(&to.to_string())];
            drop(ask(world, |draft| {
                renumber_network(draft, pick(which), &to)
            }));
        }
        Step::Leader => world.change_leader(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn nodes_of_any_site_and_networks_share_the_addresses(
        steps in proptest::collection::vec(step(), 1..40),
    ) {
        let mut world = world(&[], &["192.0.2.0/24"]);
        for (number, step) in (400..).zip(steps) {
            let joins = matches!(step, Step::Join(_));
            let before: BTreeSet<_> = world.state.all::<Network>().map(|it| it.subnets.clone()).collect();
            take(&mut world, number, step);
            property::check(&world.state);
            // No host uses a new subnet. A node that joins may use one that has tasks.
            for network in world.state.all::<Network>().filter(|it| !before.contains(&it.subnets)) {
                for subnet in &network.subnets {
                    let user = crate::hosts::user(&world.state, *subnet);
                    prop_assert!(user.is_none(), "{joins} {subnet}: {user:?}");
                }
            }
        }
    }
}
