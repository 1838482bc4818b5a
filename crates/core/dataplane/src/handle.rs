//! The data plane of one node: the API for the daemon.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use abi::hash::murmur3_32;
use ipnetwork::IpNetwork;
use tokio::sync::watch;

use crate::applied::Applied;
use crate::apply::{Executor, Outcome};
use crate::backend_table;
use crate::desired::Desired;
use crate::host;
use crate::host_firewall::Watcher;
use crate::kernel::bpf::{self, AttachMethod, LoadDrift, Maps, Programs, Sinks};
use crate::kernel::cookie;
use crate::kernel::netlink::{Netlink, has_outgoing_ipsec};
use crate::kernel_state::KernelState;
use crate::lock::Lock;
use crate::lower::admission::Admission;
use crate::lower::direct_return::DirectReturn;
use crate::lower::{self, Facts};
use crate::multicast::{Lists, Memberships};
use crate::names::{LinkName, Names};
use crate::next_hops::NextHopCache;
use crate::observe::{self, Node, Nodes, Sources};
use crate::path_sizes::PathSizes;
use crate::plan::{Change, Observed};
use crate::policy::{Identities, Policy};
use crate::ports::KernelSockets;
use crate::problem::{Problem, ProblemCode};
use crate::reader::{Consumed, Reader, locked};
use crate::record::Record;
use crate::rejection::{self, Rejections};
use crate::repair;
use crate::resolver;
use crate::routing::Router;
use crate::status::{Status, Warnings, open_firewalls, port_warnings};
use crate::tables::{MapUsage, PreviousTables};
use crate::tampering::{Expected, Host, Tampering, Watched};
use crate::watch::Events;

mod audit;
mod direct_return;
mod edit;
mod forbidden;
mod growth;
mod guard;
mod open;
mod quarantine;
mod rejections;
mod soft_state;
mod tunnel_route;
mod upkeep;

pub use audit::{Audit, AuditOutcome};

/// Interval at which to call [`Dataplane::collect_garbage`].
pub const GARBAGE_INTERVAL: Duration = Duration::from_secs(10);

/// Settings of an instance.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Part of the name of every kernel object.
    pub instance: String,
    /// Mount point of the BPF file system; mounted if necessary.
    pub bpffs: PathBuf,
    /// Directory for the record of changed sysctls; created if necessary.
    pub state_dir: PathBuf,
    /// Capacity of the flow map; each translated flow needs two entries. `None` for the default. An
    /// existing map grows to it, and never shrinks.
    pub flow_capacity: Option<u32>,
    /// Whether to replace maps of an incompatible layout, which loses their flows. Otherwise
    /// [`Dataplane::open`] fails and the old data plane keeps running.
    pub replace_layout: bool,
    /// Method for attaching programs to interfaces; `None` for the best one that the kernel
    /// supports. Programs already attached are not changed.
    pub attach: Option<AttachMethod>,
    /// Whether the node forwards all traffic, even if forwarding was off before netd; otherwise
    /// only that of tasks.
    pub forwards_for_others: bool,
    /// Whether the programs are going to masquerade. It only saves loading them again for a larger map.
    pub masquerades: bool,
}

/// The data plane or a subscription cannot be opened; a running data plane is not affected.
#[derive(Debug, thiserror::Error)]
#[error("{}", list(problems))]
pub struct OpenError {
    /// All causes.
    pub problems: Vec<Problem>,
}

/// The desired state was not reached.
#[derive(Debug, thiserror::Error)]
#[error("{}", list(problems))]
pub struct ApplyError {
    /// One problem for each object concerned.
    pub problems: Vec<Problem>,
    /// Whether the state was applied except for `problems`. Otherwise nothing was changed.
    pub applied: bool,
    /// Whether all eBPF maps are up to date, so that every new flow reaches the right backend.
    pub maps_current: bool,
    /// Endpoints of this node without a working attachment to their network.
    pub unattached: BTreeSet<String>,
}

impl ApplyError {
    /// Nothing was changed.
    #[must_use]
    pub const fn unchanged(problems: Vec<Problem>) -> Self {
        Self {
            problems,
            applied: false,
            maps_current: false,
            unattached: BTreeSet::new(),
        }
    }

    pub(crate) fn refused(error: impl std::error::Error) -> Self {
        Self::unchanged(vec![problem(error)])
    }
}

/// Result of applying a desired state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Number of changes made; 0 if the state was reached already.
    pub changes: usize,
    /// Whether the whole kernel state was checked.
    pub audited: bool,
    /// Objects and maps that another program had modified and that were repaired, one line each.
    pub repaired: Vec<String>,
}

/// The data plane of one node.
#[derive(Debug)]
pub struct Dataplane {
    pub(crate) names: Names,
    netlink: Netlink,
    pub(crate) programs: Programs,
    pub(crate) maps: Arc<Maps>,
    consumed: Arc<Consumed>,
    record: Record,
    forwards_for_others: bool,
    next_hops: NextHopCache,
    router: Router,
    path_sizes: PathSizes,
    sinks: Sinks,
    firewall: Watcher,
    memberships: Memberships,
    /// The contents of the map `members`.
    members: Lists,
    /// Has [`crate::route_mtus::run`] once the programs masquerade.
    route_mtus: tokio::task::JoinSet<()>,
    /// Results of the direct return test by node.
    direct: BTreeMap<IpAddr, DirectReturn>,
    startup_finished: bool,
    /// Whether the host has had an IPsec policy, or a task an outbound address. It stays set: both come and go, and each switch of masquerading resets connections.
    keeps_nftables: bool,
    flow_capacity: u32,
    /// The running removal of expired masqueraded connections, which returns the entries that are left.
    expiry: tokio::task::JoinSet<Option<usize>>,
    /// The entries that the last removal has left.
    masqueraded: usize,
    /// Whether a growth of the maps has begun and not ended.
    is_growing: bool,
    /// The capacity that the array of backend tables is to have. Only the planner knows: that depends on the gaps in the array.
    picks_capacity: u32,
    /// The earliest time of the next growth.
    growth_due: Instant,
    /// Whether there has been a change since [`Self::maintain`].
    is_edited: bool,
    /// Number of changes since the heap was trimmed.
    untrimmed: usize,
    _locks: [Lock; 2],
    previous: PreviousTables,
    pub(crate) drift: LoadDrift,
    /// The backends for which other nodes have reported a load; `None` if only the kernel knows them.
    pub(crate) with_remote_load: Option<BTreeSet<u32>>,
    pub(crate) kernel_sockets: KernelSockets,
    /// Freed ranges of the backend table array, with the time of freeing.
    quarantine: Vec<(Instant, Range<u32>)>,
    pub(crate) status: Status,
    /// `None` if the kernel state has to be read before the next change.
    pub(crate) applied: Option<Applied>,
    watched: Watched,
    pairs: watch::Sender<BTreeSet<LinkName>>,
    warnings: Warnings,
    /// Tells a running [`Audit`] of edits.
    audit_log: Option<mpsc::Sender<[KernelState; 2]>>,
    /// The policy in the maps, and the names of its identities.
    pub(crate) policy: Policy,
    pub(crate) identities: Identities,
    /// The policy by which all open connections were judged; `None` if they were not.
    judged: Option<Policy>,
    /// The blocked clients whose flows have been removed.
    blocked: BTreeSet<IpNetwork>,
}

/// Input of the planner.
struct Prepared {
    /// The part of the desired state that can be applied.
    admitted: Desired,
    rejected: Rejections,
    wanted: KernelState,
    facts: Facts,
    observed: Observed,
    index: BTreeMap<LinkName, u32>,
}

impl Dataplane {
    /// Brings the kernel to `desired`, changing only differences. The kernel is assumed to hold the last applied
    /// state; it is read only after a failure, and for a change of the node's own settings.
    ///
    /// # Errors
    /// If the node's underlay is unusable, nothing is changed. Objects that are invalid, find no room
    /// in a map or are refused by the kernel fail alone: see [`Status::rejected`].
    pub async fn apply(&mut self, desired: &Desired) -> Result<Report, ApplyError> {
        // An edit fails as a whole; the full pass finds the objects concerned.
        match self.edit(desired).await {
            Some(result) => result,
            None => self.audit(desired).await,
        }
    }

    /// Compares the whole kernel state with `desired` and applies the differences.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub async fn audit(&mut self, desired: &Desired) -> Result<Report, ApplyError> {
        let whole = &*self.keep_from_leaving_unencrypted(desired).await;
        let applied = self.applied.take();
        self.audit_log = None;
        self.status.full_passes += 1;
        self.watched.send_replace(None);
        let bridges_call_netfilter = observe::bridges_call_netfilter();
        let mut repaired = self.restore_pins().map_err(ApplyError::refused)?;
        let (prepared, changes, truncated) = self
            .plan_with_room(whole, applied.as_ref())
            .await
            .map_err(ApplyError::unchanged)?;
        let Prepared {
            admitted,
            mut rejected,
            wanted,
            facts,
            mut observed,
            index,
        } = prepared;
        let desired = &admitted;

        rejected.extend(truncated.clone());
        self.pairs
            .send_replace(wanted.pairs.keys().cloned().collect());
        let drift = applied.map(|it| it.drift(desired, &facts, &wanted, &mut observed));
        self.quarantine_freed(&changes, &observed);
        let (mut outcome, index) = self.execute(&changes, index).await;
        self.close_stale_sockets(&changes, &outcome, &facts.cookies);
        if !outcome.maps_outdated {
            outcome.degraded.extend(self.end_forbidden(desired).err());
            outcome.degraded.extend(self.end_blocked(desired).err());
        }
        locked(&self.consumed.traffic).note(&facts.cookies);
        if outcome.lacks_socket_hooks() {
            resolver::remove_files(&self.names);
        }
        if outcome.problems.is_empty() {
            outcome.problems.extend(self.finish_startup().err());
        }
        let mut drift = drift.unwrap_or_default();
        drift.retain(|change| !outcome.skipped.contains(change));
        repaired.extend(repair::repairs(&drift, &changes));
        let usage = MapUsage::of(&self.maps, &wanted.tables, &observed.table_locations);
        self.status.note_usage(usage);
        self.update_status(desired, &facts, &index);
        let listed = self.update_members(desired, &index, None);
        outcome.degraded.extend(listed.err().map(problem));
        self.warnings = Warnings {
            degraded: std::mem::take(&mut outcome.degraded),
            firewalls: open_firewalls(&facts.forwarded_gateways()),
            ports: port_warnings(desired, &facts, &mut self.kernel_sockets),
        };
        if outcome.problems.is_empty() && truncated.is_empty() {
            self.watched.send_replace(Some(Arc::new(Expected::of(
                &wanted,
                self.status.full_passes,
                Host {
                    bridges_call_netfilter,
                    forwards_tasks: facts.masquerade.is_none(),
                },
            ))));
            let applied = self
                .applied
                .insert(Applied::new(admitted, facts, &wanted, observed, index));
            applied.locations.follow(&changes);
        }
        Ok(Report {
            audited: true,
            repaired,
            ..self.conclude(whole, outcome, rejected)?
        })
    }

    /// Puts the problems of a pass into the status.
    fn conclude(
        &mut self,
        desired: &Desired,
        mut outcome: Outcome,
        mut rejected: Rejections,
    ) -> Result<Report, ApplyError> {
        outcome.problems.extend(rejection::summary(&rejected));
        if !outcome.failed.is_empty() {
            rejected.extend(rejections::failed_pairs(
                desired,
                &self.names,
                &outcome.failed,
            ));
        }
        let Warnings {
            degraded,
            firewalls,
            ports,
        } = &self.warnings;
        self.status.problems = [&outcome.problems, degraded, firewalls, ports]
            .into_iter()
            .flatten()
            .cloned()
            .collect();
        self.status.renew_capacity_warnings();
        self.status.rejected = rejected;
        if outcome.problems.is_empty() {
            return Ok(Report {
                changes: outcome.done,
                ..Report::default()
            });
        }
        Err(ApplyError {
            unattached: rejections::unattached(desired, &self.status.rejected),
            problems: outcome.problems,
            applied: true,
            maps_current: !outcome.maps_outdated,
        })
    }

    /// Applies changes; returns the updated interface indexes.
    pub(crate) async fn execute(
        &mut self,
        changes: &[Change],
        index: BTreeMap<LinkName, u32>,
    ) -> (Outcome, BTreeMap<LinkName, u32>) {
        self.is_edited = true;
        self.untrimmed += changes.len();
        let mut executor = Executor {
            netlink: &self.netlink,
            programs: &self.programs,
            maps: &self.maps,
            record: &mut self.record,
            index,
            seed: murmur3_32(self.names.table().as_bytes(), 0),
            namespaces: BTreeMap::new(),
        };
        let outcome = executor.run(changes).await;
        (outcome, executor.index)
    }

    /// Watches the node's interfaces and addresses, and the loss of netd's. After each event, audit
    /// the desired state.
    ///
    /// # Errors
    /// When the kernel refuses the subscription.
    pub fn events(&self) -> Result<Events, OpenError> {
        Events::open(
            self.names.clone(),
            self.next_hops.subscribe(),
            self.pairs.subscribe(),
        )
        .map_err(refused)
    }

    /// Watches for changes that other programs make to netd's objects. After each event, audit the
    /// desired state.
    ///
    /// # Errors
    /// As for [`Self::events`].
    pub fn tampering(&self) -> Result<Tampering, OpenError> {
        let pins = self.programs.pins().clone();
        Tampering::open(self.names.clone(), pins, &self.watched).map_err(refused)
    }

    /// A reader with the state of the last pass.
    #[must_use]
    pub fn reader(&self) -> Reader {
        Reader {
            maps: self.maps.clone(),
            pins: self.programs.pins().clone(),
            status: self.status.clone(),
            desired: self.applied.as_ref().map(|it| it.desired.clone()),
            policy: self.policy.clone(),
            identities: self.identities.clone(),
            consumed: self.consumed.clone(),
            paths: self.router.paths.clone(),
            firewall: self.firewall.kind.clone(),
        }
    }

    /// As [`Reader::status`] without `programs` and `flow_capacity`, for which the kernel has to be asked.
    #[must_use]
    pub const fn last_status(&self) -> &Status {
        &self.status
    }

    /// The sockets without which the host's firewall cannot be asked. Another process has to hold them while netd does not run.
    #[must_use]
    pub fn sinks(&self) -> [BorrowedFd<'_>; 2] {
        self.sinks.sockets()
    }

    /// Releases the process's resources. Programs, maps and devices stay, and traffic continues.
    pub fn close(self) {}

    /// Completes, once, what an earlier process may have left unfinished.
    fn finish_startup(&mut self) -> Result<(), Problem> {
        if !self.startup_finished {
            self.programs
                .pins()
                .remove_other_layouts()
                .map_err(problem)?;
            let swept = self
                .maps
                .remove_stale_flows(bpf::now_ns())
                .map_err(problem)?;
            tracing::debug!(swept, "removed flows without a backend");
            self.make_room().map_err(problem)?;
            self.count_connections().map_err(problem)?;
            self.startup_finished = true;
        }
        Ok(())
    }

    async fn facts(&mut self, desired: &Desired) -> Result<(Node, Facts), Problem> {
        host::adopt_changes(&mut self.record).map_err(problem)?;
        let node = Node::observe(&self.netlink).await.map_err(problem)?;
        let used = |(_, vtep): &(u32, abi::Vtep)| !vtep.address.is_unspecified();
        let vteps = self.maps.vteps.entries().map_err(problem)?;
        let vteps = vteps
            .into_iter()
            .filter(used)
            .map(|(n, vtep)| (n, vtep.address))
            .collect();
        let names = node.names();
        let next_hops = self.next_hops.find(desired, &self.netlink, &names);
        let nodes = Nodes {
            vteps,
            next_hops: next_hops.await.map_err(problem)?,
            native: self.programs.native().clone(),
            direct: self.test_direct_return(desired).await,
        };
        let mut facts = node
            .facts(&self.names, &self.record, nodes)
            .map_err(problem)?;
        self.keeps_nftables |= desired.masquerade.is_some()
            && (!desired.outbound.is_empty() || has_outgoing_ipsec().map_err(problem)?);
        if desired.masquerade.is_some()
            && !self.keeps_nftables
            && self.maps.masqueraded.capacity() > 1
        {
            let underlay = lower::underlay(desired, &facts).ok().map(|it| it.interface);
            let bridges = self
                .netlink
                .uplink_bridges(underlay.as_deref())
                .await
                .map_err(problem)?;
            // Connection tracking there would see replies only, and take them for invalid.
            let is_tracked = facts
                .uplinks
                .iter()
                .any(|(name, it)| it.has_netfilter && bridges.contains(name.as_str()));
            facts.masquerade = desired.masquerade.filter(|_| !is_tracked);
            if self.route_mtus.is_empty() {
                self.route_mtus
                    .spawn(crate::route_mtus::run(self.maps.routing.clone()));
            }
        }
        guard::complete(
            &self.netlink,
            &self.record,
            self.forwards_for_others,
            desired,
            &mut facts,
        )
        .await?;
        Ok((node, facts))
    }

    async fn prepare(
        &mut self,
        desired: &Desired,
        applied: Option<&Applied>,
    ) -> Result<Prepared, Vec<Problem>> {
        let one = |problem| vec![problem];
        let (node, mut facts) = self.facts(desired).await.map_err(one)?;
        self.restore_tunnel_route(&node).await;
        if let Some(applied) = applied {
            facts.vteps.clone_from(&applied.facts.vteps);
        }
        let refused =
            |error: &dyn std::error::Error| one(Problem::from_error(ProblemCode::Refused, error));
        let names = node.names();
        let (tables, table_locations) = self.maps.observe(&names).map_err(|e| refused(&e))?;
        let admission = Admission {
            names: &self.names,
            present: &tables,
            usage: MapUsage::of(&self.maps, &tables, &table_locations),
            namespaces: rejections::unusable_namespaces(&desired.namespaces()).map_err(one)?,
            rejections: Rejections::new(),
        };
        let (admitted, rejected) = admission.admit(desired);
        facts.cookie = cookie::own().ok();
        facts.cookies = cookie::of(&admitted.namespaces());
        facts.table_limits = backend_table::limits(&admitted);
        let wanted = lower::lower(&admitted, &facts)?;
        let pinned = self
            .programs
            .pins()
            .pinned_links()
            .map_err(|e| refused(&e))?;
        let sources = Sources {
            names: &self.names,
            node: &node,
            record: &self.record,
            pinned,
            sockets: self
                .programs
                .pins()
                .pinned_sockets()
                .map_err(|e| refused(&e))?,
        };
        let mut observed = observe::observe(&wanted, sources)
            .await
            .map_err(|e| refused(&e))?;
        observed.kernel_state.tables = tables;
        observed.expired_tables = self
            .previous
            .expired_tables(&table_locations, Instant::now());
        observed.table_locations = table_locations;
        observed.table_capacity = self.maps.backend_tables.capacity();
        observed.quarantine = self.quarantined(Instant::now());
        let index = names
            .into_iter()
            .map(|(number, name)| (name, number))
            .collect();
        Ok(Prepared {
            admitted,
            rejected,
            wanted,
            facts,
            observed,
            index,
        })
    }
}

fn problem(error: impl std::error::Error) -> Problem {
    Problem::from_error(ProblemCode::Refused, &error)
}

fn refused(error: impl std::error::Error) -> OpenError {
    OpenError {
        problems: vec![problem(error)],
    }
}

fn list(problems: &[Problem]) -> String {
    problems
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("; ")
}

#[cfg(test)]
pub(crate) mod tests;
