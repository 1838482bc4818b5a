//! Asks several nodes at once.

use std::sync::Arc;
use std::time::Duration;

use api::{ClientError, SharedApi};
use cluster_node::Membership;
use control::{Node, NodeState, State};
use model::{Id, chain};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::volume::client;
use crate::ThisNode;

/// Time for a node to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The answers of nodes, and a warning that `what` is missing for each node that has not answered.
pub(crate) async fn gather<T, F>(
    agent: &ThisNode,
    nodes: Vec<&Arc<Node>>,
    what: &'static str,
    ask: impl Fn(SharedApi) -> F,
) -> (Vec<T>, Vec<String>)
where
    T: Send + 'static,
    F: Future<Output = Result<T, ClientError>> + Send + 'static,
{
    let (answers, warnings) = by_node(agent, nodes, what, ask).await;
    (answers.into_iter().map(|it| it.1).collect(), warnings)
}

/// The same with the node of each answer.
pub(super) async fn by_node<T, F>(
    agent: &ThisNode,
    nodes: Vec<&Arc<Node>>,
    what: &'static str,
    ask: impl Fn(SharedApi) -> F,
) -> (Vec<(Id, T)>, Vec<String>)
where
    T: Send + 'static,
    F: Future<Output = Result<T, ClientError>> + Send + 'static,
{
    let mut asked = JoinSet::new();
    for node in nodes {
        let (id, name) = (node.id, node.description.hostname.clone());
        let is_up = node.status.state != NodeState::Down || is_own(agent, node.id);
        let answer = is_up.then(|| timeout(ANSWER_TIMEOUT, ask(api_of(agent, node.id))));
        asked.spawn(async move {
            let reason = match answer {
                None => "it is down".to_owned(),
                Some(answer) => match answer.await {
                    Ok(Ok(answer)) => return Ok((id, answer)),
                    Ok(Err(error)) => chain(&error),
                    Err(_) => "it does not answer".to_owned(),
                },
            };
            Err(format!("the {what} of node {name} is missing: {reason}"))
        });
    }
    let (mut answers, mut warnings) = (Vec::new(), Vec::new());
    for answer in asked.join_all().await {
        answers.extend(answer.map_err(|it| warnings.push(it)));
    }
    warnings.sort();
    (answers, warnings)
}

/// The rows that all nodes have of their traffic.
pub(super) async fn traffic<T, F>(
    agent: &ThisNode,
    state: &State,
    ask: impl Fn(SharedApi) -> F,
) -> (Vec<T>, Vec<String>)
where
    T: Send + 'static,
    F: Future<Output = Result<Vec<T>, ClientError>> + Send + 'static,
{
    let nodes: Vec<_> = state.all::<Node>().collect();
    let (rows, warnings) = gather(agent, nodes, "traffic", ask).await;
    (rows.into_iter().flatten().collect(), warnings)
}

/// A warning of the nodes that a change of access may not reach: their kernels go on serving clients.
pub(crate) async fn unreached(agent: &ThisNode, state: &State) -> Option<String> {
    let nodes = silent_nodes(agent, state).await;
    (!nodes.is_empty()).then(|| {
        format!("nodes that do not answer may keep the earlier ports and restrictions: {nodes}; if this change restricts a service, the other nodes stop sending any clients to its tasks on these nodes within about 10 s, but containers and the addresses of tasks stay reachable; see `netctl node ls`")
    })
}

/// The names of the nodes that do not answer now, for a message.
pub(super) async fn silent_nodes(agent: &ThisNode, state: &State) -> String {
    let mut asked = JoinSet::new();
    for node in state
        .all::<Node>()
        .filter(|it| it.status.state != NodeState::Down || it.is_silent())
    {
        let (name, api) = (state.node_name(node.id), api_of(agent, node.id));
        let is_down = node.status.state == NodeState::Down;
        asked.spawn(async move {
            (is_down
                || !matches!(
                    timeout(super::volume::ANSWER_TIMEOUT, api.host()).await,
                    Ok(Ok(_))
                ))
            .then_some(name)
        });
    }
    let silent = asked.join_all().await.into_iter().flatten();
    Vec::from_iter(silent.chain(super::address::strangers(agent))).join(", ")
}

/// The API of a node. That of this node needs no leader.
pub(crate) fn api_of(agent: &ThisNode, node: Id) -> SharedApi {
    if is_own(agent, node) {
        return Arc::new(agent.clone());
    }
    Arc::new(client(agent, node))
}

pub(crate) fn is_own(agent: &ThisNode, node: Id) -> bool {
    let status = agent.membership.as_ref().and_then(Membership::status);
    status.is_some_and(|it| it.node == node)
}
