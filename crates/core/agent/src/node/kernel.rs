//! The node's part of a topology, in its kernel.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use dataplane::{ApplyError, Dataplane, NetId, Problem, ProblemCode};
use model::persistent::changes;
use model::{BackendState, Failure, NodeName};
use tokio::time::Instant;
use topology::cluster::RecordName;
use topology::{BackendKind, Topology};
use tracing::{debug, info, warn};

use crate::AppliedTopology;

use super::{Cause, NodeAgent, RETRY};
use crate::answer;
use crate::desired::{self, Translator};
use crate::saved::now_ms;

/// How soon the kernel is tried again when something was refused.
const RETRY_FAILURE: Duration = Duration::from_secs(5);
/// Least time between two readings of the traffic map because of changes of the topology.
const TRAFFIC_INTERVAL: Duration = Duration::from_secs(1);

impl NodeAgent {
    /// Whether the desired state is to be applied again, backends have waited long enough, or a block ends.
    pub(super) fn is_due(&self) -> bool {
        [self.apply_due, self.grace_ends, self.unblock_due]
            .into_iter()
            .flatten()
            .any(|it| it <= Instant::now())
    }

    /// Applies the pending topology if it `is_new` and fits, else the current one again.
    pub(super) async fn bring(&mut self, is_new: bool) {
        (self.grace_ends, self.apply_due) = (None, None);
        self.unblock_due = self.next_unblock(now_ms());
        if is_new && self.traffic_read.elapsed() >= TRAFFIC_INTERVAL {
            // Tasks that the next topology lacks still have their names.
            self.read_traffic();
        }
        if let Some(pending) = self.pending.as_ref().filter(|_| is_new) {
            // A data plane takes a while to open.
            self.names.open(&pending.topology).await;
        }
        self.reached = match self.open().await {
            Ok(()) if is_new => self.take_pending().await,
            Ok(()) => self.hold().await,
            Err(problems) => Err(ApplyError::unchanged(problems)),
        };
    }

    /// Records the problems of the last attempt, and plans the next.
    pub(super) fn report(&mut self) {
        self.note_problems();
        self.plan_retry();
    }

    /// Publishes the usage of the maps that traffic fills, which changes without a pass.
    pub(super) fn report_usage(&mut self) {
        self.note_problems();
        self.publish();
    }

    fn note_problems(&mut self) {
        let mut problems = match &self.reached {
            Ok(()) => Vec::new(),
            Err(error) => error.problems.clone(),
        };
        if let Some(dataplane) = &self.dataplane {
            let status = dataplane.last_status();
            self.applied = answer::applied(status);
            problems.extend_from_slice(&status.problems);
            self.unapplied.clone_from(&status.rejected);
        }
        problems.extend_from_slice(self.names.problems());
        problems.extend(self.lost_ports());
        self.explain_address(&mut problems);
        self.complain(problems);
    }

    fn plan_retry(&mut self) {
        let now = Instant::now();
        if self.reached.is_err() || !self.names.problems().is_empty() {
            self.apply_due = Some(now + RETRY_FAILURE);
        }
        let refused = |problem: &Problem| problem.code == ProblemCode::DirectReturn;
        if !self.problems.iter().any(refused) {
            self.indirect = 0;
            return;
        }
        // The other nodes may be about to start: asked again after 1, 2, 4 seconds and so on.
        let wait = RETRY * 2u32.pow(self.indirect.min(5));
        self.audit_due = self.audit_due.min(now + wait);
        self.indirect += 1;
    }

    async fn open(&mut self) -> Result<(), Vec<Problem>> {
        if self.dataplane.is_none() {
            let opened = Dataplane::open(self.dataplane_settings()).await;
            self.keep(opened.map_err(|error| error.problems)?);
        }
        self.listen()
    }

    pub(super) fn dataplane_settings(&self) -> dataplane::Settings {
        dataplane::Settings {
            instance: self.settings.instance.clone(),
            bpffs: self.settings.bpffs.clone(),
            state_dir: self.settings.state_dir.clone(),
            flow_capacity: self.settings.flow_capacity,
            replace_layout: self.settings.replace_layout,
            attach: self.settings.attach,
            forwards_for_others: self.settings.forwards_for_others,
            masquerades: self.settings.masquerade.is_some(),
        }
    }

    /// Takes a data plane that has just been opened.
    pub(super) fn keep(&mut self, mut opened: Dataplane) {
        info!(instance = %self.settings.instance, "data plane opened");
        crate::sinks::hold(&self.settings.instance, opened.sinks());
        if self.peers.is_none() {
            forget_others(&mut opened);
        }
        self.dataplane = Some(opened);
    }

    /// Makes sure that changes of the node's interfaces, and of what netd has set up, call for a pass.
    fn listen(&mut self) -> Result<(), Vec<Problem>> {
        let listens = self
            .listener
            .as_ref()
            .is_some_and(|listener| !listener.is_finished());
        let Some(dataplane) = self.dataplane.as_ref().filter(|_| !listens) else {
            return Ok(());
        };
        let mut events = dataplane.events().map_err(|error| error.problems)?;
        let mut tampering = dataplane.tampering().map_err(|error| error.problems)?;
        if self.listener.is_some() {
            // Events may have been lost.
            self.full_pass = Some(Cause::Host);
        }
        let audit_trigger = self.audit_trigger();
        self.listener = Some(tokio::spawn(async move {
            let followed = async {
                while events.changed().await.is_some() {
                    debug!("the node's interfaces have changed");
                    audit_trigger.notify_one();
                }
            };
            let watched = async {
                while tampering.changed().await.is_some() {
                    audit_trigger.notify_one();
                }
            };
            // Whichever ends, both begin anew with the next pass.
            tokio::select! {
                () = followed => {}
                () = watched => {}
            }
        }));
        Ok(())
    }

    /// Puts the pending topology into force. If that fails before anything has changed, the one
    /// before it stays.
    async fn take_pending(&mut self) -> Result<(), ApplyError> {
        let Some(pending) = self.pending.take() else {
            return Ok(());
        };
        match self.apply(&pending.topology).await {
            Err(mut error) if !error.applied => {
                self.pending = Some(pending);
                let held = self.hold().await;
                error
                    .problems
                    .extend(held.err().into_iter().flat_map(|it| it.problems));
                Err(error)
            }
            outcome => {
                self.reset_lost(&pending.topology);
                AppliedTopology::announce(&pending.topology, &self.followers).await;
                self.current = Some(pending.topology);
                self.load.generation += 1;
                self.load.loaded_at = Some(SystemTime::now());
                let generation = self.load.generation;
                // In a cluster, every task of every node changes the topology.
                if self.peers.is_some() || self.settings.source.is_managed() {
                    debug!(generation, "topology applied");
                } else {
                    info!(file = %self.load.file.display(), generation, "topology applied");
                }
                outcome
            }
        }
    }

    /// Resets the sockets of lost tasks that are no backends any more, but keep their addresses.
    fn reset_lost(&self, next: &Topology) {
        let (Some(last), Some(dataplane)) = (&self.current, &self.dataplane) else {
            return;
        };
        let removed = changes(&last.backends, &next.backends)
            .filter_map(|(_, old, new)| old.filter(|_| new.is_none()));
        let lost = removed
            .filter(|it| it.state == BackendState::Unreachable)
            .filter_map(|it| {
                let vni = if it.kind == BackendKind::Published {
                    next.node_of(&it.endpoint).and(next.ingress.as_ref())?.vni
                } else {
                    let network = next.endpoints.get(&it.endpoint)?.network.as_ref();
                    next.network_of(network)?.vni
                };
                Some((NetId(vni.get()), it.address))
            });
        dataplane.reset_sockets(lost);
    }

    /// Keeps the topology that is in force in force.
    async fn hold(&mut self) -> Result<(), ApplyError> {
        match self.current.clone() {
            Some(current) => self.apply(&current).await,
            None => Ok(()),
        }
    }

    async fn apply(&mut self, topology: &Arc<Topology>) -> Result<(), ApplyError> {
        let node = &self.settings.node;
        self.translator.take_if(|it| it.node != *node);
        let translator = self
            .translator
            .get_or_insert_with(|| Translator::new(node.clone(), topology));
        translator.set_forwarding((self.edge.snapshot(), self.eligible.snapshot()));
        let desired = translator.update(topology, &self.policies.input());
        let blocked = self.blocked();
        let (Some(dataplane), Some(desired)) = (&mut self.dataplane, desired) else {
            let absence = absence(&self.settings.node, &self.refusals);
            return Err(ApplyError::unchanged(vec![absence]));
        };
        let mut desired = desired;
        desired::spare(&mut desired, &self.desired_state.host);
        desired.blocked = blocked;
        desired.outbound = self.outbound.by_gateway_address(&desired);
        desired.masquerade = self.settings.masquerade;
        if self.edge.get().routed {
            desired.encapsulation = dataplane::Encapsulation::Routed;
        }
        desired.floating = self.edge.get().addresses.keys().copied().collect();
        desired.encryption = (*self.desired_state.encryption).clone();
        desired.ingress_from = self.settings.ingress_from.iter().collect();
        if self.peers.is_none() {
            self.grace_ends = self.new_backends.hold_back(&mut desired, Instant::now());
        }
        self.names
            .prepare(topology, self.policies.input().tasks, &mut desired)
            .await;
        let (requested, passes) = (self.full_pass.take(), dataplane.last_status().full_passes);
        let outcome = match requested {
            Some(_) => dataplane.audit(&desired).await,
            None => dataplane.apply(&desired).await,
        };
        if dataplane.last_status().full_passes > passes {
            let cause = requested
                .unwrap_or(if self.reached.is_err() {
                    Cause::Retry
                } else {
                    Cause::Change
                })
                .as_str();
            debug!(cause, "full pass");
            *self.audit.full_passes.entry(cause).or_default() += 1;
        }
        self.names
            .settle(outcome.as_ref().err().is_none_or(|it| it.applied));
        if outcome.as_ref().err().is_none_or(|it| it.maps_current) {
            self.answered = desired.floating;
        }
        self.note(outcome?);
        Ok(())
    }
}

/// Clears the loads of other nodes, which are stale without gossip.
fn forget_others(dataplane: &mut Dataplane) {
    if let Err(error) = dataplane.set_remote_loads(&BTreeMap::new()) {
        let error = model::chain(&error);
        warn!(error, "cannot clear the loads of other nodes");
    }
}

/// Why there is nothing that the node could have.
fn absence(node: &NodeName, refusals: &[Failure<RecordName>]) -> Problem {
    let is_own = |refusal: &&Failure<RecordName>| {
        refusal.object.owner == *node && refusal.object.key == "node"
    };
    let why = refusals.iter().find(is_own);
    let why = why.map_or(String::new(), |refusal| format!(": {}", refusal.cause));
    Problem {
        code: ProblemCode::Desired,
        message: format!("the topology has no node {node}{why}"),
        needed: String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_the_others_do_not_believe_is_told_why() {
        let refusal = |owner: &str, why: &str| Failure {
            object: RecordName {
                owner: owner.parse().unwrap(),
                key: "node".to_owned(),
            },
            cause: why.to_owned(),
        };
        let refusals = [refusal("n1", "odd"), refusal("n2", "its gateway is n1's")];
        let told = |node: &str| absence(&node.parse().unwrap(), &refusals).message;
        let why = "the topology has no node n2: its gateway is n1's";
        assert_eq!(told("n2"), why);
        assert_eq!(told("n3"), "the topology has no node n3");
    }
}
