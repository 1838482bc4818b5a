//! The data plane of one node: the API for the daemon.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use abi::hash::murmur3_32;
use ipnetwork::IpNetwork;

use crate::applied::Applied;
use crate::apply::{Executor, Outcome};
use crate::backend_table;
use crate::desired::Desired;
use crate::host;
use crate::kernel::bpf::{
    self, AttachMethod, LoadDrift, LoadError, LoadOptions, Maps, Pins, Programs, Samples,
    TableError,
};
use crate::kernel::cookie;
use crate::kernel::netlink::Netlink;
use crate::kernel::requirements;
use crate::kernel_state::{KernelState, LinkName};
use crate::lock::{self, Lock};
use crate::lower::admission::Admission;
use crate::lower::direct_return::DirectReturn;
use crate::lower::{self, Facts};
use crate::names::Names;
use crate::next_hops::NextHopCache;
use crate::observe::{self, Node, Nodes, Sources};
use crate::plan::rejection::{self, Rejections};
use crate::plan::{Change, Observed, TableChange, plan};
use crate::policy::{Identities, Policy};
use crate::ports::KernelSockets;
use crate::problem::{Problem, ProblemCode};
use crate::record::Record;
use crate::repair;
use crate::resolver;
use crate::status::Status;
use crate::tables::{FrontendKey, MapUsage, PreviousTables, TableLocation};
use crate::tampering::{Expected, Tampering, Watched};
use crate::traffic::TrafficReader;
use crate::watch::Events;

mod direct_return;
mod forbidden;
mod guard;
mod rejections;
mod tunnel_route;

/// Time before freed ranges of the backend table array are reused. A program reads the range within
/// microseconds after the frontend's value; the rest is a margin for stalled virtual machines.
const QUARANTINE: Duration = Duration::from_secs(2);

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
    /// existing map keeps its size.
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

    pub(crate) fn nothing_to_edit() -> Self {
        Self::unchanged(vec![Problem::new(
            ProblemCode::Desired,
            "there is no state that could be edited".to_owned(),
            "a whole state first",
        )])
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
    pub(crate) maps: Maps,
    pub(crate) samples: Samples,
    /// The last sample for each drop reason, with the wall-clock time of the drop.
    pub(crate) last_samples: BTreeMap<abi::DropReason, (abi::DropSample, SystemTime)>,
    record: Record,
    forwards_for_others: bool,
    next_hops: NextHopCache,
    /// Results of the direct return test by node.
    direct: BTreeMap<IpAddr, DirectReturn>,
    startup_finished: bool,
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
    /// The policy in the maps, and the names of its identities.
    pub(crate) policy: Policy,
    pub(crate) identities: Identities,
    /// Whether connections from before that policy may be open.
    has_unjudged: bool,
    /// The blocked clients whose flows have been removed.
    blocked: BTreeSet<IpNetwork>,
    pub(crate) traffic: TrafficReader,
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
    /// Takes over the maps and links of an earlier process, or creates them. Traffic is not
    /// interrupted. Must be called inside a tokio runtime, in the node's network namespace.
    ///
    /// # Errors
    /// Lists all missing requirements at once, or the operation that failed.
    pub async fn open(settings: Settings) -> Result<Self, OpenError> {
        let missing = requirements::missing();
        if !missing.is_empty() {
            return Err(OpenError { problems: missing });
        }
        let locks = take_locks(&settings).map_err(|problem| OpenError {
            problems: vec![problem],
        })?;
        let names = Names::new(&settings.instance);
        let host = lock::host(Path::new(lock::DIRECTORY)).map_err(|problem| OpenError {
            problems: vec![problem],
        })?;
        bpf::mount_bpffs(&settings.bpffs).map_err(refused)?;
        let root = names.pins(&settings.bpffs);
        let others = bpf::other_layouts(&root).map_err(refused)?;
        if !others.is_empty() && !settings.replace_layout {
            return Err(OpenError {
                problems: vec![Problem::layout(&others)],
            });
        }
        let pins = Pins::create(root).map_err(refused)?;
        drop(host);
        let loading = LoadOptions {
            flow_capacity: settings.flow_capacity,
            replace_layout: settings.replace_layout,
            attach: settings.attach,
        };
        let (programs, maps, samples) = bpf::load(pins, loading).map_err(|error| OpenError {
            problems: vec![load_problem(&error)],
        })?;
        let adopted = programs.adopt().map_err(refused)?;
        let attach = programs.attach_method().as_str();
        tracing::debug!(links = adopted.len(), attach, "kernel programs loaded");
        let record = Record::open(&settings.state_dir)
            .map_err(|error| Problem::from_error(ProblemCode::Record, &error))
            .map_err(|problem| OpenError {
                problems: vec![problem],
            })?;
        let mut dataplane = Self {
            names,
            netlink: Netlink::open().map_err(refused)?,
            programs,
            maps,
            samples,
            last_samples: BTreeMap::new(),
            record,
            forwards_for_others: settings.forwards_for_others,
            next_hops: NextHopCache::open().map_err(refused)?,
            direct: BTreeMap::new(),
            startup_finished: false,
            _locks: locks,
            previous: PreviousTables::default(),
            drift: LoadDrift::default(),
            with_remote_load: None,
            kernel_sockets: KernelSockets::new(),
            quarantine: Vec::new(),
            status: Status::default(),
            applied: None,
            watched: Watched::default(),
            policy: Policy::default(),
            identities: Identities::new(),
            has_unjudged: false,
            blocked: BTreeSet::new(),
            traffic: TrafficReader::default(),
        };
        dataplane.status.problems = requirements::warnings(&dataplane.names.gateway_prefix());
        Node::observe(&dataplane.netlink).await.map_err(refused)?;
        Ok(dataplane)
    }

    /// Brings the kernel to `desired`, changing only differences. If few entries differ from the
    /// last applied state, and only in maps, the kernel state is assumed to be unchanged;
    /// otherwise, and if nothing differs, it is audited.
    ///
    /// # Errors
    /// If the node's underlay is unusable, nothing is changed. Objects that are invalid, find no room
    /// in a map or are refused by the kernel fail alone: see [`Status::rejected`].
    pub async fn apply(&mut self, desired: &Desired) -> Result<Report, ApplyError> {
        let edit = self
            .applied
            .as_ref()
            .and_then(|applied| applied.edit(desired));
        // An edit fails as a whole; the audit finds the objects concerned.
        if let Some(edit) = edit
            && let Ok(report) = self.edit(&edit).await
        {
            return Ok(report);
        }
        self.audit(desired).await
    }

    /// Compares the whole kernel state with `desired` and applies the differences.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub async fn audit(&mut self, desired: &Desired) -> Result<Report, ApplyError> {
        let whole = &*self.keep_from_leaving_unencrypted(desired).await;
        let applied = self.applied.take();
        self.watched.send_replace(None);
        let mut repaired = self.programs.restore_pins().map_err(ApplyError::refused)?;
        let prepared = self.prepare(whole, applied.as_ref()).await;
        let Prepared {
            admitted,
            mut rejected,
            wanted,
            facts,
            mut observed,
            index,
        } = prepared.map_err(ApplyError::unchanged)?;
        let desired = &admitted;
        let changes = plan(&wanted, &observed);
        rejected.extend(rejection::truncated(
            &wanted.tables,
            &changes,
            observed.table_capacity,
        ));
        let drift = applied.map(|it| it.drift((desired, &facts, &wanted), &mut observed));
        self.quarantine_freed(&changes, &observed);
        let (mut outcome, index) = self.execute(&changes, index).await;
        self.close_stale_sockets(&changes, &outcome, &facts.cookies);
        if !outcome.maps_outdated {
            outcome.degraded.extend(self.end_forbidden(desired).err());
            outcome.degraded.extend(self.end_blocked(desired).err());
        }
        self.traffic.note(&facts.cookies);
        if outcome.lacks_socket_hooks() {
            resolver::remove_files(&self.names);
        }
        if outcome.problems.is_empty() {
            outcome.problems.extend(self.finish_startup().err());
        }
        outcome.problems.extend(rejection::summary(&rejected));
        rejected.extend(rejections::failed_pairs(
            desired,
            &self.names,
            &outcome.failed,
        ));
        let usage = MapUsage::of(&self.maps, &wanted.tables, &observed.table_locations);
        outcome
            .degraded
            .extend(usage.iter().filter_map(MapUsage::warning));
        self.update_status(desired, &facts, &outcome);
        (self.status.rejected, self.status.map_usage) = (rejected, usage);
        let mut drift = drift.unwrap_or_default();
        drift.retain(|change| !outcome.skipped.contains(change));
        repaired.extend(repair::repairs(&drift, &changes));
        if !outcome.problems.is_empty() {
            return Err(ApplyError {
                unattached: rejections::unattached(whole, &self.status.rejected),
                problems: outcome.problems,
                applied: true,
                maps_current: !outcome.maps_outdated,
            });
        }
        self.watched
            .send_replace(Some(Arc::new(Expected::of(&wanted))));
        let (from, to) = ((observed, &changes[..]), (facts, &wanted));
        self.applied = Some(Applied::new(admitted, to, from, index));
        Ok(Report {
            changes: outcome.done,
            audited: true,
            repaired,
        })
    }

    /// Applies changes; returns the updated interface indexes.
    pub(crate) async fn execute(
        &mut self,
        changes: &[Change],
        index: BTreeMap<LinkName, u32>,
    ) -> (Outcome, BTreeMap<LinkName, u32>) {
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

    /// Watches the node's interfaces and addresses, and the loss of netd's. After each event, apply
    /// the desired state again.
    ///
    /// # Errors
    /// When the kernel refuses the subscription.
    pub fn events(&self) -> Result<Events, OpenError> {
        Events::open(self.names.clone(), self.next_hops.subscribe()).map_err(refused)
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

    /// Releases the process's resources. Programs, maps and devices stay, and traffic continues.
    pub fn close(self) {
        drop(self);
    }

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
        facts.guard = self.guard(desired, &facts).await?;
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
            facts.vteps.clone_from(applied.vteps());
        }
        let refused =
            |error: &dyn std::error::Error| one(Problem::from_error(ProblemCode::Refused, error));
        let names = node.names();
        let (tables, table_locations) = self.maps.observe(&names).map_err(|e| refused(&e))?;
        let admission = Admission {
            names: &self.names,
            present: &tables,
            usage: MapUsage::of(&self.maps, &tables, &table_locations),
            namespaces: rejections::unusable_namespaces(desired).map_err(one)?,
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

    /// Freed ranges of the backend table array that a program may still be reading.
    pub(crate) fn quarantined(&mut self, now: Instant) -> Vec<Range<u32>> {
        self.quarantine
            .retain(|(since, _)| now.saturating_duration_since(*since) < QUARANTINE);
        let ranges = self.quarantine.iter().map(|(_, range)| range.clone());
        ranges.collect()
    }

    /// Quarantines the ranges of the backend table array that the plan frees.
    pub(crate) fn quarantine_freed(&mut self, changes: &[Change], observed: &Observed) {
        let now = Instant::now();
        let mut free = |key: &FrontendKey, kept: Range<u32>| {
            let place = observed
                .table_locations
                .get(key)
                .copied()
                .unwrap_or_default();
            let freed = [place.range(), place.previous_range()].into_iter();
            let freed = freed.filter(|range| !range.is_empty() && *range != kept);
            self.quarantine.extend(freed.map(|range| (now, range)));
        };
        for change in changes {
            if let Change::Table(TableChange::PutFrontends(frontends)) = change {
                for (key, value) in frontends {
                    free(key, TableLocation::of(value).previous_range());
                }
            } else if let Change::Table(TableChange::RemoveFrontends(keys)) = change {
                keys.iter().for_each(|key| free(key, 0..0));
            }
        }
    }
}

fn load_problem(error: &LoadError) -> Problem {
    if let LoadError::Table(TableError::Layout { .. }) = error {
        let problem = Problem::from_error(ProblemCode::Layout, error);
        return Problem {
            message: format!(
                "pinned by another build of this layout: {}",
                problem.message
            ),
            ..Problem::layout(&[])
        };
    }
    problem(error)
}

fn take_locks(settings: &Settings) -> Result<[Lock; 2], Problem> {
    Ok([
        Lock::instance(Path::new(lock::DIRECTORY), &settings.instance)?,
        Lock::state(&settings.state_dir)?,
    ])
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
