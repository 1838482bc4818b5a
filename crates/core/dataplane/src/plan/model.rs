//! A model of the kernel that applies changes, and panics on those that the real kernel would
//! reject or that would disrupt traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use abi::{Backend, Endpoint, EndpointKey, Iface, PublishedKey, Service, Settings, service_flag};

use super::{Change, EndChange, EndRef, Observed, Side, TableChange, new_pair};
use crate::kernel_state::{End, Hook, KernelState, Namespace, Pair, Program, SocketHook, Tunnel};
use crate::names::LinkName;
use crate::tables::{Balancer, FrontendKey, HasIfindex, LinkRef, Linked, TableLocation, Tables};

pub(super) const PICKS: u32 = 65_536;

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    kernel_state: KernelState,
    touched: BTreeSet<PathBuf>,
    links: BTreeMap<LinkName, u32>,
    last_link: u32,
    hooks: BTreeSet<(u32, Program)>,
    settings: Option<Settings>,
    ifaces: BTreeMap<u32, Iface>,
    addresses: BTreeMap<abi::Address, u32>,
    endpoints: BTreeMap<EndpointKey, Endpoint>,
    backends: BTreeMap<u32, Backend>,
    frontends: BTreeMap<FrontendKey, Service>,
    backend_table: BTreeMap<u32, u32>,
    original_sysctls: BTreeMap<String, String>,
    /// One flow to each backend and one from each endpoint, with their locations when the flow
    /// began.
    flows: (BTreeMap<u32, Backend>, BTreeMap<EndpointKey, Endpoint>),
}

impl Model {
    /// A node with these host interfaces.
    pub(super) fn new(uplinks: &[LinkName]) -> Self {
        let mut model = Self::default();
        for name in uplinks {
            model.add_link(name);
        }
        model
    }

    pub(super) fn observe(&self) -> Observed {
        let link = |number: &u32| {
            let name = self.links.iter().find(|(_, other)| *other == number);
            name.map_or(LinkRef::Gone(*number), |(name, _)| {
                LinkRef::Named(name.clone())
            })
        };
        let mut kernel_state = self.kernel_state.clone();
        kernel_state.hooks = self
            .hooks
            .iter()
            .map(|(n, program)| Hook {
                link: link(n),
                program: *program,
            })
            .collect();
        kernel_state.tables = Tables {
            settings: self.settings.map(|settings| local(settings, link)),
            ifaces: self
                .ifaces
                .iter()
                .map(|(n, iface)| (link(n), *iface))
                .collect(),
            addresses: self.addresses.iter().map(|(a, n)| (*a, link(n))).collect(),
            endpoints: self
                .endpoints
                .iter()
                .map(|(k, e)| (*k, local(*e, link)))
                .collect(),
            backends: self.backends.clone(),
            frontends: self
                .frontends
                .iter()
                .map(|(k, s)| (*k, self.balance(s)))
                .collect(),
            ..kernel_state.tables
        };
        Observed {
            kernel_state,
            table_locations: self
                .frontends
                .iter()
                .map(|(key, service)| (*key, TableLocation::of(service)))
                .collect(),
            table_capacity: PICKS,
            touched: self.touched.clone(),
            indexes: self.links.clone(),
            ..Observed::default()
        }
    }

    fn balance(&self, service: &Service) -> Balancer {
        let place = TableLocation::of(service);
        let backend_table: Vec<u32> = if place.range().is_empty() {
            service
                .inline
                .iter()
                .copied()
                .take(service.table_length as usize)
                .collect()
        } else {
            place.range().map(|at| self.backend_table[&at]).collect()
        };
        let algorithm = abi::Algorithm::from_u32(service.algorithm).unwrap();
        Balancer {
            service: service.id,
            algorithm,
            flags: service.flags,
            affinity_seconds: service.affinity_seconds,
            backend_table: backend_table.into(),
        }
    }

    pub(super) fn apply(&mut self, change: &Change) {
        self.change(change);
        self.check(change);
    }

    /// Checks that no flow leads to a removed or moved object.
    pub(super) fn check_flows(&self) {
        for (id, then) in &self.flows.0 {
            let now = self
                .backends
                .get(id)
                .expect("a flow to a backend that is gone");
            let place = |b: &Backend| (b.net, b.address, b.port, b.vtep);
            assert_eq!(place(now), place(then), "a flow to where the backend was");
        }
        for (key, then) in &self.flows.1 {
            let now = self
                .endpoints
                .get(key)
                .expect("a flow of an endpoint that is gone");
            let place = |e: &Endpoint| (e.ifindex, e.vtep, e.mac, e.kind);
            assert_eq!(place(now), place(then), "a flow of where the endpoint was");
        }
    }

    /// Removes stale flows, like a new process does.
    pub(super) fn sweep(&mut self) {
        let place = |b: &Backend| (b.net, b.address, b.port, b.vtep);
        let backends = &self.backends;
        self.flows
            .0
            .retain(|id, then| backends.get(id).map(place) == Some(place(then)));
        self.flows.1.clear();
    }

    /// Adds the flows that end together with their backend or endpoint.
    pub(super) fn begin_flows(&mut self) {
        self.flows = (self.backends.clone(), self.endpoints.clone());
    }

    /// Checks the invariants that traffic needs between any two changes.
    fn check(&self, after: &Change) {
        for service in self.frontends.values() {
            for id in self.balance(service).backends() {
                assert!(
                    self.backends.contains_key(&id),
                    "a pick of nobody after {after:?}"
                );
            }
        }
        for backend in self.backends.values() {
            let known = self.kernel_state.tables.vteps.contains_key(&backend.vtep);
            assert!(known, "a backend on no node after {after:?}");
        }
        if let Change::Configure {
            end,
            change: EndChange::Up,
        } = after
        {
            let number = self.links[&end.pair];
            assert!(
                self.hooks.contains(&(number, Program::FromTask)),
                "up without its program"
            );
            assert!(
                self.ifaces.contains_key(&number),
                "up before its program knows it"
            );
        }
    }

    fn change(&mut self, change: &Change) {
        match change {
            Change::SetSysctl { key, value } => {
                self.original_sysctls.entry(key.clone()).or_default();
                self.kernel_state.sysctls.insert(key.clone(), value.clone());
            }
            Change::RestoreSysctl { key } => {
                assert!(self.original_sysctls.remove(key).is_some());
                self.kernel_state.sysctls.remove(key);
            }
            Change::CreateTunnel { name, tunnel } => self.create_tunnel(name, *tunnel),
            Change::SetTunnelMtu { mtu, .. } => {
                self.kernel_state.tunnel.as_mut().unwrap().1.mtu = *mtu
            }
            Change::SetTunnelUp { .. } => self.kernel_state.tunnel.as_mut().unwrap().1.up = true,
            Change::CreatePair { name, pair } => self.create_pair(name, pair),
            Change::DeleteLink { name } => self.delete_link(name),
            Change::Configure { end, change } => configure(self.end(end), change),
            Change::AddRule { namespace, rule } => {
                assert!(self.enter(namespace).rules.insert(*rule));
            }
            Change::RemoveRule { namespace, rule } => {
                let namespace = self.kernel_state.namespaces.get_mut(namespace).unwrap();
                assert!(namespace.rules.remove(rule));
            }
            Change::SetNamespaceSysctl {
                namespace,
                key,
                value,
            } => drop(
                self.enter(namespace)
                    .sysctls
                    .insert(key.clone(), value.clone()),
            ),
            Change::RestoreNamespace { namespace } => self.restore_namespace(namespace),
            Change::WriteFile { path, text } => {
                self.kernel_state.files.insert(path.clone(), text.clone());
            }
            Change::RemoveFile { path } => assert!(self.kernel_state.files.remove(path).is_some()),
            Change::ReplaceFirewall { firewall } => {
                self.kernel_state.firewall = Some(firewall.clone())
            }
            Change::DeleteFirewall { .. } => self.kernel_state.firewall = None,
            Change::Attach { hook } => self.attach(hook),
            Change::Detach { hook } => self.detach(hook),
            Change::AttachSockets { hooks } => self.attach_sockets(hooks),
            Change::DetachSocket { hook } => assert!(self.kernel_state.sockets.remove(hook)),
            Change::Table(change) => self.table(change),
        }
    }

    fn create_tunnel(&mut self, name: &LinkName, tunnel: Tunnel) {
        assert!(
            self.kernel_state.tunnel.is_none(),
            "two devices cannot share a port"
        );
        self.add_link(name);
        self.kernel_state.tunnel = Some((
            name.clone(),
            Tunnel {
                up: false,
                ..tunnel
            },
        ));
    }

    fn create_pair(&mut self, name: &LinkName, pair: &Pair) {
        self.add_link(name);
        let task_end = |pair: &Pair| (pair.namespace.clone(), pair.interface.clone());
        let mut others = self.kernel_state.pairs.values();
        assert!(
            others.all(|other| task_end(other) != task_end(pair)),
            "{} exists in the namespace",
            pair.interface
        );
        self.kernel_state.pairs.insert(name.clone(), new_pair(pair));
    }

    fn delete_link(&mut self, name: &LinkName) {
        assert!(self.links.remove(name).is_some(), "{name} does not exist");
        self.kernel_state.pairs.remove(name);
        self.kernel_state
            .tunnel
            .take_if(|(tunnel, _)| tunnel == name);
    }

    /// The state of a namespace that is about to be changed.
    fn enter(&mut self, path: &Path) -> &mut Namespace {
        self.touched.insert(path.to_owned());
        self.kernel_state
            .namespaces
            .entry(path.to_owned())
            .or_default()
    }

    fn restore_namespace(&mut self, path: &Path) {
        assert!(self.touched.remove(path));
        let restored = self
            .kernel_state
            .namespaces
            .remove(path)
            .unwrap_or_default();
        assert!(restored.rules.is_empty());
    }

    fn attach(&mut self, hook: &Hook) {
        let number = self.number(&hook.link);
        assert!(self.hooks.insert((number, hook.program)), "attached twice");
    }

    fn detach(&mut self, hook: &Hook) {
        let number = self.number(&hook.link);
        assert!(self.hooks.remove(&(number, hook.program)));
    }

    fn attach_sockets(&mut self, hooks: &[SocketHook]) {
        for hook in hooks {
            assert!(self.kernel_state.sockets.insert(*hook), "attached twice");
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each change")]
    fn table(&mut self, change: &TableChange) {
        let tables = &mut self.kernel_state.tables;
        match change {
            TableChange::PutSettings(settings) => self.settings = Some(self.numbered(settings)),
            TableChange::PutMasquerade(ports) => tables.masquerade = *ports,
            TableChange::PutVteps(vteps) => tables.vteps.extend(vteps.iter().cloned()),
            TableChange::RemoveVteps(vteps) => {
                tables
                    .vteps
                    .retain(|number, vtep| !vteps.contains(&(*number, vtep.value.address)));
            }
            TableChange::PutNetworks(networks) => tables.networks.extend(networks.iter().copied()),
            TableChange::RemoveNetworks(keys) => {
                tables.networks.retain(|key, _| !keys.contains(key));
            }
            TableChange::PutTunnels(tunnels) => tables.tunnels.extend(tunnels.iter().copied()),
            TableChange::RemoveTunnels(tunnels) => {
                tables
                    .tunnels
                    .retain(|number, address| !tunnels.contains(&(*number, *address)));
            }
            TableChange::PutEncrypted(networks) => {
                tables.encrypted.extend(networks.iter().copied());
            }
            TableChange::RemoveEncrypted(keys) => {
                tables.encrypted.retain(|key, _| !keys.contains(key));
            }
            TableChange::PutIfaces(ifaces) => {
                for (link, iface) in ifaces {
                    self.ifaces.insert(self.number(link), *iface);
                }
            }
            TableChange::RemoveIfaces(links) => {
                for link in links {
                    assert!(self.ifaces.remove(&self.number(link)).is_some());
                }
            }
            TableChange::PutAddresses(addresses) => {
                for (address, link) in addresses {
                    self.addresses.insert(*address, self.number(link));
                }
            }
            TableChange::RemoveAddresses(keys) => {
                self.addresses.retain(|key, _| !keys.contains(key));
            }
            TableChange::PutEndpoints(endpoints) => {
                for (key, endpoint) in endpoints {
                    self.endpoints.insert(*key, self.numbered(endpoint));
                }
            }
            TableChange::RemoveEndpoints(keys) => {
                self.endpoints.retain(|key, _| !keys.contains(key));
            }
            TableChange::PutAllowed(keys) => tables.allowed.extend(keys),
            TableChange::RemoveAllowed(keys) => {
                tables.allowed.retain(|key| !keys.contains(key));
                self.check_lists();
            }
            TableChange::PutRules(keys) => tables.rules.extend(keys),
            TableChange::RemoveRules(keys) => tables.rules.retain(|it| !keys.contains(it)),
            TableChange::PutPrefixes(all) => tables.prefixes.extend(all.iter().copied()),
            TableChange::RemovePrefixes(keys) => tables.prefixes.retain(|it, _| !keys.contains(it)),
            TableChange::PutIdentities(all) => tables.identities.extend(all.iter().copied()),
            TableChange::RemoveIdentities(keys) => {
                tables.identities.retain(|it, _| !keys.contains(it));
            }
            TableChange::PutNetns(namespaces) => tables.netns.extend(namespaces.iter().copied()),
            TableChange::RemoveNetns(keys) => {
                tables.netns.retain(|key, _| !keys.contains(key));
            }
            TableChange::PutLoads(ids) => tables.loads.extend(ids),
            TableChange::RemoveLoads(ids) => tables.loads.retain(|id| !ids.contains(id)),
            TableChange::PutCursors(ids) => tables.cursors.extend(ids),
            TableChange::RemoveCursors(ids) => tables.cursors.retain(|id| !ids.contains(id)),
            TableChange::PutBackends(backends) => self.backends.extend(backends.iter().copied()),
            TableChange::RemoveBackends(ids) => self.backends.retain(|id, _| !ids.contains(id)),
            TableChange::WriteBackendTables(backend_table) => {
                self.write_backend_tables(backend_table)
            }
            TableChange::PutFrontends(frontends) => {
                for (key, service) in frontends {
                    self.check_second(key, service);
                    self.frontends.insert(*key, *service);
                }
                self.check_lists();
            }
            TableChange::RemoveFrontends(keys) => {
                self.frontends.retain(|key, _| !keys.contains(key));
            }
            TableChange::PurgeFlows(purge) => {
                self.flows.0.retain(|id, _| !purge.backends.contains(id));
                self.flows.1.retain(|key, _| !purge.endpoints.contains(key));
                let picked = self
                    .frontends
                    .values()
                    .flat_map(|s| self.balance(s).backends().collect::<Vec<_>>());
                let moved =
                    |id: &u32| purge.backends.contains(id) && !self.backends.contains_key(id);
                assert!(
                    !picked.collect::<Vec<_>>().iter().any(moved),
                    "purged while picked"
                );
            }
        }
    }

    /// Checks that a restricted published port has its client list; otherwise allowed clients would
    /// be rejected.
    fn check_lists(&self) {
        let lists: BTreeSet<_> = self
            .kernel_state
            .tables
            .allowed
            .iter()
            .map(|it| it.port)
            .collect();
        for (key, service) in &self.frontends {
            let FrontendKey::Published(port) = key else {
                continue;
            };
            let node = PublishedKey::on_any(&port.address, 0, 0);
            for (flag, list) in [
                (service_flag::FILTERED, port),
                (service_flag::NODE_FILTERED, &node),
            ] {
                assert!(service.flags & flag == 0 || lists.contains(list), "no list");
            }
        }
    }

    /// Checks that the previous table of a new value is the one that the old value uses.
    fn check_second(&self, key: &FrontendKey, new: &Service) {
        let second = TableLocation::of(new).previous_range();
        if second.is_empty() {
            return;
        }
        let kept: Vec<u32> = second.map(|at| self.backend_table[&at]).collect();
        let old = self.balance(&self.frontends[key]);
        assert_eq!(
            kept, *old.backend_table,
            "another table than the one before"
        );
    }

    /// Old tables must stay readable: programs may still use a value that refers to them.
    fn write_backend_tables(&mut self, backend_table: &[(u32, Vec<u32>)]) {
        for (offset, ids) in backend_table {
            for (at, id) in (*offset..).zip(ids) {
                assert!(at < PICKS);
                let used = self
                    .frontends
                    .values()
                    .map(TableLocation::of)
                    .any(|it| it.range().contains(&at) || it.previous_range().contains(&at));
                assert!(!used, "picks in use are overwritten");
                self.backend_table.insert(at, *id);
            }
        }
    }

    fn add_link(&mut self, name: &LinkName) {
        self.last_link += 1;
        assert!(
            self.links.insert(name.clone(), self.last_link).is_none(),
            "{name} exists"
        );
    }

    fn number(&self, link: &LinkRef) -> u32 {
        match link {
            LinkRef::Named(name) => self.links[name],
            LinkRef::Gone(number) => {
                assert!(!self.links.values().any(|other| other == number));
                *number
            }
        }
    }

    fn numbered<T: HasIfindex>(&self, value: &Linked<T>) -> T {
        value
            .value
            .with_ifindex(value.link.as_ref().map_or(0, |link| self.number(link)))
    }

    fn end(&mut self, end: &EndRef) -> &mut End {
        let pair: &mut Pair = self
            .kernel_state
            .pairs
            .get_mut(&end.pair)
            .expect("pair exists");
        match &end.side {
            Side::Node => &mut pair.node,
            Side::Task {
                namespace,
                interface,
            } => {
                assert_eq!((namespace, interface), (&pair.namespace, &pair.interface));
                &mut pair.task
            }
        }
    }
}

fn local<T: HasIfindex>(value: T, link: impl Fn(&u32) -> LinkRef) -> Linked<T> {
    let number = value.ifindex();
    Linked {
        link: (number != 0).then(|| link(&number)),
        value: value.with_ifindex(0),
    }
}

fn configure(end: &mut End, change: &EndChange) {
    match change {
        EndChange::Mac(mac) => end.mac = *mac,
        EndChange::Mtu(mtu) => end.mtu = *mtu,
        EndChange::Up => {
            let settled = end.sysctls.contains_key("ipv6/addr_gen_mode");
            assert!(settled, "the kernel makes an address of its own");
            end.up = true;
        }
        EndChange::Sysctl(key, value) => drop(end.sysctls.insert(key, value.clone())),
        EndChange::AddAddress(address) => assert!(end.addresses.insert(*address)),
        EndChange::RemoveAddress(address) => {
            assert!(end.addresses.remove(address));
            if address.is_ipv4() && end.addresses.iter().all(|it| it.is_ipv6()) {
                end.routes.retain(|it| it.destination.is_ipv6());
                end.neighbours.retain(|it, _| it.is_ipv6());
            }
        }
        EndChange::AddRoute(route) => {
            assert!(end.up, "the network is down");
            let same = |old: &&crate::kernel_state::Route| {
                (old.table, old.destination) == (route.table, route.destination)
            };
            assert!(!end.routes.iter().any(|old| same(&old)), "file exists");
            end.routes.insert(route.clone());
        }
        EndChange::RemoveRoute(route) => assert!(end.routes.remove(route)),
        EndChange::RestoreRoute(route) => assert!(end.lost_routes.remove(route)),
        EndChange::AddNeighbour(address, mac) => drop(end.neighbours.insert(*address, *mac)),
        EndChange::RemoveNeighbour(address) => assert!(end.neighbours.remove(address).is_some()),
    }
}
