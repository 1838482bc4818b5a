//! A server whose agent has a fixed state.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use api::Client;
use raft::Manager;
use tempfile::TempDir;
use tokio::sync::{mpsc, oneshot, watch};
use topology::raw;

use crate::Handle;
use crate::Parts;
use crate::Server;
use agent::{
    self, Applied, Attached, Audit, BackendLoad, Direction, DrainError, DrainRequest, Drop,
    Interface, Live, Load, Question, Sample, State, Transfer, Unanswered,
};
use dns::server::Names;
use workloads::containers::Containers;
use workloads::images::Images;

fn topology() -> topology::Topology {
    let texts =
        |all: &[&str]| -> Vec<raw::Located<String>> { all.iter().map(|it| (*it).into()).collect() };
    let node = |name: &str, address: &str| raw::Node {
        name: name.into(),
        address: address.into(),
        ..raw::Node::default()
    };
    let network = |name: &str, vni: i64, subnets| raw::Network {
        name: name.into(),
        vni: vni.into(),
        subnets: texts(subnets).into(),
        ..raw::Network::default()
    };
    let endpoint = |name: &str, node: &str, network: &str, addresses| raw::Endpoint {
        name: name.into(),
        node: node.into(),
        namespace: name.into(),
        network: network.into(),
        addresses: texts(addresses),
        ..raw::Endpoint::default()
    };
    let backend = |name: &str| raw::Backend {
        endpoint: name.into(),
        ..raw::Backend::default()
    };
    let port = |port: i64| raw::Port {
        port: port.into(),
        target: 8080.into(),
        ..raw::Port::default()
    };
    let web = raw::Service {
        name: "web".into(),
        network: "app".into(),
        vips: texts(&["10.0.1.2", "fd00:1::2"]),
        ports: vec![port(80).into()].into(),
        publish: vec![
            raw::Publish {
                port: port(8080),
                ..raw::Publish::default()
            }
            .into(),
        ],
        backends: vec![
            backend("web-1").into(),
            raw::Backend {
                weight: 3.into(),
                ..backend("web-2")
            }
            .into(),
        ],
        ..raw::Service::default()
    };
    let db = raw::Service {
        name: "db".into(),
        network: "back".into(),
        backends: vec![backend("db-1").into()],
        ..raw::Service::default()
    };
    let ingress = raw::Ingress {
        subnets: texts(&["10.255.0.0/16", "fd00:255::/64"]).into(),
        ..raw::Ingress::default()
    };
    let networks = [
        raw::Network {
            mtu: 1400.into(),
            ..network("app", 4097, &["10.0.1.0/24", "fd00:1::/64"])
        },
        raw::Network {
            internal: true.into(),
            ..network("back", 4098, &["10.0.2.0/24"])
        },
    ];
    let endpoints = [
        endpoint("web-1", "n1", "app", &["10.0.1.11", "fd00:1::11"]),
        endpoint("web-2", "n2", "app", &["10.0.1.12", "fd00:1::12"]),
        endpoint("db-1", "n1", "back", &[]),
    ];
    let written = raw::Topology {
        ingress: Some(ingress.into()),
        nodes: [node("n1", "192.0.2.11"), node("n2", "192.0.2.12")]
            .map(Into::into)
            .into(),
        networks: networks.map(Into::into).into(),
        endpoints: endpoints.map(Into::into).into(),
        services: [web, db].map(Into::into).into(),
        ..raw::Topology::default()
    };
    topology::validate(&written).unwrap()
}

/// Whether the data plane works.
#[derive(Clone, Copy)]
pub(super) enum Kernel {
    Answers,
    Silent,
}

/// A server with a fixed state.
pub(super) struct Node {
    dir: TempDir,
    pub(super) client: Client,
    pub(super) this: crate::ThisNode,
    state: watch::Sender<Arc<State>>,
    /// The agent answers nothing while this is locked.
    pub(super) busy: Arc<tokio::sync::Mutex<()>>,
    pub(super) stop: Option<oneshot::Sender<()>>,
    pub(super) serving: tokio::task::JoinHandle<()>,
}

impl Node {
    pub(super) fn start(kernel: Kernel) -> Self {
        Self::with_manager(kernel, watch::channel(None).1)
    }

    pub(super) fn with_manager(kernel: Kernel, manager: watch::Receiver<Option<Manager>>) -> Self {
        let dir = TempDir::new().unwrap();
        let (state, current) = watch::channel(Arc::new(state(dir.path())));
        let (live, questions, drains) = Live::new(4);
        let topology = current.borrow().topology.clone().unwrap();
        let busy = Arc::default();
        tokio::spawn(refuse(drains));
        tokio::spawn(answer(questions, kernel, topology, Arc::clone(&busy)));
        let socket = dir.path().join("netd.sock");
        let server = Server::bind(&socket).unwrap();
        let agent = Handle::from(Parts {
            state: current,
            live,
            cluster: watch::channel(None).1,
            end: Arc::default(),
            is_leaving: watch::Sender::default(),
            names: Names::start("n1".parse().unwrap(), "test", Vec::new(), None).lookup(),
            manager,
            membership: None,
            containers: Containers::open(
                dir.path(),
                "test",
                Images::new(dir.path()),
                Default::default(),
            )
            .unwrap(),
            others: cluster_node::OtherNodes::default(),
            images: Images::new(dir.path()),
            host: api::Host {
                state_dir: dir.path().to_owned(),
                ..api::Host::default()
            },
            listeners: vec![(8600, model::Protocol::Udp, "dns_address")],
            accepts_certificates: false,
            runtime: tokio::runtime::Handle::current(),
        });
        let this = crate::ThisNode::new(agent);
        let ((stop, stopped), served) = (oneshot::channel(), this.clone());
        let serving = tokio::spawn(async move {
            let stopped = async {
                let _ = stopped.await;
            };
            server.serve(served, stopped).await;
        });
        Self {
            dir,
            client: Client::new(socket),
            this,
            state,
            busy,
            stop: Some(stop),
            serving,
        }
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut State)) {
        self.state.send_modify(|state| change(Arc::make_mut(state)));
    }

    pub(super) async fn raw(&self, line: &str) -> String {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let socket = self.dir.path().join("netd.sock");
        let mut stream = tokio::net::UnixStream::connect(socket).await.unwrap();
        let request = format!("{line}\r\nHost: netd\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }
}

fn state(dir: &Path) -> State {
    let file = dir.join("topology.toml");
    State {
        node: "n1".parse().unwrap(),
        since: SystemTime::now(),
        load: Load {
            file,
            loaded_at: Some(SystemTime::now()),
            generation: 3,
            errors: Vec::new(),
        },
        refusals: Vec::new(),
        is_idle: false,
        failure: String::new(),
        topology: Some(Arc::new(topology())),
        records: None,
        conflicts: Arc::default(),
        applied: Some(Applied {
            firewall: None,
            underlay: "eth0".to_owned(),
            address: ip("192.0.2.11"),
            underlay_mtu: 1500,
            overlay_mtu: 1450,
            encrypted_mtu: 1370,
            encryption: dataplane::Encryption::default(),
            device: None,
            ways: BTreeMap::new(),
        }),
        rejections: Arc::default(),
        audit: Audit::default(),
        problems: vec![dataplane::Problem {
            code: dataplane::ProblemCode::Refused,
            message: "the policy of FORWARD is drop".to_owned(),
            needed: "accept".to_owned(),
        }],
    }
}

async fn answer(
    mut questions: mpsc::Receiver<Question>,
    kernel: Kernel,
    topology: Arc<topology::Topology>,
    busy: Arc<tokio::sync::Mutex<()>>,
) {
    while let Some(question) = questions.recv().await {
        drop(busy.lock().await);
        let silent = || Unanswered::Dataplane("no bpf here".to_owned());
        let works = matches!(kernel, Kernel::Answers);
        // The asker may have gone.
        match question {
            Question::Flows(to) => {
                drop(to.send(works.then(|| flows(&topology)).ok_or_else(silent)))
            }
            Question::FlowCount(to) => {
                drop(to.send(works.then(|| flows(&topology).len()).ok_or_else(silent)));
            }
            Question::Drops(to) => drop(to.send(works.then(drops).ok_or_else(silent))),
            Question::Audits(to) => drop(to.send(works.then(Vec::new).ok_or_else(silent))),
            Question::Denials(to) => drop(to.send(works.then(Vec::new).ok_or_else(silent))),
            Question::Traffic(to) => drop(to.send(works.then(Default::default).ok_or_else(silent))),
            Question::Loads(to) => {
                drop(to.send(works.then(|| loads(&topology)).ok_or_else(silent)))
            }
            Question::Watch(client, _, to) => drop(to.send(Ok(client.port != BUSY))),
            Question::Sightings(to) => drop(to.send(Ok(vec![sighting()]))),
            Question::Trace(_, packet, to) => drop(to.send(Ok(path(packet)))),
            Question::Subject(to) => {
                drop(to.send(Ok(dataplane::CheckInput::bare("/nowhere".into()))));
            }
            Question::Attached(to) => drop(to.send(works.then(attached).ok_or_else(silent))),
        }
    }
}

/// Every packet goes to `web-2` on the other node.
fn path(packet: dataplane::trace::Packet) -> dataplane::trace::PacketPath {
    dataplane::trace::PacketPath {
        program: "from_task",
        steps: Vec::new(),
        outcome: dataplane::trace::Outcome::Node {
            to: ip("192.0.2.12"),
            net: dataplane::NetId(4097),
            backend: 0,
            carrier: model::Carrier::Device,
        },
        packet: dataplane::trace::Packet {
            destination: place("10.0.1.12:8080"),
            ..packet
        },
        backend: 7,
        opens: true,
    }
}

fn backend(topology: &topology::Topology, endpoint: &str, kind: topology::BackendKind) -> u32 {
    let found = topology.backends.iter().find(|(_, it)| {
        it.endpoint.as_str() == endpoint && it.kind == kind && it.address.is_ipv4()
    });
    found.unwrap().0.get()
}

fn flows(topology: &topology::Topology) -> Vec<agent::Flow> {
    let service = topology.services[&"web".parse::<model::ServiceName>().unwrap()]
        .id
        .get();
    let mesh = agent::Flow {
        net: topology.ingress.as_ref().unwrap().vni.get(),
        protocol: 6,
        client: place("198.18.1.100:4001"),
        frontend: Some(place("192.0.2.11:8080")),
        backend: backend(topology, "web-2", topology::BackendKind::Published),
        server: None,
        service,
        state: agent::FlowState::Established,
        direction: Direction::To(ip("192.0.2.12")),
        idle: Duration::from_millis(4),
        expires: Duration::from_secs(7_440),
        forward: Transfer::default(),
        reply: Transfer::default(),
    };
    let closed = agent::Flow {
        client: place("198.18.1.100:4002"),
        state: agent::FlowState::Closed,
        ..mesh
    };
    let inside = agent::Flow {
        net: 4097,
        protocol: 17,
        client: place("10.0.1.12:5000"),
        frontend: Some(place("10.0.1.2:80")),
        backend: backend(topology, "web-1", topology::BackendKind::Vip),
        server: Some(place("10.0.1.11:8080")),
        state: agent::FlowState::OneWay,
        direction: Direction::From(ip("192.0.2.99")),
        idle: Duration::from_millis(1_500),
        expires: Duration::from_millis(28_500),
        forward: Transfer {
            packets: 3,
            bytes: 300,
        },
        reply: Transfer {
            packets: 1,
            bytes: 40,
        },
        ..mesh
    };
    vec![inside, closed, mesh]
}

/// The port of a client that comes too late: another is watched.
pub(super) const BUSY: u16 = 50_000;

fn sighting() -> dataplane::probe::TraceEvent {
    let packet = dataplane::trace::Packet {
        protocol: 6,
        source: place("10.0.1.11:40000"),
        destination: place("10.0.1.2:80"),
    };
    let path = path(packet);
    dataplane::probe::TraceEvent {
        time: SystemTime::UNIX_EPOCH + Duration::from_secs(1),
        program: "from_task",
        interface: Some("nd1".to_owned()),
        kind: dataplane::probe::PacketRole::Probe,
        packet,
        outcome: path.outcome,
        packet_out: path.packet,
    }
}

fn drops() -> Vec<Drop> {
    let sample = Sample {
        time: SystemTime::now(),
        interface: "nd1".to_owned(),
        net: 4097,
        protocol: 6,
        source: Some(place("[fd00:1::11]:4711")),
        destination: Some(place("10.0.1.2:0")),
        length: 74,
    };
    let drop = |number, reason, count, last| Drop {
        number,
        reason,
        description: "Something.",
        count,
        last,
    };
    let out = Sample {
        net: dataplane::NetId::GATEWAY.0,
        source: None,
        ..sample.clone()
    };
    vec![
        drop(18, "no-port", 7, Some(sample)),
        drop(19, "no-flow", 0, None),
        drop(5, "multicast", 0, Some(out)),
    ]
}

fn loads(topology: &topology::Topology) -> BTreeMap<u32, BackendLoad> {
    let load = BackendLoad {
        active: 2,
        inactive: 1,
        total: 5,
    };
    BTreeMap::from([(backend(topology, "web-1", topology::BackendKind::Vip), load)])
}

fn attached() -> Attached {
    let interface = Interface {
        host: "nd1".to_owned(),
        mac: "02:00:00:00:00:01".to_owned(),
    };
    Attached {
        programs: BTreeMap::from([("from_uplink".to_owned(), vec!["eth0".to_owned()])]),
        endpoints: BTreeMap::from([("web-1".to_owned(), interface)]),
        flow_capacity: 65_536,
        maps: Vec::new(),
        paths: BTreeMap::new(),
        path_mtus: BTreeMap::new(),
        firewall: None,
    }
}

pub(super) fn ip(text: &str) -> std::net::IpAddr {
    text.parse().unwrap()
}

fn place(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

async fn refuse(mut drains: mpsc::Receiver<DrainRequest>) {
    while let Some(request) = drains.recv().await {
        match request {
            DrainRequest::Endpoint(endpoint, _, _, to) => {
                let node = "n1".parse().unwrap();
                drop(to.send(Ok(Err(DrainError::Foreign { endpoint, node }))));
            }
            DrainRequest::Node(_, to) => drop(to.send(Ok(Err(DrainError::Static)))),
        }
    }
}
