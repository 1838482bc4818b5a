//! A node's part of the cluster gives the kernel state, the names and the answers that the whole cluster gives.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dataplane::{Desired, NetId};
use dns::Index;
use model::persistent::Persistent as _;
use topology::cluster::{Mesh, Owners, Store, Wanted};
use topology::{Topology, raw};

use super::{History, add_task, empty_part, join, name, port, records, seeds};
use crate::desired::{PolicyInput, Translator};

/// A node that takes no part in the histories, but for joining and leaving networks.
const BYSTANDER: u8 = 9;

/// The stages of one node, which follow the records by differences.
struct Stages {
    store: Store,
    translator: Translator,
    names: Index,
}

impl Stages {
    fn new(node: u8) -> Self {
        let empty = Topology::empty(port());
        Self {
            store: Store::of_node(port(), name(node), Mesh::Served),
            translator: Translator::new(name(node), &empty),
            names: Index::new(empty.into()),
        }
    }

    fn check(&mut self, history: &History, whole: &Arc<Topology>, at: &str) {
        let (node, policies) = (self.translator.node.clone(), &history.policies);
        let part = self.store.update(&history.owners).clone();
        assert_eq!(part, *self.store.clone().rebuild(), "{at}");
        assert!(self.store.audit()(), "{at}");

        let topology = Arc::new(part.topology);
        let desired = self.translator.update(&topology, policies);
        let expected = Translator::new(node.clone(), whole).update(whole, policies);
        assert_eq!(desired.is_some(), expected.is_some(), "{at}");
        let own = history.owners.get(&node).map(|owner| &owner.records);
        let is_held = |name: &dyn std::fmt::Display| {
            own.is_some_and(|records| records.contains_key(&*format!("network/{name}")))
        };
        let networks = whole.networks.iter().filter(|(name, _)| is_held(name));
        let held = networks.map(|(_, network)| NetId(network.vni.get()));
        let held = BTreeSet::from_iter(held);
        if let Some((desired, expected)) = desired.zip(expected) {
            assert_eq!(within(desired, &held), within(expected, &held), "{at}");
        }

        self.names = self.names.updated(topology.clone());
        let all_names = Index::new(whole.clone());
        for (id, task) in whole.tasks_on(&node) {
            let networks = task.endpoints.iter();
            let mut networks = networks.filter_map(|name| whole.endpoints[name].network.as_ref());
            if networks.all(|name| is_held(name)) {
                assert_eq!(self.names.asker(id), all_names.asker(id), "{at}");
            }
        }

        let mut completed = Topology::clone(&topology);
        self.store.add_to(&mut completed, &[Wanted::All]);
        // Settings without a service have no effect, and no command shows them.
        let mut expected = Topology::clone(whole);
        for topology in [&mut completed, &mut expected] {
            topology.steering.services = topology.steering.services.subset(whole.services.keys());
        }
        assert_eq!(completed, expected, "{at}");
    }
}

/// The state that traffic can reach on a node with tasks on the `held` networks.
fn within(mut desired: Desired, held: &BTreeSet<NetId>) -> Desired {
    let ingress = desired.ingress;
    let is_held = |net: &NetId| held.contains(net) || Some(*net) == ingress;
    desired.endpoints.retain(|(net, _), _| is_held(net));
    desired.services.retain(|vip, _| is_held(&vip.net));
    desired.backends.retain(|_, backend| is_held(&backend.net));
    desired.identities.retain(|(net, _), _| is_held(net));
    desired
}

fn with_networks(networks: &[&str]) -> raw::Topology {
    let mut part = empty_part();
    let is_named = |name: &raw::Field<String>| networks.iter().any(|own| *name == (*own).into());
    part.networks
        .retain(|network| is_named(&network.value.name));
    part
}

#[test]
fn a_part_gives_what_the_whole_cluster_gives() {
    for seed in seeds(tier::quick_or_full(1, 20)) {
        let mut history = History {
            unpublished: &["svc559936652", "db", "api"],
            ..History::new(seed)
        };
        let mut outsider = Store::of_node(port(), name(2), Mesh::NotServed);
        let (mut member, mut bystander) = (Stages::new(1), Stages::new(BYSTANDER));
        for step in 0..30 {
            for _ in 0..=history.below(3) {
                history.step();
            }
            if step == 0 || history.below(5) == 0 {
                let choices: [&[&str]; 4] = [&[], &[], &["back"], &["app"]];
                let part = with_networks(choices[history.below(4)]);
                history.owners.entry(name(BYSTANDER)).or_default().records =
                    records(&part, BYSTANDER);
            }
            let whole = Arc::new(join(&history.owners).topology);
            bystander.check(&history, &whole, &format!("seed {seed}, step {step}"));
            if step % 3 == 0 {
                let part = outsider.update(&history.owners).clone();
                assert_eq!(
                    part,
                    *outsider.clone().rebuild(),
                    "seed {seed}, step {step}"
                );
                member.check(&history, &whole, &format!("n1, seed {seed}, step {step}"));
            }
        }
    }
}

/// A cluster with these tasks on `app`, each on a node of its own. Only `web` has a published port.
fn cluster(tasks: &[(&str, u16, u64)]) -> Owners {
    let mut parts = BTreeMap::from([(BYSTANDER, with_networks(&[]))]);
    for ((service, number, task), node) in tasks.iter().zip(1..) {
        let mut part = empty_part();
        add_task(&mut part, service, *number, *task);
        if *service != "web" {
            part.services[0].value.publish.clear();
        }
        parts.insert(node, part);
    }
    let mut owners = Owners::new();
    for (node, part) in &parts {
        owners.entry(name(*node)).or_default().records = records(part, *node);
    }
    owners
}

#[test]
fn a_backend_outside_the_part_still_pushes_a_number_aside() {
    let (api, web) = (("api", 4, 1380), ("web", 2, 48_092));
    let mut store = Store::of_node(port(), name(BYSTANDER), Mesh::Served);
    let mut number = |tasks: &[_]| {
        let (owners, policies) = (cluster(tasks), PolicyInput::default());
        let [part, whole] = [store.update(&owners).clone(), join(&owners)].map(|cluster| {
            let topology = Arc::new(cluster.topology);
            let desired = Translator::new(name(BYSTANDER), &topology).update(&topology, &policies);
            let published = desired.unwrap().published;
            published.values().next().unwrap().backends[0]
        });
        assert_eq!(part, whole);
        part
    };
    let alone = number(&[("db", 3, 1), web]);
    assert_eq!(number(&[api, web]), alone + 1);
    assert_eq!(number(&[("db", 3, 1), web]), alone);
}

#[test]
fn a_node_joins_and_keeps_only_what_it_needs() {
    let tasks = [("web", 2, 1), ("web", 2, 2), ("db", 3, 3), ("db", 3, 4)];
    let (mut owners, mut store) = (
        cluster(&tasks),
        Store::of_node(port(), name(BYSTANDER), Mesh::Served),
    );
    let sizes = |topology: &Topology| {
        let (services, backends) = (topology.services.len(), topology.backends.len());
        let (tasks, thin) = (topology.tasks.len(), topology.thin_endpoints.len());
        [tasks, thin, services, backends]
    };
    let part = store.update(&owners).topology.clone();
    assert_eq!(sizes(&part), [0, 2, 1, 2]);

    let looked_up = |wanted| {
        let mut topology = part.clone();
        store.add_to(&mut topology, &[wanted]);
        sizes(&topology)
    };
    let address = "10.1.13.3".parse().unwrap();
    assert_eq!(looked_up(Wanted::Named("DB.1.t3".into())), [2, 2, 2, 4]);
    assert_eq!(looked_up(Wanted::Named("d".into())), [0, 2, 1, 2]);
    assert_eq!(looked_up(Wanted::Address(address)), [2, 2, 2, 4]);
    assert_eq!(looked_up(Wanted::Network("app".into())), [4, 0, 2, 6]);
    let [endpoints, services] = store.published_on(&"app".parse().unwrap()).unwrap();
    assert_eq!((endpoints.len(), services), (4, ["db", "web"].into()));

    // The join of a change outside the part has only the ingress network.
    let joined = store.objects_joined();
    owners[&name(4)].records.remove("endpoint/db.0.t4").unwrap();
    assert_eq!(store.update(&owners).topology, part);
    assert_eq!(store.objects_joined() - joined, 1);

    for (networks, expected) in [(&["app"][..], [3, 0, 2, 5]), (&[], [0, 2, 1, 2])] {
        owners[&name(BYSTANDER)].records = records(&with_networks(networks), BYSTANDER);
        assert_eq!(sizes(&store.update(&owners).topology), expected);
    }
}

#[test]
fn a_node_outside_the_mesh_answers_no_port_and_holds_only_the_backends_beside_its_own() {
    let mut owners = cluster(&[("web", 2, 1), ("web", 2, 2)]);
    // Without its network, the first node holds `web` only because it has a backend.
    owners[&name(1)].records.remove("network/app").unwrap();
    for (node, backends) in [(BYSTANDER, 0), (1, 2)] {
        let mut store = Store::of_node(port(), name(node), Mesh::NotServed);
        let topology = Arc::new(store.update(&owners).topology.clone());
        let service = topology.services.values().next().unwrap();
        assert_eq!(service.published.len(), 1, "its number is still taken");
        let mut translator = Translator::new(name(node), &topology);
        let desired = translator.update(&topology, &PolicyInput::default());
        let desired = desired.unwrap();
        assert_eq!(
            (desired.published.len(), desired.backends.len()),
            (0, backends)
        );
    }
}

#[test]
fn a_task_without_a_network_is_held_before_it_is_a_backend() {
    let (mut owners, mut part) = (cluster(&[]), empty_part());
    let endpoint = raw::Endpoint {
        name: "web.1.t1".into(),
        namespace: "i-t1".into(),
        ingress: vec!["10.255.1.9".into()],
        ..raw::Endpoint::default()
    };
    part.endpoints.push(endpoint.into());
    owners.entry(name(1)).or_default().records = records(&part, 1);
    let mut store = Store::of_node(port(), name(BYSTANDER), Mesh::Served);
    let held = store.update(&owners).clone();
    assert_eq!(held.topology.thin_endpoints.len(), 1);
    assert_eq!(held, *store.rebuild());
}
