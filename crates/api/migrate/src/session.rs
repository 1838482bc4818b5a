//! The connection of one command to both clusters.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use api::cluster::Node;
use api::{Client, HoldRequest, NodeApi as _, StackHold};
use serde::Deserialize as _;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::code::Code;
use crate::engine::Call;
use crate::error::{Error, Result, refuse};
use crate::finding::{Ignore, Remarks};
use crate::step::{Obstructed, Request, Step};

/// The name under which commands keep each other out, as deploys of a stack do.
const HOLD: &str = "netd-migrate";
const RENEWAL: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// Interval of reports about a wait.
const QUIET: Duration = Duration::from_secs(10);
/// Time for the answer of a node that has no part in a step.
const ASIDE_TIMEOUT: Duration = Duration::from_secs(3);
/// Enough for the restart of a daemon, and for the swarm to find a lost node down.
const MAX_SILENCE: Duration = Duration::from_secs(20);

/// The choices of the operator.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The path of dockerd's socket on each node, in which `{name}` is the node's name.
    pub socket: String,
    /// The obstacles that are accepted.
    pub ignore: Vec<Ignore>,
    /// The services that stop last, in this order.
    pub stop_order: Vec<String>,
    /// The limit of each wait for tasks.
    pub timeout: Duration,
    /// The time for open requests between the switch of ports and the stop of the old tasks.
    pub drain: Duration,
    /// Whether another command that holds the migration is displaced.
    pub force: bool,
}

/// The commands of a takeover.
#[derive(Debug)]
pub struct Migration {
    /// A manager.
    pub(crate) netd: Client,
    /// The choices of the operator.
    pub options: Options,
    pub(crate) report: fn(String),
    pub(crate) warn: fn(String),
    /// The ID under which this command keeps others out.
    hold: watch::Sender<Option<String>>,
    /// The notes that have been reported.
    noted: watch::Sender<BTreeSet<String>>,
    /// The time for which a wait accepts faults in place of answers.
    silence: Duration,
}

impl Migration {
    /// With a client of a manager, a function that takes progress, and one that takes warnings.
    #[must_use]
    pub fn new(netd: Client, options: Options, report: fn(String), warn: fn(String)) -> Self {
        Self {
            netd,
            options,
            report,
            warn,
            hold: watch::Sender::default(),
            noted: watch::Sender::default(),
            silence: Duration::MAX,
        }
    }

    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            netd: self.netd.clone(),
            options: Options {
                timeout,
                ..self.options.clone()
            },
            report: self.report,
            warn: self.warn,
            hold: self.hold.clone(),
            noted: self.noted.clone(),
            silence: self.silence,
        }
    }

    /// This command for waits in which tasks are down: a lost node ends them early, so that an undo goes on without it.
    pub(crate) fn urgent(self) -> Self {
        Self {
            silence: MAX_SILENCE,
            ..self
        }
    }

    pub(crate) fn quiet(&self) -> Self {
        Self {
            report: drop,
            warn: drop,
            noted: watch::Sender::default(),
            ..self.with_timeout(self.options.timeout)
        }
    }

    /// Warns of a fact, unless this command has done so before.
    pub(crate) fn note(&self, text: String) {
        if self
            .noted
            .send_if_modified(|noted| noted.insert(text.clone()))
        {
            (self.warn)(text);
        }
    }

    /// Fails if there is an obstacle that `--ignore` does not accept.
    pub(crate) fn refuse(&self, mut remarks: Remarks) -> Result<()> {
        remarks.accept(&self.options.ignore);
        refuse(remarks.blockers.into_iter().collect())
    }

    /// Whether `--ignore` accepts the findings of a code about an object.
    pub(crate) fn ignores(&self, code: Code, object: &str) -> bool {
        self.options
            .ignore
            .iter()
            .any(|word| word.accepts(code, Some(object)))
    }

    /// Whether this command has got as far as the hold.
    pub(crate) fn has_held(&self) -> bool {
        self.hold.borrow().is_some()
    }

    /// Renews the hold. It precedes each change: another command may have taken over while this one was suspended.
    pub(crate) async fn check_hold(&self) -> Result<()> {
        let Some(id) = self.hold.borrow().clone() else {
            return Ok(());
        };
        match self.netd.hold_stack(HOLD, &HoldRequest::Renew(id)).await {
            Ok(StackHold::Refused(_)) => Err(Error::Displaced),
            // Without a leader no other command gets it either.
            Ok(StackHold::Held(_) | StackHold::None) | Err(_) => Ok(()),
        }
    }

    /// The path of dockerd's socket on a node.
    pub(crate) fn socket(&self, node: &Node) -> PathBuf {
        self.options.socket.replace("{name}", &node.name).into()
    }

    pub(crate) async fn on<T: DeserializeOwned>(&self, node: &Node, step: Step) -> Result<T> {
        if step.is_change() {
            self.check_hold().await?;
        }
        let socket = self.socket(node);
        let request = serde_json::to_value(Request { socket, step })?;
        let answer = self.netd.migration_step(&node.id, &request).await?;
        if let Ok(Obstructed::Findings(mut findings)) = Obstructed::deserialize(&answer) {
            for finding in &mut findings {
                finding.message = format!("node {}: {}", node.name, finding.message);
            }
            return Err(Error::Blocked(findings));
        }
        Ok(serde_json::from_value(answer)?)
    }

    pub(crate) async fn dockerd<T: DeserializeOwned>(&self, node: &Node, call: Call) -> Result<T> {
        call.read(self.on(node, Step::Dockerd(call.clone())).await?)
    }

    /// Waits until `missing` names nothing. Errors count as reasons to wait: a leader may be changing.
    pub(crate) async fn until(&self, missing: impl AsyncFn() -> Result<Vec<String>>) -> Result<()> {
        let start = Instant::now();
        let (mut reported, mut answered) = (start, start);
        let mut reasons = "the end of the tasks".to_owned();
        loop {
            let left = self.silence.saturating_sub(answered.elapsed());
            let answer = timeout(left, missing()).await;
            let answer = answer.map_err(|_| Error::Silent(reasons))?;
            if answer.is_ok() {
                answered = Instant::now();
            }
            reasons = answer.unwrap_or_else(|it| vec![it.to_string()]).join("; ");
            if reasons.is_empty() {
                return Ok(());
            }
            if start.elapsed() > self.options.timeout {
                return Err(Error::Timeout(reasons));
            }
            if reported.elapsed() > QUIET {
                reported = Instant::now();
                (self.report)(format!("waiting: {reasons}"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Does `work` while no other command changes anything.
    pub(crate) async fn alone<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let (start, mut has_waited) = (Instant::now(), false);
        while let Some(reason) = self.try_hold().await? {
            if start.elapsed() > self.options.timeout {
                return Err(Error::Timeout(reason));
            }
            if !std::mem::replace(&mut has_waited, true) {
                (self.report)("waiting for another `netctl migrate`; after a killed one that takes 20 s, or use --force".to_owned());
            }
            sleep(POLL_INTERVAL).await;
        }
        let renewing = async {
            while self.check_hold().await.is_ok() {
                sleep(RENEWAL).await;
            }
            Err(Error::Displaced)
        };
        let result = tokio::select! { result = Box::pin(work) => result, lost = renewing => lost };
        self.release_hold().await;
        result
    }

    /// Takes the hold, or returns the reason for which it is refused.
    pub(crate) async fn try_hold(&self) -> Result<Option<String>> {
        let take = HoldRequest::Take {
            holder: "netctl migrate".to_owned(),
            force: self.options.force,
            force_data: false,
        };
        match self.netd.hold_stack(HOLD, &take).await.map_err(Error::from) {
            Ok(StackHold::Held(id)) => {
                self.hold.send_replace(Some(id));
                Ok(None)
            }
            Ok(StackHold::Refused(reason)) => Ok(Some(reason)),
            Ok(StackHold::None) => Err(Error::blocked(
                Code::OldRelease,
                "all nodes need this release of netd",
            )),
            // Two first commands create the record of the hold at once.
            Err(error) if error.status() == Some(409) => Ok(Some(error.to_string())),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn release_hold(&self) {
        let id = self.hold.borrow().clone();
        if let Some(id) = id {
            // It runs out by itself.
            let _ = self.netd.hold_stack(HOLD, &HoldRequest::Release(id)).await;
        }
    }
}

/// The answer of a node. The fault of one that is not needed must not keep a stopped service down, and counts as an empty answer.
pub(crate) async fn unless_aside<T: Default>(
    is_needed: bool,
    asking: impl Future<Output = Result<T>>,
) -> Result<T> {
    if is_needed {
        return asking.await;
    }
    let answer = timeout(ASIDE_TIMEOUT, asking).await;
    Ok(answer.ok().and_then(Result::ok).unwrap_or_default())
}
