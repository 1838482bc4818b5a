//! The node as a host of Docker.

use api::cluster::Membership;
use api::{Container, ContainerState};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::HeaderValue;
use axum::response::Response;
use axum::{Extension, Json};
use rustix::system::{sysinfo, uname};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::server::{Engine, NEWEST, RELEASE};
use crate::swarm::{describe, tls_info};
use crate::version::Version;

const PLUGINS: [&str; 4] = ["bridge", "host", "null", "overlay"];

fn version_text((major, minor): (u32, u32)) -> String {
    format!("{major}.{minor}")
}

/// Docker's word for the node's place in a cluster.
fn state(membership: &Membership) -> &str {
    match membership.state.as_str() {
        "active" | "inactive" | "locked" | "pending" => &membership.state,
        _ => "error",
    }
}

pub(crate) async fn ping(State(engine): State<Engine>) -> Response {
    let swarm = match engine.client.membership().await {
        Ok(membership) if membership.state == "active" => {
            let is_manager = membership.cluster.is_some();
            format!("active/{}", if is_manager { "manager" } else { "worker" })
        }
        Ok(membership) => state(&membership).to_owned(),
        Err(_) => "inactive".to_owned(),
    };
    let mut response = Response::new(Body::from("OK"));
    let headers = response.headers_mut();
    let all = [
        // The builder without BuildKit.
        ("builder-version", "1".to_owned()),
        (
            "cache-control",
            "no-cache, no-store, must-revalidate".to_owned(),
        ),
        ("content-type", "text/plain; charset=utf-8".to_owned()),
        ("pragma", "no-cache".to_owned()),
        ("swarm", swarm),
    ];
    for (name, value) in all {
        if let Ok(value) = HeaderValue::from_str(&value) {
            headers.insert(name, value);
        }
    }
    response
}

pub(crate) async fn version() -> Json<Value> {
    let own = env!("CARGO_PKG_VERSION");
    let host = uname();
    let kernel = host.release().to_string_lossy();
    let (newest, oldest) = (version_text(NEWEST), "1.24");
    let architecture = architecture();
    let details = json!({
        "ApiVersion": newest, "MinAPIVersion": oldest, "Os": "linux", "Arch": architecture, "KernelVersion": kernel,
        "Experimental": "false", "GitCommit": "", "GoVersion": "", "BuildTime": "",
    });
    Json(json!({
        "Platform": {"Name": format!("netd {own}")},
        "Components": [
            {"Name": "Engine", "Version": RELEASE, "Details": details},
            {"Name": "netd", "Version": own, "Details": {}},
        ],
        "Version": RELEASE,
        "ApiVersion": newest,
        "MinAPIVersion": oldest,
        "GitCommit": "",
        "GoVersion": "",
        "Os": "linux",
        "Arch": architecture,
        "KernelVersion": kernel,
        "BuildTime": "",
    }))
}

/// The processor in Go's words.
pub(crate) fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn count(containers: &[Container], state: ContainerState) -> usize {
    containers.iter().filter(|it| it.state == state).count()
}

pub(crate) async fn info(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
) -> Result<Json<Value>> {
    let client = &engine.client;
    let (status, containers) = (client.status().await?, client.container_history().await?);
    let (images, settings) = (client.images().await?, client.host().await?);
    let host = uname();
    let memory = sysinfo();
    let total = memory.totalram * u64::from(memory.mem_unit);
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let running = count(&containers, ContainerState::Running);
    let paused = count(&containers, ContainerState::Paused);
    let os = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let os = |key: &str| {
        Some(
            os.lines()
                .find_map(|it| it.strip_prefix(key))?
                .trim_matches('"'),
        )
    };
    let runtime = settings.runtime.clone().unwrap_or_default();
    let runtime_name = runtime.file_name().unwrap_or_default().to_string_lossy();
    let labels = settings.labels.iter();
    let labels: Vec<_> = labels.map(|(name, it)| format!("{name}={it}")).collect();
    let mut info = json!({
        "ID": status.node,
        "Name": settings.node,
        "ServerVersion": RELEASE,
        "Containers": containers.len(),
        "ContainersRunning": running,
        "ContainersPaused": paused,
        "ContainersStopped": containers.len() - running - paused,
        "Images": images.len(),
        "Driver": "overlay2",
        "DriverStatus": [["Backing Filesystem", "extfs"]],
        "Plugins": {"Volume": ["local"], "Network": PLUGINS, "Authorization": null, "Log": settings.log_drivers},
        "IPv4Forwarding": true, "Debug": false, "NFd": 0, "NGoroutines": 0,
        "NEventsListener": 0,
        "SystemTime": api::Timestamp(std::time::SystemTime::now()),
        "LoggingDriver": settings.log_driver,
        "CgroupDriver": "cgroupfs",
        "KernelVersion": host.release().to_string_lossy(),
        "OperatingSystem": os("PRETTY_NAME=").unwrap_or("Linux"),
        "OSVersion": os("VERSION_ID=").unwrap_or_default(),
        "OSType": "linux",
        "Architecture": std::env::consts::ARCH,
        "IndexServerAddress": "https://index.docker.io/v1/",
        "RegistryConfig": registries(&settings),
        "NCPU": cpus,
        "MemTotal": total,
        "GenericResources": null,
        "DockerRootDir": settings.state_dir.to_string_lossy(),
        "CDISpecDirs": settings.cdi_directories,
        "HttpProxy": "", "HttpsProxy": "", "NoProxy": "",
        "Labels": labels,
        "ExperimentalBuild": false,
        "Runtimes": {"crun": {"path": "crun"}, &*runtime_name: {"path": runtime.to_string_lossy()}},
        "DefaultRuntime": runtime_name,
        "Swarm": swarm(&engine, &status).await?,
        "LiveRestoreEnabled": true,
        "Isolation": "",
        "InitBinary": "catatonit",
        "ContainerdCommit": {"ID": ""}, "RuncCommit": {"ID": ""}, "InitCommit": {"ID": ""},
        "Warnings": [],
    });
    add_kernel_features(&mut info);
    version.adapt_info(&mut info);
    Ok(Json(info))
}

fn registries(settings: &api::Host) -> Value {
    let mirrors = settings.registry_mirrors.iter();
    let mirrors: Vec<_> = mirrors.map(|it| format!("https://{it}/")).collect();
    let mut indexes = json!({"docker.io": {"Name": "docker.io", "Mirrors": mirrors, "Secure": true, "Official": true}});
    for name in &settings.insecure_registries {
        indexes[name] = json!({"Name": name, "Mirrors": [], "Secure": false, "Official": false});
    }
    json!({"InsecureRegistryCIDRs": ["127.0.0.0/8", "::1/128"], "IndexConfigs": indexes, "Mirrors": mirrors})
}

/// Adds the limits and security options that this kernel has.
fn add_kernel_features(info: &mut Value) {
    let root = std::path::Path::new("/sys/fs/cgroup");
    let controllers = std::fs::read_to_string(root.join("cgroup.controllers")).ok();
    for (field, controller, file_of_v1) in [
        ("MemoryLimit", "memory", "memory.limit_in_bytes"),
        ("SwapLimit", "memory", "memory.memsw.limit_in_bytes"),
        ("CpuCfsPeriod", "cpu", "cpu.cfs_period_us"),
        ("CpuCfsQuota", "cpu", "cpu.cfs_quota_us"),
        ("CPUShares", "cpu", "cpu.shares"),
        ("CPUSet", "cpuset", "cpuset.cpus"),
        ("PidsLimit", "pids", "tasks"),
    ] {
        info[field] = json!(match &controllers {
            Some(all) => all.split_whitespace().any(|it| it == controller),
            None => root.join(controller).join(file_of_v1).exists(),
        });
    }
    info["OomKillDisable"] = json!(false);
    info["CgroupVersion"] = json!(if controllers.is_some() { "2" } else { "1" });
    let apparmor = std::fs::read("/sys/module/apparmor/parameters/enabled");
    let options = [
        apparmor
            .is_ok_and(|it| it.starts_with(b"Y"))
            .then_some("name=apparmor"),
        Some("name=seccomp,profile=builtin"),
        controllers.map(|_| "name=cgroupns"),
    ];
    info["SecurityOptions"] = options.into_iter().flatten().collect();
}

async fn swarm(engine: &Engine, status: &api::Status) -> Result<Value> {
    let Ok(membership) = engine.client.membership().await else {
        // This node uses a topology file.
        return Ok(
            json!({"NodeID": "", "NodeAddr": "", "LocalNodeState": "inactive", "ControlAvailable": false, "Error": "",
            "RemoteManagers": null}),
        );
    };
    // Only managers with a quorum know them.
    let nodes = engine.client.nodes().await.unwrap_or_default();
    let managers = membership.managers.iter().map(|address| {
        let node = nodes.iter().find(|it| it.manager_address == *address);
        json!({"NodeID": node.map_or("", |it| &it.id), "Addr": address})
    });
    let own = nodes
        .iter()
        .find(|it| it.id == membership.node_id)
        .map(|it| it.address);
    let underlay = status
        .underlay
        .as_ref()
        .filter(|_| !membership.node_id.is_empty());
    let address = own.or(underlay.map(|it| it.address));
    let mut swarm = json!({
        "NodeID": membership.node_id,
        "NodeAddr": address.map(|it| it.to_string()).unwrap_or_default(),
        "LocalNodeState": state(&membership),
        "ControlAvailable": membership.cluster.is_some(),
        "Error": membership.error,
        "RemoteManagers": managers.collect::<Vec<_>>(),
    });
    if let Some(cluster) = &membership.cluster {
        swarm["Nodes"] = json!(cluster.nodes);
        swarm["Managers"] = json!(cluster.managers);
        // Without a quorum the rest is still of use.
        let tls = tls_info(&engine.client).await.unwrap_or_default();
        swarm["Cluster"] = describe(cluster, &tls);
        if cluster.managers == 2 {
            swarm["Warnings"] = json!([
                "WARNING: with two managers the swarm loses its quorum when either fails: use one or three."
            ]);
        }
    }
    Ok(swarm)
}

/// Host and port of a registry: clients send `https://index.docker.io/v1/` for Docker Hub.
pub(crate) fn registry(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let host = rest.split('/').next().unwrap_or_default();
    if host.is_empty() { "docker.io" } else { host }
}

/// There are none. `docker inspect` looks for one of each name, too.
pub(crate) async fn no_plugins(Path(path): Path<String>) -> Error {
    match path.strip_suffix("/json") {
        Some(name) => Error::not_found(format!("plugin \"{name}\" not found")),
        None => Error::unsupported("netd has no plugins"),
    }
}

pub(crate) async fn plugins() -> Json<Value> {
    Json(json!([]))
}
