//! `forget`: removes the journal of a takeover that has ended, or has been given up.

use api::NodeApi as _;

use crate::code::Code;
use crate::error::Result;
use crate::finding::Remarks;
use crate::journal::{Group, Journal, Phase};
use crate::objects::list;
use crate::session::Migration;

const NEEDED: &str = "needs the journal, and could neither return nor finish its move, and dockerd would keep its guards and links `_data`: \
    first run `netctl migrate back` or `finish`, or remove it from both clusters, with its volumes in netd";

impl Migration {
    /// Removes the journal, and with it netd's refusals of the names, ports and volumes that dockerd has.
    ///
    /// # Errors
    /// When `back` or `finish` needs it, or it keeps volumes from prunes.
    pub async fn forget(&self) -> Result<()> {
        self.alone(async {
            let journal = Journal::read(&self.netd).await?;
            let mut remarks = Remarks::default();
            let mut abandoned = Vec::new();
            for group in journal.groups.iter().filter(|_| !journal.is_final) {
                if self.is_abandoned(group).await? {
                    abandoned.push(group);
                } else {
                    let reason = format!("{} {NEEDED}", group.name());
                    remarks.add(Code::Journal, reason);
                }
            }
            self.check_remains(&journal, &mut remarks).await?;
            self.refuse(remarks)?;
            for group in abandoned {
                self.remove_guards(group).await?;
            }
            self.check_hold().await?;
            Ok(self.netd.forget_takeover().await.map(drop)?)
        })
        .await
    }

    /// Whether a moved group has been removed from both clusters, with its volumes. A silent swarm may still have it.
    async fn is_abandoned(&self, group: &Group) -> Result<bool> {
        let volumes = self.netd.cluster_volumes().await?;
        let is_left = |name: &String| volumes.iter().any(|it| it.name == *name);
        let is_removed = self.survey().await.is_ok_and(|survey| {
            survey.services.iter().all(|it| !group.has(&it.id))
                && group.services.keys().all(|it| survey.own(it).is_none())
        });
        Ok(is_removed
            && group.phase == Phase::Moved
            && !group.volumes().iter().any(|it| is_left(&it.name)))
    }

    /// The things that `finish` has left to the journal.
    async fn check_remains(&self, journal: &Journal, remarks: &mut Remarks) -> Result<()> {
        for it in self.machines().await? {
            let has_dockerd = it.fault.is_some() || !it.facts.info.is_null();
            if has_dockerd && journal.covers(&it.node.id, it.swarm_id()) {
                let reason = format!(
                    "`finish` has not ended dockerd on {}, and could not do so later: repeat it first",
                    it.node.name
                );
                remarks.add(Code::Socket, reason);
            }
        }
        let mut idle = self.netd.cluster_volumes().await?;
        idle.retain(|it| journal.devices.contains(&it.name) && it.used_by.is_empty());
        if !idle.is_empty() {
            let reason = format!(
                "a prune could then remove the volumes {}, and a later task would get an empty directory in place of their devices",
                list(idle.iter().map(|it| &it.name))
            );
            remarks.add(Code::Devices, reason);
        }
        Ok(())
    }
}
