//! Reports the addresses in forwarded answers, so that a task's policy allows them before the task has them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hickory_proto::op::Message;
use hickory_proto::rr::Name;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

/// Time for which an answer waits for the policy. Later the task gets it anyway, and may be refused.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The addresses that a task is about to get for a name.
#[derive(Debug)]
pub struct Resolved {
    /// The task.
    pub namespace: PathBuf,
    /// The name in its question and those for which that is an alias, in lowercase and without the final dot.
    pub names: BTreeSet<String>,
    /// Their addresses.
    pub addresses: Vec<IpAddr>,
    /// The answer is sent when this is dropped.
    pub pending: oneshot::Sender<()>,
}

/// The way of answers to the agent.
#[derive(Debug)]
pub struct Observer {
    /// The tasks whose answers are reported.
    pub tasks: watch::Receiver<BTreeSet<PathBuf>>,
    /// Receives the reports.
    pub reports: mpsc::Sender<Resolved>,
}

impl Observer {
    pub(super) async fn report(&self, namespace: &Path, reply: &[u8]) {
        if !self.tasks.borrow().contains(namespace) {
            return;
        }
        let Some((names, addresses)) = read(reply) else {
            return;
        };
        let (pending, done) = oneshot::channel();
        let resolved = Resolved {
            namespace: namespace.to_owned(),
            names,
            addresses,
            pending,
        };
        let report = async {
            self.reports.send(resolved).await.ok()?;
            done.await.ok()
        };
        let _ = timeout(TIMEOUT, report).await;
    }
}

fn read(reply: &[u8]) -> Option<(BTreeSet<String>, Vec<IpAddr>)> {
    let reply = Message::from_vec(reply).ok()?;
    let names = reply
        .answers
        .iter()
        .map(|it| &it.name)
        .chain([&reply.queries.first()?.name]);
    let addresses = reply.answers.iter().filter_map(|it| it.data.ip_addr());
    let addresses: Vec<_> = addresses.map(|it| it.to_canonical()).collect();
    (!addresses.is_empty()).then(|| (names.filter_map(text).collect(), addresses))
}

fn text(name: &Name) -> Option<String> {
    // A label with a dot could pose as two.
    let labels = name
        .iter()
        .map(|it| str::from_utf8(it).ok().filter(|it| !it.contains('.')));
    Some(
        labels
            .collect::<Option<Vec<_>>>()?
            .join(".")
            .to_ascii_lowercase(),
    )
}
