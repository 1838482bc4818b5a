//! Specs as managers keep them, made of those that travel: names become what they mean, defaults are filled in.

use std::time::Duration;

use api::cluster as wire;
use control::Limits;
use control::{Config, FindError, Secret, State, Stored};
use model::spec::{
    BadCapability, BadConstraint, BadObjectName, Capabilities, DataFile, EndpointSpec, Health,
    NetworkSpec, NetworkUse, NodeSpec, Placement, Platform, Process, PublishSpec, Resources,
    RestartSpec, ServiceSpec, SubnetSpec, TaskSpec, UpdateSpec, parse_name,
};
use model::{
    Affinity, Algorithm, BadAffinity, BadName, BadPort, BadSources, Balancing, Port, Returns,
    Sources, UnknownAlgorithm,
};

use super::{HOST, Same as _, container};

/// Swarm's, as of whatever else is in a health check.
const HEALTH_INTERVAL: Duration = Duration::from_secs(30);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(30);
const HEALTH_START_INTERVAL: Duration = Duration::from_secs(5);
const HEALTH_RETRIES: u32 = 3;
/// All users in the task may read its secrets and configs.
const FILE_MODE: u32 = 0o444;

/// A spec that cannot be converted. `control` refuses those that are well-formed but invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadSpec {
    /// It refers to something that is not there.
    #[error(transparent)]
    Find(#[from] FindError),
    /// A port's relation to the firewall is unknown.
    #[error(transparent)]
    Firewall(#[from] model::firewall::BadFirewall),
    /// Its name is none.
    #[error(transparent)]
    Name(#[from] BadObjectName),
    /// Something else is wanted than the network of the nodes, which is for containers.
    #[error("only a container can be on network host, and then on no other one")]
    HostNetwork,
    /// Such tasks listen on their nodes themselves.
    #[error("a service on network host publishes no ports: its tasks listen on their nodes")]
    HostPorts,
    /// Swap is stated besides a memory limit, and there is none.
    #[error("memory swap provided, but no memory-limit was set")]
    SwapWithoutMemory,
    /// An alias is no name.
    #[error("alias {alias}: {source}")]
    Alias {
        /// As it was given.
        alias: String,
        /// The validation error.
        source: BadName,
    },
    /// A constraint is none.
    #[error(transparent)]
    Constraint(#[from] BadConstraint),
    /// A port is none.
    #[error(transparent)]
    Port(#[from] BadPort),
    /// There is no such algorithm.
    #[error(transparent)]
    Algorithm(#[from] UnknownAlgorithm),
    /// An affinity is too long.
    #[error(transparent)]
    Affinity(#[from] BadAffinity),
    /// The clients that may connect to a port are described by something else than prefixes.
    #[error("a port's clients: {0}")]
    Sources(#[from] BadSources),
    /// The rate of a published port is invalid.
    #[error(transparent)]
    Rate(#[from] model::steering::BadRate),
    /// A capability is none.
    #[error(transparent)]
    Capability(#[from] BadCapability),
}

/// A service that refers to what there is in `state`.
pub fn service(state: &State, spec: &wire::ServiceSpec) -> Result<ServiceSpec, BadSpec> {
    let algorithm = (spec.algorithm.as_deref(), Algorithm::DEFAULT_VIP);
    let mut networks = spec.task.networks.iter();
    if !spec.ports.is_empty() && networks.any(|it| it.network == HOST) {
        return Err(BadSpec::HostPorts);
    }
    let container = spec.task.container.as_ref();
    let has_swap = container.is_some_and(|it| it.cgroup.swap_bytes >= Some(0));
    if has_swap && spec.task.resources.limit_memory_bytes == 0 {
        return Err(BadSpec::SwapWithoutMemory);
    }
    let ports = spec.ports.iter().map(publish);
    Ok(ServiceSpec {
        name: parse_name(&spec.name)?,
        labels: spec.labels.clone(),
        mode: spec.mode.same(),
        task: task(state, &spec.task)?,
        endpoint: EndpointSpec {
            mode: spec.endpoint_mode.same(),
            balancing: balancing(algorithm, spec.affinity)?,
            ports: ports.collect::<Result<_, _>>()?,
        },
        update: update(&spec.update),
        rollback: update(&spec.rollback),
        docker: spec.docker.clone().unwrap_or_default(),
    })
}

/// A subnet.
pub fn subnet(wire::SubnetSpec { subnet, range }: wire::SubnetSpec) -> SubnetSpec {
    SubnetSpec { subnet, range }
}

/// A network.
pub fn network(spec: wire::NetworkSpec) -> Result<NetworkSpec, BadSpec> {
    let mut network = NetworkSpec {
        name: parse_name(&spec.name)?,
        labels: spec.labels,
        subnets: spec.subnets.into_iter().map(subnet).collect(),
        ipv6: spec.ipv6,
        internal: spec.internal,
        attachable: spec.attachable,
        ingress: spec.ingress,
        mtu: spec.mtu,
        vni: spec.vni,
        driver_options: spec.driver_options,
    };
    if spec.encrypted {
        network.encrypt(true);
    }
    Ok(network)
}

/// A node.
pub fn node(spec: wire::NodeSpec) -> NodeSpec {
    NodeSpec {
        labels: spec.labels,
        role: spec.role.same(),
        availability: spec.availability.same(),
        name: spec.name,
    }
}

/// Converts the command and limits of a local container, which has no secrets or configs.
pub fn local_task(spec: &wire::TaskSpec) -> Result<(Process, Resources), BadSpec> {
    let (add, drop) = (spec.cap_add.as_deref(), spec.cap_drop.as_deref());
    let capabilities = Capabilities::read(add.unwrap_or_default(), drop.unwrap_or_default())?;
    Ok((process(spec, capabilities), resources(&spec.resources)))
}

fn resources(resources: &wire::Resources) -> Resources {
    Resources {
        limit_nano_cpus: resources.limit_nano_cpus,
        limit_memory_bytes: resources.limit_memory_bytes,
        limit_pids: resources.limit_pids,
        reserve_nano_cpus: resources.reserve_nano_cpus,
        reserve_memory_bytes: resources.reserve_memory_bytes,
        reserve_generic: resources.reserve_generic.clone(),
    }
}

fn task(state: &State, spec: &wire::TaskSpec) -> Result<TaskSpec, BadSpec> {
    let is_on_host = spec.networks.iter().any(|it| it.network == HOST);
    if is_on_host && (spec.networks.len() > 1 || spec.container.is_none()) {
        return Err(BadSpec::HostNetwork);
    }
    let networks = spec.networks.iter().filter(|_| !is_on_host);
    let networks = networks.map(|it| network_use(state, it));
    let secrets = spec.secrets.iter().map(|it| file::<Secret>(state, it, ""));
    let configs = spec.configs.iter().map(|it| file::<Config>(state, it, "/"));
    let mut process = Process {
        secrets: secrets.collect::<Result<_, _>>()?,
        configs: configs.collect::<Result<_, _>>()?,
        ..process(spec, capabilities(spec)?)
    };
    if let Some(container) = &mut process.container {
        container.host_access.has_host_network = is_on_host;
    }
    Ok(TaskSpec {
        process,
        networks: networks.collect::<Result<_, _>>()?,
        resources: resources(&spec.resources),
        restart: RestartSpec {
            condition: spec.restart.condition.same(),
            delay: time(spec.restart.delay_ms, RestartSpec::default().delay),
            max_attempts: spec.restart.max_attempts,
            window: Duration::from_millis(spec.restart.window_ms),
        },
        placement: placement(&spec.placement)?,
        force: spec.force,
    })
}

fn process(spec: &wire::TaskSpec, capabilities: Capabilities) -> Process {
    Process {
        command: spec.command.clone(),
        environment: spec.environment.clone(),
        directory: spec.directory.clone(),
        user: spec.user.clone(),
        hostname: spec.hostname.clone(),
        labels: spec.labels.clone(),
        stop_signal: spec.stop_signal.clone(),
        stop_grace: time(spec.stop_grace_ms, Process::default().stop_grace),
        health: spec.health.as_ref().map(health),
        secrets: Vec::new(),
        configs: Vec::new(),
        capabilities,
        container: spec.container.clone().map(container::kept),
    }
}

/// Capabilities of a task.
fn capabilities(spec: &wire::TaskSpec) -> Result<Capabilities, BadCapability> {
    let (add, drop) = (spec.cap_add.as_deref(), spec.cap_drop.as_deref());
    Capabilities::read(add.unwrap_or_default(), drop.unwrap_or_default())
}

fn health(spec: &wire::Health) -> Health {
    if spec.test.is_empty() {
        // Unset values come from the image, like the test.
        let stated = |milliseconds| time(milliseconds, Duration::ZERO);
        return Health {
            test: Vec::new(),
            interval: stated(spec.interval_ms),
            timeout: stated(spec.timeout_ms),
            retries: spec.retries.unwrap_or_default(),
            start_period: stated(spec.start_period_ms),
            start_interval: stated(spec.start_interval_ms),
        };
    }
    Health {
        test: spec.test.clone(),
        interval: time(spec.interval_ms, HEALTH_INTERVAL),
        timeout: time(spec.timeout_ms, HEALTH_TIMEOUT),
        retries: spec.retries.unwrap_or(HEALTH_RETRIES),
        start_period: time(spec.start_period_ms, Duration::ZERO),
        start_interval: time(spec.start_interval_ms, HEALTH_START_INTERVAL),
    }
}

/// A secret or config, which has its own name in `directory` unless it is given another.
fn file<T: Stored>(
    state: &State,
    spec: &wire::DataUse,
    directory: &str,
) -> Result<DataFile, BadSpec> {
    let source = state.find::<T>(&spec.source)?;
    let name = source.name().unwrap_or_default().to_owned();
    let target = spec.target.clone();
    Ok(DataFile {
        id: source.id(),
        target: target.unwrap_or_else(|| format!("{directory}{name}")),
        name,
        owner: (spec.uid, spec.gid),
        mode: spec.mode.unwrap_or(FILE_MODE),
    })
}

fn network_use(state: &State, spec: &wire::NetworkUse) -> Result<NetworkUse, BadSpec> {
    let alias = |alias: &String| {
        let alias = alias.clone();
        let read = alias.parse();
        read.map_err(|source| BadSpec::Alias { alias, source })
    };
    let aliases = spec.aliases.iter().map(alias);
    Ok(NetworkUse {
        network: state.find::<control::Network>(&spec.network)?.id,
        aliases: aliases.collect::<Result<_, _>>()?,
    })
}

fn placement(spec: &wire::Placement) -> Result<Placement, BadSpec> {
    let constraints = spec.constraints.iter().map(|it| it.parse());
    Ok(Placement {
        constraints: constraints.collect::<Result<_, _>>()?,
        spread: spec.spread.clone(),
        max_per_node: spec.max_per_node,
        platforms: spec.platforms.iter().map(|it| platform(it)).collect(),
    })
}

fn platform(text: &str) -> Platform {
    let (os, architecture) = text.split_once('/').unwrap_or((text, ""));
    Platform {
        os: os.to_owned(),
        architecture: architecture.to_owned(),
    }
}

fn publish(spec: &wire::Publish) -> Result<PublishSpec, BadSpec> {
    let algorithm = (spec.algorithm.as_deref(), Algorithm::DEFAULT_PUBLISHED);
    let port = |number: u16| Port::try_from(i64::from(number));
    let Limits {
        from,
        rate,
        addresses,
    } = port_limits(&spec.from, spec.rate.as_deref(), &spec.addresses)?;
    Ok(PublishSpec {
        published: spec.port.map(port).transpose()?,
        target: port(spec.target)?,
        protocol: spec.protocol.same(),
        mode: spec.mode.same(),
        balancing: balancing(algorithm, spec.affinity)?,
        returns: if spec.direct_return {
            Returns::Direct
        } else {
            Returns::Via
        },
        from,
        rate,
        is_within_labels: false,
        firewall: spec.firewall.as_deref().map(str::parse).transpose()?,
        addresses,
    })
}

/// The clients, the rate and the addresses that a request states for a port. `any`, `none` and `0.0.0.0` end a restriction.
///
/// # Errors
/// When the clients or the rate are invalid.
pub fn port_limits(
    from: &[String],
    rate: Option<&str>,
    addresses: &[std::net::IpAddr],
) -> Result<Limits, BadSpec> {
    Ok(Limits {
        addresses: addresses
            .iter()
            .map(std::net::IpAddr::to_canonical)
            .collect(),
        from: if from == ["any"] {
            Sources::everyone()
        } else {
            Sources::read(from)?
        },
        rate: match rate {
            Some("none") => Some(model::steering::Rate::NONE),
            rate => rate.map(str::parse).transpose()?,
        },
    })
}

fn balancing(
    (algorithm, default): (Option<&str>, Algorithm),
    affinity: u32,
) -> Result<Balancing, BadSpec> {
    Ok(Balancing {
        algorithm: algorithm.map_or(Ok(default), str::parse)?,
        affinity: Affinity::try_from(i64::from(affinity))?,
    })
}

fn update(spec: &wire::UpdatePolicy) -> UpdateSpec {
    let default = UpdateSpec::default();
    UpdateSpec {
        parallelism: spec.parallelism.unwrap_or(default.parallelism),
        delay: Duration::from_millis(spec.delay_ms),
        monitor: time(spec.monitor_ms, default.monitor),
        failure_action: spec.failure_action.same(),
        max_failure_ratio: spec.max_failure_ratio,
        order: spec.order.same(),
    }
}

fn time(milliseconds: Option<u64>, default: Duration) -> Duration {
    milliseconds.map_or(default, Duration::from_millis)
}
