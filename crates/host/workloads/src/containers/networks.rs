//! Networks that only this node has, as they are written down: JSON, in which later releases may add fields.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::SystemTime;

use api::Timestamp;
use api::cluster::{Labels, NetworkSpec};
use ipnetwork::IpNetwork;
use model::{Family, HostNetworks, NetworkName, PerFamily, Vni};
use serde::{Deserialize, Serialize};
use topology::LocalNetwork;
use tracing::error;

/// Behind the names of this node's own networks in its topology: the cluster may have others with the same names, which are one
/// label of DNS.
pub(super) const SUFFIX: &str = ".local";
/// The first number of such a network on the wire; managers give out lower ones.
const FIRST_VNI: i64 = 0xff_0000;
/// Where their subnets come from: 256 of each.
const POOLS: [Ipv4Addr; 3] = [
    Ipv4Addr::new(172, 28, 0, 0),
    Ipv4Addr::new(10, 215, 0, 0),
    Ipv4Addr::new(192, 168, 0, 0),
];
const POOL_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0x6e65, 0x7466, 0, 0, 0, 0, 0);

/// A network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StoredNetwork {
    number: u8,
    pub subnets: Vec<IpNetwork>,
    /// Parts of the subnets for containers that state no address.
    #[serde(default)]
    pub ranges: Vec<IpNetwork>,
    #[serde(default)]
    pub internal: bool,
    #[serde(default)]
    pub labels: Labels,
    /// Options for drivers of Docker, which are kept for its clients.
    #[serde(default)]
    pub driver_options: Labels,
    #[serde(default)]
    pub created: Option<Timestamp>,
    /// Upper bound of its MTU in bytes.
    #[serde(default)]
    pub mtu: Option<u16>,
    /// Kept for clients: any container may be on it.
    #[serde(default)]
    pub attachable: bool,
}

/// All of them, by name.
#[derive(Debug, Default)]
pub(super) struct Networks {
    file: PathBuf,
    all: BTreeMap<String, StoredNetwork>,
}

/// Why there is no such network.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    /// The name is taken.
    #[error("network with name {0} already exists")]
    Taken(String),
    /// The name cannot be one.
    #[error("invalid network name {0:?}: it has 1 to 255 bytes, without `/`, `:` or `,`")]
    Name(String),
    /// An option has a value that it cannot have.
    #[error("invalid value for {0}")]
    Value(String),
    /// A setting means nothing for a network of one node.
    #[error("a network of one node has no {0}")]
    Setting(&'static str),
    /// A subnet is no place for containers.
    #[error("subnet {0} is in use, or too small")]
    Subnet(IpNetwork),
    /// The ranges have no address for a container.
    #[error(
        "--ip-range cannot be used: containers get only the first 65,534 addresses of a subnet, at the same offset for IPv4 and IPv6; choose a range among these addresses"
    )]
    Range,
    /// There is none left.
    #[error("this node has no subnet left for another network")]
    Full,
    /// A container that runs is on it.
    #[error("error while removing network: network {0} has active endpoints")]
    InUse(String),
    /// It cannot be written down.
    #[error("save the network")]
    Write(#[from] io::Error),
}

impl StoredNetwork {
    /// Its number on the wire.
    pub fn vni(&self) -> u32 {
        self.wire().map_or(0, Vni::get)
    }

    fn wire(&self) -> Option<Vni> {
        Vni::try_from(FIRST_VNI + i64::from(self.number)).ok()
    }

    /// Its name in the topology, given the one that users know.
    pub(super) fn topology_name(&self, name: &str) -> NetworkName {
        let named = format!("{name}{SUFFIX}").parse();
        let numbered = |_| format!("{}.-{SUFFIX}", self.number).parse();
        named.or_else(numbered).expect("a number begins a name")
    }

    /// Its own address in each subnet.
    pub fn gateways(&self) -> PerFamily<IpAddr> {
        let mut gateways = self.address(1);
        for subnet in &self.subnets {
            if let Some(stated) = self.option(&format!("{}{subnet}", NetworkSpec::GATEWAY)) {
                gateways.insert(Family::of_subnet(*subnet), stated);
            }
        }
        gateways
    }

    /// The addresses that no container can have.
    pub(super) fn reserved(&self) -> BTreeSet<IpAddr> {
        let keys = self.driver_options.keys();
        let stated = keys.filter_map(|it| it.strip_prefix(NetworkSpec::RESERVED)?.parse().ok());
        let stated = stated.chain(self.subnets.iter().map(IpNetwork::network));
        stated.chain(self.gateways().iter().copied()).collect()
    }

    /// The address of published ports that state none.
    pub(super) fn host_binding(&self) -> Option<IpAddr> {
        self.option(NetworkSpec::HOST_BINDING)
    }

    /// Whether its containers do not reach each other.
    pub(super) fn isolates(&self) -> bool {
        let stated = self.driver_options.get(NetworkSpec::ICC);
        stated.and_then(|it| NetworkSpec::boolean(it)) == Some(false)
    }

    fn option(&self, name: &str) -> Option<IpAddr> {
        self.driver_options.get(name)?.parse().ok()
    }

    fn check(&self) -> Result<(), NetworkError> {
        for (name, value) in &self.driver_options {
            let is_valid = match name.as_str() {
                NetworkSpec::HOST_BINDING => self.host_binding().is_some(),
                NetworkSpec::ICC => NetworkSpec::boolean(value).is_some(),
                name => name.strip_prefix(NetworkSpec::GATEWAY).is_none_or(|text| {
                    let stated = text.parse::<IpNetwork>().ok().zip(self.option(name));
                    stated.is_some_and(|(subnet, gateway)| subnet.contains(gateway))
                }),
            };
            if !is_valid {
                return Err(NetworkError::Value(name.clone()));
            }
        }
        let has_ipv6 = self.subnets.iter().any(IpNetwork::is_ipv6);
        let least = if has_ipv6 { 1280 } else { 576 };
        if self.mtu.is_some_and(|it| it < least) {
            return Err(NetworkError::Value(format!("the MTU: at least {least}")));
        }
        self.assignable().next().ok_or(NetworkError::Range)?;
        Ok(())
    }

    /// As the data plane has it.
    pub(super) fn local(&self) -> Option<LocalNetwork> {
        let mut subnets = PerFamily::default();
        for subnet in &self.subnets {
            subnets.insert(Family::of_subnet(*subnet), *subnet);
        }
        Some(LocalNetwork {
            vni: self.wire()?,
            subnets,
            gateways: self.gateways(),
            internal: self.internal,
            mtu: self.mtu,
        })
    }

    /// The address with this number in each subnet.
    pub(super) fn address(&self, number: u16) -> PerFamily<IpAddr> {
        let mut addresses = PerFamily::default();
        for subnet in &self.subnets {
            let address = match subnet.network() {
                IpAddr::V4(it) => IpAddr::V4((u32::from(it) + u32::from(number)).into()),
                IpAddr::V6(it) => IpAddr::V6((u128::from(it) + u128::from(number)).into()),
            };
            addresses.insert(Family::of(address), address);
        }
        addresses
    }

    /// The number of an address in its subnet.
    pub(super) fn number_of(&self, address: IpAddr) -> Option<u16> {
        let subnet = self.subnets.iter().find(|it| it.contains(address))?;
        let number = match (address, subnet.network()) {
            (IpAddr::V4(it), IpAddr::V4(first)) => u128::from(u32::from(it) - u32::from(first)),
            (IpAddr::V6(it), IpAddr::V6(first)) => u128::from(it) - u128::from(first),
            _ => return None,
        };
        u16::try_from(number).ok()
    }

    /// The numbers for containers that state no address.
    pub(super) fn assignable(&self) -> impl Iterator<Item = u16> {
        let reserved = self.reserved();
        (1..=self.last()).filter(move |number| {
            let addresses = self.address(*number);
            let mut ranges = self.ranges.iter();
            ranges.all(|range| addresses.iter().any(|it| range.contains(*it)))
                && !addresses.iter().any(|it| reserved.contains(it))
        })
    }

    /// The last number that a container can have.
    pub(super) fn last(&self) -> u16 {
        let smallest = self.subnets.iter().map(|subnet| {
            let bits = Family::of_subnet(*subnet).bits() - subnet.prefix();
            // The last address of IPv4 is for all.
            (1_u32 << bits.min(16)).saturating_sub(2)
        });
        let smallest = smallest.min().unwrap_or_default();
        u16::try_from(smallest).unwrap_or(u16::MAX)
    }
}

impl Networks {
    /// Loads the networks. On failure netd still starts, and containers that use one report the
    /// error.
    pub(super) fn load(file: PathBuf) -> Self {
        let read = std::fs::read(&file).and_then(|text| Ok(serde_json::from_slice(&text)?));
        let all = match read {
            Ok(all) => all,
            Err(error) => {
                if error.kind() != io::ErrorKind::NotFound {
                    error!(file = %file.display(), %error, "cannot read this node's networks");
                }
                BTreeMap::new()
            }
        };
        Self { file, all }
    }

    pub(super) const fn all(&self) -> &BTreeMap<String, StoredNetwork> {
        &self.all
    }

    /// The name that users know of a network in the topology.
    pub(super) fn stated_name(&self, network: &NetworkName) -> Option<&String> {
        let mut all = self.all.iter();
        let found = all.find(|(name, it)| it.topology_name(name) == *network);
        found.map(|(name, _)| name)
    }

    /// Creates a network. Its subnets do not overlap `used`, unless they are given.
    pub(super) fn create(
        &mut self,
        spec: NetworkSpec,
        used: &HostNetworks,
    ) -> Result<(), NetworkError> {
        let name = spec.name;
        let is_forbidden = |it: char| it.is_control() || "/:,".contains(it);
        if name.trim().is_empty() || name.len() > 255 || name.contains(is_forbidden) {
            return Err(NetworkError::Name(name));
        }
        if model::spec::policy::refuse([&spec.labels, &spec.driver_options], "").is_err() {
            return Err(NetworkError::Setting("network policy"));
        }
        let has_two = |family| {
            let subnets = spec.subnets.iter().map(|it| Family::of_subnet(it.subnet));
            subnets.filter(|it| *it == family).count() > 1
        };
        let is_special = ["bridge", "default", "host", "none", "ingress"].contains(&name.as_str());
        if is_special || self.all.contains_key(&name) {
            return Err(NetworkError::Taken(name));
        }
        let settings = [
            (spec.ingress, "published ports"),
            (spec.vni.is_some(), "VNI of your choice"),
            (
                Family::ALL.into_iter().any(has_two),
                "second subnet of a family",
            ),
        ];
        if let Some((_, setting)) = settings.iter().find(|(is_set, _)| *is_set) {
            return Err(NetworkError::Setting(setting));
        }
        let own = self.all.values().flat_map(|it| it.subnets.clone());
        let taken = HostNetworks::new(used.iter().chain(own));
        let mut subnets: Vec<IpNetwork> = spec.subnets.iter().map(|it| it.subnet).collect();
        for subnet in &subnets {
            let bits = Family::of_subnet(*subnet).bits() - subnet.prefix();
            if bits < 3 || taken.conflicting(*subnet).is_some() {
                return Err(NetworkError::Subnet(*subnet));
            }
        }
        let numbers = || 0..=u8::MAX;
        let is_free = |number: &u8| !self.all.values().any(|it| it.number == *number);
        let number = numbers().find(is_free).ok_or(NetworkError::Full)?;
        let has = |subnets: &[IpNetwork], family| {
            subnets.iter().any(|it| Family::of_subnet(*it) == family)
        };
        if !has(&subnets, Family::V4) {
            let candidates = POOLS.iter().flat_map(|pool| {
                let [a, b, ..] = pool.octets();
                numbers().filter_map(move |it| IpNetwork::new([a, b, it, 0].into(), 24).ok())
            });
            let mut free = candidates.filter(|it| taken.overlapping(*it).is_none());
            subnets.push(free.next().ok_or(NetworkError::Full)?);
        }
        if spec.ipv6 && !has(&subnets, Family::V6) {
            let address = u128::from(POOL_V6) + (u128::from(number) << 64);
            subnets.extend(IpNetwork::new(IpAddr::V6(address.into()), 64));
        }
        let network = StoredNetwork {
            number,
            subnets,
            ranges: spec.subnets.iter().filter_map(|it| it.range).collect(),
            internal: spec.internal,
            labels: spec.labels,
            driver_options: spec.driver_options,
            created: Some(SystemTime::now().into()),
            mtu: spec.mtu,
            attachable: spec.attachable,
        };
        network.check()?;
        self.all.insert(name.clone(), network);
        if let Err(error) = self.save() {
            self.all.remove(&name);
            return Err(error.into());
        }
        Ok(())
    }

    /// Removes a network; false if there is none of this name.
    pub(super) fn remove(&mut self, name: &str) -> io::Result<bool> {
        let is_there = self.all.remove(name).is_some();
        if is_there {
            self.save()?;
        }
        Ok(is_there)
    }

    fn save(&self) -> io::Result<()> {
        let (Some(directory), Some(name)) = (self.file.parent(), self.file.file_name()) else {
            return Err(io::ErrorKind::InvalidFilename.into());
        };
        if self.all.is_empty() {
            return std::fs::remove_file(&self.file);
        }
        std::fs::create_dir_all(directory)?;
        super::record::write(directory, (&name.to_string_lossy(), true), &self.all)?;
        std::fs::File::open(directory)?.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(name: &str) -> NetworkSpec {
        NetworkSpec {
            name: name.to_owned(),
            ..NetworkSpec::default()
        }
    }

    #[test]
    fn networks_have_subnets_that_nobody_uses_and_are_remembered() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("networks.json");
        let mut networks = Networks::load(file.clone());
        let used = HostNetworks::new(["172.28.0.0/24".parse().unwrap()]);
        networks.create(spec("app"), &used).unwrap();
        let six = NetworkSpec {
            ipv6: true,
            ..spec("six")
        };
        networks.create(six, &used).unwrap();
        let subnets = |name: &str| {
            let all = Networks::load(file.clone());
            let subnets = all.all()[name].subnets.iter();
            subnets.map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(subnets("app"), ["172.28.1.0/24"]);
        assert_eq!(subnets("six"), ["172.28.2.0/24", "fd00:6e65:7466:1::/64"]);
        let app = &networks.all()["app"];
        assert_eq!(app.address(2).v4.unwrap().to_string(), "172.28.1.2");
        assert_eq!((app.last(), app.vni()), (254, 0xff_0000));
        assert_eq!(app.number_of("172.28.1.7".parse().unwrap()), Some(7));
        assert_eq!(app.number_of("172.28.2.7".parse().unwrap()), None);
        let six = &networks.all()["six"];
        assert_eq!(
            six.number_of("fd00:6e65:7466:1::9".parse().unwrap()),
            Some(9)
        );
        assert!(networks.remove("app").unwrap() && !networks.remove("app").unwrap());
    }

    #[test]
    fn no_container_gets_the_gateway_or_an_auxiliary_address() {
        let directory = tempfile::tempdir().unwrap();
        let mut networks = Networks::load(directory.path().join("n.json"));
        let text = r#"{"Name": "my net", "Subnets": [{"Subnet": "10.1.0.0/29"}],
            "DriverOptions": {"netd.gateway.10.1.0.0/29": "10.1.0.6", "netd.reserved.10.1.0.2": "router"}}"#;
        let spec = serde_json::from_str(text).unwrap();
        networks.create(spec, &HostNetworks::default()).unwrap();
        let network = &networks.all()["my net"];
        assert_eq!(network.assignable().collect::<Vec<_>>(), [1, 3, 4, 5]);
        let name = network.topology_name("my net");
        assert_eq!(networks.stated_name(&name).unwrap(), "my net");
    }

    #[test]
    fn what_cannot_be_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let mut networks = Networks::load(directory.path().join("n.json"));
        let used = HostNetworks::default();
        networks.create(spec("app"), &used).unwrap();
        let mut refused = |spec| networks.create(spec, &used).unwrap_err().to_string();
        assert!(refused(spec("app")).contains("already exists"));
        assert!(refused(spec("host")).contains("already exists"));
        assert!(!refused(spec("a/b")).contains("exists"));
        let mut icc = spec("x");
        let option = (NetworkSpec::ICC.to_owned(), "never".to_owned());
        icc.driver_options.extend([option]);
        assert!(refused(icc).starts_with("invalid value"));
        let vni = NetworkSpec {
            vni: Some(7),
            ..spec("x")
        };
        assert!(refused(vni).ends_with("no VNI of your choice"));
        let taken = api::cluster::SubnetSpec {
            subnet: "172.28.0.0/16".parse().unwrap(),
            range: None,
        };
        let taken = NetworkSpec {
            subnets: vec![taken],
            ..spec("x")
        };
        assert!(refused(taken).contains("is in use"));
    }
}
