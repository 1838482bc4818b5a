//! Removes everything that netd created on this host, identified by name and by the record of
//! settings alone. Errors are collected; none stops the cleanup.

mod dockerd;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::encrypted_device::EncryptedDevice;
use crate::host;
use crate::kernel::netlink::{Kind, Link, Netlink};
use crate::kernel::netns::Netns;
use crate::kernel::{bpf, iptables, nft, sysctl};
use crate::lock::{self, Lock};
use crate::lower::settings::FORWARDING_V4;
use crate::names::{self, LinkRole, Names};
use crate::problem::{Problem, ProblemCode};
use crate::record::{self, Record};
use crate::resolver;

/// Subdirectory of the state directory for the daemon's own files.
pub const DAEMON_STATE_DIR: &str = "notes";

/// Scope of a cleanup.
#[derive(Clone, Debug)]
pub struct Cleanup {
    /// The instance; `None` for every instance that ever ran on this host.
    pub instance: Option<String>,
    /// Mount point of the BPF file system.
    pub bpffs: PathBuf,
    /// State directory of the instance; for all instances, the parent directory.
    pub state: PathBuf,
    /// Only report what would be removed.
    pub dry_run: bool,
}

/// Result of a cleanup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CleanupReport {
    /// One line for each object removed or restored, or that would be.
    pub removed: Vec<String>,
    /// Objects that could not be removed.
    pub problems: Vec<Problem>,
}

/// Removes devices, pins, the BPF file system that netd mounted, nftables tables, routing rules in
/// tasks' namespaces, and restores recorded settings. An instance in use by a running process is
/// left alone and reported as a problem. Must be called inside a tokio runtime, in the node's
/// network namespace.
pub async fn cleanup(cleanup: &Cleanup) -> CleanupReport {
    let mut cleaner = Cleaner {
        cleanup,
        report: CleanupReport::default(),
        locks: BTreeMap::new(),
        busy: Vec::new(),
    };
    cleaner.lock();
    if !cleaner.report.problems.is_empty() {
        return cleaner.report;
    }
    cleaner.links().await;
    cleaner.pins();
    cleaner.firewall();
    cleaner.forwarding_rules();
    cleaner.files();
    cleaner.state().await;
    let skipped = cleaner.busy.into_iter().filter(|busy| busy.was_skipped);
    cleaner
        .report
        .problems
        .extend(skipped.map(|busy| busy.problem));
    cleaner.report
}

struct Cleaner<'a> {
    cleanup: &'a Cleanup,
    report: CleanupReport,
    /// Held until the cleanup ends, so that no process recreates the objects.
    locks: BTreeMap<String, Lock>,
    /// Instances in use by a running process.
    busy: Vec<BusyInstance>,
}

struct BusyInstance {
    names: Names,
    problem: Problem,
    /// Whether one of its objects would have been removed.
    was_skipped: bool,
}

impl Cleaner<'_> {
    /// Records an object to remove; returns whether to remove it.
    fn record_removal(&mut self, what: String) -> bool {
        self.report.removed.push(what);
        !self.cleanup.dry_run
    }

    fn record_result<E: std::error::Error>(&mut self, result: Result<(), E>) {
        if let Err(error) = result {
            self.report
                .problems
                .push(Problem::from_error(ProblemCode::Refused, &error));
        }
    }

    fn record_error(&mut self, error: &dyn std::error::Error) {
        self.report
            .problems
            .push(Problem::from_error(ProblemCode::Refused, error));
    }

    /// Locks every instance in scope, unless this is a dry run.
    fn lock(&mut self) {
        let directory = Path::new(lock::DIRECTORY);
        let known = lock::instances(directory);
        for instance in self.instances(&known) {
            if self.cleanup.dry_run && !known.contains(&instance) {
                continue;
            }
            match Lock::instance(directory, &instance) {
                Ok(lock) if !self.cleanup.dry_run => drop(self.locks.insert(instance, lock)),
                Ok(_) => {}
                Err(problem)
                    if problem.code == ProblemCode::Busy && self.cleanup.instance.is_none() =>
                {
                    let names = Names::new(&instance);
                    self.busy.push(BusyInstance {
                        names,
                        problem,
                        was_skipped: false,
                    });
                }
                Err(problem) => self.report.problems.push(problem),
            }
        }
    }

    /// The given instance, or all that can be identified; `known` are those with a lock file. Every
    /// running instance has one.
    fn instances(&self, known: &BTreeSet<String>) -> BTreeSet<String> {
        if let Some(instance) = &self.cleanup.instance {
            return BTreeSet::from([instance.clone()]);
        }
        let pins = instances_below(&self.cleanup.bpffs);
        let pins = pins
            .iter()
            .filter_map(|path| file_name(path)?.strip_prefix("netd-"));
        let state = subdirectories(&self.cleanup.state);
        let state = state.iter().filter(|directory| record::exists(directory));
        let found = pins.chain(state.filter_map(|path| file_name(path)));
        found.map(ToOwned::to_owned).chain(known.clone()).collect()
    }

    /// Whether an object belongs to an instance in use by a running process.
    fn is_busy(&mut self, is_theirs: impl Fn(&Names) -> bool) -> bool {
        let busy = self.busy.iter_mut().find(|busy| is_theirs(&busy.names));
        busy.map(|busy| busy.was_skipped = true).is_some()
    }

    async fn links(&mut self) {
        let netlink = match Netlink::open() {
            Ok(netlink) => netlink,
            Err(error) => return self.record_error(&error),
        };
        let links = match netlink.links().await {
            Ok(links) => links,
            Err(error) => return self.record_error(&error),
        };
        let own = self.cleanup.instance.as_deref().map(Names::new);
        let role = |link: &Link| match &own {
            Some(names) => names.role(&link.name),
            None => names::parse(&link.name).map(|(role, _)| role),
        };
        let is_ours = |link: &&Link| role(link).is_some_and(|role| is_made_for(role, link.kind));
        for link in links.iter().filter(is_ours) {
            if self.is_busy(|names| names.role(&link.name).is_some()) {
                continue;
            }
            if self.record_removal(format!("interface {}", link.name)) {
                match netlink.delete_link(link.index).await {
                    Err(error) if !error.is_missing() => self.record_error(&error),
                    Ok(()) | Err(_) => {}
                }
            }
        }
        if !self.cleanup.dry_run {
            let removed = EncryptedDevice::remove_routes(&netlink).await;
            self.record_result(removed);
        }
        self.floating_addresses(&netlink, own.as_ref()).await;
    }

    async fn floating_addresses(&mut self, netlink: &Netlink, own: Option<&Names>) {
        let all = match netlink.marked_addresses().await {
            Ok(all) => all,
            Err(error) => return self.record_error(&error),
        };
        for (it, mark) in all {
            let is_theirs = |names: &Names| names.address_mark() == mark;
            if own.map_or(names::ADDRESS_MARKS.contains(&mark), is_theirs)
                && !self.is_busy(is_theirs)
                && self.record_removal(format!("floating address {}", it.address.ip()))
            {
                let removed = netlink.remove_address(it.index, it.address).await;
                self.record_result(removed);
            }
        }
    }

    fn pins(&mut self) {
        let bpffs = &self.cleanup.bpffs;
        let mut leaving = Vec::new();
        for directory in self.in_scope(instances_below(bpffs), |names| names.pin_root(bpffs)) {
            if self.is_busy(|names| names.pin_root(bpffs) == directory) {
                continue;
            }
            if self.record_removal(format!("pins in {}", directory.display())) {
                self.record_result(bpf::detach_filters(&directory));
                self.record_result(mounts::remove_tree(&directory));
            } else {
                leaving.push(directory);
            }
        }
        self.unmount(&leaving);
    }

    /// Unmounts the BPF file system if netd mounted it and nothing uses it. A concurrent cleanup
    /// keeps the mount busy only before it gets here, so the last one unmounts it.
    fn unmount(&mut self, leaving: &[PathBuf]) {
        let bpffs = &self.cleanup.bpffs;
        // The lock keeps a starting process from using the mount meanwhile.
        let _host = match lock::host(Path::new(lock::DIRECTORY)) {
            Ok(host) => host,
            Err(problem) => return self.report.problems.push(problem),
        };
        if !bpf::is_spare(bpffs, leaving) {
            return;
        }
        if !self.cleanup.dry_run {
            match bpf::unmount_bpffs(bpffs) {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => return self.record_error(&error),
            }
        }
        self.record_removal(format!("mount {}", bpffs.display()));
    }

    fn firewall(&mut self) {
        let tables = match nft::tables() {
            Ok(tables) => tables,
            Err(error) => return self.record_error(&error),
        };
        let all = tables
            .into_iter()
            .filter(|table| table.starts_with("netd-"))
            .collect();
        for table in self.in_scope(all, Names::table) {
            if self.is_busy(|names| names.table() == table) {
                continue;
            }
            if self.record_removal(format!("nftables table inet {table}")) {
                self.record_result(nft::delete(&table));
            }
        }
    }

    fn forwarding_rules(&mut self) {
        let own = self.cleanup.instance.as_deref().map(Names::new);
        for filter in iptables::filters() {
            for (rule, prefix) in filter.accepting() {
                let is_theirs = |names: &Names| names.gateway_prefix() == prefix;
                let is_ours = own
                    .as_ref()
                    .map_or(names::is_gateway_prefix(prefix), is_theirs);
                if is_ours
                    && !self.is_busy(is_theirs)
                    && self.record_removal(format!("rule of {}: {rule}", filter.tool))
                {
                    self.record_result(filter.delete(rule));
                }
            }
        }
    }

    /// Removes the `resolv.conf` files of `ip netns exec`.
    fn files(&mut self) {
        let written = match resolver::all_files() {
            Ok(written) => written,
            Err(error) => return self.record_error(&error),
        };
        let own = self.cleanup.instance.clone();
        for (path, (instance, _)) in written {
            let is_other = own.as_ref().is_some_and(|own| *own != instance);
            if is_other || self.is_busy(|names| names.instance() == instance) {
                continue;
            }
            if self.record_removal(format!("file {}", path.display())) {
                self.record_result(resolver::remove(&path));
            }
        }
    }

    /// Filters `all` by the instance in scope.
    fn in_scope<T: PartialEq>(&self, all: Vec<T>, name: impl Fn(&Names) -> T) -> Vec<T> {
        let own = self
            .cleanup
            .instance
            .as_deref()
            .map(|instance| name(&Names::new(instance)));
        all.into_iter()
            .filter(|one| own.as_ref().is_none_or(|own| one == own))
            .collect()
    }

    async fn state(&mut self) {
        let own = self.cleanup.state.clone();
        if record::exists(&own) || (self.cleanup.instance.is_some() && own.is_dir()) {
            self.remove_state(&own).await;
        }
        if self.cleanup.instance.is_some() {
            return;
        }
        for directory in subdirectories(&own) {
            let name = file_name(&directory);
            let is_held = name.is_some_and(|name| self.locks.contains_key(name));
            if !is_held && !record::exists(&directory) {
                continue;
            }
            if !self.is_busy(|names| Some(names.instance()) == name) {
                self.remove_state(&directory).await;
            }
        }
    }

    /// Restores the settings recorded in a state directory, and removes the directory if it is
    /// empty.
    async fn remove_state(&mut self, directory: &Path) {
        let _lock = match Lock::state(directory) {
            Ok(lock) => lock,
            Err(problem) => return self.report.problems.push(problem),
        };
        self.restore(directory).await;
        let notes = directory.join(DAEMON_STATE_DIR);
        if notes.is_dir() && self.record_removal(format!("notes in {}", notes.display())) {
            self.record_result(mounts::remove_tree(&notes));
        }
        if !self.cleanup.dry_run {
            match fs::remove_dir(directory) {
                Err(error) if error.kind() != io::ErrorKind::DirectoryNotEmpty => {
                    self.record_error(&error);
                }
                Ok(()) | Err(_) => {}
            }
        }
    }

    async fn restore(&mut self, directory: &Path) {
        let mut record = match Record::open(directory) {
            Ok(record) => record,
            Err(error) => return self.record_error(&error),
        };
        let mut failed = false;
        for key in record.node().keys().cloned().collect::<Vec<_>>() {
            let value = match host::original(&record, &key) {
                Ok(value) => value,
                Err(error) => {
                    failed = true;
                    self.record_error(&error);
                    continue;
                }
            };
            // The setting disappeared together with its interface.
            let Some(value) = value else {
                continue;
            };
            if key == FORWARDING_V4 && value == "0" && dockerd::has_bridge() {
                if self.record_removal(format!(
                    "the record of sysctl {key}, which stays on for dockerd's containers"
                )) {
                    self.record_result(dockerd::close_forwarding());
                }
            } else if self.record_removal(format!("sysctl {key} back to {value:?}")) {
                let restored = host::restore(&mut record, &key);
                failed |= restored.is_err();
                self.record_result(restored);
            }
        }
        for path in record.namespaces().keys().cloned().collect::<Vec<_>>() {
            failed |= self.restore_namespace(&mut record, &path).await;
        }
        if !self.cleanup.dry_run && !failed {
            let result = record.remove();
            self.record_result(result);
        }
    }

    /// Returns whether an error occurred.
    async fn restore_namespace(&mut self, record: &mut Record, path: &Path) -> bool {
        // Rules and settings disappear together with their namespace.
        let Ok(namespace) = Netns::open(path) else {
            return false;
        };
        if !self.record_removal(format!("rules and settings in {}", path.display())) {
            return false;
        }
        let before = self.report.problems.len();
        match Netlink::open_in(&namespace) {
            Ok(Ok(netlink)) => self.remove_rules(&netlink).await,
            Ok(Err(error)) => self.record_error(&error),
            Err(error) => self.record_error(&error),
        }
        let settings = record.namespaces().get(path).cloned().unwrap_or_default();
        let restore = || {
            settings
                .iter()
                .try_for_each(|(key, value)| sysctl::write(key, value))
        };
        match namespace.run(restore) {
            Ok(result) => self.record_result(result),
            Err(error) => self.record_error(&error),
        }
        self.report.problems.len() > before
    }

    async fn remove_rules(&mut self, netlink: &Netlink) {
        match netlink.rules().await {
            Ok(rules) => {
                for rule in rules {
                    let result = netlink.remove_rule(&rule).await;
                    self.record_result(result);
                }
            }
            Err(error) => self.record_error(&error),
        }
    }
}

/// Whether the interface type matches `role`: another program may use the same name.
fn is_made_for(role: LinkRole, kind: Kind) -> bool {
    match role {
        LinkRole::Tunnel => matches!(kind, Kind::Vxlan { external: true, .. }),
        LinkRole::Encrypted => matches!(kind, Kind::Ethernet | Kind::Layered | Kind::RawIp),
        LinkRole::Attachment | LinkRole::Gateway | LinkRole::Node => kind == Kind::Veth,
        // Deleted together with its peer.
        LinkRole::NodeFar => false,
    }
}

fn instances_below(bpffs: &Path) -> Vec<PathBuf> {
    let is_ours = |path: &PathBuf| file_name(path).is_some_and(|name| name.starts_with("netd-"));
    subdirectories(bpffs).into_iter().filter(is_ours).collect()
}

fn file_name(path: &Path) -> Option<&str> {
    path.file_name()?.to_str()
}

fn subdirectories(path: &Path) -> BTreeSet<PathBuf> {
    let entries: io::Result<fs::ReadDir> = fs::read_dir(path);
    let entries = entries.into_iter().flatten().flatten();
    entries
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
        .collect()
}
