//! Reports the addresses in forwarded answers, so that a task's policy allows them before the task has them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hickory_proto::op::Message;
use hickory_proto::rr::{Name, RData};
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
    let mut names = vec![&reply.queries.first()?.name];
    for record in &reply.answers {
        if let RData::CNAME(target) = &record.data
            && names.last() == Some(&&record.name)
        {
            names.push(&target.0);
        }
    }
    let addresses = reply.answers.iter().filter_map(|it| it.data.ip_addr());
    // An address of another name must not pass for one of an alias.
    if reply
        .answers
        .iter()
        .any(|it| it.data.ip_addr().is_some() && names.last() != Some(&&it.name))
    {
        names.truncate(1);
    }
    let addresses: Vec<_> = addresses.map(|it| it.to_canonical()).collect();
    (!addresses.is_empty()).then(|| (names.into_iter().filter_map(text).collect(), addresses))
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

#[cfg(test)]
mod tests {
    use hickory_proto::op::Query;
    use hickory_proto::rr::rdata::{A, CNAME};
    use hickory_proto::rr::{Record, RecordType};

    use super::*;

    #[test]
    fn addresses_count_for_the_target_of_an_alias_only_if_they_are_its_own() {
        let name = |it| Name::from_ascii(it).unwrap();
        for (owner, expected) in [("b.test.", "a.test b.test"), ("c.test.", "a.test")] {
            let mut reply = Message::query();
            reply.add_query(Query::query(name("a.test."), RecordType::A));
            reply.add_answer(Record::from_rdata(
                name("a.test."),
                1,
                RData::CNAME(CNAME(name("b.test."))),
            ));
            reply.add_answer(Record::from_rdata(
                name(owner),
                1,
                RData::A(A::new(192, 0, 2, 7)),
            ));
            let (names, _) = read(&reply.to_vec().unwrap()).unwrap();
            assert_eq!(Vec::from_iter(names).join(" "), expected);
        }
    }
}
