//! Loads the programs, and takes over the data plane of an earlier process.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::watch;

use super::{Dataplane, OpenError, Settings, problem, refused};
use crate::host_firewall::Watcher;
use crate::kernel::bpf::{
    self, LoadDrift, LoadError, LoadOptions, Maps, Pins, Programs, Sinks, TableError,
};
use crate::kernel::netlink::Netlink;
use crate::kernel::requirements;
use crate::lock::{self, Lock};
use crate::multicast::{Lists, Memberships};
use crate::names::Names;
use crate::next_hops::NextHopCache;
use crate::observe::Node;
use crate::path_sizes::PathSizes;
use crate::policy::{Identities, Policy};
use crate::ports::KernelSockets;
use crate::problem::{Problem, ProblemCode};
use crate::reader::Consumed;
use crate::record::Record;
use crate::routing::Router;
use crate::status::{Status, Warnings};
use crate::tables::PreviousTables;
use crate::tampering::Watched;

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
            masquerades: settings.masquerades,
        };
        let (programs, maps, samples) = bpf::load(pins, loading).map_err(|error| OpenError {
            problems: vec![load_problem(&error)],
        })?;
        let firewall = Watcher::start(maps.firewall.clone())
            .await
            .map_err(refused)?;
        let adopted = adopt(&programs, &maps).map_err(refused)?;
        let attach = programs.attach_method().as_str();
        tracing::debug!(links = adopted, attach, "kernel programs loaded");
        // The loader has parsed all types of the kernel.
        crate::kernel::heap::trim_heap();
        let record = Record::open(&settings.state_dir)
            .map_err(|error| Problem::from_error(ProblemCode::Record, &error))
            .map_err(|problem| OpenError {
                problems: vec![problem],
            })?;
        let netlink = Netlink::open().map_err(refused)?;
        let (of_router, next_hops) = (
            Netlink::open().map_err(refused)?,
            NextHopCache::open().map_err(refused)?,
        );
        Node::observe(&netlink).await.map_err(refused)?;
        // Last: a later failure would close these sinks, after they have replaced those of the earlier process.
        let sinks = Sinks::open(&programs, &maps.firewall).map_err(refused)?;
        let mut dataplane = Self {
            names,
            netlink,
            programs,
            router: Router::start(maps.routing.clone(), of_router),
            path_sizes: PathSizes::start(maps.routing.clone()),
            sinks,
            firewall,
            memberships: Memberships::default(),
            members: Lists::new(),
            route_mtus: tokio::task::JoinSet::new(),
            maps: Arc::new(maps),
            consumed: Arc::new(Consumed::new(samples)),
            record,
            forwards_for_others: settings.forwards_for_others,
            next_hops,
            direct: BTreeMap::new(),
            startup_finished: false,
            keeps_nftables: false,
            flow_capacity: settings.flow_capacity.unwrap_or(bpf::DEFAULT_FLOWS),
            expiry: tokio::task::JoinSet::new(),
            masqueraded: 0,
            is_growing: false,
            picks_capacity: 0,
            growth_due: Instant::now(),
            is_edited: false,
            untrimmed: 0,
            _locks: locks,
            previous: PreviousTables::default(),
            drift: LoadDrift::default(),
            with_remote_load: None,
            kernel_sockets: KernelSockets::new(),
            quarantine: Vec::new(),
            status: Status::default(),
            applied: None,
            watched: Watched::default(),
            pairs: watch::Sender::default(),
            warnings: Warnings::default(),
            audit_log: None,
            policy: Policy::default(),
            identities: Identities::new(),
            judged: None,
            blocked: BTreeSet::new(),
        };
        // Forwarding is judged by the first pass, which adds the rules that it needs.
        dataplane.status.problems = requirements::warnings("");
        dataplane.status.firewall_kind = dataplane.firewall.kind.borrow().clone();
        Ok(dataplane)
    }
}

/// Replaces the programs of an earlier process; returns the number of their links.
fn adopt(programs: &Programs, maps: &Maps) -> Result<usize, LoadError> {
    maps.forget_presence()?;
    let links = programs.adopt()?.len();
    if links > 0 {
        programs.await_running()?;
    }
    maps.settle_presence()?;
    Ok(links)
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
