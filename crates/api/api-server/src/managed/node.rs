use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::cluster::{Change, Disk, Node, NodeSpec};
use control::command::{self, Removal};
use control::{NodeState, Reachability, Time};
use model::Id;
use model::spec::Role;
use raft::Manager;
use tokio::time::{sleep, timeout};

use super::address::departure;
use super::spec::{self, Same as _};
use super::{take, timestamp};
use crate::ThisNode;
use crate::refusal::Refusal;

/// Longest wait for a node to take another role.
const ROLE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn list(agent: &ThisNode) -> Result<Vec<Node>, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let silent = silent_if_isolated(agent, &manager, &state).await;
    let nodes = all(&manager, &state, silent.as_ref()).into_iter();
    Ok(nodes.map(|(_, node)| node).collect())
}

/// The nodes that do not answer a manager without a quorum, each with the start of its silence. The state does not say so.
pub(super) type Silent = BTreeMap<Id, Time>;

/// A node that gossip has not heard since netd started counts as silent since then.
pub(super) async fn silent(agent: &ThisNode, state: &control::State) -> Silent {
    let gossip = agent.cluster.borrow().clone();
    let members = match gossip {
        Some(gossip) => gossip.members().await,
        None => Vec::new(),
    };
    let members = BTreeMap::from_iter(members.iter().map(|member| (member.name.as_str(), member)));
    let now = workloads::host::now();
    let start = now.before(agent.state.borrow().since.elapsed().unwrap_or_default());
    let since = |node: &control::Node| match members.get(&*node.description.hostname) {
        _ if super::gather::is_own(agent, node.id) => None,
        Some(member) if matches!(member.state, swim::State::Alive | swim::State::Suspect) => None,
        Some(member) => Some(now.before(member.since.elapsed())),
        None => Some(start),
    };
    let nodes = state.all::<control::Node>();
    nodes
        .filter_map(|node| Some((node.id, since(node)?)))
        .collect()
}

async fn silent_if_isolated(
    agent: &ThisNode,
    manager: &Manager,
    state: &control::State,
) -> Option<Silent> {
    if !agent.allows_stale {
        return None;
    }
    // A follower still hears a leader that has lost its quorum.
    if manager.has_leader() {
        let confirming = crate::this_node::manager(agent).ok()?;
        let isolation = super::problems::confirm_quorum(agent, &confirming).await;
        return isolation.map(|isolation| isolation.silent);
    }
    Some(silent(agent, state).await)
}

/// All nodes, by name. `silent` is `None` with a quorum.
pub(super) fn all(
    manager: &Manager,
    state: &control::State,
    silent: Option<&Silent>,
) -> Vec<(Id, Node)> {
    let members = LogMembers::of(manager, silent);
    let nodes = state.all::<control::Node>();
    let mut nodes: Vec<_> = nodes.map(|it| (it.id, node(state, it, &members))).collect();
    nodes.sort_by(|first, second| first.1.name.cmp(&second.1.name));
    nodes
}

pub(crate) async fn show(agent: &ThisNode, name: &str) -> Result<Node, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let found = state.find::<control::Node>(name)?;
    let silent = silent_if_isolated(agent, &manager, &state).await;
    Ok(node(
        &state,
        &found,
        &LogMembers::of(&manager, silent.as_ref()),
    ))
}

pub(crate) async fn update(
    agent: &ThisNode,
    name: &str,
    strict: bool,
    change: &Change<NodeSpec>,
) -> Result<api::Accepted, Refusal> {
    let manager = agent.manager()?;
    let wanted = spec::node(change.spec.clone());
    let state = manager.state();
    let addresses = super::address::reports(agent, &state);
    let updating = manager.command(|draft| {
        let node = draft.find::<control::Node>(name)?;
        command::update_node(draft, node.id, change.version, wanted.clone())?;
        let losses = command::address_losses(draft, &node, &addresses);
        if strict {
            command::AddressLoss::check(&losses)?;
        }
        Ok((
            node.id,
            node.spec.role,
            losses.into_iter().map(|it| it.text).collect(),
        ))
    });
    let (id, former_role, warnings) = updating.await?;
    if former_role != wanted.role {
        let mut own = agent.manager.clone();
        let taken = async {
            tokio::select! {
                () = wait_for_role(&manager, id) => {}
                _ = own.wait_for(Option::is_none) => {}
            }
            if wanted.role == Role::Worker {
                wait_until_told(agent, &manager, id).await;
            }
        };
        // The change goes on without this request.
        let _ = timeout(ROLE_TIMEOUT, taken).await;
    }
    Ok(api::Accepted {
        id: id.to_string(),
        warnings,
    })
}

/// Returns when a promoted node counts for the quorum, or a demoted one has left the log. A promoted node
/// that is not ready is not waited for.
async fn wait_for_role(manager: &Manager, id: Id) {
    let is_pending = |node: &control::Node| match (node.spec.role, &node.manager) {
        (Role::Manager, Some(it)) if manager.voters().contains(&it.raft) => false,
        (Role::Manager, _) => node.status.state == NodeState::Ready,
        (Role::Worker, _) => node.role != Role::Worker,
    };
    let mut index = 0;
    while manager.state().get(id).is_some_and(|it| is_pending(it)) {
        index = manager.changed(index).await;
    }
}

/// Returns when a demoted node knows that it is a worker, so that it can leave the cluster. A node that is not ready is not waited for.
async fn wait_until_told(agent: &ThisNode, manager: &Manager, id: Id) {
    const POLL: Duration = Duration::from_millis(20);
    // A request is lost if the node changes its certificate meanwhile.
    const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
    let is_ready = || {
        let state = manager.state();
        state
            .get::<control::Node>(id)
            .is_some_and(|node| node.status.state == NodeState::Ready)
    };
    while is_ready() {
        let node = super::gather::api_of(agent, id);
        if let Ok(Ok(membership)) = timeout(ANSWER_TIMEOUT, node.membership()).await
            && membership.role == api::cluster::Role::Worker
            && membership.cluster.is_none()
        {
            return;
        }
        sleep(POLL).await;
    }
}

pub(crate) async fn force_remove(agent: &ThisNode, name: &str) -> Result<api::Accepted, Refusal> {
    let manager = agent.manager()?;
    let state = manager.state();
    let mut warnings = removal_warnings(agent, &state, name);
    warnings.extend(vacate(agent, &manager, name, Removal::Forced).await);
    let remove = |draft: &mut _, id| command::remove_node(draft, id, Removal::Forced);
    let removing = manager.command(|draft| take::<control::Node>(draft, name, remove));
    let id = removing.await?.to_string();
    Ok(api::Accepted { id, warnings })
}

/// Moves a node's addresses away if its removal will pass. Returns the failures.
pub(super) async fn vacate(
    agent: &ThisNode,
    manager: &Manager,
    name: &str,
    removal: Removal,
) -> Vec<String> {
    let state = manager.state();
    let Ok(node) = state.find::<control::Node>(name) else {
        return Vec::new();
    };
    let name = &node.description.hostname;
    // A node that has joined again has two records.
    let has_successor = state
        .all::<control::Node>()
        .any(|it| it.id != node.id && it.is_present() && it.description.hostname == *name);
    let mut draft = control::Draft::new(&state, manager.now(), 0);
    if has_successor || command::remove_node(&mut draft, node.id, removal).is_err() {
        return Vec::new();
    }
    departure::vacate(agent, name).await
}

pub(super) fn removal_warnings(
    agent: &ThisNode,
    state: &control::State,
    name: &str,
) -> Vec<String> {
    let node = state.find::<control::Node>(name);
    node.map(|it| departure::losses_without(agent, &it.description.hostname))
        .unwrap_or_default()
}

/// Members of the Raft log, and the nodes that this manager misses.
struct LogMembers<'a> {
    leader: Option<u64>,
    voters: BTreeSet<u64>,
    silent: Option<&'a Silent>,
}

impl<'a> LogMembers<'a> {
    fn of(manager: &Manager, silent: Option<&'a Silent>) -> Self {
        Self {
            // The log remembers its last leader, also across a restart.
            leader: manager.leader().filter(|_| silent.is_none()),
            voters: manager.voters(),
            silent,
        }
    }

    /// Swarm's manager status. A learner does not count towards the quorum yet.
    fn status(&self, manager: &control::Manager) -> &'static str {
        match manager.reachability {
            _ if self.leader == Some(manager.raft) => "leader",
            Reachability::Unreachable => "unreachable",
            Reachability::Reachable if self.voters.contains(&manager.raft) => "reachable",
            Reachability::Reachable | Reachability::Unknown => "unknown",
        }
    }
}

pub(crate) fn disk(disk: control::Disk) -> Disk {
    Disk {
        directory: disk.directory,
        bytes: disk.bytes,
        free_bytes: disk.free_bytes,
        inodes: disk.inodes,
        free_inodes: disk.free_inodes,
    }
}

fn node(state: &control::State, node: &control::Node, members: &LogMembers<'_>) -> Node {
    let mut wire = as_stored(state, node, members);
    let since = members.silent.and_then(|silent| silent.get(&node.id));
    if let Some(since) = since.filter(|_| node.status.state != NodeState::Down) {
        "down".clone_into(&mut wire.state);
        "it does not answer this manager".clone_into(&mut wire.message);
        wire.since = timestamp(*since);
        if node.manager.is_some() {
            "unreachable".clone_into(&mut wire.manager_status);
        }
    }
    wire
}

fn as_stored(state: &control::State, node: &control::Node, members: &LogMembers<'_>) -> Node {
    let what = &node.description;
    let mut messages = node.notes(state);
    messages.extend(super::volume::stuck_on(state, node.id));
    let host = what.host_networks().unwrap_or_default();
    let state = match node.status.state {
        NodeState::Unknown => "unknown",
        NodeState::Ready => "ready",
        NodeState::Down => "down",
    };
    let part = node.manager.as_ref().map(|it| members.status(it));
    Node {
        id: node.id.to_string(),
        name: what.hostname.clone(),
        version: node.meta.version,
        spec: spec::wire_node(&node.spec),
        role: node.role.same(),
        state: state.to_owned(),
        message: messages.join("; "),
        since: timestamp(node.status.since),
        address: node.status.address,
        manager_status: part.unwrap_or_default().to_owned(),
        platform: spec::platform(&what.platform),
        nano_cpus: what.nano_cpus,
        memory_bytes: what.memory_bytes,
        engine_labels: what.plain_labels(),
        host_networks: host.iter().collect(),
        engine_version: what.version.clone(),
        runtime: what.runtime().to_owned(),
        manager_address: node
            .manager
            .as_ref()
            .map_or_else(String::new, |it| it.address.clone()),
        created: Some(timestamp(node.meta.created)),
        updated: Some(timestamp(node.meta.updated)),
        generic_resources: what.generic_resources().entries(),
        disk: what.disk().map(disk),
    }
}
