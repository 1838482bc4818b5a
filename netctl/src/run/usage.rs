//! `netctl stats`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use api::{Client, NodeApi as _, Timestamp, Usage};
use tokio::time::sleep;

use super::print::warn;
use crate::failure::Failure;
use crate::noun::container::Rate;

/// Time between the two readings.
const SAMPLE: Duration = Duration::from_secs(1);

/// The usage of these containers, tasks and services, or of all running containers of the node.
pub(super) async fn rates(client: &Client, mut names: Vec<String>) -> Result<Vec<Rate>, Failure> {
    if names.is_empty() {
        let all = client.all_containers().await?;
        let running = all.into_iter().filter(|it| it.state.is_active());
        names.extend(running.map(|it| it.name));
    }
    let before = read(client, &names).await?.0;
    let before: BTreeMap<_, _> = before
        .into_iter()
        .map(|it| (it.key, (it.time, it.usage.cpu_ns)))
        .collect();
    sleep(SAMPLE).await;
    let (after, warnings) = read(client, &names).await?;
    warn(&warnings);
    let rate = |Reading { key, time, usage }| {
        // A task that has started meanwhile has used all its time since.
        let (span, cpu_ns) = before
            .get(&key)
            .map_or((SAMPLE, 0), |it| (it.0.age(time.0), it.1));
        let used = usage.cpu_ns.saturating_sub(cpu_ns) as f64;
        let cpu_percent = used / span.max(SAMPLE).as_nanos() as f64 * 100.0;
        Rate { cpu_percent, usage }
    };
    Ok(after.into_iter().map(rate).collect())
}

struct Reading {
    key: String,
    time: Timestamp,
    usage: Usage,
}

/// Also returns a warning for each node that has not answered.
async fn read(client: &Client, names: &[String]) -> Result<(Vec<Reading>, Vec<String>), Failure> {
    let (mut all, mut warnings) = (Vec::new(), Vec::new());
    for name in names {
        match client.usage(name).await {
            Ok(usage) => all.push(Reading {
                key: name.clone(),
                time: SystemTime::now().into(),
                usage,
            }),
            Err(error) if error.status() == Some(404) => {
                let service = client.service_usage(name).await.map_err(|_| error)?;
                let tasks = service.tasks.into_iter();
                all.extend(tasks.map(|it| Reading {
                    key: it.id,
                    time: it.time,
                    usage: it.usage,
                }));
                warnings.extend(service.warnings);
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok((all, warnings))
}
