//! Settings of new networks, made into netd's own.

use std::collections::BTreeMap;
use std::net::IpAddr;

use api::cluster::{NetworkSpec, SubnetSpec};
use ipnetwork::IpNetwork;
use serde::Deserialize;

use crate::error::{Error, Result};
use crate::json::unless_empty;
use crate::spec::Labels;

pub(super) const MTU: &str = NetworkSpec::MTU;
pub(super) const VXLAN_IDS: &str = NetworkSpec::VXLAN_IDS;
/// Prefix of IPAM options among the options of the driver, with which netd keeps them.
pub(super) const IPAM_OPTION: &str = "netd.ipam.";

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Create {
    pub(super) name: String,
    driver: String,
    scope: String,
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
    config_from: ConfigFrom,
    options: Labels,
    labels: Labels,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ConfigFrom {
    network: String,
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
    #[serde(deserialize_with = "unless_empty")]
    gateway: Option<IpAddr>,
    auxiliary_addresses: BTreeMap<String, IpAddr>,
    #[serde(deserialize_with = "unless_empty")]
    subnet: Option<IpNetwork>,
    #[serde(rename = "IPRange", deserialize_with = "unless_empty")]
    ip_range: Option<IpNetwork>,
}

impl IpamConfig {
    /// Adds the subnet. Managers know only ranges: other ways to keep addresses free are for local networks.
    fn add_to(self, spec: &mut NetworkSpec) -> Result<()> {
        let range = self.ip_range;
        let Some(subnet) = self.subnet else {
            if self.gateway.is_some() || range.is_some() || !self.auxiliary_addresses.is_empty() {
                return Err(Error::invalid("addresses of a network need a subnet"));
            }
            return Ok(());
        };
        let mut stated = self.gateway.iter().chain(self.auxiliary_addresses.values());
        if let Some(address) = stated.find(|it| !subnet.contains(**it)) {
            return Err(Error::invalid(format!("{address} is not in {subnet}")));
        }
        if let Some(gateway) = self.gateway.filter(|it| Some(*it) != subnet.iter().nth(1)) {
            if !spec.local {
                let text = "the gateway of an overlay network is the first address of its subnet";
                return Err(Error::unsupported(text));
            }
            let key = format!("{}{subnet}", NetworkSpec::GATEWAY);
            spec.driver_options.insert(key, gateway.to_string());
        }
        for (name, address) in self.auxiliary_addresses {
            if !spec.local && range.is_none_or(|it| it.contains(address)) {
                return Err(Error::unsupported(
                    "an overlay network reserves no auxiliary addresses: exclude them by --ip-range",
                ));
            }
            let key = format!("{}{address}", NetworkSpec::RESERVED);
            spec.driver_options.insert(key, name);
        }
        spec.subnets.push(SubnetSpec { subnet, range });
        Ok(())
    }
}

impl Create {
    /// The network in netd's form, and the names of the settings that have no effect.
    pub(super) fn wire(mut self) -> Result<(NetworkSpec, Vec<String>)> {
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
        if self.config_only || !self.config_from.network.is_empty() {
            return Err(Error::unsupported(
                "netd has no networks that are a configuration only",
            ));
        }
        if self.enable_ipv4 == Some(false) {
            return Err(Error::invalid(
                "IPv4 cannot be disabled in a Swarm scoped network",
            ));
        }
        let mtu = self.take_number(MTU)?;
        let vni = self.take_number(VXLAN_IDS)?;
        let mut ignored = Vec::new();
        for (name, value) in &self.options {
            let is_applied = if is_local {
                self.is_applied_locally(name, value)?
            } else {
                ["encrypted", api::ALLOW_FROM, NetworkSpec::ICC].contains(&name.as_str())
            };
            ignored.extend((!is_applied).then(|| format!("the driver option {name}")));
        }
        let ipam = self.ipam.options.keys();
        ignored.extend(ipam.map(|name| format!("the IPAM option {name}")));
        let scope = if is_local { "local" } else { "swarm" };
        if !self.scope.is_empty() && self.scope != scope {
            ignored.push(format!("the scope {}", self.scope));
        }
        let ipam = self.ipam.options.into_iter();
        let ipam = ipam.map(|(name, value)| (format!("{IPAM_OPTION}{name}"), value));
        let mut spec = NetworkSpec {
            name: self.name,
            labels: self.labels,
            subnets: Vec::new(),
            ipv6: self.enable_ipv6.unwrap_or_default(),
            internal: self.internal,
            attachable: self.attachable,
            ingress: self.ingress,
            mtu,
            vni,
            driver_options: self.options.into_iter().chain(ipam).collect(),
            encrypted: false,
            local: is_local,
        };
        for config in self.ipam.config {
            config.add_to(&mut spec)?;
        }
        Ok((spec, ignored))
    }

    fn take_number<T: std::str::FromStr>(&mut self, name: &str) -> Result<Option<T>> {
        let number = self.options.remove(name).map(|text| text.parse());
        let invalid = |_| Error::invalid(format!("invalid value for {name}"));
        number.transpose().map_err(invalid)
    }

    /// Whether an option of the driver `bridge` holds. One that restricts and does not hold is refused.
    fn is_applied_locally(&self, name: &str, value: &str) -> Result<bool> {
        let holds = match name.strip_prefix("com.docker.network.") {
            _ if [NetworkSpec::HOST_BINDING, NetworkSpec::ICC].contains(&name) => true,
            Some("bridge.enable_ip_masquerade") => {
                self.internal || NetworkSpec::boolean(value) == Some(true)
            }
            Some("bridge.inhibit_ipv4") => {
                self.internal || NetworkSpec::boolean(value) == Some(false)
            }
            Some("bridge.gateway_mode_ipv4" | "bridge.gateway_mode_ipv6") => match value {
                "nat-unprotected" => return Ok(false),
                mode => mode == "nat" || (mode == "isolated" && self.internal),
            },
            Some("host_ipv4" | "host_ipv6") => false,
            Some(_) | None => return Ok(false),
        };
        let refusal = || Error::unsupported(format!("netd cannot apply {name}={value}"));
        holds.then_some(true).ok_or_else(refusal)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn wire(request: &Value) -> Result<(NetworkSpec, Vec<String>)> {
        crate::json::read::<Create>(request.to_string().as_bytes())?.wire()
    }

    #[test]
    fn an_option_is_applied_named_or_refused() {
        let ignored = |driver: &str, name: &str, value: &str| {
            let options = json!({format!("com.docker.network.bridge.{name}"): value});
            let wired = wire(&json!({"Driver": driver, "Options": options}));
            wired.ok().map(|(_, ignored)| ignored.len())
        };
        assert_eq!(ignored("bridge", "enable_icc", "false"), Some(0));
        assert_eq!(ignored("overlay", "enable_icc", "false"), Some(0));
        assert_eq!(ignored("bridge", "name", "br0"), Some(1));
        assert_eq!(ignored("bridge", "enable_ip_masquerade", "1"), Some(0));
        assert_eq!(ignored("bridge", "enable_ip_masquerade", "false"), None);
        assert_eq!(ignored("bridge", "gateway_mode_ipv4", "routed"), None);
    }

    #[test]
    fn only_a_local_network_has_any_gateway() {
        let is_taken = |driver: &str, gateway: &str| {
            let config = json!([{"Subnet": "10.1.0.0/24", "Gateway": gateway}]);
            wire(&json!({"Driver": driver, "IPAM": {"Config": config}})).is_ok()
        };
        assert!(is_taken("bridge", "10.1.0.254") && is_taken("overlay", "10.1.0.1"));
        assert!(!is_taken("overlay", "10.1.0.254") && !is_taken("bridge", "10.2.0.1"));
    }
}
