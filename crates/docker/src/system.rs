//! The node as a host of Docker.

use api::cluster::{Membership, RegistryLogin};
use api::{Container, ContainerState, RegistryCheck};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::HeaderValue;
use axum::response::Response;
use axum::{Extension, Json};
use rustix::system::{sysinfo, uname};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::json;
use crate::server::{Engine, NEWEST, RELEASE};
use crate::swarm::{describe, tls_info};
use crate::version::Version;

const PLUGINS: [&str; 4] = ["bridge", "host", "null", "overlay"];
const LOG_DRIVERS: [&str; 5] = ["journald", "json-file", "local", "none", "syslog"];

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
        // Without BuildKit: plain builds are told what to use instead.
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
    let images = client.images().await?;
    let host = uname();
    let memory = sysinfo();
    let total = memory.totalram * u64::from(memory.mem_unit);
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let groups = std::path::Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
    let running = count(&containers, ContainerState::Running);
    let paused = count(&containers, ContainerState::Paused);
    let os = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let os = os
        .lines()
        .find_map(|line| line.strip_prefix("PRETTY_NAME="));
    let mut info = json!({
        "ID": status.node,
        "Name": host.nodename().to_string_lossy(),
        "ServerVersion": RELEASE,
        "Containers": containers.len(),
        "ContainersRunning": running,
        "ContainersPaused": paused,
        "ContainersStopped": containers.len() - running - paused,
        "Images": images.len(),
        "Driver": "overlay2",
        "DriverStatus": [["Backing Filesystem", "extfs"]],
        "Plugins": {"Volume": ["local"], "Network": PLUGINS, "Authorization": null, "Log": LOG_DRIVERS},
        "MemoryLimit": true, "SwapLimit": false, "CpuCfsPeriod": true, "CpuCfsQuota": true, "CPUShares": false, "CPUSet": false,
        "PidsLimit": true, "IPv4Forwarding": true, "Debug": false, "OomKillDisable": false, "NFd": 0, "NGoroutines": 0,
        "NEventsListener": 0,
        "SystemTime": api::Timestamp(std::time::SystemTime::now()),
        "LoggingDriver": "json-file",
        "CgroupDriver": "cgroupfs",
        "CgroupVersion": if groups { "2" } else { "1" },
        "KernelVersion": host.release().to_string_lossy(),
        "OperatingSystem": os.unwrap_or("Linux").trim_matches('"'),
        "OSVersion": "",
        "OSType": "linux",
        "Architecture": std::env::consts::ARCH,
        "IndexServerAddress": "https://index.docker.io/v1/",
        "RegistryConfig": {"InsecureRegistryCIDRs": ["127.0.0.0/8", "::1/128"], "IndexConfigs": {}, "Mirrors": []},
        "NCPU": cpus,
        "MemTotal": total,
        "GenericResources": null,
        "DockerRootDir": "/var/lib/netd",
        "HttpProxy": "", "HttpsProxy": "", "NoProxy": "",
        "Labels": [],
        "ExperimentalBuild": false,
        "Runtimes": {"crun": {"path": "crun"}, "runc": {"path": "runc"}},
        "DefaultRuntime": if groups { "crun" } else { "runc" },
        "Swarm": swarm(&engine, &status).await?,
        "LiveRestoreEnabled": true,
        "Isolation": "",
        "InitBinary": "catatonit",
        "ContainerdCommit": {"ID": ""}, "RuncCommit": {"ID": ""}, "InitCommit": {"ID": ""},
        "SecurityOptions": ["name=seccomp,profile=builtin"],
        "Warnings": [],
    });
    version.adapt_info(&mut info);
    Ok(Json(info))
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

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Login {
    username: String,
    password: String,
    serveraddress: String,
}

/// Host and port of a registry: clients send `https://index.docker.io/v1/` for Docker Hub.
fn registry(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let host = rest.split('/').next().unwrap_or_default();
    if host.is_empty() { "docker.io" } else { host }
}

pub(crate) async fn log_in(
    State(engine): State<Engine>,
    json::Body(login): json::Body<Login>,
) -> Result<Json<Value>> {
    if login.username.is_empty() {
        return Err(Error::invalid("no user name"));
    }
    let check = RegistryCheck {
        registry: registry(&login.serveraddress).to_owned(),
        login: RegistryLogin {
            user: login.username,
            password: login.password,
        },
    };
    engine.client.check_login(&check).await?;
    Ok(Json(
        json!({"Status": "Login Succeeded", "IdentityToken": ""}),
    ))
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
