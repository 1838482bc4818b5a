//! Applies the difference from the last applied state, without reading the kernel's.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use super::{ApplyError, Dataplane, Report, rejections};
use crate::applied::{Applied, EditFacts, Staged};
use crate::apply::Outcome;
use crate::desired::Desired;
use crate::edit::Edit;
use crate::kernel::{cookie, iptables, sysctl};
use crate::lower::direct_return::DirectReturn;
use crate::lower::settings::RESERVED_PORTS;
use crate::plan::{Change, plan, truncated};
use crate::reader::locked;
use crate::status::{open_firewalls, port_warnings};
use crate::tables::MapUsage;
use crate::{observe, resolver, slice};

impl Dataplane {
    /// `None` if it takes a full pass.
    pub(super) async fn edit(&mut self, desired: &Desired) -> Option<Result<Report, ApplyError>> {
        let edit = Edit::between(&self.applied.as_ref()?.desired, desired)?;
        if edit == Edit::default() && self.status.rejected.is_empty() {
            return Some(Ok(Report::default()));
        }
        if !self.outgrown(desired).is_empty() {
            return None;
        }
        let facts = self.edit_facts(desired, &edit).await?;
        let mut applied = self.applied.take()?;
        let mut staged = applied.stage(desired, &edit, facts)?;
        let changes = self.plan_edit(&mut staged)?;
        let outcome = self.execute_edit(&mut applied, &staged, changes).await?;
        self.identities.clone_from(&applied.desired.identities);
        // After an error, full passes try again.
        if self.policy != applied.desired.policy
            && let Err(problem) = self.end_forbidden(&applied.desired)
            && !self.warnings.degraded.contains(&problem)
        {
            self.warnings.degraded.push(problem);
        }
        self.count_usage(&applied, &staged);
        self.refresh_status(&applied, &edit);
        self.update_members(&applied.desired, &applied.index, Some(&edit))
            .ok()?;
        self.applied = Some(applied);
        Some(self.conclude(desired, outcome, staged.rejected))
    }

    /// `None` if the host is not as the last applied state has it.
    async fn edit_facts(&mut self, desired: &Desired, edit: &Edit) -> Option<EditFacts> {
        let namespaces = BTreeSet::from_iter(edit.tasks.iter().map(PathBuf::as_path));
        let (known, cookies) = (
            &self.applied.as_ref()?.facts.cookies,
            cookie::of(&namespaces),
        );
        let is_replaced = |(path, cookie)| known.get(path).is_some_and(|it| it != cookie);
        // Only a full pass knows which optional changes of tasks are left out.
        if cookies.iter().any(is_replaced)
            || !namespaces.is_empty() && !self.warnings.degraded.is_empty()
        {
            return None;
        }
        // Another program may have just reserved ports, which must stay so.
        if edit.has_other_ports
            && sysctl::read(RESERVED_PORTS).ok()?? != self.record.written(RESERVED_PORTS)?.value
        {
            return None;
        }
        let mut next_hops = None;
        if edit.has_other_nodes {
            let names = observe::named(&self.netlink.links().await.ok()?);
            next_hops = Some(
                self.next_hops
                    .find(desired, &self.netlink, &names)
                    .await
                    .ok()?,
            );
        }
        Some(EditFacts {
            usage: self.status.map_usage.clone(),
            unusable: rejections::unusable_namespaces(&namespaces).ok()?,
            cookies,
            next_hops,
        })
    }

    /// `None` if a backend table finds no room.
    fn plan_edit(&mut self, staged: &mut Staged) -> Option<Vec<Change>> {
        let (wanted, observed) = (&staged.wanted, &mut staged.observed);
        observed.table_capacity = self.maps.backend_tables.capacity();
        let in_use = observed.quarantine.len();
        observed.quarantine.extend(self.quarantined(Instant::now()));
        loop {
            let changes = plan(wanted, observed);
            if truncated(&wanted.tables, &changes, observed.table_capacity).is_empty() {
                return Some(changes);
            }
            if !self.reclaim_tables().ok()? {
                return None;
            }
            observed.quarantine.truncate(in_use);
        }
    }

    /// `None` if any change fails.
    async fn execute_edit(
        &mut self,
        applied: &mut Applied,
        staged: &Staged,
        mut changes: Vec<Change>,
    ) -> Option<Outcome> {
        let (wanted, observed, present) = (
            &staged.wanted,
            &staged.observed,
            &staged.observed.kernel_state,
        );
        self.programs.provide(&self.maps, &wanted.tables).ok()?;
        changes.retain(|it| !matches!(it, Change::WriteFile { path, .. } | Change::RemoveFile { path } if resolver::is_foreign(path, &self.names)));
        // The watchers hear of the changes before they can see them.
        self.audit_log
            .take_if(|log| log.send([present.clone(), wanted.clone()]).is_err());
        let [old, new] = [present, wanted].map(|it| it.pairs.keys().cloned().collect());
        self.pairs.send_modify(|all| slice::splice(all, &old, &new));
        let is_watched = changes.iter().any(|it| !matches!(it, Change::Table(_)));
        let expected = is_watched
            .then(|| self.watched.send_replace(None))
            .flatten();
        self.quarantine_freed(&changes, observed);
        let outcome;
        (outcome, applied.index) = self
            .execute(&changes, std::mem::take(&mut applied.index))
            .await;
        self.close_stale_sockets(&changes, &outcome, &applied.facts.cookies);
        if let Some(problem) = outcome.problems.first().or(outcome.degraded.first()) {
            tracing::debug!(%problem, "an edit has failed");
            return None;
        }
        applied.locations.follow(&changes);
        if let Some(mut expected) = expected {
            Arc::make_mut(&mut expected).splice(present, wanted);
            self.watched.send_replace(Some(expected));
        }
        Some(outcome)
    }

    fn count_usage(&mut self, applied: &Applied, staged: &Staged) {
        let [old, new] = [&staged.observed.kernel_state, &staged.wanted]
            .map(|it| MapUsage::of(&self.maps, &it.tables, &BTreeMap::new()));
        for (old, new) in old.into_iter().zip(new) {
            let mut all = self.status.map_usage.iter_mut();
            let Some(usage) = all.find(|it| it.name == new.name) else {
                continue;
            };
            usage.used = match usage.name {
                "picks" => applied.locations.taken().map(|it| it.len() as u64).sum(),
                _ => (usage.used + new.used).saturating_sub(old.used),
            };
        }
    }

    fn refresh_status(
        &mut self,
        Applied {
            desired,
            facts,
            index,
            ..
        }: &Applied,
        edit: &Edit,
    ) {
        let is_indirect = |it: &DirectReturn| *it != DirectReturn::Works;
        if edit.has_other_ports
            || !edit.published.is_empty() && facts.direct.values().any(is_indirect)
        {
            self.warnings.ports = port_warnings(desired, facts, &mut self.kernel_sockets);
        }
        if !edit.tasks.is_empty() {
            locked(&self.consumed.traffic).note(&facts.cookies);
            // Unlike nftables, these report no changes.
            if iptables::legacy_tools().next().is_some() {
                self.warnings.firewalls = open_firewalls(&facts.forwarded_gateways());
            }
        }
        if edit.has_other_ports
            || edit.has_other_nodes
            || !edit.tasks.is_empty()
            || !edit.networks.is_empty()
        {
            self.update_status(desired, facts, index);
        }
    }
}
