//! Drains the backends that have left this node's file or assignment.
//!
//! Each change has a wait of its own, which later changes neither move nor join. All else in a change applies at once.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use swim::Acknowledgement;
use tokio::sync::oneshot;
use topology::record::OwnRecords;
use tracing::{debug, warn};

use crate::topology_file::Own;

/// The backends that stay, as draining ones, until all nodes know of that or the time for their answers has passed.
#[derive(Debug, Default)]
pub(super) struct PendingDrains(Vec<PendingDrain>);

/// The backends that one change has removed.
#[derive(Debug)]
struct PendingDrain {
    /// The records before the change.
    former: OwnRecords,
    /// Services, each with an endpoint that no longer backs it.
    leaving: BTreeSet<(String, String)>,
    known: oneshot::Receiver<Acknowledgement>,
}

impl PendingDrains {
    /// Notes a change. If backends leave with it, returns the sender that ends their wait, and their endpoints.
    pub(super) fn note(
        &mut self,
        before: &OwnRecords,
        after: &OwnRecords,
    ) -> Option<(oneshot::Sender<Acknowledgement>, BTreeSet<String>)> {
        let staying = after.backends();
        self.0.retain_mut(|drain| {
            drain.leaving.retain(|it| !staying.contains(it));
            !drain.leaving.is_empty()
        });
        let leaving = &before.backends() - &staying;
        (!leaving.is_empty()).then(|| {
            let (asking, known) = oneshot::channel();
            let former = before.clone();
            let endpoints = leaving.iter().map(|(_, endpoint)| endpoint.clone());
            let endpoints = endpoints.collect();
            self.0.push(PendingDrain {
                former,
                leaving,
                known,
            });
            (asking, endpoints)
        })
    }

    /// The node's part with the draining backends. Those that are in the way of its objects go at once.
    pub(super) fn add_to(&self, wanted: &Own) -> Own {
        let mut own = wanted.clone();
        for drain in &self.0 {
            if let Some(records) = own.records.with_backends(&drain.former, &drain.leaving) {
                own.records = records;
            }
        }
        own
    }

    pub(super) fn has(&self, service: &str, endpoint: &str) -> bool {
        let pair = (service.to_owned(), endpoint.to_owned());
        self.0.iter().any(|drain| drain.leaving.contains(&pair))
    }

    /// Waits until one of the drains has ended, and forgets it. May be dropped and called again.
    pub(super) async fn end_one(&mut self) {
        poll_fn(|context| {
            for (index, drain) in self.0.iter_mut().enumerate() {
                if let Poll::Ready(known) = Pin::new(&mut drain.known).poll(context) {
                    self.0.remove(index).report(known.ok());
                    return Poll::Ready(());
                }
            }
            Poll::Pending
        })
        .await;
    }
}

impl PendingDrain {
    /// Logs the outcome.
    fn report(&self, known: Option<Acknowledgement>) {
        let names: BTreeSet<_> = self
            .leaving
            .iter()
            .map(|(_, endpoint)| endpoint.as_str())
            .collect();
        let names: Vec<_> = names.into_iter().collect();
        let endpoints = names.join(", ");
        match known {
            Some(known) if known.missing.is_empty() => {
                debug!(endpoints, after = ?known.after, "all nodes have confirmed the drain");
            }
            Some(known) => {
                let missing: Vec<_> = known.missing.iter().map(ToString::to_string).collect();
                warn!(
                    endpoints,
                    missing = missing.join(", "),
                    "some nodes may still select the drained backends"
                );
            }
            None => warn!(
                endpoints,
                "other nodes may still select the drained backends"
            ),
        }
    }
}
