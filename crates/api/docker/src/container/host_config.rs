//! `HostConfig` of `docker inspect`: the client's own words where it has stated any, and else netd's view with dockerd's defaults.

use std::collections::BTreeMap;
use std::path::Path;

use api::cluster::{BlockLimitKind, MountKind};
use api::{Container, ContainerPort};
use serde_json::{Map, Value, json};

use crate::spec::Ulimit;

/// Fields of a request outside of `HostConfig` that netd only reads back. They are kept below `Config`.
const ECHOED: [&str; 6] = [
    "AttachStdin",
    "AttachStdout",
    "AttachStderr",
    "MacAddress",
    "NetworkDisabled",
    "Volumes",
];
/// Fields that releases before 0.9.0 read back without dockerd's defaults.
const ONCE_ECHOED: &str = "CgroupnsMode IpcMode LogConfig MemorySwap MemorySwappiness ShmSize";
/// The form of the limit of CPU time that netd converts to `NanoCpus`.
const QUOTA: [&str; 2] = ["CpuQuota", "CpuPeriod"];
/// Fields that an update, the node's settings or a lookup can have changed, besides the limits.
const OWN: [&str; 5] = [
    "Config",
    "LogConfig",
    "NetworkMode",
    "NetworkingConfig",
    "RestartPolicy",
];

/// The part of a request to create a container that is stored with it.
pub(super) fn kept(request: &Value) -> String {
    let mut kept = request["HostConfig"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    let config = ECHOED.iter().map(|it| (*it, request[it].clone()));
    kept.insert("Config".to_owned(), config.collect());
    kept.insert(
        "NetworkingConfig".to_owned(),
        request["NetworkingConfig"].clone(),
    );
    Value::Object(kept).to_string()
}

/// The result of [`kept`]; empty for a task, or a container of netctl.
pub(super) fn stated(it: &Container) -> Value {
    let text = it.spec.docker.as_deref().unwrap_or_default();
    Value::Object(serde_json::from_str(text).unwrap_or_default())
}

/// Completes an update of CPU quota or period with the other one, and returns the stored text with both.
pub(super) fn update_cpu_time(it: &Container, update: &mut Map<String, Value>) -> Option<String> {
    if !QUOTA
        .iter()
        .any(|name| update.get(*name).is_some_and(is_stated))
    {
        return it.spec.docker.clone();
    }
    let mut stated = stated(it);
    for name in QUOTA {
        match update.get(name).filter(|it| is_stated(it)) {
            Some(value) => stated[name] = value.clone(),
            None => drop(update.insert(name.to_owned(), stated[name].clone())),
        }
    }
    Some(stated.to_string())
}

/// Whether a value is not the zero by which Go's clients leave a field to the daemon.
fn is_stated(value: &Value) -> bool {
    !value.is_null() && *value != 0 && *value != ""
}

pub(super) fn describe(it: &Container) -> Value {
    let (mut config, stated) = (settings(it), stated(it));
    for value in config.as_object_mut().into_iter().flat_map(Map::values_mut) {
        // As Go writes a list that was not stated.
        if value.as_array().is_some_and(Vec::is_empty) {
            *value = Value::Null;
        }
    }
    if !stated["Config"].is_null() {
        // Clients that copy a container would get its `Mounts` twice.
        config["Binds"] = Value::Null;
    }
    for (name, value) in stated.as_object().into_iter().flatten() {
        if is_stated(value) && !OWN.contains(&name.as_str()) {
            config[name] = value.clone();
        }
    }
    for (name, other) in [
        ("PidMode", &it.spec.pid_container),
        ("IpcMode", &it.spec.ipc_container),
    ] {
        if let Some(id) = other {
            config[name] = json!(format!("container:{id}"));
        }
    }
    if let (Some(config), Value::Object(limits)) = (config.as_object_mut(), limits(it, &stated)) {
        config.extend(limits);
    }
    // Before 0.9.0 nothing was kept below `Config`. Such a container reads back as it did then, until an update tunes its cgroup.
    let mut settings = it.spec.task.container.iter();
    let is_untuned = settings.all(|it| it.cgroup == Default::default());
    let is_old = it.spec.docker.is_some() && stated["Config"].is_null() && is_untuned;
    for (name, value) in stated.as_object().into_iter().flatten() {
        let is_empty_list = *value == json!([]) && config[name].is_null();
        if is_empty_list || is_old && ONCE_ECHOED.split(' ').any(|it| it == name) {
            config[name] = value.clone();
        }
    }
    if is_old && !is_stated(&stated["Runtime"]) {
        config["Runtime"] = json!("crun");
    }
    config
}

/// The settings of the cgroup as they are now.
fn limits(it: &Container, stated: &Value) -> Value {
    const DEFAULT_PERIOD_US: u64 = 100_000;
    let resources = &it.spec.task.resources;
    let settings = it.spec.task.container.as_ref();
    let cgroup = settings.map(|it| it.cgroup.clone()).unwrap_or_default();
    let memory = i64::try_from(resources.limit_memory_bytes).unwrap_or(i64::MAX);
    let [quota, period] = QUOTA.map(|it| stated[it].as_u64().unwrap_or_default());
    let by_quota = quota
        .saturating_mul(1_000_000_000)
        .checked_div(if period == 0 {
            DEFAULT_PERIOD_US
        } else {
            period
        });
    // An update may have replaced it by `NanoCpus`.
    let (nanos, quota, period) = if by_quota == Some(resources.limit_nano_cpus) {
        (0, quota, period)
    } else {
        (resources.limit_nano_cpus, 0, 0)
    };
    let block = |kind, unit: &str| {
        let all = cgroup.block_limits.iter().filter(|it| it.kind == kind);
        let all: Vec<_> = all
            .map(|it| json!({"Path": it.path, unit: it.value}))
            .collect();
        (!all.is_empty()).then_some(all)
    };
    json!({
        "Memory": memory,
        "MemorySwap": match cgroup.swap_bytes {
            Some(..0) => -1,
            swap => memory.saturating_add(swap.unwrap_or(memory)),
        },
        "MemoryReservation": cgroup.memory_reservation_bytes,
        "MemorySwappiness": cgroup.swappiness,
        "NanoCpus": nanos, "CpuQuota": quota, "CpuPeriod": period,
        "CpuShares": cgroup.cpu_shares,
        "CpusetCpus": cgroup.cpuset_cpus, "CpusetMems": cgroup.cpuset_mems,
        "PidsLimit": (resources.limit_pids != 0).then_some(resources.limit_pids),
        "BlkioWeight": cgroup.block_weight,
        "BlkioWeightDevice": block(BlockLimitKind::Weight, "Weight"),
        "BlkioDeviceReadBps": block(BlockLimitKind::ReadBytes, "Rate"),
        "BlkioDeviceWriteBps": block(BlockLimitKind::WriteBytes, "Rate"),
        "BlkioDeviceReadIOps": block(BlockLimitKind::Reads, "Rate"),
        "BlkioDeviceWriteIOps": block(BlockLimitKind::Writes, "Rate"),
    })
}

fn settings(it: &Container) -> Value {
    let task = &it.spec.task;
    let settings = task.container.clone().unwrap_or_default();
    let binds = settings
        .mounts
        .iter()
        .filter(|it| it.kind != MountKind::Tmpfs);
    let binds = binds.filter_map(|it| {
        let access = if it.read_only { ":ro" } else { "" };
        Some(format!("{}:{}{access}", it.source.as_ref()?, it.target))
    });
    let ulimits: Vec<_> = settings.ulimits.iter().map(Ulimit::of).collect();
    let hosts = settings
        .hosts
        .iter()
        .map(|it| format!("{}:{}", it.name, it.address));
    let hosts = hosts.chain(
        settings
            .gateway_hosts
            .iter()
            .map(|it| format!("{it}:host-gateway")),
    );
    let mode = |is_host: bool, other| if is_host { "host" } else { other };
    let is_v2 = Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
    json!({
        "Binds": binds.collect::<Vec<_>>(),
        "ContainerIDFile": "",
        "LogConfig": {
            "Type": settings.log_driver.as_deref().unwrap_or("json-file"),
            "Config": settings.log_options,
        },
        "NetworkMode": network_mode(it),
        "PortBindings": bindings(&it.spec.ports),
        "RestartPolicy": {"Name": it.spec.restart, "MaximumRetryCount": it.spec.max_restarts},
        "AutoRemove": it.spec.auto_remove,
        "VolumeDriver": "", "VolumesFrom": null, "ConsoleSize": [0, 0],
        "CapAdd": task.cap_add, "CapDrop": task.cap_drop,
        "CgroupnsMode": mode(settings.host_cgroups.unwrap_or(!is_v2), "private"),
        "Dns": settings.dns_servers, "DnsOptions": settings.dns_options, "DnsSearch": settings.dns_search,
        "ExtraHosts": hosts.collect::<Vec<_>>(),
        "GroupAdd": settings.groups,
        "IpcMode": mode(settings.host_ipc, "private"),
        "PidMode": mode(settings.host_processes, ""),
        "UTSMode": mode(settings.host_uts, ""),
        "OomScoreAdj": settings.oom_score,
        "Privileged": settings.privileged,
        "PublishAllPorts": false,
        "ReadonlyRootfs": settings.read_only,
        "ShmSize": if settings.shm_size == 0 { 64 << 20 } else { settings.shm_size },
        "Runtime": if is_v2 { "crun" } else { "runc" },
        "Sysctls": settings.sysctls,
        "Devices": settings.devices.iter().map(|it| json!({
            "PathOnHost": it.source, "PathInContainer": it.target, "CgroupPermissions": it.permissions,
        })).collect::<Vec<_>>(),
        "DeviceCgroupRules": settings.device_rules,
        "Ulimits": ulimits,
        "Init": settings.init.then_some(true),
        "MaskedPaths": settings.masked_paths, "ReadonlyPaths": settings.read_only_paths,
        "Cgroup": "", "Links": null, "SecurityOpt": null, "UsernsMode": "", "CgroupParent": "", "CpuCount": 0, "CpuPercent": 0,
        "CpuRealtimePeriod": 0, "CpuRealtimeRuntime": 0, "DeviceRequests": null, "IOMaximumBandwidth": 0, "IOMaximumIOps": 0,
        "Isolation": "", "OomKillDisable": null,
    })
}

pub(super) fn network_mode(it: &Container) -> &str {
    let first = it.spec.task.networks.first();
    first.map_or("bridge", |it| it.network.as_str())
}

/// Published ports by their targets: `80/tcp`.
pub(super) fn bindings(ports: &[ContainerPort]) -> BTreeMap<String, Vec<Value>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for port in ports {
        let address = port.address.map_or_else(String::new, |it| it.to_string());
        let number = port.port.map_or_else(String::new, |it| it.to_string());
        let binding = json!({"HostIp": address, "HostPort": number});
        all.entry(format!("{}/{}", port.target, port.protocol))
            .or_default()
            .push(binding);
    }
    all
}

/// The first size of its terminal: rows and columns.
pub(super) fn console_size(it: &Container) -> Option<(u16, u16)> {
    serde_json::from_value(stated(it)["ConsoleSize"].take()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn container(host: &Value, task: &Value) -> Container {
        let text = json!({
            "ID": "a", "Name": "a", "Image": "", "ImageDigest": "", "Command": [], "Created": "1970-01-01T00:00:00Z", "State": "created",
            "Health": "", "OutOfMemory": false, "Error": "", "Restarts": 0, "Addresses": {}, "Ports": [],
            "Spec": {"Task": task, "Docker": kept(&json!({"HostConfig": host}))},
        });
        serde_json::from_value(text).unwrap()
    }

    #[test]
    fn zeros_of_the_client_are_read_back_as_defaults() {
        let host = json!({"ShmSize": 0, "IpcMode": "", "LogConfig": {"Type": ""}, "Isolation": "default", "CpuShares": 2});
        let task = json!({"Container": {"Cgroup": {"CpuShares": 3}, "Mounts": [{"Source": "v", "Target": "/v"}]}});
        let config = describe(&container(&host, &task));
        let names = [
            "ShmSize",
            "IpcMode",
            "Isolation",
            "CpuShares",
            "Binds",
            "MaskedPaths",
            "Config",
        ];
        assert_eq!(
            json!(names.map(|it| &config[it])),
            json!([64 << 20, "private", "default", 3, null, null, null])
        );
        assert_eq!(config["LogConfig"]["Type"], "json-file");
    }

    #[test]
    fn cpu_time_is_read_back_in_the_form_of_the_last_request() {
        let mut it = container(
            &json!({"CpuQuota": 25_000, "CpuPeriod": 50_000}),
            &json!({}),
        );
        let shown = |it: &Container| {
            ["NanoCpus", "CpuQuota", "CpuPeriod"].map(|name| describe(it)[name].as_u64().unwrap())
        };
        it.spec.task.resources.limit_nano_cpus = 500_000_000;
        assert_eq!(shown(&it), [0, 25_000, 50_000]);
        let mut update = Map::from_iter([("CpuQuota".to_owned(), json!(50_000))]);
        it.spec.docker = update_cpu_time(&it, &mut update);
        assert_eq!(update["CpuPeriod"], 50_000);
        it.spec.task.resources.limit_nano_cpus = 1_000_000_000;
        assert_eq!(shown(&it), [0, 50_000, 50_000]);
        it.spec.task.resources.limit_nano_cpus = 2_000_000_000;
        assert_eq!(shown(&it), [2_000_000_000, 0, 0]);
    }
}
