//! The leader's side: collects the nodes' reports, and gives each node its order.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use control::{Node, Service, StackHistory, State};
use model::Id;
use model::spec::{Availability, Role};
use raft::{Leadership, Manager};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use workloads::images::named_in;

use super::plan::{Candidate, plan};
use super::{Order, Report};

/// Time for which changes are collected for one plan.
const PAUSE: Duration = Duration::from_millis(500);
/// Images of one node that count.
const MAX_IMAGES: usize = 20_000;

/// The newest order for a node; `None` before the first one of its session.
pub(crate) type Orders = watch::Receiver<Option<Order>>;

/// Connects the sessions of nodes with the plan. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Coordinator {
    /// A report outlasts its session: a node that restarts still has its images.
    nodes: Arc<Mutex<BTreeMap<Id, Reported>>>,
    reported: Arc<Notify>,
}

#[derive(Clone, Debug)]
struct Reported {
    report: Arc<Report>,
    orders: watch::Sender<Option<Order>>,
}

/// Receives the reports of one session.
#[derive(Debug)]
pub(crate) struct Reporter {
    coordinator: Coordinator,
    node: Id,
    parts: Report,
    orders: watch::Sender<Option<Order>>,
}

impl Coordinator {
    /// Registers a session. It gets orders only after a report.
    pub(crate) fn register(&self, node: Id) -> (Reporter, Orders) {
        let (orders, receiver) = watch::channel(None);
        let reporter = Reporter {
            coordinator: self.clone(),
            node,
            parts: Report::new(),
            orders,
        };
        (reporter, receiver)
    }

    /// Runs until the log is closed.
    pub(crate) async fn run(self, manager: Manager) {
        let mut leadership = manager.leadership();
        while leadership.wait_for(Leadership::is_leader).await.is_ok() {
            sleep(PAUSE).await;
            // By a quorum: an old state would release the images of new services.
            let Ok(state) = manager.latest().await else {
                continue;
            };
            self.give_orders(&state);
            tokio::select! {
                () = self.reported.notified() => {}
                () = next_change(&manager, state) => {}
                _ = leadership.changed() => {}
            }
            let mut nodes = self.nodes();
            if !manager.leads() {
                // Reports go to another leader now, and would be out of date in a later term.
                nodes.clear();
            }
        }
    }

    fn give_orders(&self, state: &State) {
        let reports = {
            let mut nodes = self.nodes();
            nodes.retain(|id, reported| {
                let node = state.get::<Node>(*id);
                !reported.orders.is_closed() || node.is_some_and(|node| node.is_present())
            });
            nodes.clone()
        };
        for (node, order) in orders(state, &reports) {
            reports[&node].orders.send_if_modified(|sent| {
                let is_new = sent.as_ref() != Some(&order);
                *sent = Some(order);
                is_new
            });
        }
    }

    /// All images that nodes are to keep; the error is a node whose report is missing.
    pub(crate) fn without_registry(&self, state: &State) -> Result<Vec<rpc::ImageCopy>, Id> {
        let reports = self.nodes().clone();
        let mut present = state.all::<Node>().filter(|node| node.is_present());
        if let Some(silent) = present.find(|node| !reports.contains_key(&node.id)) {
            return Err(silent.id);
        }
        Ok(Vec::from_iter(Order::from_iter(
            orders(state, &reports).into_values().flatten(),
        )))
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeMap<Id, Reported>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn orders(state: &State, reports: &BTreeMap<Id, Reported>) -> BTreeMap<Id, Order> {
    let candidates = reports.iter().filter_map(|(id, reported)| {
        let node = state.get::<Node>(*id).filter(|node| node.is_present())?;
        Some(Candidate {
            id: *id,
            is_manager: node.role == Role::Manager,
            is_drained: node.spec.availability == Availability::Drain,
            report: &reported.report,
        })
    });
    let wanted = Vec::from_iter(named_in(state));
    plan(&wanted, &Vec::from_iter(candidates))
}

impl Reporter {
    /// Adds a part to the next report.
    pub(crate) fn add(&mut self, part: Report) {
        self.parts.extend(part);
        self.parts.truncate(MAX_IMAGES);
    }

    /// Replaces the node's report with the parts.
    pub(crate) fn finish(&mut self) {
        let reported = Reported {
            report: Arc::new(take(&mut self.parts)),
            orders: self.orders.clone(),
        };
        self.coordinator.nodes().insert(self.node, reported);
        self.coordinator.reported.notify_one();
    }
}

/// Waits until services, nodes or saved releases differ from those of `known`.
async fn next_change(manager: &Manager, known: State) {
    loop {
        let (index, state) = manager.indexed_state();
        if state.changed_since::<Service>(&known).next().is_some()
            || state.changed_since::<Node>(&known).next().is_some()
            || state.changed_since::<StackHistory>(&known).next().is_some()
        {
            return;
        }
        manager.changed(index).await;
    }
}
