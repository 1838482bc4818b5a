//! Containers: how fast they start and images arrive, and what they cost while they do nothing.

mod api;
mod stack;

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::labs;

pub(super) use self::api::run as api;
pub(super) use self::stack::run as stack;
use super::report::{Row, median};
use super::{Effort, progress};
use integration::dockerd::Dockerd;
use integration::lab::{Lab, Mode, Spec};
use integration::registry::{Registry, unpack};
use integration::{image, wait};

/// Anything that takes longer has failed.
const PATIENCE: Duration = Duration::from_secs(120);
const IMAGE: &str = "bench:1";
const REGISTRY: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 5000);
/// Tasks before and after the service is scaled.
const FEW: usize = 2;
const MANY: usize = 20;
/// Containers of one command in a round.
const RUNS: usize = 5;
/// Files in the image that is pulled, 20 kB each.
const FILES: u32 = 4_000;

/// Containers that start in a second on one node, when a service gets more tasks.
pub(super) fn starts(effort: &Effort) -> Result<Vec<Row>> {
    progress("containers: a service goes from 2 to 20 tasks on one node");
    let lab = lab("starts")?;
    let create = ["service", "create", "--name=web", "--replicas=2"];
    let options = ["--image", IMAGE, "--stop-grace-period=0", "sleep", "1000"];
    lab.netctl("n1", &[&create[..], &options].concat())?;
    let mut rates = Vec::new();
    for round in 1..=effort.rounds {
        scale(&lab, FEW)?;
        let time = scale(&lab, MANY)?.as_secs_f64();
        progress(&format!("  round {round}: {time:.2} s"));
        rates.push((MANY - FEW) as f64 / time);
    }
    lab.netctl("n1", &["service", "rm", "web"])?;
    labs::retire(lab);
    let (middle, spread) = median(&rates).context("something was measured")?;
    Ok(vec![Row {
        spread: Some(spread),
        ..Row::absolute("containers", "starts", middle, "1/s")
    }])
}

fn scale(lab: &Lab, tasks: usize) -> Result<Duration> {
    let begin = Instant::now();
    let scale = format!("web={tasks}");
    lab.netctl("n1", &["service", "scale", "--detach", &scale])?;
    wait::until(PATIENCE, "all tasks run", || {
        lab.running_tasks("web")
            .is_ok_and(|running| running.len() == tasks)
    })?;
    Ok(begin.elapsed())
}

/// A container that does nothing and is removed, against Docker.
pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("run: a container that does nothing, and is removed");
    let lab = lab("run")?;
    let archive = lab.file("image.tar");
    let docker = Dockerd::start(&lab)?;
    docker.load(&archive)?;
    let run = ["run", "--rm", IMAGE, "true"];
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for round in 0..=effort.rounds * RUNS {
        let (own, other) = (
            timed(|| lab.netctl("n1", &run).map(drop))?,
            timed(|| docker.run(&run))?,
        );
        // The first one warms up caches.
        if round > 0 {
            ours.push(own * 1e3);
            theirs.push(other * 1e3);
        }
    }
    docker.stop()?;
    labs::retire(lab);
    Ok(vec![compared(
        ("run", "no-op"),
        &ours,
        ("dockerd", &theirs),
    )?])
}

/// An image of 80 MB from a registry on the same node until its files are extracted, against skopeo and umoci.
pub(super) fn pull(effort: &Effort) -> Result<Vec<Row>> {
    progress("pull: an image of 80 MB from a local registry");
    let lab = lab("pull")?;
    let archive = lab.file("large.tar");
    image::write_large(IMAGE, &archive, FILES)?;
    let registry = Registry::start(&lab, "n1", REGISTRY.into())?;
    let image = registry.push(&archive, "large:1")?;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for round in 1..=effort.rounds.max(3) {
        let own = timed(|| lab.netctl("n1", &["image", "pull", &image]).map(drop))?;
        let mut unpacked = None;
        let other = timed(|| {
            unpacked = Some(unpack(&lab, "n1", &image)?);
            Ok(())
        })?;
        progress(&format!("  round {round}: {own:.2} s, {other:.2} s"));
        ours.push(own * 1e3);
        theirs.push(other * 1e3);
        lab.netctl("n1", &["image", "rm", &image])?;
        unpacked.map(fs::remove_dir_all).transpose()?;
    }
    registry.stop()?;
    labs::retire(lab);
    let peer = ("skopeo-umoci", theirs.as_slice());
    Ok(vec![compared(("pull", "80-MB"), &ours, peer)?])
}

/// Memory of the processes that stay with a container, which does nothing.
pub(super) fn memory() -> Result<Vec<Row>> {
    progress("shim-memory: what an idle container costs");
    let lab = lab("shim")?;
    for _ in 0..MANY {
        lab.netctl("n1", &["run", "--detach", IMAGE, "sleep", "1000"])?;
    }
    let place = lab.file("").display().to_string();
    let mut sizes = Vec::new();
    for entry in fs::read_dir("/proc")?.flatten() {
        let line = fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line);
        if line.contains("netd-shim") && line.contains(&place) {
            sizes.push(proportional(&entry.path())?);
        }
    }
    ensure!(sizes.len() >= MANY, "{} shims for {MANY}", sizes.len());
    let all = lab.netctl("n1", &["container", "ls", "--quiet"])?;
    let remove = ["container", "rm", "--force"].into_iter();
    lab.netctl("n1", &remove.chain(all.lines()).collect::<Vec<_>>())?;
    labs::retire(lab);
    let each = sizes.iter().sum::<f64>() / MANY as f64;
    let row = Row::absolute("shim-memory", "idle", each, "MB");
    Ok(vec![row])
}

/// Memory of a process in MB; what it shares with others is counted in parts.
pub(super) fn proportional(process: &Path) -> Result<f64> {
    let text = fs::read_to_string(process.join("smaps_rollup"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("Pss:"));
    let size = line.context("no size")?.trim().trim_end_matches(" kB");
    Ok(size.parse::<f64>()? * 1024.0 / 1e6)
}

/// One node with an image.
fn lab(prefix: &str) -> Result<Lab> {
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name(prefix), 1)
    })?;
    let archive = lab.file("image.tar");
    image::write(IMAGE, &archive)?;
    let archive = archive.display().to_string();
    lab.netctl("n1", &["image", "load", &archive])?;
    Ok(lab)
}

/// Seconds that something takes.
pub(super) fn timed(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let begin = Instant::now();
    work()?;
    Ok(begin.elapsed().as_secs_f64())
}

/// Times in milliseconds, and ours ÷ the peer's.
pub(super) fn compared(
    (name, variant): (&'static str, &str),
    ours: &[f64],
    (peer, theirs): (&str, &[f64]),
) -> Result<Row> {
    let (own, _) = median(ours).context("something was measured")?;
    let (other, _) = median(theirs).context("something was measured")?;
    let ratios: Vec<f64> = ours.iter().zip(theirs).map(|(a, b)| a / b).collect();
    let (_, spread) = median(&ratios).context("something was measured")?;
    Ok(Row {
        peer: Some(peer.to_owned()),
        peer_value: Some(other),
        ratio: Some(own / other),
        spread: Some(spread),
        ..Row::absolute(name, variant, own, "ms")
    })
}
