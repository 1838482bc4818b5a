//! The command line as it is meant.

mod cluster;
mod edge;
mod managed;
mod policy;
mod stack;
mod token;
mod traffic;

pub(crate) use cluster::ClusterRequest;
pub(crate) use edge::EdgeRequest;
pub(crate) use managed::{LogStyle, LogsOf, Mutation, TasksOf, Wait};
pub(crate) use policy::PolicyRequest;
pub(crate) use stack::{Builds, StackRequest};
pub(crate) use token::TokenRequest;
pub(crate) use traffic::TrafficRequest;

use std::ffi::OsString;
use std::path::PathBuf;

use api::HistoryQuery;
use api::cluster::LogQuery;

use crate::args::container::{self, ContainerVerb, StatsArgs, TopArgs};
use crate::args::image::ImageVerb;
use crate::args::monitoring::{Events, Ui};
use crate::args::volume::VolumeVerb;
use crate::args::watch::Watch;
use crate::args::{
    Args, DnsVerb, DropVerb, EndpointVerb, FlowVerb, FormatArg, KeyVerb, ListArgs, MemberVerb,
    Noun, PortVerb, Verbs,
};
use crate::noun::{dns, doctor, drops, endpoint, flow, port, task, trace, vip};
use crate::output::{Format, Style, TemplateError, Width};

/// A question to one netd.
#[derive(Debug)]
pub(crate) struct Request {
    /// Where it listens.
    pub(crate) socket: PathBuf,
    /// Whether an old answer is better than none.
    pub(crate) stale: bool,
    /// Where those of other nodes do.
    pub(crate) others: Vec<PathBuf>,
    /// The operation to run.
    pub(crate) question: Question,
}

/// An operation and its output format.
#[derive(Debug)]
pub(crate) enum Question {
    /// The node as a whole.
    Status(Format),
    /// A list, once.
    List(List, Style),
    /// Objects by name.
    Inspect(Named, Vec<String>, Format),
    /// Logs of a service or task.
    Logs(LogsOf, LogQuery, LogStyle),
    /// Flows, until interrupted.
    WatchFlows(flow::Filter, Style),
    /// Drops, until interrupted.
    WatchDrops(drops::Filter, Style),
    /// A template over the catalog, until interrupted.
    Render(Watch),
    /// Past events; with `true` also new ones, until interrupted.
    Events(HistoryQuery, bool, Style),
    /// The web UI, until interrupted.
    Ui(Ui),
    /// Host checks.
    Doctor(doctor::Filter, Style),
    /// A DNS lookup.
    Resolve(dns::Lookup, Format),
    /// DNS query counters.
    DnsCounts(Format),
    /// Something that all nodes are to do.
    Change(Change, Format),
    /// Something that managers are to do.
    Mutation(Mutation),
    /// Something about the cluster as a whole, or the node's place in it.
    Cluster(ClusterRequest),
    /// Something about a stack.
    Stack(Box<StackRequest>, Format),
    /// Something about images of the node.
    Image(ImageVerb),
    /// Something about volumes of the node.
    Volume(VolumeVerb),
    /// Something about containers of the node.
    Container(ContainerVerb),
    /// Something about the network policy.
    Policy(PolicyRequest),
    /// The traffic map.
    Traffic(TrafficRequest),
    /// Something about floating addresses or blocked clients.
    Edge(EdgeRequest),
    /// Something about API tokens.
    Token(TokenRequest),
    /// A packet trace.
    Trace(trace::Ends, Format),
    /// Nothing: the completion script of this shell.
    Completion(clap_complete::Shell),
    /// Writes the manual into this directory; no netd is asked.
    Manual(PathBuf),
}

/// A list.
#[derive(Debug)]
pub(crate) enum List {
    /// Every network.
    Networks,
    /// These endpoints.
    Endpoints(endpoint::Filter),
    /// These VIPs.
    Vips(vip::Filter),
    /// These published ports.
    Ports(port::Filter),
    /// These flows.
    Flows(flow::Filter),
    /// These drop reasons.
    Drops(drops::Filter),
    /// Every member of the cluster.
    Members,
    /// Convergence of each node's records.
    Convergence,
    /// Every node that managers know.
    Nodes,
    /// Every service.
    Services,
    /// Every stack.
    Stacks,
    /// The services of a stack.
    StackServices(String),
    /// These tasks.
    Tasks(TasksOf, task::Filter),
    /// Every secret.
    Secrets,
    /// Every config.
    Configs,
    /// Every volume.
    Volumes,
    /// Every image.
    Images,
    /// These containers.
    Containers(container::Filter),
    /// The processes of a container.
    Processes(String),
    /// Files that a container has changed.
    Changes(String),
    /// Resource usage of these containers, or of all.
    Usage(Vec<String>),
}

/// A kind of object that has names.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Named {
    /// A network.
    Network,
    /// An endpoint.
    Endpoint,
    /// A VIP, by its service.
    Vip,
    /// A member of the cluster.
    Member,
    /// A node that managers know.
    Node,
    /// A service.
    Service,
    /// A task.
    Task,
    /// A secret.
    Secret,
    /// A config.
    Config,
    /// A volume.
    Volume,
    /// An image.
    Image,
    /// A container.
    Container,
}

/// Something that all nodes are to do.
#[derive(Debug)]
pub(crate) enum Change {
    /// Give this endpoint no new flows.
    Drain(String),
    /// Give it new flows again.
    Ready(String),
    /// Take another key.
    RotateKey,
    /// Forget the node that is asked.
    Leave,
}

impl Request {
    /// Reads what was typed, with these variables of the environment for what was not. `width` is
    /// how long the sentences of a list may be unless all of them is asked for.
    pub(crate) fn new(
        args: Args,
        variable: impl Fn(&str) -> Option<OsString>,
        width: Width,
    ) -> Result<Self, TemplateError> {
        let mut sockets = args.socket.into_iter();
        let socket = sockets
            .next()
            .or_else(|| from_environment(variable))
            .unwrap_or_else(|| api::path::SOCKET.into());
        let question = match args.noun {
            Noun::Status { format } => Question::Status(format.read()?),
            Noun::Cluster(verb) => Question::Cluster(cluster::request(verb)?),
            Noun::Node(verb) => managed::nodes(verb)?,
            Noun::Stack(verb) => stack::question(verb)?,
            Noun::Service(verb) => managed::services(verb)?,
            Noun::Task(verb) => managed::tasks(verb)?,
            Noun::Network(verb) => managed::networks(verb)?,
            Noun::Image(ImageVerb::Known(verb)) => named(verb, Named::Image, |_all| List::Images)?,
            Noun::Image(verb) => Question::Image(verb),
            Noun::Volume(VolumeVerb::Known(verb)) => {
                named(verb, Named::Volume, |_all| List::Volumes)?
            }
            Noun::Volume(verb) => Question::Volume(verb),
            Noun::Run(run) => Question::Container(ContainerVerb::Run(run)),
            Noun::Exec(exec) => Question::Container(ContainerVerb::Exec(exec)),
            Noun::Stats(it) => containers(ContainerVerb::Stats(it))?,
            Noun::Top(it) => containers(ContainerVerb::Top(it))?,
            Noun::Events(it) => events(it)?,
            Noun::Ui(it) => Question::Ui(it),
            Noun::Container(verb) => containers(verb)?,
            Noun::Secret(verb) => managed::secrets(verb)?,
            Noun::Config(verb) => managed::configs(verb)?,
            Noun::Policy(verb) => Question::Policy(policy::request(verb)?),
            Noun::Traffic {
                stack,
                watch,
                format,
            } => Question::Traffic(traffic::request(stack, watch, format.as_deref())?),
            Noun::Address(verb) => Question::Edge(edge::addresses(verb)?),
            Noun::Block(verb) => Question::Edge(edge::blocks(verb)?),
            Noun::Token(verb) => Question::Token(token::request(verb)?),
            Noun::Endpoint(verb) => endpoints(verb)?,
            Noun::Vip(verb) => named(verb, Named::Vip, List::Vips)?,
            Noun::Port(PortVerb::Ls { filter, list }) => {
                Question::List(List::Ports(filter), list.read()?)
            }
            Noun::Flow(verb) => flows(verb)?,
            Noun::Drop(verb) => dropped(verb, width)?,
            Noun::Member(verb) => members(verb)?,
            Noun::Convergence { list } => Question::List(List::Convergence, list.read()?),
            Noun::Dns(DnsVerb::Query { lookup, format }) => {
                Question::Resolve(lookup, format.read()?)
            }
            Noun::Dns(DnsVerb::Counts { format }) => Question::DnsCounts(format.read()?),
            Noun::Key(KeyVerb::Rotate { format }) => {
                Question::Change(Change::RotateKey, format.read()?)
            }
            Noun::Doctor { filter, format } => Question::Doctor(
                filter,
                Style {
                    format: format.read()?,
                    quiet: false,
                    width: Width::Full,
                },
            ),
            Noun::Trace { ends, format } => Question::Trace(ends, format.read()?),
            Noun::Watch(options) => Question::Render(options),
            Noun::Completion { shell } => Question::Completion(shell),
            Noun::Manual { directory } => Question::Manual(directory),
        };
        Ok(Self {
            socket,
            stale: args.stale,
            others: sockets.collect(),
            question,
        })
    }
}

fn from_environment(variable: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    ["NETD_HOST", "NETCTL_SOCKET", "NETD_SOCKET"]
        .into_iter()
        .filter_map(variable)
        .find(|path| !path.is_empty())
        .map(PathBuf::from)
}

fn named<F: clap::Args>(
    verb: Verbs<F>,
    kind: Named,
    list: impl Fn(F) -> List,
) -> Result<Question, TemplateError> {
    Ok(match verb {
        Verbs::Ls {
            filter,
            list: style,
        } => Question::List(list(filter), style.read()?),
        Verbs::Inspect { names, format } => Question::Inspect(kind, names, format.read()?),
    })
}

fn containers(verb: ContainerVerb) -> Result<Question, TemplateError> {
    if let ContainerVerb::Ls { filter, list } = verb {
        return Ok(Question::List(List::Containers(filter), list.read()?));
    }
    if let ContainerVerb::Inspect { names, format } = verb {
        return Ok(Question::Inspect(Named::Container, names, format.read()?));
    }
    if let ContainerVerb::Top(TopArgs { name, list }) = verb {
        return Ok(Question::List(List::Processes(name), list.read()?));
    }
    if let ContainerVerb::Diff { name, list } = verb {
        return Ok(Question::List(List::Changes(name), list.read()?));
    }
    if let ContainerVerb::Stats(StatsArgs { names, list }) = verb {
        return Ok(Question::List(List::Usage(names), list.read()?));
    }
    if let ContainerVerb::Logs(it) = verb {
        return managed::logs(it, LogsOf::Container);
    }
    Ok(Question::Container(verb))
}

fn events(args: Events) -> Result<Question, TemplateError> {
    let query = args.query();
    let style = Style {
        format: args.format.read()?,
        quiet: false,
        width: Width::Full,
    };
    Ok(Question::Events(query, args.watch, style))
}

fn endpoints(verb: EndpointVerb) -> Result<Question, TemplateError> {
    Ok(match verb {
        EndpointVerb::Known(verb) => named(verb, Named::Endpoint, List::Endpoints)?,
        EndpointVerb::Drain(it) => Question::Change(Change::Drain(it.name), it.format.read()?),
        EndpointVerb::Ready(it) => Question::Change(Change::Ready(it.name), it.format.read()?),
    })
}

fn members(verb: MemberVerb) -> Result<Question, TemplateError> {
    Ok(match verb {
        MemberVerb::Known(verb) => named(verb, Named::Member, |_all| List::Members)?,
        MemberVerb::Leave { format } => Question::Change(Change::Leave, format.read()?),
    })
}

fn flows(verb: FlowVerb) -> Result<Question, TemplateError> {
    let FlowVerb::Ls {
        filter,
        format,
        watch,
    } = verb;
    let style = Style {
        format: format.read()?,
        quiet: false,
        width: Width::Full,
    };
    Ok(if watch {
        Question::WatchFlows(filter, style)
    } else {
        Question::List(List::Flows(filter), style)
    })
}

fn dropped(verb: DropVerb, width: Width) -> Result<Question, TemplateError> {
    let DropVerb::Ls {
        filter,
        list,
        watch,
    } = verb;
    let mut style = list.read()?;
    if width == Width::Full {
        style.width = width;
    }
    Ok(if watch {
        Question::WatchDrops(filter, style)
    } else {
        Question::List(List::Drops(filter), style)
    })
}

impl FormatArg {
    fn read(&self) -> Result<Format, TemplateError> {
        Format::parse(self.format.as_deref())
    }
}

impl ListArgs {
    fn read(&self) -> Result<Style, TemplateError> {
        Ok(Style {
            format: self.format.read()?,
            quiet: self.quiet,
            width: if self.no_trunc {
                Width::Full
            } else {
                Width::Short
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{CommandFactory, Parser};

    #[test]
    fn the_command_line_is_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn the_socket_is_taken_from_the_nearest_place() {
        let both = |name: &str| Some(OsString::from(format!("/{name}")));
        let netd = |name: &str| (name == "NETD_SOCKET").then(|| "/netd".into());
        let empty = |_: &str| Some(OsString::new());
        assert_eq!(socket(&["--socket", "/typed"], both), "/typed");
        assert_eq!(socket(&[], both), "/NETD_HOST");
        let sockets = |name: &str| both(name).filter(|_| name != "NETD_HOST");
        assert_eq!(socket(&[], sockets), "/NETCTL_SOCKET");
        assert_eq!(socket(&[], netd), "/netd");
        assert_eq!(socket(&[], empty), api::path::SOCKET);
        assert_eq!(socket(&[], |_| None), api::path::SOCKET);
    }

    #[test]
    fn the_socket_may_be_named_behind_the_verb() {
        let args = Args::try_parse_from(["netctl", "vip", "ls", "--socket", "/x"]).unwrap();
        assert_eq!(args.socket, [PathBuf::from("/x")]);
    }

    #[test]
    fn what_cannot_be_meant_is_refused() {
        for line in [
            "",
            "vip",
            "vip inspect",
            "network inspect --format json",
            "network ls extra",
            "network ls -q --format json",
            "flow ls --state open",
            "flow ls --client nowhere",
            "port ls --protocol sctp",
            "status --watch",
            "port inspect 80",
            "endpoint drain",
            "endpoint ready web-1 web-2",
            "endpoint drain web-1 --node n1",
            "member leave n1",
            "convergence ls",
            "dns query",
            "dns query web --type",
            "key",
        ] {
            let words = ["netctl"].into_iter().chain(line.split_whitespace());
            let error = Args::try_parse_from(words).unwrap_err();
            assert_eq!(error.exit_code(), 2, "{line:?}");
        }
    }

    #[test]
    fn a_template_that_is_none_is_refused_before_anything_is_asked() {
        let args = Args::try_parse_from(["netctl", "vip", "ls", "--format", "{{.ID"]).unwrap();
        assert!(Request::new(args, |_| None, Width::Short).is_err());
    }

    #[test]
    fn drops_are_cut_on_terminals_only() {
        let width = |line: &str, width| {
            let args = Args::try_parse_from(line.split(' ')).unwrap();
            let question = Request::new(args, |_| None, width).unwrap().question;
            let (Question::List(_, style) | Question::WatchDrops(_, style)) = question else {
                panic!("{line}: {question:?}");
            };
            style.width
        };
        assert_eq!(width("netctl drop ls", Width::Short), Width::Short);
        assert_eq!(width("netctl drop ls", Width::Full), Width::Full);
        assert_eq!(width("netctl drop ls --watch", Width::Full), Width::Full);
        assert_eq!(
            width("netctl drop ls --no-trunc", Width::Short),
            Width::Full
        );
    }

    fn socket(typed: &[&str], variable: impl Fn(&str) -> Option<OsString>) -> String {
        let words = ["netctl", "status"].iter().chain(typed);
        let args = Args::try_parse_from(words).unwrap();
        let request = Request::new(args, variable, Width::Short).unwrap();
        request.socket.into_os_string().into_string().unwrap()
    }
}
