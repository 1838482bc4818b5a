//! The journal in a backup of netd's cluster. Its groups may have returned since, and would start in netd without their data.

use std::collections::BTreeSet;
use std::time::Duration;

use api::Client;
use model::spec::Returned;
use serde_json::Value;
use tokio::time::timeout;

use crate::engine::Call;
use crate::error::{Error, Result};
use crate::journal::{Group, Journal};
use crate::objects::{Object, list};
use crate::spec;

const TIMEOUT: Duration = Duration::from_secs(10);

/// The groups of a journal that the swarm runs now, by this node's dockerd, and a warning.
///
/// # Errors
/// When that dockerd is in a swarm, and cannot list its services.
pub async fn returned(journal: &[u8]) -> Result<(Option<Returned>, Option<String>)> {
    let mut journal: Journal = serde_json::from_slice(journal).unwrap_or_default();
    if journal.is_final || journal.groups.is_empty() {
        return Ok((None, None));
    }
    let stacks = |groups: &[Group]| list(groups.iter().map(Group::name));
    let Some(services) = swarm_services(&journal).await? else {
        let warning = format!(
            "this backup is from a takeover, and this node is in no swarm: if {} has returned there since, remove it here before other nodes join",
            stacks(&journal.groups)
        );
        return Ok((None, Some(warning)));
    };
    let has_returned = |group: &mut Group| {
        let own = services.iter().filter(|it| group.has(&it.id));
        let mut own = own.filter(|it| !spec::is_job(&it.spec)).peekable();
        own.peek().is_some() && own.all(|it| !spec::is_parked(&it.spec))
    };
    let groups = Vec::from_iter(journal.groups.extract_if(.., has_returned));
    if groups.is_empty() {
        return Ok((None, None));
    }
    let names = groups.iter().flat_map(|it| it.services.keys());
    let volumes = groups.iter().flat_map(Group::volumes);
    let returned = Returned {
        services: names.cloned().collect(),
        volumes: volumes.map(|it| it.name.clone()).collect(),
        journal: serde_json::to_vec(&journal)?,
    };
    let warning = format!("{} is left out: the swarm runs it again", stacks(&groups));
    Ok((Some(returned), Some(warning)))
}

/// `None` if no dockerd of this node is in a swarm.
async fn swarm_services(journal: &Journal) -> Result<Option<Vec<Object>>> {
    let mut is_in_swarm = false;
    for socket in BTreeSet::from_iter(journal.sockets.values()) {
        let dockerd = Client::new(socket.clone());
        let Ok(Ok(info)) = timeout(TIMEOUT, Call::get("/info").to::<Value>(&dockerd)).await else {
            continue;
        };
        if info["Swarm"]["LocalNodeState"] != "inactive" {
            is_in_swarm = true;
            if let Ok(Ok(all)) = timeout(TIMEOUT, Call::get("/services").to(&dockerd)).await {
                return Ok(Some(all));
            }
        }
    }
    if is_in_swarm {
        return Err(Error::blocked(
            "this backup is from a takeover, and its stacks may have returned to the swarm since: restore it on an active manager of the swarm",
        ));
    }
    Ok(None)
}
