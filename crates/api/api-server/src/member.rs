use std::time::{Duration, Instant, SystemTime};

use api::{
    Acknowledged, Convergence, Departure, EndpointState, Holder, KeyRotation, Member, MemberState,
};
use model::{BackendState, NodeName};
use swim::{Acknowledgement, Cluster, RotateError};

use super::digest::digest;
use super::refusal::Refusal;
use super::{encryption, endpoint};
use crate::Handle;
use agent::DrainError;
use model::chain;

pub(crate) async fn list(agent: &Handle) -> Result<Vec<Member>, Refusal> {
    let members = cluster(agent)?.members().await;
    let state = agent.state.borrow().clone();
    let refusals = |name: &NodeName| {
        let of = state
            .refusals
            .iter()
            .filter(|refusal| refusal.object.owner == *name);
        of.map(|refusal| format!("{}: {}", refusal.object.key, refusal.cause))
            .collect()
    };
    let encryption = encryption::encryption(agent).unwrap_or_default();
    let peer = |name: &NodeName| {
        let mut peers = encryption.peers.iter();
        peers.find(|it| it.node == name.as_str())
    };
    let member = |it: &swim::Member| Member {
        id: id(&it.name),
        name: it.name.to_string(),
        address: it.address,
        state: match it.state {
            swim::State::Alive => MemberState::Alive,
            swim::State::Suspect => MemberState::Suspect,
            swim::State::Dead => MemberState::Dead,
            swim::State::Left => MemberState::Left,
        },
        incarnation: it.incarnation,
        round_trip_us: it.round_trip.map(|time| rounded(time.as_micros())),
        handshake_seconds: peer(&it.name).and_then(|it| it.handshake_seconds),
        encryption: peer(&it.name)
            .map(|it| it.implementation.clone())
            .unwrap_or_default(),
        since: (SystemTime::now() - it.since.elapsed()).into(),
        local: it.name == state.node,
        refusals: refusals(&it.name),
    };
    Ok(members.iter().map(member).collect())
}

pub(crate) async fn convergence(agent: &Handle) -> Result<Vec<Convergence>, Refusal> {
    let cluster = cluster(agent)?;
    let owners = cluster.convergence().await;
    let members = cluster.members().await;
    let own = agent.state.borrow().node.clone();
    let is_there = |it: &&swim::Member| {
        it.name != own && matches!(it.state, swim::State::Alive | swim::State::Suspect)
    };
    let there: Vec<&NodeName> = members.iter().filter(is_there).map(|it| &it.name).collect();
    Ok(owners.iter().map(|it| converged(it, &there)).collect())
}

/// Convergence of one owner's records. The engine lists only members that differ.
fn converged(owner: &gossip::OwnerState, members: &[&NodeName]) -> Convergence {
    let holder = |name: &&NodeName| {
        let differs = owner.members.iter().find(|it| it.member == **name);
        Holder {
            name: name.to_string(),
            version: differs.map_or(Some(owner.version), |it| it.version),
            behind_ms: differs.map_or(0, |it| rounded(it.lag.as_millis())),
        }
    };
    let holders: Vec<Holder> = members.iter().map(holder).collect();
    let lags = |it: &&Holder| it.version.is_none_or(|version| version < owner.version);
    Convergence {
        id: id(&owner.owner),
        name: owner.owner.to_string(),
        version: owner.version,
        lagging: holders
            .iter()
            .filter(lags)
            .map(|it| it.name.clone())
            .collect(),
        lag_ms: holders
            .iter()
            .map(|it| it.behind_ms)
            .max()
            .unwrap_or_default(),
        holders,
    }
}

pub(crate) async fn drain(agent: &Handle, endpoint: &str) -> Result<Acknowledged, Refusal> {
    change(agent, endpoint, EndpointState::Draining).await
}

pub(crate) async fn ready(agent: &Handle, endpoint: &str) -> Result<Acknowledged, Refusal> {
    change(agent, endpoint, EndpointState::Ready).await
}

async fn change(
    agent: &Handle,
    wanted: &str,
    state: EndpointState,
) -> Result<Acknowledged, Refusal> {
    let (endpoint, elsewhere) = match endpoint::named(agent, wanted).await {
        Ok(it) => (it.name, (!it.local).then_some(it.node)),
        // One whose namespace is not there is in no topology.
        Err(Refusal::NotFound { .. }) => (wanted.to_owned(), None),
        Err(refusal) => return Err(refusal),
    };
    let backend = match state {
        EndpointState::Ready => BackendState::Ready,
        EndpointState::Draining => BackendState::Draining,
    };
    let known = agent.live.drain(endpoint.clone(), backend).await?;
    let known = known.map_err(|error| match (error, elsewhere) {
        (DrainError::Foreign { endpoint, node }, Some(home)) => Refusal::Unusable(format!(
            "node {node} has no endpoint {endpoint}: it is on node {home}, whose netd drains it"
        )),
        (error, _) => error.into(),
    })?;
    Ok(Acknowledged {
        endpoint,
        state,
        members: with_own(known.members),
        missing: names(&known.missing),
        after_ms: milliseconds(known.after),
    })
}

pub(crate) async fn rotate(agent: &Handle) -> Result<KeyRotation, Refusal> {
    let begin = Instant::now();
    let cluster = cluster(agent)?;
    let rotated = cluster.rotate_key().await;
    if let (Err(RotateError::Managed), Some(membership)) = (&rotated, &agent.membership) {
        membership.rotate_keys().await?;
        let others = cluster.members().await.into_iter();
        return Ok(KeyRotation {
            members: others.filter(|it| it.state == swim::State::Alive).count() as u64,
            missing: Vec::new(),
            after_ms: milliseconds(begin.elapsed()),
        });
    }
    let rotation = rotated.map_err(|error| Refusal::Failed(chain(&error)))?;
    Ok(KeyRotation {
        members: with_own(rotation.members),
        missing: names(&rotation.missing),
        after_ms: milliseconds(begin.elapsed()),
    })
}

pub(crate) async fn leave(agent: &Handle) -> Result<Departure, Refusal> {
    cluster(agent)?;
    if agent.membership.is_some() {
        let text = "this node is in cluster mode: use `netctl cluster leave`";
        return Err(Refusal::Unusable(text.to_owned()));
    }
    // Continues if the client disconnects: a partial leave would leave the node without any work.
    let node = agent.clone();
    let leaving = tokio::spawn(async move { depart(&node).await });
    let left = leaving.await;
    left.map_err(|error| Refusal::Failed(error.to_string()))?
}

async fn depart(agent: &Handle) -> Result<Departure, Refusal> {
    let (endpoints, known) = agent.live.depart().await??;
    let Acknowledgement {
        members,
        missing,
        after,
    } = known;
    let node = agent.state.borrow().node.to_string();
    agent.end.notify_one();
    Ok(Departure {
        node,
        endpoints: endpoints as u64,
        members: with_own(members),
        missing: names(&missing),
        after_ms: milliseconds(after),
    })
}

fn cluster(agent: &Handle) -> Result<Cluster, Refusal> {
    let cluster = agent.cluster.borrow().clone();
    cluster.ok_or_else(|| match &agent.membership {
        Some(it) => it.problem().map_or(Refusal::NoCluster, Refusal::Unusable),
        None => Refusal::NoMembers,
    })
}

/// This node has applied it, too.
const fn with_own(members: usize) -> u64 {
    members as u64 + 1
}

fn names(all: &[NodeName]) -> Vec<String> {
    all.iter().map(ToString::to_string).collect()
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

fn rounded(number: u128) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

/// Twelve hexadecimal digits, the same on every node.
fn id(name: &NodeName) -> String {
    format!("{:012x}", digest(name.as_str()) >> 16)
}

#[cfg(test)]
mod tests {
    use super::*;
    use gossip::MemberState;

    #[test]
    fn who_has_an_older_version_lags_however_short() {
        let names = ["n2", "n3", "n4", "n5"].map(|name| name.parse().unwrap());
        let [_, older, newer, silent] = &names;
        let holds = |member: &NodeName, version| MemberState {
            member: member.clone(),
            version,
            lag: Duration::from_micros(300),
        };
        let owner = gossip::OwnerState {
            owner: "n1".parse().unwrap(),
            version: 7,
            agreeing: 1,
            members: vec![
                holds(older, Some(6)),
                holds(newer, Some(8)),
                holds(silent, None),
            ],
        };
        let members: Vec<_> = names.iter().collect();
        assert_eq!(converged(&owner, &members).lagging, ["n3", "n5"]);
    }
}
