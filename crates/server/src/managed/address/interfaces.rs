//! Tells managers which nodes have an interface for an address: a service that may run on none of those is private.

use std::net::IpAddr;
use std::time::Duration;

use control::{Edge, FloatingAddress, Node, command};
use gossip::floating::Stance;
use model::edge::{Floating, ForwardedPorts};
use tokio::time::sleep;

use super::claims::Claims;
use crate::ThisNode;
use crate::refusal::Refusal;

const INTERVAL: Duration = Duration::from_secs(2);

/// Admits the nodes that have an interface for an address now, and waits until they know that.
pub(super) async fn admit(
    agent: &ThisNode,
    address: IpAddr,
) -> Result<(FloatingAddress, Claims), Refusal> {
    let names = Claims::of(agent, address).connected();
    let stored = agent
        .manager()?
        .command(|draft| command::admit_nodes(draft, address, &names))
        .await?;
    let withheld = Stance::Unfit(Floating::WITHHELD.to_owned());
    let is_known = |claims: &Claims| {
        claims
            .alive
            .iter()
            .all(|it| it.1.stance != withheld || !names.contains(&it.0))
    };
    Ok((stored, Claims::wait(agent, address, is_known).await))
}

/// Runs until netd ends. On the leader it records the nodes that get an interface.
pub async fn record_interfaces(agent: ThisNode) {
    loop {
        sleep(INTERVAL).await;
        let Some(manager) = agent.manager().ok().filter(|it| it.leads()) else {
            continue;
        };
        let state = manager.state();
        let all = state.all::<Edge>().flat_map(|it| &it.addresses);
        for (address, floating) in all.filter(|it| it.1.ports != ForwardedPorts::Unset) {
            let claims = Claims::of(&agent, *address);
            let names = claims.connected();
            let is_new = |node: &Node| {
                node.is_present()
                    && names.contains(&node.description.hostname)
                    && !floating.connected.contains(&node.id)
            };
            // At a creation, the first claims would make the other nodes seem to lack one.
            let is_early = floating.connected.is_empty() && !claims.is_complete;
            if is_early || !state.all::<Node>().any(|it| is_new(it)) {
                continue;
            }
            let recording =
                manager.command(|draft| command::connect_nodes(draft, *address, &names));
            // The next round repeats it.
            drop(recording.await);
        }
    }
}
