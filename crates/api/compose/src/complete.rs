//! The stages after the merge: profiles, defaults, files of variables, and references between objects.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::canonical::Scope;
use crate::problem::{Cause, Location, Result};
use crate::reader::{Reader, resolve};
use crate::schema::target_in;
use crate::tree::{MAP_BYTES, Node, Value};
use crate::variables::{self, Format, Variables};

/// The sections of a project that services refer to, each with the noun of its objects.
const SECTIONS: [(&str, &str); 4] = [
    ("networks", "network"),
    ("volumes", "volume"),
    ("secrets", "secret"),
    ("configs", "config"),
];

/// Removes inactive services, and checks the dependencies of the others.
pub(crate) fn select(
    reader: &mut Reader<'_>,
    root: &mut Node,
    profiles: &[String],
    named: &[String],
) -> Result<()> {
    root.set_default("services", Value::Map(BTreeMap::new()));
    let services = root.entry("services");
    let mut active: BTreeSet<_> = profiles.iter().cloned().collect();
    active.extend(named.iter().flat_map(|it| services[it]["profiles"].texts()));
    let stated = services
        .entries()
        .flat_map(|(_, it)| it["profiles"].texts());
    let stated: BTreeSet<_> = stated.collect();
    for unknown in active.difference(&stated).filter(|it| *it != "*") {
        reader.warn(
            &services.at,
            format!("no service has the profile {unknown}"),
        );
    }
    let mut is_active = BTreeMap::new();
    for (name, service) in services.entries() {
        let own = service["profiles"].items();
        let is_listed = own.iter().any(|it| active.contains(it.as_str()));
        is_active.insert(
            name.to_owned(),
            own.is_empty() || is_listed || active.contains("*"),
        );
    }
    if let Some(all) = services.map_mut() {
        all.retain(|name, _| is_active[name]);
    }
    for (_, service) in services.entries_mut() {
        imply_dependencies(reader, service)?;
        let Some(all) = service.child("depends_on").and_then(Node::map_mut) else {
            continue;
        };
        for (name, dependency) in all.iter_mut() {
            dependency.set_default("condition", "service_started");
            dependency.set_default("required", Value::Flag(true));
            let cause = match is_active.get(name) {
                Some(false) if dependency["required"].is_true() => Cause::Inactive(name.clone()),
                Some(_) => continue,
                None => Cause::unknown("service", name, is_active.keys().map(String::as_str)),
            };
            reader.report(Err(dependency.problem(cause)))?;
        }
        all.retain(|name, _| is_active.get(name) == Some(&true));
    }
    order(services).map(drop)
}

/// Links and shared namespaces and volumes are dependencies, too.
fn imply_dependencies(reader: &mut Reader<'_>, service: &mut Node) -> Result<()> {
    let mut implied = Vec::new();
    for key in ["links", "volumes_from"] {
        for item in service[key].items() {
            let name = item
                .as_str()
                .split(':')
                .next()
                .filter(|it| *it != "container");
            implied.extend(name.map(|it| (it.to_owned(), item.at.clone(), key == "links")));
        }
    }
    for key in ["network_mode", "ipc", "pid"] {
        let name = service[key].as_str().strip_prefix("service:");
        implied.extend(name.map(|it| (it.to_owned(), service[key].at.clone(), true)));
    }
    for (name, at, restarts) in implied {
        reader.spend(&at, MAP_BYTES)?;
        if !service["depends_on"].has(&name) {
            let dependency = service.entry("depends_on").entry(&name);
            dependency.at = at;
            dependency.set("restart", Value::Flag(restarts));
        }
    }
    Ok(())
}

/// The names of services, each after those that it depends on.
pub(crate) fn order(services: &Node) -> Result<Vec<&str>> {
    let needs = |name: &str| &services[name]["depends_on"];
    let (mut waiting, mut dependents) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for name in services.keys() {
        waiting.insert(name, needs(name).keys().count());
        for needed in needs(name).keys() {
            dependents.entry(needed).or_default().push(name);
        }
    }
    let mut ordered: Vec<_> = services.keys().filter(|it| waiting[it] == 0).collect();
    let mut next = 0;
    while let Some(name) = ordered.get(next) {
        for dependent in dependents.remove(name).unwrap_or_default() {
            let left = waiting.entry(dependent).and_modify(|it| *it -= 1);
            ordered.extend((*left.or_default() == 0).then_some(dependent));
        }
        next += 1;
    }
    // Each service that is left waits for another such service, so a walk among them returns.
    let is_left = |name: &&str| waiting[name] > 0;
    let (mut walk, mut seen) = (Vec::new(), BTreeMap::new());
    let mut current = services.keys().find(is_left);
    while let Some(name) = current {
        walk.push(name.to_owned());
        if let Some(first) = seen.insert(name, walk.len() - 1) {
            let (key, chain) = ("depends_on", walk.split_off(first));
            return Err(needs(name).problem(Cause::Cycle { key, chain }));
        }
        current = needs(name).keys().find(is_left);
    }
    Ok(ordered)
}

/// Fills in defaults, checks the services, and removes the objects that none of them uses.
pub(crate) fn complete(reader: &mut Reader<'_>, root: &mut Node, scope: Scope<'_>) -> Result<()> {
    root.take("version");
    root.take("models");
    for (_, service) in root.entry("services").entries_mut() {
        reader.spend(&service.at, 2 * MAP_BYTES)?;
        let step = fill(service, scope.directory)
            .and_then(|()| check(service))
            .and_then(|()| read_files(reader, service, scope.variables));
        reader.report(step)?;
    }
    root.entry("networks").entry("default");
    let stack = root["name"].as_str().to_owned();
    for (section, noun) in SECTIONS {
        let mut objects = root.take(section);
        let mut used = BTreeMap::new();
        for (name, at) in root["services"]
            .entries()
            .flat_map(|it| references(it.1, section))
        {
            used.entry(name).or_insert(at);
            if !objects.has(name) {
                reader.report(Err(at.problem(Cause::unknown(noun, name, objects.keys()))))?;
            }
        }
        if let Some(all) = objects.map_mut() {
            all.retain(|name, _| used.contains_key(name.as_str()));
        }
        for (key, object) in objects.entries_mut() {
            reader.spend(&object.at, MAP_BYTES)?;
            let name = match object["external"].is_true() {
                true => key.clone(),
                false => format!("{stack}_{key}"),
            };
            object.set_default("name", Value::Text(name));
            let options = &object["driver_opts"];
            if options["o"].as_str() == "bind" && options["device"].as_str().starts_with('.') {
                let device = resolve(scope.directory, options["device"].as_str());
                let device = device.to_string_lossy().into_owned();
                object
                    .entry("driver_opts")
                    .set("device", Value::Local(device));
            }
            reader.report(check_object(object, section))?;
        }
        if !used.is_empty() {
            *root.entry(section) = objects;
        }
    }
    Ok(())
}

/// The objects of a section that a service uses.
pub(crate) fn references<'a>(service: &'a Node, section: &str) -> Vec<(&'a str, &'a Location)> {
    let named = service[section].entries().map(|(name, it)| (name, &it.at));
    let items = service[section].items().iter();
    let items = items.filter(|it| section != "volumes" || it["type"].as_str() == "volume");
    let sources = items.map(|it| (it["source"].as_str(), &it.at));
    let sources = sources.filter(|(name, _)| section != "volumes" || !name.is_empty());
    named.chain(sources).collect()
}

fn fill(service: &mut Node, directory: &Path) -> Result<()> {
    let has_networks = service["networks"].keys().next().is_some();
    match service["network_mode"].stated() {
        Some(_) if has_networks => {
            return Err(
                service["network_mode"].problem(Cause::Conflict("network_mode", "networks"))
            );
        }
        None if !has_networks => drop(service.entry("networks").entry("default")),
        Some(_) | None => {}
    }
    if service["pull_policy"].as_str() == "if_not_present" {
        service.set("pull_policy", "missing");
    }
    for (key, node) in service.entries_mut() {
        for item in node.items_mut() {
            if key == "ports" {
                item.set_default("mode", "ingress");
                item.set_default("protocol", "tcp");
            } else if key == "secrets" {
                item.set_default("target", Value::Text(target_in("/run/secrets", item)));
            }
        }
    }
    flatten_hosts(service);
    if let Some(build) = service.child("build") {
        flatten_hosts(build);
        build.set_default(
            "context",
            Value::Local(directory.to_string_lossy().into_owned()),
        );
        match (build.has("dockerfile"), build.has("dockerfile_inline")) {
            (true, true) => {
                return Err(build.problem(Cause::Conflict("dockerfile", "dockerfile_inline")));
            }
            (false, false) => build.set("dockerfile", "Dockerfile"),
            _ => {}
        }
        if let Some(arguments) = build.child("args").and_then(Node::map_mut) {
            arguments.retain(|_, it| !it.is_null());
        }
    }
    Ok(())
}

/// Hosts merge as a mapping, and are shown as a sorted list.
fn flatten_hosts(parent: &mut Node) {
    let Some(hosts) = parent.child("extra_hosts") else {
        return;
    };
    let mut lines = Vec::new();
    for (name, addresses) in hosts.entries() {
        for item in addresses.items() {
            let (name, address) = (&name[..name.floor_char_boundary(256)], item.as_str());
            let line = format!("{name}={}", address.trim_matches(['[', ']']));
            lines.push(Node::new(&item.at, Value::Text(line)));
        }
    }
    lines.sort_by(|one, other| one.as_str().cmp(other.as_str()));
    hosts.value = Value::List(lines);
}

fn check(service: &Node) -> Result<()> {
    if service["image"].stated().is_none() && !service.has("build") && !service.has("provider") {
        return Err(service.problem(Cause::Missing("image or build")));
    }
    if let Some(kind) = service["healthcheck"]["test"].items().first()
        && !["CMD", "CMD-SHELL", "NONE"].contains(&kind.as_str())
    {
        return Err(kind.expected("test", "CMD, CMD-SHELL or NONE as the first item"));
    }
    for (short, long) in [
        ("scale", "deploy.replicas"),
        ("cpus", "deploy.resources.limits.cpus"),
        ("mem_limit", "deploy.resources.limits.memory"),
        ("pids_limit", "deploy.resources.limits.pids"),
        ("mem_reservation", "deploy.resources.reservations.memory"),
    ] {
        let (one, other) = (
            &service[short],
            long.split('.').fold(service, |it, key| &it[key]),
        );
        let differs = (one.integer(), one.number()) != (other.integer(), other.number());
        if differs && !one.is_null() && !other.is_null() {
            return Err(one.problem(Cause::Conflict(short, long)));
        }
    }
    Ok(())
}

fn check_object(object: &Node, section: &str) -> Result<()> {
    let sources = ["file", "environment", "content"].into_iter();
    let mut sources = sources.filter(|it| object.has(it));
    if object["external"].is_true() {
        let own = ["driver", "driver_opts"].into_iter();
        let mut own = sources.chain(own.filter(|it| section == "volumes" && object.has(it)));
        let conflict = |key| object[key].problem(Cause::Conflict(key, "external"));
        return own.next().map_or(Ok(()), |key| Err(conflict(key)));
    }
    let cause = match (sources.next(), sources.next(), section) {
        (Some(one), Some(other), _) => Cause::Conflict(one, other),
        (None, _, "secrets") if !object.has("driver") => Cause::Missing("file or environment"),
        (None, _, "configs") => Cause::Missing("file, environment or content"),
        _ => return Ok(()),
    };
    Err(object.problem(cause))
}

/// Folds `env_file` into `environment`, and `label_file` into `labels`.
fn read_files(reader: &mut Reader<'_>, service: &mut Node, client: &Variables) -> Result<()> {
    let stated = service["environment"].entries();
    let stated = stated.filter_map(|(name, it)| Some((name.to_owned(), it.text()?.to_owned())));
    let stated: Variables = stated.collect();
    for (key, into) in [("env_file", "environment"), ("label_file", "labels")] {
        let (files, mut all) = (service.take(key), Variables::new());
        for item in files.items() {
            let path = Path::new(item.text().unwrap_or(item["path"].as_str()));
            if item["required"].is_false() && reader.is_missing(path) {
                continue;
            }
            let format = match item["format"].as_str() {
                "raw" => Format::Raw,
                _ => Format::Compose,
            };
            variables::read_file(
                reader,
                (&item.at, path),
                format,
                &[client, &stated],
                &mut all,
            )?;
        }
        for (name, value) in all {
            if !service[into].has(&name) {
                *service.entry(into).entry(&name) = Node::new(&files.at, Value::Text(value));
            }
        }
    }
    Ok(())
}
