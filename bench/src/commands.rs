//! `commands`: the CPU time of each command in a large cluster, against that in a small one.
//!
//! n1 is the manager, and the tasks of the measured commands run on n2 and n3. The other services have pending tasks.

mod script;

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use integration::lab::{Lab, Mode, Spec};
use integration::{api, binaries, command, image, wait};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use serde_json::json;

use self::script::{Kind, Step};
use crate::report::{Row, median};
use crate::{Effort, cpu, labs, progress, scale};

const NAME: &str = "commands";
const IMAGE: &str = "bench:1";
/// Services of the small cluster, and of each network.
const FEW: u16 = 20;
const REPLICAS: usize = 10;
const STACK_SIZE: u16 = 10;
const FIRST_PORT: u16 = 10_000;
const TIMEOUT: Duration = Duration::from_secs(300);
/// The work that follows a command has ended when the manager uses less than [`BUSY`] of a CPU for this long.
const QUIET: Duration = Duration::from_millis(100);
const BUSY: f64 = 0.1;
const IDLE_SAMPLES: usize = 9;

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    let steps = script::steps()?;
    let steps = Vec::from_iter(steps.iter().filter(|step| step.kind != Kind::Skip));
    let small = Cluster::start(FEW)?.measure(&steps, effort)?;
    labs::remove_retired();
    let large = Cluster::start(effort.services)?.measure(&steps, effort)?;
    let (mut rows, mut worst) = (Vec::new(), (0.0, ""));
    for (step, (small, large)) in steps.iter().zip(small.costs.iter().zip(&large.costs)) {
        let ratio = large / small;
        if step.kind == Kind::One && ratio > worst.0 {
            worst = (ratio, &step.variant);
        }
        rows.extend((step.kind != Kind::Setup).then(|| Row {
            peer: Some(format!("{FEW} services")),
            peer_value: Some(small * 1e3),
            ratio: Some(ratio),
            cpu_ns_per_op: Some(large * 1e9),
            ..Row::absolute(NAME, &step.variant, large * 1e3, "ms")
        }));
    }
    progress(&format!("  the worst is {}", worst.1));
    rows.push(Row::absolute(NAME, "worst", worst.0, "times"));
    rows.push(Row::absolute(NAME, "scale-three", large.scale, "s"));
    rows.push(Row::absolute(NAME, "fill", large.fill, "s"));
    Ok(rows)
}

struct Cluster {
    lab: Lab,
    manager: i32,
    /// Seconds from the first create until the manager has all tasks, and is quiet.
    fill: f64,
}

struct Measured {
    /// Median CPU seconds of each step.
    costs: Vec<f64>,
    /// Seconds for `service scale` of three services that start nothing.
    scale: f64,
    fill: f64,
}

impl Cluster {
    fn start(services: u16) -> Result<Self> {
        progress(&format!("commands: beside {services} services"));
        let lab = Lab::started(Spec {
            mode: Mode::Cluster { managers: 1 },
            ..Spec::new(&Spec::unique_name(NAME), 3)
        })?;
        let archive = lab.file("image.tar");
        image::write(IMAGE, &archive)?;
        for node in lab.nodes() {
            lab.netctl(&node, &["image", "load", &archive.display().to_string()])?;
        }
        for (file, value) in [("first.yaml", 1), ("second.yaml", 2)] {
            let web = json!({
                "image": IMAGE, "command": "sleep 1000", "stop_signal": "SIGKILL", "environment": {"A": value}, "ports": ["8081:80"],
                "deploy": {"placement": {"constraints": ["node.role==worker"]}},
            });
            fs::write(
                lab.file(file),
                json!({"version": "3.8", "services": {"web": web}}).to_string(),
            )?;
        }
        let networks = (0..services.div_ceil(FEW)).map(|number| format!("net-{number}"));
        for name in networks.chain(["own".to_owned()]) {
            api::create(&lab.socket("n1"), "networks", &json!({"Name": name}))?;
        }
        let mut cluster = Self {
            manager: lab.daemon("n1")?.pid,
            lab,
            fill: 0.0,
        };
        cluster.fill(services)?;
        Ok(cluster)
    }

    fn fill(&mut self, services: u16) -> Result<()> {
        let spec = |number: u16| {
            let port = FIRST_PORT + number;
            let mut spec = scale::service(REPLICAS, port..port + 1);
            spec["Labels"] =
                json!({"com.docker.stack.namespace": format!("stack-{}", number / STACK_SIZE)});
            spec["Task"]["Networks"] = json!([{"Network": format!("net-{}", number / FEW)}]);
            spec["Task"]["Placement"]["Constraints"] = json!(["node.hostname==none"]);
            spec
        };
        let (specs, begin) = (Vec::from_iter((0..services).map(spec)), Instant::now());
        scale::create_all(&self.lab.socket("n1"), &specs)?;
        progress(&format!("  created after {:.1?}", begin.elapsed()));
        let last = format!("tasks/s-{}.{REPLICAS}", FIRST_PORT + services - 1);
        wait::until(TIMEOUT, "the last task exists", || {
            self.lab.ask("n1", &last).is_ok()
        })?;
        self.await_quiet()?;
        self.fill = begin.elapsed().as_secs_f64();
        Ok(())
    }

    fn measure(self, steps: &[&Step], effort: &Effort) -> Result<Measured> {
        let idle = self.idle(effort.window)?;
        let mut costs = vec![Vec::new(); steps.len()];
        for round in 1..=effort.rounds {
            progress(&format!("  round {round}"));
            for (step, costs) in steps.iter().zip(&mut costs) {
                costs.push(self.cost(step, round, idle)?);
            }
        }
        let middle = |values: &[f64]| Ok(median(values).context("no round")?.0);
        let measured = Measured {
            costs: costs
                .iter()
                .map(|costs| middle(costs))
                .collect::<Result<_>>()?,
            scale: middle(&self.scale_three(effort.rounds)?)?,
            fill: self.fill,
        };
        labs::retire(self.lab);
        Ok(measured)
    }

    /// The share of a CPU that the manager uses without commands. It is subtracted for commands that wait seconds, so it
    /// has to be exact: the median leaves out an audit, and the times of threads are finer than the ticks of a process.
    fn idle(&self, window: Duration) -> Result<f64> {
        let sample = |_| {
            let before = cpu::of_threads(self.manager)?;
            sleep(window);
            Ok((cpu::of_threads(self.manager)? - before) / window.as_secs_f64())
        };
        let samples: Vec<_> = (0..IDLE_SAMPLES).map(sample).collect::<Result<_>>()?;
        let (share, _) = median(&samples).context("no sample")?;
        progress(&format!("  idle at {:.2} % of a CPU", 100.0 * share));
        Ok(share)
    }

    /// CPU seconds of the client, and of the manager until it is quiet again, without the share that it uses when `idle`.
    fn cost(&self, step: &Step, round: usize, idle: f64) -> Result<f64> {
        let run =
            format!("--constraint=node.role==worker --stop-signal=KILL --image={IMAGE} sleep 1000");
        let directory = self.lab.file(".").display().to_string();
        let line = format!("{}{}", step.command, step.arguments)
            .replace("{run}", &run)
            .replace("{image}", IMAGE);
        let line = line
            .replace("{dir}", &directory)
            .replace("{round}", &round.to_string());
        let (client, words) = line.split_once(' ').context("no command")?;
        let socket = self.lab.socket("n1").display().to_string();
        let (program, target) = match client {
            "docker" => (client.to_owned(), format!("--host=unix://{socket}")),
            _ => (
                binaries::find(client)?.display().to_string(),
                format!("--socket={socket}"),
            ),
        };
        let words = Vec::from_iter([target.as_str()].into_iter().chain(words.split(' ')));
        let (manager, client, begin) = (
            cpu::of_threads(self.manager)?,
            of_children()?,
            Instant::now(),
        );
        command::run(&program, &words)?;
        let client = of_children()? - client;
        self.await_quiet()?;
        let manager =
            cpu::of_threads(self.manager)? - manager - idle * begin.elapsed().as_secs_f64();
        Ok(client + manager.max(0.0))
    }

    fn await_quiet(&self) -> Result<()> {
        wait::until(TIMEOUT, "the manager is quiet", || {
            let before = cpu::of_threads(self.manager);
            sleep(QUIET);
            let used = before.and_then(|before| Ok(cpu::of_threads(self.manager)? - before));
            used.is_ok_and(|used| used < BUSY * QUIET.as_secs_f64())
        })
    }

    fn scale_three(&self, rounds: usize) -> Result<Vec<f64>> {
        for name in ["a", "b", "c"] {
            let options = [
                "--constraint=node.role==worker",
                "--stop-signal=KILL",
                "--image",
                IMAGE,
                "sleep",
                "1000",
            ];
            self.lab.netctl(
                "n1",
                &[&["service", "create", "--name", name], &options[..]].concat(),
            )?;
        }
        let once = |_| {
            self.await_quiet()?;
            let begin = Instant::now();
            self.lab
                .netctl("n1", &["service", "scale", "a=1", "b=1", "c=1"])?;
            Ok(begin.elapsed().as_secs_f64())
        };
        (0..rounds).map(once).collect()
    }
}

/// CPU seconds of this process's children that have ended.
fn of_children() -> Result<f64> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    Ok((usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1e6)
}
