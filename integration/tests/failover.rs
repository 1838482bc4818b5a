//! Failover of an address to another node: connections with Maglev hashing continue, even if the
//! backends have changed since they were opened.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::topology::{Backend, Port, Service, Topology};
use integration::lab::{Lab, Spec};
use integration::probe::{self, PersistentConnection, Transport};
use integration::{can_make_labs, command, netns, wait};

/// Published ports with replies through the node and with direct server return.
const PORTS: [(u16, &str); 2] = [(8001, "via"), (8002, "dsr")];
/// Number of connections to each address and port.
const CONNECTIONS: usize = 16;
/// Time limit for a node to detect a new address.
const TIMEOUT: Duration = Duration::from_secs(20);

struct TestLab {
    lab: Lab,
    topology: Topology,
    /// The addresses to move.
    floating: [IpAddr; 2],
}

/// Two backends on two nodes; a third task is not a backend yet.
fn bench() -> Result<TestLab> {
    let mut lab = Lab::up(Spec::new(&Spec::unique_name("failover"), 4))?;
    let mut topology = Topology::of(&lab);
    topology.add_network("app", 1);
    for ((task, node), host) in [("one", "n1"), ("two", "n2"), ("new", "n3")]
        .into_iter()
        .zip(11..)
    {
        lab.add_task(task, node)?;
        topology.attach(&lab, task, "app", host);
    }
    for (port, way) in PORTS {
        let port = Port {
            returns: Some(way.to_owned()),
            ..Port::tcp(port, 8080)
        };
        topology.service.push(Service {
            publish: vec![port],
            ..Service::new(&format!("by-{way}"), "app", &["one", "two"])
        });
    }
    lab.write_topology(&topology)?;
    for node in lab.nodes() {
        lab.start_unready(&node)?;
    }
    let floating = lab.underlay().node(150);
    Ok(TestLab {
        lab,
        topology,
        floating,
    })
}

impl TestLab {
    /// Adds the addresses to a node, and removes them from the previous one once netd on the new
    /// node knows them: until then, its IP stack would send resets.
    fn move_to(&self, node: &str, from: Option<&str>) -> Result<()> {
        for address in self.floating {
            self.address("add", node, address)?;
        }
        for target in self.targets() {
            let namespace = self.lab.namespace(node);
            let is_known = || {
                let asked = netns::inside(&namespace, || probe::ask(Transport::Tcp, target));
                asked.is_ok_and(|it| it.answered().is_ok())
            };
            wait::until(TIMEOUT, "the address to be known", is_known)?;
        }
        for address in self.floating {
            if let Some(from) = from {
                self.address("del", from, address)?;
            }
        }
        // Failover software would announce the new location by gratuitous ARP.
        let client = self.lab.namespace("client");
        command::run_inside(&client, "ip", &["neighbour", "flush", "dev", "eth0"])?;
        for target in self.targets() {
            let last = || {
                netns::inside(&client, || probe::ask(Transport::Tcp, target).answered())
                    .unwrap_or_else(Err)
            };
            wait::until(TIMEOUT, "the address to be answered", || last().is_ok())
                .with_context(|| format!("{target} at {node}: {:?}", last().err()))?;
        }
        Ok(())
    }

    fn address(&self, verb: &str, node: &str, address: IpAddr) -> Result<()> {
        let length = if address.is_ipv4() { 24 } else { 64 };
        let text = format!("{address}/{length}");
        let mut words = vec!["address", verb, &text, "dev", "eth0"];
        if address.is_ipv6() && verb == "add" {
            words.push("nodad");
        }
        command::run_inside(&self.lab.namespace(node), "ip", &words)?;
        Ok(())
    }

    fn targets(&self) -> Vec<SocketAddr> {
        let all = self.floating.into_iter();
        all.flat_map(|address| PORTS.map(|(port, _)| SocketAddr::new(address, port)))
            .collect()
    }

    /// Opens connections to every target; returns them with their tasks.
    fn connect(&self) -> Result<Vec<(SocketAddr, PersistentConnection, String)>> {
        netns::inside(&self.lab.namespace("client"), || {
            let mut all = Vec::new();
            for target in self.targets() {
                for _ in 0..CONNECTIONS {
                    let mut kept = PersistentConnection::connect(target)?;
                    let task = kept.ask()?.task;
                    all.push((target, kept, task));
                }
            }
            Ok(all)
        })?
    }
}

/// Sends a request on every connection: the same tasks must answer.
fn go_on(connections: &mut [(SocketAddr, PersistentConnection, String)]) -> Result<()> {
    for (number, (target, kept, task)) in connections.iter_mut().enumerate() {
        for _ in 0..3 {
            let answer = kept.ask();
            let answer = answer.with_context(|| format!("{target}, number {number} to {task}"))?;
            ensure!(answer.task == *task, "{} instead of {task}", answer.task);
        }
    }
    Ok(())
}

#[test]
fn connections_survive_address_failover_and_backend_changes() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut bench = bench()?;
    // The fourth node has no backend; the first and second have one each.
    bench.move_to("n4", None)?;
    let mut connections = bench.connect()?;
    for task in ["one", "two"] {
        let has = connections.iter().any(|(_, _, it)| it == task);
        ensure!(has, "nobody got {task}");
    }
    go_on(&mut connections).context("before anything happens")?;
    bench.move_to("n1", Some("n4"))?;
    go_on(&mut connections).context("at a node with a backend")?;
    bench.move_to("n4", Some("n1"))?;
    go_on(&mut connections).context("back at the node without")?;
    // A third of new connections use the new backend from now on.
    for service in &mut bench.topology.service {
        service.backends.push(Backend {
            endpoint: "new".to_owned(),
            ..service.backends[0].clone()
        });
    }
    bench.lab.apply_topology(&bench.topology)?;
    bench.move_to("n2", Some("n4"))?;
    go_on(&mut connections).context("at a node that knows some, after a change")?;
    bench.move_to("n3", Some("n2"))?;
    go_on(&mut connections).context("at the new backend's node, after a change")?;
    bench.move_to("n2", Some("n3"))?;
    // Replies must not need the former holder any more. It still relays to other backends.
    connections.retain(|(.., task)| task == "two");
    let former = bench.lab.namespace("n3");
    command::run_inside(&former, "ip", &["link", "set", "eth0", "down"])?;
    go_on(&mut connections).context("back at the backend's node")?;
    bench.lab.down()
}
