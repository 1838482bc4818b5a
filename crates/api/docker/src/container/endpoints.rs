//! A container's places on networks: Docker's `EndpointSettings`, as clients send them and as they read them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use api::cluster::{Labels, NetworkUse};
use api::{Connecting, Container, ContainerSpec, InterfaceSpec, Network};
use serde::Deserialize;
use serde_json::{Value, json};

use super::objects::Objects;
use crate::error::{Error, Result};
use crate::json::unless_empty;

const BRIDGE: &str = "bridge";
/// Prefix of the driver options to which dockerd gives an effect.
const ENDPOINT_OPTION: &str = "com.docker.network.endpoint.";
/// Characters of an ID that are a name of its container.
const SHORT: usize = 12;

/// Settings of a container on one network.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct EndpointSettings {
    aliases: Vec<String>,
    #[serde(rename = "IPAMConfig")]
    ipam_config: IpamConfig,
    links: Vec<String>,
    mac_address: String,
    driver_opts: Labels,
    gw_priority: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct IpamConfig {
    #[serde(rename = "IPv4Address", deserialize_with = "unless_empty")]
    ipv4_address: Option<Ipv4Addr>,
    #[serde(rename = "IPv6Address", deserialize_with = "unless_empty")]
    ipv6_address: Option<Ipv6Addr>,
    #[serde(rename = "LinkLocalIPs")]
    link_local: Vec<IpAddr>,
}

impl EndpointSettings {
    /// The settings in netd's form. The node checks their values.
    pub(crate) fn wire(&self, network: &str) -> Result<Connecting> {
        let mut options = self.driver_opts.keys();
        if let Some(option) = options.find(|it| it.starts_with(ENDPOINT_OPTION)) {
            let text = format!("netd does not apply the driver option {option}");
            return Err(Error::unsupported(text));
        }
        Ok(Connecting {
            network: network.to_owned(),
            aliases: self.aliases.clone(),
            address: self.ipam_config.ipv4_address.map(IpAddr::V4),
            interface: InterfaceSpec {
                mac: Some(self.mac_address.clone()).filter(|it| !it.is_empty()),
                link_local: self.ipam_config.link_local.clone(),
                links: self.links.iter().map(|it| link(it)).collect(),
                ipv6_address: self.ipam_config.ipv6_address,
                driver_options: self.driver_opts.clone(),
                gateway_priority: self.gw_priority,
            },
        })
    }
}

/// Sets the networks of a new container. `links` and `mac` are the older fields, for the first network.
pub(crate) fn apply(
    endpoints: &BTreeMap<String, EndpointSettings>,
    network_mode: &str,
    links: &[String],
    mac: &str,
    spec: &mut ContainerSpec,
) -> Result<()> {
    let mode = canonical(network_mode);
    let all = endpoints.iter().map(|(name, it)| it.wire(canonical(name)));
    let mut all = all.collect::<Result<Vec<_>>>()?;
    // The default network gives way to those that are named.
    if all.is_empty() || (mode != BRIDGE && all.iter().all(|it| it.network != mode)) {
        all.push(EndpointSettings::default().wire(mode)?);
    }
    all.sort_by_key(|it| it.network != mode);
    if let Some(Connecting { interface, .. }) = all.first_mut() {
        interface.links.extend(links.iter().map(|it| link(it)));
        if !mac.is_empty() {
            interface.mac.get_or_insert_with(|| mac.to_owned());
        }
    }
    for it in all {
        if let Some(address) = it.address {
            spec.addresses.insert(it.network.clone(), address);
        }
        if !it.interface.is_empty() {
            spec.interfaces.insert(it.network.clone(), it.interface);
        }
        spec.task.networks.push(NetworkUse {
            network: it.network,
            aliases: it.aliases,
        });
    }
    if matches!(&spec.task.networks[..], [only] if only.network == BRIDGE && only.aliases.is_empty())
    {
        spec.task.networks.clear();
    }
    Ok(())
}

fn canonical(network: &str) -> &str {
    match network {
        "" | "default" => BRIDGE,
        other => other,
    }
}

/// The alias and the container of `NAME`, `NAME:ALIAS` or `/NAME:/OWN/ALIAS`.
fn link(text: &str) -> (String, String) {
    let (name, alias) = text.split_once(':').unwrap_or((text, text));
    let alias = alias.rsplit('/').next().unwrap_or_default();
    (alias.to_owned(), name.trim_start_matches('/').to_owned())
}

/// The `NetworkSettings` of `docker inspect`, without `Ports`.
pub(super) fn settings(it: &Container, objects: &Objects) -> Value {
    let networks = networks(it, objects);
    let mut settings = json!({
        "Bridge": "", "SandboxID": it.id, "SandboxKey": "", "HairpinMode": false, "LinkLocalIPv6Address": "",
        "LinkLocalIPv6PrefixLen": 0, "SecondaryIPAddresses": null, "SecondaryIPv6Addresses": null, "EndpointID": "", "Gateway": "",
        "IPAddress": "", "IPPrefixLen": 0, "IPv6Gateway": "", "GlobalIPv6Address": "", "GlobalIPv6PrefixLen": 0, "MacAddress": "",
    });
    // Older clients read the default network here.
    for (name, value) in settings.as_object_mut().into_iter().flatten() {
        if let Some(own) = networks.get(BRIDGE).and_then(|it| it.get(name)) {
            value.clone_from(own);
        }
    }
    settings["Networks"] = json!(networks);
    settings
}

/// The networks of a container, with its addresses while it runs.
pub(super) fn networks<'a>(it: &'a Container, objects: &'a Objects) -> BTreeMap<&'a str, Value> {
    let stated = it.spec.task.networks.iter();
    let stated = stated.map(|it| objects.network_name(canonical(&it.network)));
    let present = it.addresses.keys().map(String::as_str);
    let mut names: BTreeSet<&str> = stated.chain(present).collect();
    if names.is_empty() {
        names.insert(BRIDGE);
    }
    // The network of another container is that container's.
    names.retain(|it| !it.starts_with("container:"));
    let describe = |name| (name, endpoint(it, name, objects));
    names.into_iter().map(describe).collect()
}

fn endpoint(it: &Container, name: &str, objects: &Objects) -> Value {
    let network = objects.network(name);
    let mut uses = it.spec.task.networks.iter();
    let used = uses.find(|it| objects.network_name(&it.network) == name);
    let stated_name = used.map_or(name, |it| &it.network);
    let interface = it.spec.interfaces.get(stated_name);
    let interface = interface.cloned().unwrap_or_default();
    let aliases = used.map(|it| it.aliases.as_slice()).unwrap_or_default();
    let addresses = it.addresses.get(name).into_iter().flatten();
    let [(v4, gateway, length), (v6, gateway_v6, length_v6)] =
        [IpAddr::is_ipv4 as fn(&IpAddr) -> bool, IpAddr::is_ipv6].map(|is_of_family| {
            let address = addresses.clone().find(|it| is_of_family(it));
            address.map_or_else(Default::default, |it| place(*it, name, network))
        });
    let links = interface.links.iter();
    let links = links.map(|(alias, container)| format!("{container}:{alias}"));
    let has_names = ![BRIDGE, "host", "none"].contains(&name);
    let links: Vec<_> = links.filter(|_| has_names).collect();
    let options = &interface.driver_options;
    json!({
        "IPAMConfig": ipam_config(it.spec.addresses.get(stated_name), &interface),
        "Links": (!links.is_empty()).then_some(links),
        "Aliases": (!aliases.is_empty()).then_some(aliases),
        "MacAddress": it.macs.get(name).or(interface.mac.as_ref()).map_or("", String::as_str),
        "DriverOpts": (!options.is_empty()).then_some(options),
        "GwPriority": interface.gateway_priority,
        "NetworkID": network.map_or(name, Network::global_id),
        "EndpointID": if v4.is_empty() { "" } else { &it.id },
        "Gateway": gateway, "IPAddress": v4, "IPPrefixLen": length,
        "IPv6Gateway": gateway_v6, "GlobalIPv6Address": v6, "GlobalIPv6PrefixLen": length_v6,
        "DNSNames": has_names.then(|| dns_names(it, aliases)),
    })
}

/// An address, its gateway and the length of its subnet's prefix.
fn place(address: IpAddr, name: &str, network: Option<&Network>) -> (String, String, u8) {
    let bridge = (name == BRIDGE).then(|| Network::bridge(&[address]));
    let network = bridge.as_ref().or(network);
    let mut subnets = network.iter().flat_map(|it| &it.subnets);
    let subnet = subnets.find(|it| it.contains(address));
    let subnet = subnet.copied().unwrap_or_else(|| address.into());
    let mut gateways = network.iter().flat_map(|it| &it.gateways);
    let gateway = gateways.find(|it| subnet.contains(**it));
    let gateway = gateway.map_or_else(String::new, ToString::to_string);
    (address.to_string(), gateway, subnet.prefix())
}

fn ipam_config(address: Option<&IpAddr>, interface: &InterfaceSpec) -> Value {
    let mut config = Value::Null;
    let ipv6 = interface.ipv6_address.map(IpAddr::V6);
    for address in address.copied().into_iter().chain(ipv6) {
        let family = match address {
            IpAddr::V4(_) => "IPv4Address",
            IpAddr::V6(_) => "IPv6Address",
        };
        config[family] = json!(address);
    }
    if !interface.link_local.is_empty() {
        config["LinkLocalIPs"] = json!(interface.link_local);
    }
    config
}

/// The names by which others on a network find a container.
fn dns_names<'a>(it: &'a Container, aliases: &'a [String]) -> Vec<&'a str> {
    // Those of a task's service stand for the service.
    let is_task = it.spec.task.labels.contains_key("com.docker.swarm.task.id");
    let aliases = aliases.iter().filter(|_| !is_task).map(String::as_str);
    let hostname = it.spec.task.hostname.as_deref();
    let names = [it.name.as_str()].into_iter().chain(aliases);
    let names = names.chain(it.id.get(..SHORT)).chain(hostname);
    let mut seen = BTreeSet::new();
    names.filter(|name| seen.insert(*name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(endpoints: Value, mode: &str, links: &[String]) -> Result<ContainerSpec> {
        let endpoints = crate::json::read(endpoints.to_string().as_bytes())?;
        let mut spec = ContainerSpec::default();
        apply(&endpoints, mode, links, "", &mut spec)?;
        Ok(spec)
    }

    #[test]
    fn the_network_mode_comes_first_and_the_default_network_only_if_it_is_named() {
        let cases = [
            (json!({}), "", ""),
            (json!({"default": {}}), "default", ""),
            (json!({"app": {}}), "default", "app"),
            (json!({"app": {}, "bridge": {}}), "bridge", "bridge app"),
            (json!({"bridge": {}}), "web", "web bridge"),
            (json!({}), "none", "none"),
        ];
        for (endpoints, mode, expected) in cases {
            let networks = applied(endpoints, mode, &[]).unwrap().task.networks;
            let names: Vec<_> = networks.into_iter().map(|it| it.network).collect();
            assert_eq!(names.join(" "), expected);
        }
    }

    #[test]
    fn addresses_of_both_families_read_back() {
        let stated = json!({"IPv4Address": "10.1.0.9", "IPv6Address": "fd00::7", "LinkLocalIPs": ["169.254.8.8"]});
        let spec = applied(json!({"app": {"IPAMConfig": stated}}), "app", &[]).unwrap();
        let read = ipam_config(spec.addresses.get("app"), &spec.interfaces["app"]);
        assert_eq!(read, stated);
    }

    #[test]
    fn links_have_three_forms() {
        let links = ["a", "b:x", "/c:/own/y"].map(str::to_owned);
        let spec = applied(json!({}), "", &links).unwrap();
        let links = json!(spec.interfaces[BRIDGE].links);
        assert_eq!(links, json!({"a": "a", "x": "b", "y": "c"}));
    }

    #[test]
    fn an_option_that_only_dockerd_applies_is_refused() {
        let options = json!({"com.docker.network.endpoint.ifname": "lan0"});
        assert!(applied(json!({"app": {"DriverOpts": options}}), "app", &[]).is_err());
    }
}
