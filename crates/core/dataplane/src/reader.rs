//! Reads the data plane from any thread, without waiting for a pass.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use abi::{DropReason, DropSample};
use tokio::sync::watch;

use crate::desired::Desired;
use crate::doctor::CheckInput;
use crate::host_firewall::{FirewallKind, HostFirewall};
use crate::kernel::bpf::{self, Maps, Pins, Samples};
use crate::kernel_state::{Program, SocketHook};
use crate::policy::{Identities, Policy};
use crate::routing::Paths;
use crate::status::Status;
use crate::traffic::TrafficReader;
use crate::watch::link_name;

/// The live maps, with a snapshot of the last pass to interpret them by.
#[derive(Debug)]
pub struct Reader {
    pub(crate) maps: Arc<Maps>,
    pub(crate) pins: Pins,
    pub(crate) status: Status,
    pub(crate) desired: Option<Desired>,
    pub(crate) policy: Policy,
    pub(crate) identities: Identities,
    pub(crate) consumed: Arc<Consumed>,
    pub(crate) paths: watch::Receiver<Paths>,
    pub(crate) firewall: watch::Receiver<Option<FirewallKind>>,
}

/// The data that only one read gets from the kernel, which all readers therefore share.
#[derive(Debug)]
pub(crate) struct Consumed {
    pub(crate) samples: Mutex<Samples>,
    /// The last sample for each drop reason, with the wall-clock time of the drop.
    pub(crate) last_samples: Mutex<BTreeMap<DropReason, (DropSample, SystemTime)>>,
    pub(crate) traffic: Mutex<TrafficReader>,
}

impl Consumed {
    pub(crate) fn new(samples: Samples) -> Self {
        Self {
            samples: samples.into(),
            last_samples: Mutex::default(),
            traffic: Mutex::default(),
        }
    }
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Reader {
    /// Input of [`crate::run_checks`]; `bpffs` is the mount point of the BPF file system.
    #[must_use]
    pub fn check_input(&self, bpffs: PathBuf) -> CheckInput {
        let (desired, sizes) = (self.desired.as_ref(), self.path_mtus());
        let input = (self.status.check_input).completed(bpffs, desired, &self.maps, sizes);
        CheckInput {
            paths: self.paths.borrow().clone(),
            map_usage: self.status.map_usage.clone(),
            ..input
        }
    }

    /// The status as of the last pass.
    #[must_use]
    pub fn status(&self) -> Status {
        let mut status = self.status.clone();
        status.flow_capacity = self.maps.flows.capacity();
        status.paths = self.paths.borrow().clone();
        status.path_mtus = self.path_mtus();
        status.programs = self.attached();
        status.firewall = self.host_firewall();
        status
    }

    /// `None` if the host has no firewall, or if the refusals cannot be read.
    #[must_use]
    pub fn host_firewall(&self) -> Option<HostFirewall> {
        let kind = self.firewall.borrow().clone()?;
        let obeying = std::cell::LazyCell::new(|| {
            let ports = self.desired.iter().flat_map(|desired| &desired.published);
            let ports = ports.filter(|(_, service)| service.obeys_firewall);
            BTreeSet::from_iter(ports.map(|(published, _)| (published.port, published.protocol)))
        });
        let obeys = |port, protocol| obeying.contains(&(port, protocol));
        HostFirewall::read(kind, &self.maps.firewall, obeys).ok()
    }

    fn path_mtus(&self) -> BTreeMap<IpAddr, u32> {
        let size = |(number, node): (&u32, &IpAddr)| {
            let path = self.maps.routing.paths.get(number).ok()??;
            (path.address == (*node).into()).then_some((*node, path.mtu.into()))
        };
        self.status.vteps.range(1..).filter_map(size).collect()
    }

    fn attached(&self) -> BTreeMap<&'static str, BTreeSet<String>> {
        let mut programs: BTreeMap<&'static str, BTreeSet<String>> = Program::ALL
            .iter()
            .map(|p| (p.name(), BTreeSet::new()))
            .collect();
        for link in self.pins.pinned_links().unwrap_or_default() {
            let name = link_name(link.ifindex).filter(|_| link.alive);
            programs
                .entry(link.program.name())
                .or_default()
                .extend(name);
        }
        let cgroup = bpf::cgroup_top().map(|top| top.display().to_string());
        let pinned = self.pins.pinned_sockets().unwrap_or_default();
        for hook in SocketHook::ALL {
            let attached = cgroup.as_ref().ok().filter(|_| pinned.contains(&hook));
            programs.insert(hook.name(), attached.into_iter().cloned().collect());
        }
        programs
    }
}
