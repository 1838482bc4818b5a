//! Audits: the results of all differences against the whole computation, and that against the kernel.
//!
//! The periodic audit runs on a thread of its own, from snapshots. Only a difference leads to a full pass, for which
//! changes have to wait.

use std::time::{Duration, SystemTime};

use dataplane::{AuditOutcome, Dataplane};
use tokio::runtime::Builder;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{error, warn};

use super::NodeAgent;
use crate::desired::Translator;

/// Limits of the time between two audits, unless that is a setting.
const SHORTEST_PAUSE: Duration = Duration::from_secs(30);
const LONGEST_PAUSE: Duration = Duration::from_secs(1800);
/// Within those limits, audits take one part in so many of a CPU.
const SHARE: u32 = 1000;

/// The reason for a full pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The first state, or one that no edit reaches.
    Change,
    /// The last pass has failed.
    Retry,
    /// The host's interfaces have changed, or another program has changed netd's objects.
    Host,
    /// The periodic audit has found a difference.
    Audit,
    /// SIGHUP.
    Signal,
}

impl Cause {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Change => "change",
            Self::Retry => "retry",
            Self::Host => "host",
            Self::Audit => "audit",
            Self::Signal => "signal",
        }
    }
}

/// The result of a periodic audit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AuditReport {
    is_consistent: bool,
    kernel: AuditOutcome,
    took: Duration,
}

impl NodeAgent {
    /// Changes when [`Self::finish_audit`] is to be called.
    pub(crate) fn audit_reports(&self) -> watch::Receiver<Option<AuditReport>> {
        self.audit_reports.subscribe()
    }

    /// Starts the periodic audit if it is due.
    pub(super) fn start_audit(&mut self) {
        if Instant::now() < self.audit_due {
            return;
        }
        self.defer_audit();
        if self.current.is_none() || self.auditor.as_ref().is_some_and(|it| !it.is_finished()) {
            return;
        }
        let Some(audit) = self.dataplane.as_mut().and_then(Dataplane::begin_audit) else {
            return self.request_full_pass(Cause::Retry);
        };
        let (is_consistent, reports) = (self.consistency_check(), self.audit_reports.clone());
        let run = move || {
            let (start, runtime) = (
                Instant::now(),
                Builder::new_current_thread().enable_all().build(),
            );
            let kernel = runtime.map_or(AuditOutcome::Different, |it| it.block_on(audit.run()));
            reports.send_replace(Some(AuditReport {
                is_consistent: is_consistent(),
                kernel,
                took: start.elapsed(),
            }));
            dataplane::trim_heap();
        };
        let started = std::thread::Builder::new()
            .name("audit".to_owned())
            .spawn(run);
        self.auditor = started
            .inspect_err(|error| warn!(%error, "cannot start the audit"))
            .ok();
    }

    /// Takes the result of the periodic audit, then makes a pass.
    pub(crate) async fn finish_audit(&mut self) {
        let report = *self.audit_reports.borrow();
        let Some(report) = report else {
            return;
        };
        match report.kernel {
            AuditOutcome::Equal => self.audit.note(SystemTime::now(), Vec::new()),
            AuditOutcome::Different => self.request_full_pass(Cause::Audit),
            AuditOutcome::Inconclusive => {}
        }
        if !report.is_consistent {
            self.recompute();
        }
        self.defer_audit();
        // Problems that have lasted are looked at again.
        self.apply_due = Some(Instant::now());
        self.pass().await;
    }

    pub(super) fn defer_audit(&mut self) {
        // An audit that finds a difference has waited for edits.
        let last = self
            .audit_reports
            .borrow()
            .filter(|it| it.kernel == AuditOutcome::Equal);
        let pause = last.map_or(SHORTEST_PAUSE, |it| {
            (it.took * SHARE).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
        });
        self.audit_due = Instant::now() + self.settings.audit_interval.unwrap_or(pause);
    }

    pub(super) fn request_full_pass(&mut self, cause: Cause) {
        (self.full_pass, self.apply_due) = (Some(cause), Some(Instant::now()));
    }

    pub(super) fn consistency_check(&self) -> impl FnOnce() -> bool + Send + use<> {
        let store = self.peers.as_ref().map(|it| it.store.audit());
        let translator = self.translator.as_ref().map(Translator::audit);
        move || store.is_none_or(|check| check()) && translator.is_none_or(|check| check())
    }

    /// Replaces the results of all differences by the whole computation.
    pub(super) fn recompute(&mut self) {
        error!("the desired state does not match the records, which is a bug in netd: repaired");
        self.audit
            .note(SystemTime::now(), vec!["desired state".to_owned()]);
        if let Some(peers) = &mut self.peers {
            peers.store.rebuild();
        }
        (self.translator, self.apply_due) = (None, Some(Instant::now()));
    }
}
