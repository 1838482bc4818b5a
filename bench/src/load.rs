//! CPU time until all kernel programs are loaded: on a node that starts for the first time, and on one
//! whose programs the kernel has verified before.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use dataplane::{Cleanup, Dataplane, Settings};
use integration::netns;
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{Builder, Runtime};

use super::report::{Row, median};
use super::{Effort, progress};

const BPFFS: &str = "/sys/fs/bpf";

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("load: CPU time until all programs are loaded");
    let (mut first, mut again) = (Vec::new(), Vec::new());
    for round in 1..=effort.rounds {
        let room = Room::new()?;
        let [new, known] = netns::inside(&room.name, || room.measure())??;
        progress(&format!("  round {round}: {new:.3} s, again {known:.3} s"));
        first.push(new);
        again.push(known);
    }
    Ok(vec![row("first", &first)?, row("again", &again)?])
}

fn row(variant: &str, values: &[f64]) -> Result<Row> {
    let (middle, spread) = median(values).context("something was measured")?;
    Ok(Row {
        spread: Some(spread),
        ..Row::absolute("load", variant, middle, "s")
    })
}

/// A namespace for a data plane, and its directory; gone with it.
#[derive(Debug)]
struct Room {
    name: String,
    directory: PathBuf,
}

impl Room {
    fn new() -> Result<Self> {
        let name = format!("netd-load-{}", std::process::id());
        let directory = Path::new("/run/netd").join(&name);
        std::fs::create_dir_all(&directory)
            .with_context(|| format!("make {}", directory.display()))?;
        let room = Self { name, directory };
        netns::create(std::slice::from_ref(&room.name))?;
        Ok(room)
    }

    /// Seconds of CPU for a first start, and for the next one.
    fn measure(&self) -> Result<[f64; 2]> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let times = self.start(&runtime).and_then(|first| {
            let again = self.start(&runtime)?;
            Ok([first, again])
        });
        runtime.block_on(self.clean())?;
        times
    }

    fn start(&self, runtime: &Runtime) -> Result<f64> {
        let settings = Settings {
            instance: self.name.clone(),
            bpffs: BPFFS.into(),
            state_dir: self.directory.clone(),
            flow_capacity: None,
            replace_layout: false,
            attach: None,
            forwards_for_others: false,
            masquerades: false,
        };
        let before = cpu_time();
        let dataplane = runtime.block_on(Dataplane::open(settings))?;
        let took = cpu_time() - before;
        dataplane.close();
        Ok(took)
    }

    async fn clean(&self) -> Result<()> {
        let cleaned = dataplane::cleanup(&Cleanup {
            instance: Some(self.name.clone()),
            bpffs: BPFFS.into(),
            state: self.directory.clone(),
            dry_run: false,
        })
        .await;
        match cleaned.problems.first() {
            Some(problem) => Err(anyhow!("{problem}")),
            None => Ok(()),
        }
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        if let Err(error) = netns::delete(&self.name) {
            progress(&format!("{error:#}"));
        }
        // What was not cleaned up was told.
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

/// Of this process, all its threads and what the kernel has done for them, in seconds.
fn cpu_time() -> f64 {
    let now = clock_gettime(ClockId::ProcessCPUTime);
    now.tv_sec as f64 + now.tv_nsec as f64 / 1e9
}
