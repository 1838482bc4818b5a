//! Nodes of the cluster.

use api::Resource;
use api::cluster::{self as wire, Change, NodeSpec};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::json::Body;
use crate::query::Parameters;
use crate::server::Engine;
use crate::spec::{Labels, word};
use crate::swarm::tls_info;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Spec {
    name: String,
    labels: Labels,
    role: String,
    availability: String,
}

pub(crate) async fn list(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let known = ["id", "label", "membership", "name", "node.label", "role"];
    let filters = parameters
        .filters(&known)?
        .restrict("role", &["manager", "worker"])?
        .restrict("membership", &["accepted", "pending"])?;
    let tls = tls_info(&engine.client).await?;
    let nodes = engine.client.nodes().await?.into_iter();
    let nodes = nodes.filter(|it| {
        filters.any("id", |id| it.id.starts_with(id))
            && filters.any("name", |name| {
                it.name.starts_with(name) || it.spec.name.starts_with(name)
            })
            && filters.any("role", |role| it.spec.role.as_str() == role)
            && filters.any("membership", |membership| membership == "accepted")
            && filters.labels("label", &it.engine_labels)
            && filters.labels("node.label", &it.spec.labels)
    });
    Ok(Json(nodes.map(|it| node(&it, &tls)).collect()))
}

pub(crate) async fn show(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<Json<Value>> {
    let found = find(&engine, &name).await?;
    let tls = tls_info(&engine.client).await?;
    Ok(Json(node(&found, &tls)))
}

async fn find(engine: &Engine, name: &str) -> Result<wire::Node> {
    let name = match name {
        "self" => engine.client.membership().await?.node_id,
        name => name.to_owned(),
    };
    Ok(engine.client.node(&name).await?)
}

pub(crate) async fn update(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
    Body(spec): Body<Spec>,
) -> Result<StatusCode> {
    let version = parameters.number("version")?;
    let version = version.ok_or_else(|| Error::invalid("invalid node version ''"))?;
    let spec = NodeSpec {
        name: spec.name,
        labels: spec.labels,
        role: word(&spec.role, "role")?,
        availability: word(&spec.availability, "availability")?,
    };
    let change = Change { version, spec };
    // Docker's answer has no warnings.
    let updated = engine.client.update_node(&name, true, &change).await;
    updated.map_err(Error::of_managers)?;
    Ok(StatusCode::OK)
}

pub(crate) async fn remove(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<StatusCode> {
    let removed = if parameters.is_set("force") {
        engine.client.force_remove_node(&name).await.map(drop)
    } else {
        engine.client.remove(Resource::Node, &name).await.map(drop)
    };
    removed.map_err(Error::of_managers)?;
    Ok(StatusCode::OK)
}

/// Go names platforms as Linux does in descriptions of nodes.
fn architecture(name: &str) -> &str {
    match name {
        "amd64" => "x86_64",
        "arm64" => "aarch64",
        name => name,
    }
}

/// The generic resources of a node in Docker's form.
pub(crate) fn generic_resources(node: &wire::Node) -> Value {
    let entries = node.generic_resources.iter();
    let resource = |(kind, value): (&str, &str)| match value.parse::<u64>() {
        Ok(count) => json!({"DiscreteResourceSpec": {"Kind": kind, "Value": count}}),
        Err(_) => json!({"NamedResourceSpec": {"Kind": kind, "Value": value}}),
    };
    entries
        .filter_map(|it| it.split_once('='))
        .map(resource)
        .collect()
}

fn node(it: &wire::Node, tls: &Value) -> Value {
    let (os, platform) = it.platform.split_once('/').unwrap_or((&it.platform, ""));
    let mut node = json!({
        "ID": it.id,
        "Version": {"Index": it.version},
        "CreatedAt": it.created,
        "UpdatedAt": it.updated,
        "Spec": {
            "Labels": it.spec.labels,
            "Role": it.spec.role,
            "Availability": it.spec.availability,
        },
        "Description": {
            "Hostname": it.name,
            "Platform": {"Architecture": architecture(platform), "OS": os},
            "Resources": {"NanoCPUs": it.nano_cpus, "MemoryBytes": it.memory_bytes},
            "Engine": {
                "EngineVersion": it.engine_version,
                "Labels": it.engine_labels,
                "Plugins": [{"Type": "Network", "Name": "overlay"}, {"Type": "Volume", "Name": "local"}],
            },
            "TLSInfo": tls,
        },
        "Status": {"State": it.state, "Message": it.message, "Addr": it.address},
    });
    if !it.spec.name.is_empty() {
        node["Spec"]["Name"] = json!(it.spec.name);
    }
    if !it.generic_resources.is_empty() {
        node["Description"]["Resources"]["GenericResources"] = generic_resources(it);
    }
    if !it.manager_status.is_empty() {
        let is_leader = it.manager_status == "leader";
        let reachability = if is_leader {
            "reachable"
        } else {
            &it.manager_status
        };
        node["ManagerStatus"] = json!({"Reachability": reachability, "Addr": it.manager_address});
        if is_leader {
            node["ManagerStatus"]["Leader"] = json!(true);
        }
    }
    node
}
