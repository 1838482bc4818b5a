//! A backup of 1 GB of which 1 % has changed, against restic alone; and the cost of schedules.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result};
use integration::lab::{Lab, Spec};
use integration::{command, image};

use super::containers::{compared, timed};
use super::report::Row;
use super::volume::{DISK, peak_memory, read_all, sync};
use super::{Effort, cpu, progress};
use crate::labs;

const NAME: &str = "backup";
const BLOCKS: usize = 1000;
const BLOCK_BYTES: usize = 1_000_000;
/// The age from which netd trusts the change time of a file.
const QUIET: Duration = Duration::from_secs(32);
const SCHEDULES: usize = 1000;

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (suffix, files, has_reflinks) in [
        ("", BLOCKS, false),
        ("-one-file", 1, false),
        ("-reflink", 1, true),
    ] {
        progress(&format!("backup{suffix}: 1 GB in {files} files"));
        let (place, lab) = (
            tempfile::TempDir::with_prefix_in("netd-bench-", DISK)?,
            node()?,
        );
        let source = place.path().join("disk").display().to_string();
        if has_reflinks {
            File::create(&source)?.set_len(4 << 30)?;
            command::run("mkfs.xfs", &["-q", &source])?;
        } else {
            fs::create_dir(&source)?;
        }
        let disk = lab.mount_disk(
            "n1",
            &[if has_reflinks { "-oloop" } else { "--bind" }, &source],
        )?;
        rows.extend(backups(&lab, place.path(), (suffix, files), effort)?);
        drop(disk);
        lab.down()?;
    }
    rows.extend(schedules()?);
    Ok(rows)
}

fn node() -> Result<Lab> {
    let lab = Lab::started(Spec::new(&Spec::unique_name(NAME), 1).with_managers(1))?;
    let archive = lab.file("image.tar");
    image::write("bench:1", &archive)?;
    lab.netctl("n1", &["image", "load", &archive.to_string_lossy()])?;
    Ok(lab)
}

fn netctl(lab: &Lab, line: &str) -> Result<String> {
    lab.netctl("n1", &Vec::from_iter(line.split(' ')))
}

fn backups(
    lab: &Lab,
    place: &Path,
    (suffix, files): (&str, usize),
    effort: &Effort,
) -> Result<Vec<Row>> {
    netctl(
        lab,
        "service create --name db --mount source=data,target=/data --image bench:1 sleep 1d",
    )?;
    let (volume, daemon) = (lab.volume_files("n1", "data"), lab.daemon("n1")?);
    write(&volume, files, 0..BLOCKS)?;
    fs::write(place.join("password"), NAME)?;
    let place = place.display();
    let restic = |verb: &str| {
        let line = format!(
            "--repo {place}/peer --password-file {place}/password --cache-dir {place}/cache {verb}"
        );
        command::run("restic", &Vec::from_iter(line.split(' '))).map(drop)
    };
    let alone = format!("backup {}", volume.display());
    let took = timed(|| restic("init").and_then(|()| restic(&alone)))?;
    sleep(QUIET.saturating_sub(Duration::from_secs_f64(took)));
    let before = peak_memory(&daemon).context("netd's memory")?;
    netctl(lab, &format!("secret create password {place}/password"))?;
    netctl(
        lab,
        &format!(
            "backup enable --repository {place}/own --password-secret password --schedule manual"
        ),
    )?;
    let [mut totals, mut peers, mut pauses, mut reads] = [const { Vec::new() }; 4];
    for _ in 0..effort.rounds {
        write(&volume, files, (0..BLOCKS).step_by(100))?;
        sync(&volume)?;
        read_all(&volume)?;
        reads.push(timed(|| read_all(&volume))? * 1e3);
        peers.push(timed(|| restic(&alone))? * 1e3);
        totals.push(timed(|| netctl(lab, "backup now data").map(drop))? * 1e3);
        pauses.push(
            netctl(lab, "volume ls --format {{.Backup.PauseMs}}")?
                .trim()
                .parse()?,
        );
    }
    let growth = peak_memory(&daemon).context("netd's memory")? - before;
    Ok(vec![
        compared(
            (NAME, &format!("total{suffix}")),
            &totals,
            ("restic", &peers),
        )?,
        compared((NAME, &format!("pause{suffix}")), &pauses, ("read", &reads))?,
        Row::absolute(NAME, &format!("memory{suffix}"), growth, "MB"),
    ])
}

/// Fills blocks of the volume with random data.
fn write(volume: &Path, files: usize, blocks: impl Iterator<Item = usize>) -> Result<()> {
    let (mut random, mut data) = (File::open("/dev/urandom")?, vec![0; BLOCK_BYTES]);
    for block in blocks {
        random.read_exact(&mut data)?;
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(volume.join((block % files).to_string()))?;
        file.write_all_at(&data, (block / files * BLOCK_BYTES) as u64)?;
    }
    Ok(())
}

fn schedules() -> Result<Vec<Row>> {
    progress("backup: 1,000 schedules");
    let lab = node()?;
    let idle = || {
        sleep(Duration::from_secs(3));
        cpu::share(lab.daemon("n1")?.pid, Duration::from_secs(15))
    };
    let without = idle()?;
    for number in 0..SCHEDULES {
        netctl(
            &lab,
            &format!(
                "service create --on-host --detach --name job{number} --schedule @yearly true"
            ),
        )?;
    }
    let with = idle()?;
    lab.netctl(
        "n1",
        &[
            "service",
            "create",
            "--name=tick",
            "--schedule=*/3 * * * * *",
            "--image=bench:1",
            "echo",
        ],
    )?;
    sleep(Duration::from_secs(15));
    let times = netctl(&lab, "service logs --format {{.Time}} tick")?;
    let seconds = times.lines().filter_map(|it| {
        it.rsplit(':')
            .next()?
            .trim_end_matches('Z')
            .parse::<f64>()
            .ok()
    });
    let worst = seconds
        .map(|it| it % 3.0 * 1e3)
        .reduce(f64::max)
        .context("the job has not run")?;
    labs::retire(lab);
    let idle = Row {
        unit: "%",
        ..compared((NAME, "idle-schedules"), &[with], ("none", &[without]))?
    };
    Ok(vec![Row::absolute(NAME, "job-start", worst, "ms"), idle])
}
