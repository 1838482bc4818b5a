//! Distribution of real connections by every algorithm: from outside through a published port,
//! translated per packet and partly through the mesh, and from a task through a VIP, translated at
//! the socket.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::topology::{Port, Service, Topology};
use integration::lab::{Family, Lab, Spec};
use integration::probe::PersistentConnection;
use integration::{can_make_labs, netns, wait};

/// The backends with their nodes and weights: ten connections are a cycle.
const TASKS: [(&str, &str, u32); 4] = [
    ("one", "n1", 1),
    ("two", "n1", 2),
    ("three", "n2", 3),
    ("four", "n2", 4),
];
const BY_WEIGHT: [f64; 4] = [0.1, 0.2, 0.3, 0.4];
const EQUAL: [f64; 4] = [0.25; 4];
/// The backend whose connections are closed, and its index in [`TASKS`].
const LEFT: (&str, usize) = ("three", 2);
const ALGORITHMS: [&str; 12] = [
    "rr", "wrr", "lc", "wlc", "lblc", "lblcr", "dh", "sh", "sed", "nq", "mh", "p2c",
];
/// The task that connects to VIPs.
const ASKER: &str = "ask";
/// Published port of the first algorithm; the others follow.
const FIRST_PORT: u16 = 9000;
/// With three degrees of freedom, one random sample in a million exceeds this statistic.
const CHI_SQUARE: f64 = 30.66;
/// Time limit for closed connections to disappear.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Number of connections to each task of [`TASKS`].
type Counts = [usize; 4];

/// Origin of connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// From many addresses of an external client, through the first node.
    Outside,
    /// From a task on the first node.
    Inside,
}

/// Type of connections.
#[derive(Clone, Copy, Debug)]
struct Way {
    algorithm: &'static str,
    road: Origin,
    family: Family,
}

/// All types of connections for an algorithm.
fn ways(algorithm: &'static str) -> impl Iterator<Item = Way> {
    let roads = [Origin::Outside, Origin::Inside].into_iter();
    roads.flat_map(move |road| {
        Family::BOTH.map(|family| Way {
            algorithm,
            road,
            family,
        })
    })
}

struct TestLab {
    lab: Lab,
    topology: Topology,
    /// The client's addresses.
    sources: Vec<[IpAddr; 2]>,
    /// The first node's.
    dialled: Vec<[IpAddr; 2]>,
    /// The client's next port; ports are not reused, since connections could collide at a backend.
    next_port: AtomicU16,
}

/// One service for each algorithm, all with the same backends.
fn bench() -> Result<TestLab> {
    let mut lab = Lab::up(Spec::new(&Spec::unique_name("shares"), 2))?;
    let dialled = lab.add_addresses("n1", 20..90)?;
    let sources = lab.add_addresses("client", 101..251)?;
    lab.add_task(ASKER, "n1")?;
    for (task, node, _) in TASKS {
        lab.add_task(task, node)?;
    }
    let mut topology = Topology::of(&lab);
    topology.add_network("app", 1);
    topology.attach(&lab, ASKER, "app", 10);
    for ((task, ..), host) in TASKS.into_iter().zip(11..) {
        topology.attach(&lab, task, "app", host);
    }
    for ((algorithm, port), host) in ALGORITHMS.into_iter().zip(FIRST_PORT..).zip(101..) {
        let published = Port {
            algorithm: Some(algorithm.to_owned()),
            ..Port::tcp(port, 8080)
        };
        let mut service = Service {
            algorithm: Some(algorithm.to_owned()),
            vips: topology.addresses("app", host),
            ports: vec![Port::tcp(80, 8080)],
            publish: vec![published],
            ..Service::new(algorithm, "app", &TASKS.map(|(task, ..)| task))
        };
        // With locality-based algorithms, a backend is overloaded if it has more connections than
        // its weight.
        let factor = if algorithm.starts_with("lblc") {
            100
        } else {
            1
        };
        for (backend, (.., weight)) in service.backends.iter_mut().zip(TASKS) {
            backend.weight = Some(weight * factor);
        }
        topology.service.push(service);
    }
    lab.write_topology(&topology)?;
    lab.start_all()?;
    Ok(TestLab {
        lab,
        topology,
        sources,
        dialled,
        next_port: AtomicU16::new(10_000),
    })
}

impl TestLab {
    /// Source and destination of connection `number`; with destination hashing, each has another
    /// destination.
    fn ends(&self, way: Way, number: usize) -> Result<(Option<SocketAddr>, SocketAddr)> {
        if way.road == Origin::Inside {
            let vip = self.topology.vip(way.algorithm, way.family);
            return Ok((None, SocketAddr::new(vip.context("a VIP")?, 80)));
        }
        let source = self.sources[number % self.sources.len()];
        let dialled = match way.algorithm {
            "dh" => self.dialled[number % self.dialled.len()],
            _ => self.lab.underlay().node(0),
        };
        let [source, dialled] =
            [source, dialled].map(|pair| way.family.of(&pair).context("an address"));
        let index = ALGORITHMS.iter().position(|it| *it == way.algorithm);
        let port = FIRST_PORT + u16::try_from(index.context("an algorithm")?)?;
        let own_port = self.next_port.fetch_add(1, Ordering::Relaxed);
        Ok((
            Some(SocketAddr::new(source?, own_port)),
            SocketAddr::new(dialled?, port),
        ))
    }

    /// Opens `count` connections, and passes each one on with the index of its task in [`TASKS`].
    fn connect(
        &self,
        way: Way,
        count: usize,
        mut to: impl FnMut(PersistentConnection, usize) + Send,
    ) -> Result<()> {
        let member = if way.road == Origin::Inside {
            ASKER
        } else {
            "client"
        };
        netns::inside(&self.lab.namespace(member), || {
            for number in 0..count {
                let (source, target) = self.ends(way, number)?;
                let kept = match source {
                    Some(source) => PersistentConnection::connect_from(source, target),
                    None => PersistentConnection::connect(target),
                };
                let mut kept = kept.with_context(|| format!("{source:?} to {target}"))?;
                let task = kept.ask()?.task;
                let index = TASKS.iter().position(|(name, ..)| *name == task);
                to(kept, index.with_context(|| format!("{task} answered"))?);
            }
            Ok(())
        })?
    }

    /// Sequential connections, each closed before the next.
    fn pass(&self, way: Way, count: usize) -> Result<Counts> {
        let mut counts = Counts::default();
        self.connect(way, count, |_, task| counts[task] += 1)?;
        Ok(counts)
    }

    /// Adds persistent connections to `held`.
    fn hold(
        &self,
        way: Way,
        count: usize,
        held: &mut Vec<(PersistentConnection, usize)>,
    ) -> Result<Counts> {
        self.connect(way, count, |kept, task| held.push((kept, task)))?;
        let mut counts = Counts::default();
        held.iter().for_each(|(_, task)| counts[*task] += 1);
        Ok(counts)
    }

    /// Round robin: whole cycles have exact shares, from any position.
    fn turns_are_exact(&self) -> Result<()> {
        for (algorithm, due) in [("rr", [25; 4]), ("wrr", [10, 20, 30, 40])] {
            for way in ways(algorithm) {
                let counts = self.pass(way, 100)?;
                ensure!(counts == due, "{way:?}: {counts:?}, not {due:?}");
            }
        }
        Ok(())
    }

    /// Hashing and random algorithms: shares within statistical limits, by weight where applicable.
    fn chance_is_even(&self) -> Result<()> {
        for family in Family::BOTH {
            let cases = [
                ("mh", Origin::Outside, 600, BY_WEIGHT),
                ("mh", Origin::Inside, 300, BY_WEIGHT),
                ("sh", Origin::Outside, self.sources.len(), BY_WEIGHT),
                ("dh", Origin::Outside, self.dialled.len(), BY_WEIGHT),
                ("p2c", Origin::Outside, 300, EQUAL),
                ("p2c", Origin::Inside, 300, EQUAL),
            ];
            for (algorithm, road, count, shares) in cases {
                let way = Way {
                    algorithm,
                    road,
                    family,
                };
                let counts = self.pass(way, count)?;
                let statistic = chi_square(counts, shares);
                ensure!(statistic < CHI_SQUARE, "{way:?}: {counts:?}, {statistic}");
            }
        }
        Ok(())
    }

    /// One client or destination address always has the same backend.
    fn one_address_is_one_backend(&self) -> Result<()> {
        for algorithm in ["sh", "dh", "lblc", "lblcr"] {
            for way in ways(algorithm).filter(|way| way.road == Origin::Inside) {
                let counts = self.pass(way, 20)?;
                ensure!(counts.contains(&20), "{way:?}: {counts:?}");
            }
        }
        Ok(())
    }

    /// Load-based algorithms with persistent connections: whole cycles have exact shares, and a
    /// backend whose connections have ended gets the same number again.
    fn live_counts_are_exact(&self) -> Result<()> {
        let by_weight = [4, 8, 12, 16];
        let cases = [
            ("lc", [10; 4]),
            ("wlc", by_weight),
            ("sed", by_weight),
            ("nq", by_weight),
        ];
        for (algorithm, due) in cases {
            for way in ways(algorithm) {
                let mut held = Vec::new();
                let counts = self.hold(way, 40, &mut held)?;
                ensure!(counts == due, "{way:?}: {counts:?}, not {due:?}");
                self.leave(way, &mut held)?;
                let counts = self.hold(way, 40 - held.len(), &mut held)?;
                ensure!(counts == due, "{way:?}, again: {counts:?}, not {due:?}");
            }
        }
        Ok(())
    }

    /// "Power of two choices": shares approximately follow the weights.
    ///
    /// In a simulation, fewer than one run in a million is off by 20. Equal shares are off by 30.
    fn the_better_of_two_follows_the_weights(&self) -> Result<()> {
        for way in ways("p2c") {
            let counts = self.hold(way, 200, &mut Vec::new())?;
            let far = |(count, due): (usize, usize)| count.abs_diff(due) >= 20;
            let is_far = counts.into_iter().zip([20, 40, 60, 80]).any(far);
            ensure!(!is_far, "{way:?}: {counts:?}");
        }
        Ok(())
    }

    /// Closes the connections to one backend, and waits until the nodes have noticed.
    fn leave(&self, way: Way, held: &mut Vec<(PersistentConnection, usize)>) -> Result<()> {
        let (task, index) = LEFT;
        held.retain(|(_, task)| *task != index);
        let what = format!("nothing is active at {task} by {}", way.algorithm);
        // The connections of the other family and origin are closed already.
        wait::until(TIMEOUT, &what, || {
            let active = self.lab.active(way.algorithm, task);
            active.is_ok_and(|active| active == 0)
        })
    }
}

/// Pearson's chi-squared statistic against these shares.
fn chi_square(counts: Counts, shares: [f64; 4]) -> f64 {
    let all = counts.iter().sum::<usize>() as f64;
    let deviation = |(count, share): (usize, f64)| {
        let due = all * share;
        (count as f64 - due).powi(2) / due
    };
    counts.into_iter().zip(shares).map(deviation).sum()
}

#[test]
fn every_algorithm_distributes_connections_correctly() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = bench()?;
    bench.turns_are_exact()?;
    bench.chance_is_even()?;
    bench.one_address_is_one_backend()?;
    bench.live_counts_are_exact()?;
    bench.the_better_of_two_follows_the_weights()?;
    bench.lab.down()
}
