//! Runs the eBPF programs without a network: one packet in, one verdict and packet out, by the
//! kernel's `BPF_PROG_TEST_RUN`.
//!
//! A test run shows that a packet is redirected and its contents, but neither the target of the
//! redirect nor the tunnel metadata. Labs test those.

mod encapsulation;
mod tables;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use aya::maps::{ArrayOfMaps, Map, MapData};
use aya::programs::{SchedClassifier, TestRun, TestRunOptions};
use aya::{Ebpf, EbpfLoader};

pub use tables::{Contents, FlowTable, Tables};

/// Path of the eBPF object, instead of `target/ebpf/netd.bpf.o`.
const OBJECT_VARIABLE: &str = "NETD_EBPF_OBJECT";

/// Capacity of the `PICKS` map: small, so that it is quick to clear.
pub const PICKS: u32 = 4096;

/// Maximum length of a resulting frame.
const LONGEST: usize = 4096;

/// The programs to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Program {
    /// Packets from tasks.
    FromTask,
    /// Packets from the node's IP stack to tasks.
    ToTask,
    /// Packets from other nodes; [`Packet::origin`] has the tunnel metadata.
    FromOverlay,
    /// Packets from the uplink.
    FromUplink,
}

impl Program {
    /// All of them.
    pub const ALL: [Self; 4] = [
        Self::FromTask,
        Self::ToTask,
        Self::FromOverlay,
        Self::FromUplink,
    ];

    /// Its name in the object.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::FromTask => "from_task",
            Self::ToTask => "to_task",
            Self::FromOverlay => "from_overlay_test",
            Self::FromUplink => "from_uplink",
        }
    }
}

/// A frame with its metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Packet {
    /// The frame from its Ethernet header on, 14 to 3,000 bytes.
    pub frame: Vec<u8>,
    /// Interface index, valid in the caller's namespace. 0 is the loopback.
    pub ifindex: u32,
    /// The packet mark.
    pub mark: u32,
    /// Segment size of a GSO packet in bytes; otherwise 0.
    pub gso_size: u32,
    /// For [`Program::FromOverlay`]: the network, and the number of the sending node.
    pub origin: [u32; 2],
    /// For [`Program::FromOverlay`]: whether the kernel treats the packet as encapsulated, as after
    /// decapsulation by a program behind a virtual device. Ignored for GSO packets.
    pub is_marked: bool,
}

/// Result of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunResult {
    /// The returned action, see [`action`].
    pub action: i32,
    /// The resulting frame.
    pub frame: Vec<u8>,
}

/// Return values of programs (`linux/pkt_cls.h`).
pub mod action {
    /// Pass the packet to later programs and the IP stack.
    pub const PASS: i32 = -1;
    /// Drop it.
    pub const DROP: i32 = 2;
    /// Redirect the packet.
    pub const REDIRECT: i32 = 7;
}

/// Newly loaded programs with their own maps.
#[derive(Debug)]
pub struct Kernel {
    programs: Ebpf,
    /// Whether the programs can decapsulate packets of another family than the underlay's, as since Linux 6.3.
    pub changes_family: bool,
    /// The maps.
    pub tables: Tables,
}

impl Kernel {
    /// Loads the object created by `cargo xtask build`.
    ///
    /// # Errors
    /// When it does not exist, or the kernel rejects it.
    pub fn load() -> Result<Self> {
        Self::load_by(EbpfLoader::new())
    }

    /// The same with room for few services, for tests that fill and list the maps hundreds of
    /// times: listing a hash map visits all its buckets, up to a million.
    ///
    /// # Errors
    /// As [`Kernel::load`].
    pub fn load_small() -> Result<Self> {
        let mut loader = EbpfLoader::new();
        for name in [
            "BACKENDS",
            "CURSORS",
            "ENDPOINTS",
            "LOADS",
            "PUBLISHED",
            "SERVICES",
        ] {
            loader.map_max_entries(name, PICKS);
        }
        Self::load_by(loader)
    }

    fn load_by(mut loader: EbpfLoader<'_>) -> Result<Self> {
        let path = object();
        let mut ebpf = loader
            .map_max_entries("PICKS", PICKS)
            .load_file(&path)
            .with_context(|| format!("load {}; made by `cargo xtask build`", path.display()))?;
        for program in Program::ALL {
            let name = program.name();
            let found = ebpf.program_mut(name).context(name)?;
            let classifier: &mut SchedClassifier = found.try_into()?;
            classifier.load().with_context(|| format!("load {name}"))?;
        }
        let changes_family = encapsulation::changes_family(&mut ebpf)?;
        fill_outer_maps(&mut ebpf)?;
        let tables = Tables::take(&mut ebpf)?;
        Ok(Self {
            programs: ebpf,
            changes_family,
            tables,
        })
    }

    /// Runs a program on one packet.
    ///
    /// # Errors
    /// When the kernel rejects the packet: too short, or on a missing interface.
    pub fn run(&self, program: Program, packet: &Packet) -> Result<RunResult> {
        let name = program.name();
        let found = self.programs.program(name).context(name)?;
        run(found.try_into()?, packet).with_context(|| format!("run {name} on {packet:?}"))
    }

    /// Measures the duration of a program, including the kernel's overhead for the measurement.
    ///
    /// # Errors
    /// As [`Kernel::run`].
    pub fn time(&self, program: Program, packet: &Packet) -> Result<Duration> {
        let name = program.name();
        let found = self.programs.program(name).context(name)?;
        let classifier: &SchedClassifier = found.try_into()?;
        let options = TestRunOptions {
            data_in: Some(&packet.frame),
            ctx_in: Some(&context(packet)),
            ..TestRunOptions::new()
        };
        let result = classifier
            .test_run(options)
            .with_context(|| format!("time {name} on {packet:?}"))?;
        Ok(result.duration)
    }
}

/// Puts each map `NAME` into `NAME_OUTER`, through which the programs reach it.
fn fill_outer_maps(ebpf: &mut Ebpf) -> Result<()> {
    let names = ebpf
        .maps()
        .filter_map(|(name, _)| name.strip_suffix("_OUTER"));
    for name in Vec::from_iter(names.map(str::to_owned)) {
        let outer = ebpf.take_map(&format!("{name}_OUTER"));
        let Some(Map::HashMap(inner) | Map::LruHashMap(inner) | Map::Array(inner)) =
            ebpf.map(&name)
        else {
            bail!("no inner map {name}");
        };
        ArrayOfMaps::<_, MapData>::try_from(outer.context(name)?)?.set(0, inner, 0)?;
    }
    Ok(())
}

/// Runs a loaded program on one packet.
pub(crate) fn run(program: &SchedClassifier, packet: &Packet) -> Result<RunResult> {
    let mut frame = vec![0; LONGEST];
    let context = context(packet);
    let options = TestRunOptions {
        data_in: Some(&packet.frame),
        data_out: Some(&mut frame),
        ctx_in: Some(&context),
        ..TestRunOptions::new()
    };
    let result = program.test_run(options)?;
    frame.truncate(usize::try_from(result.data_size_out)?);
    Ok(RunResult {
        action: result.return_value.cast_signed(),
        frame,
    })
}

/// Path of the object created by `cargo xtask build`.
#[must_use]
pub fn object() -> PathBuf {
    std::env::var_os(OBJECT_VARIABLE).map_or_else(
        || PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../target/ebpf/netd.bpf.o"),
        PathBuf::from,
    )
}

/// The fields of `struct __sk_buff` that a test run reads, at their offsets.
fn context(packet: &Packet) -> [u8; 180] {
    let mut context = [0; 180];
    let fields = [
        (8, packet.mark),
        (40, packet.ifindex),
        (48, packet.origin[0]),
        (52, packet.origin[1]),
        (56, packet.is_marked.into()),
        (176, packet.gso_size),
    ];
    for (at, value) in fields {
        context[at..at + 4].copy_from_slice(&value.to_ne_bytes());
    }
    context
}
