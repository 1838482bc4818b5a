//! Services: their table and their long form.

use std::time::SystemTime;

use api::cluster::{
    DataUse, Mode, Service, ServicePort, ServiceSpec, ServiceVip, TaskSpec, UpdateStatus,
};
use api::{JobResult, JobSchedule, PlannedMove, PortMode, Protocol, Timestamp};

use crate::cell;
use crate::output::{Row, Shown, Width, align};

impl Shown for Service {
    fn example() -> Self {
        let spec = ServiceSpec {
            name: "web".to_owned(),
            mode: Mode::Replicated { replicas: 3 },
            task: TaskSpec {
                command: vec!["serve".to_owned(), "/srv".to_owned()],
                ..TaskSpec::default()
            },
            ..ServiceSpec::default()
        };
        Self {
            id: "0123456789abcdefghijklmno".to_owned(),
            name: "web".to_owned(),
            version: 42,
            created: Timestamp(SystemTime::UNIX_EPOCH),
            updated: Timestamp(SystemTime::UNIX_EPOCH),
            running: 2,
            desired: 3,
            completed: 0,
            failed: false,
            iteration: 0,
            schedule: Some(JobSchedule {
                last: Some(JobResult {
                    iteration: 1,
                    ended: Timestamp(SystemTime::UNIX_EPOCH),
                    exit_code: 0,
                    error: String::new(),
                }),
                ..JobSchedule::default()
            }),
            rebalance: Some(api::RebalanceStatus::default()),
            ties: vec![api::Tie::default()],
            canary: Some(Box::new(api::cluster::Canary::example())),
            previous_spec: Some(spec.clone()),
            spec,
            vips: vec![ServiceVip {
                network: "app".to_owned(),
                address: [10, 0, 1, 2].into(),
            }],
            ports: vec![ServicePort {
                port: 8080,
                target: 80,
                protocol: Protocol::Tcp,
                mode: PortMode::Ingress,
            }],
            update: Some(UpdateStatus {
                state: "paused".to_owned(),
                started: Timestamp(SystemTime::UNIX_EPOCH),
                ended: None,
                message: "a task failed early".to_owned(),
            }),
        }
    }
}

impl Row for Service {
    const HEADERS: &'static [&'static str] =
        &["ID", "NAME", "MODE", "REPLICAS", "COMMAND", "PORTS"];

    fn cells(&self, width: Width) -> Vec<String> {
        vec![
            cell::id(&self.id, width),
            self.name.clone(),
            self.spec.mode.as_str().to_owned(),
            replicas(self),
            cell::shorten(program(&self.spec.task), width),
            cell::list(&ports(self)),
        ]
    }

    fn reference(&self) -> String {
        self.id.clone()
    }
}

/// The image, if there is one, and the command.
fn program(task: &TaskSpec) -> String {
    let image = task.container.iter().map(|it| it.image.clone());
    let words: Vec<_> = image.chain(task.command.iter().cloned()).collect();
    words.join(" ")
}

/// `2/3`, and of a job how many tasks have completed.
fn replicas(service: &Service) -> String {
    let Service {
        running,
        desired,
        completed,
        ..
    } = service;
    let failed = if service.failed { ", failed" } else { "" };
    match service.spec.mode {
        Mode::Replicated { .. } | Mode::Global => format!("{running}/{desired}"),
        Mode::ReplicatedJob { .. } | Mode::GlobalJob if let Some(schedule) = &service.schedule => {
            format!("{running}/{desired} ({})", runs(schedule))
        }
        Mode::ReplicatedJob { total, .. } => {
            format!("{running}/{desired} ({completed}/{total} completed{failed})")
        }
        Mode::GlobalJob => format!("{running}/{desired} ({completed} completed{failed})"),
    }
}

/// The last result and the next time.
fn runs(schedule: &JobSchedule) -> String {
    let now = SystemTime::now();
    let last = schedule
        .last
        .as_ref()
        .map_or("no result yet".to_owned(), |it| {
            let result = if it.exit_code == 0 {
                "succeeded"
            } else {
                "failed"
            };
            format!("{result} {} ago", cell::span(it.ended.age(now)))
        });
    match schedule.next.map(|it| it.0.duration_since(now)) {
        None => format!("{last}, no next run"),
        Some(Ok(left)) => format!("{last}, next in {}", cell::span(left)),
        Some(Err(_)) => format!("{last}, next after this run"),
    }
}

impl Shown for PlannedMove {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for PlannedMove {
    const HEADERS: &'static [&'static str] = &["TASK", "FROM", "TO"];

    fn cells(&self, _: Width) -> Vec<String> {
        vec![self.task.clone(), self.from.clone(), self.to.clone()]
    }

    fn reference(&self) -> String {
        self.task.clone()
    }
}

/// `8080->80/tcp`, with `host` where only the tasks' own nodes answer.
fn ports(service: &Service) -> Vec<String> {
    let port = |it: &ServicePort| {
        let place = match it.mode {
            PortMode::Ingress => "",
            PortMode::Host => " host",
        };
        format!("{}->{}/{}{place}", it.port, it.target, it.protocol)
    };
    service.ports.iter().map(port).collect()
}

/// The lists of clients and the rates that ports have of their own.
fn port_limits(spec: &ServiceSpec) -> Vec<String> {
    let limits = spec.ports.iter().filter_map(|it| {
        let from = it.from.iter().map(|it| format!(" from={it}"));
        let limits: String = from
            .chain(it.rate.iter().map(|it| format!(" rate={it}")))
            .collect();
        (!limits.is_empty())
            .then(|| format!("{}/{}{limits}", it.port.unwrap_or(it.target), it.protocol))
    });
    limits.collect()
}

/// Describes one service.
pub(crate) fn describe(service: &Service) -> Vec<String> {
    let (spec, task) = (&service.spec, &service.spec.task);
    let label = |(name, value): (&String, &String)| format!("{name}={value}");
    let labels: Vec<_> = spec.labels.iter().map(label).collect();
    let vip = |it: &ServiceVip| format!("{} ({})", it.address, it.network);
    let vips: Vec<_> = service.vips.iter().map(vip).collect();
    let networks: Vec<_> = task.networks.iter().map(|it| &it.network).collect();
    let data = |all: &[DataUse]| cell::list(&all.iter().map(|it| &it.source).collect::<Vec<_>>());
    let image = task.container.as_ref().map(|it| &it.image);
    let mounts = task.container.iter().flat_map(|it| &it.mounts);
    let mounts: Vec<_> = mounts.map(super::container::mount).collect();
    let ties = Vec::from_iter(
        service
            .ties
            .iter()
            .map(|tie| format!("{} on {}", tie.source, tie.node)),
    );
    let limits = super::container::limits(&task.resources);
    let health = task.health.as_ref().map(|it| it.test.join(" "));
    let update = service.update.as_ref();
    let update = update.map(|it| format!("{}: {}", it.state, it.message));
    let mut lines = vec![
        format!("ID:\t{}", service.id),
        format!("Name:\t{}", service.name),
        format!("Labels:\t{}", cell::list(&labels)),
        format!("Mode:\t{}", spec.mode.as_str()),
        format!("Running:\t{}", replicas(service)),
        format!("Image:\t{}", cell::optional(image)),
        format!("Command:\t{}", cell::text(&task.command.join(" "))),
        format!("Environment:\t{}", cell::list(&task.environment)),
        format!("Networks:\t{}", cell::list(&networks)),
        format!("Endpoint mode:\t{}", spec.endpoint_mode.as_str()),
        format!("VIPs:\t{}", cell::list(&vips)),
        format!("Ports:\t{}", cell::list(&ports(service))),
        format!("Port limits:\t{}", cell::list(&port_limits(&service.spec))),
        format!("Constraints:\t{}", cell::list(&task.placement.constraints)),
        format!("Spread over:\t{}", cell::list(&task.placement.spread)),
        format!("Secrets:\t{}", data(&task.secrets)),
        format!("Configs:\t{}", data(&task.configs)),
        format!("Mounts:\t{}", cell::list(&mounts)),
        format!("Tied to:\t{}", cell::list(&ties)),
        format!("Limits:\t{}", cell::list(&limits)),
        format!("Health check:\t{}", cell::optional(health)),
        format!("Restart:\t{}", task.restart.condition.as_str()),
        format!("Created:\t{}", service.created),
        format!("Updated:\t{}", service.updated),
        format!("Update:\t{}", cell::optional(update)),
    ];
    lines.extend(
        service
            .canary
            .as_deref()
            .map(super::canary::describe)
            .unwrap_or_default(),
    );
    align(&lines)
}
