//! The journal in a backup of netd's cluster. Its groups may have returned since, and would start in netd without their data.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use api::Client;
use model::spec::Returned;
use serde_json::Value;
use tokio::time::timeout;

use crate::code::Code;
use crate::engine::Call;
use crate::error::{Error, Result};
use crate::journal::{Group, Journal};
use crate::node::volumes;
use crate::objects::{Object, Volume, list, text};
use crate::spec;

/// The file in its directory by which dockerd knows that it is in a swarm.
const MEMBERSHIP: &str = "swarm/docker-state.json";
const TIMEOUT: Duration = Duration::from_secs(10);

/// The groups of a journal that the swarm runs now, by this node's dockerd, and warnings.
///
/// # Errors
/// When that dockerd is in a swarm, and is stopped or cannot list its services.
pub async fn returned(journal: &str) -> Result<(Option<Returned>, Vec<String>)> {
    let mut journal = Journal::parse(journal)?;
    if journal.is_final || journal.groups.is_empty() {
        return Ok((None, Vec::new()));
    }
    let stacks = |groups: &[Group]| list(groups.iter().map(Group::name));
    let Some(swarm) = ask_swarm(&journal).await? else {
        let warning = format!(
            "this backup is from a takeover, and no swarm answers on this node: if {} has returned there since, remove it here",
            stacks(&journal.groups)
        );
        return Ok((None, vec![warning]));
    };
    let groups = Vec::from_iter(journal.groups.extract_if(.., |it| swarm.has_got_back(it)));
    let unclear = journal
        .groups
        .iter()
        .filter(|it| swarm.services_of(it).any(|it| !spec::is_parked(&it.spec)));
    let mut warnings = Vec::from_iter(unclear.map(|it| {
        format!(
            "both clusters have started {}: see `netctl migrate status`",
            it.name()
        )
    }));
    if groups.is_empty() {
        return Ok((None, warnings));
    }
    let names = groups.iter().flat_map(|it| it.services.keys());
    let volumes = groups.iter().flat_map(Group::volumes);
    let returned = Returned {
        services: names.cloned().collect(),
        volumes: volumes.map(|it| it.name.clone()).collect(),
        journal: serde_json::to_string(&journal)?,
    };
    warnings.push(format!(
        "{} is left out: the swarm runs it again",
        stacks(&groups)
    ));
    Ok((Some(returned), warnings))
}

struct Swarm {
    services: Vec<Object>,
    /// Those of one manager.
    volumes: Vec<Volume>,
}

impl Swarm {
    /// By their names, since a stack may have been removed and deployed again. Jobs are never parked.
    fn services_of(&self, group: &Group) -> impl Iterator<Item = &Object> {
        let all = self.services.iter();
        all.filter(|it| group.services.contains_key(it.name()) && !spec::is_job(&it.spec))
    }

    /// Only a return takes the guards away, and gives services their stacks again.
    fn has_got_back(&self, group: &Group) -> bool {
        let mut guards = self.volumes.iter().filter(|it| it.is_guard());
        let is_back = |it: &Object| {
            !spec::is_parked(&it.spec) && it.spec["Labels"][Object::FORMER_STACK].is_null()
        };
        self.services_of(group).next().is_some()
            && self.services_of(group).all(is_back)
            && !guards.any(|guard| group.volumes().iter().any(|it| it.source == guard.name))
    }
}

/// `None` if no dockerd of this node is in a swarm.
async fn ask_swarm(journal: &Journal) -> Result<Option<Swarm>> {
    let (mut is_in_swarm, mut has_answered) = (false, false);
    for socket in BTreeSet::from_iter(journal.sockets.values()) {
        let dockerd = Client::new(socket.clone());
        let Ok(Ok(info)) = timeout(TIMEOUT, Call::get("/info").to::<Value>(&dockerd)).await else {
            continue;
        };
        // Where dockerd is stopped, netd may have its socket.
        has_answered |= journal
            .roots
            .contains(Path::new(text(&info["DockerRootDir"])));
        if info["Swarm"]["LocalNodeState"] != "inactive" {
            is_in_swarm = true;
            let asking = async {
                Ok::<_, Error>(Swarm {
                    services: Call::get("/services").to(&dockerd).await?,
                    volumes: volumes(&dockerd).await?,
                })
            };
            if let Ok(Ok(swarm)) = timeout(TIMEOUT, asking).await {
                return Ok(Some(swarm));
            }
        }
    }
    if is_in_swarm {
        return Err(Error::blocked(
            Code::Restore,
            "this backup is from a takeover, and its stacks may have returned to the swarm since: restore it on a manager of the swarm, after `docker swarm init --force-new-cluster` if that has lost its quorum",
        ));
    }
    let mut states = journal.roots.iter().map(|it| it.join(MEMBERSHIP));
    if let Some(state) = states.find(|it| !has_answered && it.exists()) {
        return Err(Error::blocked(
            Code::Restore,
            format!(
                "this backup is from a takeover, and its stacks may have returned to the swarm since: start dockerd, or remove {} if the swarm has ended",
                state.display()
            ),
        ));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn a_stopped_dockerd_of_a_swarm_and_an_unreadable_journal_are_refused() {
        let root = tempfile::tempdir().unwrap();
        let mut journal = Journal::default();
        journal.groups.push(Group::default());
        journal.roots.insert(root.path().to_owned());
        let journal = serde_json::to_string(&journal).unwrap();
        assert!(matches!(returned(&journal).await, Ok((None, it)) if it.len() == 1));
        fs::create_dir(root.path().join("swarm")).unwrap();
        fs::write(root.path().join(MEMBERSHIP), "{}").unwrap();
        assert!(matches!(returned(&journal).await, Err(Error::Blocked(_))));
        assert!(matches!(returned("{").await, Err(Error::Malformed(_))));
    }
}
