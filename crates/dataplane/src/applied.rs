//! The last applied state, which the kernel is assumed to hold.
//!
//! An edit of the desired state is planned against this state instead of the contents of every map.
//! Changes by other programs are therefore only found by the next audit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use crate::backend_table;
use crate::desired::Desired;
use crate::edit::Edit;
use crate::handle::{ApplyError, Dataplane, Report};
use crate::kernel_state::{KernelState, LinkName};
use crate::lower::{self, Facts};
use crate::plan::rejection;
use crate::plan::{self, Change, Observed, TableChange};
use crate::problem::Problem;
use crate::slice::{self, References};
use crate::tables::{FrontendKey, TableLocation};

/// Larger edits are applied as a full audit.
const LARGEST_EDIT: usize = 4096;

/// The last applied state.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Applied {
    desired: Desired,
    relations: References,
    facts: Facts,
    /// Locations of the backend tables by frontend.
    table_locations: BTreeMap<FrontendKey, TableLocation>,
    /// Interface indexes of the node.
    index: BTreeMap<LinkName, u32>,
}

impl Applied {
    /// The state after `changes` turned `observed` into `wanted` without errors.
    pub(crate) fn new(
        desired: Desired,
        (facts, wanted): (Facts, &KernelState),
        (observed, changes): (Observed, &[Change]),
        index: BTreeMap<LinkName, u32>,
    ) -> Self {
        let mut table_locations = observed.table_locations;
        follow(&mut table_locations, changes);
        Self {
            relations: References::of(&desired),
            desired,
            facts: Facts {
                vteps: wanted.tables.numbers(),
                ..facts
            },
            table_locations,
            index,
        }
    }

    /// The desired state that was applied.
    pub(crate) const fn desired(&self) -> &Desired {
        &self.desired
    }

    /// The assigned node numbers, independent of the kernel.
    pub(crate) const fn vteps(&self) -> &BTreeMap<u32, abi::Address> {
        &self.facts.vteps
    }

    /// The changes needed to restore the last applied state; `wanted` is derived from `desired` and
    /// `facts`.
    pub(crate) fn drift(
        &self,
        (desired, facts, wanted): (&Desired, &Facts, &KernelState),
        observed: &mut Observed,
    ) -> Vec<Change> {
        // Ignore expired previous tables: the planner removes them itself.
        let expired_tables = std::mem::take(&mut observed.expired_tables);
        let drift = if self.desired == *desired && self.facts == *facts {
            Some(plan::plan(wanted, observed))
        } else {
            let before = lower::lower(&self.desired, &self.facts).ok();
            before.map(|before| plan::plan(&before, observed))
        };
        observed.expired_tables = expired_tables;
        let mut drift = drift.unwrap_or_default();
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

    /// The difference to `desired`, if it is small and only affects maps.
    pub(crate) fn edit(&self, desired: &Desired) -> Option<Edit> {
        let edit = Edit::between(&self.desired, desired)?;
        // Run the direct return test first, in a full pass.
        let asks = edit.published.values().any(|it| it.returns_direct);
        let is_small = !edit.is_empty() && edit.len() <= LARGEST_EDIT && !asks;
        (is_small && backend_table::limits(desired) == self.facts.table_limits).then_some(edit)
    }

    /// The present and the desired map contents for the objects in `edit`.
    pub(crate) fn lower(&self, edit: &Edit) -> Result<[KernelState; 2], Vec<Problem>> {
        let (old, new) = slice::slices(&self.desired, &self.relations, edit);
        Ok([
            lower::lower_tables(&old, &self.facts)?,
            lower::lower_tables(&new, &self.facts)?,
        ])
    }

    /// Updates the state after `changes` applied `edit`.
    pub(crate) fn follow(&mut self, edit: &Edit, changes: &[Change]) {
        self.relations.edit(&self.desired, edit);
        edit.apply(&mut self.desired);
        follow(&mut self.table_locations, changes);
    }
}

/// Updates the locations of backend tables.
fn follow(table_locations: &mut BTreeMap<FrontendKey, TableLocation>, changes: &[Change]) {
    for change in changes {
        if let Change::Table(TableChange::PutFrontends(frontends)) = change {
            table_locations.extend(
                frontends
                    .iter()
                    .map(|(key, value)| (*key, TableLocation::of(value))),
            );
        } else if let Change::Table(TableChange::RemoveFrontends(keys)) = change {
            for key in keys {
                table_locations.remove(key);
            }
        }
    }
}

impl Dataplane {
    /// Applies an edit to the maps. After an error, the next call audits everything.
    ///
    /// # Errors
    /// When any part of the edit cannot be applied, or nothing has been applied yet.
    pub async fn edit(&mut self, edit: &Edit) -> Result<Report, ApplyError> {
        let Some(mut applied) = self.applied.take() else {
            return Err(ApplyError::nothing_to_edit());
        };
        let worlds = applied.lower(edit);
        let [present, wanted] = worlds.map_err(ApplyError::unchanged)?;
        let mut observed = Observed {
            kernel_state: present,
            table_locations: std::mem::take(&mut applied.table_locations),
            quarantine: self.quarantined(Instant::now()),
            table_capacity: self.maps.backend_tables.capacity(),
            ..Observed::default()
        };
        let changes = plan::plan_tables(&wanted.tables, &observed);
        let truncated = rejection::truncated(&wanted.tables, &changes, observed.table_capacity);
        if !truncated.is_empty() {
            return Err(ApplyError::unchanged(rejection::summary(&truncated)));
        }
        self.quarantine_freed(&changes, &observed);
        let index = std::mem::take(&mut applied.index);
        let (outcome, index) = self.execute(&changes, index).await;
        self.close_stale_sockets(&changes, &outcome, &applied.facts.cookies);
        applied.index = index;
        applied.table_locations = std::mem::take(&mut observed.table_locations);
        if !outcome.problems.is_empty() {
            return Err(ApplyError {
                problems: outcome.problems,
                applied: true,
                maps_current: !outcome.maps_outdated,
                unattached: BTreeSet::new(),
            });
        }
        applied.follow(edit, &changes);
        crate::edit::write(&mut self.identities, &edit.identities);
        self.applied = Some(applied);
        Ok(Report {
            changes: outcome.done,
            ..Report::default()
        })
    }
}
