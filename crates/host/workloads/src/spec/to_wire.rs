//! Converts stored specs to wire specs: a client can change one and send it back.

use std::time::Duration;

use api::cluster as wire;
use control::State;
use model::spec::{
    DataFile, Health, NetworkUse, NodeSpec, Platform, PublishSpec, ServiceSpec, TaskSpec,
    UpdateSpec,
};
use model::{Id, Returns};

use super::{HOST, Same as _, container};

/// A service.
pub fn wire_service(state: &State, spec: &ServiceSpec) -> wire::ServiceSpec {
    let endpoint = &spec.endpoint;
    wire::ServiceSpec {
        force_data: false,
        of_takeover: false,
        name: spec.name.to_string(),
        labels: spec.labels.clone(),
        mode: spec.mode.same(),
        task: wire_task(&spec.task, |id| super::network_name(state, id)),
        endpoint_mode: endpoint.mode.same(),
        algorithm: Some(endpoint.balancing.algorithm.to_string()),
        affinity: endpoint.balancing.affinity.seconds(),
        ports: endpoint.ports.iter().map(publish).collect(),
        update: update(&spec.update),
        rollback: update(&spec.rollback),
        docker: Some(spec.docker.clone()).filter(|it| !it.is_empty()),
    }
}

/// A node.
pub fn wire_node(spec: &NodeSpec) -> wire::NodeSpec {
    wire::NodeSpec {
        labels: spec.labels.clone(),
        role: spec.role.same(),
        availability: spec.availability.same(),
        name: spec.name.clone(),
    }
}

/// A task. `name` returns that of a network.
pub fn wire_task(spec: &TaskSpec, name: impl Fn(Id) -> String) -> wire::TaskSpec {
    let (process, resources, restart) = (&spec.process, &spec.resources, &spec.restart);
    let (cap_add, cap_drop) = process.capabilities.words().unzip();
    let constraints = spec.placement.constraints.iter();
    let platforms = spec.placement.platforms.iter();
    let attachment = |it: &NetworkUse| wire::NetworkUse {
        network: name(it.network),
        aliases: it.aliases.iter().map(ToString::to_string).collect(),
    };
    let access = process.container.as_ref().map(|it| &it.host_access);
    let host = access.filter(|it| it.has_host_network);
    let host = host.map(|_| wire::NetworkUse {
        network: HOST.to_owned(),
        aliases: Vec::new(),
    });
    wire::TaskSpec {
        command: process.command.clone(),
        environment: process.environment.clone(),
        directory: process.directory.clone(),
        user: process.user.clone(),
        hostname: process.hostname.clone(),
        labels: process.labels.clone(),
        stop_signal: process.stop_signal.clone(),
        stop_grace_ms: Some(millis(process.stop_grace)),
        health: process.health.as_ref().map(health),
        secrets: process.secrets.iter().map(file).collect(),
        configs: process.configs.iter().map(file).collect(),
        cap_add,
        cap_drop,
        container: process.container.as_deref().map(container::wire),
        networks: spec.networks.iter().map(attachment).chain(host).collect(),
        resources: wire::Resources {
            limit_nano_cpus: resources.limit_nano_cpus,
            limit_memory_bytes: resources.limit_memory_bytes,
            limit_pids: resources.limit_pids,
            reserve_nano_cpus: resources.reserve_nano_cpus,
            reserve_memory_bytes: resources.reserve_memory_bytes,
            reserve_generic: resources.reserve_generic.clone(),
        },
        restart: wire::Restart {
            condition: restart.condition.same(),
            delay_ms: Some(millis(restart.delay)),
            max_attempts: restart.max_attempts,
            window_ms: millis(restart.window),
        },
        placement: wire::Placement {
            constraints: constraints.map(ToString::to_string).collect(),
            spread: spec.placement.spread.clone(),
            max_per_node: spec.placement.max_per_node,
            platforms: platforms.map(platform).collect(),
        },
        force: spec.force,
    }
}

/// Formats a platform: `linux/amd64`.
pub fn platform(it: &Platform) -> String {
    format!("{}/{}", it.os, it.architecture)
}

fn health(health: &Health) -> wire::Health {
    wire::Health {
        test: health.test.clone(),
        interval_ms: Some(millis(health.interval)),
        timeout_ms: Some(millis(health.timeout)),
        retries: Some(health.retries),
        start_period_ms: Some(millis(health.start_period)),
        start_interval_ms: Some(millis(health.start_interval)),
    }
}

fn file(file: &DataFile) -> wire::DataUse {
    wire::DataUse {
        source: file.name.clone(),
        target: Some(file.target.clone()),
        uid: file.owner.0,
        gid: file.owner.1,
        mode: Some(file.mode),
    }
}

fn publish(port: &PublishSpec) -> wire::Publish {
    wire::Publish {
        port: port.published.map(model::Port::get),
        target: port.target.get(),
        protocol: port.protocol.same(),
        mode: port.mode.same(),
        algorithm: Some(port.balancing.algorithm.to_string()),
        affinity: port.balancing.affinity.seconds(),
        direct_return: port.returns == Returns::Direct,
        firewall: None,
        from: port.from.iter().map(|it| it.to_string()).collect(),
        rate: port.rate.map(|it| it.to_string()),
        addresses: port.addresses.iter().copied().collect(),
    }
}

fn update(spec: &UpdateSpec) -> wire::UpdatePolicy {
    wire::UpdatePolicy {
        parallelism: Some(spec.parallelism),
        delay_ms: millis(spec.delay),
        monitor_ms: Some(millis(spec.monitor)),
        failure_action: spec.failure_action.same(),
        max_failure_ratio: spec.max_failure_ratio,
        order: spec.order.same(),
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
