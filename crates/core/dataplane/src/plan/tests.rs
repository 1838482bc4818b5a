//! Property tests: from any state to any other, on the model kernel.

mod edits;
mod order;
mod scale;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use abi::{Algorithm, Iface, NetId};
use ipnetwork::IpNetwork;
use model::persistent::Persistent as _;
use proptest::prelude::*;

use super::model::Model;
use super::{Change, Observed, TableChange, plan};
use crate::desired::{
    Attachment, Backend, Desired, Endpoint, Frontend, Gateway, Location, Network, Published,
    Service,
};
use crate::kernel_state::{Hook, KernelState, Program};
use crate::lower::encapsulation::Medium;
use crate::lower::{Facts, Loopback, Uplink, lower};
use crate::names::{LinkName, Names};
use crate::tables::{LinkRef, Tables};

const INGRESS: NetId = NetId(4096);

/// A task: its number, its node, and the services it belongs to.
#[derive(Clone, Debug)]
struct Task {
    number: u8,
    /// 0 is this node.
    node: u8,
    net: u8,
    gateway: bool,
    publishes: bool,
    interface: u8,
    weight: u16,
    is_draining: bool,
}

#[derive(Clone, Debug)]
struct Case {
    tasks: Vec<Task>,
    algorithm: Algorithm,
    uplinks: u8,
    mtu: u32,
    port: u16,
}

fn task() -> impl Strategy<Value = Task> {
    (
        1u8..12,
        0u8..4,
        0u8..2,
        any::<bool>(),
        any::<bool>(),
        0u8..2,
        (0u16..4, prop::bool::weighted(0.2)),
    )
        .prop_map(
            |(number, node, net, gateway, publishes, interface, (weight, is_draining))| Task {
                number,
                node,
                net,
                gateway,
                publishes,
                interface,
                weight,
                is_draining,
            },
        )
}

fn case() -> impl Strategy<Value = Case> {
    let algorithm = prop::sample::select(&Algorithm::ALL[..]);
    let tasks = proptest::collection::vec(task(), 0..12);
    (tasks, algorithm, 1u8..4, 1400u32..1600, 4789u16..4791).prop_map(
        |(mut tasks, algorithm, uplinks, mtu, port)| {
            tasks.sort_by_key(|task| task.number);
            tasks.dedup_by_key(|task| task.number);
            Case {
                tasks,
                algorithm,
                uplinks,
                mtu,
                port,
            }
        },
    )
}

fn v4(a: u8, b: u8, c: u8, d: u8) -> IpAddr {
    Ipv4Addr::new(a, b, c, d).into()
}

/// Selects a prefix by its number from 1; none for 0.
fn prefixes(texts: &[&str], number: u8) -> Vec<IpNetwork> {
    let chosen = number
        .checked_sub(1)
        .and_then(|at| texts.get(usize::from(at)));
    chosen.iter().map(|text| text.parse().unwrap()).collect()
}

fn link(name: &str) -> LinkName {
    LinkName::new(name).unwrap()
}

fn desired(case: &Case) -> Desired {
    let mut desired = Desired {
        data_path_port: case.port,
        ingress: Some(INGRESS),
        gateway_blocks: vec!["172.30.1.0/24".parse().unwrap()],
        vteps: case
            .tasks
            .iter()
            .filter(|t| t.node != 0)
            .map(|t| v4(192, 0, 2, 10 + t.node))
            .collect(),
        ingress_from: prefixes(&["10.0.0.0/9"], u8::from(case.port == 4790)),
        ..Desired::empty(v4(192, 0, 2, 1))
    };
    let ingress = Network {
        name: "ingress".to_owned(),
        subnets: vec![("10.255.0.0/16".parse().unwrap(), v4(10, 255, 0, 254))],
        mtu: None,
        socket_lb: true,
    };
    desired.networks.insert(INGRESS, ingress);
    // Small ingress networks have no address left for the node.
    if case.mtu > 1400 {
        let own = (v4(10, 255, 128, 1), desired.address);
        desired.node_addresses.extend([own]);
    }
    let others = desired.vteps.iter().zip(2..);
    let others: Vec<_> = others
        .map(|(node, host)| (v4(10, 255, 128, host), *node))
        .collect();
    desired.node_addresses.extend(others);
    for task in &case.tasks {
        add_task(&mut desired, task);
    }
    let mut inside: BTreeMap<NetId, Vec<u32>> = BTreeMap::new();
    for (id, backend) in &desired.backends {
        inside.entry(backend.net).or_default().push(*id);
    }
    for (net, backends) in inside {
        let service = Service {
            id: net.0,
            algorithm: case.algorithm,
            affinity_seconds: 0,
            returns_direct: false,
            is_forwarded: false,
            rate: None,
            handover: None,
            obeys_firewall: false,
            from: prefixes(&["10.0.0.0/8", "10.1.0.0/16"], case.uplinks - 1),
            backends,
        };
        if net == INGRESS {
            let published = Published {
                address: v4(0, 0, 0, 0),
                port: 8080,
                protocol: 6,
            };
            desired.published.insert(published, service);
        } else {
            let frontend = Frontend {
                net,
                address: v4(10, 0, 0, 200),
                port: Some((80, 6)),
            };
            desired.services.insert(frontend, service);
        }
    }
    desired
}

fn add_task(desired: &mut Desired, task: &Task) {
    let net = NetId(u32::from(task.net) + 1);
    let name = format!("web-{}", task.number);
    let namespace = PathBuf::from(format!("/run/netns/{name}"));
    let (address, ingress) = (v4(10, 0, 0, task.number), v4(10, 255, 0, task.number));
    desired.networks.entry(net).or_insert_with(|| Network {
        name: format!("net-{}", net.0),
        subnets: vec![("10.0.0.0/24".parse().unwrap(), v4(10, 0, 0, 254))],
        mtu: None,
        socket_lb: true,
    });
    let (attached, gateway) = if task.node == 0 {
        let attachment = Attachment {
            namespace: namespace.clone(),
            interface: format!("eth{}", task.interface),
            net,
            addresses: vec![format!("{address}/24").parse().unwrap()],
            mac: None,
        };
        desired.attachments.insert(name.clone(), attachment);
        if task.gateway {
            let gateway = Gateway {
                interface: format!("eth{}", 1 - task.interface),
                addresses: vec![v4(172, 30, 1 + task.interface, task.number)],
                ingress: if task.publishes {
                    vec![ingress]
                } else {
                    vec![]
                },
                mac: None,
                bridge: None,
            };
            desired.gateways.insert(namespace.clone(), gateway);
        }
        (Location::Attachment(name), Location::Gateway(namespace))
    } else {
        let node = v4(192, 0, 2, 10 + task.node);
        (Location::Node(node), Location::Node(node))
    };
    desired
        .endpoints
        .insert((net, address), Endpoint { location: attached });
    let id = u32::from(task.number);
    let backend = Backend {
        net,
        address,
        port: 80,
        weight: task.weight,
        is_draining: task.is_draining,
    };
    desired.backends.insert(id, backend);
    if task.gateway && task.publishes {
        desired
            .endpoints
            .insert((INGRESS, ingress), Endpoint { location: gateway });
        let backend = Backend {
            net: INGRESS,
            address: ingress,
            port: 80,
            weight: task.weight,
            is_draining: task.is_draining,
        };
        desired.backends.insert(id + 1000, backend);
    }
}

fn wanted(case: &Case, model: &Model) -> KernelState {
    lowered(&desired(case), case, model).0
}

fn lowered(desired: &Desired, case: &Case, model: &Model) -> (KernelState, Facts) {
    let mut uplinks = BTreeMap::new();
    for number in 0..case.uplinks {
        let address = v4(192, 0, 2 + number, 1);
        let uplink = Uplink {
            mtu: case.mtu,
            addresses: [address].into(),
            accepts_ra: number == 1,
            medium: Medium::Ethernet,
            ..Uplink::default()
        };
        uplinks.insert(link(&format!("eth{number}")), uplink);
    }
    let facts = Facts {
        names: Names::new("n1"),
        uplinks,
        loopback: Loopback::default(),
        cookie: Some(1),
        cookies: cookies(desired),
        vteps: model.observe().kernel_state.tables.numbers(),
        next_hops: BTreeMap::new(),
        native: Err("not tried".to_owned()),
        direct: BTreeMap::new(),
        table_limits: crate::backend_table::limits(desired),
        reserved_ports: "1000".to_owned(),
        encrypted: None,
        forwarding: crate::lower::Forwarding::All,
        masquerade: None,
        forwarded_v6: Some(false),
        guard: None,
    };
    (lower(desired, &facts).unwrap(), facts)
}

fn cookies(desired: &Desired) -> BTreeMap<PathBuf, u64> {
    let cookie = |path: &std::path::Path| {
        abi::hash::murmur3_32(path.as_os_str().as_encoded_bytes(), 0).into()
    };
    desired
        .namespaces()
        .into_iter()
        .map(|it| (it.to_owned(), cookie(it)))
        .collect()
}

fn node() -> Model {
    Model::new(&["eth0", "eth1", "eth2"].map(link))
}

/// Applies a case, and checks that the state is reached and nothing is left to do.
fn reach(model: &mut Model, case: &Case) {
    let wanted = wanted(case, model);
    reach_state(model, &wanted);
}

fn reach_state(model: &mut Model, wanted: &KernelState) {
    for change in plan(wanted, &model.observe()) {
        model.apply(&change);
    }
    model.check_flows();
    model.begin_flows();
    let reached = model.observe();
    assert_eq!(&reached.kernel_state, wanted);
    assert_eq!(plan(wanted, &reached), []);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_state_can_be_reached_from_any_other(cases in proptest::collection::vec(case(), 1..5)) {
        let mut model = node();
        for case in &cases {
            reach(&mut model, case);
        }
    }

    #[test]
    fn interrupted_plan_is_completed_by_the_next(
        first in case(),
        second in case(),
        at in any::<prop::sample::Index>(),
    ) {
        let mut model = node();
        reach(&mut model, &first);
        let changes = plan(&wanted(&second, &model), &model.observe());
        for change in changes.iter().take(at.index(changes.len() + 1)) {
            model.apply(change);
        }
        model.sweep();
        reach(&mut model, &second);
    }

    #[test]
    fn nodes_keep_their_numbers(first in case(), second in case()) {
        let mut model = node();
        reach(&mut model, &first);
        let before = model.observe().kernel_state.tables.numbers();
        reach(&mut model, &second);
        let after = model.observe().kernel_state.tables.numbers();
        let addresses: BTreeSet<_> = after.values().collect();
        prop_assert_eq!(addresses.len(), after.len(), "numbered twice");
        for (number, address) in &before {
            if addresses.contains(address) {
                prop_assert_eq!(after.get(number), Some(address));
            }
        }
    }
}

/// One task with a published port.
fn publishing_task() -> Case {
    let task = Task {
        number: 1,
        node: 0,
        net: 0,
        gateway: true,
        publishes: true,
        interface: 0,
        weight: 1,
        is_draining: false,
    };
    Case {
        tasks: vec![task],
        algorithm: Algorithm::RoundRobin,
        uplinks: 1,
        mtu: 1500,
        port: 4789,
    }
}

#[test]
fn changed_gateway_address_replaces_the_route() {
    let case = publishing_task();
    let one = desired(&case);
    let mut two = one.clone();
    two.gateways.for_each_mut(|gateway| {
        gateway.addresses = vec![v4(172, 30, 1, 77)];
    });
    let mut model = node();
    for desired in [&one, &two, &one] {
        let (wanted, _) = lowered(desired, &case, &model);
        reach_state(&mut model, &wanted);
    }
}

#[test]
fn interface_name_moves_between_network_and_gateway() {
    let case = publishing_task();
    let one = desired(&case);
    let mut two = one.clone();
    let namespace = one.attachments["web-1"].namespace.clone();
    let second = Attachment {
        interface: "eth1".to_owned(),
        net: NetId(2),
        ..one.attachments["web-1"].clone()
    };
    two.attachments.insert("web-1b".to_owned(), second);
    let gateway = two.gateways.get_mut(&namespace).unwrap();
    gateway.interface = "eth2".to_owned();
    let mut model = node();
    for desired in [&one, &two, &one] {
        let (wanted, _) = lowered(desired, &case, &model);
        reach_state(&mut model, &wanted);
    }
}

#[test]
fn accept_ra_is_set_before_forwarding() {
    let case = Case {
        tasks: Vec::new(),
        algorithm: Algorithm::RoundRobin,
        uplinks: 2,
        mtu: 1500,
        port: 4789,
    };
    let model = node();
    let changes = plan(&wanted(&case, &model), &model.observe());
    let position = |wanted: &str| {
        let is_set =
            |change: &Change| matches!(change, Change::SetSysctl { key, .. } if key == wanted);
        changes.iter().position(is_set).unwrap()
    };
    assert!(position("net/ipv6/conf/eth1/accept_ra") < position("net/ipv6/conf/all/forwarding"));
}

#[test]
fn stale_entries_are_removed_before_an_index_is_reused() {
    let state = |link: LinkRef| {
        let hook = Hook {
            link: link.clone(),
            program: Program::FromTask,
        };
        KernelState {
            hooks: BTreeSet::from([hook]),
            tables: Tables {
                ifaces: BTreeMap::from([(link, Iface::default())]),
                ..Tables::default()
            },
            ..KernelState::default()
        }
    };
    let observed = Observed {
        kernel_state: state(LinkRef::Gone(4)),
        ..Observed::default()
    };
    let changes = plan(&state(LinkRef::Named(link("eth4"))), &observed);
    assert!(
        matches!(
            changes[..],
            [
                Change::Detach { .. },
                Change::Attach { .. },
                Change::Table(TableChange::RemoveIfaces(_)),
                Change::Table(TableChange::PutIfaces(_)),
            ]
        ),
        "{changes:?}"
    );
}

#[test]
fn replaced_maglev_table_is_kept_until_it_expires() {
    let task = |number| Task {
        number,
        node: 0,
        net: 0,
        gateway: false,
        publishes: false,
        interface: 0,
        weight: 1,
        is_draining: false,
    };
    let case = |tasks: &[u8]| Case {
        tasks: tasks.iter().map(|number| task(*number)).collect(),
        algorithm: Algorithm::Maglev,
        uplinks: 1,
        mtu: 1500,
        port: 4789,
    };
    let mut model = node();
    reach(&mut model, &case(&[1]));
    let (key, only) = model.observe().table_locations.pop_first().unwrap();
    assert_eq!((only.range(), only.previous_length), (0..0, 0));
    reach(&mut model, &case(&[1, 2]));
    let first = model.observe().table_locations[&key];
    assert_eq!(
        first.previous_length, 1,
        "what stood in the value has a place"
    );
    reach(&mut model, &case(&[1, 2, 3]));
    let second = model.observe().table_locations[&key];
    assert_eq!(second.previous_range(), first.range());
    let mut observed = model.observe();
    observed.expired_tables.insert(key);
    let changes = plan(&wanted(&case(&[1, 2, 3]), &model), &observed);
    changes.iter().for_each(|change| model.apply(change));
    let third = model.observe().table_locations[&key];
    assert_eq!((third.range(), third.previous_length), (second.range(), 0));
    reach(&mut model, &case(&[1]));
    let last = model.observe().table_locations[&key];
    assert_eq!(last.previous_range(), third.range());
}

#[test]
fn draining_backend_leaves_the_table_unless_it_is_the_last() {
    let case = |draining: [bool; 2]| Case {
        tasks: (1..)
            .zip(draining)
            .map(|(number, is_draining)| Task {
                number,
                node: 0,
                net: 0,
                gateway: false,
                publishes: false,
                interface: 0,
                weight: 1,
                is_draining,
            })
            .collect(),
        algorithm: Algorithm::RoundRobin,
        uplinks: 1,
        mtu: 1500,
        port: 4789,
    };
    let model = node();
    let backend_table = |draining| {
        let kernel_state = wanted(&case(draining), &model);
        kernel_state
            .tables
            .frontends
            .into_values()
            .next()
            .unwrap()
            .backend_table
            .to_vec()
    };
    assert_eq!(backend_table([false, false]), [1, 2]);
    assert_eq!(backend_table([true, false]), [2]);
    assert_eq!(backend_table([true, true]), [1, 2]);
    let mut model = node();
    reach(&mut model, &case([false, false]));
    let changes = plan(&wanted(&case([true, false]), &model), &model.observe());
    let purges = |change: &Change| matches!(change, Change::Table(TableChange::PurgeFlows(_)));
    assert!(!changes.iter().any(purges), "connections go on");
}
