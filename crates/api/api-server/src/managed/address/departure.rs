//! The addresses of a node that leaves, or is removed.

use std::net::IpAddr;
use std::time::Duration;

use gossip::floating::Stance;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::claims::Claims;
use super::move_to;
use crate::{Handle, ThisNode};

/// Time for which the removal of a node waits for the moves of its addresses, unless a hook runs.
const VACATE_TIMEOUT: Duration = Duration::from_secs(5);

/// This node counts as drained for its addresses until the drop.
pub(in crate::managed) struct Leaving(watch::Sender<bool>);

impl Leaving {
    /// Leaves the addresses to standbys. Returns those that may still lead here, in words.
    pub(in crate::managed) async fn begin(agent: &Handle) -> (Self, Vec<String>) {
        let (leaving, own) = (
            Self(agent.is_leaving.clone()),
            agent.state.borrow().node.to_string(),
        );
        let moves = movable(agent, &own)
            .map(|(address, _)| await_move(agent.clone(), address, own.clone()));
        let moves = JoinSet::from_iter(moves);
        leaving.0.send_replace(true);
        (
            leaving,
            moves.join_all().await.into_iter().flatten().collect(),
        )
    }
}

impl Drop for Leaving {
    fn drop(&mut self) {
        self.0.send_replace(false);
    }
}

/// As [`losses_without`], for this node.
pub(in crate::managed) fn own_losses(agent: &Handle) -> Vec<String> {
    let own = agent.state.borrow().node.to_string();
    losses_without(agent, &own)
}

/// The addresses that depend on one node. Needs no manager.
pub(in crate::managed) fn losses_without(agent: &Handle, node: &str) -> Vec<String> {
    let mut losses = Vec::new();
    for address in agent
        .containers
        .assigned()
        .get()
        .edge()
        .addresses
        .into_keys()
    {
        let claims = Claims::of(agent, address);
        if claims.holder_names() == [node]
            && claims.alive.len() > 1
            && claims.alive.iter().all(|it| it.1.stance != Stance::Standby)
        {
            losses.push(format!(
                "no other node can hold address {address}: see the reasons in `netctl address ls --no-trunc`"
            ));
        }
        let may_hold = claims.lost_holders().any(|it| it == node)
            || claims.stranger().is_some() && claims.alive.iter().all(|it| it.0 != node);
        if may_hold && claims.holders().next().is_none() {
            losses.push(format!("{node} may still answer for address {address}, with its present ports and restrictions: power the node off or run `netd cleanup` there, so that another node takes the address"));
        }
    }
    losses
}

/// Moves the addresses of a live node to standbys, which would notice its removal only after seconds. Returns the failures.
pub(in crate::managed) async fn vacate(agent: &ThisNode, node: &str) -> Vec<String> {
    let moves = movable(agent, node).map(|(address, claims)| {
        let is_holder = claims.holder_names() == [node];
        let heir = claims.heir().filter(|_| is_holder).map(str::to_owned);
        let (agent, node) = (agent.clone(), node.to_owned());
        async move {
            if let Some(heir) = heir {
                match timeout(VACATE_TIMEOUT, move_to(&agent, &address.to_string(), &heir)).await {
                    Ok(moved) => return moved.err().map(|it| it.to_string()),
                    Err(_) if Claims::of(&agent, address).awaits_hook() => {}
                    Err(_) => return Some(format!("address {address} has not reached {heir} yet")),
                }
            }
            await_move(Handle::clone(&agent), address, node).await
        }
    });
    let failures = JoinSet::from_iter(moves).join_all().await;
    failures.into_iter().flatten().collect()
}

/// The addresses that may lead to a live node, and that another one holds or can take.
fn movable(agent: &Handle, node: &str) -> impl Iterator<Item = (IpAddr, Claims)> {
    let all = agent
        .containers
        .assigned()
        .get()
        .edge()
        .addresses
        .into_iter();
    let all = all
        .filter(|it| !it.1.is_on_all)
        .map(|it| (it.0, Claims::of(agent, it.0)));
    all.filter(move |(_, claims)| {
        let has_heir =
            claims.heir().is_some() || claims.holder_names().iter().any(|it| *it != node);
        has_heir && claims.may_lead_to(node)
    })
}

/// Waits until another node serves an address. Returns the failure.
async fn await_move(agent: Handle, address: IpAddr, node: String) -> Option<String> {
    let has_moved = |it: &Claims| it.holders().next().is_some() && !it.may_lead_to(&node);
    let claims = Claims::wait(&agent, address, has_moved).await;
    (!has_moved(&claims))
        .then(|| format!("address {address} may still lead to {node}: see `netctl address ls`"))
}
