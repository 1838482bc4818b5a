//! Hands the applied state to the parts that keep maps outside of the planner.

use std::collections::BTreeMap;

use abi::{MemberKey, NetId};

use super::Dataplane;
use crate::desired::Desired;
use crate::edit::Edit;
use crate::kernel::bpf::TableError;
use crate::lower::Facts;
use crate::multicast::Numbers;
use crate::names::LinkName;
use crate::{path_sizes, routing};

impl Dataplane {
    /// Brings the status up to date, and the probes of paths, which follow from it.
    pub(super) fn update_status(
        &mut self,
        desired: &Desired,
        facts: &Facts,
        index: &BTreeMap<LinkName, u32>,
    ) {
        self.status.update(desired, facts, &self.maps);
        let routing = self.status.check_input.routing.clone();
        let neighbours = self.status.vteps.iter().filter_map(|(number, address)| {
            let uplink = routing.nodes.get(address)?.as_ref()?;
            Some((*number, (*address, *index.get(uplink)?)))
        });
        self.router.update(routing::Input {
            address: desired.address,
            neighbours: neighbours.collect(),
            routing,
        });
        if let Some(underlay) = self.status.underlay.clone() {
            let others = self.status.vteps.range(1..);
            self.path_sizes.update(path_sizes::Input {
                underlay,
                port: desired.data_path_port,
                nodes: others.map(|(number, node)| (*number, *node)).collect(),
            });
        }
    }

    /// Brings the lists of multicast up to date: those that an `edit` concerns, or else all. Call it after [`Self::update_status`].
    pub(super) fn update_members(
        &mut self,
        desired: &Desired,
        index: &BTreeMap<LinkName, u32>,
        edit: Option<&Edit>,
    ) -> Result<(), TableError> {
        let (table, mut changed) = (&self.maps.members, self.memberships.follow(desired));
        if edit.is_none() {
            self.members = table.entries()?.into_iter().collect();
        }
        if edit.is_none_or(|it| it.has_other_nodes) {
            changed.extend(
                self.memberships
                    .networks()
                    .chain(self.members.keys().map(|it| it.net)),
            );
        }
        changed.extend(
            edit.is_none_or(|it| !it.tasks.is_empty())
                .then_some(NetId::GATEWAY),
        );
        let others = self.status.vteps.range(1..);
        let numbers = Numbers {
            names: &self.names,
            interfaces: index,
            nodes: others.map(|(number, node)| (*node, *number)).collect(),
        };
        for net in changed {
            let wanted = self.memberships.list(desired, net, &numbers);
            // From the end, so that no entry leads to one that is missing.
            for (key, member) in wanted.iter().rev() {
                if self.members.get(key) != Some(member) {
                    table.put(key, member)?;
                    self.members.insert(*key, *member);
                }
            }
            let [first, last] = [0, u32::MAX].map(|member| MemberKey { net, member });
            let gone = self
                .members
                .extract_if(first..=last, |key, _| !wanted.contains_key(key));
            table.remove_all(&Vec::from_iter(gone.map(|it| it.0)))?;
        }
        Ok(())
    }
}
