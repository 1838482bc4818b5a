//! The requests of `netctl migrate`: its record, and its steps on the node whose dockerd and files they concern.

use api::{Accepted, NodeApi as _};
use control::command;
use model::spec::TakeoverRecord;
use serde_json::Value;

use super::volume::{client, refused};
use crate::ThisNode;
use crate::backup::failed;
use crate::refusal::Refusal;

pub(crate) async fn step(agent: &ThisNode, name: &str, step: &Value) -> Result<Value, Refusal> {
    let own = agent.membership.as_ref().and_then(|it| it.status());
    if let Some(own) = own.filter(|it| it.node.to_string() == name) {
        let (node, client, step) = (agent.clone(), client(agent, own.node), step.clone());
        // A step that has begun ends without its client.
        let serving = agent
            .runtime
            .spawn(async move { migrate::serve(&node, client, step).await });
        return serving.await.map_err(failed)?.map_err(failed);
    }
    let state = agent.manager()?.latest().await?;
    let node = state.find::<control::Node>(name)?.id;
    let answer = client(agent, node)
        .migration_step(&node.to_string(), step)
        .await;
    answer.map_err(refused(&state, node))
}

pub(crate) async fn takeover(agent: &ThisNode) -> Result<Option<TakeoverRecord>, Refusal> {
    let state = agent.manager()?.latest().await?;
    Ok(state.takeover().cloned())
}

pub(crate) async fn write_takeover(
    agent: &ThisNode,
    record: &TakeoverRecord,
) -> Result<bool, Refusal> {
    let manager = agent.manager()?;
    manager.latest().await?;
    Ok(manager
        .command(|draft| command::write_takeover(draft, record.clone()))
        .await?)
}

pub(crate) async fn forget_takeover(agent: &ThisNode) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    manager.latest().await?;
    let forget = |draft: &mut control::Draft| {
        command::forget_takeover(draft);
        Ok(())
    };
    manager.command(forget).await?;
    Ok(Accepted {
        id: String::new(),
        warnings: Vec::new(),
    })
}
