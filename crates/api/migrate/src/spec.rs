//! The specification of a service in its three forms: as the swarm runs it, parked there, and in netd.

mod fingerprint;

use std::collections::BTreeSet;

pub(crate) use model::spec::MOVED_LABEL as MOVED;
use model::spec::{MovedService, STACK_LABEL, clean_path};
use serde_json::{Value, json};

pub(crate) use self::fingerprint::{fingerprint, origin};
use crate::journal::Member;
use crate::objects::{Object, items, names_server, text};
use crate::survey::{Survey, attachments};

/// A constraint that no node meets. It also holds against tools that scale services.
const PARKED: &str = "node.id==moved-to-netd";
/// The label of a mount that a return has added for an unnamed volume.
const UNNAMED: &str = "netd.migrate.unnamed";
/// The label with the constraints that a return has added.
const PINS: &str = "netd.migrate.pins";

pub(crate) fn container(spec: &Value) -> &Value {
    &spec["TaskTemplate"]["ContainerSpec"]
}

/// Those that the operator has stated.
pub(crate) fn mounts(spec: &Value) -> impl Iterator<Item = &Value> {
    items(&container(spec)["Mounts"])
        .iter()
        .filter(|it| it["VolumeOptions"]["Labels"][UNNAMED].is_null())
}

/// The mounts that a return has added.
pub(crate) fn returned_mounts(spec: &Value) -> impl Iterator<Item = &Value> {
    items(&container(spec)["Mounts"])
        .iter()
        .filter(|it| !it["VolumeOptions"]["Labels"][UNNAMED].is_null())
}

pub(crate) fn named_volumes(spec: &Value) -> impl Iterator<Item = &Value> {
    mounts(spec).filter(|it| it["Type"] == "volume" && !text(&it["Source"]).is_empty())
}

/// Whether the mount of a volume leads every node to the same server.
pub(crate) fn is_remote(spec: &Value, volume: &str) -> bool {
    let mut mounts = named_volumes(spec).filter(|it| it["Source"] == volume);
    mounts.any(|it| {
        names_server(text(
            &it["VolumeOptions"]["DriverConfig"]["Options"]["device"],
        ))
    })
}

/// Whether a return has left it only this node.
pub(crate) fn is_pinned_to(spec: &Value, node: &Object) -> bool {
    let pins = [
        format!("node.id=={}", node.id),
        format!("node.hostname=={}", hostname(node)),
    ];
    pins.iter().any(|it| spec["Labels"][PINS] == *it)
}

pub(crate) fn hostname(node: &Object) -> &str {
    text(&node.description["Hostname"])
}

pub(crate) fn has_socket(spec: &Value) -> bool {
    mounts(spec).any(|it| text(&it["Source"]).ends_with("/docker.sock"))
}

pub(crate) fn is_at(mount: &Value, path: &str) -> bool {
    clean_path(text(&mount["Target"])) == clean_path(path)
}

/// Those that the operator has stated.
pub(crate) fn constraints(spec: &Value) -> impl Iterator<Item = &str> {
    let is_added =
        |it: &str| it == PARKED || text(&spec["Labels"][PINS]).split(',').any(|pin| pin == it);
    items(&spec["TaskTemplate"]["Placement"]["Constraints"])
        .iter()
        .map(text)
        .filter(move |it| !is_added(it))
}

/// The labels of nodes in its constraints.
pub(crate) fn placing_labels(spec: &Value) -> impl Iterator<Item = &str> {
    constraints(spec).filter_map(|it| {
        const PREFIX: &str = "node.labels.";
        let key = it.split(['=', '!']).next()?.trim();
        let (prefix, label) = key.split_at_checked(PREFIX.len())?;
        prefix.eq_ignore_ascii_case(PREFIX).then_some(label)
    })
}

pub(crate) fn is_job(spec: &Value) -> bool {
    ["ReplicatedJob", "GlobalJob"]
        .iter()
        .any(|it| spec["Mode"][it].is_object())
}

pub(crate) fn is_global(spec: &Value) -> bool {
    ["Global", "GlobalJob"]
        .iter()
        .any(|it| spec["Mode"][it].is_object())
}

pub(crate) fn replicas(spec: &Value) -> Option<u64> {
    spec["Mode"]["Replicated"]["Replicas"].as_u64()
}

/// The numbers and protocols of its ports in host mode.
pub(crate) fn host_ports(spec: &Value) -> impl Iterator<Item = (u64, &str)> {
    let ports = items(&spec["EndpointSpec"]["Ports"]).iter();
    ports
        .filter(|it| it["PublishMode"] == "host")
        .filter_map(|it| {
            Some((
                it["PublishedPort"].as_u64()?,
                it["Protocol"].as_str().unwrap_or("tcp"),
            ))
        })
}

/// The CPUs and the memory of a node, or of a reservation.
pub(crate) fn amounts(resources: &Value) -> [i64; 2] {
    ["NanoCPUs", "MemoryBytes"].map(|it| resources[it].as_i64().unwrap_or(0))
}

pub(crate) fn reserved(service: &Object) -> [i64; 2] {
    amounts(&service.spec["TaskTemplate"]["Resources"]["Reservations"])
}

pub(crate) fn reserves(service: &Object) -> bool {
    reserved(service) != [0; 2]
}

/// Whether a task that fails may stay down.
pub(crate) fn gives_up(spec: &Value) -> bool {
    let policy = &spec["TaskTemplate"]["RestartPolicy"];
    policy["Condition"] == "none" || policy["MaxAttempts"].as_u64() > Some(0)
}

/// Whether a task that fails stays down for more than 30 s.
pub(crate) fn restarts_late(spec: &Value) -> bool {
    spec["TaskTemplate"]["RestartPolicy"]["Delay"].as_u64() > Some(30_000_000_000)
}

/// Whether a task that succeeds stays down.
pub(crate) fn may_finish(spec: &Value) -> bool {
    ["none", "on-failure"].contains(&text(&spec["TaskTemplate"]["RestartPolicy"]["Condition"]))
}

pub(crate) fn is_parked(spec: &Value) -> bool {
    items(&spec["TaskTemplate"]["Placement"]["Constraints"])
        .iter()
        .any(|it| it == PARKED)
}

/// A sentence about a spec that is no longer the one that has moved.
pub(crate) fn lost_change(name: &str) -> String {
    format!(
        "{name} has changed in the swarm since its move began, and not in netd: repeat the change there"
    )
}

fn set_replicas(spec: &mut Value, count: Option<u64>) {
    if replicas(spec).is_some() && count.is_some() {
        spec["Mode"]["Replicated"]["Replicas"] = json!(count);
    }
}

/// Has all tasks stop at once, whatever the settings of updates.
pub(crate) fn park(spec: &mut Value) {
    set_replicas(spec, Some(0));
    if !is_parked(spec) {
        let all = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
        *all = [items(all), &[json!(PARKED)]].concat().into();
    }
}

/// Parks it, outside of its stack: `docker stack deploy` then fails on its name, and `docker stack rm` leaves it for the return.
pub(crate) fn retire(spec: &mut Value) {
    park(spec);
    rename_label(spec, STACK_LABEL, Object::FORMER_STACK);
}

pub(crate) fn rejoin_stack(spec: &mut Value) {
    rename_label(spec, Object::FORMER_STACK, STACK_LABEL);
}

fn rename_label(spec: &mut Value, from: &str, to: &str) {
    if let Some(value) = spec["Labels"]
        .as_object_mut()
        .and_then(|it| it.remove(from))
    {
        spec["Labels"][to] = value;
    }
}

/// Constraints that allow only the `wanted` of `all` nodes, each a name and the value of `key`.
fn pins<'a>(
    key: &str,
    wanted: &BTreeSet<String>,
    all: impl Iterator<Item = (&'a str, &'a str)>,
) -> Vec<String> {
    let pin = |(name, value)| match (wanted.len(), wanted.contains(name)) {
        (1, true) => Some(format!("{key}=={value}")),
        (2.., false) => Some(format!("{key}!={value}")),
        _ => None,
    };
    all.filter_map(pin).collect()
}

/// The nodes to which netd has to pin a service: none if its own constraint names the only one, or if all have its files.
pub(crate) fn pinned_nodes(service: &Object, survey: &Survey, member: &Member) -> BTreeSet<String> {
    let is_needless = match Vec::from_iter(&member.nodes)[..] {
        [only] => constraints(&service.spec)
            .any(|stated| translate_constraint(stated, survey) == format!("node.hostname=={only}")),
        _ => member.nodes.len() == survey.machines.len(),
    };
    if is_needless {
        BTreeSet::new()
    } else {
        member.nodes.clone()
    }
}

/// The entry with which a move begins.
pub(crate) fn entry(service: &Object, survey: &Survey, member: &Member) -> MovedService {
    MovedService {
        is_moving: true,
        nodes: pinned_nodes(service, survey, member),
        follows_tag: member.image.is_some()
            && !text(&container(&service.spec)["Image"]).contains('@'),
    }
}

/// Removes the constraints that a return has added.
pub(crate) fn unpin(spec: &mut Value) {
    spec["TaskTemplate"]["Placement"]["Constraints"] = Value::from_iter(constraints(spec));
    set_label(spec, PINS, None);
}

/// Undoes [`retire`] in the swarm, which does not know where volumes are, and has no unnamed ones that last.
pub(crate) fn resume(spec: &mut Value, survey: &Survey, member: &Member) {
    let mut nodes = BTreeSet::from_iter(member.volumes.iter().map(|it| it.node.clone()));
    if nodes.is_empty() || is_global(spec) {
        nodes.clone_from(&member.nodes);
    }
    let stated = Vec::from_iter(constraints(spec).map(str::to_owned));
    // A name outlasts a node's leaving and joining again, but the swarm lets several have one.
    let is_unique = |node: &Object| {
        let mut others = survey
            .nodes
            .iter()
            .filter(|it| it.id != node.id && it.status["State"] == "ready");
        others.all(|it| !hostname(it).eq_ignore_ascii_case(hostname(node)))
    };
    let is_by_name = survey.members().all(|it| is_unique(it.0));
    let key = if is_by_name {
        "node.hostname"
    } else {
        "node.id"
    };
    // A silent node may come back. Its name in netd is then taken to be its hostname.
    let values = survey.nodes.iter().map(|it| {
        let member = survey.members().find(|known| known.0.id == it.id);
        let name = member.map_or(hostname(it), |it| &it.1.node.name);
        (
            name,
            if is_by_name { hostname(it) } else { &*it.id },
            member.is_some(),
        )
    });
    // A node that has joined again has left a record with its name.
    let values = values.filter(|it| it.2 || survey.machine(it.0).is_err());
    let values = BTreeSet::from_iter(values.map(|it| (it.0, it.1)));
    if member.is_loose
        && member.volumes.is_empty()
        && nodes.iter().any(|it| survey.machine(it).is_err())
    {
        nodes.clear();
    }
    let mut added = pins(key, &nodes, values.into_iter());
    added.retain(|pin| stated.iter().all(|it| it.replace(' ', "") != *pin));
    set_label(
        spec,
        PINS,
        Some(&*added.join(",")).filter(|it| !it.is_empty()),
    );
    rejoin_stack(spec);
    set_replicas(spec, member.replicas.filter(|_| is_parked(spec)));
    spec["TaskTemplate"]["Placement"]["Constraints"] = [stated, added].concat().into();
    for (path, name) in member
        .volumes
        .iter()
        .filter_map(|it| Some((it.unnamed_at.as_ref()?, &it.name)))
    {
        set_mount(
            spec,
            json!({"Type": "volume", "Source": name, "Target": path, "VolumeOptions": {"Labels": {UNNAMED: ""}}}),
        );
    }
}

fn set_mount(spec: &mut Value, mount: Value) {
    let all = &mut spec["TaskTemplate"]["ContainerSpec"]["Mounts"];
    let others = Vec::from_iter(
        items(all)
            .iter()
            .filter(|it| !is_at(it, text(&mount["Target"])))
            .cloned(),
    );
    *all = [others, vec![mount]].concat().into();
}

pub(crate) fn set_label(spec: &mut Value, name: &str, value: Option<&str>) {
    match value {
        Some(value) => spec["Labels"][name] = json!(value),
        None => drop(spec["Labels"].as_object_mut().map(|it| it.remove(name))),
    }
}

/// The spec for netd, with names in place of the swarm's IDs.
pub(crate) fn translate(service: &Object, survey: &Survey, member: &Member) -> Value {
    let mut spec = service.spec.clone();
    let mut networks = attachments(&spec).to_vec();
    for network in &mut networks {
        network["Target"] = json!(
            survey
                .networks
                .get(text(&network["Target"]))
                .map(|it| &it["Name"])
        );
    }
    spec["Networks"] = Value::Null;
    let task = &mut spec["TaskTemplate"];
    task["Networks"] = networks.into();
    let stated =
        constraints(&service.spec).map(|constraint| translate_constraint(constraint, survey));
    task["Placement"]["Constraints"] = stated.collect();
    let container = &mut task["ContainerSpec"];
    container["Mounts"] = mounts(&service.spec).cloned().collect();
    for kind in ["Secret", "Config"] {
        for reference in container[format!("{kind}s")]
            .as_array_mut()
            .into_iter()
            .flatten()
        {
            reference[format!("{kind}ID")] = reference[format!("{kind}Name")].clone();
        }
    }
    if let Some(image) = &member.image {
        container["Image"] = json!(image);
    }
    // With the numbers that the swarm has chosen.
    if !items(&service.endpoint["Ports"]).is_empty() {
        spec["EndpointSpec"]["Ports"] = service.endpoint["Ports"].clone();
    }
    set_replicas(&mut spec, member.replicas);
    set_label(&mut spec, PINS, None);
    rejoin_stack(&mut spec);
    if is_job(&spec) && spec["Labels"]["netd.schedule"].is_null() {
        set_label(&mut spec, "netd.schedule", Some("manual"));
    }
    spec
}

/// Whether a node of the swarm meets the stated constraints, other than those on addresses.
pub(crate) fn allows(spec: &Value, node: &Object) -> bool {
    let label = |labels: &Value, name: &str| text(&labels[name]).to_owned();
    let value = |key: &str| {
        Some(match &*key.to_lowercase() {
            "node.id" => node.id.clone(),
            "node.hostname" => label(&node.description, "Hostname"),
            "node.role" => label(&node.spec, "Role"),
            "node.platform.os" => label(&node.description["Platform"], "OS"),
            "node.platform.arch" => label(&node.description["Platform"], "Architecture"),
            it if it.starts_with("engine.") => label(
                &node.description["Engine"]["Labels"],
                key.splitn(3, '.').nth(2)?,
            ),
            _ => label(&node.spec["Labels"], key.splitn(3, '.').nth(2)?),
        })
    };
    let holds = |constraint: &str| {
        let (key, wanted) = constraint
            .split_once("==")
            .or_else(|| constraint.split_once("!="))?;
        Some(value(key.trim())?.eq_ignore_ascii_case(wanted.trim()) == constraint.contains("=="))
    };
    constraints(spec).all(|it| holds(it) != Some(false))
}

fn translate_constraint(constraint: &str, survey: &Survey) -> String {
    let translated = ["==", "!="].iter().find_map(|operator| {
        let (key, value) = constraint.split_once(operator)?;
        let (key, is_meant) = (key.trim().to_lowercase(), |it: &str| {
            it.eq_ignore_ascii_case(value.trim())
        });
        let own = survey.members().find_map(|(node, machine)| match &*key {
            "node.id" => is_meant(&node.id).then_some(&machine.node.id),
            "node.hostname" => {
                is_meant(text(&node.description["Hostname"])).then_some(&machine.node.name)
            }
            _ => None,
        })?;
        Some(format!("{key}{operator}{own}"))
    });
    translated.unwrap_or_else(|| constraint.to_owned())
}
