//! The constraints by which a return starts tasks with their volumes. They end when the tasks run: the operator has not stated them.

use crate::error::Result;
use crate::journal::{Group, VolumeCopy};
use crate::objects::Object;
use crate::session::Migration;
use crate::spec;
use crate::survey::Survey;
use crate::switch::Side;

impl Migration {
    pub(super) async fn free_placements(&self, group: &Group) -> Result<()> {
        if group.volumes().is_empty() {
            return Ok(());
        }
        let now = self.survey().await?;
        for service in now.services.iter().filter(|it| group.has(&it.id)) {
            let local = local_volumes(service, group);
            let has_task = |copy: &&VolumeCopy| {
                let mut tasks = now.tasks(&service.id);
                tasks.any(|it| it.0.node.name == copy.node)
            };
            let is_settled = !spec::is_job(&service.spec)
                && !now.unhealthy.contains(&service.id)
                && local.iter().all(has_task);
            if is_settled && !local.is_empty() {
                let swarm = Side::Swarm(now.manager());
                // Twice, so that a rollback does not bring it back.
                for _ in 0..2 {
                    self.update(swarm, &service.id, spec::unpin).await?;
                }
            }
            let remark = |it| remark(&now, service, it, is_settled);
            local.into_iter().filter_map(remark).for_each(self.report);
        }
        Ok(())
    }
}

pub(super) fn local_volumes<'a>(service: &Object, group: &'a Group) -> Vec<&'a VolumeCopy> {
    let all = group.services[service.name()].volumes.iter();
    Vec::from_iter(all.filter(|it| !spec::is_remote(&service.spec, &it.name)))
}

/// A sentence about a returned volume, if a later task may miss it.
fn remark(
    survey: &Survey,
    service: &Object,
    copy: &VolumeCopy,
    is_settled: bool,
) -> Option<String> {
    let (name, volume, node) = (service.name(), &copy.name, &copy.node);
    let is_bound = survey
        .members()
        .all(|(it, machine)| machine.node.name == *node || !spec::allows(&service.spec, it));
    let placement = if is_bound || spec::is_global(&service.spec) {
        None
    } else if spec::is_job(&service.spec) {
        Some("its next run needs a constraint for that node")
    } else if is_settled {
        Some("as before the move, no constraint keeps its later tasks there")
    } else {
        Some("a constraint keeps it there until its next deploy")
    };
    let mount = copy.unnamed_at.as_ref().map(|path| {
        format!("its Compose file needs `{volume}:{path}` as an external volume, or a deploy starts it with an empty one; more replicas would share it")
    });
    let advice = Vec::from_iter(placement.into_iter().chain(mount.as_deref())).join("; ");
    (!advice.is_empty()).then(|| format!("{name} has volume {volume} on {node}: {advice}"))
}
