//! Containers in Docker's form.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::cluster::MountKind;
use api::{Container, ContainerPort, ContainerState, HealthTest, Image, Timestamp, Usage};
use serde_json::{Value, json};

use super::objects::Objects;
use crate::spec::{HealthConfig, Ulimit};

/// The time of what has not happened.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// An entry of `docker ps`.
pub(crate) fn summary(it: &Container, objects: &Objects) -> Value {
    let task = &it.spec.task;
    let image = objects.image(it);
    let (entrypoint, command) = words(it, image);
    let command = [entrypoint, command].concat().join(" ");
    json!({
        "Id": it.id,
        "Names": [format!("/{}", it.name)],
        "Image": it.image,
        "ImageID": image.map_or(&it.image_digest, |it| &it.id),
        "Command": command,
        "Created": seconds(it.created),
        "Ports": ports(it, image),
        "Labels": task.labels,
        "State": it.state,
        "Status": status(it),
        "HostConfig": {"NetworkMode": network_mode(it)},
        "NetworkSettings": {"Networks": networks(it, objects)},
        "Mounts": mounts(it, objects),
    })
}

/// Ports that it listens on but are not published: `80/tcp`.
pub(super) fn exposed<'a>(
    it: &'a Container,
    image: Option<&'a Image>,
) -> impl Iterator<Item = &'a String> {
    let all = it.spec.exposed.iter();
    let all = all.chain(image.into_iter().flat_map(|it| &it.ports));
    let is_published = |text: &&String| {
        let mut ports = it.ports.iter();
        ports.any(|port| **text == format!("{}/{}", port.target, port.protocol))
    };
    let all: BTreeSet<_> = all.filter(|it| !is_published(it)).collect();
    all.into_iter()
}

fn ports(it: &Container, image: Option<&Image>) -> Vec<Value> {
    let published = it.ports.iter().flat_map(port);
    let others = exposed(it, image).filter_map(|text| {
        let (port, protocol) = text.split_once('/')?;
        let port: u16 = port.parse().ok()?;
        Some(json!({"PrivatePort": port, "Type": protocol}))
    });
    published.chain(others).collect()
}

fn seconds(time: Timestamp) -> u64 {
    time.0
        .duration_since(UNIX_EPOCH)
        .map_or(0, |it| it.as_secs())
}

/// Where a port answers.
fn places(port: &ContainerPort) -> Vec<IpAddr> {
    const ALL: [IpAddr; 2] = [
        IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    ];
    port.address.map_or_else(|| ALL.to_vec(), |it| vec![it])
}

fn port(port: &ContainerPort) -> impl Iterator<Item = Value> {
    places(port).into_iter().map(|place| {
        json!({
            "IP": place,
            "PrivatePort": port.target,
            "PublicPort": port.port,
            "Type": port.protocol,
        })
    })
}

fn network_mode(it: &Container) -> &str {
    let first = it.spec.task.networks.first();
    first.map_or("bridge", |it| it.network.as_str())
}

/// "Up 5 minutes (healthy)"
fn status(it: &Container) -> String {
    let ago = |time: Option<Timestamp>| time.map_or(Duration::ZERO, |it| it.age(SystemTime::now()));
    let exit = it.exit.unwrap_or_default();
    let running = || {
        let health = match it.health.as_str() {
            "" => String::new(),
            "starting" => " (health: starting)".to_owned(),
            health => format!(" ({health})"),
        };
        format!("Up {}{health}", span(ago(it.started)))
    };
    match it.state {
        ContainerState::Created => "Created".to_owned(),
        ContainerState::Running => running(),
        ContainerState::Paused => format!("Up {} (Paused)", span(ago(it.started))),
        ContainerState::Restarting => format!("Restarting ({exit}) {} ago", span(ago(it.finished))),
        ContainerState::Exited => format!("Exited ({exit}) {} ago", span(ago(it.finished))),
    }
}

/// A time in words, as docker's command line shows it.
fn span(time: Duration) -> String {
    let seconds = time.as_secs();
    let (minutes, hours) = (seconds / 60, (seconds + 1800) / 3600);
    match (seconds, minutes, hours) {
        (0, ..) => "Less than a second".to_owned(),
        (1, ..) => "1 second".to_owned(),
        (..60, ..) => format!("{seconds} seconds"),
        (_, 1, _) => "About a minute".to_owned(),
        (_, ..60, _) => format!("{minutes} minutes"),
        (.., 1) => "About an hour".to_owned(),
        (.., ..48) => format!("{hours} hours"),
        (.., ..336) => format!("{} days", hours / 24),
        (.., ..1440) => format!("{} weeks", hours / 168),
        (.., ..17520) => format!("{} months", hours / 720),
        _ => format!("{} years", hours / 8760),
    }
}

/// The networks of a container, with its addresses while it runs.
pub(super) fn networks<'a>(it: &'a Container, objects: &Objects) -> BTreeMap<&'a str, Value> {
    let network = |name: &'a str| {
        let addresses = it.addresses.get(name).into_iter().flatten();
        let network = objects.network(name);
        // Those of the bridge are not in a subnet of containers.
        let endpoint = |is_v4: bool| {
            let address = addresses.clone().find(|it| it.is_ipv4() == is_v4);
            let Some(address) = address else {
                return (String::new(), String::new(), 0);
            };
            let subnets = network.iter().flat_map(|it| &it.subnets);
            let subnet = subnets.clone().find(|it| it.contains(*address));
            let gateways = network.iter().flat_map(|it| &it.gateways);
            let gateway = gateways.clone().find(|it| it.is_ipv4() == is_v4);
            (
                address.to_string(),
                gateway.map_or_else(String::new, ToString::to_string),
                subnet.map_or(if is_v4 { 32 } else { 128 }, |it| it.prefix()),
            )
        };
        let ((v4, gateway, length), (v6, gateway_v6, length_v6)) =
            (endpoint(true), endpoint(false));
        let uses = it.spec.task.networks.iter().find(|it| it.network == name);
        let stated = it.spec.addresses.get(name);
        let description = json!({
            "IPAMConfig": stated.map(|it| {
                let family = if it.is_ipv4() { "IPv4Address" } else { "IPv6Address" };
                json!({family: it})
            }),
            "Links": null, "Aliases": uses.map(|it| &it.aliases), "MacAddress": "", "DriverOpts": null, "GwPriority": 0,
            "NetworkID": network.map_or(name, api::Network::global_id), "EndpointID": if v4.is_empty() { "" } else { &it.id }, "Gateway": gateway,
            "IPAddress": v4, "IPPrefixLen": length, "IPv6Gateway": gateway_v6, "GlobalIPv6Address": v6,
            "GlobalIPv6PrefixLen": length_v6, "DNSNames": [it.name],
        });
        (name, description)
    };
    let stated = it.spec.task.networks.iter().map(|it| it.network.as_str());
    let mut names: BTreeSet<&str> = stated
        .chain(it.addresses.keys().map(String::as_str))
        .collect();
    if names.is_empty() {
        names.insert("bridge");
    }
    // The network of another container is that container's.
    names.retain(|it| !it.starts_with("container:"));
    names.into_iter().map(network).collect()
}

fn mounts(it: &Container, objects: &Objects) -> Vec<Value> {
    let mounts = it.spec.task.container.iter().flat_map(|it| &it.mounts);
    let mount = |it: &api::cluster::Mount| {
        let name = it.source.clone().unwrap_or_default();
        let source = objects.mountpoint(&name).unwrap_or(&name);
        let mut mount = json!({
            "Type": it.kind,
            "Source": source,
            "Destination": it.target,
            "Mode": "",
            "RW": !it.read_only,
            "Propagation": it.propagation.clone().unwrap_or_default(),
        });
        if it.kind == MountKind::Volume {
            mount["Name"] = json!(name);
            mount["Driver"] = json!("local");
        }
        mount
    };
    mounts.map(mount).collect()
}

/// The entrypoint of a container and its arguments: its own, or those of its image.
fn words(it: &Container, image: Option<&Image>) -> (Vec<String>, Vec<String>) {
    let task = &it.spec.task;
    let stated = task.container.as_ref().and_then(|it| it.entrypoint.clone());
    // As in Docker, a stated entrypoint has no arguments of the image.
    let command = if task.command.is_empty() && stated.is_none() {
        image.map(|it| it.command.clone()).unwrap_or_default()
    } else {
        task.command.clone()
    };
    let own = || image.map(|it| it.entrypoint.clone()).unwrap_or_default();
    (stated.unwrap_or_else(own), command)
}

/// The answer to `docker inspect`.
pub(super) fn detail(it: &Container, objects: &Objects) -> Value {
    let task = &it.spec.task;
    let image = objects.image(it);
    let settings = task.container.clone().unwrap_or_default();
    let (entrypoint, command) = words(it, image);
    let words: Vec<_> = entrypoint.iter().chain(&command).cloned().collect();
    let (path, arguments) = words
        .split_first()
        .map_or(("", &[][..]), |(path, rest)| (path, rest));
    let mut environment = image.map(|it| it.environment.clone()).unwrap_or_default();
    environment.extend(task.environment.iter().cloned());
    let mut labels = image.map(|it| it.labels.clone()).unwrap_or_default();
    labels.extend(task.labels.clone());
    let published = it.ports.iter();
    let published = published.map(|port| format!("{}/{}", port.target, port.protocol));
    let all = published.chain(exposed(it, image).cloned());
    let exposed: BTreeMap<String, Value> = all.map(|port| (port, json!({}))).collect();
    json!({
        "Id": it.id,
        "Created": it.created,
        "Path": path,
        "Args": arguments,
        "State": state(it),
        "Image": image.map_or(&it.image_digest, |it| &it.id),
        "ResolvConfPath": "", "HostnamePath": "", "HostsPath": "", "LogPath": "",
        "Name": format!("/{}", it.name),
        "RestartCount": it.restarts,
        "Driver": "overlay2",
        "Platform": "linux",
        "MountLabel": "", "ProcessLabel": "", "AppArmorProfile": "",
        "ExecIDs": null,
        "HostConfig": stated_config(it),
        "GraphDriver": {"Name": "overlay2", "Data": null},
        "Mounts": mounts(it, objects),
        "Config": {
            "Hostname": task.hostname.clone().unwrap_or_else(|| it.id.chars().take(12).collect()),
            "Domainname": "",
            "User": task.user.clone().unwrap_or_default(),
            "AttachStdin": false, "AttachStdout": false, "AttachStderr": false,
            "ExposedPorts": exposed,
            "Tty": settings.tty,
            "OpenStdin": it.spec.open_stdin,
            "StdinOnce": it.spec.stdin_once,
            "Env": environment,
            "Cmd": command,
            "Healthcheck": task.health.as_ref().map(HealthConfig::of),
            "Image": it.image,
            "Volumes": null,
            "WorkingDir": task.directory.clone().or_else(|| image.map(|it| it.directory.clone())).unwrap_or_default(),
            "Entrypoint": (!entrypoint.is_empty()).then_some(entrypoint),
            "OnBuild": null,
            "Labels": labels,
            "StopSignal": task.stop_signal.as_ref().or_else(|| image?.stop_signal.as_ref()),
            "StopTimeout": task.stop_grace_ms.map(|it| i32::try_from(it / 1000).unwrap_or(-1)),
        },
        "NetworkSettings": network_settings(it, objects),
    })
}

fn state(it: &Container) -> Value {
    let time = |time: Option<Timestamp>| time.map_or_else(|| NEVER.to_owned(), |it| it.to_string());
    let is = |state| it.state == state;
    let mut state = json!({
        "Status": it.state,
        "Running": it.state.is_active(),
        "Paused": is(ContainerState::Paused),
        "Restarting": is(ContainerState::Restarting),
        "OOMKilled": it.out_of_memory,
        "Dead": false,
        "Pid": it.pid.unwrap_or_default(),
        "ExitCode": it.exit.unwrap_or_default(),
        "Error": it.error,
        "StartedAt": time(it.started),
        "FinishedAt": time(it.finished),
    });
    if !it.health.is_empty() {
        let test = |it: &HealthTest| json!({"Start": it.start, "End": it.end, "ExitCode": it.exit, "Output": it.output});
        let tests = &it.health_tests;
        let log: Vec<_> = tests.last.iter().map(test).collect();
        state["Health"] = json!({"Status": it.health, "FailingStreak": tests.failures, "Log": log});
    }
    state
}

fn bindings(ports: &[ContainerPort]) -> BTreeMap<String, Vec<Value>> {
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

/// The settings as they were stated, with netd's own view where they can have changed or say nothing.
fn stated_config(it: &Container) -> Value {
    const OWN: [&str; 7] = [
        "CpuPeriod",
        "CpuQuota",
        "Memory",
        "NanoCpus",
        "NetworkMode",
        "PidsLimit",
        "RestartPolicy",
    ];
    let mut config = host_config(it);
    for value in config
        .as_object_mut()
        .into_iter()
        .flat_map(|it| it.values_mut())
    {
        // As Go writes a list that was not stated.
        if value.as_array().is_some_and(Vec::is_empty) {
            *value = Value::Null;
        }
    }
    let stated = it.spec.docker.as_ref();
    let stated = stated.and_then(|text| serde_json::from_str::<Value>(text).ok());
    if let (Some(Value::Object(stated)), Some(config)) = (stated, config.as_object_mut()) {
        let stated = stated.into_iter();
        config.extend(
            stated.filter(|(name, value)| !value.is_null() && !OWN.contains(&name.as_str())),
        );
    }
    config
}

fn host_config(it: &Container) -> Value {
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
    let mode = |is_host: bool| if is_host { "host" } else { "" };
    json!({
        "Binds": binds.collect::<Vec<_>>(),
        "ContainerIDFile": "",
        "LogConfig": {
            "Type": settings.log_driver.clone().unwrap_or_else(|| "json-file".to_owned()),
            "Config": settings.log_options,
        },
        "NetworkMode": network_mode(it),
        "PortBindings": bindings(&it.spec.ports),
        "RestartPolicy": {"Name": it.spec.restart, "MaximumRetryCount": it.spec.max_restarts},
        "AutoRemove": it.spec.auto_remove,
        "VolumeDriver": "", "VolumesFrom": null, "ConsoleSize": [0, 0],
        "CapAdd": task.cap_add, "CapDrop": task.cap_drop,
        "CgroupnsMode": "private",
        "Dns": settings.dns_servers, "DnsOptions": settings.dns_options, "DnsSearch": settings.dns_search,
        "ExtraHosts": hosts.collect::<Vec<_>>(),
        "GroupAdd": settings.groups,
        "IpcMode": if settings.host_ipc { "host" } else { "private" },
        "Cgroup": "", "Links": null,
        "OomScoreAdj": settings.oom_score,
        "PidMode": mode(settings.host_processes),
        "Privileged": settings.privileged,
        "PublishAllPorts": false,
        "ReadonlyRootfs": settings.read_only,
        "SecurityOpt": null,
        "UTSMode": "", "UsernsMode": "",
        "ShmSize": if settings.shm_size == 0 { 64 << 20 } else { settings.shm_size },
        "Runtime": "crun",
        "Sysctls": settings.sysctls,
        "Memory": task.resources.limit_memory_bytes,
        "NanoCpus": task.resources.limit_nano_cpus,
        "PidsLimit": (task.resources.limit_pids != 0).then_some(task.resources.limit_pids),
        "CpuShares": 0, "CpuPeriod": 0, "CpuQuota": 0, "CpusetCpus": "", "CpusetMems": "",
        "Devices": settings.devices.iter().map(|it| json!({
            "PathOnHost": it.source, "PathInContainer": it.target, "CgroupPermissions": it.permissions,
        })).collect::<Vec<_>>(),
        "Ulimits": ulimits,
        "Init": settings.init.then_some(true),
        "MaskedPaths": [], "ReadonlyPaths": [],
        // netd has none of these.
        "BlkioWeight": 0, "BlkioWeightDevice": null, "BlkioDeviceReadBps": null, "BlkioDeviceWriteBps": null,
        "BlkioDeviceReadIOps": null, "BlkioDeviceWriteIOps": null, "CgroupParent": "", "CpuCount": 0, "CpuPercent": 0,
        "CpuRealtimePeriod": 0, "CpuRealtimeRuntime": 0, "DeviceCgroupRules": null, "DeviceRequests": null,
        "IOMaximumBandwidth": 0, "IOMaximumIOps": 0, "Isolation": "", "MemoryReservation": 0, "MemorySwap": 0,
        "MemorySwappiness": null, "OomKillDisable": null,
    })
}

fn network_settings(it: &Container, objects: &Objects) -> Value {
    let networks = networks(it, objects);
    let reached = it.ports.iter().flat_map(|port| {
        let places = places(port).into_iter();
        places.map(|place| ContainerPort {
            address: Some(place),
            ..port.clone()
        })
    });
    let mut ports = json!(bindings(&reached.collect::<Vec<_>>()));
    for port in exposed(it, objects.image(it)) {
        ports[port] = Value::Null;
    }
    let bridge = networks.get("bridge").cloned().unwrap_or_default();
    let field = |name: &str| bridge[name].as_str().unwrap_or_default().to_owned();
    json!({
        "Bridge": "", "SandboxID": it.id, "SandboxKey": "",
        "Ports": ports,
        "HairpinMode": false, "LinkLocalIPv6Address": "", "LinkLocalIPv6PrefixLen": 0, "SecondaryIPAddresses": null,
        "SecondaryIPv6Addresses": null, "EndpointID": "", "Gateway": "", "IPPrefixLen": 0, "IPv6Gateway": "",
        "GlobalIPv6Address": field("GlobalIPv6Address"), "GlobalIPv6PrefixLen": 0, "MacAddress": "",
        "IPAddress": field("IPAddress"),
        "Networks": networks,
    })
}

/// A measurement of `docker stats`.
pub(super) fn stats(container: &Container, now: &Usage, before: Option<&Usage>) -> Value {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    // Clients divide by the time of all processors between two measurements, which are a second apart.
    let time = |usage: &Usage, at: u64| {
        json!({
            "cpu_usage": {"total_usage": usage.cpu_ns, "usage_in_kernelmode": 0, "usage_in_usermode": usage.cpu_ns},
            "system_cpu_usage": at * cpus * 1_000_000_000,
            "online_cpus": cpus,
            "throttling_data": {"periods": 0, "throttled_periods": 0, "throttled_time": 0},
        })
    };
    let uptime = rustix::system::sysinfo().uptime;
    let at = u64::try_from(uptime).unwrap_or_default().max(1);
    json!({
        "id": container.id,
        "name": format!("/{}", container.name),
        "read": Timestamp(SystemTime::now()),
        "preread": NEVER,
        "pids_stats": {"current": now.pids},
        "blkio_stats": {"io_service_bytes_recursive": [
            {"major": 0, "minor": 0, "op": "read", "value": now.disk_read},
            {"major": 0, "minor": 0, "op": "write", "value": now.disk_written},
        ]},
        "num_procs": 0,
        "storage_stats": {},
        "cpu_stats": time(now, at),
        "precpu_stats": before.map_or_else(|| json!({}), |before| time(before, at - 1)),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_in_dockers_words() {
        let texts = [
            (0, "Less than a second"),
            (45, "45 seconds"),
            (61, "About a minute"),
            (150, "2 minutes"),
            (3600, "About an hour"),
            (7200, "2 hours"),
            (200_000, "2 days"),
        ];
        for (seconds, text) in texts {
            assert_eq!(span(Duration::from_secs(seconds)), text);
        }
    }
}
