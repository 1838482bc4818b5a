//! Translates subcommands for managed objects into requests.

use std::path::PathBuf;
use std::time::Duration;

use api::cluster::{
    Attaching, Labels, LogQuery, NetworkChange, NetworkSpec, Role, ServiceSpec, SubnetSpec,
};
use api::{Connecting, DataKind, Resource};

use super::{List, Named, Question, named};
use crate::args::managed::{
    Attach, DataVerb, Detach, Logs, NetworkArgs, NetworkVerb, NodeArgs, NodeVerb, ServiceVerb,
    TaskVerb, Tasks,
};
use crate::args::service::Update;
use crate::args::value::Pair;
use crate::output::{Format, Style, TemplateError, Width};

/// A change to managed objects.
#[derive(Debug)]
pub(crate) enum Mutation {
    /// Make a network.
    CreateNetwork(NetworkSpec),
    /// Give a network other subnets.
    UpdateNetwork(String, NetworkChange),
    /// Put a container on one more network.
    Connect(String, Connecting),
    /// Take a container from a network.
    Disconnect(String, String),
    /// Give a node a place on a network.
    Attach(Attaching),
    /// Make a service.
    CreateService {
        /// Spec of the new service.
        spec: Box<ServiceSpec>,
        /// Whether nodes get the login for the registry.
        has_login: bool,
        /// Whether it is so at the end.
        wait: Wait,
    },
    /// Make a secret or config of a file.
    CreateData {
        /// Which of the two.
        collection: DataKind,
        /// Its name.
        name: String,
        /// Notes about it.
        labels: Labels,
        /// File with the contents; `-` is standard input.
        file: PathBuf,
        /// Whether its templates are filled in.
        template: bool,
    },
    /// Change a service.
    UpdateService {
        /// The service's name and the changes.
        update: Box<Update>,
        /// Whether it is so at the end.
        wait: Wait,
    },
    /// Change nodes.
    UpdateNodes(NodeArgs),
    /// Give services so many tasks.
    Scale {
        /// Each, and how many.
        scales: Vec<Pair<u64>>,
        /// Whether they have them at the end.
        wait: Wait,
    },
    /// Make a service what it was before.
    RollBack {
        /// Which.
        name: String,
        /// Whether it is so at the end.
        wait: Wait,
    },
    /// Remove objects of the kind that has this path.
    Remove(Resource, Vec<String>),
    /// Remove nodes that may come back.
    ForceRemoveNodes(Vec<String>),
}

/// Whether a command lasts until what it has ordered is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Until then, or for this time at most.
    ForAll(Option<Duration>),
    /// Until managers have it on record.
    No,
}

impl From<Detach> for Wait {
    fn from(Detach { detach, timeout }: Detach) -> Self {
        if detach {
            Self::No
        } else {
            Self::ForAll(timeout.map(Duration::from_millis))
        }
    }
}

/// Filter for a task list.
#[derive(Debug)]
pub(crate) enum TasksOf {
    /// No filter.
    All,
    /// Those of these services.
    Services(Vec<String>),
    /// Those on these nodes.
    Nodes(Vec<String>),
    /// Those of this stack.
    Stack(String),
}

pub(super) fn networks(verb: NetworkVerb) -> Result<Question, TemplateError> {
    Ok(match verb {
        NetworkVerb::Known(verb) => named(verb, Named::Network, |_all| List::Networks)?,
        NetworkVerb::Create(it) => Question::Mutation(Mutation::CreateNetwork(network(it))),
        NetworkVerb::Update {
            name,
            subnet,
            encrypted,
        } => {
            let change = NetworkChange {
                subnets: subnet,
                encrypted,
            };
            Question::Mutation(Mutation::UpdateNetwork(name, change))
        }
        NetworkVerb::Connect(it) => {
            let container = it.container.clone();
            Question::Mutation(Mutation::Connect(container, it.connecting()))
        }
        NetworkVerb::Disconnect { network, container } => {
            Question::Mutation(Mutation::Disconnect(container, network))
        }
        NetworkVerb::Attach(Attach {
            network,
            name,
            node,
        }) => Question::Mutation(Mutation::Attach(Attaching {
            network,
            node,
            name,
        })),
        NetworkVerb::Detach(of) => {
            Question::Mutation(Mutation::Remove(Resource::Attachment, of.names))
        }
        NetworkVerb::Rm(of) => Question::Mutation(Mutation::Remove(Resource::Network, of.names)),
    })
}

pub(super) fn nodes(verb: NodeVerb) -> Result<Question, TemplateError> {
    let role = |names, role| NodeArgs {
        names,
        role: Some(role),
        ..NodeArgs::default()
    };
    Ok(Question::Mutation(match verb {
        NodeVerb::Known(verb) => return named(verb, Named::Node, |_all| List::Nodes),
        NodeVerb::Ps(tasks) => return tasks_of(tasks, TasksOf::Nodes),
        NodeVerb::Update(change) => Mutation::UpdateNodes(change),
        NodeVerb::Promote(of) => Mutation::UpdateNodes(role(of.names, Role::Manager)),
        NodeVerb::Demote(of) => Mutation::UpdateNodes(role(of.names, Role::Worker)),
        NodeVerb::Rm { of, force: false } => Mutation::Remove(Resource::Node, of.names),
        NodeVerb::Rm { of, force: true } => Mutation::ForceRemoveNodes(of.names),
    }))
}

/// Source of logs.
#[derive(Debug)]
pub(crate) enum LogsOf {
    /// All tasks of a service.
    Service(String),
    /// One task.
    Task(String),
    /// One container of the node.
    Container(String),
    /// These services of a stack, or all of them.
    Stack(String, Vec<String>),
}

/// Output format of logs.
#[derive(Debug)]
pub(crate) struct LogStyle {
    pub(crate) list: Style,
    /// Whether to print the time of each line.
    pub(crate) timestamps: bool,
}

pub(super) fn tasks(verb: TaskVerb) -> Result<Question, TemplateError> {
    match verb {
        TaskVerb::Known(verb) => named(verb, Named::Task, |filter| {
            List::Tasks(TasksOf::All, filter)
        }),
        TaskVerb::Logs(it) => logs(it, LogsOf::Task),
    }
}

pub(super) fn logs(
    args: Logs,
    of: impl FnOnce(String) -> LogsOf,
) -> Result<Question, TemplateError> {
    let wanted = LogQuery {
        follow: args.follow,
        tail: args.tail.0,
        since: args.since,
    };
    let style = LogStyle {
        list: Style {
            format: Format::parse(args.format.as_deref())?,
            quiet: false,
            width: Width::Full,
        },
        timestamps: args.timestamps,
    };
    Ok(Question::Logs(of(args.name), wanted, style))
}

pub(super) fn services(verb: ServiceVerb) -> Result<Question, TemplateError> {
    Ok(Question::Mutation(match verb {
        ServiceVerb::Known(verb) => return named(verb, Named::Service, |_all| List::Services),
        ServiceVerb::Ps(tasks) => return tasks_of(tasks, TasksOf::Services),
        ServiceVerb::Logs(it) => return logs(it, LogsOf::Service),
        ServiceVerb::Create(it) => Mutation::CreateService {
            wait: it.detach.into(),
            has_login: it.with_registry_auth,
            spec: Box::new(it.spec()),
        },
        ServiceVerb::Update(update) => Mutation::UpdateService {
            wait: update.detach.into(),
            update,
        },
        ServiceVerb::Scale { scales, detach } => Mutation::Scale {
            scales,
            wait: detach.into(),
        },
        ServiceVerb::Rollback { name, detach } => Mutation::RollBack {
            name,
            wait: detach.into(),
        },
        ServiceVerb::Rm(of) => Mutation::Remove(Resource::Service, of.names),
    }))
}

pub(super) fn secrets(verb: DataVerb) -> Result<Question, TemplateError> {
    data(verb, DataKind::Secret, (Named::Secret, || List::Secrets))
}

pub(super) fn configs(verb: DataVerb) -> Result<Question, TemplateError> {
    data(verb, DataKind::Config, (Named::Config, || List::Configs))
}

fn data(
    verb: DataVerb,
    collection: DataKind,
    (kind, list): (Named, fn() -> List),
) -> Result<Question, TemplateError> {
    Ok(Question::Mutation(match verb {
        DataVerb::Known(verb) => return named(verb, kind, |_all| list()),
        DataVerb::Create {
            name,
            file,
            label,
            template,
        } => Mutation::CreateData {
            collection,
            name,
            labels: labels(label),
            file,
            template,
        },
        DataVerb::Rm(of) => Mutation::Remove(Resource::Data(collection), of.names),
    }))
}

fn tasks_of(tasks: Tasks, whose: fn(Vec<String>) -> TasksOf) -> Result<Question, TemplateError> {
    let list = List::Tasks(whose(tasks.of.names), tasks.filter);
    Ok(Question::List(list, tasks.list.read()?))
}

fn network(args: NetworkArgs) -> NetworkSpec {
    let mut subnets = args.subnet;
    for SubnetSpec { subnet: range, .. } in args.ip_range {
        // A range that is in none is refused as one that is not in the first.
        let of = subnets.iter().position(|it| it.subnet.contains(range.ip()));
        if let Some(of) = subnets.get_mut(of.unwrap_or_default()) {
            of.range = Some(range);
        }
    }
    let default = (api::ALLOW_FROM.to_owned(), args.allow_from.join(","));
    let default = Some(default).filter(|_| !args.allow_from.is_empty());
    NetworkSpec {
        name: args.name,
        labels: labels(args.label),
        subnets,
        ipv6: args.ipv6,
        internal: args.internal,
        attachable: args.attachable,
        ingress: args.ingress,
        mtu: args.mtu,
        vni: args.vni,
        driver_options: default.into_iter().collect(),
        encrypted: args.encrypted,
        local: args.local,
    }
}

fn labels(pairs: Vec<Pair>) -> Labels {
    pairs.into_iter().map(|it| (it.name, it.value)).collect()
}
