//! `observe`: a scrape of a manager with 10,000 services, and the web UI with 1,000 services and 5,000 tasks.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use integration::{browser, command};

use super::report::{Row, median};
use super::scale::{Cluster, service};
use super::{Effort, managers, progress};
use crate::labs;

const NAME: &str = "observe";

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    let mut rows = vec![row("scrape", &scrapes(effort)?, "ms")?];
    labs::remove_retired();
    progress("observe: the web UI with 1,000 services of five replicas");
    let mut cluster = Cluster::start("observe")?;
    cluster.program((10_000..11_000).map(|it| service(5, it..it + 1)).collect())?;
    let (rounds, pid) = (effort.rounds, cluster.lab.daemon("n1")?.pid);
    let arguments = [&*rounds.to_string(), &pid.to_string()];
    let figures = browser::run(&cluster.lab, "bench.js", &arguments)?;
    cluster.retire();
    for (variant, values) in serde_json::from_str::<BTreeMap<String, Vec<f64>>>(&figures)? {
        let unit = if variant.starts_with("cpu") {
            "ms/s"
        } else {
            "ms"
        };
        rows.push(row(&variant, &values, unit)?);
    }
    Ok(rows)
}

/// Milliseconds for each scrape, the start of curl included.
fn scrapes(effort: &Effort) -> Result<Vec<f64>> {
    progress("observe: scrapes of a manager with 10,000 services");
    let lab = managers::crowded("scrape", 1)?;
    let socket = lab.socket("n1").display().to_string();
    let scrape = |_| {
        let begin = Instant::now();
        let text = command::run(
            "curl",
            &["-sSf", "--unix-socket", &socket, "localhost/metrics"],
        )?;
        let took = begin.elapsed().as_secs_f64() * 1e3;
        let series = text.matches("\nnetd_service_tasks_desired{").count();
        ensure!(series == 10_000, "{series} services have a series");
        Ok(took)
    };
    let times = (0..3 * effort.rounds).map(scrape).collect();
    labs::retire(lab);
    times
}

fn row(variant: &str, values: &[f64], unit: &'static str) -> Result<Row> {
    let (value, spread) = median(values).context("something was measured")?;
    Ok(Row {
        spread: Some(spread),
        ..Row::absolute(NAME, variant, value, unit)
    })
}
