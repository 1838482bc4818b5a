//! netd's commands: the daemon, and those that run once and exit.

use std::fs;
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use dataplane::EncryptedDevice;
use model::Failure;
use tokio::runtime::{Builder, Runtime};
use topology::Place;

use crate::config::{Check, Command, Config, Given, command_line};
use crate::{logging, shutdown, sockets};
use agent::FileLine;
use agent::topology_file::{self, Own};
use dns::server::holder;

/// Does what was asked for.
///
/// # Errors
/// When it was refused or has failed.
pub(crate) fn run(command: Command) -> Result<()> {
    match command {
        Command::Run(given) => daemon(given.with_found_instance().config()?),
        Command::Check(given) => check(given.with_found_instance()),
        Command::Cleanup(given, dry_run) => cleanup(&given.cleanup(dry_run)?),
        Command::Shutdown(given) => {
            let config = given.with_found_instance().config()?;
            logging::start(config.logging.clone());
            runtime()?.block_on(shutdown::run(&config))
        }
        Command::Hold(place) => hold(&place),
        Command::HoldApi => sockets::holder::run().context("hold the sockets of the API"),
        Command::HoldSinks => agent::sinks::run().context("hold the sinks"),
        Command::HoldAddresses(instance) => agent::hold_addresses(&instance),
        Command::Tunnel(instance) => encrypt(&instance),
        Command::Manual(directory) => {
            clap_mangen::generate_to(command_line(), directory).context("write the manual")
        }
    }
}

fn daemon(config: Config) -> Result<()> {
    logging::start(config.logging.clone());
    runtime()?.block_on(crate::daemon::run(config))
}

/// Most threads that encrypt packets.
const MAX_QUEUES: usize = 8;
/// The agent has a thread of its own, since the kernel's answers take time; whatever else goes on shares these.
const THREADS: usize = 4;

fn runtime() -> Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(THREADS)
        .enable_all()
        .build()
        .context("start the runtime")
}

fn check(given: Given) -> Result<()> {
    writeln!(io::stdout(), "{}", checked(given)?).context("write the result")
}

/// Reports all errors in the settings and the topology at once.
fn checked(given: Given) -> Result<String> {
    let (check, settings) = given.check();
    let nothing = || Ok("no errors in the settings; there is no topology file".to_owned());
    let checked = check.as_ref().map_or_else(nothing, check_topology);
    match (settings, checked) {
        (Ok(()), Ok(line)) => Ok(line),
        (Ok(()), Err(error)) => Err(error),
        (Err(errors), Ok(_)) => Err(errors.into()),
        (Err(errors), Err(error)) => bail!("{errors}\n{error}"),
    }
}

/// Checks a topology, and summarises it if it is valid.
fn check_topology(check: &Check) -> Result<String> {
    if check.is_local {
        return check_own(check);
    }
    let loaded = topology_file::load(&check.topology, check.node.as_ref()).map_err(listed)?;
    let unfit = check
        .node
        .as_ref()
        .map(|node| topology_file::unfit(&loaded, node));
    if let Some(errors) = unfit.filter(|errors| !errors.is_empty()) {
        return Err(listed(errors));
    }
    let topology = &loaded.topology;
    Ok(format!(
        "{}: no errors; nodes: {}, networks: {}, endpoints: {}, services: {}",
        check.topology.display(),
        topology.nodes.len(),
        topology.networks.len(),
        topology.endpoints.len(),
        topology.services.len(),
    ))
}

/// The same of a file that is one node's alone.
fn check_own(check: &Check) -> Result<String> {
    let node = check
        .node
        .clone()
        .context("--node is required to check a node's own file")?;
    // The daemon tolerates a missing file; an explicit check does not.
    if let Err(error) = fs::metadata(&check.topology) {
        bail!("{}: {error}", check.topology.display());
    }
    // The result is the same for every address of a family.
    let address = IpAddr::from([192, 0, 2, 1]);
    let own = Own::read(&check.topology, &Place { node, address }).map_err(listed)?;
    let (_, missing) = own.present(|_, _| false);
    if !missing.is_empty() {
        return Err(listed(missing));
    }
    let part = own.records.alone().ok().context("validate the file")?;
    Ok(format!(
        "{}: no errors; networks: {}, endpoints: {}, services: {}",
        check.topology.display(),
        part.networks.len(),
        part.endpoints.len(),
        part.services.len(),
    ))
}

fn hold(place: &Path) -> Result<()> {
    let listener = io::stdin().as_fd().try_clone_to_owned();
    holder::run(listener.context("take the socket")?, place).context("hold sockets")
}

fn encrypt(instance: &str) -> Result<()> {
    // Signals to netd's terminal are for netd.
    let _ = rustix::process::setsid();
    let listener = io::stdin().as_fd().try_clone_to_owned();
    let listener = listener.context("take the socket")?;
    let place = tunnel::Client::new(instance).place().to_owned();
    let open = || {
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        EncryptedDevice::open_queues(instance, count.min(MAX_QUEUES))
    };
    tunnel::serve(open, listener, &place).context("encrypt packets")
}

fn listed(errors: Vec<Failure<FileLine>>) -> anyhow::Error {
    let lines: Vec<_> = errors.iter().map(ToString::to_string).collect();
    anyhow::Error::msg(lines.join("\n"))
}

fn cleanup(wanted: &dataplane::Cleanup) -> Result<()> {
    let runtime = runtime()?;
    let instances = fs::read_dir(&wanted.state).into_iter().flatten().flatten();
    let directories = instances.map(|it| it.path()).chain([wanted.state.clone()]);
    let spare_files = Vec::from_iter(directories.flat_map(|it| agent::spare_files(&it)));
    let mut cleaned = runtime.block_on(dataplane::cleanup(wanted));
    if cleaned.problems.is_empty() {
        for file in spare_files {
            if !wanted.dry_run {
                fs::remove_file(&file).with_context(|| format!("remove {}", file.display()))?;
            }
            cleaned.removed.push(file.display().to_string());
        }
        let ended = runtime.block_on(workloads::clean(wanted))?;
        cleaned.removed.extend(ended);
    }
    for place in end_holders(wanted, cleaned.problems.is_empty()) {
        let object = format!("the process that listens at {}", place.display());
        cleaned.removed.push(object);
    }
    // Others are of a netd that runs.
    let tunnels = if cleaned.problems.is_empty() {
        tunnel::places(wanted.instance.as_deref())
    } else {
        Vec::new()
    };
    for client in tunnels {
        if !wanted.dry_run && client.end().is_err() {
            // It was killed, and has left its socket.
            let _ = fs::remove_file(client.place());
        }
        let place = client.place().display();
        let object = format!("the process that listens at {place}");
        cleaned.removed.push(object);
    }
    let verb = if wanted.dry_run {
        "would remove"
    } else {
        "removed"
    };
    let mut out = io::stdout().lock();
    for object in &cleaned.removed {
        writeln!(out, "{verb} {object}").context("write the result")?;
    }
    if cleaned.problems.is_empty() {
        if cleaned.removed.is_empty() {
            let whose = wanted.instance.as_ref();
            let whose = whose.map_or("netd".to_owned(), |it| format!("the instance {it}"));
            writeln!(out, "there is nothing of {whose} here").context("write the result")?;
        }
        return Ok(());
    }
    let problems: Vec<_> = cleaned.problems.iter().map(ToString::to_string).collect();
    bail!("{}", problems.join("\n"));
}

/// Ends the processes that hold sockets, and returns their places. Those of a running netd stay, which is reported already.
fn end_holders(wanted: &dataplane::Cleanup, is_removed: bool) -> Vec<PathBuf> {
    let instance = wanted.instance.as_deref();
    let (mut dns, mut api) = (holder::places(instance), sockets::holder::places(instance));
    if wanted.dry_run {
        dns.retain(|it| holder::is_free(it));
        api.retain(|it| sockets::holder::is_free(it));
    } else {
        dns.retain(|it| holder::end(it).is_ok());
        api.retain(|it| sockets::holder::end(it).is_ok());
    }
    // Sinks are of no use without their data plane, and a data plane that stays needs them.
    let mut sinks = agent::sinks::places(instance);
    sinks.retain(|place| is_removed && (wanted.dry_run || agent::sinks::end(place).is_ok()));
    dns.into_iter().chain(api).chain(sinks).collect()
}

/// Prints a fatal error to standard error.
pub(crate) fn complain(error: &anyhow::Error) {
    // If standard error is closed, there is nowhere to report that.
    let _ = writeln!(io::stderr(), "{error:#}");
}

#[cfg(test)]
mod tests {
    use super::*;
    #[test]
    fn a_check_tells_mistakes_in_both_files_at_once() {
        let directory = tempfile::tempdir().unwrap();
        let place = |name: &str| directory.path().join(name);
        let topology = place("topology.toml");
        let settings = place("netd.toml");
        fs::write(&topology, "nodes = 1\n").unwrap();
        let text = format!("static = {topology:?}\nbogus = 1\nflow_capacity = 3\n");
        fs::write(&settings, text).unwrap();
        let words = ["netd", "check", "--config", settings.to_str().unwrap()];
        let asked = Command::read(&command_line().get_matches_from(words)).unwrap();
        let told = run(asked).unwrap_err().to_string();
        for wrong in ["`bogus`", "`3`: a number from 1024", "`nodes`"] {
            assert!(told.contains(wrong), "{wrong} in: {told}");
        }
    }

    fn told(words: &[&str]) -> Result<String> {
        let words = ["netd", "check", "--node=n1"].iter().chain(words);
        match Command::read(&command_line().try_get_matches_from(words)?)? {
            Command::Check(given) => checked(given),
            Command::Run(_)
            | Command::Cleanup(..)
            | Command::Shutdown(_)
            | Command::Hold(_)
            | Command::HoldApi
            | Command::HoldSinks
            | Command::HoldAddresses(_)
            | Command::Tunnel(_)
            | Command::Manual(_) => {
                bail!("no check")
            }
        }
    }

    #[test]
    fn a_check_of_a_file_that_is_not_there_fails() {
        let error = told(&["--local=/nonexistent/typo.toml"]).unwrap_err();
        let why = "/nonexistent/typo.toml: No such file or directory (os error 2)";
        assert_eq!(error.to_string(), why);
    }
}
