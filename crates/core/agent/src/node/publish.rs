//! Publishes the agent's state and logs each change once.

use std::sync::Arc;
use std::time::SystemTime;

use dataplane::{Dataplane, Problem, Report};
use model::Failure;
use topology::ObjectName;
use tracing::{debug, error, info, warn};

use super::{NodeAgent, rejections};
use crate::FileLine;
use crate::answer::DataplaneView;
use crate::peers::Peers;
use crate::{AssignedObject, State};

impl NodeAgent {
    /// Logs the changes, and records the audit.
    pub(super) fn note(&mut self, report: Report) {
        if report.changes > 0 {
            debug!(changes = report.changes, "kernel changed");
        }
        if !report.repaired.is_empty() {
            let what = report.repaired.join("; ");
            warn!(
                what,
                "another program has changed what netd had set up: repaired"
            );
        }
        if report.audited || !report.repaired.is_empty() {
            self.audit.note(SystemTime::now(), report.repaired);
            self.defer_audit();
        }
    }

    /// Records the file's errors, and logs them once.
    pub(super) fn refuse(&mut self, errors: Vec<Failure<FileLine>>) {
        if errors == self.load.errors {
            return;
        }
        for error in &errors {
            error!("{error}");
        }
        match (errors.len(), self.current.is_some()) {
            (0, _) => {}
            (errors, _) if self.peers.is_some() => {
                error!(errors, "this node's file is only partly applied");
            }
            (errors, true) => error!(errors, "topology file rejected; keeping the current state"),
            (errors, false) => error!(errors, "topology file rejected; no topology is applied yet"),
        }
        self.load.errors = errors;
    }

    /// Records the problems, and logs each once.
    pub(super) fn complain(&mut self, problems: Vec<Problem>) {
        let mut all: Vec<Problem> = Vec::with_capacity(problems.len());
        for problem in problems {
            if !all.contains(&problem) {
                all.push(problem);
            }
        }
        for problem in all
            .iter()
            .filter(|problem| !self.problems.contains(problem))
        {
            let Problem {
                code,
                message,
                needed,
            } = problem;
            warn!(code = code.as_str(), needed, "{message}");
        }
        for problem in self
            .problems
            .iter()
            .filter(|problem| !all.contains(problem))
        {
            info!(code = problem.code.as_str(), "solved: {}", problem.message);
        }
        self.problems = all;
    }

    /// Why new tasks would have no network here; empty if they would.
    fn failure(&self) -> String {
        let message = |problem: &Problem| match &*problem.needed {
            "" => problem.message.clone(),
            needed => format!("{}; needed: {needed}", problem.message),
        };
        let mistake = match &self.peers {
            Some(peers) => peers.mistake(),
            None if self.desired_state.gossip.is_some() => self.load.errors.first(),
            None => None,
        };
        let refused = self.reached.as_ref().err().filter(|it| !it.maps_current);
        let refused = refused.and_then(|it| it.problems.first());
        let failure = mistake.map(|it| it.cause.clone());
        failure.or(refused.map(message)).unwrap_or_default()
    }

    /// Objects of the managers' assignment that are not in force.
    pub(super) fn rejected(&self) -> Vec<Failure<AssignedObject>> {
        let Some(part) = self.peers.as_ref().and_then(Peers::assigned) else {
            return Vec::new();
        };
        let own = self
            .refusals
            .iter()
            .filter(|it| it.object.owner == self.settings.node);
        let own = own.map(|it| (ObjectName::of_record(&it.object.key), it.cause.clone()));
        let kernel = self
            .current
            .iter()
            .flat_map(|it| rejections::of_kernel(&self.unapplied, it));
        let all = own.chain(kernel).take(rejections::MAX);
        all.map(|(name, reason)| Failure {
            object: AssignedObject {
                tasks: part.dependents(&name),
                name,
            },
            cause: reason,
        })
        .collect()
    }

    /// Publishes the agent's state.
    pub(super) fn publish(&self) {
        let (reader, policies) = (
            self.dataplane.as_ref().map(Dataplane::reader),
            self.policies.input().tasks,
        );
        let tasks = policies
            .iter()
            .filter(|(path, it)| it.is_audit && reader.as_ref().is_some_and(|it| it.audits(path)));
        let mut audited = self.view.borrow().audited.clone();
        let has_other_audits = tasks.clone().ne(audited.iter());
        if has_other_audits {
            audited = Arc::new(tasks.map(|(path, it)| (path.clone(), it.clone())).collect());
        }
        self.view.send_modify(|view| {
            *view = Arc::new(DataplaneView {
                node: self.settings.node.clone(),
                bpffs: self.settings.bpffs.clone(),
                reader,
                audited,
                policies: policies.clone(),
                resolved: self.policies.input().resolved,
                denials: view.denials.clone(),
                topology: self.current.clone(),
                traffic: view.traffic.clone(),
            })
        });
        if has_other_audits {
            self.save_denials();
        }
        let coming = self
            .pending
            .as_ref()
            .filter(|_| self.load.errors.is_empty());
        self.state.send_replace(Arc::new(State {
            node: self.settings.node.clone(),
            since: self.since,
            load: self.load.clone(),
            refusals: self.refusals.clone(),
            is_idle: self.settings.source.is_managed() && self.peers.is_none(),
            failure: self.failure(),
            topology: self
                .current
                .clone()
                .or_else(|| coming.map(|it| Arc::clone(&it.topology))),
            records: self.peers.as_ref().map(Peers::applied_store),
            conflicts: self.conflicts.clone(),
            applied: self.applied.clone(),
            problems: self.problems.clone(),
            rejections: self.rejections.lasting(),
            audit: self.audit.clone(),
        }));
    }
}
