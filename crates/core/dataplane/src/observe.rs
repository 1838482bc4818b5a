//! Reads the present kernel state for the planner.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use crate::kernel::bpf::{LinkNames, PinError, PinnedLink, TableError};
use crate::kernel::netlink::{
    Kind, Link, LinkAddress, LinkNeighbour, Netlink, NetlinkError, Port, Routes,
};
use crate::kernel::netns::{Netns, NetnsError};
use crate::kernel::nft::{self, NftError};
use crate::kernel::sysctl::{self, SysctlError};
use crate::kernel_state::{End, Hook, KernelState, Namespace, Pair, Route, SocketHook, Tunnel};
use crate::lower::direct_return::DirectReturn;
use crate::lower::encapsulation::{Medium, NextHop};
use crate::lower::settings::{FORWARDING_V6, RESERVED_PORTS};
use crate::lower::{Facts, Forwarding, Loopback, Uplink};
use crate::names::{self, LinkName, LinkRole, Names};
use crate::plan::Observed;
use crate::record::Record;
use crate::resolver;
use crate::tables::LinkRef;

/// The kernel state cannot be read; nothing was changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ObserveError {
    #[error(transparent)]
    Netlink(#[from] NetlinkError),
    #[error(transparent)]
    Netns(#[from] NetnsError),
    #[error(transparent)]
    Sysctl(#[from] SysctlError),
    #[error(transparent)]
    Nft(#[from] NftError),
    #[error(transparent)]
    Table(#[from] TableError),
    #[error(transparent)]
    Pin(#[from] PinError),
}

/// Data about the other nodes.
#[derive(Debug)]
pub(crate) struct Nodes {
    pub(crate) vteps: BTreeMap<u32, abi::Address>,
    pub(crate) next_hops: BTreeMap<IpAddr, NextHop>,
    pub(crate) native: Result<(), String>,
    pub(crate) direct: BTreeMap<IpAddr, DirectReturn>,
}

/// The node's interfaces, addresses, neighbours and routes.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) links: Vec<Link>,
    addresses: Vec<LinkAddress>,
    neighbours: Vec<LinkNeighbour>,
    routes: Routes,
}

impl Node {
    pub(crate) async fn observe(netlink: &Netlink) -> Result<Self, NetlinkError> {
        Ok(Self {
            links: netlink.links().await?,
            addresses: netlink.addresses().await?,
            neighbours: netlink.neighbours().await?,
            routes: netlink.routes().await?,
        })
    }

    /// Names of all interfaces by number.
    pub(crate) fn names(&self) -> LinkNames {
        named(&self.links)
    }

    /// The node's properties that the translation of the desired state depends on.
    pub(crate) fn facts(
        &self,
        names: &Names,
        record: &Record,
        nodes: Nodes,
    ) -> Result<Facts, ObserveError> {
        let before = |key: &str| match record.node().get(key) {
            Some(value) => Ok(Some(value.clone())),
            None => sysctl::read(key),
        };
        let mut uplinks = self.uplinks();
        for (name, uplink) in &mut uplinks {
            let accept_ra = before(&format!("net/ipv6/conf/{name}/accept_ra"))?;
            uplink.accepts_ra = accept_ra.as_deref() == Some("1");
        }
        let mut loopback = self.loopback();
        loopback.is_open &= !is_filtered(&loopback)?;
        Ok(Facts {
            names: names.clone(),
            uplinks,
            loopback,
            encrypted: self.encrypted(names).map(|it| medium(it.kind)),
            cookie: None,
            cookies: BTreeMap::new(),
            vteps: nodes.vteps,
            table_limits: BTreeMap::new(),
            next_hops: nodes.next_hops,
            native: nodes.native,
            direct: nodes.direct,
            reserved_ports: before(RESERVED_PORTS)?.unwrap_or_default(),
            forwarded_v6: before(FORWARDING_V6)?.map(|value| value != "0"),
            guard: None,
            forwarding: Forwarding::All,
            masquerade: None,
        })
    }

    /// The device of the encrypted underlay, if it is up.
    pub(crate) fn encrypted(&self, names: &Names) -> Option<&Link> {
        let name = names.encrypted();
        self.links
            .iter()
            .find(|it| it.up && it.name == name.as_str())
    }

    /// The loopback interface, without sysctls.
    pub(crate) fn loopback(&self) -> Loopback {
        let link = self.links.iter().find(|link| link.kind == Kind::Loopback);
        link.map_or_else(Loopback::default, |link| Loopback {
            name: LinkName::new(&link.name),
            addresses: self.own_addresses(link.index),
            is_open: link.up,
        })
    }

    /// The host's own interfaces, without loopback and without sysctls. Ports without addresses are
    /// omitted: their packets appear on the bridge or bond.
    pub(crate) fn uplinks(&self) -> BTreeMap<LinkName, Uplink> {
        let uplink = |link: &Link| {
            let foreign = link.kind != Kind::Loopback && names::parse(&link.name).is_none();
            let addresses = self.own_addresses(link.index);
            let is_port = link.port == Port::Yes;
            let counts = foreign && !(is_port && addresses.is_empty());
            let name = LinkName::new(&link.name).filter(|_| counts)?;
            let mut sources = Vec::from_iter(
                self.addresses
                    .iter()
                    .filter(|it| it.index == link.index && it.global),
            );
            sources.sort_by_key(|it| !it.is_preferred);
            Some((
                name,
                Uplink {
                    mtu: link.mtu,
                    addresses,
                    sources: sources.iter().map(|it| it.address.ip()).collect(),
                    medium: medium(link.kind),
                    is_up: link.up,
                    has_netfilter: link
                        .bridge_calls_netfilter
                        .is_some_and(|own| bridges_call_netfilter().is_some_and(|all| own || all)),
                    is_port,
                    is_in_vrf: link.port == Port::Vrf,
                    accepts_ra: false,
                },
            ))
        };
        self.links.iter().filter_map(uplink).collect()
    }

    /// The addresses that the node answers from other hosts. Address scopes are ignored, since they
    /// only concern source selection.
    fn own_addresses(&self, index: u32) -> BTreeSet<IpAddr> {
        let here = self.addresses.iter().filter(|a| a.index == index);
        let own = here.map(|a| a.address.ip());
        own.filter(|address| !is_link_scoped(*address)).collect()
    }

    pub(crate) fn end(&self, link: &Link) -> End {
        end(link, &self.addresses, &self.neighbours, &self.routes)
    }
}

/// Whether all bridges pass their frames to netfilter; `None` without the module `br_netfilter`.
pub(crate) fn bridges_call_netfilter() -> Option<bool> {
    let is_on = |it| Some(sysctl::read(&format!("net/bridge/bridge-nf-call-{it}")).ok()?? != "0");
    Some(is_on("iptables")? || is_on("ip6tables")?)
}

/// Whether an address is only valid on one link or host.
fn is_link_scoped(address: IpAddr) -> bool {
    let is_link_local = match address {
        IpAddr::V4(_) => false,
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    address.is_loopback() || is_link_local
}

/// Whether strict reverse-path filtering drops packets from other hosts on the interface.
fn is_filtered(loopback: &Loopback) -> Result<bool, SysctlError> {
    const STRICT: &str = "1";
    let Some(name) = &loopback.name else {
        return Ok(false);
    };
    let read = |link: &str| sysctl::read(&format!("net/ipv4/conf/{link}/rp_filter"));
    let [all, own] = [read("all")?, read(name.as_str())?].map(Option::unwrap_or_default);
    // The larger value applies: 0 for none, 1 for strict, 2 for loose.
    Ok(all.max(own) == STRICT)
}

/// Names of interfaces by number.
pub(crate) fn named(links: &[Link]) -> LinkNames {
    let named = |link: &Link| Some((link.index, LinkName::new(&link.name)?));
    links.iter().filter_map(named).collect()
}

/// State of a task's namespace.
#[derive(Debug)]
struct NamespaceState {
    links: Vec<Link>,
    addresses: Vec<LinkAddress>,
    neighbours: Vec<LinkNeighbour>,
    routes: Routes,
    namespace: Namespace,
    /// Values by interface and setting.
    sysctls: BTreeMap<(LinkName, &'static str), String>,
}

/// Input from the node, the record, the pins and the maps.
#[derive(Debug)]
pub(crate) struct Sources<'a> {
    pub(crate) names: &'a Names,
    pub(crate) node: &'a Node,
    pub(crate) record: &'a Record,
    pub(crate) pinned: Vec<PinnedLink>,
    pub(crate) sockets: BTreeSet<SocketHook>,
}

/// Reads the state of all objects in `wanted`, and of netd's other objects. The caller reads the
/// maps.
pub(crate) async fn observe(
    wanted: &KernelState,
    sources: Sources<'_>,
) -> Result<Observed, ObserveError> {
    let node = sources.node;
    let inside = observe_namespaces(wanted, sources.record).await?;
    let mut observed = Observed::default();
    for link in &node.links {
        let Some(name) = LinkName::new(&link.name) else {
            continue;
        };
        let Some(role) = sources.names.role(&link.name) else {
            continue;
        };
        observed.indexes.insert(name.clone(), link.index);
        match role {
            LinkRole::Tunnel => observed.kernel_state.tunnel = Some((name, tunnel(link))),
            // The one is handled together with its peer, the other by `EncryptedDevice`.
            LinkRole::NodeFar | LinkRole::Encrypted => {}
            LinkRole::Attachment | LinkRole::Gateway | LinkRole::Node => {
                match pair(link, &name, wanted, node, &inside)? {
                    Some(pair) => drop(observed.kernel_state.pairs.insert(name, pair)),
                    None => observed.broken.push(name),
                }
            }
        }
    }
    observed.kernel_state.hooks = hooks(&sources.pinned, &node.names());
    observed.kernel_state.sockets = sources.sockets;
    observed.kernel_state.sysctls = node_sysctls(wanted, sources.record)?;
    observed.touched = sources.record.namespaces().keys().cloned().collect();
    observed.kernel_state.namespaces = inside
        .into_iter()
        .map(|(path, inside)| (path, inside.namespace))
        .collect();
    observed.kernel_state.files = resolver::observe(&wanted.files, sources.names);
    observed.kernel_state.firewall = nft::observe(&sources.names.table())?;
    Ok(observed)
}

fn medium(kind: Kind) -> Medium {
    match kind {
        Kind::Veth | Kind::Ethernet => Medium::Ethernet,
        Kind::Layered | Kind::Vxlan { .. } => Medium::Layered,
        Kind::RawIp => Medium::RawIp,
        Kind::Loopback | Kind::Other => Medium::Other,
    }
}

fn tunnel(link: &Link) -> Tunnel {
    let (port, external) = match link.kind {
        Kind::Vxlan { port, external } => (port, external),
        Kind::Loopback
        | Kind::Veth
        | Kind::Ethernet
        | Kind::Layered
        | Kind::RawIp
        | Kind::Other => (0, false),
    };
    Tunnel {
        port,
        mtu: link.mtu,
        up: link.up,
        external,
    }
}

/// Reads a veth pair; `None` if the peer is not in the expected namespace or, for a pair that is no
/// longer desired, in none of the known ones.
fn pair(
    link: &Link,
    name: &LinkName,
    wanted: &KernelState,
    node: &Node,
    inside: &BTreeMap<PathBuf, NamespaceState>,
) -> Result<Option<Pair>, SysctlError> {
    let wanted = wanted.pairs.get(name);
    let is_peer = |other: &&Link| {
        other.kind == Kind::Veth && link.peer == Some(other.index) && other.peer == Some(link.index)
    };
    let mut table_locations = inside
        .iter()
        .filter(|(path, _)| wanted.is_none_or(|wanted| wanted.namespace == **path));
    let found = table_locations.find_map(|(path, inside)| {
        let peer = inside.links.iter().find(is_peer)?;
        Some((path, inside, peer, LinkName::new(&peer.name)?))
    });
    let Some((namespace, inside, peer, interface)) = found else {
        return Ok(None);
    };
    let mut near = node.end(link);
    for key in wanted.into_iter().flat_map(|pair| pair.node.sysctls.keys()) {
        near.sysctls
            .extend(sysctl::read(&end_sysctl(name, key))?.map(|value| (*key, value)));
    }
    let mut far = end(peer, &inside.addresses, &inside.neighbours, &inside.routes);
    far.sysctls = inside
        .sysctls
        .iter()
        .filter(|((link, _), _)| *link == interface)
        .map(|((_, key), value)| (*key, value.clone()))
        .collect();
    Ok(Some(Pair {
        namespace: namespace.clone(),
        interface,
        node: near,
        task: far,
    }))
}

fn end(
    link: &Link,
    addresses: &[LinkAddress],
    neighbours: &[LinkNeighbour],
    routes: &Routes,
) -> End {
    let here = |index: u32| index == link.index;
    let addresses = addresses.iter().filter(|a| here(a.index) && a.global);
    let addresses: BTreeSet<_> = addresses.map(|a| a.address).collect();
    let automatic = addresses.iter().copied().flat_map(Route::of_address);
    let is_lost = |it: &Route| {
        link.up
            && !routes
                .automatic
                .contains(&(link.index, it.table, it.destination))
    };
    End {
        mac: link.mac,
        mtu: link.mtu,
        up: link.up,
        lost_routes: automatic.filter(is_lost).collect(),
        addresses,
        routes: routes
            .own
            .iter()
            .filter(|(index, _)| here(*index))
            .map(|(_, r)| r.clone())
            .collect(),
        neighbours: neighbours
            .iter()
            .filter(|n| here(n.index))
            .map(|n| (n.address, n.mac))
            .collect(),
        sysctls: BTreeMap::new(),
    }
}

/// The path below /proc/sys of a per-interface setting.
pub(crate) fn end_sysctl(link: &LinkName, key: &str) -> String {
    let (family, name) = key.split_once('/').unwrap_or(("ipv4", key));
    format!("net/{family}/conf/{link}/{name}")
}

fn hooks(pinned: &[PinnedLink], names: &LinkNames) -> BTreeSet<Hook> {
    let hook = |pinned: &PinnedLink| {
        let name = names.get(&pinned.ifindex).filter(|_| pinned.alive);
        let link = name.map_or(LinkRef::Gone(pinned.ifindex), |n| LinkRef::Named(n.clone()));
        Hook {
            link,
            program: pinned.program,
        }
    };
    pinned.iter().map(hook).collect()
}

fn node_sysctls(
    wanted: &KernelState,
    record: &Record,
) -> Result<BTreeMap<String, String>, SysctlError> {
    read_sysctls(
        &wanted
            .sysctls
            .keys()
            .chain(record.node().keys())
            .cloned()
            .collect(),
    )
}

fn read_sysctls(keys: &BTreeSet<String>) -> Result<BTreeMap<String, String>, SysctlError> {
    let mut values = BTreeMap::new();
    for key in keys {
        values.extend(sysctl::read(key)?.map(|value| (key.clone(), value)));
    }
    Ok(values)
}

/// Sysctls to read in one namespace.
struct NamespaceQuery {
    path: PathBuf,
    /// Settings of the namespace.
    settings: BTreeSet<String>,
    /// Settings of its interfaces.
    ends: BTreeSet<(LinkName, &'static str)>,
}

async fn observe_namespaces(
    wanted: &KernelState,
    record: &Record,
) -> Result<BTreeMap<PathBuf, NamespaceState>, ObserveError> {
    let wanted_paths: BTreeSet<&Path> = wanted
        .pairs
        .values()
        .map(|pair| pair.namespace.as_path())
        .chain(wanted.namespaces.keys().map(PathBuf::as_path))
        .collect();
    let recorded = record.namespaces().keys().map(PathBuf::as_path);
    let all: BTreeSet<&Path> = wanted_paths.iter().copied().chain(recorded).collect();
    let mut inside = BTreeMap::new();
    for path in all {
        let namespace = match Netns::open(path) {
            Ok(namespace) => namespace,
            // Settings and rules disappear together with their namespace.
            Err(error) if error.is_missing() || !wanted_paths.contains(path) => continue,
            Err(error) => return Err(error.into()),
        };
        let query = query(path, wanted, record);
        inside.insert(
            path.to_owned(),
            observe_namespace(&namespace, &query).await?,
        );
    }
    Ok(inside)
}

fn query(path: &Path, wanted: &KernelState, record: &Record) -> NamespaceQuery {
    let settings = match wanted.namespaces.get(path) {
        Some(namespace) => namespace.sysctls.keys().cloned().collect(),
        None => record
            .namespaces()
            .get(path)
            .into_iter()
            .flat_map(|s| s.keys().cloned())
            .collect(),
    };
    let pairs = wanted.pairs.values().filter(|pair| pair.namespace == path);
    let ends = pairs.flat_map(|pair| {
        pair.task
            .sysctls
            .keys()
            .map(|key| (pair.interface.clone(), *key))
    });
    NamespaceQuery {
        path: path.to_owned(),
        settings,
        ends: ends.collect(),
    }
}

async fn observe_namespace(
    namespace: &Netns,
    query: &NamespaceQuery,
) -> Result<NamespaceState, ObserveError> {
    let (settings, sysctls) = namespace.run(|| read_inside(query))??;
    let netlink = Netlink::open_in(namespace)??;
    tracing::trace!(path = %query.path.display(), "observing namespace");
    Ok(NamespaceState {
        links: netlink.links().await?,
        addresses: netlink.addresses().await?,
        neighbours: netlink.neighbours().await?,
        routes: netlink.routes().await?,
        namespace: Namespace {
            rules: netlink.rules().await?.into_iter().collect(),
            sysctls: settings,
        },
        sysctls,
    })
}

type EndSysctls = BTreeMap<(LinkName, &'static str), String>;

fn read_inside(
    query: &NamespaceQuery,
) -> Result<(BTreeMap<String, String>, EndSysctls), SysctlError> {
    let settings = read_sysctls(&query.settings)?;
    let mut sysctls = BTreeMap::new();
    for (link, key) in &query.ends {
        let value = sysctl::read(&end_sysctl(link, key))?;
        sysctls.extend(value.map(|value| ((link.clone(), *key), value)));
    }
    Ok((settings, sysctls))
}
