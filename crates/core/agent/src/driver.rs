//! The loop: it waits for an input, and has the node make a pass.

use std::path::Path;
use std::sync::Arc;

use crate::{AppliedTopology, DesiredState, DrainRequest, Live, State};
use anyhow::{Context as _, Result};
use dataplane::GARBAGE_INTERVAL;
use dns::server::{Lookup, Resolved};
use tokio::sync::{mpsc, watch};
use tokio::time::{self, MissedTickBehavior};
use topology::LocalPart;
use tracing::info;

use crate::answer;
use crate::node::NodeAgent;
use crate::peers::{LOADS_INTERVAL, Peers};
use crate::settings::Settings;
use crate::topology_file::Watch;

/// Questions that may be queued before senders wait.
const BACKLOG: usize = 64;

/// The agent of this node. Its passes block on the kernel, so it needs a thread of its own.
#[derive(Debug)]
pub struct Agent {
    /// A new snapshot appears after each pass.
    pub states: watch::Receiver<Arc<State>>,
    /// Answers questions from the kernel's maps, without waiting for a pass.
    pub live: Live,
    /// This node's gossip; `None` while it has no peers.
    pub cluster: watch::Receiver<Option<swim::Cluster>>,
    /// Resolves names as a task would.
    pub names: Lookup,
    node: NodeAgent,
    /// `None` where there is no topology file.
    edits: Option<Watch>,
    local: watch::Receiver<Arc<LocalPart>>,
    /// `None` without managers.
    desired_state: Option<watch::Receiver<DesiredState>>,
    drains: mpsc::Receiver<DrainRequest>,
    /// DNS answers that wait for the policy.
    resolved: mpsc::Receiver<Resolved>,
}

/// The agent's channels to the part of netd that runs workloads.
#[derive(Debug)]
pub struct Inputs {
    /// Containers that only this node has.
    pub local: watch::Receiver<Arc<LocalPart>>,
    /// Gets each topology after the kernel. Other nodes hear that this node has the topology only after the acknowledgement.
    pub applied: mpsc::Sender<AppliedTopology>,
}

/// The agent's channels to the control plane.
#[derive(Debug)]
pub struct Managers {
    pub desired_state: watch::Receiver<DesiredState>,
    /// Whether this node is leaving its cluster, and so has to give up its floating addresses.
    pub is_leaving: watch::Receiver<bool>,
}

/// The process around the agent, with its signals and its service manager.
pub trait Supervisor {
    /// Waits for the next request. The loop calls this function before each of its steps, and cancels the call for other inputs.
    fn request(&mut self) -> impl Future<Output = Request>;

    /// The agent begins to read the topology file again.
    fn reloading(&self);

    /// The first pass has ended, or a reload has.
    fn ready(&self, state: &State);
}

/// A request of the [`Supervisor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// End the loop. The data plane keeps running.
    Stop,
    /// Read the topology file again, and audit the kernel.
    Reload,
}

/// Starts gossip without managers, the DNS server, and the answers of [`Agent::live`]. The kernel is unchanged until
/// [`Agent::first_pass`].
///
/// # Errors
/// When the topology file cannot be watched, or gossip cannot start.
pub async fn start(settings: Settings, inputs: Inputs) -> Result<Agent> {
    let Inputs { mut local, applied } = inputs;
    let edits = follow_file(&settings)?;
    let peers = match settings.source.gossip() {
        Some(gossip) => Some(Peers::start(&settings, gossip).await?),
        None => None,
    };
    let (live, questions, drains) = Live::new(BACKLOG);
    let (reports, resolved) = mpsc::channel(BACKLOG);
    let containers = local.borrow_and_update().clone();
    let node = NodeAgent::new(settings, peers, containers, reports, applied);
    tokio::spawn(answer::serve(questions, node.views()));
    Ok(Agent {
        states: node.states(),
        live,
        cluster: node.cluster(),
        names: node.names(),
        node,
        edits,
        local,
        desired_state: None,
        drains,
        resolved,
    })
}

impl Agent {
    /// Opens the data plane, and brings the kernel to the topology as far as that is known. Problems appear in the state.
    pub async fn first_pass(&mut self, managers: Option<Managers>) {
        if let Some(managers) = managers {
            self.node.hold_addresses(managers.is_leaving);
            self.node.rejoin(managers.desired_state.clone()).await;
            self.desired_state = Some(managers.desired_state);
        }
        self.node.reload().await;
    }

    /// Handles one input at a time, in the order below when several wait, until the supervisor asks to stop.
    ///
    /// # Errors
    /// When gossip has stopped.
    pub async fn run(&mut self, supervisor: &mut impl Supervisor) -> Result<(), swim::Ended> {
        let node = &mut self.node;
        let audit_trigger = node.audit_trigger();
        let mut audit_reports = node.audit_reports();
        let mut garbage = tick::interval(GARBAGE_INTERVAL);
        let mut loads = time::interval(LOADS_INTERVAL);
        loads.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The first round also removes the loads that an earlier netd has left.
        let mut has_loads = true;
        supervisor.ready(&self.states.borrow());
        loop {
            let next = node.next();
            has_loads |= node.compares_loads();
            tokio::select! {
                biased;
                request = supervisor.request() => match request {
                    Request::Stop => return Ok(()),
                    Request::Reload => {
                        info!("SIGHUP: reloading the topology and auditing the kernel");
                        supervisor.reloading();
                        node.reload_and_audit().await;
                        supervisor.ready(&self.states.borrow());
                    }
                },
                () = edited(&mut self.edits) => {
                    supervisor.reloading();
                    node.reload().await;
                    supervisor.ready(&self.states.borrow());
                }
                desired_state = next_desired_state(&mut self.desired_state) => node.follow(desired_state).await,
                Ok(()) = self.local.changed() => {
                    let local = self.local.borrow_and_update().clone();
                    node.follow_local(local).await;
                }
                () = audit_trigger.notified() => node.audit().await,
                Ok(()) = audit_reports.changed() => node.finish_audit().await,
                () = time::sleep_until(next) => node.pass().await,
                _ = garbage.tick() => node.collect_garbage().await,
                _ = loads.tick(), if has_loads && node.has_peers() => has_loads = !node.share_loads().await,
                // The agent has a sender itself, so the channel stays open.
                Some(request) = self.drains.recv() => node.drain(request),
                heard = node.heard() => {
                    heard?;
                    node.pass().await;
                }
                Some(first) = self.resolved.recv() => {
                    let more = std::iter::from_fn(|| self.resolved.try_recv().ok());
                    node.allow_resolved([first].into_iter().chain(more).collect()).await;
                }
            }
        }
    }

    /// Takes requests to drain until `callers` has ended, so that no caller waits forever. Then ends gossip, and closes the
    /// data plane, which keeps running in the kernel.
    pub async fn close_after<T>(mut self, callers: impl Future<Output = T>) -> T {
        let mut callers = std::pin::pin!(callers);
        loop {
            tokio::select! {
                ended = &mut callers => {
                    self.node.close().await;
                    return ended;
                }
                Some(request) = self.drains.recv() => self.node.drain(request),
            }
        }
    }
}

/// Follows the topology file, if there is one. The file of a single node need not exist, nor its directory.
fn follow_file(settings: &Settings) -> Result<Option<Watch>> {
    if settings.source.is_managed() {
        return Ok(None);
    }
    if let (Some(_), Some(directory)) = (settings.source.gossip(), settings.topology.parent())
        && directory != Path::new("")
    {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("create {}", directory.display()))?;
    }
    Watch::new(&settings.topology).map(Some)
}

/// Waits for another version of the file.
async fn edited(edits: &mut Option<Watch>) {
    match edits {
        Some(edits) => edits.edited().await,
        None => std::future::pending().await,
    }
}

async fn next_desired_state(states: &mut Option<watch::Receiver<DesiredState>>) -> DesiredState {
    if let Some(states) = states
        && states.changed().await.is_ok()
    {
        return states.borrow_and_update().clone();
    }
    std::future::pending().await
}
