//! Reads the state and the settings of a node's dockerd.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use api::Client;
use api::cluster::NetworkSpec;
use ipnetwork::IpNetwork;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{Daemons, blocking, containers, files, firewall, routing, settings};
use crate::code::Code;
use crate::engine::Call;
use crate::error::{Error, Result};
use crate::objects::{Container, Volume, items, text};
use crate::step::{Facts, Holdings};

/// Each survey waits for all nodes, some of them while a service is down.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The settings that change each container, and that `/info` does not show. Each code is their key in `daemon.json`.
const DEFAULTS: [Code; 8] = [
    Code::CgroupParent,
    Code::DefaultShmSize,
    Code::DefaultStopTimeout,
    Code::DefaultUlimits,
    Code::Dns,
    Code::DnsOpts,
    Code::DnsSearch,
    Code::Init,
];

/// `None` if nothing listens at the socket, or netd does.
async fn info(node: &Daemons<'_>) -> Result<Option<Value>> {
    let answer = timeout(TIMEOUT, Call::get("/info").to(&node.dockerd)).await;
    let info: Value =
        match answer.map_err(|_| Error::Timeout("dockerd does not answer".to_owned()))? {
            Err(Error::Unreachable { cause, .. })
                if [ErrorKind::NotFound, ErrorKind::ConnectionRefused].contains(&cause.kind()) =>
            {
                return Ok(None);
            }
            other => other?,
        };
    Ok((info["Swarm"]["NodeID"] != node.netd.membership().await?.node_id).then_some(info))
}

pub(super) async fn read(node: &Daemons<'_>) -> Result<Option<Facts>> {
    let Some(info) = info(node).await? else {
        return Ok(None);
    };
    let mut volumes = volumes(&node.dockerd).await?;
    let theirs = Path::new(text(&info["DockerRootDir"])).join("volumes");
    let has_linked_volumes = theirs.is_symlink();
    let host = node.netd.host().await?;
    let (volumes, free_bytes, separate_free_bytes) =
        blocking(host.state_dir.clone(), move |state| {
            let own = Some(state.join("volumes"))
                .filter(|it| it.exists())
                .unwrap_or_else(|| state.to_owned());
            for volume in volumes
                .iter_mut()
                .filter(|it| it.driver == "local" && it.options.is_empty())
            {
                volume.has_files = files::has_files(&volume.mountpoint)?;
                volume.is_vacated = !files::has_files(volume.mountpoint.parent().unwrap_or(state))?;
                volume.link = volume.mountpoint.read_link().ok();
                volume.has_unused_files = files::has_files(&files::unused(&volume.mountpoint))?;
                volume.copy_bytes = files::crosses_mounts(&volume.mountpoint, &own)
                    .then(|| files::usage(&volume.mountpoint).0);
                volume.is_mount_point = volume.link.is_none()
                    && files::crosses_mounts(
                        &volume.mountpoint,
                        volume.mountpoint.parent().unwrap_or(state),
                    );
            }
            for guard in volumes.iter_mut().filter(|it| it.is_guard()) {
                guard.link = guard.mountpoint.read_link().ok();
                guard.has_late_files = guard.link.is_none() && files::has_files(&guard.mountpoint)?;
            }
            let free = |it| rustix::fs::statvfs(it).map(|it| it.f_bavail * it.f_frsize);
            let separate = free(&theirs)
                .ok()
                .filter(|_| files::crosses_mounts(&theirs, &own));
            Ok((volumes, free(&own)?, separate))
        })
        .await?;
    let (settings, keys) = settings::read()?;
    let (images, known) = (
        Call::get("/images/json")
            .to::<Vec<Value>>(&node.dockerd)
            .await?,
        node.netd.images().await?,
    );
    let networks: Vec<Value> = Call::get("/networks").to(&node.dockerd).await?;
    let gateway = networks.iter().find(|it| it["Name"] == "docker_gwbridge");
    let missing = images
        .iter()
        .filter(|it| known.iter().all(|known| it["Id"] != known.id));
    let containers: Vec<Container> = Call::get("/containers/json?all=1")
        .to(&node.dockerd)
        .await?;
    Ok(Some(Facts {
        image_identities: node.image_identities(&containers).await?,
        containers,
        image_bytes: missing
            .map(|it| {
                (
                    text(&it["Id"]).to_owned(),
                    it["Size"].as_u64().unwrap_or_default(),
                )
            })
            .collect(),
        restrictions: restrictions(&info, &settings, gateway.unwrap_or(&Value::Null)),
        routing: routing::restrictions().await,
        bridges: networks.iter().flat_map(bridge_addresses).collect(),
        defaults: defaults(&info, &settings, &host.log_driver, host.runtime.as_deref()),
        servers: containers::servers(),
        senders: containers::senders(),
        chains: firewall::foreign_chains().await,
        settings: keys,
        awaited_mounts: settings::awaited_mounts().await,
        has_public_ipv6: containers::has_public_ipv6(),
        info,
        volumes,
        free_bytes,
        separate_free_bytes,
        has_linked_volumes,
    }))
}

pub(super) async fn holdings(node: &Daemons<'_>) -> Result<Option<Holdings>> {
    let Some(info) = info(node)
        .await?
        .filter(|it| it["Swarm"]["LocalNodeState"] != "locked")
    else {
        return Ok(None);
    };
    let services = if info["Swarm"]["ControlAvailable"] == true {
        Call::get("/services").to(&node.dockerd).await?
    } else {
        Vec::new()
    };
    let mut volumes = volumes(&node.dockerd).await?;
    let volumes = blocking(text(&info["DockerRootDir"]).into(), move |_| {
        for it in volumes
            .iter_mut()
            .filter(|it| it.driver == "local" && it.options.is_empty())
        {
            it.has_files = files::has_files(&it.mountpoint)?;
        }
        Ok(volumes)
    });
    Ok(Some(Holdings {
        services,
        volumes: volumes.await?,
        containers: Call::get("/containers/json").to(&node.dockerd).await?,
    }))
}

pub(crate) async fn volumes(dockerd: &Client) -> Result<Vec<Volume>> {
    let answer: Value = Call::get("/volumes").to(dockerd).await?;
    Ok(serde_json::from_value(items(&answer["Volumes"]).into())?)
}

/// dockerd does not show the gateway of its default bridge at its first start.
fn bridge_addresses(network: &Value) -> impl Iterator<Item = IpAddr> {
    let all = items(&network["IPAM"]["Config"]).iter();
    all.filter(|_| network["Driver"] == "bridge")
        .filter_map(|it| {
            let first = || text(&it["Subnet"]).parse::<IpNetwork>().ok()?.iter().nth(1);
            text(&it["Gateway"]).parse().ok().or_else(first)
        })
}

/// `gateway` is the bridge by which the swarm's tasks reach the outside.
fn restrictions(info: &Value, settings: &Value, gateway: &Value) -> Vec<Code> {
    let masquerades = text(&gateway["Options"]["com.docker.network.bridge.enable_ip_masquerade"]);
    let has = |option: &str| {
        items(&info["SecurityOptions"])
            .iter()
            .any(|it| text(it).contains(option))
    };
    let all = [
        (
            Code::UsernsRemap,
            has("name=userns") || has("name=rootless"),
        ),
        (Code::SelinuxEnabled, has("name=selinux")),
        (
            Code::NoNewPrivileges,
            has("name=no-new-privileges") || settings["no-new-privileges"] == true,
        ),
        (Code::SeccompProfile, has("profile=/")),
        (
            Code::Outbound,
            gateway["Internal"] == true || NetworkSpec::boolean(masquerades) == Some(false),
        ),
        (Code::Icc, settings["icc"] == false),
        (Code::Ip, settings["ip"].is_string()),
        (
            Code::AuthorizationPlugins,
            !items(&info["Plugins"]["Authorization"]).is_empty(),
        ),
    ];
    all.into_iter().filter(|it| it.1).map(|it| it.0).collect()
}

/// `log_driver` and `runtime` are netd's.
fn defaults(info: &Value, settings: &Value, log_driver: &str, runtime: Option<&Path>) -> Vec<Code> {
    let [their_driver, their_runtime] =
        ["LoggingDriver", "DefaultRuntime"].map(|it| text(&info[it]));
    // Those in files stay with `service logs`.
    let has_other_logs = !["json-file", "local", log_driver].contains(&their_driver);
    let has_other_runtime = !["runc", "crun", "io.containerd.runc.v2"].contains(&their_runtime)
        && runtime.is_none_or(|it| !it.to_string_lossy().contains(their_runtime));
    let empty = [json!(null), json!(false), json!(""), json!([]), json!({})];
    let stated = DEFAULTS.map(|code| (code, !empty.contains(&settings[code.name()])));
    let shown = [
        (Code::LogDriver, has_other_logs),
        // They name the server of such a driver, and netd does not show its own.
        (
            Code::LogOpts,
            !["json-file", "local"].contains(&their_driver) && !settings["log-opts"].is_null(),
        ),
        (Code::DefaultRuntime, has_other_runtime),
    ];
    let all = stated.into_iter().chain(shown);
    all.filter(|it| it.1).map(|it| it.0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gateway_without_outbound_access_is_a_restriction() {
        let of = |gateway| restrictions(&Value::Null, &Value::Null, &gateway);
        let masquerade =
            |it| json!({"Options": {"com.docker.network.bridge.enable_ip_masquerade": it}});
        assert_eq!(
            [json!({"Internal": true}), masquerade("false")].map(of),
            [[Code::Outbound]; 2]
        );
        assert_eq!([Value::Null, masquerade("true")].map(of), [[]; 2]);
    }

    #[test]
    fn only_defaults_that_netd_does_not_match_are_named() {
        let of = |driver, runtime, settings| {
            let info = json!({"LoggingDriver": driver, "DefaultRuntime": runtime});
            defaults(
                &info,
                &settings,
                "journald",
                Some(Path::new("/usr/bin/runsc")),
            )
        };
        assert_eq!(of("local", "runc", json!({"dns": [], "init": false})), []);
        assert_eq!(of("journald", "runsc", Value::Null), []);
        assert_eq!(
            of("gelf", "nvidia", json!({"dns": ["192.0.2.1"], "mtu": 1400})),
            [Code::Dns, Code::LogDriver, Code::DefaultRuntime]
        );
    }
}
