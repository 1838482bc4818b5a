//! Run time of the kernel programs for one packet, as the kernel measures it.
//!
//! Each run is a system call of its own with one repetition: with more the kernel would hand a
//! program what the last run made of the packet. What an empty program takes is subtracted. Caches
//! and branch predictors are warm, so these figures bound from below what real traffic pays.
//!
//! Nanoseconds differ between machines, and from hour to hour on a shared one: `ratio` is that to a
//! minimal program which has run in between.

mod case;
mod empty;
mod minimal;
mod scene;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use integration::testrun::{Kernel, action};
use integration::{command, netns};

use self::case::Case;
use self::empty::Empty;
use self::minimal::Minimal;
use super::report::{Row, median};
use super::{Effort, cpu, profile, progress};

/// Runs that are averaged.
const BATCH: u32 = 2_000;
/// Batches for each round that is asked for.
const BATCHES_PER_ROUND: usize = 40;
const WARM_UP: u32 = 10_000;
/// Runs in a profile.
const PROFILED: u32 = 500_000;

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("packet-ns: the programs alone, packet by packet");
    let room = Room::new()?;
    netns::inside(&room.namespace, || measure(effort))?
}

fn measure(effort: &Effort) -> Result<Vec<Row>> {
    let batches = effort.rounds * BATCHES_PER_ROUND;
    cpu::pin(cpu::CLIENT)?;
    let empty = Empty::load()?;
    let mut minimal = Minimal::load()?;
    let mut kernel = Kernel::load()?;
    let mut rows = Vec::new();
    for case in case::all() {
        case.prepare(&mut kernel)?;
        let peer = if case.action == action::REDIRECT {
            minimal.know(&case.packet.frame)?;
            Some(&minimal)
        } else {
            None
        };
        rows.push(row((&kernel, &empty, peer), &case, batches)?);
        if effort.profiles && peer.is_some() {
            // With the system call, which the figure leaves out.
            profile::show(&format!("packet-ns {}", case.variant), || {
                let start = Instant::now();
                for _ in 0..PROFILED {
                    kernel.time(case.program, &case.packet)?;
                }
                Ok(start.elapsed().as_secs_f64() * 1e9 / f64::from(PROFILED))
            })?;
        }
    }
    Ok(rows)
}

/// Measures a case; the minimal program is the peer of those that send a packet on.
fn row(
    (kernel, empty, peer): (&Kernel, &Empty, Option<&Minimal>),
    case: &Case,
    batches: usize,
) -> Result<Row> {
    let frame = &case.packet.frame;
    let run = || kernel.time(case.program, &case.packet);
    for _ in 0..WARM_UP {
        run()?;
    }
    let (mut times, mut floors, mut peers) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..batches {
        times.push(batch(run)?);
        floors.push(batch(|| empty.time(frame))?);
        if let Some(minimal) = peer {
            peers.push(batch(|| minimal.time(frame))?);
        }
    }
    let (floor, _) = median(&floors).context("no batch was run")?;
    let net = |times: &[f64]| -> Vec<f64> { times.iter().map(|time| time - floor).collect() };
    let (times, peers) = (net(&times), net(&peers));
    let (ours, spread) = median(&times).context("no batch was run")?;
    progress(&format!(
        "  {}: {ours:.0} ns above {floor:.0} ns for nothing",
        case.variant
    ));
    let ratios: Vec<f64> = times.iter().zip(&peers).map(|(own, it)| own / it).collect();
    let ratio = median(&ratios);
    Ok(Row {
        peer: peer.map(|_| "minimal program".to_owned()),
        peer_value: median(&peers).map(|(middle, _)| middle),
        ratio: ratio.map(|(middle, _)| middle),
        cpu_ns_per_op: Some(ours),
        spread: Some(ratio.map_or(spread, |(_, spread)| spread)),
        ..Row::absolute("packet-ns", &case.variant, ours, "ns")
    })
}

/// Mean of a batch of runs, in nanoseconds.
fn batch(run: impl Fn() -> Result<Duration>) -> Result<f64> {
    let mut total = Duration::ZERO;
    for _ in 0..BATCH {
        total += run()?;
    }
    Ok(total.as_secs_f64() * 1e9 / f64::from(BATCH))
}

/// A namespace with the interfaces that the packets are on; deleted with it.
#[derive(Debug)]
struct Room {
    namespace: String,
}

impl Room {
    fn new() -> Result<Self> {
        let namespace = format!("netd-packet-ns-{}", std::process::id());
        netns::create(std::slice::from_ref(&namespace))?;
        let room = Self { namespace };
        let links: String = scene::INTERFACES
            .iter()
            .map(|index| {
                format!("link add d{index} index {index} address 02:6e:64:00:00:01 type bridge\n")
            })
            .collect();
        command::ip_batch(Some(&room.namespace), &links)?;
        Ok(room)
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        if let Err(error) = netns::delete(&self.namespace) {
            progress(&format!("{error:#}"));
        }
    }
}
