//! Applies planned changes; the only module that modifies the kernel.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use crate::change_error::ChangeError;
use crate::host;
use crate::kernel::bpf::{ContentsError, Maps, Programs};
use crate::kernel::netlink::{Netlink, NetlinkError, NewPair};
use crate::kernel::netns::Netns;
use crate::kernel::nft::{self};
use crate::kernel::sysctl::{self};
use crate::kernel_state::{Hook, Pair, Route};
use crate::names::LinkName;
use crate::observe::end_sysctl;
use crate::plan::{Change, EndChange, EndRef, Side, TableChange, new_pair};
use crate::problem::{Problem, ProblemCode};
use crate::record::Record;
use crate::resolver;
use crate::tables::LinkRef;

/// Applies changes through the kernel interfaces.
#[derive(Debug)]
pub(crate) struct Executor<'a> {
    pub(crate) netlink: &'a Netlink,
    pub(crate) programs: &'a Programs,
    pub(crate) maps: &'a Maps,
    pub(crate) record: &'a mut Record,
    /// Interface indexes of the node, updated as changes are made.
    pub(crate) index: BTreeMap<LinkName, u32>,
    /// Per-node hash seed.
    pub(crate) seed: u32,
    /// Open task namespaces, each with its rtnetlink connection.
    pub(crate) namespaces: BTreeMap<PathBuf, (Netns, Netlink)>,
}

/// Result of applying a plan.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Number of changes made.
    pub(crate) done: usize,
    /// One problem for each object that did not reach its desired state.
    pub(crate) problems: Vec<Problem>,
    /// Problems that only reduce functionality.
    pub(crate) degraded: Vec<Problem>,
    /// Changes skipped because of a problem in `degraded`.
    pub(crate) skipped: Vec<Change>,
    /// Veth pairs that did not reach their desired state.
    pub(crate) failed: BTreeMap<LinkName, Problem>,
    /// Whether a map update failed, so that flows may go to the wrong backend.
    pub(crate) maps_outdated: bool,
    /// Whether sockets may still be connected to a removed or moved backend.
    pub(crate) has_stale_sockets: bool,
}

impl Outcome {
    /// Whether the socket hooks could not be attached, so that tasks cannot reach their name
    /// server.
    pub(crate) fn lacks_socket_hooks(&self) -> bool {
        let is_attachment = |change: &Change| matches!(change, Change::AttachSockets { .. });
        self.skipped.iter().any(is_attachment)
    }
}

impl Executor<'_> {
    /// Applies the changes in order. After a failed change, further changes of the same object are
    /// skipped. A new pair that could not be completed is deleted again.
    pub(crate) async fn run(&mut self, changes: &[Change]) -> Outcome {
        let mut outcome = Outcome::default();
        let mut created = BTreeSet::new();
        for (position, change) in changes.iter().enumerate() {
            let pair = pair_of(change);
            if pair.is_some_and(|pair| outcome.failed.contains_key(pair)) {
                continue;
            }
            // The file would name an unreachable name server.
            if matches!(change, Change::WriteFile { .. }) && outcome.lacks_socket_hooks() {
                outcome.skipped.push(change.clone());
                continue;
            }
            if let Change::Table(TableChange::PurgeFlows(purge)) = change {
                // After the frontends are removed, but before the load counters of the backends
                // are.
                outcome.has_stale_sockets |=
                    self.maps.have_connected_sockets(&purge.socket_backends);
            }
            tracing::trace!(done = outcome.done, "a change begins");
            let mut result = self.change(change).await;
            if matches!(&result, Err(ChangeError::Netlink(error)) if error.is_duplicate())
                && let Some(route) = added_node_route(change)
            {
                result = match self.release_route(route, &changes[position..]).await {
                    Ok(()) => self.change(change).await,
                    failed => failed,
                };
            }
            match result {
                Ok(()) => {
                    outcome.done += 1;
                    if let Change::CreatePair { name, .. } = change {
                        created.insert(name.clone());
                    }
                }
                Err(error) => {
                    tracing::debug!(?change, ?error, "change failed");
                    if let Some(drawback) = lost_functionality(&error) {
                        outcome.degraded.push(drawback);
                        outcome.skipped.push(change.clone());
                        continue;
                    }
                    let problem = Problem::from_error(ProblemCode::Refused, &error);
                    outcome
                        .failed
                        .extend(pair.map(|it| (it.clone(), problem.clone())));
                    outcome.problems.push(problem);
                    outcome.maps_outdated |=
                        matches!(error, ChangeError::Contents(ContentsError::Table(_)));
                }
            }
        }
        for name in created.iter().filter(|it| outcome.failed.contains_key(*it)) {
            drop(self.delete_link(name).await);
        }
        outcome
    }

    /// Removes the route to a destination early from a pair that loses it `later`: a new task may
    /// have the address of one that ends. The planner cannot order this, since the routes of a pair
    /// are unknown once its namespace is not observed.
    async fn release_route(&self, route: &Route, later: &[Change]) -> Result<(), ChangeError> {
        let losers = later.iter().filter_map(route_loser);
        let losers: BTreeSet<_> = losers.filter_map(|name| self.index.get(name)).collect();
        for (index, old) in self.netlink.routes().await?.own {
            let is_same = (old.table, old.destination) == (route.table, route.destination);
            if is_same && losers.contains(&index) {
                ignore_missing(self.netlink.remove_route(index, &old).await)?;
            }
        }
        Ok(())
    }

    async fn change(&mut self, change: &Change) -> Result<(), ChangeError> {
        match change {
            Change::SetSysctl { key, value } => host::set(self.record, key, value),
            Change::RestoreSysctl { key } => host::restore(self.record, key),
            Change::CreateTunnel { name, tunnel } => {
                self.netlink.create_tunnel(name, *tunnel).await?;
                self.add_index(name).await
            }
            Change::SetTunnelMtu { name, mtu } => {
                Ok(self.netlink.set_mtu(self.index_of(name)?, *mtu).await?)
            }
            Change::SetTunnelUp { name } => Ok(self.netlink.set_up(self.index_of(name)?).await?),
            Change::CreatePair { name, pair } => self.create_pair(name, pair).await,
            Change::DeleteLink { name } => self.delete_link(name).await,
            Change::Configure { end, change } => self.configure(end, change).await,
            Change::AddRule { namespace, rule } => {
                self.record.add_namespace(namespace)?;
                Ok(self.enter(namespace)?.1.add_rule(rule).await?)
            }
            Change::RemoveRule { namespace, rule } => {
                ignore_missing(self.enter(namespace)?.1.remove_rule(rule).await)
            }
            Change::SetNamespaceSysctl {
                namespace,
                key,
                value,
            } => self.set_namespace_sysctl(namespace, key, value),
            Change::RestoreNamespace { namespace } => self.restore_namespace(namespace),
            Change::WriteFile { path, text } => file_result(path, resolver::write(path, text)),
            Change::RemoveFile { path } => file_result(path, resolver::remove(path)),
            Change::ReplaceFirewall { firewall } => Ok(nft::replace(firewall)?),
            Change::DeleteFirewall { table } => Ok(nft::delete(table)?),
            Change::Attach { hook } => {
                Ok(self.programs.attach(hook.program, self.hook_index(hook)?)?)
            }
            Change::Detach { hook } => Ok(self
                .programs
                .pins()
                .detach(hook.program, self.hook_index(hook)?)?),
            Change::AttachSockets { hooks } => Ok(self.programs.attach_sockets(hooks)?),
            Change::DetachSocket { hook } => Ok(self.programs.pins().detach_socket(*hook)?),
            Change::Table(change) => Ok(self.maps.apply(change, &self.index, self.seed)?),
        }
    }

    /// Opens a task's namespace and an rtnetlink connection in it.
    fn enter(&mut self, path: &Path) -> Result<&(Netns, Netlink), ChangeError> {
        if !self.namespaces.contains_key(path) {
            let namespace = Netns::open(path)?;
            let netlink = Netlink::open_in(&namespace)??;
            self.namespaces
                .insert(path.to_owned(), (namespace, netlink));
        }
        Ok(self.namespaces.get(path).expect("inserted above"))
    }

    fn index_of(&self, name: &LinkName) -> Result<u32, ChangeError> {
        self.index
            .get(name)
            .copied()
            .ok_or_else(|| ChangeError::MissingInterface(name.clone()))
    }

    fn hook_index(&self, hook: &Hook) -> Result<u32, ChangeError> {
        match &hook.link {
            LinkRef::Named(name) => self.index_of(name),
            LinkRef::Gone(number) => Ok(*number),
        }
    }

    async fn add_index(&mut self, name: &LinkName) -> Result<(), ChangeError> {
        let number = self.netlink.link_number(name).await?;
        let number = number.ok_or_else(|| ChangeError::MissingInterface(name.clone()))?;
        self.index.insert(name.clone(), number);
        Ok(())
    }

    async fn create_pair(&mut self, name: &LinkName, pair: &Pair) -> Result<(), ChangeError> {
        let pair = new_pair(pair);
        let (namespace, _) = self.enter(&pair.namespace)?;
        let namespace = namespace.clone();
        let request = NewPair {
            node: name,
            node_mac: pair.node.mac,
            task: &pair.interface,
            task_mac: pair.task.mac,
            namespace: &namespace,
            mtu: pair.node.mtu,
        };
        self.netlink.create_pair(&request).await?;
        self.add_index(name).await
    }

    async fn delete_link(&mut self, name: &LinkName) -> Result<(), ChangeError> {
        if let Some(number) = self.index.remove(name) {
            ignore_missing(self.netlink.delete_link(number).await)?;
        }
        Ok(())
    }

    async fn configure(&mut self, end: &EndRef, change: &EndChange) -> Result<(), ChangeError> {
        match &end.side {
            Side::Node => {
                if let EndChange::Sysctl(key, value) = change {
                    return set_end_sysctl(&end.pair, key, value);
                }
                configure(self.netlink, self.index_of(&end.pair)?, change).await
            }
            Side::Task {
                namespace,
                interface,
            } => {
                let (namespace, netlink) = self.enter(namespace)?;
                if let EndChange::Sysctl(key, value) = change {
                    return namespace.run(|| set_end_sysctl(interface, key, value))?;
                }
                let number = netlink.link_number(interface).await?;
                let number =
                    number.ok_or_else(|| ChangeError::MissingInterface(interface.clone()))?;
                configure(netlink, number, change).await
            }
        }
    }

    fn set_namespace_sysctl(
        &mut self,
        path: &Path,
        key: &str,
        value: &str,
    ) -> Result<(), ChangeError> {
        let (namespace, _) = self.enter(path)?;
        if let Some(before) = namespace.run(|| sysctl::read(key))?? {
            let namespace = namespace.clone();
            self.record.save_namespace_original(path, key, &before)?;
            namespace.run(|| sysctl::write(key, value))??;
        }
        Ok(())
    }

    fn restore_namespace(&mut self, path: &PathBuf) -> Result<(), ChangeError> {
        if let Some(settings) = self.record.namespaces().get(path).cloned() {
            // Settings disappear together with their namespace.
            if let Ok(namespace) = Netns::open(path) {
                let restore = || settings.iter().try_for_each(|(k, v)| sysctl::write(k, v));
                namespace.run(restore)??;
            }
            self.record.remove_namespace(path)?;
        }
        Ok(())
    }
}

/// Describes the functionality lost without a change; `None` if the change is essential.
fn lost_functionality(error: &ChangeError) -> Option<Problem> {
    let (code, meaning, needed) = if let ChangeError::Cgroup(error) = error {
        let meaning = "VIPs are translated per packet, and tasks' names are not served";
        (ProblemCode::SocketHooks, meaning, error.needed())
    } else if let ChangeError::File { .. } = error {
        let meaning = "`ip netns exec` does not tell that task where its name server is";
        (ProblemCode::Refused, meaning, "")
    } else {
        return None;
    };
    let problem = Problem::from_error(code, error);
    let message = format!("{}; {meaning}", problem.message);
    Some(Problem::new(code, message, needed))
}

/// The route that a change adds in the node's namespace.
fn added_node_route(change: &Change) -> Option<&Route> {
    if let Change::Configure { end, change } = change
        && let (Side::Node, EndChange::AddRoute(route)) = (&end.side, change)
    {
        return Some(route);
    }
    None
}

/// The interface from which a change removes routes of the node.
fn route_loser(change: &Change) -> Option<&LinkName> {
    if let Change::DeleteLink { name } = change {
        Some(name)
    } else if let Change::Configure { end, change } = change {
        matches!((&end.side, change), (Side::Node, EndChange::RemoveRoute(_))).then_some(&end.pair)
    } else {
        None
    }
}

/// The pair that a change belongs to.
fn pair_of(change: &Change) -> Option<&LinkName> {
    match change {
        Change::CreatePair { name, .. } => Some(name),
        Change::Configure { end, .. } => Some(&end.pair),
        Change::Attach {
            hook:
                Hook {
                    link: LinkRef::Named(name),
                    ..
                },
        } => Some(name),
        Change::SetSysctl { .. }
        | Change::RestoreSysctl { .. }
        | Change::CreateTunnel { .. }
        | Change::SetTunnelMtu { .. }
        | Change::SetTunnelUp { .. }
        | Change::DeleteLink { .. }
        | Change::AddRule { .. }
        | Change::RemoveRule { .. }
        | Change::SetNamespaceSysctl { .. }
        | Change::RestoreNamespace { .. }
        | Change::WriteFile { .. }
        | Change::RemoveFile { .. }
        | Change::ReplaceFirewall { .. }
        | Change::DeleteFirewall { .. }
        | Change::Attach { .. }
        | Change::Detach { .. }
        | Change::AttachSockets { .. }
        | Change::DetachSocket { .. }
        | Change::Table(_) => None,
    }
}

fn file_result(path: &Path, result: io::Result<()>) -> Result<(), ChangeError> {
    result.map_err(|source| ChangeError::File {
        path: path.to_owned(),
        source,
    })
}

fn ignore_missing(result: Result<(), NetlinkError>) -> Result<(), ChangeError> {
    match result {
        Err(error) if !error.is_missing() => Err(error.into()),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn set_end_sysctl(link: &LinkName, key: &str, value: &str) -> Result<(), ChangeError> {
    let key = end_sysctl(link, key);
    if sysctl::read(&key)?.is_some() {
        sysctl::write(&key, value)?;
    }
    Ok(())
}

async fn configure(netlink: &Netlink, index: u32, change: &EndChange) -> Result<(), ChangeError> {
    match change {
        EndChange::Mac(mac) => netlink.set_mac(index, *mac).await?,
        EndChange::Mtu(mtu) => netlink.set_mtu(index, *mtu).await?,
        EndChange::Up => netlink.set_up(index).await?,
        // Sysctls are files, not netlink messages: the callers write them.
        EndChange::Sysctl(..) => {}
        EndChange::AddAddress(address) => netlink.add_address(index, *address).await?,
        EndChange::RemoveAddress(address) => {
            ignore_missing(netlink.remove_address(index, *address).await)?;
        }
        EndChange::AddRoute(route) => netlink.add_route(index, route).await?,
        EndChange::RestoreRoute(route) => netlink.restore_route(index, route).await?,
        EndChange::RemoveRoute(route) => {
            ignore_missing(netlink.remove_route(index, route).await)?;
        }
        EndChange::AddNeighbour(address, mac) => {
            netlink.put_neighbour(index, *address, *mac).await?;
        }
        EndChange::RemoveNeighbour(address) => {
            ignore_missing(netlink.remove_neighbour(index, *address).await)?;
        }
    }
    Ok(())
}
