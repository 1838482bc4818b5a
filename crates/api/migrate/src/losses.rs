//! Losses while a command is interrupted: a prune may take a volume, a container may make an empty one, and an operator may stop tasks.

use api::NodeApi as _;

use crate::code::Code;
use crate::error::Result;
use crate::finding::Remarks;
use crate::journal::{Group, Phase, VolumeCopy};
use crate::session::Migration;
use crate::spec;
use crate::survey::Survey;
use crate::switch::Side;

impl Migration {
    /// Refuses an interrupted move if neither daemon has the files of a volume.
    pub(crate) async fn check_untaken(&self, survey: &Survey, group: &Group) -> Result<()> {
        if group.phase != Phase::Switching || group.has_taken {
            return Ok(());
        }
        let own = self.netd.cluster_volumes().await?;
        let lost = group.volumes().into_iter().filter(|copy| {
            let is_taken = |it: &api::Volume| {
                it.name == copy.name
                    && it.node.as_ref() == Some(&copy.node)
                    && it.size_bytes != Some(0)
            };
            survey.machine(&copy.node).is_ok()
                && !survey.has_files(&copy.node, &copy.source)
                && !own.iter().any(is_taken)
        });
        self.refuse_losses(lost.map(|it| (&it.source, it)).collect())
    }

    /// While both clusters have run a service, the operator may have scaled it to 0 in the one that is to keep it.
    pub(crate) fn check_scaled(
        &self,
        side: Side<'_>,
        survey: &Survey,
        group: &Group,
    ) -> Result<()> {
        let mut remarks = Remarks::default();
        let is_in_both =
            !group.stops_first && matches!(group.phase, Phase::Switching | Phase::Resuming);
        for (name, member) in group.services.iter().filter(|_| is_in_both) {
            let (own, theirs) = (survey.own(name), survey.service(&member.id));
            let (kept, ended, place) = match side {
                Side::Netd => (own, theirs, "netd"),
                Side::Swarm(_) => (theirs, own, "the swarm"),
            };
            if kept
                .is_some_and(|it| !spec::is_parked(&it.spec) && spec::replicas(&it.spec) == Some(0))
                && ended.is_some_and(|it| spec::replicas(&it.spec) > Some(0))
            {
                remarks.add_about(Code::OnlyTasks, name, format!("{name} has 0 replicas in {place}, and this would stop its only tasks: scale it up there"));
            }
        }
        self.refuse(remarks)
    }

    /// Refuses a start in the swarm if dockerd lacks the files of a volume.
    pub(crate) async fn check_files(&self, group: &Group) -> Result<()> {
        if group.volumes().iter().all(|it| !it.had_files) {
            return Ok(());
        }
        let (now, all) = (self.survey().await?, group.volumes().into_iter());
        let lost = all.filter(|it| !now.has_files(&it.node, &it.name));
        self.refuse_losses(lost.map(|it| (&it.name, it)).collect())
    }

    /// Each with its name in dockerd.
    fn refuse_losses(&self, empty: Vec<(&String, &VolumeCopy)>) -> Result<()> {
        let mut remarks = Remarks::default();
        for (name, copy) in empty.into_iter().filter(|it| it.1.had_files) {
            let reason = format!(
                "volume {name} on {} has lost its files: unless its task removes all when it stops, restore them into dockerd's volume",
                copy.node
            );
            remarks.add_about(Code::Empty, name, reason);
        }
        self.refuse(remarks)
    }
}
