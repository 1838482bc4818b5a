//! Reads and writes the contents of the maps.

use std::collections::{BTreeMap, BTreeSet};

use abi::hash::murmur3_32;
use abi::{Address, Algorithm, Flow, FlowKey, Service, Vtep, delivery};

use super::flows::{clock_ns, source_node};
use super::mapping::Ranges;
use super::maps::Maps;
use super::table::{Plain, Table, TableError};
use crate::backend_table::BackendTable;
use crate::names::LinkName;
use crate::plan::{Purge, TableChange};
use crate::tables::{Balancer, FrontendKey, HasIfindex, LinkRef, Linked, TableLocation, Tables};

/// Interface names by index.
pub(crate) type LinkNames = BTreeMap<u32, LinkName>;

/// A map update failed; earlier batches were written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ContentsError {
    #[error(transparent)]
    Table(#[from] TableError),
    /// An entry refers to an interface that could not be created.
    #[error("interface {0} does not exist")]
    MissingInterface(String),
}

impl Maps {
    /// Reads all maps that user space writes.
    pub(crate) fn observe(
        &self,
        names: &LinkNames,
    ) -> Result<(Tables, BTreeMap<FrontendKey, TableLocation>), TableError> {
        let settings = self
            .settings
            .get(&0)?
            .filter(|s| *s != abi::Settings::default());
        let used = |(_, vtep): &(u32, Vtep)| !vtep.address.is_unspecified();
        // Packets from a node without an inverse entry are dropped: treat the node as unknown, so
        // that it is written again.
        let inverse: BTreeMap<Address, u32> = self.vtep_ids.entries()?.into_iter().collect();
        let whole = |(number, vtep): &(u32, Vtep)| {
            *number == 0 || inverse.get(&vtep.address) == Some(number)
        };
        let vteps = self.vteps.entries()?.into_iter();
        let vteps = vteps.filter(used).filter(whole);
        let tunnels = self.tunnels.entries()?.into_iter();
        let tunnels = tunnels
            .filter(|(number, address)| *number == 0 || inverse.get(address) == Some(number));
        let ifaces = self.ifaces.entries()?.into_iter();
        let addresses = self.addresses.entries()?.into_iter();
        let endpoints = self.endpoints.entries()?.into_iter();
        let (frontends, table_locations) = self.frontends()?;
        let tables = Tables {
            settings: settings.map(|settings| local(settings, names)),
            vteps: vteps
                .map(|(number, vtep)| (number, local(vtep, names)))
                .collect(),
            masquerade: self.masquerade.get(&0)?.unwrap_or_default(),
            networks: self.networks.entries()?.into_iter().collect(),
            encrypted: self.encrypted.entries()?.into_iter().collect(),
            tunnels: tunnels.collect(),
            netns: self.netns.entries()?.into_iter().collect(),
            ifaces: ifaces
                .map(|(index, iface)| (link(index, names), iface))
                .collect(),
            addresses: addresses
                .map(|(address, index)| (address, link(index, names)))
                .collect(),
            endpoints: endpoints
                .map(|(key, value)| (key, local(value, names)))
                .collect(),
            backends: self.backends.entries()?.into_iter().collect(),
            allowed: self.allowed.entries()?.into_iter().map(|it| it.0).collect(),
            identities: self.identities.entries()?.into_iter().collect(),
            rules: self.rules.entries()?.into_iter().map(|it| it.0).collect(),
            prefixes: self.prefixes.entries()?.into_iter().collect(),
            cursors: keys(&self.cursors)?,
            loads: keys(&self.loads)?,
            frontends,
        };
        Ok((tables, table_locations))
    }

    pub(super) fn frontends(&self) -> Result<(Frontends, TableLocations), TableError> {
        let inside = self.services.entries()?.into_iter();
        let outside = self.published.entries()?.into_iter();
        let all = Vec::from_iter(
            inside
                .map(|(key, value)| (FrontendKey::Service(key), value))
                .chain(outside.map(|(key, value)| (FrontendKey::Published(key), value))),
        );
        let entries = all
            .iter()
            .map(|(_, it)| TableLocation::of(it).range().len());
        let picks = Ranges::new(&self.backend_tables, entries.sum());
        let (mut frontends, mut table_locations) = (BTreeMap::new(), BTreeMap::new());
        let mut read = BTreeMap::new();
        for (key, value) in all {
            let place = TableLocation::of(&value);
            table_locations.insert(key, place);
            frontends
                .extend(Self::balance(&picks, &value, &mut read)?.map(|balance| (key, balance)));
        }
        Ok((frontends, table_locations))
    }

    /// `None` for a value that no build of this layout writes: it will be overwritten. `read` holds
    /// the tables read so far, by offset and length.
    fn balance(
        picks: &Ranges<'_>,
        value: &Service,
        read: &mut BTreeMap<(u32, u32), BackendTable>,
    ) -> Result<Option<Balancer>, TableError> {
        let Some(algorithm) = Algorithm::from_u32(value.algorithm) else {
            return Ok(None);
        };
        let place = TableLocation::of(value);
        let backend_table = if place.range().is_empty() {
            Vec::from_iter(value.inline.into_iter().take(place.length as usize)).into()
        } else if let Some(table) = read.get(&(place.offset, place.length)) {
            table.clone()
        } else {
            let table = BackendTable::from(picks.read(place.range())?);
            read.insert((place.offset, place.length), table.clone());
            table
        };
        Ok(Some(Balancer {
            service: value.id,
            algorithm,
            flags: value.flags,
            affinity_seconds: value.affinity_seconds,
            backend_table,
        }))
    }

    /// Applies one change. `index` holds the node's interface indexes, `seed` differs between
    /// nodes.
    pub(crate) fn apply(
        &self,
        change: &TableChange,
        index: &BTreeMap<LinkName, u32>,
        seed: u32,
    ) -> Result<(), ContentsError> {
        match change {
            TableChange::PutSettings(settings) => {
                Ok(self.settings.put(&0, &numbered(settings, index)?)?)
            }
            TableChange::PutMasquerade(ports) => Ok(self.masquerade.put(&0, ports)?),
            TableChange::PutVteps(vteps) => self.put_vteps(vteps, index),
            TableChange::RemoveVteps(vteps) => Ok(self.remove_vteps(vteps)?),
            TableChange::PutNetworks(networks) => Ok(self.networks.put_all(networks)?),
            TableChange::RemoveNetworks(keys) => Ok(self.networks.remove_all(keys).map(drop)?),
            TableChange::PutTunnels(tunnels) => Ok(self.put_tunnels(tunnels)?),
            TableChange::RemoveTunnels(tunnels) => Ok(self.remove_tunnels(tunnels)?),
            TableChange::PutEncrypted(networks) => Ok(self.encrypted.put_all(networks)?),
            TableChange::RemoveEncrypted(keys) => Ok(self.encrypted.remove_all(keys).map(drop)?),
            TableChange::PutIfaces(ifaces) => self.invalidating(|| {
                each(ifaces, |(link, iface)| {
                    Ok(self.ifaces.put(&number(link, index)?, iface)?)
                })
            }),
            TableChange::RemoveIfaces(links) => self.invalidating(|| {
                each(links, |link| {
                    Ok(self.ifaces.remove(&number(link, index)?).map(drop)?)
                })
            }),
            TableChange::PutAddresses(addresses) => each(addresses, |(address, link)| {
                Ok(self.addresses.put(address, &number(link, index)?)?)
            }),
            TableChange::RemoveAddresses(keys) => Ok(self.addresses.remove_all(keys).map(drop)?),
            TableChange::PutEndpoints(endpoints) => {
                self.invalidating(|| self.put_endpoints(endpoints, index))
            }
            TableChange::RemoveEndpoints(keys) => {
                self.invalidating(|| Ok(self.endpoints.remove_all(keys).map(drop)?))
            }
            TableChange::PutLoads(ids) => Ok(self.loads.put_all(&defaults(ids))?),
            TableChange::RemoveLoads(ids) => Ok(self.loads.remove_all(ids).map(drop)?),
            TableChange::PutBackends(backends) => Ok(self.backends.put_all(backends)?),
            TableChange::RemoveBackends(ids) => Ok(self.backends.remove_all(ids).map(drop)?),
            TableChange::PutCursors(ids) => {
                // Nodes start at different backends, otherwise the first backend would get the
                // first client of every node.
                let start = |id: &u32| (*id, murmur3_32(&id.to_le_bytes(), seed));
                Ok(self
                    .cursors
                    .put_all(&ids.iter().map(start).collect::<Vec<_>>())?)
            }
            TableChange::RemoveCursors(ids) => Ok(self.cursors.remove_all(ids).map(drop)?),
            TableChange::WriteBackendTables(backend_table) => {
                Ok(self.write_backend_tables(backend_table)?)
            }
            TableChange::PutFrontends(frontends) => {
                self.invalidating(|| Ok(self.put_frontends(frontends)?))
            }
            TableChange::PutAllowed(keys) => {
                let entries: Vec<_> = keys.iter().map(|key| (*key, 1)).collect();
                Ok(self.allowed.put_all(&entries)?)
            }
            TableChange::RemoveAllowed(keys) => Ok(self.allowed.remove_all(keys).map(drop)?),
            TableChange::PutRules(keys) => {
                let entries: Vec<_> = keys
                    .iter()
                    .map(|key| (*key, abi::RuleKey::UNUSED))
                    .collect();
                Ok(self.rules.put_all(&entries)?)
            }
            TableChange::RemoveRules(keys) => Ok(self.rules.remove_all(keys).map(drop)?),
            TableChange::PutPrefixes(all) => Ok(self.prefixes.put_all(all)?),
            TableChange::RemovePrefixes(keys) => Ok(self.prefixes.remove_all(keys).map(drop)?),
            TableChange::PutIdentities(all) => Ok(self.identities.put_all(all)?),
            TableChange::RemoveIdentities(keys) => {
                Ok(self.identities.remove_all(keys).map(drop)?)
            }
            TableChange::PutNetns(namespaces) => Ok(self.netns.put_all(namespaces)?),
            TableChange::RemoveNetns(cookies) => Ok(self.netns.remove_all(cookies).map(drop)?),
            TableChange::RemoveFrontends(keys) => {
                self.invalidating(|| Ok(self.remove_frontends(keys)?))
            }
            TableChange::PurgeFlows(purge) => Ok(self.purge(purge)?),
        }
    }

    /// Changes interfaces, endpoints or frontends and invalidates the entries that the programs
    /// have cached.
    fn invalidating(
        &self,
        change: impl FnOnce() -> Result<(), ContentsError>,
    ) -> Result<(), ContentsError> {
        let result = change();
        // After a failure, too: part of the change may have been written.
        self.changed.put(&0, &clock_ns())?;
        result
    }

    /// The node first, then its inverse: an accepted packet must find the node that it came from.
    fn put_vteps(
        &self,
        vteps: &[(u32, Linked<Vtep>)],
        index: &BTreeMap<LinkName, u32>,
    ) -> Result<(), ContentsError> {
        let slot = |(number, vtep): &(u32, Linked<Vtep>)| {
            // The uplink has disappeared: use the VXLAN device until the next pass finds another
            // route.
            let vtep = numbered(vtep, index).unwrap_or(Vtep {
                address: vtep.value.address,
                flags: vtep.value.flags & abi::vtep::ENCRYPTED,
                ..Vtep::default()
            });
            (*number, vtep)
        };
        let slots: Vec<(u32, Vtep)> = vteps.iter().map(slot).collect();
        self.vteps.put_all(&slots)?;
        let others = slots.iter().filter(|(number, _)| *number != 0);
        let inverse: Vec<(Address, u32)> = others.map(|(n, vtep)| (vtep.address, *n)).collect();
        Ok(self.vtep_ids.put_all(&inverse)?)
    }

    fn remove_vteps(&self, vteps: &[(u32, Address)]) -> Result<(), TableError> {
        let addresses: Vec<Address> = vteps.iter().map(|(_, address)| *address).collect();
        self.vtep_ids.remove_all(&addresses)?;
        let empty: Vec<(u32, Vtep)> = vteps
            .iter()
            .map(|(number, _)| (*number, Vtep::default()))
            .collect();
        self.vteps.put_all(&empty)
    }

    /// Adds the inverse entries as well.
    fn put_tunnels(&self, tunnels: &[(u32, Address)]) -> Result<(), TableError> {
        for (number, address) in tunnels {
            let former = self.tunnels.get(number)?.filter(|it| it != address);
            if let Some(former) = former {
                self.vtep_ids.remove(&former)?;
            }
        }
        self.tunnels.put_all(tunnels)?;
        let others = tunnels.iter().filter(|(number, _)| *number != 0);
        let inverse: Vec<(Address, u32)> = others.map(|(number, it)| (*it, *number)).collect();
        self.vtep_ids.put_all(&inverse)
    }

    fn remove_tunnels(&self, tunnels: &[(u32, Address)]) -> Result<(), TableError> {
        let (numbers, addresses): (Vec<u32>, Vec<Address>) = tunnels.iter().copied().unzip();
        self.vtep_ids.remove_all(&addresses)?;
        self.tunnels.remove_all(&numbers).map(drop)
    }

    fn put_endpoints(
        &self,
        endpoints: &[(abi::EndpointKey, Linked<abi::Endpoint>)],
        index: &BTreeMap<LinkName, u32>,
    ) -> Result<(), ContentsError> {
        let mut missing = Ok(());
        let mut entries = Vec::with_capacity(endpoints.len());
        for (key, endpoint) in endpoints {
            match numbered(endpoint, index) {
                Ok(value) => entries.push((*key, value)),
                Err(error) => missing = Err(error),
            }
        }
        self.endpoints.put_all(&entries)?;
        missing
    }

    fn write_backend_tables(&self, backend_table: &[(u32, Vec<u32>)]) -> Result<(), TableError> {
        let picks = Ranges::new(
            &self.backend_tables,
            backend_table.iter().map(|it| it.1.len()).sum(),
        );
        backend_table
            .iter()
            .try_for_each(|(offset, ids)| picks.write(*offset, ids))
    }

    fn put_frontends(&self, frontends: &[(FrontendKey, Service)]) -> Result<(), TableError> {
        let (mut inside, mut outside) = (Vec::new(), Vec::new());
        for (key, value) in frontends {
            match key {
                FrontendKey::Service(key) => inside.push((*key, *value)),
                FrontendKey::Published(key) => outside.push((*key, *value)),
            }
        }
        self.services.put_all(&inside)?;
        self.published.put_all(&outside)
    }

    fn remove_frontends(&self, keys: &[FrontendKey]) -> Result<(), TableError> {
        let (mut inside, mut outside) = (Vec::new(), Vec::new());
        for key in keys {
            match key {
                FrontendKey::Service(key) => inside.push(*key),
                FrontendKey::Published(key) => outside.push(*key),
            }
        }
        self.published.remove_all(&outside)?;
        self.services.remove_all(&inside).map(drop)
    }

    fn purge(&self, purge: &Purge) -> Result<(), TableError> {
        let mut own = BTreeSet::new();
        if !purge.vteps.is_empty() {
            own.extend(self.addresses.entries()?.into_iter().map(|it| it.0));
        }
        let concerned = |(key, flow): &(FlowKey, Flow)| concerns(purge, &own, key, flow);
        for table in [&self.flows, &self.embryos] {
            let gone: Vec<(FlowKey, Flow)> =
                table.entries()?.into_iter().filter(concerned).collect();
            self.remove_flows(table, &gone)?;
        }
        Ok(())
    }
}

pub(super) type Frontends = BTreeMap<FrontendKey, Balancer>;
pub(super) type TableLocations = BTreeMap<FrontendKey, TableLocation>;

/// A flow that has entered through another node, to one of this node's `own` addresses, has a floating one. It outlives that node.
fn concerns(purge: &Purge, own: &BTreeSet<Address>, key: &FlowKey, flow: &Flow) -> bool {
    let endpoint = |address| {
        purge.endpoints.contains(&abi::EndpointKey {
            net: key.net,
            address,
        })
    };
    let through = matches!(flow.delivery.kind, delivery::TUNNEL | delivery::MESH)
        && purge.vteps.contains(&flow.delivery.target);
    let from = source_node(key, flow).is_some_and(|node| purge.vteps.contains(&node));
    let dialled = if key.side == abi::Side::Reverse as u8 {
        flow.peer
    } else {
        key.server
    };
    let floats = from && flow.backend != 0 && own.contains(&dialled);
    purge.backends.contains(&flow.backend)
        || endpoint(key.client)
        || endpoint(key.server)
        || (through || from) && !floats
}

fn link(index: u32, names: &LinkNames) -> LinkRef {
    names
        .get(&index)
        .map_or(LinkRef::Gone(index), |name| LinkRef::Named(name.clone()))
}

fn local<T: HasIfindex>(value: T, names: &LinkNames) -> Linked<T> {
    let index = value.ifindex();
    Linked {
        link: (index != 0).then(|| link(index, names)),
        value: value.with_ifindex(0),
    }
}

fn number(link: &LinkRef, index: &BTreeMap<LinkName, u32>) -> Result<u32, ContentsError> {
    match link {
        LinkRef::Gone(number) => Ok(*number),
        LinkRef::Named(name) => index
            .get(name)
            .copied()
            .ok_or_else(|| ContentsError::MissingInterface(name.to_string())),
    }
}

fn numbered<T: HasIfindex>(
    local: &Linked<T>,
    index: &BTreeMap<LinkName, u32>,
) -> Result<T, ContentsError> {
    let number = local
        .link
        .as_ref()
        .map(|link| number(link, index))
        .transpose()?;
    Ok(local.value.with_ifindex(number.unwrap_or(0)))
}

/// Processes all items; returns the last error.
fn each<T>(
    items: &[T],
    act: impl Fn(&T) -> Result<(), ContentsError>,
) -> Result<(), ContentsError> {
    let mut result = Ok(());
    for item in items {
        result = act(item).and(result);
    }
    result
}

fn keys<V: Plain>(table: &Table<u32, V>) -> Result<BTreeSet<u32>, TableError> {
    Ok(table.entries()?.into_iter().map(|(key, _)| key).collect())
}

fn defaults<V: Default>(ids: &[u32]) -> Vec<(u32, V)> {
    ids.iter().map(|id| (*id, V::default())).collect()
}
