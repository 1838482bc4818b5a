//! Nodes that exchange their flows, and the resulting balance of `lc`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Instant;

use gossip::Rng;
use model::Port;

use super::*;
use crate::Place;
use crate::raw::{self, Backend, Endpoint, Network, Service};
use crate::{cluster, record};

/// A service with these many backends for each algorithm, called as it is.
fn topology(algorithms: &[&str], backends: usize) -> Topology {
    let endpoint = |number: usize| Endpoint {
        name: format!("task-{number}").into(),
        namespace: format!("task-{number}").into(),
        network: "app".into(),
        addresses: vec![format!("10.0.1.{}", 100 + number).into()],
        ..Endpoint::default()
    };
    let backend = |number: usize| Backend {
        endpoint: format!("task-{number}").into(),
        ..Backend::default()
    };
    let service = |(algorithm, host): (&&str, u8)| Service {
        name: (*algorithm).into(),
        network: "app".into(),
        vips: vec![format!("10.0.1.{host}").into()],
        algorithm: (*algorithm).into(),
        backends: (0..backends).map(|number| backend(number).into()).collect(),
        ..Service::default()
    };
    let network = Network {
        name: "app".into(),
        vni: 4097.into(),
        subnets: vec!["10.0.1.0/24".into()].into(),
        ..Network::default()
    };
    let file = raw::Topology {
        networks: vec![network.into()],
        endpoints: (0..backends)
            .map(|number| endpoint(number).into())
            .collect(),
        services: algorithms
            .iter()
            .zip(2..)
            .map(|it| service(it).into())
            .collect(),
        ..raw::Topology::default()
    };
    let place = Place {
        node: name(1),
        address: IpAddr::from([192, 0, 2, 1]),
    };
    let records = record::cut(crate::complete(file, &place).unwrap());
    let owner = Owner {
        name: &place.node,
        dead_since: None,
        is_lost: false,
        told: None,
        records: records.iter().map(|(key, body)| (&**key, body)).collect(),
    };
    let joined = cluster::join(&[owner], Port::try_from(4789).unwrap());
    assert_eq!(joined.refusals, []);
    joined.topology
}

fn name(number: usize) -> NodeName {
    format!("n{number}").parse().unwrap()
}

fn backends(topology: &Topology, service: &str) -> Vec<u32> {
    let service = &topology.services[&service.parse::<ServiceName>().unwrap()];
    let ids = service.frontends[0].backends.iter();
    ids.map(|id| id.get()).collect()
}

/// Published records.
#[derive(Debug, Default)]
struct Tables(BTreeMap<NodeName, Table>);

/// A node's records, and the time of its death.
type Table = (BTreeMap<String, Body>, Option<Instant>);

impl Tables {
    fn owners(&self) -> Vec<Owner<'_>> {
        let owners = self.0.iter().map(|(name, (records, dead_since))| Owner {
            name,
            dead_since: *dead_since,
            is_lost: false,
            told: None,
            records: records.iter().map(|(key, body)| (&**key, body)).collect(),
        });
        owners.collect()
    }

    /// A node's round with the changes of its table.
    fn round(&mut self, loads: &mut Loads, topology: &Topology, carried: &Counts) -> Round {
        let round = loads.round(topology, &self.owners(), carried);
        let (records, _) = self.0.entry(loads.node.clone()).or_default();
        for (key, body) in round.changes.clone() {
            match body {
                Some(body) => records.insert(key, body),
                None => records.remove(&key),
            };
        }
        round
    }
}

fn keys(round: &Round) -> Vec<&str> {
    round.changes.iter().map(|(key, _)| &**key).collect()
}

#[test]
fn only_services_that_compare_loads_are_told_and_only_news() {
    let topology = topology(&["rr", "lc", "mh"], 2);
    let mut tables = Tables::default();
    let mut loads = Loads::new(name(1));
    assert_eq!(
        tables.round(&mut loads, &topology, &Counts::new()),
        Round::default()
    );
    let mut carried: Counts = topology.backends.keys().map(|id| (id.get(), 3)).collect();
    let round = tables.round(&mut loads, &topology, &carried);
    assert_eq!(keys(&round), ["load/lc"]);
    assert_eq!(
        tables.round(&mut loads, &topology, &carried),
        Round::default()
    );
    carried.clear();
    assert_eq!(
        keys(&tables.round(&mut loads, &topology, &carried)),
        ["load/lc"]
    );
}

#[test]
fn a_service_that_no_longer_compares_is_taken_out() {
    let mut tables = Tables::default();
    let mut loads = Loads::new(name(1));
    let before = topology(&["lc"], 1);
    let carried = Counts::from([(backends(&before, "lc")[0], 1)]);
    let _ = tables.round(&mut loads, &before, &carried);
    let round = tables.round(&mut loads, &topology(&["rr"], 1), &carried);
    assert_eq!(round.changes, [("load/lc".to_owned(), None)]);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "some instant of death")]
fn those_who_live_and_can_be_read_are_added_up() {
    let topology = topology(&["lc"], 2);
    let [one, two] = backends(&topology, "lc")[..] else {
        panic!("two backends");
    };
    let mut tables = Tables::default();
    for (number, flows) in [(2, 10), (3, 20), (4, 40)] {
        let carried = Counts::from([(one, flows), (two, 1)]);
        let _ = tables.round(&mut Loads::new(name(number)), &topology, &carried);
    }
    tables.0.get_mut(&name(4)).unwrap().1 = Some(Instant::now());
    let bad: Body = [7u8, 7].as_slice().into();
    let bad = BTreeMap::from([("load/lc".to_owned(), bad)]);
    tables.0.insert(name(5), (bad, None));
    let round = tables.round(&mut Loads::new(name(1)), &topology, &Counts::new());
    let alike = 2;
    let others = [
        (one, Others { flows: 30, alike }),
        (two, Others { flows: 2, alike }),
    ];
    assert_eq!(round.others, BTreeMap::from(others));
    let refused: Vec<_> = round
        .refusals
        .iter()
        .map(|it| it.object.owner.as_str())
        .collect();
    assert_eq!(refused, ["n5"]);
}

#[test]
fn a_node_with_few_flows_is_not_assumed_to_act_like_this_one() {
    let topology = topology(&["lc"], 1);
    let backend = backends(&topology, "lc")[0];
    let mut tables = Tables::default();
    for number in 2..6 {
        let carried = Counts::from([(backend, 1)]);
        let _ = tables.round(&mut Loads::new(name(number)), &topology, &carried);
    }
    let mut loads = Loads::new(name(1));
    let carried = Counts::from([(backend, 100)]);
    let _ = tables.round(&mut loads, &topology, &carried);
    let round = tables.round(&mut loads, &topology, &carried);
    assert_eq!(
        round.others[&backend],
        Others {
            flows: 4 - 100,
            alike: 1
        }
    );
}

#[test]
fn all_services_get_a_turn_when_not_all_loads_may_be_published() {
    let algorithms = ["lc", "wlc", "sed", "nq", "p2c"];
    let topology = topology(&algorithms, 10);
    let mut tables = Tables::default();
    for number in 0..1000 {
        tables.0.entry(name(number)).or_default();
    }
    let mut loads = Loads::new(name(1));
    let mut told = BTreeMap::new();
    let mut bytes = 0;
    for flows in 1..=100 {
        let carried = topology
            .backends
            .keys()
            .map(|id| (id.get(), flows))
            .collect();
        for (key, body) in tables.round(&mut loads, &topology, &carried).changes {
            bytes += key.len() + body.unwrap().len();
            *told.entry(key).or_insert(0) += 1;
        }
    }
    assert!(bytes <= 100 * RATE / 1000, "{bytes}");
    assert_eq!(told.len(), algorithms.len());
    let (least, most) = (told.values().min().unwrap(), told.values().max().unwrap());
    assert!(most - least <= 1 && *least > 10, "{told:?}");
}

/// Moments in a second.
const MOMENTS: usize = 50;

/// Nodes that all balance one service with `lc`.
struct Cluster {
    nodes: usize,
    backends: usize,
    /// New connections of all nodes together in a second.
    rate: usize,
    /// How many moments a connection lasts, on average.
    lasts: usize,
}

impl Cluster {
    /// The excess of the most loaded backend over its share, as a fraction of the share, on average over a minute;
    /// `guess` estimates the flows of other nodes.
    fn skew(&self, guess: impl Fn(Others) -> Others) -> f64 {
        let topology = topology(&["lc"], self.backends);
        let ids = backends(&topology, "lc");
        let mut tables = Tables::default();
        let mut rng = Rng::new(4);
        let mut parts: Vec<Loads> = (0..self.nodes).map(|node| Loads::new(name(node))).collect();
        // By node and backend.
        let mut others = vec![vec![Others::default(); self.backends]; self.nodes];
        let mut carried = vec![vec![0u32; self.backends]; self.nodes];
        let mut flows: Vec<(usize, usize)> = Vec::new();
        let mut skews = Vec::new();
        for moment in 0..90 * MOMENTS {
            flows.retain(|(node, backend)| {
                let ends = rng.once_in(self.lasts);
                carried[*node][*backend] -= u32::from(ends);
                !ends
            });
            for _ in moment * self.rate / MOMENTS..(moment + 1) * self.rate / MOMENTS {
                let (node, start) = (rng.below(self.nodes), rng.below(self.backends));
                let load = |backend: &usize| {
                    let (own, others) = (carried[node][*backend], &others[node][*backend]);
                    (i64::from(own) * (1 + others.alike.cast_signed()) + others.flows).max(0)
                };
                let turn = (start..self.backends).chain(0..start);
                let backend = turn.min_by_key(load).unwrap();
                carried[node][backend] += 1;
                flows.push((node, backend));
            }
            for (node, part) in parts.iter_mut().enumerate() {
                if moment % MOMENTS == node * 7 % MOMENTS {
                    let carried = ids.iter().copied().zip(carried[node].iter().copied());
                    let round = tables.round(part, &topology, &carried.collect());
                    let others_of = |id| guess(round.others.get(id).copied().unwrap_or_default());
                    others[node] = ids.iter().map(others_of).collect();
                }
            }
            if moment >= 30 * MOMENTS && !flows.is_empty() {
                let all = |backend| carried.iter().map(|flows| flows[backend]).sum::<u32>();
                let most = (0..self.backends).map(all).max().unwrap();
                let share = flows.len() as f64 / self.backends as f64;
                skews.push(f64::from(most) / share - 1.0);
            }
        }
        skews.iter().sum::<f64>() / skews.len() as f64
    }
}

/// All connections of one second would go to the backend that had the fewest when it began.
#[test]
fn nodes_do_not_run_to_one_backend_together() {
    let cluster = Cluster {
        nodes: 10,
        backends: 10,
        rate: 1000,
        lasts: 10,
    };
    let alone = cluster.skew(|_| Others::default());
    let together = cluster.skew(|others| others);
    assert!(together < alone * 1.2, "{together:.3}, alone {alone:.3}");
}

#[test]
fn few_connections_of_many_nodes_are_spread_evenly() {
    let cluster = Cluster {
        nodes: 10,
        backends: 10,
        rate: 2,
        lasts: 15 * MOMENTS,
    };
    let alone = cluster.skew(|_| Others::default());
    let together = cluster.skew(|others| others);
    assert!(together < alone * 0.8, "{together:.3}, alone {alone:.3}");
}
