//! Plans changes of interfaces, namespaces, sysctls, the firewall and the hooks.

use std::collections::BTreeSet;
use std::path::Path;

use super::{Change, EndChange, EndRef, Observed, Side};
use crate::kernel_state::{End, Hook, KernelState, Namespace, Pair, Route, Tunnel};
use crate::names::LinkName;
use crate::tables::LinkRef;

/// Changes by phase.
#[derive(Default)]
pub(super) struct Steps {
    /// Before the maps are updated.
    pub(super) before: Vec<Change>,
    /// After the maps are updated.
    pub(super) after: Vec<Change>,
    /// After obsolete map entries are removed.
    pub(super) removal: Vec<Change>,
}

pub(super) fn plan(wanted: &KernelState, observed: &Observed) -> Steps {
    let mut steps = Steps::default();
    let present = &observed.kernel_state;
    // One of the sysctls is the tunnel's.
    tunnel(wanted, present, &mut steps);
    sysctls(wanted, present, &mut steps);
    pairs(wanted, observed, &mut steps);
    namespaces(wanted, observed, &mut steps);
    firewall(wanted, present, &mut steps);
    hooks(wanted, present, &mut steps);
    sockets(wanted, present, &mut steps);
    files(wanted, present, &mut steps);
    bring_up(wanted, present, &mut steps);
    steps
}

fn sysctls(wanted: &KernelState, present: &KernelState, steps: &mut Steps) {
    let mut changes: Vec<(&String, &String)> = wanted
        .sysctls
        .iter()
        .filter(|(k, v)| present.sysctls.get(*k) != Some(v))
        .collect();
    // Enabling IPv6 forwarding anywhere drops the routes learnt from router advertisements, unless accept_ra
    // was set to 2 before (`addrconf_fixup_forwarding` in net/ipv6/addrconf.c).
    changes.sort_by_key(|(key, _)| key.ends_with("/forwarding"));
    steps
        .before
        .extend(changes.into_iter().map(|(k, v)| Change::SetSysctl {
            key: k.clone(),
            value: v.clone(),
        }));
    let restored = present
        .sysctls
        .keys()
        .filter(|key| !wanted.sysctls.contains_key(*key));
    steps
        .removal
        .extend(restored.map(|key| Change::RestoreSysctl { key: key.clone() }));
}

fn tunnel(wanted: &KernelState, present: &KernelState, steps: &mut Steps) {
    match (&wanted.tunnel, &present.tunnel) {
        (Some((name, wanted)), Some((old, present)))
            if name == old && wanted.is_same_device(*present) =>
        {
            if wanted.mtu != present.mtu {
                let name = name.clone();
                steps.before.push(Change::SetTunnelMtu {
                    name,
                    mtu: wanted.mtu,
                });
            }
        }
        (wanted, present) => {
            // Two VXLAN devices cannot share a port: delete the old one first.
            let deleted = present
                .iter()
                .map(|(name, _)| Change::DeleteLink { name: name.clone() });
            steps.before.extend(deleted);
            let created = wanted.iter().map(|(name, tunnel)| Change::CreateTunnel {
                name: name.clone(),
                tunnel: *tunnel,
            });
            steps.before.extend(created);
        }
    }
}

/// Existing interfaces to delete before new ones are created.
pub(super) fn replaced(wanted: &KernelState, observed: &Observed) -> BTreeSet<LinkName> {
    let mut replaced: BTreeSet<LinkName> = observed.broken.iter().cloned().collect();
    let present = &observed.kernel_state;
    replaced.extend(replaced_pairs(wanted, present).cloned());
    if let (Some((name, wanted)), Some((old, present))) = (&wanted.tunnel, &present.tunnel)
        && (name != old || !wanted.is_same_device(*present))
    {
        replaced.insert(old.clone());
    }
    replaced
}

/// Pairs to recreate, and obsolete pairs whose task end has the name of a new one.
fn replaced_pairs<'a>(
    wanted: &KernelState,
    present: &'a KernelState,
) -> impl Iterator<Item = &'a LinkName> {
    let task_ends: BTreeSet<_> = wanted.pairs.values().map(task_end).collect();
    let is_replaced = move |(name, old): &(&LinkName, &Pair)| match wanted.pairs.get(*name) {
        Some(pair) => !same_pair(pair, old),
        None => task_ends.contains(&task_end(old)),
    };
    present
        .pairs
        .iter()
        .filter(is_replaced)
        .map(|(name, _)| name)
}

fn pairs(wanted: &KernelState, observed: &Observed, steps: &mut Steps) {
    let present = &observed.kernel_state.pairs;
    let broken = &observed.broken;
    let delete = |name: &LinkName| Change::DeleteLink { name: name.clone() };
    let replaced: BTreeSet<&LinkName> = replaced_pairs(wanted, &observed.kernel_state)
        .chain(
            broken
                .iter()
                .filter(|name| wanted.pairs.contains_key(*name)),
        )
        .collect();
    // Interface names are unique in a namespace: delete all before creating any.
    steps.before.extend(replaced.iter().copied().map(delete));
    for (name, pair) in &wanted.pairs {
        let old = present.get(name).filter(|old| same_pair(pair, old));
        if let Some(old) = old {
            configure(name, pair, old, steps);
            continue;
        }
        steps.before.push(Change::CreatePair {
            name: name.clone(),
            pair: Box::new(pair.clone()),
        });
        configure(name, pair, &new_pair(pair), steps);
    }
    let gone = present.keys().chain(broken);
    let gone: BTreeSet<&LinkName> = gone
        .filter(|name| !wanted.pairs.contains_key(*name) && !replaced.contains(name))
        .collect();
    steps.removal.extend(gone.into_iter().map(delete));
}

/// Whether `old` can be reconfigured to `wanted` without recreating it.
fn same_pair(wanted: &Pair, old: &Pair) -> bool {
    task_end(wanted) == task_end(old)
}

fn task_end(pair: &Pair) -> (&Path, &LinkName) {
    (&pair.namespace, &pair.interface)
}

/// The state of a pair right after its creation.
pub(crate) fn new_pair(pair: &Pair) -> Pair {
    let end = |end: &End| End {
        mac: end.mac,
        mtu: end.mtu,
        ..End::default()
    };
    Pair {
        node: end(&pair.node),
        task: end(&pair.task),
        ..pair.clone()
    }
}

fn configure(name: &LinkName, wanted: &Pair, present: &Pair, steps: &mut Steps) {
    let task = Side::Task {
        namespace: wanted.namespace.clone(),
        interface: wanted.interface.clone(),
    };
    let mut ends = [
        (Side::Node, &wanted.node, &present.node),
        (task, &wanted.task, &present.task),
    ];
    // The node's end drops packets above its MTU, so the task's MTU must never be the larger one.
    if wanted.task.mtu < present.task.mtu {
        ends.reverse();
    }
    for (side, wanted, present) in ends {
        let end = EndRef {
            pair: name.clone(),
            side,
        };
        let change = |change| Change::Configure {
            end: end.clone(),
            change,
        };
        steps
            .before
            .extend(configure_down(wanted, present).into_iter().map(change));
        steps
            .after
            .extend(connect_end(wanted, present).into_iter().map(change));
        steps
            .removal
            .extend(remove_obsolete(wanted, present).into_iter().map(change));
    }
}

/// Changes before an end comes up. Sysctls first: the kernel adds automatic addresses when the
/// interface comes up.
fn configure_down(wanted: &End, present: &End) -> Vec<EndChange> {
    let mut changes = Vec::new();
    for (key, value) in &wanted.sysctls {
        if present.sysctls.get(key) != Some(value) {
            changes.push(EndChange::Sysctl(key, value.clone()));
        }
    }
    if wanted.mac != present.mac {
        changes.push(EndChange::Mac(wanted.mac));
    }
    if wanted.mtu != present.mtu {
        changes.push(EndChange::Mtu(wanted.mtu));
    }
    let new = wanted.addresses.difference(&present.addresses);
    changes.extend(new.map(|address| EndChange::AddAddress(*address)));
    changes
}

/// Brings an end up, and adds what requires it to be up.
fn connect_end(wanted: &End, present: &End) -> Vec<EndChange> {
    let mut changes = Vec::new();
    if wanted.up && !present.up {
        changes.push(EndChange::Up);
    }
    let automatic = wanted.addresses.iter().copied().flat_map(Route::of_address);
    let lost = automatic.filter(|route| present.lost_routes.contains(route));
    changes.extend(lost.map(EndChange::RestoreRoute));
    let neighbours = wanted.neighbours.iter();
    changes.extend(
        neighbours
            .filter(|(address, mac)| present.neighbours.get(*address) != Some(mac))
            .map(|(address, mac)| EndChange::AddNeighbour(*address, *mac)),
    );
    for route in wanted.routes.difference(&present.routes) {
        // A table has one route for each destination: remove the old one first.
        let old = present
            .routes
            .iter()
            .find(|old| (old.table, old.destination) == (route.table, route.destination));
        changes.extend(old.map(|old| EndChange::RemoveRoute(old.clone())));
        changes.push(EndChange::AddRoute(route.clone()));
    }
    changes
}

fn remove_obsolete(wanted: &End, present: &End) -> Vec<EndChange> {
    let mut changes = Vec::new();
    let replaced: BTreeSet<_> = wanted
        .routes
        .iter()
        .map(|r| (r.table, r.destination))
        .collect();
    let routes = present.routes.difference(&wanted.routes);
    changes.extend(
        routes
            .filter(|route| !replaced.contains(&(route.table, route.destination)))
            .map(|route| EndChange::RemoveRoute(route.clone())),
    );
    let neighbours = present
        .neighbours
        .keys()
        .filter(|a| !wanted.neighbours.contains_key(*a));
    changes.extend(neighbours.map(|address| EndChange::RemoveNeighbour(*address)));
    let addresses = present.addresses.difference(&wanted.addresses);
    changes.extend(addresses.map(|address| EndChange::RemoveAddress(*address)));
    let has_ipv4 = |end: &End| end.addresses.iter().any(|it| it.is_ipv4());
    if has_ipv4(present) && !has_ipv4(wanted) {
        // With its last IPv4 address an interface loses the routes and neighbours of that family (`fib_disable_ip`).
        let mut left = wanted.clone();
        left.routes.retain(|it| it.destination.is_ipv6());
        left.neighbours.retain(|it, _| it.is_ipv6());
        changes.extend(connect_end(wanted, &left));
    }
    changes
}

fn namespaces(wanted: &KernelState, observed: &Observed, steps: &mut Steps) {
    let empty = Namespace::default();
    let present = &observed.kernel_state;
    for (path, namespace) in &wanted.namespaces {
        let old = present.namespaces.get(path).unwrap_or(&empty);
        for (key, value) in &namespace.sysctls {
            if old.sysctls.get(key) != Some(value) {
                steps.before.push(Change::SetNamespaceSysctl {
                    namespace: path.clone(),
                    key: key.clone(),
                    value: value.clone(),
                });
            }
        }
        let rules = namespace.rules.difference(&old.rules);
        steps.after.extend(rules.map(|rule| Change::AddRule {
            namespace: path.clone(),
            rule: *rule,
        }));
    }
    for (path, old) in &present.namespaces {
        let namespace = wanted.namespaces.get(path).unwrap_or(&empty);
        let rules = old.rules.difference(&namespace.rules);
        steps.removal.extend(rules.map(|rule| Change::RemoveRule {
            namespace: path.clone(),
            rule: *rule,
        }));
    }
    let over = observed
        .touched
        .iter()
        .filter(|path| !wanted.namespaces.contains_key(*path));
    steps
        .removal
        .extend(over.map(|path| Change::RestoreNamespace {
            namespace: path.clone(),
        }));
}

/// After the maps and the socket hooks, so that the name server in the file is reachable.
fn files(wanted: &KernelState, present: &KernelState, steps: &mut Steps) {
    let new = wanted.files.iter();
    let new = new.filter(|(path, text)| present.files.get(*path) != Some(text));
    steps
        .after
        .extend(new.map(|(path, text)| Change::WriteFile {
            path: path.clone(),
            text: text.clone(),
        }));
    let old = present.files.keys();
    let old = old.filter(|path| !wanted.files.contains_key(*path));
    steps
        .removal
        .extend(old.map(|path| Change::RemoveFile { path: path.clone() }));
}

fn firewall(wanted: &KernelState, present: &KernelState, steps: &mut Steps) {
    match (&wanted.firewall, &present.firewall) {
        (Some(wanted), present) if present.as_ref() != Some(wanted) => {
            // The rules for masquerading stay until the programs have taken over.
            let is_ending = wanted.masquerade.is_none()
                && present.as_ref().is_some_and(|it| it.masquerade.is_some());
            let step = if is_ending {
                &mut steps.removal
            } else {
                &mut steps.before
            };
            step.push(Change::ReplaceFirewall {
                firewall: wanted.clone(),
            });
        }
        (None, Some(present)) => {
            steps.removal.push(Change::DeleteFirewall {
                table: present.table.clone(),
            });
        }
        (Some(_) | None, _) => {}
    }
}

fn hooks(wanted: &KernelState, present: &KernelState, steps: &mut Steps) {
    let old = present.hooks.difference(&wanted.hooks);
    // Unless the maps name the encrypted underlay's device, the program takes its packets for forged ones.
    let is_encrypted =
        |state: &KernelState, hook: &Hook| state.tables.encrypted_device() == Some(&hook.link);
    // A new interface may get the index of a removed one, and so the same pin name.
    let is_early =
        |hook: &&Hook| matches!(hook.link, LinkRef::Gone(_)) || is_encrypted(present, hook);
    steps.before.extend(
        old.clone()
            .filter(is_early)
            .map(|hook| Change::Detach { hook: hook.clone() }),
    );
    for hook in wanted.hooks.difference(&present.hooks) {
        let step = if is_encrypted(wanted, hook) {
            &mut steps.after
        } else {
            &mut steps.before
        };
        step.push(Change::Attach { hook: hook.clone() });
    }
    // Remove the pin before the interface, while the interface can still be looked up by name.
    let old = old.filter(|hook| !is_early(hook));
    let mut removal: Vec<Change> = old
        .map(|hook| Change::Detach { hook: hook.clone() })
        .collect();
    removal.append(&mut steps.removal);
    steps.removal = removal;
}

/// After the maps, so that no connection is translated with incomplete maps.
fn sockets(wanted: &KernelState, present: &KernelState, steps: &mut Steps) {
    let new: Vec<_> = wanted
        .sockets
        .difference(&present.sockets)
        .copied()
        .collect();
    if !new.is_empty() {
        steps.after.push(Change::AttachSockets { hooks: new });
    }
    let old = present.sockets.difference(&wanted.sockets);
    steps
        .removal
        .extend(old.map(|hook| Change::DetachSocket { hook: *hook }));
}

fn bring_up(wanted: &KernelState, present: &KernelState, steps: &mut Steps) {
    let Some((name, tunnel)) = &wanted.tunnel else {
        return;
    };
    let stays_up = |(old, present): &(LinkName, Tunnel)| {
        old == name && present.up && tunnel.is_same_device(*present)
    };
    if tunnel.up && !present.tunnel.as_ref().is_some_and(stays_up) {
        steps.after.push(Change::SetTunnelUp { name: name.clone() });
    }
}
