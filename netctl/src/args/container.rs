//! Containers of this node as they are typed, by Docker's options.

mod alter;

use std::net::{IpAddr, Ipv6Addr};

use api::cluster::{Container, Mount, MountError, MountKind, NetworkUse, OptionError, TaskSpec};
use api::{
    ContainerPort, ContainerSpec, DetachKeys, Exec, InterfaceSpec, RestartPolicy, parse_size,
};
use clap::builder::NonEmptyStringValueParser;
use clap::{Subcommand, ValueEnum};

use super::managed::{Logs, Names};
use super::service::{
    CapabilityArgs, ContainerLists, ContainerSettings, HealthArgs, Variables, absolute,
    all_variables, env_file, pairs, ports, replace_variables, variable,
};
use super::value::{Pair, label, nano_cpus, network, pids, swap};
use super::{FormatArg, ListArgs};
pub(crate) use alter::{AlterVerb, Connect};

/// Commands for containers of this node.
#[derive(Debug, Subcommand)]
pub(crate) enum ContainerVerb {
    /// List running containers
    #[command(visible_alias = "list", visible_alias = "ps")]
    Ls {
        #[command(flatten)]
        filter: Filter,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Show detailed information on containers
    Inspect {
        /// Container name, ID or ID prefix
        #[arg(required = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
        #[command(flatten)]
        format: FormatArg,
    },
    /// Create and run a container (same as `netctl run`)
    Run(Box<Run>),
    /// Create a container without starting it
    Create(Box<Create>),
    /// Start stopped containers
    Start(Names),
    /// Stop containers, and kill them after a timeout
    Stop(Stop),
    /// Restart containers
    Restart(Stop),
    /// Send a signal to containers
    Kill {
        /// Signal to send
        #[arg(short, long, value_name = "SIGNAL", default_value = "KILL")]
        signal: String,
        #[command(flatten)]
        names: Names,
    },
    /// Pause all processes of containers
    Pause(Names),
    /// Resume paused containers
    Unpause(Names),
    /// Copy files or directories between a container and the local file system
    Cp {
        /// Source: CONTAINER:PATH, or a local path; - for a tar archive from standard input
        #[arg(value_name = "SOURCE")]
        from: String,
        /// Destination: CONTAINER:PATH, or a local path; - for a tar archive to standard output
        #[arg(value_name = "TARGET")]
        to: String,
    },
    /// List files that a container has changed
    Diff {
        /// Container name, ID or ID prefix
        name: String,
        #[command(flatten)]
        list: ListArgs,
    },
    #[command(flatten)]
    Alter(AlterVerb),
    /// Remove stopped containers
    Rm {
        /// Kill and remove running containers
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        names: Names,
    },
    /// Remove all stopped containers
    Prune {
        /// Do not prompt for confirmation
        #[arg(short, long)]
        force: bool,
    },
    /// Wait until containers exit, and print their exit codes
    Wait(Names),
    /// Show the logs of a container
    Logs(Logs),
    /// Attach to the standard input, output and error of a running container
    Attach {
        /// Container name, ID or ID prefix
        name: String,
        #[command(flatten)]
        terminal: Terminal,
    },
    /// Run a command in a container (same as `netctl exec`)
    Exec(ExecArgs),
    /// Show the processes of a container
    Top(TopArgs),
    /// Show resource usage of containers, sampled over one second
    Stats(StatsArgs),
}

/// The container whose processes are listed.
#[derive(Debug, clap::Args)]
pub(crate) struct TopArgs {
    /// Container of this node, or task (web.1): name, ID or ID prefix. A manager reaches the tasks of all nodes
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

/// The containers whose usage is listed.
#[derive(Debug, clap::Args)]
pub(crate) struct StatsArgs {
    /// Containers, tasks (web.1) or, on a manager, services [default: all running containers of this node]
    pub(crate) names: Vec<String>,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

/// Which containers are listed.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Filter {
    /// Include stopped containers
    #[arg(short, long)]
    all: bool,
    /// Include the containers of service tasks
    #[arg(long)]
    pub(crate) tasks: bool,
}

impl Filter {
    /// Whether a container is listed.
    pub(crate) const fn takes(self, container: &api::Container) -> bool {
        self.all || container.state.is_active()
    }
}

/// How containers are stopped.
#[derive(Debug, clap::Args)]
pub(crate) struct Stop {
    /// Stop signal [default: from the container or its image, else SIGTERM]
    #[arg(short, long, value_name = "SIGNAL")]
    pub(crate) signal: Option<String>,
    /// Seconds to wait before killing the container [default: its stop timeout, else 10]
    #[arg(short, long, visible_alias = "timeout", value_name = "SECONDS")]
    pub(crate) time: Option<u64>,
    #[command(flatten)]
    pub(crate) names: Names,
}

/// Options for the terminal of a process.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Terminal {
    /// Key sequence for detaching: a container keeps running, an exec command gets SIGHUP
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q")]
    pub(crate) detach_keys: DetachKeys,
}

/// A further process in a container.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ExecArgs {
    /// Attach standard input to the command
    #[arg(short, long)]
    pub(crate) interactive: bool,
    /// Allocate a pseudo-TTY
    #[arg(short, long)]
    tty: bool,
    /// Give the command all capabilities
    #[arg(long)]
    privileged: bool,
    #[command(flatten)]
    pub(crate) terminal: Terminal,
    /// Set an additional environment variable
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = variable)]
    env: Vec<Variables>,
    /// User name or ID, optionally with a group after a colon
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory of the command
    #[arg(short, long, value_name = "DIRECTORY")]
    workdir: Option<String>,
    /// Container of this node, or task (web.1): name, ID or ID prefix. A manager reaches the tasks of all nodes
    pub(crate) name: String,
    /// Command and arguments
    #[arg(
        required = true,
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "COMMAND"
    )]
    command: Vec<String>,
}

impl ExecArgs {
    /// Converts the arguments to a request.
    pub(crate) fn exec(&self) -> Exec {
        Exec {
            command: self.command.clone(),
            environment: all_variables(self.env.clone()).collect(),
            directory: self.workdir.clone(),
            user: self.user.clone(),
            tty: self.tty,
            privileged: self.privileged,
            id: None,
        }
    }
}

/// When an image is pulled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Pull {
    /// Pull even if the image is on this node
    Always,
    /// Pull only if the image is not on this node
    Missing,
    /// Never pull
    Never,
}

/// A container that starts at once.
#[derive(Debug, clap::Args)]
pub(crate) struct Run {
    /// Run the container in the background and print its ID
    #[arg(short, long)]
    pub(crate) detach: bool,
    #[command(flatten)]
    pub(crate) terminal: Terminal,
    #[command(flatten)]
    pub(crate) create: Create,
}

/// Options of `container create` and `run`.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// Container name, unique on this node [default: random]
    #[arg(long)]
    name: Option<String>,
    /// Keep standard input open and attach to it
    #[arg(short, long)]
    interactive: bool,
    /// Remove the container when it exits
    #[arg(long)]
    rm: bool,
    /// Publish a container port on this node: 8080:80, 127.0.0.1:8080:80, 53:53/udp, a range 8000-8010:80-90, 8000-8010:80 for a free port of that range, or 80 for any free port
    #[arg(short, long, value_name = "PORT", value_parser = published)]
    publish: Vec<Published>,
    /// Mount a volume or host directory: data:/data, /srv:/srv:ro, or /data for an anonymous volume
    #[arg(short, long, value_name = "VOLUME", value_parser = volume)]
    volume: Vec<Mount>,
    /// Mount a tmpfs: /tmp, or with options of mount(8), /tmp:size=64m,mode=1777,uid=1000,exec
    #[arg(long, value_name = "PATH", value_parser = tmpfs)]
    tmpfs: Vec<Mount>,
    /// Connect to a local or attachable cluster network (app, or name=app,alias=db), or use host, container:NAME or none [default: bridge]
    #[arg(long, visible_alias = "net", value_name = "NETWORK", value_parser = network)]
    network: Vec<NetworkUse>,
    /// IP address of the container; local networks only [default: allocated]
    #[arg(long, value_name = "ADDRESS", requires = "network")]
    ip: Option<IpAddr>,
    #[command(flatten)]
    interface: InterfaceArgs,
    /// PID namespace: host, or container:NAME for that of another container [default: private]
    #[arg(long, value_name = "MODE", value_parser = namespace)]
    pid: Option<Namespace>,
    /// IPC namespace: host, or container:NAME for that of another container [default: private]
    #[arg(long, value_name = "MODE", value_parser = namespace)]
    ipc: Option<Namespace>,
    /// Restart policy: no, on-failure, on-failure:3, always or unless-stopped [default: no]
    #[arg(long, value_name = "POLICY", value_parser = restart)]
    restart: Option<(RestartPolicy, u64)>,
    /// Set an environment variable; without =VALUE, take the value from the current environment
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = variable)]
    env: Vec<Variables>,
    /// Read environment variables from a file, one per line; quotes around a value are removed, and --env takes precedence
    #[arg(long, value_name = "FILE", value_parser = env_file)]
    env_file: Vec<Variables>,
    /// Set a container label
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = label)]
    label: Vec<Pair>,
    /// Hostname of the container [default: its short ID]
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// User name or ID, optionally with a group after a colon [default: from the image]
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory [default: from the image]
    #[arg(short, long, value_name = "DIRECTORY")]
    workdir: Option<String>,
    /// Memory limit, such as 64m [default: unlimited]
    #[arg(short, long, value_name = "BYTES", value_parser = parse_size)]
    memory: Option<u64>,
    /// Limit of memory and swap together, such as 1g; -1 for unlimited swap [default: twice --memory]
    #[arg(long, value_name = "BYTES", value_parser = swap, allow_negative_numbers = true, requires = "memory")]
    memory_swap: Option<i64>,
    /// CPU limit, such as 0.5 [default: unlimited]
    #[arg(long, value_name = "CPUS", value_parser = nano_cpus)]
    cpus: Option<u64>,
    /// Maximum processes and threads [default: unlimited]
    #[arg(long, value_name = "NUMBER", value_parser = pids, allow_negative_numbers = true)]
    pids_limit: Option<u64>,
    /// Signal that stops the container [default: from the image, else SIGTERM]
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Seconds to wait after the stop signal before killing the container [default: 10]
    #[arg(long, value_name = "SECONDS")]
    stop_timeout: Option<u64>,
    /// When to pull the image
    #[arg(long, value_name = "WHEN", default_value = "missing")]
    pub(crate) pull: Pull,
    #[command(flatten)]
    capabilities: CapabilityArgs,
    #[command(flatten)]
    settings: ContainerSettings,
    #[command(flatten)]
    lists: ContainerLists,
    #[command(flatten)]
    health: HealthArgs,
    /// Image to run: nginx, or example.com:5000/app:1.2
    pub(crate) image: String,
    /// Command and arguments [default: from the image]
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "COMMAND"
    )]
    command: Vec<String>,
}

impl Create {
    /// Converts the arguments to a spec.
    pub(crate) fn spec(self) -> Result<ContainerSpec, OptionError> {
        let mut task = TaskSpec {
            command: self.command,
            networks: self.network,
            hostname: self.hostname,
            user: self.user,
            directory: self.workdir,
            stop_signal: self.stop_signal,
            stop_grace_ms: self.stop_timeout.map(|it| it.saturating_mul(1000)),
            ..TaskSpec::default()
        };
        task.resources.limit_memory_bytes = self.memory.unwrap_or_default();
        task.resources.limit_nano_cpus = self.cpus.unwrap_or_default();
        task.resources.limit_pids = self.pids_limit.unwrap_or_default();
        task.labels = pairs(self.label).collect();
        let variables = all_variables(self.env_file).chain(all_variables(self.env));
        replace_variables(&mut task.environment, variables.collect());
        self.capabilities.apply(&mut task);
        let (pid, ipc) = (self.pid.unwrap_or_default(), self.ipc.unwrap_or_default());
        let container = task.container.insert(Container {
            image: self.image,
            host_processes: pid.is_host,
            host_ipc: ipc.is_host,
            ..Container::default()
        });
        self.settings.apply(container);
        self.lists.apply(container);
        let binds = self.volume.iter().filter(|it| it.kind == MountKind::Bind);
        let make_directories = binds.filter_map(|it| it.source.clone()).collect();
        container.mounts.extend(self.volume);
        container.mounts.extend(self.tmpfs);
        let (total, memory) = (self.memory_swap.unwrap_or(0), self.memory.unwrap_or(0));
        container.cgroup.set_total_swap(total, (0, memory))?;
        self.health.apply(&mut task);
        let (restart, max_restarts) = self.restart.unwrap_or_default();
        let network = task.networks.first().map(|it| it.network.clone());
        let first = network.clone().unwrap_or_else(|| "bridge".to_owned());
        let interface = Some(self.interface.spec()).filter(|it| !it.is_empty());
        Ok(ContainerSpec {
            name: self.name,
            task,
            interfaces: interface.map(|it| (first, it)).into_iter().collect(),
            make_directories,
            pid_container: pid.container,
            ipc_container: ipc.container,
            ports: self.publish.into_iter().flat_map(|it| it.0).collect(),
            restart,
            max_restarts,
            auto_remove: self.rm,
            open_stdin: self.interactive,
            addresses: network.zip(self.ip).into_iter().collect(),
            ..ContainerSpec::default()
        })
    }
}

/// Settings of a container's interface on its first network, or on the one that it is connected to.
#[derive(Debug, clap::Args)]
struct InterfaceArgs {
    /// IPv6 address of the container; local networks only [default: allocated]
    #[arg(long, value_name = "ADDRESS")]
    ip6: Option<Ipv6Addr>,
    /// MAC address of the container's interface: 02:42:0a:00:00:05 [default: generated]
    #[arg(long, value_name = "ADDRESS")]
    mac_address: Option<String>,
    /// Additional link-local address of the container's interface: 169.254.1.1
    #[arg(long, value_name = "ADDRESS")]
    link_local_ip: Vec<IpAddr>,
    /// Resolve another container by an alias: CONTAINER:ALIAS, or CONTAINER for its own name
    #[arg(long, value_name = "LINK", value_parser = NonEmptyStringValueParser::new())]
    link: Vec<String>,
}

impl InterfaceArgs {
    fn spec(self) -> InterfaceSpec {
        let link = |text: &String| {
            let (container, alias) = text.split_once(':').unwrap_or((text, text));
            (alias.to_owned(), container.to_owned())
        };
        InterfaceSpec {
            mac: self.mac_address,
            link_local: self.link_local_ip,
            links: self.link.iter().map(link).collect(),
            ipv6_address: self.ip6,
            ..InterfaceSpec::default()
        }
    }
}

/// The owner of a namespace; by default the container itself.
#[derive(Clone, Debug, Default)]
struct Namespace {
    is_host: bool,
    container: Option<String>,
}

fn namespace(text: &str) -> Result<Namespace, &'static str> {
    let container = text.strip_prefix("container:").filter(|it| !it.is_empty());
    if container.is_none() && !["host", "private", "shareable"].contains(&text) {
        return Err("expected host, private or container:NAME");
    }
    Ok(Namespace {
        is_host: text == "host",
        container: container.map(str::to_owned),
    })
}

/// The ports of one option.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Published(Vec<ContainerPort>);

/// `8080:80`, with an address before it and a protocol behind it.
fn published(text: &str) -> Result<Published, String> {
    if !text.contains('=') {
        let ports = ContainerPort::from_publish(text);
        return ports.map(Published).map_err(|error| error.to_string());
    }
    let port = |it: api::cluster::Publish| ContainerPort {
        last_port: None,
        address: None,
        port: it.port,
        target: it.target,
        protocol: it.protocol,
    };
    Ok(Published(ports(text)?.0.into_iter().map(port).collect()))
}

/// `SOURCE:TARGET:OPTIONS`. A path may be relative to the current directory.
fn volume(text: &str) -> Result<Mount, String> {
    absolute(Mount::from_volume(text).map_err(|error| error.to_string())?)
}

/// `/tmp:size=64m,mode=1777`
fn tmpfs(text: &str) -> Result<Mount, MountError> {
    let (target, options) = text.split_once(':').unwrap_or((text, ""));
    Mount::from_tmpfs(target, options)
}

/// `on-failure:3`
fn restart(text: &str) -> Result<(RestartPolicy, u64), String> {
    let (policy, most) = match text.split_once(':') {
        Some((policy @ "on-failure", most)) => (policy, most),
        Some(_) => return Err("only on-failure has a number of restarts".to_owned()),
        None => (text, "0"),
    };
    let policy = policy.parse::<RestartPolicy>();
    Ok((
        policy.map_err(|error| error.to_string())?,
        most.parse()
            .map_err(|_| format!("{most} is not a valid number of restarts"))?,
    ))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        run: Run,
    }

    fn spec(line: &str) -> Result<ContainerSpec, OptionError> {
        let words = ["run"].into_iter().chain(line.split(' '));
        Line::try_parse_from(words).unwrap().run.create.spec()
    }

    #[test]
    fn swap_is_stated_together_with_memory() {
        let swap = |total| {
            let spec = spec(&format!("-m 10 --memory-swap {total} box")).ok()?;
            spec.task.container?.cgroup.swap_bytes
        };
        assert_eq!(
            [15, 10, 9, -1].map(swap),
            [Some(5), Some(0), None, Some(-1)]
        );
    }

    #[test]
    fn links_and_namespaces_name_other_containers() {
        let spec = spec("-tid --link db:sql --pid container:db --ipc host box sh").unwrap();
        assert_eq!(spec.interfaces["bridge"].links["sql"], "db");
        assert_eq!(spec.pid_container.as_deref(), Some("db"));
        let container = spec.task.container.unwrap();
        assert!(container.host_ipc && container.tty && spec.open_stdin);
    }

    #[test]
    fn a_directory_of_the_host_may_be_relative() {
        assert!(volume("./x:/x").unwrap().source.unwrap().starts_with('/'));
        assert_eq!(volume("x:/x").unwrap().source.as_deref(), Some("x"));
    }

    #[test]
    fn restarts_may_have_a_limit() {
        assert_eq!(restart("on-failure:3"), Ok((RestartPolicy::OnFailure, 3)));
        assert_eq!(
            restart("unless-stopped"),
            Ok((RestartPolicy::UnlessStopped, 0))
        );
        assert!(restart("always:3").is_err() && restart("often").is_err());
    }
}
