//! Network policy with real traffic.

mod datagrams;
mod nodes;

use std::fmt::Debug;
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use abi::hash::murmur3_words;
use abi::protocol::{TCP, UDP};
use abi::{Algorithm, DropReason, Identity, Lease, LeaseKey, NetId};
use model::persistent::Persistent as _;
use tokio::runtime::Builder;

use super::in_recycled_node;
use super::{INGRESS, NET, desired, settings};
use crate::desired::{Backend, Desired, Encapsulation, Frontend, Location, Service};
use crate::kernel::testing::{Namespace, run};
use crate::policy::{Enforcement, Peer, Policy, Rule};
use crate::trace::{Outcome, Packet};
use crate::{Dataplane, Settings, trace::TraceOrigin};

const PORTS: [u16; 2] = [80, 81];
const WAIT: Duration = Duration::from_secs(20);

static NEXT_PORT: AtomicU16 = AtomicU16::new(40_000);

pub(super) fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn name(task: u8) -> Arc<str> {
    format!("service{task}").into()
}

/// A task's own addresses, and the VIP that has it as its only backend.
pub(super) fn addresses(task: u8) -> [IpAddr; 3] {
    ["10.0.1.1", "fd00:1::1", "10.0.1.20"].map(|it| ip(&format!("{it}{task}")))
}

/// Tasks 1, 2 and so on, each a service of its own.
pub(super) fn services(tasks: &[&Namespace]) -> Desired {
    let mut desired = desired(tasks);
    for (task, _) in (1..).zip(tasks) {
        let [address, _, vip] = addresses(task);
        let id = 200 + u32::from(task);
        let backend = Backend {
            port: 0,
            address,
            ..desired.backends[&u32::from(task)].clone()
        };
        desired.backends.insert(id, backend);
        let frontend = Frontend {
            net: NET,
            address: vip,
            port: None,
        };
        let service = Service {
            id,
            algorithm: Algorithm::RoundRobin,
            affinity_seconds: 0,
            returns_direct: false,
            is_forwarded: false,
            rate: None,
            handover: None,
            obeys_firewall: false,
            from: Vec::new(),
            backends: vec![id],
        };
        desired.services.insert(frontend, service);
        let gateway =
            ["172.30.1.", "fd00:6e::"].map(|it| (NetId::GATEWAY, ip(&format!("{it}{task}"))));
        let all = addresses(task)
            .map(|it| (NET, it))
            .into_iter()
            .chain(gateway);
        desired.identities.extend(all.map(|it| (it, name(task))));
    }
    desired
}

fn rule(peer: Peer, ports: Option<(u8, u16, u16)>) -> Rule {
    Rule {
        peer,
        ports: ports.map(|(protocol, first, last)| (protocol, first..=last)),
        text: "a rule".into(),
    }
}

/// Echoes on [`PORTS`], by TCP and UDP in both families.
pub(super) fn echo(place: &Namespace) {
    place.enter(|| {
        for port in PORTS {
            let listener = TcpListener::bind(("::", port)).unwrap();
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    std::thread::spawn(move || std::io::copy(&mut &stream, &mut &stream));
                }
            });
            let socket = UdpSocket::bind(("::", port)).unwrap();
            std::thread::spawn(move || {
                while let Ok((_, client)) = socket.recv_from(&mut [0]) {
                    let _ = socket.send_to(b"x", client);
                }
            });
        }
    });
}

fn datagrams(client: &Namespace, server: SocketAddr) -> UdpSocket {
    let any = if server.is_ipv4() { "0.0.0.0" } else { "::" };
    // A random port may be that of an earlier flow through a VIP, whose translation the reply would get.
    let port = NEXT_PORT.fetch_add(1, Ordering::Relaxed);
    let socket = client.enter(|| {
        let socket = UdpSocket::bind((any, port)).unwrap();
        socket.connect(server).map(|()| socket).unwrap()
    });
    socket.set_read_timeout(Some(WAIT)).unwrap();
    socket
}

/// True for an answer, false for a refusal. Anything else, such as a timeout, fails the test.
fn is_answer<T>(way: impl Debug, result: std::io::Result<T>) -> bool {
    match result.map_err(|error| error.kind()) {
        Ok(_) => true,
        Err(ErrorKind::ConnectionRefused) => false,
        Err(kind) => panic!("{way:?} is neither answered nor refused: {kind}"),
    }
}

fn is_echoed(socket: &UdpSocket) -> bool {
    // Over virtual wires, the error about a shorter datagram can be lost (ADR 17).
    let sent = socket.send(&[0; 48]);
    is_answer(socket, sent.and_then(|_| socket.recv(&mut [0])))
}

pub(super) fn reaches(client: &Namespace, protocol: u8, server: SocketAddr) -> bool {
    if protocol == TCP {
        return is_answer(
            server,
            client.enter(|| TcpStream::connect_timeout(&server, WAIT)),
        );
    }
    // ICMP errors are limited to 1,000 a second, refilled at the kernel's ticks.
    std::thread::sleep(Duration::from_millis(2));
    is_echoed(&datagrams(client, server))
}

/// A rule of the oracle: the server, the client or any, and protocol and ports or all.
type Allowed = (u8, Option<u8>, Option<(u8, u16, u16)>);

fn random_rules(round: u32) -> Vec<Allowed> {
    let rule = |index: u32| {
        let [server, client, ports, _] = murmur3_words(&[round, index], 0).to_le_bytes();
        let all = [(TCP, 80, 80), (UDP, 81, 81), (TCP, 81, 1000), (UDP, 1, 80)];
        let client = Some(client % 4).filter(|it| *it != 0);
        (
            server % 3 + 1,
            client,
            all.get(usize::from(ports % 5)).copied(),
        )
    };
    (0..5).map(rule).collect()
}

fn allows(rules: &[Allowed], (client, server): (u8, u8), (protocol, port): (u8, u16)) -> bool {
    let allows = |&(to, from, ports): &Allowed| {
        to == server
            && from.is_none_or(|it| it == client)
            && ports.is_none_or(|it| it.0 == protocol && it.1 <= port && port <= it.2)
    };
    rules.iter().any(allows)
}

/// The nodes of the random policies: the first has the tasks 1 and 2, the second task 3.
const NODES: [&str; 2] = ["192.0.2.1", "192.0.2.2"];

/// A node's part of a state in which all tasks are local.
fn part(all: &Desired, node: usize) -> Desired {
    let (mut part, other) = (all.clone(), ip(NODES[1 - node]));
    (part.address, part.vteps) = (ip(NODES[node]), [other].into());
    for task in (1..=3).filter(|it| usize::from(*it == 3) != node) {
        let name = format!("web-{task}");
        let namespace = part.attachments.remove(&name).unwrap().namespace;
        part.gateways.remove(&namespace);
        part.policy.attachments.remove(&name);
        part.policy.ingress.remove(&namespace);
        part.policy.gateways.remove(&namespace);
        let own = [Location::Attachment(name), Location::Gateway(namespace)];
        part.endpoints.for_each_mut(|endpoint| {
            if own.contains(&endpoint.location) {
                endpoint.location = Location::Node(other);
            }
        });
    }
    part
}

/// Restarts the second node's data plane with a state; returns its [`refusals`].
fn apply_in(node: &Namespace, directory: &Path, desired: &Desired) -> u64 {
    let settings = Settings {
        instance: format!("other-{}", std::process::id()),
        state_dir: directory.join("other"),
        ..settings(directory)
    };
    node.enter(|| {
        let runtime = Builder::new_current_thread().enable_all().build();
        runtime.unwrap().block_on(async {
            let mut dataplane = Dataplane::open(settings).await.unwrap();
            dataplane.apply(desired).await.unwrap();
            grant_leases(&dataplane, desired).await;
            let refusals = refusals(&mut dataplane);
            dataplane.close();
            refusals
        })
    })
}

/// Gives a routing node leases without an end: its prober does not run while the test sends.
async fn grant_leases(dataplane: &Dataplane, desired: &Desired) {
    if desired.encapsulation != Encapsulation::Routed {
        return;
    }
    let maps = &dataplane.maps.routing;
    let resolved = async {
        loop {
            tokio::time::sleep(Duration::from_millis(50)).await;
            let mut all = maps.neighbours.entries().unwrap().into_iter();
            if let Some((node, _)) = all.find(|(node, it)| *node != 0 && it.ifindex != 0) {
                break node;
            }
        }
    };
    let node = tokio::time::timeout(WAIT, resolved).await.unwrap();
    for is_v6 in [0, 1] {
        maps.leases
            .put(
                &LeaseKey {
                    node,
                    net: NET,
                    is_v6,
                },
                &Lease {
                    until_ns: u64::MAX,
                    used_ns: 0,
                },
            )
            .unwrap();
    }
}

/// The packets that policies have refused, on which both counters agree.
fn refusals(dataplane: &mut Dataplane) -> u64 {
    let counted: u64 = dataplane
        .reader()
        .denials()
        .unwrap()
        .denials
        .iter()
        .map(|it| it.count)
        .sum();
    let dropped = dataplane.reader().drops().unwrap()[DropReason::Policy as usize].count;
    assert_eq!(counted, dropped);
    counted
}

/// Guards all tasks but `open`.
fn policy(net: NetId, rules: &[Allowed], open: u8) -> Policy {
    let mut policy = Policy::default();
    for task in (1..=3).filter(|it| *it != open) {
        let guarded = &mut policy.attachments;
        guarded.insert(format!("web-{task}"), Enforcement::Enforce);
    }
    for &(server, client, ports) in rules {
        let peer = client.map_or(Peer::Any(net), |it| Peer::Client(net, name(it)));
        let own = policy.rules.entry(name(server)).or_default();
        own.push(rule(peer, ports));
    }
    policy
}

#[test]
fn random_policies_allow_what_the_oracle_allows_on_every_path() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (tasks, other) = ([(); 3].map(|()| Namespace::new()), Namespace::new());
        plug(&other, NODES[1]);
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = services(&tasks.each_ref());
        tasks.iter().for_each(echo);
        let mut refused = 0;
        for round in 0..12 {
            let (rules, open) = (random_rules(round), u8::try_from(round % 4).unwrap());
            desired.networks.get_mut(&NET).unwrap().socket_lb = round % 2 == 0;
            desired.encapsulation = [
                Encapsulation::Auto,
                Encapsulation::Device,
                Encapsulation::Routed,
            ][round as usize / 4];
            desired.policy = policy(NET, &rules, open);
            let own = part(&desired, 0);
            dataplane.apply(&own).await.unwrap();
            assert_eq!(dataplane.apply(&own).await.unwrap().changes, 0);
            grant_leases(&dataplane, &own).await;
            apply_in(&other, &directory, &part(&desired, 1));
            for (client, server) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
                for (protocol, port) in [(TCP, 80), (TCP, 81), (UDP, 80), (UDP, 81)] {
                    let expected =
                        server == open || allows(&rules, (client, server), (protocol, port));
                    for address in addresses(server) {
                        let destination = SocketAddr::new(address, port);
                        let case =
                            format!("round {round}: {client} by {protocol} to {destination}");
                        let task = &tasks[usize::from(client - 1)];
                        assert_eq!(reaches(task, protocol, destination), expected, "{case}");
                        refused += u64::from(!expected);
                        if client == 3 || server == 3 {
                            continue;
                        }
                        let packet = Packet {
                            protocol,
                            source: (addresses(client)[usize::from(address.is_ipv6())], 1).into(),
                            destination,
                        };
                        let origin = TraceOrigin::Attachment(format!("web-{client}"));
                        let outcome = dataplane.reader().trace(&origin, packet).unwrap().outcome;
                        assert_eq!(matches!(outcome, Outcome::Task(_)), expected, "{case}");
                    }
                }
            }
        }
        let leases = dataplane.maps.routing.leases.entries().unwrap();
        assert_eq!(
            leases
                .iter()
                .filter(|(_, it)| it.used_ns > 0 && it.until_ns == u64::MAX)
                .count(),
            2,
            "routed: {leases:?}"
        );
        assert!((150..750).contains(&refused), "{refused} of 864");
        let counted = refusals(&mut dataplane) + apply_in(&other, &directory, &part(&desired, 1));
        assert!(counted >= refused, "{counted} of {refused}");
    });
}

/// Makes a namespace a machine at the other end of the node's cable.
pub(super) fn plug(machine: &Namespace, address: &str) {
    run(&format!(
        "ip link set wire netns {}",
        machine.path().display()
    ));
    machine.run(&format!("ip address add {address}/24 dev wire"));
    machine.run("ip link set wire up");
}

pub(super) fn open(client: &Namespace, server: SocketAddr) -> TcpStream {
    let mut stream = client.enter(|| TcpStream::connect_timeout(&server, WAIT).unwrap());
    stream.set_read_timeout(Some(WAIT)).unwrap();
    assert!(is_open(&mut stream));
    stream
}

pub(super) fn is_open(stream: &mut TcpStream) -> bool {
    let echoed = stream
        .write_all(b"x")
        .and_then(|()| stream.read_exact(&mut [0]));
    assert!(
        !echoed
            .as_ref()
            .is_err_and(|it| it.kind() == ErrorKind::WouldBlock)
    );
    echoed.is_ok()
}

#[test]
fn audit_only_counts_and_enforcement_ends_forbidden_connections() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (client, server) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = services(&[&client, &server]);
        desired.networks.get_mut(&NET).unwrap().socket_lb = false;
        let allowed = rule(Peer::Client(NET, name(1)), Some((TCP, 80, 80)));
        desired.policy.rules.insert(name(2), vec![allowed]);
        desired
            .policy
            .attachments
            .insert("web-2".to_owned(), Enforcement::Audit);
        dataplane.apply(&desired).await.unwrap();
        echo(&server);
        echo(&client);
        let mut streams = PORTS.map(|port| addresses(2).map(|it| open(&client, (it, port).into())));
        let denial = dataplane.reader().denials().unwrap().denials.pop().unwrap();
        assert_eq!((denial.port, denial.count, denial.is_audit), (81, 3, true));
        assert_eq!(
            [denial.client, denial.server],
            [1, 2].map(|it| Identity::of(&name(it)))
        );
        let open_ones = dataplane.reader().open_denials(server.path()).unwrap();
        assert_eq!(
            Vec::from_iter(open_ones.iter().map(|it| (it.client, it.port))),
            [(denial.client, 81); 3]
        );
        let sockets = addresses(2).map(|it| datagrams(&client, (it, 80).into()));
        assert!(sockets.iter().all(|it| is_echoed(it) && is_echoed(it)));
        let mut outgoing = open(&server, (addresses(1)[0], 81).into());

        // The policy changes while netd does not run.
        dataplane.close();
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        desired
            .policy
            .attachments
            .insert("web-2".to_owned(), Enforcement::Enforce);
        dataplane.apply(&desired).await.unwrap();
        let [kept, ended] = &mut streams;
        assert!(kept.iter_mut().all(is_open) && is_open(&mut outgoing));
        assert!(!ended.iter_mut().any(is_open));
        assert!(!sockets.iter().any(is_echoed));
        client.run("ping -c 1 -W 20 10.0.1.12");
        server.run("ping -c 1 -W 20 fd00:1::11");

        // The address of an allowed client goes to another service.
        desired.identities.insert((NET, addresses(1)[0]), name(3));
        assert!(!dataplane.apply(&desired).await.unwrap().audited);
        assert!(!reaches(&client, TCP, (addresses(2)[0], 80).into()));
    });
}

#[test]
fn task_reaches_only_the_outside_prefixes_and_ports_of_its_rules() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (task, outside) = (Namespace::new(), Namespace::new());
        plug(&outside, "192.0.2.100");
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let mut desired = services(&[&task]);
        dataplane.apply(&desired).await.unwrap();
        echo(&outside);
        echo(&task);
        let at = |port| SocketAddr::new(ip("192.0.2.100"), port);
        let [mut kept, mut ended] = PORTS.map(|port| open(&task, at(port)));

        let to = |prefix: &str, ports| rule(Peer::Outside(prefix.parse().unwrap()), ports);
        let rules = vec![
            to("192.0.2.64/26", Some((TCP, 80, 80))),
            to("192.0.2.100/32", Some((UDP, 81, 81))),
            to("::/0", None),
        ];
        desired.policy.rules.insert(name(1), rules);
        let namespace = task.path().to_owned();
        desired
            .policy
            .gateways
            .insert(namespace, Enforcement::Enforce);
        dataplane.apply(&desired).await.unwrap();
        assert_eq!(dataplane.apply(&desired).await.unwrap().changes, 0);
        assert!(is_open(&mut kept) && !is_open(&mut ended));
        let cases = [(TCP, 80), (TCP, 81), (UDP, 80), (UDP, 81)];
        let reached = cases.map(|(protocol, port)| reaches(&task, protocol, at(port)));
        assert_eq!(reached, [true, false, false, true]);
        task.run("ping -c 1 -W 20 192.0.2.100");
        let last_use = dataplane.reader().last_uses().unwrap();
        assert!(last_use(&name(1), at(80).ip()).unwrap().elapsed().unwrap() < 6 * WAIT);
        assert_eq!(last_use(&name(2), at(80).ip()), None);

        // The node's published ports are outside, too. Its processes still get answers.
        assert!(!reaches(&task, TCP, (ip("192.0.2.1"), 8080).into()));
        let denials = dataplane.reader().denials().unwrap().denials;
        assert!(denials.iter().any(|it| it.outside == Some(ip("192.0.2.1"))));
        TcpStream::connect_timeout(&(ip("172.30.1.1"), 80).into(), WAIT).unwrap();
    });
}
