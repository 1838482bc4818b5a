//! The parts of answers that roles below `admin` do not get. A new type of answer does not compile without an entry.
//!
//! Specifications are rebuilt from the fields that `discover` may see, so that a new field starts out hidden.

use api::AccessRole::{self, Discover};
use api::cluster::{self, Mount, TaskSpec};
use api::operations::*;

pub(super) trait Filter {
    fn filter(&mut self, role: AccessRole);
}

macro_rules! unfiltered {
    ($($type:ty),* $(,)?) => {$(
        impl Filter for $type {
            fn filter(&mut self, _: AccessRole) {}
        }
    )*};
}

// The rule of the operation decides about all of the answer.
unfiltered! {
    Canaries, HttpRoutes, HttpCounters, HttpTraffic,
    Block, FloatingAddress, History, NodeMetrics, NodeWork, Overview, ServiceUsage, TaskUsage, TrafficMap, TrafficRow,
    Accepted, Acknowledged, Archive, Authority, Backup, Convergence, Denial, Denials, Departure, DiskSize, DnsAnswer, DnsCounts, DropCount,
    Endpoint, Feed<BuildEvent>, Feed<Catalog>, Feed<CatalogChange>, Feed<LogEvent>, Feed<PullEvent>, FileChange, FileStat, Finding, Flow, Host,
    ImageOutline, JoinTokens, KeyRotation, Member, Membership, Network, NetworkDetail, Node, PolicyRule, PolicySuggestion, Port, ProbeSent, Process,
    ProcessTable, Pruned, Reference, Sighting, Stack, Streams, Token, TokenSecret, Trace, UnlockKey, Usage, Vip,
    String, VolumeOwner, Watched, StackHold, NodeAudit, BackupItem, BackupSnapshot, BackupStatus, Feed<BackupEvent>, RebalanceReport, RestoredCluster, Value,
    Alert, ClusterProblem, Certificate, Proxy, bool, Entered, Mark, StackHistory, StackReport, Option<model::spec::TakeoverRecord>,
}

impl<T: Filter> Filter for Vec<T> {
    fn filter(&mut self, role: AccessRole) {
        self.iter_mut().for_each(|it| it.filter(role));
    }
}

impl Filter for Data {
    fn filter(&mut self, _: AccessRole) {
        self.data = None;
    }
}

/// Implements [`Filter`] for types of which only `discover` gets less.
macro_rules! for_discover {
    ($($type:ty => $hide:expr;)*) => {$(
        impl Filter for $type {
            fn filter(&mut self, role: AccessRole) {
                if role == Discover {
                    $hide(self);
                }
            }
        }
    )*};
}

for_discover! {
    Status => status;
    References => references;
    Service => service;
    Task => task;
    Container => container;
    Image => image;
    Volume => volume;
    Feed<Event> => events;
}

// Texts of errors go, too: they quote commands, addresses and options of mounts.

fn status(status: &mut Status) {
    status.problems.clear();
    status.topology.errors.clear();
}

fn references(references: &mut References) {
    references.secrets.clear();
    references.configs.clear();
}

fn service(service: &mut Service) {
    for spec in service.previous_spec.iter_mut().chain([&mut service.spec]) {
        let all = std::mem::take(spec);
        *spec = ServiceSpec {
            name: all.name,
            labels: all.labels,
            mode: all.mode,
            task: task_spec(all.task),
            endpoint_mode: all.endpoint_mode,
            algorithm: all.algorithm,
            affinity: all.affinity,
            ports: all.ports,
            update: all.update,
            rollback: all.rollback,
            ..ServiceSpec::default()
        };
    }
    service
        .schedule
        .iter_mut()
        .flat_map(|it| &mut it.last)
        .for_each(|it| it.error.clear());
    service.rebalance = None;
    if let Some(canary) = &mut service.canary {
        canary.task = task_spec(std::mem::take(&mut canary.task));
        canary.reason.clear();
    }
    if let Some(update) = &mut service.update {
        update.message.clear();
    }
}

fn task(task: &mut Task) {
    task.command.clear();
    task.error.clear();
    if task.message.starts_with(control::TaskStatus::HEALTH_CHECK) {
        task.message.clear();
    }
    task.spec = task.spec.take().map(|it| Box::new(task_spec(*it)));
}

fn task_spec(all: TaskSpec) -> TaskSpec {
    let mount = |all: Mount| Mount {
        kind: all.kind,
        source: all.source,
        target: all.target,
        read_only: all.read_only,
        ..Mount::default()
    };
    TaskSpec {
        hostname: all.hostname,
        labels: all.labels,
        container: all.container.map(|all| cluster::Container {
            image: all.image,
            mounts: all.mounts.into_iter().map(mount).collect(),
            ..cluster::Container::default()
        }),
        networks: all.networks,
        resources: all.resources,
        restart: all.restart,
        placement: all.placement,
        force: all.force,
        ..TaskSpec::default()
    }
}

fn container(container: &mut Container) {
    container.command.clear();
    container.error.clear();
    container.health_tests.last.clear();
    container.log_path.clear();
    let all = std::mem::take(&mut container.spec);
    container.spec = ContainerSpec {
        name: all.name,
        task: task_spec(all.task),
        addresses: all.addresses,
        ports: all.ports,
        exposed: all.exposed,
        restart: all.restart,
        max_restarts: all.max_restarts,
        ..ContainerSpec::default()
    };
}

fn image(image: &mut Image) {
    image.entrypoint.clear();
    image.command.clear();
    image.environment.clear();
    image.comment.clear();
    image.history.clear();
    image.config = None;
}

fn volume(volume: &mut Volume) {
    volume.options.clear();
    if let Some(ownership) = &mut volume.ownership {
        ownership.error = None;
    }
}

fn events(events: &mut Feed<Event>) {
    events.edit_each(|event| {
        event.message.clear();
        if ["secret", "config", "request"].contains(&event.kind.as_str()) {
            event.attributes.clear();
        }
        if event.kind == "request" {
            event.id.clear();
        }
        // `exec_start: COMMAND`
        if event.action.starts_with("exec_")
            && let Some(end) = event.action.find(':')
        {
            event.action.truncate(end);
        }
    });
}
