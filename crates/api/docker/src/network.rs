//! Networks: those of the cluster have the driver `overlay`, those of the node `bridge`.

mod create;
mod members;

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::cluster::NetworkSpec;
use api::{ClientError, Network, Resource};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use ipnetwork::IpNetwork;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::container::EndpointSettings;
use crate::error::{Error, Result};
use crate::json::Body;
use crate::query::Parameters;
use crate::server::Engine;
use crate::spec::Labels;
use crate::version::Version;
use create::{Create, IPAM_OPTION, MTU, VXLAN_IDS};
use members::{Members, add_balancer};

/// Networks that every node of Docker has.
const PREDEFINED: [&str; 3] = ["bridge", "host", "none"];
/// The time of their creation.
const NEVER: &str = "0001-01-01T00:00:00Z";

fn scope(network: &Network) -> &'static str {
    let settings = network.settings.as_ref();
    if settings.is_some_and(|it| it.local) {
        "local"
    } else {
        "swarm"
    }
}

/// Workers know no settings, and the ingress network by this name only.
fn is_ingress(network: &Network) -> bool {
    let settings = network.settings.as_ref();
    settings.map_or(network.name == "ingress", |it| it.ingress)
}

fn driver(network: &Network) -> &'static str {
    match scope(network) {
        "local" => "bridge",
        _ => "overlay",
    }
}

fn describe(network: &Network) -> Value {
    let settings = network.settings.clone().unwrap_or_default();
    let gateways = network.gateways.iter();
    let config = network.subnets.iter().map(|subnet| {
        let gateway = gateways.clone().find(|it| subnet.contains(**it));
        let mut config = json!({"Subnet": subnet});
        if let Some(gateway) = gateway {
            config["Gateway"] = json!(gateway);
        }
        for (address, name) in reserved(&settings.driver_options) {
            if subnet.contains(address) {
                config["AuxiliaryAddresses"][name] = json!(address);
            }
        }
        if let Some(range) = settings.ranges.iter().find(|it| subnet.contains(it.ip())) {
            config["IPRange"] = json!(range);
        }
        config
    });
    let (mut options, mut ipam) = (Labels::new(), Labels::new());
    let stated = settings.driver_options.clone().into_iter();
    let own = [NetworkSpec::GATEWAY, NetworkSpec::RESERVED];
    for (name, value) in stated.filter(|(name, _)| !own.iter().any(|it| name.starts_with(it))) {
        match name.strip_prefix(IPAM_OPTION) {
            Some(name) => ipam.insert(name.to_owned(), value),
            None => options.insert(name, value),
        };
    }
    if let Some(mtu) = settings.mtu {
        options.insert(MTU.to_owned(), mtu.to_string());
    }
    if scope(network) == "swarm" {
        options.insert(VXLAN_IDS.to_owned(), network.vni.to_string());
    }
    json!({
        "Name": network.name,
        "Id": network.global_id(),
        "Created": settings.created.map_or_else(|| json!(NEVER), |it| json!(it)),
        "Scope": scope(network),
        "Driver": driver(network),
        "EnableIPv4": true,
        "EnableIPv6": network.subnets.iter().any(IpNetwork::is_ipv6),
        "IPAM": {"Driver": "default", "Options": (!ipam.is_empty()).then_some(ipam), "Config": config.collect::<Vec<_>>()},
        "Internal": network.internal,
        "Attachable": settings.attachable,
        "Ingress": is_ingress(network),
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": false,
        "Containers": {},
        "Options": options,
        "Labels": settings.labels,
    })
}

/// The auxiliary addresses of a network, with their names.
fn reserved(options: &Labels) -> impl Iterator<Item = (IpAddr, &String)> {
    options.iter().filter_map(|(key, name)| {
        let address = key.strip_prefix(NetworkSpec::RESERVED)?.parse().ok()?;
        Some((address, name))
    })
}

async fn predefined(engine: &Engine, name: &str, members: &Members) -> Result<Value> {
    let mut found = match name {
        "bridge" => engine.client.network(name).await?.network,
        _ => Network::bridge(&[]),
    };
    let containers = members.containers(name, &found.subnets);
    // Scripts expect one subnet.
    found.subnets.truncate(1);
    let mut network = describe(&found);
    network["Name"] = json!(name);
    network["Id"] = json!(name);
    network["Driver"] = json!(if name == "none" { "null" } else { name });
    network["Containers"] = containers;
    Ok(network)
}

/// How many addresses of each subnet are taken, and how many of its range are left.
fn status(network: &Network, assigned: &[IpAddr]) -> Value {
    let settings = network.settings.clone().unwrap_or_default();
    let usage = |subnet: &IpNetwork| {
        let edges = [subnet.network()].into_iter();
        let edges = edges.chain(subnet.is_ipv4().then(|| subnet.broadcast()));
        let reserved = reserved(&settings.driver_options).map(|(address, _)| address);
        let taken = network.gateways.iter().chain(assigned).copied();
        let taken = taken.chain(edges).chain(reserved);
        let taken: BTreeSet<_> = taken.filter(|it| subnet.contains(*it)).collect();
        let range = settings.ranges.iter().find(|it| subnet.contains(it.ip()));
        let range = range.unwrap_or(subnet);
        let bits = if range.is_ipv4() { 32 } else { 128 } - range.prefix();
        let size = 1_u64.checked_shl(bits.into()).unwrap_or(u64::MAX);
        let left = size - taken.iter().filter(|it| range.contains(**it)).count() as u64;
        let usage = json!({"IPsInUse": taken.len(), "DynamicIPsAvailable": left});
        (subnet.to_string(), usage)
    };
    let subnets: Value = network.subnets.iter().map(usage).collect();
    json!({"IPAM": {"Subnets": subnets}})
}

pub(crate) async fn list(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let known = ["dangling", "driver", "id", "label", "name", "scope", "type"];
    let filters = parameters.filters(&known)?;
    let prefixes = filters.prefixes(&["id"]);
    let networks = engine
        .client
        .list_networks(filters.stated_label(), prefixes)
        .await?;
    let members = if version.lists_endpoints() {
        Members::read(&engine).await?
    } else {
        Members::default()
    };
    let mut own = Vec::new();
    for name in PREDEFINED {
        let network = predefined(&engine, name, &members).await?;
        own.push((network, Labels::new(), true));
    }
    let others = networks.iter().map(|it| {
        let labels = it.settings.as_ref().map(|it| it.labels.clone());
        let mut network = describe(it);
        network["Containers"] = members.containers(&it.name, &it.subnets);
        (network, labels.unwrap_or_default(), it.endpoints > 0)
    });
    let all = own
        .into_iter()
        .chain(others)
        .filter(|(network, labels, is_used)| {
            let is = |field: &str, text: &str| network[field] == text;
            let begins = |field: &str, text: &str| {
                network[field].as_str().is_some_and(|it| it.contains(text))
            };
            let is_own = PREDEFINED.iter().any(|name| is("Name", name));
            filters.any("id", |id| {
                network["Id"].as_str().is_some_and(|it| it.starts_with(id))
            }) && filters.any("name", |name| begins("Name", name))
                && filters.any("driver", |driver| is("Driver", driver))
                && filters.any("scope", |scope| is("Scope", scope))
                && filters.any("type", |kind| (kind == "builtin") == is_own)
                && filters.any("dangling", |wanted| {
                    ["true", "1"].contains(&wanted) != *is_used
                })
                && filters.labels("label", labels)
        });
    Ok(Json(all.map(|(network, ..)| network).collect()))
}

pub(crate) async fn show(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let mut members = Members::read(&engine).await?;
    let scope_is = |scope: &str| parameters.get("scope").is_none_or(|it| it == scope);
    // Services can be on the network of their nodes.
    if PREDEFINED.contains(&name.as_str()) && (scope_is("local") || name == "host") {
        return Ok(Json(predefined(&engine, &name, &members).await?));
    }
    let found = engine.client.network(&name).await?.network;
    if !scope_is(scope(&found)) {
        return Err(Error::not_found(format!("network {name} not found")));
    }
    members.read_endpoints(&engine, &found).await;
    let mut network = describe(&found);
    network["Containers"] = members.containers(&found.name, &found.subnets);
    let mut assigned = members.addresses(&found);
    if found.services > 0 {
        let vips = engine
            .client
            .list_vips(Some(found.name.clone()))
            .await
            .unwrap_or_default()
            .into_iter();
        let vips = vips.filter(|it| it.network == found.name);
        assigned.extend(vips.flat_map(|it| it.addresses));
    }
    network["Status"] = status(&found, &assigned);
    if scope(&found) == "swarm" {
        add_balancer(&found, &mut network["Containers"]);
        network["Peers"] = members.peers(&found);
        if parameters.is_set("verbose") {
            network["Services"] = members.services(&engine, &found).await?;
        }
    }
    Ok(Json(network))
}

pub(crate) async fn create(
    State(engine): State<Engine>,
    Body(wanted): Body<Create>,
) -> Result<(StatusCode, Json<Value>)> {
    if PREDEFINED.contains(&wanted.name.as_str()) {
        let text = format!(
            "operation is not permitted on predefined {} network ",
            wanted.name
        );
        return Err(Error::new(StatusCode::FORBIDDEN, text));
    }
    let (spec, ignored) = wanted.wire()?;
    let created = engine.client.create_network(&spec).await;
    let created = created.map_err(|error| {
        let error = Error::from(error);
        // Docker has another status here than for services.
        if !spec.local && error.status() == StatusCode::SERVICE_UNAVAILABLE {
            Error::new(StatusCode::FORBIDDEN, error.to_string())
        } else {
            error
        }
    })?;
    let warning = match ignored.join(", ").as_str() {
        "" => String::new(),
        names => format!("netd does not apply {names}."),
    };
    let warning = [warning, created.warnings.join("; ")].join(" ");
    let answer = json!({"Id": created.id, "Warning": warning.trim()});
    Ok((StatusCode::CREATED, Json(answer)))
}

pub(crate) async fn remove(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<StatusCode> {
    if PREDEFINED.contains(&name.as_str()) {
        let text = format!("{name} is a pre-defined network and cannot be removed");
        return Err(Error::new(StatusCode::FORBIDDEN, text));
    }
    let found = engine.client.network(&name).await?.network;
    engine.client.remove(Resource::Network, &found.id).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn prune(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let filters = parameters.filters(&["label", "label!", "until"])?;
    let until = filters.time("until")?;
    let mut removed = Vec::new();
    for network in engine.client.networks().await? {
        let settings = network.settings.clone().unwrap_or_default();
        let is_old = until.is_none_or(|until| settings.created.is_some_and(|it| it.0 < until));
        let is_unused = network.endpoints + network.services == 0 && !settings.ingress && is_old;
        if is_unused && filters.labels("label", &settings.labels) {
            // One that is used again, or that only managers can remove, stays.
            if engine
                .client
                .remove(Resource::Network, &network.name)
                .await
                .is_ok()
            {
                removed.push(network.name);
            }
        }
    }
    Ok(Json(
        json!({"NetworksDeleted": crate::json::or_null(removed)}),
    ))
}

/// A container to connect or disconnect.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Connection {
    container: String,
    endpoint_config: EndpointSettings,
}

pub(crate) async fn connect(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    Body(wanted): Body<Connection>,
) -> Result<StatusCode> {
    let network = stated_name(&engine, &name).await?;
    let connecting = wanted.endpoint_config.wire(&network)?;
    let client = &engine.client;
    client
        .connect_container(&wanted.container, &connecting)
        .await?;
    Ok(StatusCode::OK)
}

pub(crate) async fn disconnect(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    Body(wanted): Body<Connection>,
) -> Result<StatusCode> {
    let network = stated_name(&engine, &name).await?;
    let client = &engine.client;
    client
        .disconnect_container(&wanted.container, &network)
        .await?;
    Ok(StatusCode::OK)
}

/// The name of a network that may be given by its ID.
async fn stated_name(engine: &Engine, name: &str) -> Result<String> {
    if PREDEFINED.contains(&name) {
        return Ok(name.to_owned());
    }
    match engine.client.network(name).await {
        // Workers learn of the cluster's networks when they need them.
        Err(ClientError::Refused { status: 404, .. }) if is_worker(engine).await? => {
            Ok(name.to_owned())
        }
        found => Ok(found?.network.name),
    }
}

async fn is_worker(engine: &Engine) -> Result<bool> {
    let membership = engine.client.membership().await?;
    Ok(!membership.node_id.is_empty() && membership.cluster.is_none())
}
