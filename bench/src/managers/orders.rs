//! Orders that a majority has on disk: netd's managers against etcd, in turn, on the same disk.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use control::command::{create_config, update_config};
use control::{Config, Draft};
use model::Id;
use model::spec::{ConfigSpec, Labels};
use raft::Manager;
use tokio::task::JoinSet;

use super::council::Council;
use super::etcd::{Client, Etcd};
use super::runtime;
use crate::report::{Row, median};
use crate::{Effort, progress};

/// How many write at a time, in the second row.
const MANY: usize = 32;
/// Length of what is written, in bytes.
const LENGTH: usize = 100;

/// What one turn gave: the time that most writes take, and how many there were a second.
struct Sample {
    middle: f64,
    rate: f64,
}

/// `raft`: one client by what a write takes, many by their writes a second.
pub(crate) fn commits(effort: &Effort) -> Result<Vec<Row>> {
    progress("raft: orders that a majority of three has on disk");
    let runtime = runtime()?;
    let etcd = Etcd::start()?;
    let measured = runtime.block_on(measure(&etcd, effort));
    etcd.stop()?;
    measured
}

async fn measure(etcd: &Etcd, effort: &Effort) -> Result<Vec<Row>> {
    let council = Council::of(3).await?;
    let client = etcd.client().await?;
    let leader = council.leader().await;
    let mut rows = Vec::new();
    for writers in [1, MANY] {
        let configs = make_configs(&leader, writers).await?;
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for round in 1..=effort.rounds {
            let (leader, configs) = (leader.clone(), configs.clone());
            let own = write(writers, effort.window, move |writer| {
                let (leader, config) = (leader.clone(), configs[writer]);
                async move { order(&leader, config).await }
            });
            let own = own.await?;
            let client = client.clone();
            let other = write(writers, effort.window, move |writer| {
                let client = client.clone();
                async move { put(&client, writer).await }
            });
            let other = other.await?;
            progress(&format!(
                "  {writers} at a time, round {round}: netd {:.2} ms, {:.0}/s; etcd {:.2} ms, {:.0}/s",
                own.middle * 1e3,
                own.rate,
                other.middle * 1e3,
                other.rate
            ));
            ours.push(own);
            theirs.push(other);
        }
        rows.push(row(writers, &ours, &theirs)?);
    }
    council.close().await?;
    Ok(rows)
}

/// With one client the time counts, and less is better; with many the rate.
fn row(writers: usize, ours: &[Sample], theirs: &[Sample]) -> Result<Row> {
    let value = |it: &Sample| if writers == 1 { it.middle } else { it.rate };
    let pairs = ours.iter().zip(theirs);
    let ratios: Vec<_> = pairs
        .map(|(own, other)| value(own) / value(other))
        .collect();
    let middle = |samples: &[Sample]| {
        let values: Vec<_> = samples.iter().map(value).collect();
        median(&values).context("something was measured")
    };
    let (ratio, spread) = median(&ratios).context("something was measured")?;
    let unit = if writers == 1 { "s" } else { "1/s" };
    let variant = format!("clients-{writers}");
    Ok(Row {
        peer: Some("etcd".to_owned()),
        peer_value: Some(middle(theirs)?.0),
        ratio: Some(ratio),
        spread: Some(spread),
        ..Row::absolute("raft", &variant, middle(ours)?.0, unit)
    })
}

/// Has so many write for a while, each one after the other.
async fn write<F>(
    writers: usize,
    window: Duration,
    write: impl Fn(usize) -> F + Send + Sync + 'static,
) -> Result<Sample>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let begin = Instant::now();
    let write = Arc::new(write);
    let mut work = JoinSet::new();
    for writer in 0..writers {
        let write = write.clone();
        work.spawn(async move {
            let mut times = Vec::new();
            while begin.elapsed() < window {
                let start = Instant::now();
                write(writer).await?;
                times.push(start.elapsed().as_secs_f64());
            }
            Ok::<_, anyhow::Error>(times)
        });
    }
    let times: Result<Vec<_>> = work.join_all().await.into_iter().collect();
    let times = times?.concat();
    let rate = times.len() as f64 / begin.elapsed().as_secs_f64();
    let (middle, _) = median(&times).context("something was written")?;
    Ok(Sample { middle, rate })
}

async fn make_configs(leader: &Manager, count: usize) -> Result<Vec<Id>> {
    let making = leader.command(|draft| {
        let spec = |number| ConfigSpec {
            name: format!("{count}-{number}"),
            labels: Labels::new(),
            data: vec![1],
            is_template: false,
        };
        (0..count)
            .map(|number| create_config(draft, spec(number)))
            .collect::<Result<Vec<_>, _>>()
    });
    Ok(making.await?)
}

/// Changes a label: the least that an order can be.
async fn order(leader: &Manager, config: Id) -> Result<()> {
    let change = |draft: &mut Draft| {
        let config = draft.existing::<Config>(config)?;
        let mut spec = config.spec.clone();
        let value = format!("{:0LENGTH$}", config.meta.version);
        spec.labels.insert("value".to_owned(), value);
        update_config(draft, config.id, config.meta.version, spec)
    };
    Ok(leader.command(change).await?)
}

async fn put(client: &Client, writer: usize) -> Result<()> {
    client.put(&format!("key-{writer}"), &[b'1'; LENGTH]).await
}
