//! `docker stats` and `docker top`.

use std::time::{Duration, Instant, SystemTime};

use api::body::Channel;
use api::{ClientError, Container, ProcessTable, Timestamp, Usage};
use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::describe::NEVER;
use crate::error::{Error, Result};
use crate::query::Parameters;
use crate::server::Engine;

/// Time between two measurements.
const INTERVAL: Duration = Duration::from_secs(1);

struct Sample {
    usage: Usage,
    time: Timestamp,
    uptime: Duration,
}

/// The usage of a container, once or every second.
pub(crate) async fn stats(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response> {
    let is_stream = parameters.get("stream").is_none() || parameters.is_set("stream");
    let is_one_shot = parameters.is_set("one-shot");
    if is_stream && is_one_shot {
        return Err(Error::invalid("cannot have stream=true and one-shot=true"));
    }
    let container = engine.client.container(&name).await?;
    let (mut parts, body) = Channel::<Bytes>::new(1);
    tokio::spawn(async move {
        let uptime = rustix::system::sysinfo().uptime.try_into();
        let (uptime, begin) = (
            Duration::from_secs(uptime.unwrap_or_default()),
            Instant::now(),
        );
        let mut before = None;
        loop {
            let usage = match engine.client.usage(&container.id).await {
                Ok(usage) => usage,
                // One that does not run uses nothing.
                Err(ClientError::Refused { status: 409, .. }) => Usage::default(),
                Err(_) => return,
            };
            let now = Sample {
                usage,
                time: SystemTime::now().into(),
                uptime: uptime + begin.elapsed(),
            };
            // Clients calculate the share of processors from two measurements.
            if before.is_some() || is_stream || is_one_shot {
                let text = format!("{}\n", describe(&container, &now, before.as_ref()));
                if parts.send_data(text.into()).await.is_err() || !is_stream {
                    return;
                }
            }
            before = Some(now);
            sleep(INTERVAL).await;
        }
    });
    let kind = [("content-type", "application/json")];
    Ok((kind, Body::new(body)).into_response())
}

fn describe(container: &Container, sample: &Sample, before: Option<&Sample>) -> Value {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    // Clients divide by the time of all processors between two measurements.
    let cpu = |used_ns: u64, uptime: Duration| {
        json!({
            "cpu_usage": {"total_usage": used_ns, "usage_in_kernelmode": 0, "usage_in_usermode": used_ns},
            "system_cpu_usage": u64::try_from(uptime.as_nanos() * cpus as u128).unwrap_or(u64::MAX),
            "online_cpus": cpus,
            "throttling_data": {"periods": 0, "throttled_periods": 0, "throttled_time": 0},
        })
    };
    let now = &sample.usage;
    let (used_ns, uptime) = before
        .map(|it| (it.usage.cpu_ns, it.uptime))
        .unwrap_or_default();
    json!({
        "id": container.id,
        "name": format!("/{}", container.name),
        "os_type": "linux",
        "read": sample.time,
        "preread": before.map_or_else(|| NEVER.to_owned(), |it| it.time.to_string()),
        "pids_stats": {"current": now.pids},
        "blkio_stats": {"io_service_bytes_recursive": [
            {"major": 0, "minor": 0, "op": "read", "value": now.disk_read},
            {"major": 0, "minor": 0, "op": "write", "value": now.disk_written},
        ]},
        "num_procs": 0,
        "storage_stats": {},
        "cpu_stats": cpu(now.cpu_ns, sample.uptime),
        "precpu_stats": cpu(used_ns, uptime),
        "memory_stats": {"usage": now.memory, "limit": now.memory_limit.unwrap_or_else(total_memory), "stats": {}},
        "networks": now.interfaces.iter().map(|(name, it)| (name.clone(), json!({
            "rx_bytes": it.received_bytes, "rx_packets": it.received_packets, "rx_errors": 0, "rx_dropped": 0,
            "tx_bytes": it.sent_bytes, "tx_packets": it.sent_packets, "tx_errors": 0, "tx_dropped": 0,
        }))).collect::<serde_json::Map<_, _>>(),
    })
}

fn total_memory() -> u64 {
    let memory = rustix::system::sysinfo();
    memory.totalram * u64::from(memory.mem_unit)
}

pub(crate) async fn top(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Json<ProcessTable>> {
    let options = parameters.get("ps_args");
    let table = engine
        .client
        .process_table(&name, options.unwrap_or("-ef"))
        .await;
    if table.is_ok() || options.is_some() {
        return Ok(Json(table?));
    }
    // The node has no ps(1).
    let processes = engine.client.processes(&name).await?.into_iter();
    let rows = processes.map(|it| vec![it.uid.to_string(), it.pid.to_string(), it.command]);
    Ok(Json(ProcessTable {
        titles: ["UID", "PID", "CMD"].map(Into::into).into(),
        processes: rows.collect(),
    }))
}
