//! Containers in Docker's form.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::cluster::MountKind;
use api::{Container, ContainerPort, ContainerState, HealthTest, Image, Timestamp};
use serde_json::{Value, json};

use super::endpoints;
use super::host_config::{self, bindings, network_mode};
use super::objects::Objects;
use crate::spec::HealthConfig;

/// The time of what has not happened.
pub(super) const NEVER: &str = "0001-01-01T00:00:00Z";

/// An entry of `docker ps`.
pub(crate) fn summary(it: &Container, objects: &Objects) -> Value {
    let task = &it.spec.task;
    let image = objects.image(it);
    let health = if it.health.is_empty() {
        "none"
    } else {
        &it.health
    };
    json!({
        "Id": it.id,
        "Names": [format!("/{}", it.name)],
        "Image": it.image,
        "ImageID": image.map_or(&it.image_digest, |it| &it.id),
        "Command": command_line(it),
        "Created": seconds(it.created),
        "Ports": ports(it),
        "Labels": task.labels,
        "State": it.state,
        "Status": status(it),
        "Health": {"Status": health, "FailingStreak": it.health_tests.failures},
        "HostConfig": {"NetworkMode": network_mode(it)},
        "NetworkSettings": {"Networks": endpoints::networks(it, objects)},
        "Mounts": mounts(it, objects),
    })
}

/// Ports that it listens on but are not published: `80/tcp`.
pub(super) fn exposed(it: &Container) -> impl Iterator<Item = &String> {
    let all = it.spec.exposed.iter();
    let is_published = |text: &&String| {
        let mut ports = it.ports.iter();
        ports.any(|port| **text == format!("{}/{}", port.target, port.protocol))
    };
    let all: BTreeSet<_> = all.filter(|it| !is_published(it)).collect();
    all.into_iter()
}

fn ports(it: &Container) -> Vec<Value> {
    if !it.state.is_active() {
        return Vec::new();
    }
    let published = it.ports.iter().flat_map(port);
    let others = exposed(it).filter_map(|text| {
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

fn mounts(it: &Container, objects: &Objects) -> Vec<Value> {
    let mounts = it.spec.task.container.iter().flat_map(|it| &it.mounts);
    let stated = host_config::stated(it);
    let mount = |it: &api::cluster::Mount| {
        let name = it.source.clone().unwrap_or_default();
        let source = objects.mountpoint(&name).unwrap_or(&name);
        let propagation = if it.kind == MountKind::Bind {
            "rprivate"
        } else {
            ""
        };
        let place = format!("{name}:{}:", it.target);
        let binds = stated["Binds"].as_array().into_iter().flatten();
        let mode = binds
            .filter_map(Value::as_str)
            .find_map(|it| it.strip_prefix(&place));
        let mut mount = json!({
            "Type": it.kind,
            "Source": source,
            "Destination": it.target,
            "Mode": mode.unwrap_or_default(),
            "RW": !it.read_only,
            "Propagation": it.propagation.as_deref().unwrap_or(propagation),
        });
        if it.kind == MountKind::Volume {
            mount["Name"] = json!(name);
            mount["Driver"] = json!("local");
        }
        mount
    };
    mounts.map(mount).collect()
}

/// The program of a container and its arguments.
fn words(it: &Container) -> impl Iterator<Item = &String> {
    let task = &it.spec.task;
    let entrypoint = task.container.iter().flat_map(|it| &it.entrypoint);
    entrypoint.flatten().chain(&task.command)
}

/// The command of `docker ps`, in which arguments with blanks are quoted.
fn command_line(it: &Container) -> String {
    let words = words(it).enumerate().map(|(place, word)| {
        if place > 0 && word.contains(' ') {
            format!("'{word}'")
        } else {
            word.clone()
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

/// The answer to `docker inspect`.
pub(super) fn detail(it: &Container, objects: &Objects) -> Value {
    let image = objects.image(it);
    json!({
        "Id": it.id,
        "Created": it.created,
        "Path": words(it).next().map_or("", String::as_str),
        "Args": words(it).skip(1).collect::<Vec<_>>(),
        "State": state(it),
        "Image": image.map_or(&it.image_digest, |it| &it.id),
        "ResolvConfPath": "", "HostnamePath": "", "HostsPath": "",
        "LogPath": it.log_path,
        "Name": format!("/{}", it.name),
        "RestartCount": it.restarts,
        "Driver": "overlay2",
        "Platform": "linux",
        "MountLabel": "", "ProcessLabel": "", "AppArmorProfile": "",
        "HostConfig": host_config::describe(it),
        "GraphDriver": {"Name": "overlay2", "Data": null},
        "Mounts": mounts(it, objects),
        "Config": config(it, image),
        "NetworkSettings": network_settings(it, objects),
    })
}

fn config(it: &Container, image: Option<&Image>) -> Value {
    let task = &it.spec.task;
    let settings = task.container.clone().unwrap_or_default();
    let stated = host_config::stated(it)["Config"].take();
    let list = |words: &[String]| (!words.is_empty()).then(|| json!(words));
    let ports = it.ports.iter().chain(&it.spec.ports);
    let ports = ports.map(|port| format!("{}/{}", port.target, port.protocol));
    let volumes = stated["Volumes"]
        .as_object()
        .into_iter()
        .flat_map(|it| it.keys());
    let volumes = volumes.chain(image.into_iter().flat_map(|it| &it.volumes));
    let mut config = json!({
        "Hostname": task.hostname.clone().unwrap_or_else(|| it.id.chars().take(12).collect()),
        "Domainname": settings.domain_name,
        "User": task.user.clone().unwrap_or_default(),
        "ExposedPorts": set(ports.chain(it.spec.exposed.iter().cloned())).unwrap_or_else(|| json!({})),
        "Tty": settings.tty,
        "OpenStdin": it.spec.open_stdin,
        "StdinOnce": it.spec.stdin_once,
        "Env": list(&task.environment),
        "Cmd": list(&task.command),
        "Healthcheck": task.health.as_ref().map(HealthConfig::of),
        "Image": it.image,
        "Volumes": set(volumes.cloned()),
        "WorkingDir": task.directory.clone().unwrap_or_default(),
        "Entrypoint": settings.entrypoint.as_deref().and_then(list),
        "OnBuild": null,
        "Labels": task.labels,
        "StopSignal": task.stop_signal,
        "StopTimeout": task.stop_grace_ms.map(|it| i32::try_from(it / 1000).unwrap_or(-1)),
    });
    for name in ["AttachStdin", "AttachStdout", "AttachStderr"] {
        config[name] = json!(stated[name] == true);
    }
    if stated["NetworkDisabled"] == true {
        config["NetworkDisabled"] = json!(true);
    }
    if let Some(address) = stated["MacAddress"].as_str().filter(|it| !it.is_empty()) {
        config["MacAddress"] = json!(address);
    }
    config
}

/// A set as Go writes it; `None` if it is empty.
fn set(members: impl Iterator<Item = String>) -> Option<Value> {
    let all: serde_json::Map<_, _> = members.map(|it| (it, json!({}))).collect();
    (!all.is_empty()).then(|| all.into())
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

fn network_settings(it: &Container, objects: &Objects) -> Value {
    let reached = it.ports.iter().flat_map(|port| {
        let places = places(port).into_iter();
        places.map(|place| ContainerPort {
            last_port: None,
            address: Some(place),
            ..port.clone()
        })
    });
    let mut ports = json!(bindings(&reached.collect::<Vec<_>>()));
    for port in exposed(it) {
        ports[port] = Value::Null;
    }
    let mut settings = endpoints::settings(it, objects);
    settings["Ports"] = if it.state.is_active() {
        ports
    } else {
        json!({})
    };
    settings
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
