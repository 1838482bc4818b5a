//! Describes what an audit has repaired: pure.
//!
//! A change is a repair if it restores the last applied state and was made. Changes due to a new
//! desired state, to interfaces that come and go, or to the end of tasks are no repairs: those
//! differ from the changes that restore the last state.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use crate::kernel_state::Hook;
use crate::names::LinkName;
use crate::plan::{Change, EndChange, EndRef, Side, TableChange};
use crate::tables::LinkRef;

/// Changed objects by name, each with its actions; for a map, one action per entry.
type Objects = BTreeMap<String, BTreeSet<String>>;

/// Describes the changes that are both in `drift`, which restores the last applied state, and in
/// `made`.
pub(crate) fn repairs(drift: &[Change], made: &[Change]) -> Vec<String> {
    if drift.is_empty() {
        return Vec::new();
    }
    // For a recreated interface, report the interface but not its configuration, nor entries that
    // refer to it.
    let recreated: BTreeSet<&LinkName> = made.iter().filter_map(created_link).collect();
    let is_recreated = |change: &&Change| link(change).is_some_and(|it| recreated.contains(it));
    let rest: Vec<&Change> = drift.iter().filter(|it| !is_recreated(it)).collect();
    let made = objects(&made.iter().collect::<Vec<_>>());
    let common = objects(&rest).into_iter();
    let common = common.filter_map(|(name, actions)| {
        let names_recreated =
            |it: &&String| recreated.iter().any(|link| it.contains(link.as_str()));
        let actions = actions.intersection(made.get(&name)?);
        let count = actions.filter(|it| !names_recreated(it)).count();
        (count > 0).then_some((name, count))
    });
    common.map(describe).collect()
}

fn describe((name, count): (String, usize)) -> String {
    match (name.strip_prefix(TABLE), count) {
        (Some(table), 1) => format!("1 entry of table {table}"),
        (Some(table), count) => format!("{count} entries of table {table}"),
        (None, _) => name,
    }
}

/// Prefix that marks names of maps.
const TABLE: &str = "table:";

fn objects(changes: &[&Change]) -> Objects {
    let mut objects = Objects::new();
    for change in changes {
        if let Change::Table(change) = change {
            if let Some((table, _)) = change.concerns() {
                let entries = entries(change);
                let name = format!("{TABLE}{table}");
                objects.entry(name).or_default().extend(entries);
            }
        } else if let Some(name) = object(change) {
            let action = if removes(change) { "remove" } else { "make" };
            objects.entry(name).or_default().insert(action.to_owned());
        }
    }
    objects
}

/// The interface that a change creates.
const fn created_link(change: &Change) -> Option<&LinkName> {
    if let Change::CreatePair { name, .. } | Change::CreateTunnel { name, .. } = change {
        Some(name)
    } else {
        None
    }
}

/// The interface that a change configures.
const fn link(change: &Change) -> Option<&LinkName> {
    if let Change::Configure { end, .. } = change {
        Some(&end.pair)
    } else if let Change::SetTunnelUp { name } = change {
        Some(name)
    } else if let Change::Attach { hook } = change
        && let LinkRef::Named(name) = &hook.link
    {
        Some(name)
    } else {
        None
    }
}

const fn removes(change: &Change) -> bool {
    if let Change::Configure { change, .. } = change {
        return matches!(
            change,
            EndChange::RemoveAddress(_) | EndChange::RemoveRoute(_) | EndChange::RemoveNeighbour(_)
        );
    }
    matches!(
        change,
        Change::DeleteLink { .. }
            | Change::RemoveRule { .. }
            | Change::RemoveFile { .. }
            | Change::DeleteFirewall { .. }
            | Change::Detach { .. }
            | Change::DetachSocket { .. }
    )
}

/// The actions for the entries of a map.
fn entries(change: &TableChange) -> Vec<String> {
    fn each<T: Debug>(action: &str, entries: &[T]) -> Vec<String> {
        let entries = entries.iter();
        entries.map(|entry| format!("{action} {entry:?}")).collect()
    }
    match change {
        TableChange::PutSettings(it) => each("put", std::slice::from_ref(it)),
        TableChange::PutMasquerade(it) => each("put", std::slice::from_ref(it)),
        TableChange::PutVteps(it) => each("put", it),
        TableChange::PutNetworks(it) => each("put", it),
        TableChange::PutTunnels(it) => each("put", it),
        TableChange::RemoveTunnels(it) => each("remove", it),
        TableChange::PutEncrypted(it) => each("put", it),
        TableChange::RemoveEncrypted(it) => each("remove", it),
        TableChange::PutIfaces(it) => each("put", it),
        TableChange::PutAddresses(it) => each("put", it),
        TableChange::PutEndpoints(it) => each("put", it),
        TableChange::PutLoads(it) | TableChange::PutCursors(it) => each("put", it),
        TableChange::PutBackends(it) => each("put", it),
        TableChange::PutFrontends(it) => {
            // Ignore the locations of backend tables.
            let keys = it.iter().map(|(key, _)| key);
            each("put", &keys.collect::<Vec<_>>())
        }
        TableChange::PutAllowed(it) => each("put", it),
        TableChange::RemoveAllowed(it) => each("remove", it),
        TableChange::PutRules(it) => each("put", it),
        TableChange::RemoveRules(it) => each("remove", it),
        TableChange::PutPrefixes(it) => each("put", it),
        TableChange::RemovePrefixes(it) => each("remove", it),
        TableChange::PutIdentities(it) => each("put", it),
        TableChange::RemoveIdentities(it) => each("remove", it),
        TableChange::PutNetns(it) => each("put", it),
        TableChange::RemoveNetns(it) => each("remove", it),
        TableChange::RemoveFrontends(it) => each("remove", it),
        TableChange::RemoveCursors(it)
        | TableChange::RemoveBackends(it)
        | TableChange::RemoveLoads(it) => each("remove", it),
        TableChange::RemoveEndpoints(it) => each("remove", it),
        TableChange::RemoveAddresses(it) => each("remove", it),
        TableChange::RemoveIfaces(it) => {
            // Entries of deleted interfaces are obsolete anyway.
            let there = it.iter().filter(|link| matches!(link, LinkRef::Named(_)));
            each("remove", &there.collect::<Vec<_>>())
        }
        TableChange::RemoveNetworks(it) => each("remove", it),
        TableChange::RemoveVteps(it) => each("remove", it),
        TableChange::WriteBackendTables(_) | TableChange::PurgeFlows(_) => Vec::new(),
    }
}

/// The object of a change; `None` for changes that only accompany others.
fn object(change: &Change) -> Option<String> {
    Some(match change {
        Change::SetSysctl { key, .. } => format!("setting {key}"),
        Change::CreateTunnel { name, .. }
        | Change::CreatePair { name, .. }
        | Change::DeleteLink { name } => format!("interface {name}"),
        Change::SetTunnelMtu { name, .. } => format!("mtu of {name}"),
        Change::SetTunnelUp { name } => format!("state of {name}"),
        Change::Configure { end, change } => configured(end, change),
        Change::AddRule { namespace, rule } | Change::RemoveRule { namespace, rule } => {
            format!("rule from {} in {}", rule.from, namespace.display())
        }
        Change::SetNamespaceSysctl { namespace, key, .. } => {
            format!("setting {key} in {}", namespace.display())
        }
        Change::WriteFile { path, .. } | Change::RemoveFile { path } => {
            format!("file {}", path.display())
        }
        Change::ReplaceFirewall { firewall } => format!("nftables table inet {}", firewall.table),
        Change::DeleteFirewall { table } => format!("nftables table inet {table}"),
        Change::Attach { hook } | Change::Detach { hook } => program(hook)?,
        Change::AttachSockets { hooks } => {
            let names: Vec<&str> = hooks.iter().map(|hook| hook.name()).collect();
            format!("programs {}", names.join(", "))
        }
        Change::DetachSocket { hook } => format!("program {}", hook.name()),
        Change::RestoreSysctl { .. } | Change::RestoreNamespace { .. } | Change::Table(_) => {
            return None;
        }
    })
}

/// Programs disappear together with their interface.
fn program(hook: &Hook) -> Option<String> {
    match &hook.link {
        LinkRef::Named(link) => Some(format!("program {} on {link}", hook.program.name())),
        LinkRef::Gone(_) => None,
    }
}

fn configured(end: &EndRef, change: &EndChange) -> String {
    let what = match change {
        EndChange::Mac(_) => "Ethernet address".to_owned(),
        EndChange::Mtu(_) => "mtu".to_owned(),
        EndChange::Up => "state".to_owned(),
        EndChange::Sysctl(key, _) => format!("setting {key}"),
        EndChange::AddAddress(address) | EndChange::RemoveAddress(address) => {
            format!("address {address}")
        }
        EndChange::AddRoute(route)
        | EndChange::RemoveRoute(route)
        | EndChange::RestoreRoute(route) => {
            format!("route to {}", route.destination)
        }
        EndChange::AddNeighbour(address, _) | EndChange::RemoveNeighbour(address) => {
            format!("neighbour {address}")
        }
    };
    match &end.side {
        Side::Node => format!("{what} of {}", end.pair),
        Side::Task {
            namespace,
            interface,
        } => format!("{what} of {interface} in {}", namespace.display()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel_state::Program;

    fn attach(link: &str) -> Change {
        Change::Attach {
            hook: Hook {
                link: LinkRef::Named(LinkName::new(link).unwrap()),
                program: Program::FromTask,
            },
        }
    }

    #[test]
    fn repairs_restore_the_last_state_and_were_made() {
        let drift = [
            attach("nd1"),
            attach("nd2"),
            Change::Table(TableChange::PutLoads(vec![1, 2])),
        ];
        let made = [
            attach("nd2"),
            attach("nd3"),
            Change::Table(TableChange::PutLoads(vec![2, 3])),
        ];
        let repaired = repairs(&drift, &made);
        assert_eq!(
            repaired,
            ["program from_task on nd2", "1 entry of table loads"]
        );
    }

    #[test]
    fn entries_of_deleted_interfaces_are_no_repairs() {
        let address = abi::Address::from_v4_word(1);
        let gone = || TableChange::RemoveIfaces(vec![LinkRef::Gone(7)]);
        let named = LinkRef::Named(LinkName::new("mine").unwrap());
        let drift = [
            Change::Table(gone()),
            Change::Table(TableChange::PutAddresses(vec![(address, named)])),
        ];
        let made = [
            Change::Table(gone()),
            Change::Table(TableChange::RemoveAddresses(vec![address])),
        ];
        assert_eq!(repairs(&drift, &made), Vec::<String>::new());
    }
}
