//! Compares the whole kernel state with a snapshot of the applied one, on another thread and without changing either.
//!
//! Edits go on meanwhile. Each announces the entries that it changes, and those are left out of the comparison.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use super::{Dataplane, guard};
use crate::backend_table;
use crate::desired::Desired;
use crate::kernel::bpf::{Maps, Pins};
use crate::kernel::netlink::{Netlink, has_outgoing_ipsec};
use crate::kernel::{self, cookie, requirements};
use crate::kernel_state::KernelState;
use crate::lower::direct_return::{self, DirectReturn};
use crate::lower::{self, Facts};
use crate::names::LinkName;
use crate::next_hops::Peers;
use crate::observe::{self, Node, Nodes, Sources};
use crate::plan::{Observed, plan};
use crate::ports::KernelSockets;
use crate::record::Record;
use crate::status::{Warnings, port_warnings};
use crate::tables::{LinkRef, Tables};

/// Time for the edit that explains a difference: the namespace of a task may go before the task does.
const EDIT_DELAY: Duration = Duration::from_millis(200);

/// A comparison that has yet to run.
#[derive(Debug)]
pub struct Audit {
    desired: Desired,
    facts: Facts,
    maps: Arc<Maps>,
    pins: Pins,
    record: Record,
    forwards_for_others: bool,
    warnings: Warnings,
    kernel_sockets: KernelSockets,
    /// The old and the new state of each slice that was edited since.
    edits: mpsc::Receiver<[KernelState; 2]>,
}

/// The result of an [`Audit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditOutcome {
    Equal,
    /// The kernel or the host has changed: call [`Dataplane::audit`].
    Different,
    /// A full pass or an edit has spoilt the comparison.
    Inconclusive,
}

impl Dataplane {
    /// Takes a snapshot for an audit; `None` if the last pass has left something for a full pass to try again.
    pub fn begin_audit(&mut self) -> Option<Audit> {
        let applied = self
            .applied
            .as_ref()
            .filter(|_| self.warnings.degraded.is_empty())?;
        let (log, edits) = mpsc::channel();
        self.audit_log = Some(log);
        Some(Audit {
            desired: applied.desired.clone(),
            facts: applied.facts.clone(),
            maps: self.maps.clone(),
            pins: self.programs.pins().clone(),
            record: self.record.clone(),
            forwards_for_others: self.forwards_for_others,
            warnings: self.warnings.clone(),
            kernel_sockets: self.kernel_sockets.clone(),
            edits,
        })
    }
}

impl Audit {
    /// Blocks its thread, which must be in the node's network namespace and have a runtime of its own.
    pub async fn run(mut self) -> AuditOutcome {
        let read = self.read().await;
        let (mut wanted, mut observed) = match read {
            Ok(Some(states)) => states,
            Err(_) if self.edits.try_recv() != Err(mpsc::TryRecvError::Empty) => {
                return AuditOutcome::Inconclusive;
            }
            Ok(None) | Err(_) => return AuditOutcome::Different,
        };
        for delay in [Duration::ZERO, EDIT_DELAY] {
            tokio::time::sleep(delay).await;
            loop {
                match self.edits.try_recv() {
                    Ok(edit) => exclude(&mut wanted, &mut observed, &edit),
                    Err(mpsc::TryRecvError::Empty) => break,
                    Err(mpsc::TryRecvError::Disconnected) => return AuditOutcome::Inconclusive,
                }
            }
            match plan(&wanted, &observed).first() {
                Some(change) => tracing::debug!(?change, "the audit has found a difference"),
                None => return AuditOutcome::Equal,
            }
        }
        AuditOutcome::Different
    }

    /// The desired and the present kernel state; `None` if the host has changed.
    async fn read(
        &mut self,
    ) -> Result<Option<(KernelState, Observed)>, Box<dyn Error + Send + Sync>> {
        let (netlink, desired, names) = (Netlink::open()?, &self.desired, &self.facts.names);
        let node = Node::observe(&netlink).await?;
        let mut direct = self.facts.direct.clone();
        let answers =
            kernel::direct_return::test_nodes(desired.address, &direct_return::nodes(desired))?;
        direct.extend(
            answers
                .into_iter()
                .filter(|(_, it)| *it != DirectReturn::NoAnswer),
        );
        let nodes = Nodes {
            vteps: self.facts.vteps.clone(),
            next_hops: Peers::of(desired)
                .next_hops(&netlink, &node.names())
                .await?,
            native: self.facts.native.clone(),
            direct,
        };
        let mut facts = node.facts(names, &self.record, nodes)?;
        facts.masquerade = self
            .facts
            .masquerade
            .filter(|_| matches!(has_outgoing_ipsec(), Ok(false)));
        guard::complete(
            &netlink,
            &self.record,
            self.forwards_for_others,
            desired,
            &mut facts,
        )
        .await
        .map_err(|it| it.message)?;
        (facts.cookie, facts.cookies) = (self.facts.cookie, self.facts.cookies.clone());
        facts.cookies.extend(cookie::of(&desired.namespaces()));
        facts.table_limits = backend_table::limits(desired);
        let tunnel = node
            .links
            .iter()
            .find(|it| it.name == names.encrypted().as_str());
        let is_same_host = facts == self.facts
            && tunnel.is_none_or(|it| node.end(it).lost_routes.is_empty())
            && requirements::warnings(&facts.forwarded_gateways()) == self.warnings.firewalls
            && port_warnings(desired, &facts, &mut self.kernel_sockets) == self.warnings.ports;
        let (true, Ok(mut wanted)) = (is_same_host, lower::lower(desired, &facts)) else {
            return Ok(None);
        };
        if facts.forwarded_v6.is_none() {
            // A kernel without IPv6 lacks these settings, and a pass skips them.
            for end in wanted
                .pairs
                .values_mut()
                .flat_map(|it| [&mut it.node, &mut it.task])
            {
                end.sysctls.retain(|key, _| !key.starts_with("ipv6/"));
            }
        }
        let sources = Sources {
            names,
            node: &node,
            record: &self.record,
            pinned: self.pins.pinned_links()?,
            sockets: self.pins.pinned_sockets()?,
        };
        let mut observed = observe::observe(&wanted, sources).await?;
        (observed.kernel_state.tables, _) = self.maps.observe(&node.names())?;
        Ok(Some((wanted, observed)))
    }
}

/// Removes all that an edit changes from both sides of the comparison.
fn exclude(wanted: &mut KernelState, observed: &mut Observed, [old, new]: &[KernelState; 2]) {
    for state in [&mut *wanted, &mut observed.kernel_state] {
        exclude_entries(&mut state.pairs, &old.pairs, &new.pairs);
        exclude_entries(&mut state.namespaces, &old.namespaces, &new.namespaces);
        exclude_entries(&mut state.files, &old.files, &new.files);
        exclude_entries(&mut state.sysctls, &old.sysctls, &new.sysctls);
        exclude_keys(&mut state.hooks, &old.hooks, &new.hooks);
        state.firewall.take_if(|_| old.firewall != new.firewall);
        exclude_tables(&mut state.tables, &old.tables, &new.tables);
    }
    let is_edited = |name: &LinkName| old.pairs.get(name) != new.pairs.get(name);
    for (_, pair) in old
        .pairs
        .iter()
        .chain(&new.pairs)
        .filter(|(name, _)| is_edited(name))
    {
        let present = &mut observed.kernel_state;
        wanted.namespaces.remove(&pair.namespace);
        present.namespaces.remove(&pair.namespace);
        observed.touched.remove(&pair.namespace);
        // Interfaces that have come or gone since they were listed have no name.
        present
            .hooks
            .retain(|it| matches!(it.link, LinkRef::Named(_)));
        present
            .tables
            .ifaces
            .retain(|it, _| matches!(it, LinkRef::Named(_)));
    }
    observed.broken.retain(|it| !is_edited(it));
}

fn exclude_tables(all: &mut Tables, old: &Tables, new: &Tables) {
    all.settings.take_if(|_| old.settings != new.settings);
    exclude_entries(&mut all.vteps, &old.vteps, &new.vteps);
    exclude_entries(&mut all.networks, &old.networks, &new.networks);
    exclude_entries(&mut all.encrypted, &old.encrypted, &new.encrypted);
    exclude_entries(&mut all.tunnels, &old.tunnels, &new.tunnels);
    exclude_entries(&mut all.netns, &old.netns, &new.netns);
    exclude_entries(&mut all.ifaces, &old.ifaces, &new.ifaces);
    exclude_entries(&mut all.addresses, &old.addresses, &new.addresses);
    exclude_entries(&mut all.endpoints, &old.endpoints, &new.endpoints);
    exclude_entries(&mut all.backends, &old.backends, &new.backends);
    exclude_entries(&mut all.frontends, &old.frontends, &new.frontends);
    exclude_entries(&mut all.identities, &old.identities, &new.identities);
    exclude_entries(&mut all.prefixes, &old.prefixes, &new.prefixes);
    exclude_keys(&mut all.allowed, &old.allowed, &new.allowed);
    exclude_keys(&mut all.rules, &old.rules, &new.rules);
    exclude_keys(&mut all.cursors, &old.cursors, &new.cursors);
    exclude_keys(&mut all.loads, &old.loads, &new.loads);
}

fn exclude_entries<K: Ord, V: PartialEq>(
    all: &mut BTreeMap<K, V>,
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) {
    for key in old
        .keys()
        .chain(new.keys())
        .filter(|it| old.get(it) != new.get(it))
    {
        all.remove(key);
    }
}

fn exclude_keys<K: Ord>(all: &mut BTreeSet<K>, old: &BTreeSet<K>, new: &BTreeSet<K>) {
    for key in old.symmetric_difference(new) {
        all.remove(key);
    }
}
