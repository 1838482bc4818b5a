//! Keeps the tables of this node's proxy tasks current. There is one task, and a second during an update of the proxy.
//!
//! Routes and backends come from the topology, so they follow gossip without any manager. Certificates come from the assignment.

mod link;
mod tables;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use control::Assignment;
use runtime::{Executor, Running};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout_at};
use topology::Topology;

use crate::host::lock;
use agent::AppliedTopology;
use link::{Inputs, Link};

/// Time for the proxies to answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The proxy tasks of this node. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    inputs: watch::Sender<Inputs>,
    links: Arc<Mutex<Vec<Link>>>,
}

impl Proxies {
    /// Connects to the proxies that an earlier netd has started.
    pub(crate) fn adopt_all(&self, executor: &Executor) {
        for (_, running) in executor.adopt().unwrap_or_default() {
            self.adopt(&running);
        }
    }

    /// Connects to a task if it is a proxy, until it ends.
    pub(crate) fn adopt(&self, task: &Running) {
        if task.directory().join(runtime::PROXY_SOCKET).exists() {
            let link = Link::start(task.directory().to_owned(), self.inputs.subscribe());
            lock(&self.links).push(link);
        }
    }

    /// Returns the channel for the agent's topologies. Each is acknowledged when the proxies have it.
    pub fn follow_topologies(&self) -> mpsc::Sender<AppliedTopology> {
        let (sender, mut announced) = mpsc::channel::<AppliedTopology>(1);
        let proxies = self.clone();
        tokio::spawn(async move {
            while let Some(applied) = announced.recv().await {
                proxies.follow_topology(applied.topology.clone()).await;
                applied.acknowledge();
            }
        });
        sender
    }

    /// Returns when the proxies have a topology. One that does not answer delays only the first change that it misses.
    async fn follow_topology(&self, topology: Arc<Topology>) {
        let mut version = 0;
        self.inputs.send_modify(|inputs| {
            (inputs.version, inputs.topology) = (inputs.version + 1, Some(topology));
            version = inputs.version;
        });
        let deadline = Instant::now() + TIMEOUT;
        for Link { mut applied, .. } in self.links() {
            let is_current = *applied.borrow() + 1 >= version;
            let waiting = applied.wait_for(|applied| *applied >= version);
            if is_current && timeout_at(deadline, waiting).await.is_err() {
                tracing::warn!(
                    "the proxy does not answer, and may send requests to tasks that have ended"
                );
            }
        }
    }

    pub(crate) fn follow_assignment(&self, last: &Assignment, next: &Assignment) {
        if let Some(settings) = tables::changed_settings(last, next) {
            (self.inputs).send_modify(|inputs| inputs.settings = settings.map(Arc::new));
        }
    }

    /// The counters of the proxies that answer.
    pub(crate) async fn counters(&self) -> Vec<proxy::Counters> {
        let (mut all, deadline) = (Vec::new(), Instant::now() + TIMEOUT);
        for link in self.links() {
            let (question, answer) = oneshot::channel();
            let asking = async {
                link.questions.send(question).await.ok()?;
                answer.await.ok()
            };
            all.extend(
                timeout_at(deadline, asking)
                    .await
                    .ok()
                    .flatten()
                    .unwrap_or_default(),
            );
        }
        all
    }

    /// The links to the proxies that have not ended.
    fn links(&self) -> Vec<Link> {
        let mut links = lock(&self.links);
        links.retain(|link| !link.questions.is_closed());
        links.clone()
    }
}
