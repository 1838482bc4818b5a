//! The parts of dockerd's containers that its API does not show: their sockets, and the files of their logs.

use std::path::{Path, PathBuf};
use std::{fs, io};

use serde_json::Value;

use super::{Daemons, blocking};
use crate::engine::Call;
use crate::error::Result;
use crate::objects::{Container, items, text};

/// The published ports at which dockerd's proxy passes IPv6 clients on to a server without IPv6.
pub(super) fn proxied_ports(proc: &Path, container: &Container) -> io::Result<Vec<u64>> {
    // Processes end, and a kernel without IPv6 lacks its files.
    let read = |path: PathBuf| fs::read_to_string(path).unwrap_or_default();
    let has_global_address = read(proc.join("self/net/if_inet6"))
        .lines()
        .any(|it| it.split_whitespace().nth(3) == Some("00"));
    // dockerd's numbers of processes may be those of another namespace.
    let mut processes = fs::read_dir(proc)?.flatten().map(|it| it.path());
    let Some(process) =
        processes.find(|it| has_global_address && read(it.join("cgroup")).contains(&container.id))
    else {
        return Ok(Vec::new());
    };
    let is_bound = |port: &Value, family: &str| {
        let table = read(process.join(format!("net/{}{family}", text(&port["Type"]))));
        table.contains(&format!(
            "00000000:{:04X} 0000",
            port["PrivatePort"].as_u64().unwrap_or(0)
        ))
    };
    let proxied = items(&container.ports)
        .iter()
        .filter(|it| it["IP"] == "::" && is_bound(it, "") && !is_bound(it, "6"));
    Ok(proxied.filter_map(|it| it["PublicPort"].as_u64()).collect())
}

/// Links the logs of containers into a directory of dockerd's that outlives them. Returns that, if they have any.
pub(super) async fn keep_logs(
    node: &Daemons<'_>,
    containers: Vec<Container>,
) -> Result<Option<PathBuf>> {
    let info: Value = Call::get("/info").to(&node.dockerd).await?;
    blocking(text(&info["DockerRootDir"]).into(), move |root| {
        let (kept, mut has_logs) = (root.join("moved-logs"), false);
        for it in &containers {
            has_logs |= link_logs(&root.join("containers").join(&it.id), &kept.join(it.name()))?;
        }
        Ok(has_logs.then_some(kept))
    })
    .await
}

fn link_logs(from: &Path, to: &Path) -> io::Result<bool> {
    let entries = [from, &from.join("local-logs")]
        .map(fs::read_dir)
        .into_iter()
        .flatten()
        .flatten()
        .flatten();
    for entry in entries.filter(|it| it.file_name().to_string_lossy().contains(".log")) {
        fs::create_dir_all(to)?;
        match fs::hard_link(entry.path(), to.join(entry.file_name())) {
            Err(error)
                if [io::ErrorKind::AlreadyExists, io::ErrorKind::NotFound]
                    .contains(&error.kind()) => {}
            other => other?,
        }
    }
    Ok(to.exists())
}
