//! Containers of a node: their table and their long form.

use std::collections::BTreeMap;
use std::time::SystemTime;

use api::cluster::{Mount, Resources};
use api::{
    Container, ContainerPort, ContainerSpec, ContainerState, FileChange, FileChangeKind, Process,
    Protocol, Timestamp, Usage,
};
use serde::Serialize;

use crate::cell;
use crate::output::{Row, Shown, Width, align};

impl Shown for Container {
    fn example() -> Self {
        let time = Timestamp(SystemTime::UNIX_EPOCH);
        let port = ContainerPort {
            last_port: None,
            address: None,
            port: Some(8080),
            target: 80,
            protocol: Protocol::Tcp,
        };
        Self {
            id: format!("{:064x}", 1),
            name: "brisk_otter".to_owned(),
            image: "nginx".to_owned(),
            image_digest: format!("sha256:{:064}", 2),
            command: vec!["nginx".to_owned()],
            created: time,
            state: ContainerState::Running,
            health: "healthy".to_owned(),
            health_tests: api::HealthTests::default(),
            started: Some(time),
            finished: Some(time),
            exit: Some(1),
            out_of_memory: false,
            error: "no such image".to_owned(),
            pid: Some(4711),
            restarts: 1,
            macs: BTreeMap::new(),
            addresses: BTreeMap::from([("bridge".to_owned(), vec![[198, 18, 0, 3].into()])]),
            ports: vec![port],
            log_path: "/var/lib/netd/containers/1/1-json.log".to_owned(),
            spec: ContainerSpec::default(),
        }
    }
}

impl Row for Container {
    const HEADERS: &'static [&'static str] = &[
        "CONTAINER ID",
        "IMAGE",
        "COMMAND",
        "CREATED",
        "STATUS",
        "PORTS",
        "NAME",
    ];

    fn cells(&self, width: Width) -> Vec<String> {
        let now = SystemTime::now();
        vec![
            cell::id(&self.id, width),
            cell::shorten(self.image.clone(), width),
            cell::shorten(cell::text(&self.command.join(" ")), width),
            format!("{} ago", cell::span(self.created.age(now))),
            status(self, now),
            ports(self),
            self.name.clone(),
        ]
    }

    fn reference(&self) -> String {
        self.id.clone()
    }
}

/// As Docker says it: `Up 5m (healthy)`.
fn status(container: &Container, now: SystemTime) -> String {
    let since =
        |time: Option<Timestamp>| time.map(|it| cell::span(it.age(now))).unwrap_or_default();
    let code = cell::optional(container.exit);
    match container.state {
        ContainerState::Created => "Created".to_owned(),
        ContainerState::Running if container.health.is_empty() => {
            format!("Up {}", since(container.started))
        }
        ContainerState::Running => {
            format!("Up {} ({})", since(container.started), container.health)
        }
        ContainerState::Paused => format!("Up {} (Paused)", since(container.started)),
        ContainerState::Restarting => {
            format!("Restarting ({code}) {} ago", since(container.finished))
        }
        ContainerState::Exited => format!("Exited ({code}) {} ago", since(container.finished)),
    }
}

fn ports(container: &Container) -> String {
    let port = |it: &ContainerPort| {
        let address = it.address.map(|it| format!("{it}:")).unwrap_or_default();
        let number = cell::optional(it.port);
        format!("{address}{number}->{}/{}", it.target, it.protocol.as_str())
    };
    cell::list(&container.ports.iter().map(port).collect::<Vec<_>>())
}

/// `data at /data`
pub(super) fn mount(mount: &Mount) -> String {
    match &mount.source {
        Some(source) => format!("{source} at {}", mount.target),
        None => mount.target.clone(),
    }
}

/// Formats the resource limits of a task or container.
pub(super) fn limits(resources: &Resources) -> Vec<String> {
    let cpus = resources.limit_nano_cpus as f64 / 1e9;
    let all = [
        (
            resources.limit_memory_bytes,
            format!("memory {}", cell::bytes(resources.limit_memory_bytes)),
        ),
        (resources.limit_nano_cpus, format!("{cpus} CPUs")),
        (
            resources.limit_pids,
            format!("{} processes", resources.limit_pids),
        ),
    ];
    let stated = all.into_iter().filter(|(limit, _)| *limit > 0);
    stated.map(|(_, text)| text).collect()
}

/// Describes one container.
pub(crate) fn describe(container: &Container) -> Vec<String> {
    let task = &container.spec.task;
    let settings = task.container.as_ref();
    let mounts = settings.into_iter().flat_map(|it| &it.mounts);
    let mounts = mounts.map(mount);
    let mut lines = vec![
        format!("ID:\t{}", container.id),
        format!("Name:\t{}", container.name),
        format!("Image:\t{} ({})", container.image, container.image_digest),
        format!("Command:\t{}", cell::text(&container.command.join(" "))),
        format!("Created:\t{}", container.created),
        format!("Status:\t{}", status(container, SystemTime::now())),
        format!("Started:\t{}", cell::optional(container.started)),
        format!("Finished:\t{}", cell::optional(container.finished)),
        format!("Exit code:\t{}", cell::optional(container.exit)),
        format!("Out of memory:\t{}", cell::flag(container.out_of_memory)),
        format!("Error:\t{}", cell::text(&container.error)),
        format!("Process:\t{}", cell::optional(container.pid)),
        format!(
            "Restarts:\t{} ({})",
            container.restarts,
            container.spec.restart.as_str()
        ),
        format!("Ports:\t{}", ports(container)),
        format!("Mounts:\t{}", cell::list(&mounts.collect::<Vec<_>>())),
        format!("Limits:\t{}", cell::list(&limits(&task.resources))),
        format!("Environment:\t{}", cell::list(&task.environment)),
    ];
    let address =
        |(network, all): (&String, &Vec<_>)| format!("Network {network}:\t{}", cell::list(all));
    lines.extend(container.addresses.iter().map(address));
    align(&lines)
}

impl Shown for FileChange {
    fn example() -> Self {
        Self {
            path: "/etc/passwd".to_owned(),
            kind: FileChangeKind::Modified,
        }
    }
}

impl Row for FileChange {
    const HEADERS: &'static [&'static str] = &["CHANGE", "FILE"];

    fn cells(&self, _: Width) -> Vec<String> {
        vec![self.kind.as_str().to_owned(), cell::text(&self.path)]
    }

    fn reference(&self) -> String {
        self.path.clone()
    }
}

impl Shown for Process {
    fn example() -> Self {
        Self {
            pid: 4711,
            uid: 33,
            command: "nginx: worker process".to_owned(),
        }
    }
}

impl Row for Process {
    const HEADERS: &'static [&'static str] = &["PID", "UID", "COMMAND"];

    fn cells(&self, _: Width) -> Vec<String> {
        vec![
            self.pid.to_string(),
            self.uid.to_string(),
            self.command.clone(),
        ]
    }

    fn reference(&self) -> String {
        self.pid.to_string()
    }
}

/// Resource usage of a container, with its CPU share.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Rate {
    #[serde(rename = "CPUPercent")]
    pub(crate) cpu_percent: f64,
    #[serde(flatten)]
    pub(crate) usage: Usage,
}

impl Shown for Rate {
    fn example() -> Self {
        Self {
            cpu_percent: 1.5,
            usage: Usage {
                name: "web".to_owned(),
                memory_limit: Some(1 << 26),
                ..Usage::default()
            },
        }
    }
}

impl Row for Rate {
    const HEADERS: &'static [&'static str] = &["NAME", "CPU", "MEMORY", "LIMIT", "PIDS"];

    fn cells(&self, _: Width) -> Vec<String> {
        let usage = &self.usage;
        vec![
            usage.name.clone(),
            cell::percent(self.cpu_percent),
            cell::bytes(usage.memory),
            cell::optional(usage.memory_limit.map(cell::bytes)),
            usage.pids.to_string(),
        ]
    }

    fn reference(&self) -> String {
        self.usage.name.clone()
    }
}
