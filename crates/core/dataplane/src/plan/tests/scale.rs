//! Large states: shared and shortened backend tables, and full maps.

use model::persistent::Persistent as _;

use super::super::model::PICKS;
use super::*;
use crate::Dataplane;
use crate::handle::tests::settings;
use crate::kernel::testing::in_node;
use crate::lower::admission::Admission;
use crate::plan::truncated;
use crate::rejection::{Object, Rejections};
use crate::tables::MapUsage;

/// Services with published ports and tasks on another node. The ports of a service lead to
/// `targets` target ports, each with its own backends.
fn cluster(services: u32, replicas: u32, ports: u32, targets: u32) -> Desired {
    let mut desired = desired(&Case {
        tasks: Vec::new(),
        ..publishing_task()
    });
    let other = v4(192, 0, 2, 11);
    desired.vteps.insert(other);
    for (service, port) in (0..services).flat_map(|it| (0..ports).map(move |port| (it, port))) {
        let mut backends = Vec::new();
        for task in service * replicas..(service + 1) * replicas {
            let address = IpAddr::V4((0x0aff_0002 + task).into());
            let location = Location::Node(other);
            desired
                .endpoints
                .insert((INGRESS, address), Endpoint { location });
            let id = 1 + task * targets + port % targets;
            let backend = Backend {
                net: INGRESS,
                address,
                port: u16::try_from(1 + port % targets).unwrap(),
                weight: 1,
                is_draining: false,
            };
            desired.backends.insert(id, backend);
            backends.push(id);
        }
        let published = Published {
            address: v4(0, 0, 0, 0),
            port: u16::try_from(10_000 + service * ports + port).unwrap(),
            protocol: 6,
        };
        let balanced = Service {
            id: service + 1,
            algorithm: Algorithm::Maglev,
            affinity_seconds: 0,
            returns_direct: false,
            is_forwarded: false,
            rate: None,
            handover: None,
            obeys_firewall: false,
            from: Vec::new(),
            backends,
        };
        desired.published.insert(published, balanced);
    }
    desired
}

fn state(desired: &Desired, model: &Model) -> KernelState {
    lowered(desired, &publishing_task(), model).0
}

/// Lengths of the tables that a first plan writes, in the array of an upgraded node.
fn written(desired: &Desired) -> Vec<usize> {
    let observed = Observed {
        table_capacity: 1 << 20,
        ..node().observe()
    };
    let wanted = state(desired, &node());
    let changes = plan(&wanted, &observed);
    assert_eq!(truncated(&wanted.tables, &changes, 0), Rejections::new());
    let mut lengths = Vec::new();
    for change in changes {
        if let Change::Table(TableChange::WriteBackendTables(tables)) = change {
            lengths.extend(tables.iter().map(|(_, it)| it.len()));
        }
    }
    lengths
}

#[test]
fn ports_with_the_same_backends_share_a_table() {
    assert_eq!(written(&cluster(1, 9, 100, 1)), [12_809]);
    assert_eq!(written(&cluster(1, 1000, 100, 1)), [102_407]);
}

#[test]
fn tables_are_shortened_only_beyond_the_budget() {
    assert_eq!(written(&cluster(40, 9, 1, 1)), [12_809; 40]);
    assert_eq!(written(&cluster(2000, 10, 1, 1)), [251; 2000]);
    assert_eq!(written(&cluster(1, 3, 10_000, 10_000)), [0; 0], "inline");
}

#[test]
fn large_states_fit_the_kernel_and_lose_a_backend_by_an_edit() {
    in_node("192.0.2.1/24", |directory| async move {
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        for mut desired in [cluster(2000, 10, 1, 1), cluster(1, 1000, 100, 1)] {
            dataplane.apply(&desired).await.unwrap();
            desired.backends.get_mut(&1).unwrap().is_draining = true;
            assert!(!dataplane.apply(&desired).await.unwrap().audited);
            assert_eq!(dataplane.audit(&desired).await.unwrap().changes, 0);
            assert_eq!(dataplane.reader().status().problems, []);
        }
    });
}

#[test]
fn shared_table_outlives_one_of_its_ports() {
    let mut model = node();
    let mut desired = cluster(1, 2, 2, 1);
    for _ in 0..2 {
        let wanted = state(&desired, &model);
        reach_state(&mut model, &wanted);
        first_port(&mut desired).backends.pop();
    }
}

#[test]
fn full_array_does_not_block_the_removal_of_a_backend() {
    for (free, length) in [(100, 11), (0, 8)] {
        let mut model = node();
        let before = state(&cluster(1, 12, 1, 1), &model);
        reach_state(&mut model, &before);
        let wanted = state(&cluster(1, 11, 1, 1), &model);
        let mut observed = model.observe();
        observed.quarantine.push(0..PICKS - free);
        let changes = plan(&wanted, &observed);
        assert_eq!(truncated(&wanted.tables, &changes, PICKS).len(), 1);
        changes.iter().for_each(|change| model.apply(change));
        let reached = model.observe().kernel_state.tables;
        assert_eq!(reached.backends, wanted.tables.backends);
        let (_, balancer) = reached.frontends.first_key_value().unwrap();
        assert_eq!(balancer.backend_table.len(), length);
        reach_state(&mut model, &wanted);
    }
}

/// Admits `desired` beside `present`, with room for `free` more entries in one map.
fn admit(
    desired: &Desired,
    present: &Desired,
    name: &'static str,
    free: u64,
) -> (Desired, Rejections) {
    let usage = MapUsage {
        name,
        used: 100 - free,
        capacity: 100,
    };
    let admission = Admission {
        names: &Names::new("n1"),
        present: &state(present, &node()).tables,
        usage: vec![usage],
        namespaces: BTreeMap::new(),
        rejections: Rejections::new(),
    };
    admission.admit(desired)
}

#[test]
fn full_map_leaves_out_new_objects_only() {
    let all = cluster(3, 2, 1, 1);
    // The first service is new, although it comes first in every map.
    let mut present = all.clone();
    present.published = present.published.without_min().1;
    present.backends.retain(|id, _| *id > 2);
    let addresses = [v4(10, 255, 0, 2), v4(10, 255, 0, 3)];
    present
        .endpoints
        .retain(|(_, it), _| !addresses.contains(it));
    for (map, objects) in [
        ("published", vec![Object::Service(1)]),
        ("backends", vec![Object::Service(1)]),
        (
            "endpoints",
            addresses.map(|it| Object::Address(INGRESS, it)).to_vec(),
        ),
    ] {
        let (admitted, rejected) = admit(&all, &present, map, 0);
        assert_eq!(Vec::from_iter(rejected.keys().cloned()), objects);
        let limit = format!("map {map} is full: it holds 100 entries");
        assert!(rejected.values().all(|it| it.message.contains(&limit)));
        let kept = state(&admitted, &node()).tables.frontends;
        let before = state(&present, &node()).tables.frontends;
        assert!(before.iter().all(|(key, it)| kept.get(key) == Some(it)));
        assert_eq!(
            admit(&all, &present, map, 2),
            (all.clone(), Rejections::new())
        );
    }
}

#[test]
fn port_without_room_for_its_allowed_clients_stays_closed() {
    let open = cluster(1, 1, 1, 1);
    let mut restricted = open.clone();
    let from = ["10.1.0.0/16", "10.2.0.0/16"].map(|it| it.parse().unwrap());
    first_port(&mut restricted).from = from.to_vec();
    for (free, lists) in [(0, vec![]), (1, vec![1]), (2, vec![2])] {
        let (admitted, rejected) = admit(&restricted, &open, "allowed", free);
        assert_eq!(
            Vec::from_iter(admitted.published.values().map(|it| it.from.len())),
            lists
        );
        assert_eq!(rejected.is_empty(), free == 2);
    }
}

fn first_port(desired: &mut Desired) -> &mut Service {
    let key = desired.published.keys().next().unwrap().clone();
    &mut desired.published[&key]
}
