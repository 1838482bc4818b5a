//! `docker ps` and its filters.

use api::Container;
use axum::Json;
use axum::extract::State;
use regex::Regex;
use serde_json::{Value, json};

use super::{Objects, add_size, describe, is_task, summary};
use crate::error::{Error, Result};
use crate::query::Parameters;
use crate::server::Engine;

pub(crate) async fn list(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let known = [
        "ancestor", "before", "exited", "expose", "health", "id", "is-task", "label", "name",
        "network", "publish", "since", "status", "volume",
    ];
    let states = [
        "created",
        "dead",
        "exited",
        "paused",
        "removing",
        "restarting",
        "running",
    ];
    let filters = parameters
        .filters(&known)?
        .restrict("status", &states)?
        .restrict("health", &["healthy", "none", "starting", "unhealthy"])?;
    let has_all = parameters.is_set("all")
        || !filters.values("status").is_empty()
        || !filters.values("exited").is_empty();
    let (limit, names) = (limit(&parameters)?, patterns(filters.values("name"))?);
    let mut all = if has_all || limit.is_some() {
        engine.client.container_history().await?
    } else {
        engine.client.all_containers().await?
    };
    let objects = Objects::load(&engine, &all, filters.values("network")).await?;
    // Others are filtered by when these were created.
    let mut bounds = [("before", None), ("since", None)];
    for (word, bound) in &mut bounds {
        let name = filters.values(word).first().map(String::as_str);
        if let Some(name) = name.or_else(|| parameters.get(word)) {
            *bound = Some(engine.client.container(name).await?.created);
        }
    }
    let [(_, before), (_, since)] = bounds;
    // An image is also found by its ID, and by another of its names.
    let mut ancestors = Vec::new();
    for name in filters.values("ancestor") {
        ancestors.extend(engine.client.image(name).await.map(|it| it.digest));
    }
    all.sort_by_key(|it| std::cmp::Reverse(it.created));
    all.retain(|it| {
        let task = &it.spec.task;
        let mounts = task.container.iter().flat_map(|it| &it.mounts);
        let places = mounts
            .flat_map(|it| [Some(&it.target), it.source.as_ref()])
            .flatten();
        (has_all || limit.is_some() || it.state.is_active())
            && filters.any("id", |id| it.id.starts_with(id))
            && (names.is_empty() || names.iter().any(|pattern| is_named(pattern, &it.name)))
            && filters.any("status", |status| it.state.as_str() == status)
            && filters.any("health", |health| {
                health == it.health || health == "none" && it.health.is_empty()
            })
            && filters.any("exited", |code| {
                it.exit.is_some_and(|exit| exit.to_string() == code)
            })
            && filters.any("ancestor", |image| {
                // The name may lack the tag or the digest.
                let rest = it.image.strip_prefix(image);
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([':', '@']))
                    || ancestors.contains(&it.image_digest)
            })
            && filters.any("network", |network| {
                let network = objects.network_name(network);
                it.addresses.contains_key(network)
                    || task.networks.iter().any(|it| it.network == network)
            })
            && before.is_none_or(|before| it.created < before)
            && since.is_none_or(|since| it.created > since)
            && filters.any("publish", |port| is_port(port, &published(it)))
            && filters.any("expose", |port| {
                let exposed = describe::exposed(it).cloned();
                let all: Vec<_> = exposed.chain(published(it)).collect();
                is_port(port, &all)
            })
            && filters.any("is-task", |wanted| {
                ["true", "1"].contains(&wanted) == is_task(it)
            })
            && filters.any("volume", |volume| places.clone().any(|it| it == volume))
            && filters.labels("label", &task.labels)
    });
    if let Some(limit) = limit {
        all.truncate(limit);
    }
    let mut entries: Vec<_> = all.iter().map(|it| summary(it, &objects)).collect();
    if parameters.is_set("size") {
        for (container, entry) in all.iter().zip(&mut entries) {
            add_size(&engine, (container, &objects), entry).await;
        }
    }
    Ok(Json(entries.into()))
}

fn limit(parameters: &Parameters) -> Result<Option<usize>> {
    // Clients that want all say -1.
    let limit = parameters.get("limit").map(str::parse::<i64>).transpose();
    let limit = limit.map_err(|_| Error::invalid("invalid value for limit"))?;
    let limit = limit.and_then(|it| usize::try_from(it).ok());
    Ok(limit.filter(|it| *it != 0))
}

fn patterns(names: &[String]) -> Result<Vec<Regex>> {
    let invalid = |error| Error::invalid(format!("invalid filter 'name': {error}"));
    names
        .iter()
        .map(|it| Regex::new(it).map_err(invalid))
        .collect()
}

/// Ports of a container that are published, with their protocol.
fn published(it: &Container) -> Vec<String> {
    let ports = it.ports.iter();
    ports
        .map(|port| format!("{}/{}", port.target, port.protocol))
        .collect()
}

/// Whether one of the ports is meant by `80`, `80/udp` or `8000-8010/tcp`.
fn is_port(wanted: &str, ports: &[String]) -> bool {
    let (range, protocol) = wanted.split_once('/').unwrap_or((wanted, "tcp"));
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    let (Ok(first), Ok(last)) = (first.parse::<u16>(), last.parse::<u16>()) else {
        return false;
    };
    let is_it = |port: &String| {
        let (port, kind) = port.split_once('/').unwrap_or_default();
        let port = port.parse::<u16>();
        kind == protocol && port.is_ok_and(|port| (first..=last).contains(&port))
    };
    ports.iter().any(is_it)
}

/// Whether a pattern finds a name, which may begin with a slash as in Docker.
fn is_named(pattern: &Regex, name: &str) -> bool {
    pattern.is_match(name) || pattern.is_match(&format!("/{name}"))
}

/// An entry of `docker ps` for a container whose node is down.
pub fn unreachable(it: &Container) -> Value {
    let mut entry = summary(it, &Objects::default());
    entry["State"] = json!("dead");
    entry["Status"] = json!("Host Down");
    entry
}
