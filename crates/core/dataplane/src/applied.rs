//! The last applied state, which the kernel is assumed to hold.
//!
//! An edit of the desired state is planned against this state instead of the contents of every map.
//! Changes by other programs are therefore only found by the next audit.

mod locations;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use crate::backend_table::Demand;
use crate::desired::Desired;
use crate::edit::Edit;
use crate::kernel_state::KernelState;
use crate::lower::admission::Admission;
use crate::lower::direct_return::{self, DirectReturn};
use crate::lower::{self, Facts, Host};
use crate::names::LinkName;
use crate::next_hops::NextHops;
use crate::plan::{self, Change, Observed};
use crate::problem::Problem;
use crate::rejection::Rejections;
use crate::slice::{self, References};
use crate::tables::MapUsage;
use locations::Locations;

/// The last applied state.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Applied {
    /// Without the rejected objects. They are thus part of each edit, and get another chance.
    pub(crate) desired: Desired,
    pub(crate) facts: Facts,
    pub(crate) locations: Locations,
    /// Interface indexes of the node.
    pub(crate) index: BTreeMap<LinkName, u32>,
    references: References,
    demand: Demand,
    host: Host,
}

/// The facts that an edit needs anew.
#[derive(Debug, Default)]
pub(crate) struct EditFacts {
    pub(crate) usage: Vec<MapUsage>,
    /// Those namespaces of the edit's tasks that cannot be used, and the cookies of the others.
    pub(crate) unusable: BTreeMap<PathBuf, Problem>,
    pub(crate) cookies: BTreeMap<PathBuf, u64>,
    /// For an edit of the nodes.
    pub(crate) next_hops: Option<NextHops>,
}

/// Input of the planner for the objects that an edit affects.
#[derive(Debug)]
pub(crate) struct Staged {
    pub(crate) wanted: KernelState,
    /// Without the capacity of the array of backend tables, and its quarantined ranges.
    pub(crate) observed: Observed,
    pub(crate) rejected: Rejections,
}

impl Applied {
    /// The state after a plan has turned `observed` into `wanted` without errors, but for the [`Locations`] of its tables.
    pub(crate) fn new(
        desired: Desired,
        facts: Facts,
        wanted: &KernelState,
        observed: Observed,
        index: BTreeMap<LinkName, u32>,
    ) -> Self {
        Self {
            references: References::of(&desired),
            demand: Demand::of(&desired),
            host: Host::of(&desired, &facts),
            desired,
            facts: Facts {
                vteps: wanted.tables.numbers(),
                ..facts
            },
            locations: Locations::new(observed.table_locations),
            index,
        }
    }

    /// The changes needed to restore the last applied state; `wanted` is derived from `desired` and
    /// `facts`.
    pub(crate) fn drift(
        &self,
        desired: &Desired,
        facts: &Facts,
        wanted: &KernelState,
        observed: &mut Observed,
    ) -> Vec<Change> {
        // Ignore expired previous tables: the planner removes them itself.
        let expired_tables = std::mem::take(&mut observed.expired_tables);
        let drift = if self.desired == *desired && self.facts == *facts {
            Some(plan::plan(wanted, observed))
        } else {
            // The tunnel's device comes and goes by netd's own doing.
            let before = lower::lower(&self.desired, &self.facts)
                .ok()
                .filter(|_| self.facts.encrypted == facts.encrypted);
            before.map(|before| plan::plan(&before, observed))
        };
        observed.expired_tables = expired_tables;
        let mut drift = drift.unwrap_or_default();
        // A setting disappears together with its interface, which may happen during this pass.
        let settings = &observed.kernel_state.sysctls;
        drift.retain(
            |it| !matches!(it, Change::SetSysctl { key, .. } if !settings.contains_key(key)),
        );
        // A pair disappears together with its task's namespace, without another program's doing.
        // Until the kernel has cleaned up, the node's end still exists and must be replaced.
        // The far end of a pair that is not wanted any more is not observed, and only looks missing.
        let renewed = drift.iter().filter_map(|change| {
            if let Change::CreatePair { name, pair } = change
                && (self.facts.cookies.get(&pair.namespace) != facts.cookies.get(&pair.namespace)
                    || !wanted.pairs.contains_key(name))
            {
                Some(name.clone())
            } else {
                None
            }
        });
        let renewed: BTreeSet<LinkName> = renewed.collect();
        drift.retain(|change| {
            !matches!(change, Change::CreatePair { name, .. } | Change::DeleteLink { name }
                if renewed.contains(name))
        });
        drift
    }

    /// Moves on to `desired`, which differs by `edit`. After `None` this value is useless, and a full pass is needed.
    pub(crate) fn stage(
        &mut self,
        desired: &Desired,
        edit: &Edit,
        fresh: EditFacts,
    ) -> Option<Staged> {
        let [before, after] = slice::slices([&self.desired, desired], &self.references, edit);
        let mut present = lower::lower(&before, &self.facts).ok()?;
        // Its rules have gone with it.
        present
            .namespaces
            .retain(|path, _| !fresh.unusable.contains_key(path));
        let admission = Admission {
            names: &self.facts.names,
            present: &present.tables,
            usage: fresh.usage,
            namespaces: fresh.unusable,
            rejections: Rejections::new(),
        };
        let (admitted, rejected) = admission.admit(&after);
        let old = std::mem::replace(&mut self.desired, desired.clone());
        self.desired.splice(&after, &admitted);
        slice::splice(&mut self.desired.vteps, &after.vteps, &admitted.vteps);
        self.desired.encryption.clone_from(&admitted.encryption);
        self.references.splice(&before, &admitted);
        // The socket hooks come and go with the first namespace in their map.
        let has_hooks = |it: &Desired| {
            it.ingress.and(self.facts.cookie).is_some()
                || !it.attachments.is_empty()
                || !it.gateways.is_empty()
        };
        let mut direct = [&before, &admitted]
            .into_iter()
            .flat_map(direct_return::nodes);
        if has_hooks(&old) != has_hooks(&self.desired)
            || direct.any(|it| {
                self.facts
                    .direct
                    .get(&it)
                    .is_none_or(|it| *it == DirectReturn::NoAnswer)
            })
        {
            return None;
        }
        self.update_limits(&before, &admitted)?;
        let attached = admitted.namespaces();
        for path in &edit.tasks {
            self.facts.cookies.remove(path);
        }
        self.facts.cookies.extend(
            fresh
                .cookies
                .into_iter()
                .filter(|(it, _)| attached.contains(&**it)),
        );
        if let Some(next_hops) = fresh.next_hops {
            self.facts.next_hops = next_hops;
        }
        let mut wanted = lower::lower(&admitted, &self.facts).ok()?;
        if edit.has_other_nodes {
            self.facts.vteps = wanted.tables.numbers();
        }
        wanted.sockets.clone_from(&present.sockets);
        self.host.put(&mut present);
        if edit.has_other_ports || old.gateways.is_empty() != self.desired.gateways.is_empty() {
            self.host = Host::of(&self.desired, &self.facts);
        }
        self.host.put(&mut wanted);
        Some(Staged {
            wanted,
            observed: self.observed(present, &before),
            rejected,
        })
    }

    /// `None` if the tables of all services get another length.
    fn update_limits(&mut self, old: &Desired, new: &Desired) -> Option<()> {
        let share = self.demand.share();
        for service in self.demand.limits(old).keys() {
            self.facts.table_limits.remove(service);
        }
        self.demand.splice(old, new);
        self.facts.table_limits.extend(self.demand.limits(new));
        (self.demand.share() == share).then_some(())
    }

    fn observed(&self, present: KernelState, slice: &Desired) -> Observed {
        let (frontends, pairs) = (present.tables.frontends.keys(), present.pairs.keys());
        Observed {
            table_locations: frontends
                .filter_map(|it| Some((*it, *self.locations.by_frontend.get(it)?)))
                .collect(),
            // The tables of the frontends outside of the slice.
            quarantine: self.locations.taken().collect(),
            touched: slice
                .gateways
                .iter()
                .filter(|(_, it)| !it.ingress.is_empty())
                .map(|(path, _)| path.clone())
                .collect(),
            indexes: pairs
                .filter_map(|it| Some((it.clone(), *self.index.get(it)?)))
                .collect(),
            kernel_state: present,
            ..Observed::default()
        }
    }
}
