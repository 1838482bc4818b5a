//! Asks all nodes about their traffic.

use std::time::Duration;

use api::{Client, Pending};
use control::{Node, State};
use model::chain;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::volume::client;
use crate::ThisNode;

/// Time for a node to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The rows of all nodes, and a warning for each node that has not answered.
pub(super) async fn gather<T: Send + 'static>(
    agent: &ThisNode,
    state: &State,
    ask: fn(&Client) -> Pending<'_, Vec<T>>,
) -> (Vec<T>, Vec<String>) {
    let mut asked = JoinSet::new();
    for node in state.all::<Node>() {
        let (name, client) = (state.node_name(node.id), client(agent, node.id));
        asked.spawn(async move {
            let reason = match timeout(ANSWER_TIMEOUT, ask(&client)).await {
                Ok(Ok(rows)) => return Ok(rows),
                Ok(Err(error)) => chain(&error),
                Err(_) => "it does not answer".to_owned(),
            };
            Err(format!("the traffic of node {name} is missing: {reason}"))
        });
    }
    let (mut rows, mut warnings) = (Vec::new(), Vec::new());
    for answer in asked.join_all().await {
        rows.extend(answer.map_err(|it| warnings.push(it)).unwrap_or_default());
    }
    warnings.sort();
    (rows, warnings)
}
