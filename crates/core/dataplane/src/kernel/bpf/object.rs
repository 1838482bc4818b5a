//! Loads the eBPF programs.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::OnceLock;
use std::thread;

use aya::maps::{MapError, RingBuf};
use aya::programs::{
    CgroupSock, CgroupSockAddr, ProgramError, SchedClassifier, SkLookup, SockOps, SocketFilter,
};
use aya::{Ebpf, EbpfError, EbpfLoader, Pod};

use super::attach::{AttachError, AttachMethod, PinnedLink};
use super::cgroup::{self, CgroupError};
use super::encapsulation;
use super::growth::{GROWING, MOST_MASQUERADED};
use super::maps::{Maps, open};
use super::pins::{self, PinError, Pins};
use super::program_cache::ProgramCache;
use super::sinks::SinkPrograms;
use super::swapped::{self, OPTIONAL, is_optional};
use super::table::TableError;
use crate::kernel::{heap, requirements};
use crate::kernel_state::{Program, SocketHook};

/// The object with all programs, built by `cargo xtask build`.
pub(super) static OBJECT: &[u8] = aya::include_bytes_aligned!(env!("NETD_EBPF_OBJECT"));

/// The LRU maps, with their minimum capacity as in the object.
const LRU_MAPS: [(&str, u32); 6] = [
    ("EMBRYOS", 16_384),
    ("FRAGMENTS", 4096),
    ("LOCALITIES", 4096),
    ("GROUP_RATES", 4096),
    ("INQUIRIES", 4096),
    ("REFUSALS", 1024),
];

/// Entries of an LRU map for each CPU. A CPU reserves 128 free entries at a time
/// (`LOCAL_FREE_TARGET` of kernel/bpf/bpf_lru_list.c), and evicts its own new entries if others
/// have reserved all: hence twice as many.
const ENTRIES_PER_CPU: u32 = 2 * 128;

/// The program that updates `LOADS`; see [`Maps::correct`].
const CORRECT: &str = "correct";

/// The eBPF programs cannot be loaded; running programs are not affected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    /// The object or one of its maps is rejected.
    #[error("load the kernel programs")]
    Object(#[source] Box<EbpfError>),
    /// The kernel rejects a program.
    #[error("kernel {kernel} refuses the program {name}: {reason}")]
    Refused {
        kernel: String,
        name: &'static str,
        reason: String,
    },
    /// The object lacks a required program or map.
    #[error("the object of the kernel programs has no {0}")]
    Missing(&'static str),
    /// The ring buffer of samples cannot be mapped.
    #[error("map the ring buffer of samples")]
    Samples(#[source] Box<MapError>),
    /// A descriptor cannot be duplicated.
    #[error("keep the kernel program {name}")]
    Descriptor {
        name: &'static str,
        #[source]
        source: io::Error,
    },
    /// Tcx links are requested, but the kernel does not support them.
    #[error("kernel {kernel} has no tcx links")]
    NoTcx { kernel: String },
    #[error(transparent)]
    Attach(#[from] AttachError),
    #[error(transparent)]
    Pin(#[from] PinError),
    #[error(transparent)]
    Table(#[from] TableError),
}

/// The loaded programs.
#[derive(Debug)]
pub(crate) struct Programs {
    pins: Pins,
    attach: AttachMethod,
    programs: BTreeMap<Program, OwnedFd>,
    /// Loaded for the first interface without Ethernet header, which most nodes never have.
    from_uplink_ip: OnceLock<OwnedFd>,
    loading: LoadOptions,
    sockets: BTreeMap<SocketHook, OwnedFd>,
    pub(super) sinks: SinkPrograms,
    /// Every pinned map, kept open to recreate deleted pins.
    pub(super) maps: Vec<(&'static str, OwnedFd)>,
    native: Result<(), String>,
}

/// Ring buffers with samples of single packets.
pub(crate) struct Samples {
    drops: Ring,
    trace_events: Ring,
}

type Ring = RingBuf<aya::maps::MapData>;

impl std::fmt::Debug for Samples {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Samples").finish_non_exhaustive()
    }
}

/// Options for creating maps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadOptions {
    /// Capacity of a new flow map.
    pub(crate) flow_capacity: Option<u32>,
    /// Whether a new map of masqueraded connections has its full capacity.
    pub(crate) masquerades: bool,
    /// Whether to replace maps of the same layout version but different entry sizes.
    pub(crate) replace_layout: bool,
    /// Method for attaching programs to interfaces; `None` for the best one that the kernel
    /// supports.
    pub(crate) attach: Option<AttachMethod>,
}

/// Loads the programs with the pinned maps, and creates missing maps.
pub(crate) fn load(
    pins: Pins,
    loading: LoadOptions,
) -> Result<(Programs, Maps, Samples), LoadError> {
    let (mut ebpf, mut verified) = load_object(&pins, loading)?;
    let correct = load_program(&mut ebpf, &verified, CORRECT)?;
    let maps = match Maps::open(&pins, correct) {
        Err(TableError::Layout { .. }) if loading.replace_layout => {
            // Pinned by a build with other entry sizes: nothing can be kept.
            for name in swapped::all() {
                pins::remove(&pins.maps().join(name))?;
            }
            (ebpf, verified) = load_object(&pins, loading)?;
            Maps::open(&pins, load_program(&mut ebpf, &verified, CORRECT)?)?
        }
        maps => maps?,
    };
    let maps = maps.with_swappable_maps(&pins)?;
    let samples = Samples {
        drops: ring(&mut ebpf, "SAMPLES")?,
        trace_events: ring(&mut ebpf, "SIGHTINGS")?,
    };
    let programs = load_together(&mut ebpf, &verified)?;
    let attach = select_attach_method(&programs, loading.attach)?;
    let mut sockets = BTreeMap::new();
    for hook in SocketHook::ALL {
        sockets.insert(hook, load_socket_program(&mut ebpf, &verified, hook)?);
    }
    let sinks = SinkPrograms {
        select: load_as(&mut ebpf, &verified, "select_sink", SkLookup::load)?,
        tcp: load_as(&mut ebpf, &verified, "tcp_sink", SocketFilter::load)?,
        udp: load_as(&mut ebpf, &verified, "udp_sink", SocketFilter::load)?,
    };
    verified.remove_others(&pins)?;
    let programs = Programs {
        maps: swapped::open_all(&pins)?,
        pins,
        attach,
        programs,
        from_uplink_ip: OnceLock::new(),
        loading,
        sockets,
        sinks,
        native: encapsulation::check(&mut ebpf),
    };
    Ok((programs, maps, samples))
}

/// Loads the programs on interfaces that every node needs, each on a thread of its own. They take most of the verifier's time.
fn load_together(
    ebpf: &mut Ebpf,
    verified: &ProgramCache,
) -> Result<BTreeMap<Program, OwnedFd>, LoadError> {
    let mut all = BTreeMap::from_iter(ebpf.programs_mut());
    let mut job = |program: Program| {
        let (name, found) = (program.name(), all.remove(program.name()));
        move || {
            Ok((
                program,
                verify(found, verified, name, SchedClassifier::load)?,
            ))
        }
    };
    thread::scope(|scope| {
        let others = [Program::FromUplink, Program::FromOverlay, Program::ToTask];
        let others = others.map(|program| scope.spawn(job(program)));
        let own = job(Program::FromTask)();
        others
            .map(swapped::joined)
            .into_iter()
            .chain([own])
            .collect()
    })
}

fn ring(ebpf: &mut Ebpf, name: &'static str) -> Result<Ring, LoadError> {
    let map = ebpf.take_map(name).ok_or(LoadError::Missing(name))?;
    RingBuf::try_from(map).map_err(|source| LoadError::Samples(Box::new(source)))
}

/// Checks the requested attach method against the kernel, or selects the best one.
fn select_attach_method(
    programs: &BTreeMap<Program, OwnedFd>,
    asked: Option<AttachMethod>,
) -> Result<AttachMethod, LoadError> {
    let best = programs
        .values()
        .next()
        .map(|it| AttachMethod::best(it.as_fd()));
    let best = best.ok_or(LoadError::Missing(Program::FromTask.name()))?;
    match asked {
        Some(AttachMethod::Tcx) if best == AttachMethod::Tc => Err(LoadError::NoTcx {
            kernel: requirements::release(),
        }),
        asked => Ok(asked.unwrap_or(best)),
    }
}

fn load_object(pins: &Pins, options: LoadOptions) -> Result<(Ebpf, ProgramCache), LoadError> {
    let mut loader = EbpfLoader::new();
    for name in swapped::all().filter(|name| !is_optional(name)) {
        loader.map_pin_path(name, pins.maps().join(name));
    }
    for (name, first, _) in GROWING {
        loader.map_max_entries(name, first);
    }
    // The loader creates every map of the object. No program gets these.
    for map in OPTIONAL {
        loader.map_max_entries(map.name, 1);
    }
    if options.masquerades {
        loader.map_max_entries("MASQUERADED", MOST_MASQUERADED);
    }
    if let Some(capacity) = options.flow_capacity {
        loader.map_max_entries("FLOWS", capacity);
    }
    for (name, least) in LRU_MAPS {
        loader.map_max_entries(name, lru_entries(least));
    }
    let ebpf = loader.load(OBJECT);
    let ebpf = ebpf.map_err(|source| LoadError::Object(Box::new(source)))?;
    let maps = swapped::bound().map(|name| Ok(swapped::info(name, &open(pins, name)?)?.id));
    let maps: Vec<u32> = maps.collect::<Result<_, TableError>>()?;
    Ok((ebpf, ProgramCache::new(pins, OBJECT, &maps)?))
}

/// Capacity of an LRU map on this machine.
pub(super) fn lru_entries(least: u32) -> u32 {
    // If the CPUs cannot be counted, loading fails as well, with a better error.
    let cpus = aya::util::nr_cpus().map_or(1, |cpus| u32::try_from(cpus).unwrap_or(u32::MAX));
    lru_capacity(least, cpus)
}

/// Capacity of an LRU map on a machine with this number of possible CPUs.
const fn lru_capacity(least: u32, cpus: u32) -> u32 {
    let wanted = cpus.saturating_mul(ENTRIES_PER_CPU);
    if wanted > least { wanted } else { least }
}

/// Extracts the reason from the verifier's log.
fn refused(name: &'static str, error: &ProgramError) -> LoadError {
    let reason = if let ProgramError::LoadError { verifier_log, .. } = error {
        verifier_reason(&verifier_log.to_string()).map(str::to_owned)
    } else {
        None
    };
    let reason = reason.unwrap_or_else(|| match error.source() {
        Some(source) => source.to_string(),
        None => error.to_string(),
    });
    LoadError::Refused {
        kernel: requirements::release(),
        name,
        reason,
    }
}

/// The last line of the log that is not a statistic.
fn verifier_reason(log: &str) -> Option<&str> {
    const STATISTICS: [&str; 4] = [
        "processed ",
        "verification time ",
        "stack depth ",
        "subprog ",
    ];
    let mut lines = log.lines().rev().map(str::trim);
    lines.find(|line| {
        !line.is_empty()
            && STATISTICS
                .iter()
                .all(|statistic| !line.starts_with(statistic))
    })
}

/// Maximum number of retries when signals interrupt the verifier.
const MAX_RETRIES: usize = 100;

/// Loads a program, retrying when a signal such as `SIGCHLD` interrupts the verifier, which then
/// fails with `EAGAIN` (`do_check` in kernel/bpf/verifier.c).
pub(super) fn retry_interrupted(
    mut load: impl FnMut() -> Result<(), ProgramError>,
) -> Result<(), ProgramError> {
    for _ in 0..MAX_RETRIES {
        match load() {
            Err(ProgramError::LoadError { io_error, .. })
                if io_error.kind() == io::ErrorKind::WouldBlock => {}
            result => return result,
        }
    }
    load()
}

fn load_program(
    ebpf: &mut Ebpf,
    verified: &ProgramCache,
    name: &'static str,
) -> Result<OwnedFd, LoadError> {
    load_as(ebpf, verified, name, SchedClassifier::load)
}

fn load_socket_program(
    ebpf: &mut Ebpf,
    verified: &ProgramCache,
    hook: SocketHook,
) -> Result<OwnedFd, LoadError> {
    let name = hook.name();
    if hook == SocketHook::Release {
        load_as(ebpf, verified, name, CgroupSock::load)
    } else if hook == SocketHook::Traffic {
        load_as(ebpf, verified, name, SockOps::load)
    } else {
        load_as(ebpf, verified, name, CgroupSockAddr::load)
    }
}

fn load_as<P>(
    ebpf: &mut Ebpf,
    verified: &ProgramCache,
    name: &'static str,
    load: fn(&mut P) -> Result<(), ProgramError>,
) -> Result<OwnedFd, LoadError>
where
    for<'a> &'a mut P: TryFrom<&'a mut aya::programs::Program, Error = ProgramError>,
{
    verify(ebpf.program_mut(name), verified, name, load)
}

/// Takes a program from the cache, or has the kernel verify it by the `load` of its type.
fn verify<P>(
    program: Option<&mut aya::programs::Program>,
    verified: &ProgramCache,
    name: &'static str,
    load: fn(&mut P) -> Result<(), ProgramError>,
) -> Result<OwnedFd, LoadError>
where
    for<'a> &'a mut P: TryFrom<&'a mut aya::programs::Program, Error = ProgramError>,
{
    let error = |error| refused(name, &error);
    verified.program(name, || {
        let program = program.ok_or(LoadError::Missing(name))?;
        let typed = <&mut P>::try_from(&mut *program).map_err(error)?;
        retry_interrupted(|| load(typed)).map_err(error)?;
        let fd = program.fd().map_err(error)?.as_fd().try_clone_to_owned();
        fd.map_err(|source| LoadError::Descriptor { name, source })
    })
}

impl Programs {
    pub(crate) const fn pins(&self) -> &Pins {
        &self.pins
    }

    /// Recreates deleted pins of maps and returns the names of the maps. Without pins, the next
    /// process would start with empty maps.
    pub(crate) fn restore_pins(&self) -> Result<Vec<String>, PinError> {
        let mut repaired = Vec::new();
        for (name, map) in &self.maps {
            let path = self.pins.maps().join(name);
            if self.pins.restore(&path, map)? {
                repaired.push(format!("pin of map {name}"));
            }
        }
        Ok(repaired)
    }

    /// Whether the programs can encapsulate packets, or why not.
    pub(crate) const fn native(&self) -> &Result<(), String> {
        &self.native
    }

    /// Gives the programs their maps, and replaces the programs of all attached links.
    pub(crate) fn adopt(&self) -> Result<Vec<PinnedLink>, LoadError> {
        self.point_all()?;
        let links = self.pins.pinned_links()?;
        for link in links.iter().filter(|link| link.alive) {
            self.pins.replace(link, self.fd(link.program)?)?;
        }
        for hook in self.pins.pinned_sockets()? {
            self.pins.replace_socket(hook, self.socket(hook))?;
        }
        Ok(links)
    }

    /// Attaches all of `hooks` or none: a connection translated at connect(2) needs the other hooks
    /// as well.
    pub(crate) fn attach_sockets(&self, hooks: &[SocketHook]) -> Result<(), CgroupError> {
        let cgroup = cgroup::open(&cgroup::top()?)?;
        for (done, hook) in hooks.iter().enumerate() {
            let result = self.pins.attach_socket(*hook, self.socket(*hook), &cgroup);
            if let Err(error) = result {
                for hook in &hooks[..done] {
                    self.pins.detach_socket(*hook)?;
                }
                return Err(error);
            }
        }
        Ok(())
    }

    fn socket(&self, hook: SocketHook) -> &OwnedFd {
        self.sockets.get(&hook).expect("every program was loaded")
    }

    pub(crate) fn attach(&self, program: Program, ifindex: u32) -> Result<(), LoadError> {
        let fd = self.fd(program)?;
        Ok(self.pins.attach(self.attach, program, fd, ifindex)?)
    }

    /// Method for attaching programs to interfaces.
    pub(crate) const fn attach_method(&self) -> AttachMethod {
        self.attach
    }

    fn fd(&self, program: Program) -> Result<&OwnedFd, LoadError> {
        if let Some(fd) = self.programs.get(&program).or(self.from_uplink_ip.get()) {
            return Ok(fd);
        }
        let (mut ebpf, verified) = load_object(&self.pins, self.loading)?;
        let fd = load_program(&mut ebpf, &verified, program.name())?;
        drop(ebpf);
        heap::trim_heap();
        Ok(self.from_uplink_ip.get_or_init(|| fd))
    }
}

impl Samples {
    /// Takes the samples of dropped packets written since the last call.
    pub(crate) fn drops(&mut self) -> Vec<abi::DropSample> {
        take(&mut self.drops)
    }

    /// Takes the trace events written since the last call.
    pub(crate) fn trace_events(&mut self) -> Vec<abi::TraceRecord> {
        take(&mut self.trace_events)
    }
}

fn take<T: Pod + Default>(ring: &mut Ring) -> Vec<T> {
    let mut items = Vec::new();
    while let Some(item) = ring.next() {
        items.extend(super::table::read::<T>(&item));
    }
    items
}

#[cfg(test)]
mod tests;
