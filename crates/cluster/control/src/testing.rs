//! A small cluster for unit tests.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use model::spec::{
    Availability, ClusterSpec, Container, Labels, Mode, Mount, NodeSpec, PublishSpec, Role,
    ServiceSpec, Source,
};
use model::{Affinity, Algorithm, Balancing, Id, Protocol, PublishMode, Returns, Sources};

use crate::ca::{CaKey, KeyId, Signer, Signing, Trust};
use crate::command::{CommandError, CommandErrorKind, Verb};
use crate::object::Stored;
use crate::{
    Cluster, Description, Draft, Event, Meta, Node, NodeState, NodeStatus, Service, Slot, State,
    Task, TaskState, TaskStatus, Time,
};

/// A state with a log that commits everything at once.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) state: State,
    pub(crate) time: Time,
    index: u64,
}

impl Default for World {
    fn default() -> Self {
        Self {
            state: empty_state(),
            time: Time::default(),
            index: 0,
        }
    }
}

thread_local! {
    static VISITED_NODES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Counts a node that a scan or a decision visits.
pub(crate) fn visit_node() {
    VISITED_NODES.set(VISITED_NODES.get() + 1);
}

/// The number of visits of nodes during some work.
pub(crate) fn visited_nodes(work: impl FnOnce()) -> usize {
    let before = VISITED_NODES.get();
    work();
    VISITED_NODES.get() - before
}

/// A state without objects, as a leader has raised it.
pub(crate) fn empty_state() -> State {
    let mut state = State::default();
    state.set_format(formats::Format::FLOOR);
    state
}

impl World {
    /// A cluster with nodes 1 to `count`, all of them ready.
    pub(crate) fn with_nodes(count: u128) -> Self {
        let mut world = Self::default();
        world.put(cluster());
        (1..=count).for_each(|number| world.put(node(number)));
        world
    }

    pub(crate) fn put<T: Stored>(&mut self, object: T) {
        self.decide(|draft| draft.put(object));
    }

    pub(crate) fn wait(&mut self, time: Duration) {
        self.time = self.time.after(time);
    }

    /// Makes a decision for which all objects count as changed, and commits it.
    pub(crate) fn decide(&mut self, decide: impl FnOnce(&mut Draft)) -> Vec<Event> {
        self.index += 1;
        let changed = self.state.keys().collect();
        let when = (self.time, self.index.into());
        let mut draft = Draft::with_changes(&self.state, when, changed);
        decide(&mut draft);
        let Some(transaction) = draft.finish() else {
            return Vec::new();
        };
        self.state.apply(transaction, self.index).unwrap()
    }

    /// Declares the state to be data of format 9, and has a new leader raise it.
    pub(crate) fn raise_from_format_9(&mut self) {
        self.state.set_format(formats::Format::new(9));
        self.lead();
        assert_eq!(self.state.format(), formats::Format::FLOOR);
    }

    /// Commits the first decision of a new leader.
    pub(crate) fn lead(&mut self) {
        self.index += 1;
        let mut leader = crate::Leader::new(&self.state);
        if let Some(transaction) = leader.decide(&self.state, self.time, self.index.into()) {
            self.state.apply(transaction, self.index).unwrap();
        }
    }

    /// Executes a command of a user; commits it unless it is refused.
    pub(crate) fn ask<R>(
        &mut self,
        command: impl FnOnce(&mut Draft) -> Result<R, CommandError>,
    ) -> Result<R, CommandError> {
        let mut answer = None;
        self.decide(|draft| answer = Some(command(draft)));
        answer.unwrap()
    }

    /// Kind and text of a command's refusal.
    pub(crate) fn refusal<R: fmt::Debug>(
        &mut self,
        command: impl FnOnce(&mut Draft) -> Result<R, CommandError>,
    ) -> (CommandErrorKind, String) {
        let refusal = self.ask(command).unwrap_err();
        (refusal.kind(), refusal.to_string())
    }

    /// The tasks of a service that are desired to run, in the order of their slots.
    pub(crate) fn wanted(&self, service: Id) -> Vec<Arc<Task>> {
        let tasks = self.state.tasks_of(service).cloned();
        let mut tasks: Vec<_> = tasks
            .filter(|task| task.desired <= TaskState::Running)
            .collect();
        tasks.sort_by_key(|task| (task.slot, task.id));
        tasks
    }
}

pub(crate) fn cluster() -> Cluster {
    let trust = Trust::new(signer(1), [1, 2]);
    let spec = ClusterSpec {
        pools: vec!["10.0.0.0/8".parse().unwrap()],
        ..ClusterSpec::default()
    };
    Cluster::new(Id::new(u128::MAX), spec, trust)
}

/// The spec of a service that mounts these volumes.
pub(crate) fn with_volumes(name: &str, replicas: u64, volumes: &[&str]) -> ServiceSpec {
    let mount = |name: &&str| Mount {
        target: format!("/{}", name.len()),
        is_read_only: false,
        source: Source::Volume {
            name: Some((*name).to_owned()),
            options: Labels::new(),
            is_empty: false,
            labels: Labels::new(),
        },
        subpath: None,
        recursion: None,
        tmpfs_options: Vec::new(),
        creates_source: false,
    };
    let mut spec = service(0, name, replicas).spec;
    (spec.task.restart.delay, spec.update.monitor) = (Duration::ZERO, Duration::from_millis(500));
    spec.task.process.container = Some(Box::new(Container {
        image: "db".to_owned(),
        mounts: volumes.iter().map(mount).collect(),
        ..Container::default()
    }));
    spec
}

/// A CA that signs nothing.
pub(crate) fn signer(number: u8) -> Signer {
    Signer {
        certificate: vec![number],
        signing: Signing::Key(CaKey(vec![number])),
        id: KeyId(vec![number]),
        cross_signed: None,
    }
}

/// A node with two CPUs and 4 GiB.
pub(crate) fn node(number: u128) -> Node {
    Node {
        id: Id::new(number),
        meta: Meta::default(),
        spec: NodeSpec {
            labels: Labels::new(),
            role: Role::Worker,
            availability: Availability::Active,
            name: String::new(),
        },
        role: Role::Worker,
        description: Description {
            hostname: format!("n{number}"),
            nano_cpus: 2_000_000_000,
            memory_bytes: 4 << 30,
            ..Description::default()
        },
        status: NodeStatus {
            state: NodeState::Ready,
            message: String::new(),
            address: [192, 0, 2, u8::try_from(number % 256).unwrap()].into(),
            authority: KeyId(vec![1]),
            since: Time::default(),
        },
        manager: None,
        ingress: None,
    }
}

/// A disk without a limit of inodes.
pub(crate) fn disk(mebibytes: u64, free_mebibytes: u64) -> crate::Disk {
    crate::Disk {
        directory: "/var/lib/netd/my default".to_owned(),
        bytes: mebibytes << 20,
        free_bytes: free_mebibytes << 20,
        inodes: 0,
        free_inodes: 0,
    }
}

/// A service with replicas of a task that sleeps.
pub(crate) fn service(number: u128, name: &str, replicas: u64) -> Service {
    let mut spec = ServiceSpec::new(name.parse().unwrap(), &["sleep", "3600"]);
    spec.mode = Mode::Replicated { replicas };
    Service::new(Id::new(number), spec)
}

/// A port in ingress mode.
pub(crate) fn port(number: i64) -> PublishSpec {
    let port = number.try_into().unwrap();
    PublishSpec {
        published: Some(port),
        target: port,
        protocol: Protocol::Tcp,
        mode: PublishMode::Ingress,
        balancing: Balancing {
            algorithm: Algorithm::DEFAULT_PUBLISHED,
            affinity: Affinity::default(),
        },
        returns: Returns::Via,
        from: Sources::default(),
        rate: None,
        is_within_labels: false,
        firewall: None,
        addresses: [].into(),
    }
}

/// A task of a service before it has a node.
pub(crate) fn task(number: u128, service: &Service, slot: u64) -> Task {
    Task {
        id: Id::new(number),
        meta: Meta::default(),
        service: service.id,
        slot: Slot::Number(slot),
        spec: Arc::new(service.spec.task.clone()),
        endpoint: Arc::new(service.endpoint.clone()),
        generation: service.generation,
        iteration: service.iteration,
        update: None,
        node: None,
        attachments: Vec::new(),
        network_of: None,
        desired: TaskState::Running,
        status: TaskStatus {
            state: TaskState::Pending,
            ..TaskStatus::default()
        },
    }
}

/// The update of the service with this spec's name, or else its creation.
pub(crate) fn put(state: &State, spec: ServiceSpec) -> Verb<'static> {
    match state.named::<Service>(spec.name.as_str()) {
        Some(present) => Verb::Update {
            id: present.id,
            version: present.meta.version,
            spec,
        },
        None => Verb::Create(spec),
    }
}

/// The spec of a service that writes a directory of its node at `/data`.
pub(crate) fn with_directory(name: &str, path: &str) -> ServiceSpec {
    let mut spec = with_volumes(name, 1, &["data"]);
    let mount = &mut spec.task.process.container.as_mut().unwrap().mounts[0];
    mount.source = Source::Bind {
        path: path.to_owned(),
        propagation: None,
    };
    mount.target = "/data".to_owned();
    spec
}

/// A spec as a deploy states it for a relative path on a node.
pub(crate) fn with_stated_tie(mut spec: ServiceSpec, node: &str) -> ServiceSpec {
    spec.labels
        .insert(ServiceSpec::DATA_DIRS.to_owned(), "/data".to_owned());
    let pin = format!("node.hostname=={node}").parse().unwrap();
    spec.task.placement.constraints.push(pin);
    spec
}
