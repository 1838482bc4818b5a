//! One modelled node: its settings, its kernel, and what its netd knows.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::edge::{
    Eligible, Floating, HostAddress, HostAddresses, Interface, InterfaceChoice, InterfaceError,
};
use model::{NodeName, Sources};

use crate::floating::{
    Claim, Election, Keeper, Members, Observation, Placement, PublishedService, Standbys, Wanted,
};
use crate::{Liveness, Table, Tables};

/// A floating address in the subnet of gossip.
pub(super) const LOCAL: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 50));
/// A floating address on the second link.
pub(super) const PUBLIC: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 51, 100, 50));
/// A floating address in no subnet.
pub(super) const ROUTED: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 50));

/// The behaviour of an `address_hook`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Succeeds,
    Fails,
    Hangs,
}

pub(super) struct Machine {
    pub(super) name: NodeName,
    /// The last byte of its addresses.
    number: u8,
    pub(super) address: IpAddr,
    pub(super) spec: Floating,
    pub(super) is_removed: bool,
    pub(super) is_leaving: bool,
    pub(super) clients: Sources,
    pub(super) serves_mesh: bool,
    pub(super) hook: Option<Program>,
    pub(super) has_tasks: bool,
    pub(super) has_carrier: bool,
    pub(super) has_power: bool,
    pub(super) refuses_leases: bool,
    /// The time for which a new netd takes part in gossip before its first round.
    pub(super) startup: Duration,
    pub(super) mac: [u8; 6],
    /// The time at which the kernel removes the address.
    pub(super) lease: Option<Instant>,
    /// Its records. Their versions go on through restarts.
    pub(super) table: Arc<Table>,
    pub(super) stored: Eligible,
    /// The input of its keeper.
    pub(super) standbys: Standbys,
    pub(super) keeper: Option<Keeper>,
    pub(super) daemon: Option<Daemon>,
}

pub(super) struct Daemon {
    pub(super) election: Election,
    pub(super) tables: Tables,
    pub(super) liveness: BTreeMap<NodeName, Liveness>,
    /// For each node that is alive to it, the time at which it is declared dead without further contact.
    pub(super) deadlines: BTreeMap<usize, Instant>,
}

impl Daemon {
    pub(super) fn members(&self) -> Members {
        Members {
            tables: self.tables.clone(),
            liveness: Arc::new(self.liveness.clone().into()),
        }
    }
}

impl Machine {
    pub(super) fn new(index: usize) -> Self {
        let number = u8::try_from(index).unwrap() + 1;
        Self {
            name: format!("n{index}").parse().unwrap(),
            number,
            address: LOCAL,
            spec: Floating::default(),
            is_removed: false,
            is_leaving: false,
            clients: Sources::default(),
            serves_mesh: true,
            hook: None,
            has_tasks: true,
            has_carrier: true,
            has_power: true,
            refuses_leases: false,
            startup: Duration::ZERO,
            mac: [2, 0, 0, 0, 0, number],
            lease: None,
            table: Arc::default(),
            stored: Eligible::default(),
            standbys: Standbys::default(),
            keeper: None,
            daemon: None,
        }
    }

    pub(super) fn exclude(&mut self, reason: &str) {
        self.spec.exclusion = Some(reason.to_owned());
    }

    pub(super) fn underlay(&self) -> IpAddr {
        [192, 0, 2, self.number].into()
    }

    pub(super) fn public(&self) -> IpAddr {
        [198, 51, 100, self.number].into()
    }

    pub(super) fn has_address(&self, now: Instant) -> bool {
        self.lease.is_some_and(|end| now < end)
    }

    pub(super) fn claim(&self) -> Option<Claim> {
        Claim::read(&self.table, &Claim::key(self.address))
    }

    pub(super) fn wanted(&self) -> Wanted {
        let addresses = (!self.is_removed).then(|| (self.address, self.spec.clone()));
        Wanted {
            node: self.name.clone(),
            addresses: addresses.into_iter().collect(),
            answered: [self.address].into(),
            underlay: Some(self.underlay()),
            clients: self.clients.clone(),
            serves_mesh: self.serves_mesh,
            is_leaving: self.is_leaving,
        }
    }

    pub(super) fn observe(
        &self,
        choices: BTreeSet<InterfaceChoice>,
        layout: Layout,
        now: Instant,
    ) -> Observation {
        let own = [(2, self.underlay()), (3, self.public())].map(|(index, own)| HostAddress {
            index,
            network: format!("{own}/24").parse().unwrap(),
            is_global: true,
            is_preferred: true,
        });
        let interface = |index: u32| {
            let name = ["lo", "eth0", "pub"][index as usize - 1].to_owned();
            let mac = (index > 1).then_some(self.mac);
            if mac.is_some() && !self.has_carrier {
                return Err(InterfaceError::NoCarrier(name));
            }
            Ok(Interface { index, name, mac })
        };
        let find = |choice: &InterfaceChoice| match choice {
            InterfaceChoice::Named(name) if name == "lo" => interface(1),
            InterfaceChoice::Named(name) => Err(InterfaceError::Missing(name.clone())),
            InterfaceChoice::Subnet(address) => {
                let subnet = own.iter().find(|own| own.network.contains(*address));
                interface(subnet.ok_or(InterfaceError::NoSubnet)?.index)
            }
        };
        let leased = self.has_address(now).then_some((self.address, 2));
        Observation {
            interfaces: choices
                .into_iter()
                .map(|choice| (choice.clone(), find(&choice)))
                .collect(),
            addresses: HostAddresses {
                leased: leased.into_iter().collect(),
                own: own.into(),
            },
            placement: Some(Arc::new(layout)),
            ports: None,
        }
    }
}

/// Each node's underlay address, and whether it has a task of the only service.
#[derive(Debug)]
pub(super) struct Layout(BTreeMap<NodeName, (IpAddr, bool)>);

impl Layout {
    pub(super) fn of(machines: &[Machine]) -> Self {
        let entry = |node: &Machine| (node.name.clone(), (node.underlay(), node.has_tasks));
        Self(machines.iter().map(entry).collect())
    }
}

impl Placement for Layout {
    fn nodes(&self) -> Vec<&NodeName> {
        self.0.keys().collect()
    }

    fn underlay(&self, node: &NodeName) -> Option<IpAddr> {
        Some(self.0.get(node)?.0)
    }

    fn ingress_addresses(&self, _: &NodeName) -> Vec<IpAddr> {
        vec![[10, 201, 0, 2].into()]
    }

    fn has_tasks(&self, node: &NodeName) -> bool {
        self.0[node].1
    }

    fn published(&self) -> Vec<PublishedService<'_>> {
        let backends = self.0.keys().filter(|node| self.has_tasks(node));
        vec![PublishedService {
            name: "web",
            has_ingress_port: true,
            backends: backends.collect(),
        }]
    }
}
