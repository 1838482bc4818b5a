//! Containers of this node as they are typed, by Docker's options.

mod alter;

use std::net::IpAddr;

use api::cluster::{Mount, MountError, MountKind, NetworkUse, TaskSpec};
use api::{ContainerPort, ContainerSpec, DetachKeys, Exec, RestartPolicy, parse_size};
use clap::builder::NonEmptyStringValueParser;
use clap::{Subcommand, ValueEnum};

use super::managed::{Logs, Names};
use super::service::{
    CapabilityArgs, ContainerLists, HealthArgs, Variables, all_variables, env_file, ports,
    replace_variables, variable, words,
};
use super::value::{Pair, label, nano_cpus, network};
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
    Top {
        /// Container or task on this node: name, ID or ID prefix
        name: String,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Show resource usage of containers, sampled over one second
    Stats {
        /// Containers or tasks on this node [default: all running containers]
        names: Vec<String>,
        #[command(flatten)]
        list: ListArgs,
    },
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
    /// Container or task on this node: name, ID or ID prefix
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
    /// Allocate a pseudo-TTY
    #[arg(short, long)]
    tty: bool,
    /// Remove the container when it exits
    #[arg(long)]
    rm: bool,
    /// Publish a container port on this node: 8080:80, 127.0.0.1:8080:80, 53:53/udp, a range 8000-8010:80-90, or 80 for a free host port
    #[arg(short, long, value_name = "PORT", value_parser = published)]
    publish: Vec<Published>,
    /// Mount a volume or host directory: data:/data, /srv:/srv:ro, or /data for an anonymous volume
    #[arg(short, long, value_name = "VOLUME", value_parser = volume)]
    volume: Vec<Mount>,
    /// Mount a tmpfs: /tmp, or /tmp:size=64m,mode=1777
    #[arg(long, value_name = "PATH", value_parser = tmpfs)]
    tmpfs: Vec<Mount>,
    /// Connect to a local or attachable cluster network (app, or name=app,alias=db), or use host, container:NAME or none [default: bridge]
    #[arg(long, visible_alias = "net", value_name = "NETWORK", value_parser = network)]
    network: Vec<NetworkUse>,
    /// IP address of the container; local networks only [default: allocated]
    #[arg(long, value_name = "ADDRESS", requires = "network")]
    ip: Option<IpAddr>,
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
    /// Override the image's entrypoint with a command and its arguments; empty for none
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Mount the container's root file system read-only
    #[arg(long)]
    read_only: bool,
    /// Run an init process that forwards signals and reaps children
    #[arg(long)]
    init: bool,
    /// Memory limit, such as 64m [default: unlimited]
    #[arg(short, long, value_name = "BYTES", value_parser = parse_size)]
    memory: Option<u64>,
    /// CPU limit, such as 0.5 [default: unlimited]
    #[arg(long, value_name = "CPUS", value_parser = nano_cpus)]
    cpus: Option<u64>,
    /// Maximum processes and threads [default: unlimited]
    #[arg(long, value_name = "NUMBER")]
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
    pub(crate) fn spec(self) -> ContainerSpec {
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
        let labels = self.label.into_iter().map(|it| (it.name, it.value));
        task.labels = labels.collect();
        let variables = all_variables(self.env_file).chain(all_variables(self.env));
        replace_variables(&mut task.environment, variables.collect());
        self.capabilities.apply(&mut task);
        self.lists.apply(&mut task);
        let container = task.container.get_or_insert_default();
        container.image = self.image;
        container.entrypoint = self.entrypoint.as_deref().map(words);
        container.read_only = self.read_only;
        container.init = self.init;
        container.tty = self.tty;
        container.mounts.extend(self.volume);
        container.mounts.extend(self.tmpfs);
        self.health.apply(&mut task);
        let (restart, max_restarts) = self.restart.unwrap_or_default();
        let network = task.networks.first().map(|it| it.network.clone());
        ContainerSpec {
            name: self.name,
            task,
            ports: self.publish.into_iter().flat_map(|it| it.0).collect(),
            restart,
            max_restarts,
            auto_remove: self.rm,
            open_stdin: self.interactive,
            addresses: network.zip(self.ip).into_iter().collect(),
            ..ContainerSpec::default()
        }
    }
}

/// The ports of one option.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Published(Vec<ContainerPort>);

/// `8080:80`, with an address before it and a protocol behind it.
fn published(text: &str) -> Result<Published, String> {
    let (address, rest) = match text
        .strip_prefix('[')
        .and_then(|text| text.split_once("]:"))
    {
        Some((address, rest)) => (Some(address), rest),
        None if text.matches(':').count() == 2 => {
            let (address, rest) = text.split_once(':').unwrap_or(("", text));
            (Some(address), rest)
        }
        None => (None, text),
    };
    let address = address
        .filter(|it| !it.is_empty())
        .map(str::parse::<IpAddr>);
    let address = address.transpose().map_err(|error| error.to_string())?;
    // Without a port of the node, any free one.
    let ports = ports(rest.trim_start_matches(':'))?.0;
    let port = |it: api::cluster::Publish| ContainerPort {
        address,
        port: it.port,
        target: it.target,
        protocol: it.protocol,
    };
    Ok(Published(ports.into_iter().map(port).collect()))
}

/// `SOURCE:TARGET:OPTIONS`, where a path may be relative to the present directory.
fn volume(text: &str) -> Result<Mount, String> {
    let mut mount = Mount::from_volume(text).map_err(|error| error.to_string())?;
    if let (MountKind::Bind, Some(path)) = (mount.kind, &mount.source) {
        let path = std::path::absolute(path).map_err(|error| error.to_string())?;
        mount.source = Some(path.to_string_lossy().into_owned());
    }
    Ok(mount)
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
    use api::Protocol;

    use super::*;

    #[test]
    fn ports_have_addresses_and_ranges() {
        let one = |text| {
            let read = published(text).unwrap().0;
            let port = &read[0];
            let address = port.address.map(|it| it.to_string());
            (read.len(), address, port.port, port.target, port.protocol)
        };
        assert_eq!(one("80"), (1, None, None, 80, Protocol::Tcp));
        assert_eq!(one("8080:80/udp"), (1, None, Some(8080), 80, Protocol::Udp));
        let local = Some("127.0.0.1".to_owned());
        assert_eq!(
            one("127.0.0.1:8080:80"),
            (1, local.clone(), Some(8080), 80, Protocol::Tcp)
        );
        assert_eq!(one("127.0.0.1::80"), (1, local, None, 80, Protocol::Tcp));
        assert_eq!(one("[::1]:8000-8001:80-81").0, 2);
        for bad in ["x", "1:2:3:4", "a.b:1:2"] {
            assert!(published(bad).is_err(), "{bad}");
        }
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
