//! The command line and the environment.

use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, value_parser};

use super::settings::{Kind, SETTINGS, Setting, declared};
use super::{ConfigErrors, Given, file};

const ABOUT: &str =
    "The node daemon of a netd cluster: runs containers and programs the eBPF data plane";
const DETAILS: &str = "\
    netd has three modes. In cluster mode, the default, it waits for `netctl cluster init` or `netctl cluster join`, \
    and then runs the tasks that managers assign to it. The membership survives restarts.\n\n\
    In static mode (--static) all nodes read the same topology file. In gossip mode (--local, --join or --discovery) \
    each node describes its own networks, services and endpoints in a file, and learns the others' by gossip. Neither \
    mode has managers. Edits of the file apply at once; a file with errors changes nothing.\n\n\
    netd reconciles the kernel with this node's desired state. SIGHUP reloads the file and audits the kernel. SIGTERM \
    stops the daemon but not the data plane: traffic continues, and the next start adopts it. `netd cleanup` removes it.\n\n\
    Every option is also an environment variable, and a key in the configuration file (with underscores). Flags \
    override the environment, which overrides the file.";

/// A command with its settings.
#[derive(Debug)]
pub(crate) enum Command {
    /// Be the daemon.
    Run(Given),
    /// Check the configuration file and a topology file.
    Check(Given),
    /// Remove everything; `true` is a dry run.
    Cleanup(Given, bool),
    /// Stop all tasks and containers, and the daemon.
    Shutdown(Given),
    /// Encrypt packets between nodes for an instance; standard input listens for netd.
    Tunnel(String),
    /// Hold sockets; standard input listens at this place.
    Hold(PathBuf),
    /// Hold the sockets of the API; standard input is a connection to netd.
    HoldApi,
    /// Hold the sinks of the data plane; standard input listens for the end.
    HoldSinks,
    /// Prolong an instance's floating addresses after the end of standard input.
    HoldAddresses(String),
    /// Write the manual into a directory.
    Manual(PathBuf),
}

impl Command {
    /// Returns the command that [`command_line`] has matched, with the configuration file read.
    pub(crate) fn read(matches: &ArgMatches) -> Result<Self, ConfigErrors> {
        Ok(match matches.subcommand() {
            None => Self::Run(given(matches)?),
            Some(("check", it)) => Self::Check(given(it)?),
            Some(("cleanup", it)) => Self::Cleanup(given(it)?, it.get_flag("dry-run")),
            Some(("shutdown", it)) => Self::Shutdown(given(it)?),
            Some(("tunnel", it)) => Self::Tunnel(operand(it, "INSTANCE")),
            Some(("hold", it)) => Self::Hold(operand(it, "PLACE")),
            Some(("hold-api", _)) => Self::HoldApi,
            Some(("hold-sinks", _)) => Self::HoldSinks,
            Some(("hold-addresses", it)) => Self::HoldAddresses(operand(it, "INSTANCE")),
            Some(("manual", it)) => Self::Manual(operand(it, "DIRECTORY")),
            Some((name, _)) => unreachable!("`command_line` has no subcommand {name}"),
        })
    }
}

/// Returns the parser of the command line, which also renders the help and the manual.
pub(crate) fn command_line() -> clap::Command {
    let options = |keys: &'static [&str]| keys.iter().map(|key| option(declared(key)));
    let config = Arg::new("config")
        .long("config")
        .env("NETD_CONFIG")
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .help("Configuration file [default: /etc/netd/netd.toml, if it exists]");
    let dry_run = Arg::new("dry-run")
        .long("dry-run")
        .action(ArgAction::SetTrue)
        .help("Only list what would be removed");
    let check = clap::Command::new("check")
        .about("Validate the configuration and topology files, and report all errors")
        .args(options(&["static", "local", "node"]))
        .arg(&config);
    let cleanup = described(
        "cleanup",
        "Remove netd's data plane from this host, unmount volumes and restore sysctls",
        "Removes only objects that netd has named or recorded. Without --instance, cleans up every instance.",
    )
    .args(options(&["instance", "state_dir", "bpffs"]))
    .args([&config, &dry_run]);
    let shutdown = described(
        "shutdown",
        "Stop all tasks and containers of this node, then the daemon; netd-shutdown.service runs this at power-off",
        "Tasks are taken out of service first. Each task and container gets its own stop signal and grace period, also \
         if the daemon is not running. Restart policies apply at the daemon's next start.",
    )
    .args(options(&["socket", "instance", "state_dir", "bpffs"]))
    .arg(&config);
    clap::Command::new("netd")
        .about(ABOUT)
        .long_about(format!("{ABOUT}.\n\n{DETAILS}"))
        .version(env!("CARGO_PKG_VERSION"))
        .args_conflicts_with_subcommands(true)
        .subcommands([check, cleanup, shutdown])
        .subcommands(hidden_commands())
        .args(SETTINGS.iter().map(option))
        .arg(config)
}

/// A command whose `--help` has more details than its `-h`.
fn described(name: &'static str, about: &'static str, details: &str) -> clap::Command {
    let long = format!("{about}\n\n{details}");
    clap::Command::new(name).about(about).long_about(long)
}

fn hidden_commands() -> [clap::Command; 6] {
    let hidden = |name, operand: Arg, about: &'static str| {
        let command = clap::Command::new(name).hide(true);
        command.about(about).arg(operand.required(true))
    };
    let path = |name| Arg::new(name).value_parser(value_parser!(PathBuf));
    [
        hidden(
            "tunnel",
            Arg::new("INSTANCE"),
            "Run the userspace WireGuard tunnel (internal; standard input is a listening socket)",
        ),
        hidden(
            "hold",
            path("PLACE"),
            "Serve the tasks' DNS sockets while netd restarts (internal; standard input is a listening socket)",
        ),
        hidden(
            "hold-api",
            path("PLACE").help("Its own socket, which tells instances apart in process lists"),
            "Keep the API's sockets open while netd restarts (internal; standard input is a connection to netd)",
        ),
        hidden(
            "hold-sinks",
            path("PLACE").help("Its own socket, which tells instances apart in process lists"),
            "Let published ports ask the host's firewall while netd restarts (internal; standard input is a listening socket)",
        ),
        hidden(
            "hold-addresses",
            Arg::new("INSTANCE"),
            "Keep floating addresses while no standby runs netd (internal; standard input is a pipe from netd)",
        ),
        hidden(
            "manual",
            path("DIRECTORY"),
            "Write man pages to a directory",
        ),
    ]
}

/// The flag and the environment variable of a setting.
fn option(setting: &Setting) -> Arg {
    // A default that clap applied would override the file.
    let help = match setting.default {
        Some(default) => format!("{} [default: {default}]", setting.help),
        None => setting.help.to_owned(),
    };
    // The names are leaked because clap takes only static ones.
    let option = Arg::new(setting.key)
        .long(&*setting.flag().leak())
        .env(&*setting.variable().leak())
        .value_name(setting.value_name)
        .conflicts_with_all(setting.conflicts_with)
        .help(help);
    match setting.kind {
        Kind::Text | Kind::Number => option,
        Kind::List => option.action(ArgAction::Append).value_delimiter(','),
        Kind::Switch => option
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true"),
    }
}

/// The settings of the command line and the environment, over those of the file.
fn given(matches: &ArgMatches) -> Result<Given, ConfigErrors> {
    let mut given = Given::default();
    for setting in SETTINGS {
        // An error means that this subcommand has no such flag.
        if let Ok(Some(words)) = matches.try_get_many::<String>(setting.key) {
            let words: Vec<_> = words.map(String::as_str).collect();
            let origin = format!("--{} or {}", setting.flag(), setting.variable());
            given.add(setting.key, words.join(","), origin);
        }
    }
    let named = matches.get_one::<PathBuf>("config");
    Ok(given.over(file::read(named.map(PathBuf::as_path))?))
}

fn operand<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> T {
    let operand = matches.get_one(name).cloned();
    operand.expect("the operands of hidden commands are required")
}
