//! The takeover of a swarm with 20 services and a volume of 1 GB, against the swarm's own restart of the database.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use integration::lab::{Lab, Spec, TIMEOUT};
use integration::load::{self, Mode, Plan, Report};
use integration::{command, image, netns, script, wait};

use super::containers::{compared, timed};
use super::progress;
use super::report::Row;

const NAME: &str = "migrate";
const SERVICES: usize = 20;
const WEB: u16 = 8001;
const DATABASE: u16 = 8002;

pub(super) fn run() -> Result<Vec<Row>> {
    progress("migrate: a swarm of three nodes");
    let lab = Lab::with_swarm(Spec::new(&Spec::unique_name(NAME), 3))?;
    deploy(&lab)?;
    let restart = under_load(&lab, DATABASE, || {
        swarm(&lab, "service update --force db").map(drop)
    })?;
    let mut seconds = 0.0;
    let mut moving = |stack: &str| {
        seconds += timed(|| {
            lab.migrate(&format!("move {stack} --ignore twice"))
                .map(drop)
        })?;
        Ok(())
    };
    let web = under_load(&lab, WEB, || moving("site"))?;
    let database = under_load(&lab, DATABASE, || moving("db"))?;
    lab.down()?;
    Ok(vec![
        add_nodes()?,
        Row::absolute(NAME, "total", seconds, "s"),
        Row::absolute(NAME, "failed", web.errors as f64, "requests"),
        Row::absolute(
            NAME,
            "extra-pause",
            (database.longest_gap_ms - restart.longest_gap_ms) / 1e3,
            "s",
        ),
        compared(
            (NAME, "pause"),
            &[database.longest_gap_ms],
            ("restart", &[restart.longest_gap_ms]),
        )?,
    ])
}

/// `node add` for three machines, against the installation alone.
fn add_nodes() -> Result<Row> {
    let lab = Lab::started(Spec {
        mode: integration::lab::Mode::Plain,
        ..Spec::new(&Spec::unique_name("add"), 3)
    })?;
    let printed = script::run(&lab, "add-time")?;
    lab.down()?;
    let (apt, ours) = printed
        .trim()
        .split_once('\n')
        .with_context(|| printed.clone())?;
    compared(
        (NAME, "node-add"),
        &[ours.parse()?],
        ("apt", &[apt.parse()?]),
    )
}

fn swarm(lab: &Lab, line: &str) -> Result<String> {
    lab.dockerd("n1", &Vec::from_iter(line.split(' ')))
}

/// The stack `site`, and the service `db`.
fn deploy(lab: &Lab) -> Result<()> {
    let archive = lab.file("image.tar");
    image::write_server("bench:1", &archive)?;
    for node in lab.nodes() {
        lab.dockerd(&node, &["load", "-i", &archive.to_string_lossy()])?;
    }
    let create = |rest: String| {
        swarm(
            lab,
            &format!("service create -d --no-resolve-image --stop-signal KILL --name {rest}"),
        )
    };
    let server = |port| {
        format!(
            "--constraint node.hostname==n1 -p published={port},target=8080,mode=host bench:1 netd-lab serve --task server --node n1"
        )
    };
    let stack = "--label com.docker.stack.namespace=site";
    create(format!(
        "db --mount src=data,dst=/data {}",
        server(DATABASE)
    ))?;
    create(format!("site_web {stack} {}", server(WEB)))?;
    for number in 2..SERVICES {
        create(format!("site_{number} {stack} bench:1"))?;
    }
    wait::until(TIMEOUT, "the swarm's tasks run", || {
        swarm(lab, "service ls").is_ok_and(|it| it.matches("1/1").count() == SERVICES)
    })?;
    let file = format!(
        "of={}",
        lab.file("swarm/n1/volumes/data/_data/file").display()
    );
    command::run(
        "dd",
        &[
            "if=/dev/urandom",
            &file,
            "bs=1MB",
            "count=1000",
            "conv=fsync",
        ],
    )
    .map(drop)
}

fn under_load(lab: &Lab, port: u16, work: impl FnOnce() -> Result<()>) -> Result<Report> {
    let mut plan = Plan::background(Mode::Crr, SocketAddr::new(lab.vtep("n1")?, port));
    if port == DATABASE {
        // A lost SYN would lengthen the pause.
        plan.limit = Duration::from_millis(200);
    }
    let running = netns::inside(&lab.namespace("client"), || load::start(&plan))?;
    running.wait_for_more(20)?;
    work()?;
    running.wait_for_more(20)?;
    running.stop()
}
