//! Carries the steps of `netctl migrate` to the node whose dockerd and files they concern, and asks the swarm about new services.

use api::NodeApi as _;
use control::State;
use control::command;
use model::spec::ServiceSpec;
use serde_json::Value;

use super::volume::{client, refused};
use crate::ThisNode;
use crate::backup::failed;
use crate::refusal::Refusal;

pub(crate) async fn step(agent: &ThisNode, name: &str, step: &Value) -> Result<Value, Refusal> {
    let own = agent.membership.as_ref().and_then(|it| it.status());
    if own.is_some_and(|it| it.node.to_string() == name) {
        let (node, step) = (agent.clone(), step.clone());
        // A step that has begun ends without its client.
        let serving = agent
            .runtime
            .spawn(async move { migrate::serve(&node, step).await });
        return serving.await.map_err(failed)?.map_err(failed);
    }
    let state = agent.manager()?.latest().await?;
    let node = state.find::<control::Node>(name)?.id;
    let answer = client(agent, node)
        .migration_step(&node.to_string(), step)
        .await;
    answer.map_err(refused(&state, node))
}

/// Refuses the names, ports and volumes that the swarm has got since the journal was written.
pub(super) async fn check_claims(
    agent: &ThisNode,
    state: &State,
    specs: &[ServiceSpec],
) -> Result<(), Refusal> {
    let specs = Vec::from_iter(specs.iter().filter(|it| command::may_add_claims(state, it)));
    if !specs.is_empty()
        && let Some(journal) = command::takeover_journal(state)
    {
        let taken = migrate::live_claims(agent, &journal.spec.data).await;
        specs
            .into_iter()
            .try_for_each(|it| command::check_swarm_claims(state, it, &taken))
            .map_err(raft::NotDone::from)?;
    }
    Ok(())
}
