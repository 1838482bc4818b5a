//! The keys under which the index lists an object, and the sums to which it adds.
//!
//! Both follow from the object alone. A key may list more objects than a rule needs, but never fewer.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use model::spec::policy::Policy;
use model::spec::{Labels, ServiceSpec, Source, TaskSpec, unnamed_volume};
use model::{Id, Port, Protocol};

use crate::object::{
    Kind, LoadState, Object, Published, STACK_LABEL, Service, Task, TaskState, Volume,
};
use crate::quotas::{AUTOMATIC_RANGE, OF_CLUSTER};

/// A property by which objects are found.
#[derive(Clone, Copy, Debug, Hash)]
pub enum Key<'a> {
    /// Services, networks, secrets and configs with this label and value; of services also with it on their containers. Left ties
    /// have the label of their stack.
    Label(&'a str, &'a str),
    /// Services, and tasks that have not ended, on a network.
    Network(Id),
    /// Services that state or have a published number, and tasks that have it in place of their service's.
    Port(Port, Protocol),
    /// Services that use a secret or a config.
    Data(Id),
    /// Services and networks with this pattern in their list of clients.
    Client(&'a str),
    /// Services, tasks and histories of stacks that name a volume. A service counts with its previous spec.
    Volume(&'a str),
    /// Services and tasks with a template for a volume's name that begins with this text.
    VolumeTemplate(&'a str),
    /// Volumes that name a node in any role.
    Node(Id),
    /// Volumes of which a task is a user.
    User(Id),
    /// Volumes that a service with this name has left, and data of nodes that it writes.
    Service(&'a str),
    /// Data of the nodes with this host name.
    Host(&'a str),
    /// Global services and jobs.
    Global,
    /// Services that share the network of another one.
    Guest,
    /// Services with a volume that has options.
    Device,
    /// Services with a route for this host and path.
    Route(&'a str, &'a str),
    /// Services with routes.
    Routed,
    /// Services with the record of a canary.
    Canary,
    /// Services with ties.
    Tied,
    /// Tasks that are not to run, and that a node still has.
    Ending,
    /// Tasks without a service.
    Standalone,
    /// The ingress network.
    Ingress,
    /// Volumes that move, arrive, return, or have a user that may not start yet.
    Unsettled,
    /// Volumes that may have a problem: with a failed move, a second copy, or a backup or restore that is due or has failed.
    Notable,
    /// Histories of stacks with the rules of ports from format 9.
    LeftPorts,
}

/// A running sum over all objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sum {
    /// The use of a limit of the cluster, by its position, apart from the tasks of global services.
    Quota(usize),
    /// The use that each node adds to that.
    QuotaPerNode(usize),
    /// Ports that are automatic, or stated in the range of those.
    AutomaticRange(Protocol),
    /// Tasks that have not ended, with addresses on a network.
    Endpoints(Id),
    /// Services that name a network.
    Services(Id),
    /// Services with a port in ingress mode, or with a route.
    Publishing,
    /// Tasks of a service that run, and are to go on.
    Serving(Id),
    /// Services without such a task that name a network.
    Unserved(Id),
}

impl Key<'_> {
    /// The index has only digests, so that an entry needs no memory of its own. They are neither stored nor sent.
    pub(super) fn digest(self, kind: Kind) -> u64 {
        let mut hasher = DefaultHasher::new();
        (kind, self).hash(&mut hasher);
        hasher.finish()
    }
}

type Add<'a> = &'a mut dyn FnMut(Key<'_>);

/// The digests of an object's keys, sorted.
pub(super) fn digests(object: &Object) -> Vec<u64> {
    let (kind, mut all) = (object.kind(), Vec::new());
    let add: Add<'_> = &mut |key| all.push(key.digest(kind));
    match object {
        Object::Service(service) => of_service(service, add),
        Object::Task(task) => of_task(task, add),
        Object::Volume(volume) => of_volume(volume, add),
        Object::Network(network) => {
            of_labels(&network.spec.labels, add);
            let rules = Policy::of_network(&network.spec).unwrap_or_default();
            for rule in rules.iter().flatten() {
                rule.peer
                    .patterns()
                    .iter()
                    .for_each(|pattern| add(Key::Client(pattern)));
            }
            flags([(network.spec.ingress, Key::Ingress)], add);
        }
        Object::Secret(secret) => of_labels(&secret.spec.labels, add),
        Object::Config(config) => of_labels(&config.spec.labels, add),
        Object::StackHistory(history) => {
            let volumes = history.volume_groups.iter().flatten();
            volumes.for_each(|name| add(Key::Volume(name)));
            flags([(!history.removed_ports.is_empty(), Key::LeftPorts)], add);
        }
        Object::LeftTies(left) => left
            .stack
            .iter()
            .for_each(|stack| add(Key::Label(STACK_LABEL, stack))),
        Object::NodeData(data) => {
            add(Key::Host(&data.node));
            data.services
                .iter()
                .for_each(|name| add(Key::Service(name)));
        }
        Object::Cluster(_)
        | Object::Node(_)
        | Object::ApiToken(_)
        | Object::NodeContainers(_)
        | Object::Edge(_)
        | Object::NodeVolumes(_)
        | Object::TaskEndings(_)
        | Object::SavedRevision(_)
        | Object::PortRule(_)
        | Object::Alert(_)
        | Object::Proxy(_)
        | Object::AcmeAccount(_)
        | Object::Certificate(_)
        | Object::ProblemRecord(_)
        | Object::Takeover(_) => {}
    }
    all.sort_unstable();
    all.dedup();
    all
}

fn flags<const N: usize>(all: [(bool, Key<'_>); N], add: Add<'_>) {
    all.into_iter()
        .filter(|(holds, _)| *holds)
        .for_each(|(_, key)| add(key));
}

fn of_labels(labels: &Labels, add: Add<'_>) {
    labels
        .iter()
        .for_each(|(name, value)| add(Key::Label(name, value)));
}

fn of_service(service: &Service, add: Add<'_>) {
    let (spec, process) = (&service.spec, &service.spec.task.process);
    of_labels(&spec.labels, add);
    of_labels(&process.labels, add);
    spec.task
        .networks
        .iter()
        .for_each(|used| add(Key::Network(used.network)));
    let stated = spec
        .endpoint
        .ports
        .iter()
        .filter_map(|port| Some((port.published?, port.protocol)));
    let allocated = service
        .endpoint
        .ports
        .iter()
        .map(|port| (port.port, port.spec.protocol));
    stated
        .chain(allocated)
        .for_each(|(port, protocol)| add(Key::Port(port, protocol)));
    let routes = spec.routes();
    for route in &routes {
        add(Key::Route(&route.host, &route.path));
    }
    let of_canary = service.live_canary().map(|canary| &canary.task.process);
    for process in of_canary.into_iter().chain([process]) {
        let files = process.secrets.iter().chain(&process.configs);
        files.for_each(|file| add(Key::Data(file.id)));
    }
    for rule in Policy::of_service(spec)
        .unwrap_or_default()
        .from
        .iter()
        .flatten()
    {
        rule.peer
            .patterns()
            .iter()
            .for_each(|pattern| add(Key::Client(pattern)));
    }
    of_mounts(&spec.task, add);
    service
        .previous
        .iter()
        .for_each(|previous| of_mounts(&previous.task, add));
    for path in &service.unnamed_volumes {
        add(Key::Volume(&unnamed_volume(
            spec.name.as_str(),
            service.volume_holder(),
            path,
        )));
    }
    let mut mounts = process
        .container
        .iter()
        .flat_map(|container| &container.mounts);
    let has_device = mounts.any(
        |mount| matches!(&mount.source, Source::Volume { options, .. } if !options.is_empty()),
    );
    flags(
        [
            (spec.mode.is_global(), Key::Global),
            (spec.task.network_provider().is_some(), Key::Guest),
            (has_device, Key::Device),
            (!routes.is_empty(), Key::Routed),
            (service.canary.is_some(), Key::Canary),
            (!service.ties.is_empty(), Key::Tied),
        ],
        add,
    );
}

fn of_mounts(task: &TaskSpec, add: Add<'_>) {
    let mounts = task
        .process
        .container
        .iter()
        .flat_map(|container| &container.mounts);
    for name in mounts.filter_map(model::spec::Mount::volume_name) {
        // `{{-` removes the white space before it.
        add(name
            .split_once("{{")
            .map_or(Key::Volume(name), |(start, _)| {
                Key::VolumeTemplate(start.trim_end())
            }));
    }
}

fn of_task(task: &Task, add: Add<'_>) {
    of_mounts(&task.spec, add);
    flags([(!task.slot.has_service(), Key::Standalone)], add);
    if task.status.state.has_ended() {
        return;
    }
    let stated = task.spec.networks.iter().map(|used| used.network);
    let attached = task.attachments.iter().map(|attachment| attachment.network);
    stated
        .chain(attached)
        .for_each(|network| add(Key::Network(network)));
    let own = task
        .endpoint
        .ports
        .iter()
        .filter(|port| port.stands_for().is_some());
    own.for_each(|port: &Published| add(Key::Port(port.port, port.spec.protocol)));
    flags(
        [(
            !task.is_wanted() && task.status.state >= TaskState::Assigned,
            Key::Ending,
        )],
        add,
    );
}

fn of_volume(volume: &Volume, add: Add<'_>) {
    let roles = [
        volume.owner,
        volume.moving.as_ref().map(|moving| moving.to),
        volume.arrival.map(|arrival| arrival.from),
    ];
    let copies = volume
        .superseded
        .iter()
        .chain(&volume.contender)
        .map(|copy| copy.node);
    let users = volume.users.values().map(|user| user.node);
    roles
        .into_iter()
        .flatten()
        .chain(copies)
        .chain(users)
        .for_each(|node| add(Key::Node(node)));
    volume.users.keys().for_each(|task| add(Key::User(*task)));
    let removed = volume.left_by.iter().map(|removed| &removed.name);
    removed
        .chain(&volume.services)
        .for_each(|name| add(Key::Service(name)));
    let is_unsettled = volume.moving.is_some()
        || volume.arrival.is_some()
        || volume.returned.is_some()
        || volume.users.values().any(|user| !user.may_start);
    let backup = &volume.backup;
    let is_notable = volume.failure.is_some()
        || volume.contender.is_some()
        || volume.is_restored
        || backup.awaits_restore
        || backup.load != LoadState::Done
        || backup.due.is_some()
        || !backup.error.is_empty();
    flags(
        [(is_unsettled, Key::Unsettled), (is_notable, Key::Notable)],
        add,
    );
}

/// The parts that an object has in sums, apart from [`Sum::Unserved`].
pub(super) fn terms(object: &Object) -> Vec<(Sum, u64)> {
    let mut all = Vec::new();
    if let Object::Service(service) = object {
        let spec = &service.spec;
        for (quota, (_, _, measure)) in OF_CLUSTER.iter().enumerate() {
            let fixed = measure(spec, 0);
            all.push((Sum::Quota(quota), fixed));
            all.extend(
                spec.mode
                    .is_global()
                    .then(|| (Sum::QuotaPerNode(quota), measure(spec, 1) - fixed)),
            );
        }
        for protocol in [Protocol::Tcp, Protocol::Udp] {
            let ports = spec.endpoint.ports.iter().filter(|port| {
                port.protocol == protocol
                    && port
                        .published
                        .is_none_or(|number| AUTOMATIC_RANGE.contains(&number.get()))
            });
            all.push((Sum::AutomaticRange(protocol), ports.count() as u64));
        }
        all.extend(networks(spec).map(|network| (Sum::Services(network), 1)));
        all.push((Sum::Publishing, spec.needs_ingress().into()));
    }
    if let Object::Task(task) = object
        && !task.status.state.has_ended()
    {
        let networks = distinct(task.attachments.iter().map(|attachment| attachment.network));
        all.extend(networks.map(|network| (Sum::Endpoints(network), 1)));
        all.extend(task.is_serving().then_some((Sum::Serving(task.service), 1)));
    }
    all.retain(|(_, value)| *value > 0);
    all
}

/// The networks of a spec, each once: releases before 0.8.0 have stored specs with a network twice.
pub(super) fn networks(spec: &ServiceSpec) -> impl Iterator<Item = Id> {
    distinct(spec.task.networks.iter().map(|used| used.network))
}

fn distinct<I: Iterator<Item = Id> + Clone>(all: I) -> impl Iterator<Item = Id> {
    let earlier = all.clone();
    let first = all
        .enumerate()
        .filter(move |(index, id)| earlier.clone().take(*index).all(|other| other != *id));
    first.map(|(_, id)| id)
}
