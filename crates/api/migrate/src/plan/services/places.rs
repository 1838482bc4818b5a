//! The nodes to which the files of a service tie it.

use std::collections::BTreeSet;

use super::Check;
use crate::code::Code;
use crate::data::{has_volumes_by_slot, has_writable_bind, names};
use crate::objects::{Object, Volume, list};
use crate::spec;
use crate::survey::Machine;

impl<'a> Check<'a> {
    fn allowed(&self) -> impl Iterator<Item = (&'a Object, &'a Machine)> + use<'a> {
        let spec = &self.service.spec;
        self.survey.members().filter(|it| spec::allows(spec, it.0))
    }

    /// Only a running task shows which files count.
    pub(super) fn idle_data(&mut self) {
        let (service, member, spec) = (self.service, &self.member, &self.service.spec);
        if spec::is_global(spec) || self.survey.tasks(&service.id).next().is_some() {
            return;
        }
        if member.nodes.is_empty() && self.allowed().count() > 1 && has_writable_bind(spec) {
            self.remarks.add_about(Code::IdleBinds, service.name(), "without a task it is not clear which node has the files of its binds: give it a constraint for one");
        }
        let has_data = |volume: &Volume| {
            (volume.has_files || volume.is_device() && !volume.is_remote())
                && spec::named_volumes(spec).any(|it| names(service, it, &volume.name))
        };
        let is_local = |machine: &Machine| {
            let mut here = member
                .volumes
                .iter()
                .filter(|it| it.node == machine.node.name);
            here.any(|it| !machine.volume(&it.source).is_some_and(Volume::is_remote))
        };
        let places = self.allowed().filter(|(theirs, machine)| {
            machine.facts.volumes.iter().any(has_data)
                || is_local(machine)
                || spec::is_pinned_to(spec, theirs)
        });
        let places = BTreeSet::from_iter(places.map(|it| &it.1.node.name));
        if places.len() > 1 && !has_volumes_by_slot(spec) {
            self.remarks.add(Code::Copies, format!("without a task it is not clear whether its volumes on {} count: start one, or give it a constraint", list(places)));
        }
    }

    pub(super) fn wandering_ports(&mut self) {
        let nodes = &self.member.nodes;
        if nodes.len() < self.allowed().count() {
            let reason = format!(
                "its ports answer only on {}, and its first deploy in netd may replace its tasks on other nodes: give it a constraint if clients need these",
                list(nodes)
            );
            self.remarks.add(Code::Places, reason);
        }
    }

    /// Without files in local volumes, the swarm may replace a task on another node without a loss: a bind may be on a file server.
    pub(super) fn failover(&mut self) {
        let member = &self.member;
        let has_files = member
            .volumes
            .iter()
            .any(|it| it.had_files && it.unnamed_at.is_none());
        let local = member.volumes.iter();
        let local = local.filter(|it| !spec::is_remote(&self.service.spec, &it.name));
        let is_followed =
            (member.nodes.is_empty() || member.is_followed) && member.replicas == Some(1);
        let nodes = BTreeSet::from_iter(
            local
                .filter(|_| is_followed)
                .map(|it| &it.node)
                .chain(&member.nodes),
        );
        if member.is_loose
            || member.running == 0
            || !(1..self.allowed().count()).contains(&nodes.len())
        {
            return;
        }
        let nodes = list(nodes);
        if has_files || is_followed && member.volumes.iter().any(|it| it.had_files) {
            self.note(format!("while {nodes} is down, netd lets it wait for its files; the swarm would start it without them"));
        } else if is_followed {
            self.remarks.add(Code::Failover, format!("its empty volumes keep it on {nodes}, so netd does not replace its task on another node after a failure: label them netd.scope=node if they hold no data"));
        } else {
            self.remarks.add(Code::Failover, format!("until `finish` its mounts keep it on {nodes}, so netd does not replace its tasks on other nodes after a failure"));
        }
    }
}
