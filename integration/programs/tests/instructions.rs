//! Size and verifier complexity of each program, recorded for each kernel, so that growth is a
//! conscious decision.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use aya::programs::{
    CgroupSock, CgroupSockAddr, Program, SchedClassifier, SkLookup, SockOps, SocketFilter,
};
use aya::{Ebpf, EbpfLoader};
use integration::{can_make_labs, testrun};
use serde::Deserialize;

/// If set, the test writes the record instead of comparing with it. The value `release` also makes the figures of all kernels
/// those of the last release.
const RECORD: &str = "NETD_RECORD_INSTRUCTIONS";
/// The command that updates the record.
const COMMAND: &str = "NETD_RECORD_INSTRUCTIONS=1 cargo xtask test [--vm] instructions";
/// Maximum growth in per cent: of each program since the record, and of all that a node loads at its start since the last release.
const MOST: u32 = 10;
/// Limits for every kernel, recorded or not: instructions processed by the verifier for the largest
/// program and for all that a node loads. A slow machine processes about 500,000 a second.
const LARGEST: u32 = 120_000;
const TOGETHER: u32 = 360_000;
/// Maps of one program that Linux 6.1 accepts. Later kernels take more.
const MOST_MAPS: usize = 64;
/// Loaded by tests only.
const FOR_TESTS: &str = "from_overlay_test";
/// Loaded only for an interface without Ethernet header.
const ON_DEMAND: &str = "from_uplink_ip";
/// The end of the name of a section with the programs that the last release loads at its start.
const RELEASE: &str = " release";
/// Number of lines of the verifier's log to print for a rejected program.
const LAST_LINES: usize = 12;

/// Kernel release without its patch level, such as `6.18`, to program to figures.
type Record = BTreeMap<String, BTreeMap<String, Figures>>;

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
struct Figures {
    /// Instructions processed by the verifier.
    verified: u32,
    /// Instructions of the translated program.
    size: u32,
}

#[test]
fn instructions_of_programs_have_not_grown() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let kernel = kernel();
    let measured = measure()?;
    let mut record = read()?;
    if let Some(value) = std::env::var_os(RECORD) {
        record.insert(kernel.clone(), measured.clone());
        if value == "release" {
            note_release(&mut record);
        }
        write(&record)?;
    }
    if let Some(released) = record.get(&format!("{kernel}{RELEASE}")) {
        let [then, now] = [released, &at_start(&measured)].map(verified);
        ensure!(
            now * 100 <= then * (100 + MOST),
            "on kernel {kernel}: a start verifies {now} instructions, and {then} in the last release"
        );
    }
    let mut grown = beyond_limits(&measured);
    if let Some(recorded) = record.get(&kernel) {
        grown.extend(growth(recorded, &measured));
    }
    if grown.is_empty() {
        return Ok(());
    }
    bail!(
        "on kernel {kernel}: {}; if that is meant, record it with `{COMMAND}`",
        grown.join("; ")
    );
}

/// The programs that every node loads.
fn at_start(programs: &BTreeMap<String, Figures>) -> BTreeMap<String, Figures> {
    let mut programs = programs.clone();
    programs.retain(|name, _| name != FOR_TESTS && name != ON_DEMAND);
    programs
}

fn verified(programs: &BTreeMap<String, Figures>) -> u32 {
    programs.values().map(|figures| figures.verified).sum()
}

fn note_release(record: &mut Record) {
    record.retain(|section, _| !section.ends_with(RELEASE));
    for (kernel, programs) in record.clone() {
        record.insert(format!("{kernel}{RELEASE}"), at_start(&programs));
    }
}

/// Programs that have grown too much since the record.
fn growth(
    recorded: &BTreeMap<String, Figures>,
    measured: &BTreeMap<String, Figures>,
) -> Vec<String> {
    let mut grown = Vec::new();
    for (name, now) in measured {
        let Some(then) = recorded.get(name) else {
            grown.push(format!("{name} is new"));
            continue;
        };
        for (what, now, then) in [
            ("instructions verified", now.verified, then.verified),
            ("instructions", now.size, then.size),
        ] {
            if u64::from(now) * 100 > u64::from(then) * u64::from(100 + MOST) {
                grown.push(format!("{name}: {then} {what} have become {now}"));
            }
        }
    }
    grown
}

/// Exceeded limits.
fn beyond_limits(measured: &BTreeMap<String, Figures>) -> Vec<String> {
    let mut beyond: Vec<String> = Vec::new();
    let large = measured.iter().filter(|(_, it)| it.verified > LARGEST);
    beyond.extend(large.map(|(name, it)| format!("{name}: {} verified", it.verified)));
    let of_nodes = measured.iter().filter(|(name, _)| *name != FOR_TESTS);
    let together: u32 = of_nodes.map(|(_, it)| it.verified).sum();
    if together > TOGETHER {
        beyond.push(format!(
            "{together} verified together, more than {TOGETHER}"
        ));
    }
    beyond
}

/// Loads every program and reads its figures.
fn measure() -> Result<BTreeMap<String, Figures>> {
    let bytes = fs::read(testrun::object()).context("read the object")?;
    let mut ebpf: Ebpf = EbpfLoader::new().load(&bytes).context("load the object")?;
    let mut all = BTreeMap::new();
    let mut refused = Vec::new();
    for (name, program) in ebpf.programs_mut() {
        let name = name.to_owned();
        if let Err(error) = load(program) {
            refused.push(format!("{name}: {}", end(&format!("{error:#}"))));
            continue;
        }
        let info = program.info()?;
        let maps = info
            .map_ids()?
            .context("the kernel does not tell a program's maps")?
            .len();
        ensure!(maps <= MOST_MAPS, "{name} uses {maps} maps");
        let verified = info.verified_instruction_count();
        let size = info.size_translated();
        let figures = Figures {
            verified: verified.context("the kernel does not tell: it is older than 5.16")?,
            size: size.context("the kernel does not tell a program's size")? / 8,
        };
        all.insert(name, figures);
    }
    if !refused.is_empty() {
        bail!("kernel {} refuses {}", kernel(), refused.join("\n"));
    }
    Ok(all)
}

/// The last lines of the verifier's log, which contain the reason.
fn end(error: &str) -> String {
    let lines: Vec<&str> = error.lines().collect();
    lines[lines.len().saturating_sub(LAST_LINES)..].join("\n")
}

fn load(program: &mut Program) -> Result<()> {
    if let Ok(program) = <&mut SchedClassifier>::try_from(&mut *program) {
        return Ok(program.load()?);
    }
    if let Ok(program) = <&mut CgroupSockAddr>::try_from(&mut *program) {
        return Ok(program.load()?);
    }
    if let Ok(program) = <&mut SockOps>::try_from(&mut *program) {
        return Ok(program.load()?);
    }
    if let Ok(program) = <&mut SkLookup>::try_from(&mut *program) {
        return Ok(program.load()?);
    }
    if let Ok(program) = <&mut SocketFilter>::try_from(&mut *program) {
        return Ok(program.load()?);
    }
    let program: &mut CgroupSock = program.try_into()?;
    Ok(program.load()?)
}

fn kernel() -> String {
    let uname = rustix::system::uname();
    let release = uname.release().to_string_lossy().into_owned();
    release.split('.').take(2).collect::<Vec<_>>().join(".")
}

fn file() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ebpf/instructions.toml")
}

fn read() -> Result<Record> {
    match fs::read_to_string(file()) {
        Ok(text) => toml::from_str(&text).context("read ebpf/instructions.toml"),
        Err(_) => Ok(Record::new()),
    }
}

fn write(record: &Record) -> Result<()> {
    let mut text = format!(
        "# Instructions that the verifier walks through, and of the program itself, by kernel.\n\
         # Growth by more than {MOST} % fails; made by `{COMMAND}`.\n\
         # The programs of a start may together have {MOST} % more than those of the last release, whatever is recorded.\n\
         # At a release, `{RECORD}=release` renews those sections.\n"
    );
    for (kernel, programs) in record {
        write!(text, "\n[\"{kernel}\"]\n")?;
        for (name, Figures { verified, size }) in programs {
            writeln!(text, "{name} = {{ verified = {verified}, size = {size} }}")?;
        }
    }
    fs::write(file(), text).context("write ebpf/instructions.toml")
}
