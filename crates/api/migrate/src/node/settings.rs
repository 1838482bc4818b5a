//! The settings of this node's dockerd that its API does not show: its file, its flags, and the mounts that its unit waits for.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use serde_json::{Map, Value, json};
use tokio::process::Command;

use crate::error::{Error, Result};
use crate::objects::text;

const FILE: &str = "/etc/docker/daemon.json";
/// The flags that may be repeated have other names in the file.
const LISTS: [(&str, &str); 3] = [
    ("default-ulimit", "default-ulimits"),
    ("dns-opt", "dns-opts"),
    ("log-opt", "log-opts"),
];

/// Those of its file and its flags, and the keys of the former.
pub(super) fn read() -> Result<(Value, Vec<String>)> {
    let flags = flags(&command_line());
    let path = flags.get("config-file").and_then(Value::as_str);
    let path = Path::new(path.unwrap_or(FILE));
    let mut all: Map<String, Value> = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Map::new(),
        read => serde_json::from_slice(&read.map_err(Error::at(path))?).unwrap_or_default(),
    };
    let keys = all.keys().cloned().collect();
    all.extend(flags);
    all.retain(|key, value| key != "cgroup-parent" || may_limit(text(value)));
    Ok((all.into(), keys))
}

/// Whether a cgroup may limit the containers below it. A name that is no path belongs to systemd.
fn may_limit(cgroup: &str) -> bool {
    const LIMITS: [(&str, &str); 6] = [
        ("", "cpu.max"),
        ("", "memory.max"),
        ("", "pids.max"),
        ("cpu", "cpu.cfs_quota_us"),
        ("memory", "memory.limit_in_bytes"),
        ("pids", "pids.max"),
    ];
    let is_set = |(controller, file): &(&str, &str)| {
        let value = fs::read_to_string(format!("/sys/fs/cgroup/{controller}{cgroup}/{file}"));
        // No limit is `max`, -1, or the highest number of pages.
        let number = value
            .ok()
            .and_then(|it| it.split_whitespace().next()?.parse::<u64>().ok());
        number.is_some_and(|it| it < 1 << 62)
    };
    !cgroup.starts_with('/') || LIMITS.iter().any(is_set)
}

/// That of the dockerd in netd's network namespace. Its socket may belong to systemd.
fn command_line() -> String {
    let network = |process: &Path| fs::read_link(process.join("ns/net")).ok();
    let own = network(Path::new("/proc/self"));
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    let dockerd = all.map(|it| it.path()).find(|it| {
        fs::read(it.join("comm")).is_ok_and(|it| it == b"dockerd\n") && network(it) == own
    });
    let line = dockerd.and_then(|it| fs::read_to_string(it.join("cmdline")).ok());
    line.unwrap_or_default()
}

fn flags(command_line: &str) -> Map<String, Value> {
    let mut words = command_line.split_terminator('\0').peekable();
    let mut all = Map::new();
    while let Some(word) = words.next() {
        let Some(flag) = word.strip_prefix("--") else {
            continue;
        };
        let (name, value) = flag.split_once('=').unwrap_or_else(|| {
            let value = words.next_if(|it| !it.starts_with('-'));
            (flag, value.unwrap_or("true"))
        });
        let key = LISTS.iter().find(|it| it.0 == name).map_or(name, |it| it.1);
        all.insert(
            key.to_owned(),
            value.parse().map_or(json!(value), Value::Bool),
        );
    }
    all
}

/// The mounts for which systemd lets only dockerd wait.
pub(super) async fn awaited_mounts() -> BTreeSet<String> {
    let of = async |unit: &str| {
        let args = ["show", "--value", "--property=After", unit];
        let output = Command::new("systemctl").args(args).output().await;
        let text = output.map(|it| String::from_utf8_lossy(&it.stdout).into_owned());
        let text = text.unwrap_or_default();
        let mounts = text.split_whitespace().filter(|it| {
            it.rsplit('.').next() == Some("mount") && !["-.mount", "tmp.mount"].contains(it)
        });
        BTreeSet::from_iter(mounts.map(str::to_owned))
    };
    if !Path::new("/run/systemd/system").exists() {
        return BTreeSet::new();
    }
    &of("docker.service").await - &of("netd.service").await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_get_the_keys_of_the_file() {
        let line = "dockerd -H fd:// --icc=false --init --dns 192.0.2.1 --default-ulimit=nofile=9";
        assert_eq!(
            Value::from(flags(&line.replace(' ', "\0"))),
            json!({"icc": false, "init": true, "dns": "192.0.2.1", "default-ulimits": "nofile=9"})
        );
    }
}
