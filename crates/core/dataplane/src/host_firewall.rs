//! Tells the programs whether the host has a firewall to ask, and reads what that firewall has refused.
//!
//! netd reads no rule for this. Any chain of another program that sees received packets counts as a firewall. The result is soft
//! state, outside of the planner: it expires unless this task renews it, and the programs then ask in any case.

mod kind;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use abi::FirewallState;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout_at;

pub use self::kind::FirewallKind;
use crate::kernel::bpf::{FirewallMaps, NetfilterPrograms, TableError, now_ns};
use crate::kernel::iptables;
use crate::kernel::notifications::Notifications;

/// Time between two looks at the firewalls that announce no change. For so long, a host's first rule of legacy iptables has no effect.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a result holds.
const VALID_NS: u64 = 3_000_000_000;

/// The host's firewall, as far as it concerns published ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostFirewall {
    /// The program that has written the rules.
    pub kind: FirewallKind,
    /// The published ports whose last attempt it has refused.
    pub refused: Vec<RefusedPort>,
}

/// A published port whose last attempt the firewall has refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedPort {
    /// The number.
    pub port: u16,
    /// IP protocol number.
    pub protocol: u8,
    /// The attempts since the firewall last admitted one; retransmissions count.
    pub attempts: u64,
    /// The client of the last attempt.
    pub client: IpAddr,
    /// The command that allows the port's clients.
    pub allow: String,
}

/// Handle of the task, which ends with it.
#[derive(Debug)]
pub(crate) struct Watcher {
    pub(crate) kind: watch::Receiver<Option<FirewallKind>>,
    _task: JoinSet<()>,
}

impl Watcher {
    /// Returns when the programs have the first result.
    pub(crate) async fn start(maps: Arc<FirewallMaps>) -> std::io::Result<Self> {
        let chains = Notifications::foreign_chains()?;
        let (found, kind) = watch::channel(None);
        let mut observer = Observer {
            maps,
            found,
            programs: NetfilterPrograms::default(),
            unannounced: (false, false),
        };
        observer.identify().await;
        let mut task = JoinSet::new();
        task.spawn(observer.run(chains));
        Ok(Self { kind, _task: task })
    }
}

struct Observer {
    maps: Arc<FirewallMaps>,
    found: watch::Sender<Option<FirewallKind>>,
    programs: NetfilterPrograms,
    /// Whether the host had tables of legacy iptables, and netfilter programs, at the last identification.
    unannounced: (bool, bool),
}

impl Observer {
    /// Ends if the kernel's notifications fail.
    async fn run(mut self, mut chains: Notifications) {
        loop {
            let is_announced = match timeout_at(tick::next(INTERVAL), chains.changed()).await {
                Ok(None) => return,
                outcome => outcome.is_ok(),
            };
            if is_announced || self.look() != self.unannounced {
                // The new rules hold already, and nft(8) takes a while.
                self.store(true);
                self.identify().await;
            } else {
                self.store(self.found.borrow().is_some());
            }
        }
    }

    fn look(&mut self) -> (bool, bool) {
        (iptables::has_legacy_tables(), self.programs.exist())
    }

    async fn identify(&mut self) {
        self.unannounced = self.look();
        let (has_legacy_tables, has_programs) = self.unannounced;
        let kind = spawn_blocking(move || FirewallKind::identify(has_legacy_tables)).await;
        let kind = kind.unwrap_or(Some(FirewallKind::Unknown));
        let kind = kind.or(has_programs.then_some(FirewallKind::Unknown));
        self.store(kind.is_some());
        self.found.send_replace(kind);
    }

    fn store(&self, has_rules: bool) {
        self.store_until(has_rules, now_ns() + VALID_NS);
    }

    fn store_until(&self, has_rules: bool, valid_until_ns: u64) {
        let state = FirewallState {
            valid_until_ns,
            has_rules: has_rules.into(),
            reserved: 0,
        };
        if let Err(error) = self.maps.state.put(&0, &state) {
            tracing::warn!(
                error = model::chain(&error),
                "cannot tell the programs about the host's firewall"
            );
        }
    }
}

impl Drop for Observer {
    /// After its end, the observer cannot report a new firewall.
    fn drop(&mut self) {
        self.store_until(true, 0);
    }
}

impl RefusedPort {
    /// The number and the protocol: `8080/tcp`.
    #[must_use]
    pub fn name(&self) -> String {
        crate::ports::name(self.protocol, self.port)
    }
}

impl HostFirewall {
    /// Reads the refusals of the ports for which `obeys` is true; the map keeps those of former ports.
    pub(crate) fn read(
        kind: FirewallKind,
        maps: &FirewallMaps,
        obeys: impl Fn(u16, u8) -> bool,
    ) -> Result<Self, TableError> {
        let mut entries = maps.refusals.entries()?;
        entries.retain(|(key, _)| obeys(key.port, key.protocol));
        entries.sort_by_key(|(key, _)| *key);
        let refused = entries.into_iter().map(|(key, refusals)| RefusedPort {
            port: key.port,
            protocol: key.protocol,
            attempts: refusals.count,
            client: refusals.client.into(),
            allow: kind.allow_command(key.port, key.protocol),
        });
        let refused = refused.collect();
        Ok(Self { kind, refused })
    }

    /// Says in one sentence what the firewall has refused at a port, and how to allow it.
    #[must_use]
    pub fn describe(&self, refused: &RefusedPort) -> String {
        let attempts = match refused.attempts {
            1 => "attempt".to_owned(),
            count => format!("{count} attempts"),
        };
        format!(
            "{} has refused the last {attempts} at {}, most recently from {}; to allow all clients: {}",
            self.kind,
            refused.name(),
            refused.client,
            refused.allow
        )
    }
}
