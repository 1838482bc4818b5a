//! Description of this node for managers.

use std::fs;
use std::net::IpAddr;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::{Duration, SystemTime};

use control::{Description, Disk};
use ipnetwork::IpNetwork;
use model::HostNetworks;
use model::spec::Platform;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use super::NodeContext;
use super::encryption::tunnel_end;
use agent::State;

const BILLION: u64 = 1_000_000_000;
/// Time between two observations of the host's addresses and routes.
const INTERVAL: Duration = Duration::from_secs(10);
/// Minimum pause after an observation, as a multiple of its duration: some hosts have a million routes.
const PAUSE_FACTOR: u32 = 100;
/// How long networking must fail before managers hear of it: it may be starting.
const FAILURE_DELAY: Duration = Duration::from_secs(3);
/// Files with the host's resolvers; the second one has the upstream servers of systemd-resolved.
const RESOLVERS: [&str; 2] = ["/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"];

/// State of the host and its networking.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Observed {
    /// Addresses, routes and resolvers of the host besides networks of the cluster.
    pub(super) host: Arc<HostNetworks>,
    /// Reason why networking fails; empty if it works.
    problem: String,
    /// Whether the data plane has been loaded in this run of netd.
    is_loaded: bool,
    /// Whether the host is about to power off.
    is_shutting_down: bool,
    /// Reasons why single objects fail on this node.
    rejections: String,
    /// Other faults, with which the node takes tasks.
    faults: String,
    /// The last measurement that was worth a report.
    pub(super) disk: Option<Disk>,
    /// The name of the host's firewall.
    firewall: Option<String>,
    /// How often the node's key of the tunnel has changed.
    tunnel_keys: u32,
    /// Implementation of the tunnel, or the reason why it keeps failing; `None` without encrypted networks.
    tunnel: Option<Result<String, String>>,
    /// Name and version of the OCI runtime, and the time of its file.
    runtime: (String, Option<SystemTime>),
}

impl NodeContext {
    /// The node as it was observed last, with the address that it advertises.
    pub(super) fn describe(&self, address: IpAddr) -> Description {
        let host = rustix::system::sysinfo();
        let cpus = available_parallelism().map_or(1, |count| count.get() as u64);
        let description = Description {
            hostname: self.config.node.to_string(),
            platform: Platform {
                os: "linux".to_owned(),
                architecture: architecture().to_owned(),
            },
            nano_cpus: cpus * BILLION,
            memory_bytes: u64::from(host.mem_unit) * host.totalram,
            generic: [].into(),
            labels: self.managed.labels.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let observed = self.observed.borrow().clone().unwrap_or_default();
        let problem = match &*observed.problem {
            _ if observed.is_shutting_down => "it is shutting down",
            // A node is asked to join a cluster after it has loaded the data plane.
            "" if self.is_resumed && !observed.is_loaded => "the data plane is loading",
            problem => problem,
        };
        let mut description = description
            .reporting(&observed.host, problem)
            .advertising(address);
        description.set_generic_resources(&self.managed.generic_resources);
        description.set_rejections(&observed.rejections);
        description.set_faults(&observed.faults);
        if let Some(disk) = &observed.disk {
            description.set_disk(disk);
        }
        description.set_runtime(&observed.runtime.0);
        description.set_firewall(observed.firewall);
        let implementation = observed.tunnel.clone().and_then(Result::ok);
        description.set_tunnel(&tunnel_end(self, implementation.unwrap_or_default()));
        if let Some(Err(problem)) = observed.tunnel {
            description.set_tunnel(&Err(problem));
        }
        description
    }

    /// Replaces the node's key of the tunnel, and has managers hear of it.
    pub(super) fn rotate_tunnel_key(&self) {
        match self.tunnel_key.rotate() {
            Ok(()) => self.update(|it| it.tunnel_keys += 1),
            Err(error) => warn!(%error, "cannot rotate the tunnel key"),
        }
    }

    /// Has managers hear how the tunnel works.
    pub(super) fn report_tunnel(&self, tunnel: Option<Result<String, String>>) {
        // The session waits for the first observation of the host.
        if self.observed.borrow().is_some() {
            self.update(|it| it.tunnel = tunnel);
        }
    }

    /// Observes the host's addresses, routes, resolvers and disks.
    pub(super) async fn observe_host(&self) {
        let prefixes = match dataplane::host_prefixes().await {
            Ok(prefixes) => prefixes,
            Err(problem) => {
                let error = problem.message;
                warn!(error, "networks may get addresses that this host uses");
                Vec::new()
            }
        };
        let chosen = self.config.dns.iter().map(|it| it.ip());
        let resolvers = chosen.chain(RESOLVERS.into_iter().flat_map(resolvers));
        let prefixes = prefixes.into_iter().chain(resolvers.map(IpNetwork::from));
        let host = HostNetworks::new(prefixes);
        let disk = super::disk::fullest(&self.config.state_dir);
        self.update(|observed| {
            observed.host = Arc::new(host);
            let both = disk.as_ref().zip(observed.disk.as_ref());
            if both.is_none_or(|(measured, reported)| measured.outdates(reported)) {
                observed.disk = disk;
            }
        });
    }

    /// Asks the OCI runtime for its version, if its file has changed.
    async fn observe_runtime(&self) {
        let runtime = self.containers.runtime().ok();
        let time = runtime
            .as_ref()
            .and_then(|it| it.program.metadata().ok()?.modified().ok());
        if self
            .observed
            .borrow()
            .as_ref()
            .is_some_and(|it| it.runtime.1 == time)
        {
            return;
        }
        let asked = tokio::task::spawn_blocking(move || runtime.map(|it| it.version().to_string()));
        let version = asked.await.ok().flatten().unwrap_or_default();
        self.update(|it| it.runtime = (version, time));
    }

    fn update(&self, change: impl FnOnce(&mut Observed)) {
        self.observed.send_if_modified(|known| {
            let mut next = known.clone().unwrap_or_default();
            change(&mut next);
            let is_new = known.as_ref() != Some(&next);
            *known = Some(next);
            is_new
        });
    }
}

/// Observes the host and the agent until the agent is dropped.
pub(super) async fn observe(context: Arc<NodeContext>, mut agent: watch::Receiver<Arc<State>>) {
    let mut due = Instant::now();
    let mut failing: Option<Instant> = None;
    let mut shutdown = context.containers.assigned().shutdown();
    loop {
        let now = Instant::now();
        if due <= now {
            context.observe_host().await;
            due = tick::next(INTERVAL).max(now + now.elapsed() * PAUSE_FACTOR);
            context.observe_runtime().await;
        }
        let state = agent.borrow_and_update().clone();
        let failure = state.failure.clone();
        // A pass that has only minor problems leaves no report.
        let has_passed = state.applied.is_some() || !state.problems.is_empty();
        let store = context
            .registration
            .borrow()
            .as_ref()
            .and_then(swim::Registration::problem);
        let minor = state.problems.iter().filter(|_| failure.is_empty());
        let faults = Vec::from_iter(minor.map(|problem| problem.message.clone()).chain(store));
        context.update(|it| {
            it.faults = summary(&faults);
            it.is_loaded |= has_passed && failure.is_empty();
            it.is_shutting_down = *shutdown.borrow();
            it.rejections = summary(&state.rejections);
            it.firewall = state
                .applied
                .as_ref()
                .and_then(|applied| applied.firewall.clone());
        });
        drop(state);
        let mut next = due;
        if failure.is_empty() {
            failing = None;
            context.update(|it| it.problem.clear());
        } else {
            let limit = *failing.get_or_insert(now) + FAILURE_DELAY;
            if limit <= now {
                context.update(|it| it.problem = failure);
            } else {
                next = next.min(limit);
            }
        }
        tokio::select! {
            () = sleep_until(next) => {}
            Ok(()) = shutdown.changed() => {}
            changed = agent.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

/// The first failures, and the number of the others: a description has a limited size.
fn summary<T: ToString>(failures: &[T]) -> String {
    const SHOWN: usize = 3;
    const MAX_TEXT: usize = 512;
    let text = |failure: &T| {
        let mut text = failure.to_string();
        text.truncate(text.floor_char_boundary(MAX_TEXT));
        text
    };
    let mut texts: Vec<_> = failures.iter().take(SHOWN).map(text).collect();
    if failures.len() > SHOWN {
        let more = failures.len() - SHOWN;
        texts.push(format!("and {more} more: see `netctl status` on the node"));
    }
    texts.join("; ")
}

/// The name servers that a resolv.conf(5) names.
fn resolvers(file: &str) -> Vec<IpAddr> {
    let text = fs::read_to_string(file).unwrap_or_default();
    let servers = text.lines().filter_map(|line| {
        let mut words = line.split_ascii_whitespace();
        let is_server = words.next() == Some("nameserver");
        words.next().filter(|_| is_server)?.parse().ok()
    });
    servers.collect()
}

/// The name of the architecture in Go, which clients expect.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use agent::AssignedObject;
    use model::Failure;

    use super::*;

    #[test]
    fn any_number_of_rejections_fits_into_a_description() {
        let rejection = Failure {
            object: AssignedObject {
                tasks: Vec::new(),
                name: topology::ObjectName::Service("web".to_owned()),
            },
            cause: "no room ".repeat(1000),
        };
        let text = summary(&vec![rejection; 2000]);
        assert!(text.starts_with("service web: no room") && text.contains("and 1997 more"));
        assert!(text.len() < 2000);
        assert_eq!(summary::<String>(&[]), "");
    }
}
