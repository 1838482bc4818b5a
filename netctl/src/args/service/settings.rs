//! Single-valued options of `service create` and `service update`.

use api::cluster::{
    EndpointMode, FailureAction, Health, Mode, Resources, RestartCondition, ServiceSpec, TaskSpec,
    UpdateOrder, UpdatePolicy,
};
use api::parse_size;

use crate::args::value::{checked_duration, millis, nano_cpus, pids};

const ALGORITHMS: [&str; 12] = [
    "rr", "wrr", "lc", "wlc", "lblc", "lblcr", "dh", "sh", "sed", "nq", "mh", "p2c",
];

/// Options that have one value. Those that are not given change nothing.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Settings {
    /// Number of tasks [default: 1]
    #[arg(long, value_name = "NUMBER")]
    pub(super) replicas: Option<u64>,
    /// Maximum concurrent tasks of a job [default: all]
    #[arg(long, value_name = "NUMBER")]
    pub(super) max_concurrent: Option<u64>,
    /// Run as a job at these times: a cron expression such as '30 2 * * *', '@every 90m', or manual for `service run` only
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// Time zone of the schedule, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    timezone: Option<String>,
    /// Time after which a job's run is stopped and counts as failed; 0 is no limit [default: 0]
    #[arg(long, value_name = "TIME", value_parser = checked_duration)]
    run_timeout: Option<String>,
    /// Hostname of tasks, such as {{.Node.Hostname}}
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// User of tasks: a name or UID, optionally followed by :GROUP [default: root]
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory of tasks [default: /]
    #[arg(short, long, value_name = "DIRECTORY")]
    workdir: Option<String>,
    /// Signal that stops tasks [default: SIGTERM]
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Time for a task to stop before it is killed [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    stop_grace_period: Option<u64>,
    /// Maximum tasks per node [default: unlimited]
    #[arg(long, value_name = "NUMBER")]
    replicas_max_per_node: Option<u64>,
    /// Endpoint mode: vip, or dnsrr to resolve the service's name to its tasks [default: vip]
    #[arg(long, value_name = "WORD")]
    endpoint_mode: Option<EndpointMode>,
    /// Load-balancing algorithm of the service's VIP [default: rr]
    #[arg(long, value_name = "NAME", value_parser = ALGORITHMS)]
    algorithm: Option<String>,
    /// Session affinity: how long a client keeps its backend after its last new connection [default: 0]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    affinity: Option<u64>,
    #[command(flatten)]
    resources: ResourceArgs,
    #[command(flatten)]
    restart: RestartArgs,
    #[command(flatten)]
    health: HealthArgs,
    #[command(flatten)]
    update: UpdateArgs,
    #[command(flatten)]
    rollback: RollbackArgs,
}

#[derive(Clone, Debug, clap::Args)]
struct ResourceArgs {
    /// CPU limit per task, such as 0.5 [default: unlimited]
    #[arg(long, value_name = "CPUS", value_parser = nano_cpus)]
    limit_cpu: Option<u64>,
    /// Memory limit per task, such as 64m [default: unlimited]
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    limit_memory: Option<u64>,
    /// Maximum processes and threads per task [default: unlimited]
    #[arg(long, value_name = "NUMBER", value_parser = pids, allow_negative_numbers = true)]
    limit_pids: Option<u64>,
    /// CPUs reserved per task [default: 0]
    #[arg(long, value_name = "CPUS", value_parser = nano_cpus)]
    reserve_cpu: Option<u64>,
    /// Memory reserved per task [default: 0]
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    reserve_memory: Option<u64>,
}

#[derive(Clone, Debug, clap::Args)]
struct RestartArgs {
    /// Condition for restarting a task: none, on-failure or any [default: any]
    #[arg(long, value_name = "WORD")]
    restart_condition: Option<RestartCondition>,
    /// Delay before a restart [default: 5s]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    restart_delay: Option<u64>,
    /// Maximum restarts [default: unlimited]
    #[arg(long, value_name = "NUMBER")]
    restart_max_attempts: Option<u64>,
    /// Time window in which restarts are counted [default: unlimited]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    restart_window: Option<u64>,
}

#[derive(Clone, Debug, clap::Args)]
pub(in crate::args) struct HealthArgs {
    /// Health check command; exit status 0 means healthy
    #[arg(long, value_name = "COMMAND")]
    health_cmd: Option<String>,
    /// Time between health checks [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    health_interval: Option<u64>,
    /// Timeout of a health check [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    health_timeout: Option<u64>,
    /// Consecutive failed health checks that make a task unhealthy [default: 3]
    #[arg(long, value_name = "NUMBER")]
    health_retries: Option<u32>,
    /// Start period, in which failed health checks do not count [default: 0]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    health_start_period: Option<u64>,
    /// Time between health checks during the start period [default: 5s]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    health_start_interval: Option<u64>,
    /// Disable health checks: running tasks count as healthy
    #[arg(long, conflicts_with = "health_cmd")]
    no_healthcheck: bool,
}

macro_rules! policies {
    ($($name:ident $prefix:literal)*) => {$(
        #[derive(Clone, Debug, clap::Args)]
        struct $name {
            #[arg(help = concat!("During ", $prefix, ": maximum tasks replaced at a time; 0 is all [default: 1]"))]
            #[arg(id = concat!($prefix, "-parallelism"), long = concat!($prefix, "-parallelism"), value_name = "NUMBER")]
            parallelism: Option<u64>,
            #[arg(help = concat!("During ", $prefix, ": delay between task replacements [default: 0]"))]
            #[arg(id = concat!($prefix, "-delay"), long = concat!($prefix, "-delay"), value_name = "TIME", value_parser = millis)]
            delay: Option<u64>,
            #[arg(help = concat!("During ", $prefix, ": time to monitor each new task for failure [default: 5s]"))]
            #[arg(id = concat!($prefix, "-monitor"), long = concat!($prefix, "-monitor"), value_name = "TIME", value_parser = millis)]
            monitor: Option<u64>,
            #[arg(help = concat!("During ", $prefix, ": action when too many new tasks fail: pause, continue or rollback [default: pause]"))]
            #[arg(id = concat!($prefix, "-failure-action"), long = concat!($prefix, "-failure-action"), value_name = "WORD")]
            failure_action: Option<FailureAction>,
            #[arg(help = concat!("During ", $prefix, ": tolerated ratio of failed tasks, 0 to 1 [default: 0]"))]
            #[arg(id = concat!($prefix, "-max-failure-ratio"), long = concat!($prefix, "-max-failure-ratio"), value_name = "SHARE")]
            max_failure_ratio: Option<f32>,
            #[arg(help = concat!("During ", $prefix, ": order of task replacement: stop-first or start-first [default: stop-first]"))]
            #[arg(id = concat!($prefix, "-order"), long = concat!($prefix, "-order"), value_name = "WORD")]
            order: Option<UpdateOrder>,
        }

        impl $name {
            fn apply(self, policy: &mut UpdatePolicy) {
                keep(&mut policy.parallelism, self.parallelism);
                set(&mut policy.delay_ms, self.delay);
                keep(&mut policy.monitor_ms, self.monitor);
                set(&mut policy.failure_action, self.failure_action);
                set(&mut policy.max_failure_ratio, self.max_failure_ratio);
                set(&mut policy.order, self.order);
            }
        }
    )*};
}

policies! {
    UpdateArgs "update"
    RollbackArgs "rollback"
}

impl Settings {
    /// Warnings for the options that mean nothing in this mode.
    pub(super) fn unused(&self, mode: Mode) -> Vec<String> {
        let is_global = matches!(mode, Mode::Global | Mode::GlobalJob);
        let is_counted_job = matches!(mode, Mode::ReplicatedJob { .. });
        let options = [
            self.replicas.filter(|_| is_global).map(|_| "replicas"),
            self.max_concurrent
                .filter(|_| !is_counted_job)
                .map(|_| "max-concurrent"),
        ];
        let text = |option| format!("--{option} has no effect in mode {}", mode.as_str());
        options.into_iter().flatten().map(text).collect()
    }

    pub(super) fn apply(self, spec: &mut ServiceSpec) {
        match &mut spec.mode {
            Mode::Replicated { replicas } => set(replicas, self.replicas),
            Mode::ReplicatedJob { concurrent, total } => {
                set(total, self.replicas);
                set(concurrent, self.max_concurrent);
            }
            Mode::Global | Mode::GlobalJob => {}
        }
        for (label, value) in [
            (api::SCHEDULE_LABEL, self.schedule),
            (api::TIME_ZONE_LABEL, self.timezone),
            (api::RUN_TIMEOUT_LABEL, self.run_timeout),
        ] {
            spec.labels.extend(value.map(|it| (label.to_owned(), it)));
        }
        set(&mut spec.endpoint_mode, self.endpoint_mode);
        keep(&mut spec.algorithm, self.algorithm);
        let seconds = self.affinity.map(|it| it.div_ceil(1000));
        // Whatever is too long is refused.
        let seconds = seconds.map(|it| u32::try_from(it).unwrap_or(u32::MAX));
        set(&mut spec.affinity, seconds);
        self.update.apply(&mut spec.update);
        self.rollback.apply(&mut spec.rollback);
        let task = &mut spec.task;
        keep(&mut task.hostname, self.hostname);
        keep(&mut task.user, self.user);
        keep(&mut task.directory, self.workdir);
        keep(&mut task.stop_signal, self.stop_signal);
        keep(&mut task.stop_grace_ms, self.stop_grace_period);
        set(&mut task.placement.max_per_node, self.replicas_max_per_node);
        self.resources.apply(&mut task.resources);
        self.restart.apply(task);
        self.health.apply(task);
    }
}

impl ResourceArgs {
    fn apply(self, resources: &mut Resources) {
        set(&mut resources.limit_nano_cpus, self.limit_cpu);
        set(&mut resources.limit_memory_bytes, self.limit_memory);
        set(&mut resources.limit_pids, self.limit_pids);
        set(&mut resources.reserve_nano_cpus, self.reserve_cpu);
        set(&mut resources.reserve_memory_bytes, self.reserve_memory);
    }
}

impl RestartArgs {
    fn apply(self, task: &mut TaskSpec) {
        let restart = &mut task.restart;
        set(&mut restart.condition, self.restart_condition);
        keep(&mut restart.delay_ms, self.restart_delay);
        set(&mut restart.max_attempts, self.restart_max_attempts);
        set(&mut restart.window_ms, self.restart_window);
    }
}

impl HealthArgs {
    pub(in crate::args) fn apply(self, task: &mut TaskSpec) {
        let health = &mut task.health;
        if self.no_healthcheck {
            // The image may have one.
            *health = task.container.as_ref().map(|_| Health {
                test: vec!["NONE".to_owned()],
                ..Health::default()
            });
            return;
        }
        if let Some(command) = self.health_cmd {
            let test = ["/bin/sh".to_owned(), "-c".to_owned(), command];
            health.get_or_insert_default().test = test.into();
        }
        let times = [
            self.health_interval,
            self.health_timeout,
            self.health_start_period,
            self.health_start_interval,
        ];
        let has_times = times.iter().any(Option::is_some) || self.health_retries.is_some();
        if has_times && task.container.is_some() {
            // They are for the image's own test.
            health.get_or_insert_default();
        }
        // Times of no command mean nothing.
        let Some(health) = health else { return };
        keep(&mut health.interval_ms, self.health_interval);
        keep(&mut health.timeout_ms, self.health_timeout);
        keep(&mut health.retries, self.health_retries);
        keep(&mut health.start_period_ms, self.health_start_period);
        keep(&mut health.start_interval_ms, self.health_start_interval);
    }
}

pub(super) fn set<T>(place: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *place = value;
    }
}

pub(super) fn keep<T>(place: &mut Option<T>, value: Option<T>) {
    if value.is_some() {
        *place = value;
    }
}
