//! Lab and output, shared by all steps of the demo.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use integration::lab::{Family, Lab};
use integration::load::{self, Mode, Plan, Report, Running};
use integration::serve::Answer;
use integration::{command, netns};

use super::console::Console;

/// Time limit of a refusal, which must not depend on a timer.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of answers printed for one request.
const SHOWN: usize = 4;

/// The nodes, and who speaks.
pub(super) struct Session {
    pub(super) lab: Lab,
    pub(super) console: Console,
}

impl Session {
    /// Runs `netctl` and prints the command with its output.
    pub(super) fn netctl(&self, node: &str, args: &[&str]) -> Result<String> {
        self.netctl_as(node, args, &args.join(" "))
    }

    /// Runs `netctl`, but prints the command as `typed`, without long arguments.
    pub(super) fn netctl_as(&self, node: &str, args: &[&str], typed: &str) -> Result<String> {
        self.console
            .command(&format!("netctl {typed}   (on {node})"))?;
        let text = self.lab.netctl(node, args)?;
        self.console.output(&text)?;
        Ok(text)
    }

    /// An address of a node.
    pub(super) fn address(&self, node: &str, family: Family) -> Result<IpAddr> {
        let node = self.lab.document().node(node).context("no such node")?;
        family.of(&node.addresses).context("no address")
    }

    /// The namespace and the addresses of a service's only task.
    pub(super) fn task(&self, service: &str) -> Result<(String, Vec<IpAddr>)> {
        let tasks = self.lab.ask_managers("tasks")?;
        let mut running = tasks.iter();
        let task = running.find(|it| it["Service"] == service && it["State"] == "running");
        let task = task.with_context(|| format!("no task of {service} runs"))?;
        let (node, id) = (task["Node"].as_str(), task["ID"].as_str());
        let (node, id) = node
            .zip(id)
            .context("a task has a node and an identifier")?;
        let addresses = serde_json::from_value(task["Networks"][0]["Addresses"].clone())?;
        Ok((format!("{}-{id}", self.lab.namespace(node)), addresses))
    }

    /// Resolves a name like a task does, and prints the addresses.
    pub(super) fn ask_name(&self, namespace: &str, name: &str) -> Result<String> {
        let args = ["ahosts", name];
        self.console.command(&format!("getent ahosts {name}"))?;
        let text = command::run_as_task(namespace, "getent", &args)?;
        let streams: Vec<&str> = text.lines().filter(|it| it.contains("STREAM")).collect();
        self.console.output(&streams.join("\n"))?;
        Ok(text)
    }

    /// Repeats a request until `count` different tasks have answered; prints some answers and
    /// checks the client address that the tasks saw.
    pub(super) fn ask_several(
        &mut self,
        namespace: &str,
        url: &str,
        own: &[IpAddr],
        count: usize,
    ) -> Result<()> {
        const MOST: usize = 60;
        self.console.command(&format!("curl {url}"))?;
        let (mut tasks, mut shown) = (BTreeSet::new(), 0);
        let mut problem = Ok(());
        // Published ports use Maglev hashing, so consecutive connections may reach the same task.
        for _ in 0..MOST {
            let answer = match curl(namespace, url) {
                Ok(answer) => answer,
                Err(error) => {
                    problem = Err(error);
                    break;
                }
            };
            let is_new = tasks.insert(answer.task.clone());
            if is_new && shown < SHOWN {
                self.console.output(&answer.to_string())?;
                shown += 1;
            }
            if !own.contains(&answer.client.ip()) {
                problem = Err(anyhow::anyhow!("{answer}, but the client is {own:?}"));
                break;
            }
            if tasks.len() == count {
                break;
            }
        }
        let what = format!("{count} tasks answer, and see the client's address");
        self.console.check(&what, || {
            problem?;
            ensure!(tasks.len() == count, "{tasks:?} have answered");
            Ok(())
        })
    }

    /// Checks that a connection is refused within a second.
    pub(super) fn check_refused(&mut self, namespace: &str, url: &str) -> Result<()> {
        self.console.command(&format!("curl {url}"))?;
        let begin = Instant::now();
        let answer = curl(namespace, url);
        let took = begin.elapsed();
        let text = format!("refused after {:.0} ms", took.as_secs_f64() * 1e3);
        self.console.check(&text, || match answer {
            Ok(answer) => bail!("{answer}"),
            Err(error) => {
                ensure!(format!("{error:#}").contains("exit status: 7"), "{error:#}");
                ensure!(took < REFUSAL_TIMEOUT, "timed out instead of being refused");
                Ok(())
            }
        })
    }

    /// Starts clients outside that send requests to a port of a node until they are stopped;
    /// returns once they work.
    pub(super) fn start_load(&self, mode: Mode, target: SocketAddr) -> Result<Running> {
        let plan = Plan {
            connections: 4,
            ..Plan::new(mode, target)
        };
        let running = netns::inside(&self.lab.namespace("client"), || load::start(&plan))?;
        running.wait_for_more(100)?;
        Ok(running)
    }

    /// Checks that no request failed.
    pub(super) fn check_no_errors(&mut self, when: &str, report: &Report) -> Result<()> {
        let text = format!("{when}{}", summary(report));
        self.console.check(&text, || {
            ensure!(report.errors == 0, "{:?}", report.error_kinds);
            Ok(())
        })
    }
}

/// Formats the results of the clients.
pub(super) fn summary(report: &Report) -> String {
    format!(
        "{} requests in {:.1} s, {} failed, longest gap {:.0} ms",
        report.operations, report.seconds, report.errors, report.longest_gap_ms
    )
}

/// Sends one request like a task or client does.
pub(super) fn curl(namespace: &str, url: &str) -> Result<Answer> {
    let args = ["--silent", "--show-error", "--max-time", "4", url];
    Ok(command::run_as_task(namespace, "curl", &args)?.parse()?)
}
