//! What Swarm refuses in a service, whatever else there is in the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{EndpointSpec, Mode, ServiceSpec};
use crate::spec::policy::{self, BadPolicy};
use crate::spec::{
    BadContainer, BadObjectName, DataFile, Health, Process, Resources, UpdateSpec, parse_name,
};
use crate::{EndpointMode, PublishMode, ServiceName};

/// Less processor time cannot be measured out.
const LEAST_NANO_CPUS: u64 = 1_000_000;
/// No process starts with less.
const LEAST_MEMORY_BYTES: u64 = 4 << 20;
/// A test of a task's health cannot be more often or shorter.
const LEAST_HEALTH_TIME: Duration = Duration::from_millis(1);
/// Clients that mean -1 send more.
const MOST_TASKS: u64 = u64::MAX / 2;
/// Maximum number of a service's tasks at a time.
pub const MAX_REPLICAS: u64 = 100_000;

/// A service that cannot be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadService {
    /// Its name is none.
    #[error(transparent)]
    Name(#[from] BadObjectName),
    /// Too little processor time is set aside, or the limit is too low.
    #[error("invalid cpu value {}: Must be at least 0.001", *.nano_cpus as f64 / 1e9)]
    Cpu {
        /// Billionths of a CPU.
        nano_cpus: u64,
    },
    /// Too little memory is set aside, or the limit is too low.
    #[error("invalid memory value {bytes}: Must be at least 4MiB")]
    Memory {
        /// How much.
        bytes: u64,
    },
    /// Its containers cannot be.
    #[error(transparent)]
    Container(#[from] BadContainer),
    /// Its tasks have nothing to run.
    #[error("ContainerSpec: a command must be provided")]
    NoCommand,
    /// Health cannot be found out that fast.
    #[error("ContainerSpec: {time} in HealthConfig cannot be less than 1ms")]
    HealthTime {
        /// Which of its times, as the API calls it.
        time: &'static str,
    },
    /// A secret or config is to be read from nowhere.
    #[error("malformed file {noun} reference, invalid target file name provided")]
    NoTarget {
        /// `secret` or `config`.
        noun: &'static str,
    },
    /// Two secrets or two configs are to be one file.
    #[error("{noun} references '{first}' and '{second}' have a conflicting target: '{target}'")]
    SameTarget {
        /// `secret` or `config`.
        noun: &'static str,
        /// The name of one.
        first: String,
        /// The name of the other.
        second: String,
        /// The file.
        target: String,
    },
    /// A number of replicas that was below 0 before somebody cast it.
    #[error("Number of replicas must be non-negative")]
    Replicas,
    /// The same of tasks that run at a time.
    #[error("Maximum concurrent jobs must not be negative")]
    Concurrent,
    /// The same of tasks altogether.
    #[error("Total completed jobs must not be negative")]
    Total,
    /// More than [`MAX_REPLICAS`].
    #[error("a service can have at most {MAX_REPLICAS} tasks at a time")]
    TooManyTasks,
    /// Tasks of a job are never replaced.
    #[error("Jobs may not have an update config")]
    JobUpdate,
    /// A share that is none.
    #[error("TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1")]
    FailureRatio,
    /// Published ports lead to a VIP, and it is to have none.
    #[error("EndpointSpec: port published with ingress mode can't be used with dnsrr mode")]
    IngressWithoutVip,
    /// It publishes one port twice.
    #[error("EndpointSpec: duplicate published ports provided")]
    SamePort,
    /// Its network policy is invalid.
    #[error(transparent)]
    Policy(#[from] BadPolicy),
    /// Its HTTP routes are invalid.
    #[error("label netd.http: {0}")]
    Route(#[from] crate::route::BadRoute),
    /// The proxy reaches a task by an address of its own.
    #[error(
        "label netd.http: a service on the network of the host or of another service can have no routes; for a shared network, give the label to the provider"
    )]
    RouteWithoutNetwork,
    /// A label that netd reads has an invalid value.
    #[error("label {label}: `{value}` is not {expected}")]
    Label {
        /// Its name.
        label: &'static str,
        /// Its value.
        value: String,
        /// The valid values.
        expected: &'static str,
    },
}

impl ServiceSpec {
    /// Whether there can be such a service, whatever others there are.
    ///
    /// # Errors
    /// When Swarm refuses it.
    pub fn check(&self) -> Result<(), BadService> {
        parse_name::<ServiceName>(self.name.as_str())?;
        check_resources(&self.task.resources)?;
        check_process(&self.task.process)?;
        check_mode(self.mode)?;
        self.check_discovery()?;
        self.check_steering()?;
        self.check_routes()?;
        let is_flag = |text: &str| text.parse::<bool>().is_ok();
        self.check_label(Self::BEFORE_HEALTHY, is_flag, "`true` or `false`")?;
        policy::check_service(self)?;
        if self.mode.is_job() && self.update != UpdateSpec::default() {
            return Err(BadService::JobUpdate);
        }
        if !(0.0..=1.0).contains(&self.update.max_failure_ratio) {
            return Err(BadService::FailureRatio);
        }
        check_endpoint(&self.endpoint)
    }
}

fn check_resources(resources: &Resources) -> Result<(), BadService> {
    for nano_cpus in [resources.limit_nano_cpus, resources.reserve_nano_cpus] {
        if (1..LEAST_NANO_CPUS).contains(&nano_cpus) {
            return Err(BadService::Cpu { nano_cpus });
        }
    }
    for bytes in [resources.limit_memory_bytes, resources.reserve_memory_bytes] {
        if (1..LEAST_MEMORY_BYTES).contains(&bytes) {
            return Err(BadService::Memory { bytes });
        }
    }
    Ok(())
}

fn check_process(process: &Process) -> Result<(), BadService> {
    check_files(&process.secrets, "secret")?;
    check_files(&process.configs, "config")?;
    match &process.container {
        Some(container) => container.check()?,
        None if process.command.is_empty() => return Err(BadService::NoCommand),
        None => {}
    }
    process.health.as_ref().map_or(Ok(()), check_health)
}

fn check_files(files: &[DataFile], noun: &'static str) -> Result<(), BadService> {
    let mut targets = BTreeMap::new();
    for DataFile { name, target, .. } in files {
        if target.is_empty() {
            return Err(BadService::NoTarget { noun });
        }
        if let Some(first) = targets.insert(target, name) {
            return Err(BadService::SameTarget {
                noun,
                first: first.clone(),
                second: name.clone(),
                target: target.clone(),
            });
        }
    }
    Ok(())
}

fn check_health(health: &Health) -> Result<(), BadService> {
    let times = [
        ("Interval", health.interval),
        ("Timeout", health.timeout),
        ("StartPeriod", health.start_period),
        ("StartInterval", health.start_interval),
    ];
    let short = |time: Duration| !time.is_zero() && time < LEAST_HEALTH_TIME;
    match times.into_iter().find(|(_, time)| short(*time)) {
        Some((time, _)) => Err(BadService::HealthTime { time }),
        None => Ok(()),
    }
}

const fn check_mode(mode: Mode) -> Result<(), BadService> {
    match mode {
        Mode::Replicated { replicas } if replicas > MOST_TASKS => Err(BadService::Replicas),
        Mode::ReplicatedJob { concurrent, .. } if concurrent > MOST_TASKS => {
            Err(BadService::Concurrent)
        }
        Mode::ReplicatedJob { total, .. } if total > MOST_TASKS => Err(BadService::Total),
        Mode::Replicated { replicas } if replicas > MAX_REPLICAS => Err(BadService::TooManyTasks),
        Mode::ReplicatedJob { concurrent, total }
            if concurrent > MAX_REPLICAS && total > MAX_REPLICAS =>
        {
            Err(BadService::TooManyTasks)
        }
        Mode::Replicated { .. } | Mode::Global | Mode::ReplicatedJob { .. } | Mode::GlobalJob => {
            Ok(())
        }
    }
}

fn check_endpoint(endpoint: &EndpointSpec) -> Result<(), BadService> {
    let mut published = BTreeSet::new();
    for port in &endpoint.ports {
        if endpoint.mode == EndpointMode::RoundRobin && port.mode == PublishMode::Ingress {
            return Err(BadService::IngressWithoutVip);
        }
        if let Some(number) = port.published
            && !published.insert((number, port.protocol))
        {
            return Err(BadService::SamePort);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
