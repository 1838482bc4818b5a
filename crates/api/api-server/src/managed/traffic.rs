//! The traffic map of the cluster.

use std::collections::BTreeSet;

use api::TrafficMap;
use control::Service;
use control::command::stack_members;

use super::gather;
use crate::ThisNode;
use crate::refusal::Refusal;
use crate::traffic::sum;

pub(crate) async fn map(agent: &ThisNode, stack: Option<String>) -> Result<TrafficMap, Refusal> {
    let state = agent.manager()?.latest().await?;
    let members = stack
        .iter()
        .flat_map(|stack| stack_members::<Service>(&state, stack));
    let members =
        BTreeSet::from_iter(members.map(|member| topology::service_identity(&member.spec.name)));
    if let Some(name) = stack.clone().filter(|_| members.is_empty()) {
        let noun = "stack";
        return Err(Refusal::NotFound { noun, name });
    }
    let (mut rows, warnings) =
        gather::traffic(agent, &state, |it| async move { it.node_traffic().await }).await;
    rows.retain(|it| {
        stack.is_none() || members.contains(&it.client) || members.contains(&it.server)
    });
    let rows = sum(rows);
    Ok(TrafficMap { rows, warnings })
}
