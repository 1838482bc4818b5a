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
    /// List containers that run
    #[command(visible_alias = "list", visible_alias = "ps")]
    Ls {
        #[command(flatten)]
        filter: Filter,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Show everything about some of them
    Inspect {
        /// Name, ID or the beginning of an ID
        #[arg(required = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
        #[command(flatten)]
        format: FormatArg,
    },
    /// Start a new container, as `netctl run`
    Run(Box<Run>),
    /// Make a container without starting it
    Create(Box<Create>),
    /// Start containers that do not run
    Start(Names),
    /// Stop containers: by a signal, and by force after a while
    Stop(Stop),
    /// Stop containers and start them again
    Restart(Stop),
    /// Send containers a signal
    Kill {
        /// The signal
        #[arg(short, long, value_name = "SIGNAL", default_value = "KILL")]
        signal: String,
        #[command(flatten)]
        names: Names,
    },
    /// Stop the processes of containers where they are
    Pause(Names),
    /// Have the processes of paused containers go on
    Unpause(Names),
    /// Copy files or directories between a container and this computer
    Cp {
        /// Source: CONTAINER:PATH, or a local path; - for a tar archive from standard input
        #[arg(value_name = "SOURCE")]
        from: String,
        /// Where to: a path here or CONTAINER:PATH; - for a tar archive to standard output
        #[arg(value_name = "TARGET")]
        to: String,
    },
    /// List files that a container has changed
    Diff {
        /// Name, ID or the beginning of an ID
        name: String,
        #[command(flatten)]
        list: ListArgs,
    },
    #[command(flatten)]
    Alter(AlterVerb),
    /// Remove containers that do not run
    Rm {
        /// Kill those that run
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        names: Names,
    },
    /// Remove all containers that do not run
    Prune {
        /// Do not ask
        #[arg(short, long)]
        force: bool,
    },
    /// Wait until containers have ended, and print their exit codes
    Wait(Names),
    /// Show what a container has written
    Logs(Logs),
    /// Connect to the input and output of a container that runs
    Attach {
        /// Name, ID or the beginning of an ID
        name: String,
        #[command(flatten)]
        terminal: Terminal,
    },
    /// Run a command in a container, as `netctl exec`
    Exec(ExecArgs),
    /// Show the processes of a container
    Top {
        /// Container, or task on this node: name, ID or the beginning of an ID
        name: String,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Show what containers use, measured over a second
    Stats {
        /// Containers, or tasks on this node [default: all containers that run]
        names: Vec<String>,
        #[command(flatten)]
        list: ListArgs,
    },
}

/// Which containers are listed.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Filter {
    /// List those that do not run, too
    #[arg(short, long)]
    all: bool,
    /// List those of services' tasks, too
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
    /// Signal that asks them to end [default: that of the container or its image, or SIGTERM]
    #[arg(short, long, value_name = "SIGNAL")]
    pub(crate) signal: Option<String>,
    /// Seconds until they are killed [default: those of the container, or 10]
    #[arg(short, long, visible_alias = "timeout", value_name = "SECONDS")]
    pub(crate) time: Option<u64>,
    #[command(flatten)]
    pub(crate) names: Names,
}

/// Options for the terminal of a process.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Terminal {
    /// Keys that detach from the terminal: a container keeps running, a command of exec gets SIGHUP
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q")]
    pub(crate) detach_keys: DetachKeys,
}

/// A further process in a container.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ExecArgs {
    /// Pass standard input on to the command
    #[arg(short, long)]
    pub(crate) interactive: bool,
    /// Give the command a terminal
    #[arg(short, long)]
    tty: bool,
    #[command(flatten)]
    pub(crate) terminal: Terminal,
    /// Variable besides those of the container
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = variable)]
    env: Vec<Variables>,
    /// User name or ID, optionally with a group after a colon
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Where it starts
    #[arg(short, long, value_name = "DIRECTORY")]
    workdir: Option<String>,
    /// Container, or task on this node: name, ID or the beginning of an ID
    pub(crate) name: String,
    /// The command, with arguments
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
    /// Also if the node has it
    Always,
    /// If the node does not have it
    Missing,
    /// Never
    Never,
}

/// A container that starts at once.
#[derive(Debug, clap::Args)]
pub(crate) struct Run {
    /// Print its ID and leave it running
    #[arg(short, long)]
    pub(crate) detach: bool,
    #[command(flatten)]
    pub(crate) terminal: Terminal,
    #[command(flatten)]
    pub(crate) create: Create,
}

/// A container that is to be.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// Name, unique on this node [default: a random one]
    #[arg(long)]
    name: Option<String>,
    /// Keep standard input open, and pass it on
    #[arg(short, long)]
    interactive: bool,
    /// Give it a terminal
    #[arg(short, long)]
    tty: bool,
    /// Remove it when it has ended
    #[arg(long)]
    rm: bool,
    /// Publish a port of this node: 8080:80, 127.0.0.1:8080:80, 53:53/udp, a range 8000-8010:80-90, or 80 for any free one
    #[arg(short, long, value_name = "PORT", value_parser = published)]
    publish: Vec<Published>,
    /// Mount a volume or a directory of the host: data:/data, /srv:/srv:ro, or /data for a volume without a name
    #[arg(short, long, value_name = "VOLUME", value_parser = volume)]
    volume: Vec<Mount>,
    /// Mount memory: /tmp, or /tmp:size=64m,mode=1777
    #[arg(long, value_name = "PATH", value_parser = tmpfs)]
    tmpfs: Vec<Mount>,
    /// Network of this node, or an attachable one of the cluster: app, or name=app,alias=db; host for the host's own, container:NAME for that of another container, or none [default: bridge]
    #[arg(long, visible_alias = "net", value_name = "NETWORK", value_parser = network)]
    network: Vec<NetworkUse>,
    /// Its address on its network, which has to be one of this node [default: any that is free]
    #[arg(long, value_name = "ADDRESS", requires = "network")]
    ip: Option<IpAddr>,
    /// When it is started again: no, on-failure, on-failure:3, always or unless-stopped [default: no]
    #[arg(long, value_name = "POLICY", value_parser = restart)]
    restart: Option<(RestartPolicy, u64)>,
    /// Variable of its environment; without =VALUE it has the value of the shell
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = variable)]
    env: Vec<Variables>,
    /// File with variables, one a line; quotes around a value are removed, and --env takes precedence
    #[arg(long, value_name = "FILE", value_parser = env_file)]
    env_file: Vec<Variables>,
    /// Note about it
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = label)]
    label: Vec<Pair>,
    /// Host name of the container [default: the beginning of its ID]
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// User name or ID, optionally with a group after a colon [default: from the image]
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory [default: from the image]
    #[arg(short, long, value_name = "DIRECTORY")]
    workdir: Option<String>,
    /// Program in place of the image's entrypoint, with arguments; empty for none
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Read-only root file system
    #[arg(long)]
    read_only: bool,
    /// Run a process 1 that passes signals on and reaps children
    #[arg(long)]
    init: bool,
    /// Most memory: 64m [default: all]
    #[arg(short, long, value_name = "BYTES", value_parser = parse_size)]
    memory: Option<u64>,
    /// Most processors: 0.5 [default: all]
    #[arg(long, value_name = "CPUS", value_parser = nano_cpus)]
    cpus: Option<u64>,
    /// Most processes and threads [default: any number]
    #[arg(long, value_name = "NUMBER")]
    pids_limit: Option<u64>,
    /// Signal that asks it to end [default: that of the image, or SIGTERM]
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Seconds until it is killed when it is stopped [default: 10]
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
    /// The image: nginx, or example.com:5000/app:1.2
    pub(crate) image: String,
    /// Command and arguments [default: those of the image]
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
            .map_err(|_| format!("{most} is no number of restarts"))?,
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
