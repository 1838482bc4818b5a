//! Networks, and the names of services on them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use api::cluster::{NetworkSpec, NetworkUse, SubnetSpec};
use ipnetwork::IpNetwork;

use super::{Lowering, check_name, clash, dns_label, is_name, parse};
use crate::problem::{Cause, Result};
use crate::tree::{NODE_BYTES, Node};

/// The network of the nodes.
pub(super) const HOST: &str = "host";
/// Docker's default network, which gives ports and the outside but no names. A task without networks has the same.
const BRIDGE: &str = "bridge";

impl Lowering<'_> {
    pub(super) fn networks(&mut self) -> Result<()> {
        let mut all = BTreeMap::new();
        for (key, node) in self.root["networks"].entries() {
            let name = network_name(node);
            if node["external"].is_true() {
                self.warn_of_external(node);
            }
            let step = match (node["external"].is_true(), name.as_str()) {
                (true, HOST | BRIDGE) => Ok(()),
                (_, HOST | BRIDGE | "none" | "ingress") => {
                    Err(node["name"].unsupported("the network", "services need overlay networks"))
                }
                (true, _) => {
                    self.deployment.externals.networks.insert(name);
                    Ok(())
                }
                (false, _) => self.network(node, name).and_then(|mut spec| {
                    self.spare_fixed_addresses(key, &mut spec)?;
                    match all.insert(spec.name.clone(), spec.clone()) {
                        Some(other) if other != spec => {
                            Err(clash(node, "the network name", &spec.name))
                        }
                        Some(_) | None => Ok(()),
                    }
                }),
            };
            self.reader.report(step)?;
        }
        self.deployment.spec.networks = all.into_values().collect();
        Ok(())
    }

    /// A deploy changes no external network, so it cannot restrict one.
    fn warn_of_external(&mut self, network: &Node) {
        let stated = network["driver_opts"]
            .entries()
            .chain(network["labels"].entries());
        let restrictions = stated.filter(|(key, _)| {
            key.contains("netd.") || ["encrypted", NetworkSpec::ICC].contains(key)
        });
        let internal = Some(("internal", &network["internal"])).filter(|it| it.1.is_true());
        for (key, value) in restrictions.chain(internal) {
            self.ignore(
                value,
                key,
                "the network is external; see `netctl network update`",
            );
        }
    }

    /// Has managers assign addresses only from a part of each subnet in which the file fixes none.
    fn spare_fixed_addresses(&self, key: &str, spec: &mut NetworkSpec) -> Result<()> {
        let mut fixed = Vec::new();
        for (_, service) in self.root["services"].entries() {
            fixed.extend(fixed_addresses(&service["networks"][key])?);
        }
        for it in spec.subnets.iter_mut().filter(|it| it.range.is_none()) {
            it.range = free_part(it.subnet, &fixed).filter(|part| *part != it.subnet);
        }
        Ok(())
    }

    fn network(&mut self, node: &Node, name: String) -> Result<NetworkSpec> {
        check_name(node, "name of the network", &name)?;
        if !["", "overlay", "bridge"].contains(&node["driver"].as_str()) {
            return Err(node["driver"].unsupported("the driver", "services need overlay networks"));
        }
        let (ipam, options) = (&node["ipam"], &node["driver_opts"]);
        if !["", "default"].contains(&ipam["driver"].as_str()) {
            return Err(ipam["driver"].unsupported("the driver", "managers assign all addresses"));
        }
        if node["enable_ipv4"].is_false() {
            let cause = Cause::unsupported("enable_ipv4: false", "every network has IPv4");
            return Err(node["enable_ipv4"].problem(cause));
        }
        let mut spec = NetworkSpec {
            name,
            labels: self.labels(&node["labels"]),
            subnets: ipam["config"]
                .items()
                .iter()
                .map(subnet)
                .collect::<Result<_>>()?,
            ipv6: node["enable_ipv6"].is_true(),
            internal: node["internal"].is_true(),
            attachable: node["attachable"].is_true(),
            ..NetworkSpec::default()
        };
        for (key, value) in options.entries() {
            let is_off = NetworkSpec::boolean(value.as_str()) == Some(false);
            let restricts = match key {
                NetworkSpec::MTU => {
                    spec.mtu = parse(value, NetworkSpec::MTU, "a number")?;
                    continue;
                }
                NetworkSpec::VXLAN_IDS => {
                    spec.vni = parse(value, NetworkSpec::VXLAN_IDS, "a number")?;
                    continue;
                }
                "encrypted" => {
                    if is_off {
                        self.reader.warn(
                            &value.at,
                            "encrypted turns encryption on, whatever its value",
                        );
                    }
                    spec.driver_options
                        .insert(key.to_owned(), value.as_str().to_owned());
                    continue;
                }
                // Managers check the policy and the outbound addresses, and refuse misspelt options of the policy.
                _ if key == NetworkSpec::ICC
                    || key.starts_with("netd.")
                    || key.starts_with("com.docker.network.host_ipv") =>
                {
                    spec.driver_options
                        .insert(key.to_owned(), value.as_str().to_owned());
                    continue;
                }
                NetworkSpec::HOST_BINDING => value.as_str() != "0.0.0.0",
                "com.docker.network.bridge.enable_ip_masquerade" => is_off && !spec.internal,
                _ => false,
            };
            if restricts {
                let reason = "an overlay network would be more open than this option allows; use `internal`, or publish ports on 127.0.0.1";
                return Err(value.unsupported(key, reason));
            }
            self.ignore(value, key, "an overlay network has no such option");
        }
        Ok(spec)
    }

    /// The host name needs no alias: peers resolve that of each task, also a template's.
    pub(super) fn network_uses(&mut self, key: &str, service: &Node) -> Result<Vec<NetworkUse>> {
        let mode = &service["network_mode"];
        let bare = |network: &str| NetworkUse {
            network: network.to_owned(),
            aliases: Vec::new(),
        };
        match mode.as_str() {
            "" => {}
            HOST => return Ok(vec![bare(HOST)]),
            BRIDGE | "default" => return Ok(Vec::new()),
            shared if shared.starts_with("service:") => return Ok(Vec::new()),
            "none" => {
                return Err(mode.unsupported(
                    "network_mode",
                    "use a network of its own with `internal: true`",
                ));
            }
            _ => {
                return Err(mode.unsupported(
                    "network_mode",
                    "containers have no fixed names; use `service:NAME`",
                ));
            }
        }
        let mut implied = vec![Node::new(&service.at, key)];
        implied.extend(
            Some(&service["container_name"])
                .filter(|it| it.stated().is_some())
                .cloned(),
        );
        implied.extend(self.uses.links.remove(key).unwrap_or_default());
        for name in implied.extract_if(.., |it| !is_name(it.as_str())) {
            let text = format!(
                "peers cannot resolve {:?}, which is not a valid name",
                name.as_str()
            );
            self.reader.warn(&name.at, text);
        }
        let mut stated: Vec<_> = service["networks"].entries().collect();
        // This is the order of the search of names. It stays as it is deployed, and is otherwise that of dockerd.
        let deployed = self.site.services.get(&self.service_name(key));
        let joined = deployed.map_or(&[][..], |it| &it.task.networks);
        stated.sort_by_cached_key(|(key, it)| {
            let network = &self.root["networks"][key];
            let name = network_name(network);
            let place = joined.iter().position(|it| it.network == name);
            (
                Reverse(it["priority"].integer().unwrap_or_default()),
                place.unwrap_or(usize::MAX),
                network["internal"].is_true() || self.site.internal_networks.contains(&name),
                name,
            )
        });
        let mut uses = Vec::new();
        for (network, node) in &stated {
            let mut used = bare(&network_name(&self.root["networks"][network]));
            if used.network == HOST && stated.len() > 1 {
                return Err(node.problem(Cause::Conflict("the network host", "other networks")));
            }
            let mut seen = BTreeSet::new();
            for alias in node["aliases"].items().iter().chain(&implied) {
                check_name(alias, "aliases", alias.as_str())?;
                self.reader.spend(&alias.at, NODE_BYTES)?;
                if used.network != HOST && seen.insert(alias.as_str()) {
                    used.aliases.push(alias.as_str().to_owned());
                }
            }
            self.reader.spend(&node.at, used.network.len())?;
            uses.extend(Some(used).filter(|it| it.network != BRIDGE));
        }
        Ok(uses)
    }
}

/// The addresses that a service states for one of its networks.
pub(super) fn fixed_addresses(network: &Node) -> Result<Vec<IpAddr>> {
    let stated = ["ipv4_address", "ipv6_address"]
        .map(|key| parse::<IpAddr>(&network[key], key, "an IP address"));
    stated.into_iter().filter_map(Result::transpose).collect()
}

/// The largest prefix within a subnet that has none of these addresses.
fn free_part(subnet: IpNetwork, fixed: &[IpAddr]) -> Option<IpNetwork> {
    let subnet = IpNetwork::new(subnet.network(), subnet.prefix()).ok()?;
    if !fixed.iter().any(|it| subnet.contains(*it)) {
        return Some(subnet);
    }
    let halves =
        [subnet.broadcast(), subnet.network()].map(|it| IpNetwork::new(it, subnet.prefix() + 1));
    let parts = halves
        .into_iter()
        .filter_map(|it| free_part(it.ok()?, fixed));
    parts.min_by_key(IpNetwork::prefix)
}

impl crate::Project {
    /// The names that its networks have in the cluster.
    #[must_use]
    pub fn network_names(&self) -> Vec<String> {
        let networks = self.root["networks"].entries();
        networks.map(|(_, network)| network_name(network)).collect()
    }
}

fn network_name(network: &Node) -> String {
    match network["name"].as_str() {
        name if network["external"].is_true() => name.to_owned(),
        name => dns_label(name),
    }
}

fn subnet(node: &Node) -> Result<SubnetSpec> {
    let prefix = |key| parse::<IpNetwork>(&node[key], key, "a prefix such as 10.1.0.0/24");
    let subnet = prefix("subnet")?.ok_or_else(|| node.problem(Cause::Missing("subnet")))?;
    let gateway = parse::<IpAddr>(&node["gateway"], "gateway", "an IP address")?;
    if gateway.is_some() && gateway != subnet.iter().nth(1) {
        let reason = "the gateway of an overlay network is the first address of its subnet";
        return Err(node["gateway"].unsupported("gateway", reason));
    }
    let range = prefix("ip_range")?;
    Ok(SubnetSpec { subnet, range })
}
