//! Volumes that have had files, and are empty. A prune may take one while a command is interrupted, and a container may make a new one.

use api::NodeApi as _;

use crate::error::{Result, refuse};
use crate::journal::{Group, Phase, VolumeCopy};
use crate::plan::Remarks;
use crate::session::Migration;
use crate::survey::Survey;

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
            remarks.object(&self.options, &format!("empty:{name}"), reason);
        }
        refuse(remarks.blockers.into_iter().collect())
    }
}
