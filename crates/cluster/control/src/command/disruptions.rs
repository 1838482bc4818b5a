//! Warnings for changes of a service that nodes apply late, or at the cost of connections.

use std::collections::BTreeSet;

use model::policy::{Destination, Peer, Rule};
use model::spec::policy::{FROM, Policy};
use model::spec::{Mode, PublishSpec, ServiceSpec};
use model::{Id, Port};

use super::access::{Access, has_same_number, has_same_target};
use crate::lost::restricts;
use crate::object::{Network, Node, NodeState, Service, TaskState};
use crate::state::{Key, State};

/// Most ports in a warning.
const MAX_PORTS: usize = 20;

/// Warnings for an update of the `old` service. An amendment leaves its unfinished update alone.
pub(super) fn of_update(
    state: &State,
    old: &Service,
    spec: &ServiceSpec,
    is_amendment: bool,
) -> Vec<String> {
    let (name, mut warnings) = (&spec.name, Vec::new());
    warnings.extend(crate::backups::exclusions(state, spec));
    if is_amendment && super::changes_access(&old.spec, spec) {
        warnings.push(format!(
            "service {name} is being updated: a rollback undoes the update, and keeps this change of access; if the update is paused, resume it with `netctl service update --force {name}`"
        ));
    }
    warnings.extend(idle_removals(state, &old.spec, spec));
    if spec.mode.is_job()
        && old.runs.is_none()
        && old.spec.task == spec.task
        && super::changes_access(&old.spec, spec)
    {
        warnings.push(format!("job {name} starts again, as after any update"));
    }
    let running = Vec::from_iter(
        state
            .tasks_of(old.id)
            .filter(|it| it.status.state == TaskState::Running),
    );
    if running.is_empty() {
        return warnings;
    }
    warnings.extend(lasting_connections(&old.spec, spec));
    let mut kept = running.iter().flat_map(|it| old.kept_targets(it));
    if old.spec != *spec
        && !is_amendment
        && let Some(((port, _), target)) =
            kept.find(|kept| spec.endpoint.ports.iter().all(|it| it.target != kept.1))
    {
        warnings.push(format!("tasks of {name} still serve port {port} on {target}, and lose its clients now: the new spec no longer publishes target port {target}; to undo this, publish the target port again"));
    }
    // Only the nodes with its tasks describe a service to the others.
    let down = running
        .iter()
        .filter_map(|it| it.node)
        .filter(|it| state.is_down(*it))
        .count();
    if old.spec != *spec && down == running.len() && spec.mode != (Mode::Replicated { replicas: 0 })
    {
        let effect = if restricts(state, old, spec) {
            "the other nodes close its ports and VIPs until a task runs on a ready node"
        } else {
            "this change does not reach its ports and VIPs until a task runs on a ready node; to close them now, remove the service"
        };
        warnings.push(format!(
            "all tasks of service {name} are on nodes that are down: {effect}"
        ));
    }
    if Policy::of_service(&old.spec).ok() != Policy::of_service(spec).ok() {
        warnings.extend(unready_warnings(
            state,
            running.iter().filter_map(|it| it.node),
            &format!("service {name}"),
        ));
    }
    let [before, now] = [&old.spec, spec].map(|it| Policy::of_service(it).unwrap_or_default());
    if before.is_audit && now.is_audit && before != now {
        warnings.push(format!(
            "service {name} is under audit, and refuses nothing until it has the policy `enforce`"
        ));
    }
    let mut names = now
        .to
        .iter()
        .flatten()
        .filter(|it| matches!(it.peer, Destination::Name(_)))
        .peekable();
    let lacks = |list: &Policy, rule| !list.to.iter().flatten().any(|it| it == rule);
    let has_lost = before.to.iter().flatten().any(|it| lacks(&now, it));
    if !now.is_audit
        && names.peek().is_some()
        && (before.is_audit || has_lost || names.any(|it| lacks(&before, it)))
    {
        warnings.push(format!("{name} cannot reach the addresses that it has looked up so far without an audit or a rule for their name: a rule for a name allows only the answers to later DNS queries; run `netctl service restart {name}`"));
    }
    warnings
}

/// The warning of the ports by which all clients reach a service with a list.
pub(super) fn unguarded(spec: &ServiceSpec, targets: &BTreeSet<Port>) -> String {
    let targets =
        Vec::from_iter(targets.iter().take(MAX_PORTS).map(ToString::to_string)).join(", ");
    format!(
        "{FROM} of {} does not cover its published port to {targets}, which is open to all tasks and machines; to restrict the port, list its clients in the label {}",
        spec.name,
        ServiceSpec::PORTS_FROM
    )
}

/// Those warnings for the members of a network that has got its first list.
pub(super) fn unguarded_members(state: &State, network: Id) -> Vec<String> {
    let specs = state
        .candidates::<Service>(Key::Network(network))
        .map(|it| &it.spec);
    let members = specs.filter(|it| it.task.networks.iter().any(|it| it.network == network));
    let warnings = members.filter_map(|spec| {
        let open = spec
            .endpoint
            .ports
            .iter()
            .filter(|port| spec.clients(port).is_empty());
        let targets = BTreeSet::from_iter(open.map(|port| port.target));
        (!targets.is_empty() && Access::of(state, spec).has_clients())
            .then(|| unguarded(spec, &targets))
    });
    warnings.collect()
}

/// A warning of a port that loses clients. Nodes check its list when a flow begins.
fn lasting_connections(old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let is_narrower = |port: &&PublishSpec| {
        let is_former = |it: &&PublishSpec| {
            has_same_number(it, port) || it.published.is_none() && has_same_target(it, port)
        };
        let mut former = old.endpoint.ports.iter().filter(is_former);
        former.any(|it| !new.clients(port).covers(&old.clients(it)))
    };
    let port = new.endpoint.ports.iter().find(is_narrower)?;
    let number = port.published.unwrap_or(port.target);
    let end = if old.task == new.task {
        format!("`netctl service restart {}`", new.name)
    } else {
        "the replacement of their task".to_owned()
    };
    Some(format!(
        "open connections to port {number} go on: the new allowlist applies only to new connections; {end} or `netctl block add PREFIX` ends the open connections"
    ))
}

/// Warnings for the removed rules whose traffic stays allowed by another, which is not new.
fn idle_removals(state: &State, old: &ServiceSpec, new: &ServiceSpec) -> Vec<String> {
    let [before, now] = [old, new].map(|it| Policy::of_service(it).unwrap_or_default());
    let networks = new.task.networks.iter();
    let defaults = networks
        .filter_map(|it| Policy::of_network(&state.get::<Network>(it.network)?.spec).ok()?);
    let defaults = Vec::from_iter(defaults.flatten());
    let from = still_allowed(before.from, now.from, &defaults);
    let all = from
        .into_iter()
        .chain(still_allowed(before.to, now.to, &[]));
    all.map(|[gone, other]| {
        format!(
            "service {} loses the rule `{gone}`, but `{other}` still allows such traffic: see `netctl policy ls`",
            new.name
        )
    })
    .collect()
}

pub(super) fn still_allowed<P: Peer>(
    old: Option<Vec<Rule<P>>>,
    new: Option<Vec<Rule<P>>>,
    defaults: &[Rule<P>],
) -> Vec<[String; 2]> {
    let Some((old, new)) = old.zip(new) else {
        return Vec::new();
    };
    let (kept, gone): (Vec<_>, Vec<_>) = old
        .iter()
        .partition(|old| new.iter().any(|it| it.text == old.text));
    let cover = |gone: &Rule<P>| {
        let other = kept
            .iter()
            .copied()
            .chain(defaults)
            .find(|it| it.covers(gone) || gone.covers(it) && it.peer.covers(&gone.peer))?;
        Some([gone.text.clone(), other.text.clone()])
    };
    gone.into_iter().filter_map(cover).collect()
}

/// Warnings for those of the `nodes` with tasks of `what` that cannot apply a new policy.
pub fn unready_warnings(
    state: &State,
    nodes: impl Iterator<Item = Id>,
    what: &str,
) -> BTreeSet<String> {
    let warning = |id| match state
        .get::<Node>(id)
        .map_or(NodeState::Down, |it| it.status.state)
    {
        NodeState::Ready => None,
        NodeState::Down if state.get::<Node>(id).is_some_and(|it| it.has_left()) => None,
        NodeState::Down => Some(format!(
            "tasks of {what} on nodes that are down keep their network policy until the nodes return"
        )),
        NodeState::Unknown => Some(format!(
            "tasks of {what} on node {} may keep their network policy until the node is ready: see `netctl node ls`",
            state.node_name(id)
        )),
    };
    nodes.filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::port;

    #[test]
    fn only_a_list_that_loses_clients_leaves_connections_of_others_open() {
        let warns = |old: &str, new: &str| {
            let [old, new] = [old, new].map(|from| {
                let mut spec = ServiceSpec::new("web".parse().unwrap(), &["serve"]);
                let from = from.parse().unwrap_or_default();
                spec.endpoint.ports = vec![PublishSpec { from, ..port(80) }];
                spec
            });
            lasting_connections(&old, &new).is_some()
        };
        assert!(warns("", "192.0.2.0/24") && warns("192.0.2.0/24", "192.0.2.7"));
        assert!(!warns("192.0.2.7", "192.0.2.0/24") && !warns("", ""));
    }
}
