//! Networks: those of the cluster have the driver `overlay`, those of the node `bridge`.

mod members;

use api::cluster::{NetworkSpec, SubnetSpec};
use api::{ClientError, Connecting, Network, Resource};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use ipnetwork::IpNetwork;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::container::EndpointSettings;
use crate::error::{Error, Result};
use crate::json::{Body, unless_empty};
use crate::query::Parameters;
use crate::server::Engine;
use crate::spec::Labels;
use crate::version::Version;
use members::{Members, add_balancer};

/// Networks that every node of Docker has.
const PREDEFINED: [&str; 3] = ["bridge", "host", "none"];
const MTU: &str = "com.docker.network.driver.mtu";
const VXLAN_IDS: &str = "com.docker.network.driver.overlay.vxlanid_list";
/// Prefix of IPAM options among the options of the driver, with which netd keeps them.
const IPAM_OPTION: &str = "netd.ipam.";

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Create {
    name: String,
    driver: String,
    #[serde(rename = "EnableIPv6")]
    enable_ipv6: Option<bool>,
    #[serde(rename = "EnableIPv4")]
    enable_ipv4: Option<bool>,
    #[serde(rename = "IPAM")]
    ipam: Ipam,
    internal: bool,
    attachable: bool,
    ingress: bool,
    config_only: bool,
    options: Labels,
    labels: Labels,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Ipam {
    driver: String,
    options: Labels,
    config: Vec<IpamConfig>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct IpamConfig {
    gateway: String,
    auxiliary_addresses: Labels,
    #[serde(deserialize_with = "unless_empty")]
    subnet: Option<IpNetwork>,
    #[serde(rename = "IPRange", deserialize_with = "unless_empty")]
    ip_range: Option<IpNetwork>,
}

impl IpamConfig {
    /// Refuses addresses that netd would give to containers.
    fn check(&self) -> Result<()> {
        let first = self.subnet.and_then(|it| it.iter().nth(1));
        let is_free = |address| self.ip_range.is_some_and(|it| !it.contains(address));
        if !self.gateway.is_empty() && self.gateway.parse().ok() != first {
            return Err(Error::unsupported(
                "netd's gateway is the first address of a subnet",
            ));
        }
        if !self
            .auxiliary_addresses
            .values()
            .all(|it| it.parse().is_ok_and(is_free))
        {
            return Err(Error::unsupported(
                "netd reserves no auxiliary addresses: exclude them by --ip-range",
            ));
        }
        Ok(())
    }
}

impl Create {
    fn wire(mut self) -> Result<NetworkSpec> {
        let is_local = match self.driver.as_str() {
            "" | "bridge" => !self.ingress,
            "overlay" => false,
            other => return Err(Error::not_found(format!("plugin \"{other}\" not found"))),
        };
        match self.ipam.driver.as_str() {
            "" | "default" => {}
            "null" => return Err(Error::unsupported("netd has no networks without addresses")),
            other => return Err(Error::not_found(format!("plugin \"{other}\" not found"))),
        }
        if self.config_only {
            return Err(Error::unsupported(
                "netd has no networks that are a configuration only",
            ));
        }
        if self.enable_ipv4 == Some(false) {
            return Err(Error::invalid(
                "IPv4 cannot be disabled in a Swarm scoped network",
            ));
        }
        self.ipam.config.iter().try_for_each(IpamConfig::check)?;
        let mut number = |name: &str| {
            let text = self.options.remove(name);
            let number = text.map(|text| text.parse::<u32>());
            number
                .transpose()
                .map_err(|_| Error::invalid(format!("invalid value for {name}")))
        };
        let (mtu, vni) = (number(MTU)?, number(VXLAN_IDS)?);
        let mtu = mtu.map(u16::try_from).transpose();
        let subnet = |it: &IpamConfig| {
            Some(SubnetSpec {
                subnet: it.subnet?,
                range: it.ip_range,
            })
        };
        let ipam = self.ipam.options.into_iter();
        let ipam = ipam.map(|(name, value)| (format!("{IPAM_OPTION}{name}"), value));
        Ok(NetworkSpec {
            name: self.name,
            labels: self.labels,
            subnets: self.ipam.config.iter().filter_map(subnet).collect(),
            ipv6: self.enable_ipv6.unwrap_or_default(),
            internal: self.internal,
            attachable: self.attachable && !is_local,
            ingress: self.ingress,
            mtu: mtu.map_err(|_| Error::invalid(format!("invalid value for {MTU}")))?,
            vni,
            driver_options: self.options.into_iter().chain(ipam).collect(),
            encrypted: false,
            local: is_local,
        })
    }
}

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
        let gateway = gateway.map_or_else(String::new, ToString::to_string);
        let mut config = json!({"Subnet": subnet, "Gateway": gateway});
        if let Some(range) = settings.ranges.iter().find(|it| subnet.contains(it.ip())) {
            config["IPRange"] = json!(range);
        }
        config
    });
    let (mut options, mut ipam) = (Labels::new(), Labels::new());
    for (name, value) in settings.driver_options {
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
        "Created": settings.created,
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

fn predefined(name: &str) -> Value {
    let driver = if name == "none" { "null" } else { name };
    json!({
        "Name": name, "Id": name, "Created": "0001-01-01T00:00:00Z", "Scope": "local", "Driver": driver, "EnableIPv4": true,
        "EnableIPv6": false, "IPAM": {"Driver": "default", "Options": null, "Config": []}, "Internal": false, "Attachable": false,
        "Ingress": false, "ConfigFrom": {"Network": ""}, "ConfigOnly": false, "Containers": {}, "Options": {}, "Labels": {},
    })
}

pub(crate) async fn list(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let known = ["dangling", "driver", "id", "label", "name", "scope", "type"];
    let filters = parameters.filters(&known)?;
    let networks = engine.client.networks().await?;
    let members = if version.lists_endpoints() {
        Members::read(&engine).await?
    } else {
        Members::default()
    };
    let own = PREDEFINED.into_iter().map(|name| {
        let mut network = predefined(name);
        network["Containers"] = members.containers(name, &[]);
        (network, Labels::new(), true)
    });
    let others = networks.iter().map(|it| {
        let labels = it.settings.as_ref().map(|it| it.labels.clone());
        let mut network = describe(it);
        network["Containers"] = members.containers(&it.name, &it.subnets);
        (network, labels.unwrap_or_default(), it.endpoints > 0)
    });
    let all = own.chain(others).filter(|(network, labels, is_used)| {
        let is = |field: &str, text: &str| network[field] == text;
        let begins =
            |field: &str, text: &str| network[field].as_str().is_some_and(|it| it.contains(text));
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
    let members = Members::read(&engine).await?;
    let scope_is = |scope: &str| parameters.get("scope").is_none_or(|it| it == scope);
    // Services can be on the network of their nodes.
    if PREDEFINED.contains(&name.as_str()) && (scope_is("local") || name == "host") {
        let mut network = predefined(&name);
        network["Containers"] = members.containers(&name, &[]);
        return Ok(Json(network));
    }
    let found = engine.client.network(&name).await?.network;
    if !scope_is(scope(&found)) {
        return Err(Error::not_found(format!("network {name} not found")));
    }
    let mut network = describe(&found);
    network["Containers"] = members.containers(&found.name, &found.subnets);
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
    let is_shared = wanted.driver == "overlay";
    let created = engine.client.create_network(&wanted.wire()?).await;
    let created = created.map_err(|error| {
        let error = Error::from(error);
        // Docker has another status here than for services.
        if is_shared && error.status() == StatusCode::SERVICE_UNAVAILABLE {
            Error::new(StatusCode::FORBIDDEN, error.to_string())
        } else {
            error
        }
    })?;
    let answer = json!({"Id": created.id, "Warning": ""});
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
    Ok(Json(json!({"NetworksDeleted": removed})))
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
    let connecting = Connecting {
        network: stated_name(&engine, &name).await?,
        address: wanted.endpoint_config.address()?,
        aliases: wanted.endpoint_config.aliases,
    };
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
