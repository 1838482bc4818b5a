//! The loop.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use dataplane::{GARBAGE_INTERVAL, ShortGrace};
use dns::server::Resolved;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{self, MissedTickBehavior};
use topology::LocalPart;
use tracing::{error, info};

use super::docker::Listeners;
use super::node::NodeAgent;
use super::peers::{LOADS_INTERVAL, Peers};
use super::{answer, discovery, state_dir, supervisor};
use api_server::{Handle, Parts};
use workloads::agent::DesiredState;
use workloads::agent::{DrainRequest, Live};

use crate::config::Config;
use crate::shutdown;
use crate::sockets::Sockets;
use crate::topology_file::Watch;
use workloads::containers::Containers;
use workloads::events;
use workloads::images::Images;

/// Questions that may be queued before senders wait.
const BACKLOG: usize = 64;

/// Runs the daemon until shutdown.
///
/// # Errors
/// When it cannot start, or cannot go on.
pub(crate) async fn run(config: Config) -> Result<()> {
    let mut inputs = Inputs::open(&config)?;
    let power_off = signal(SignalKind::from_raw(shutdown::SIGNAL.as_raw()));
    let power_off = power_off.context("listen for signals")?;
    let mut sockets = Sockets::inherit(&config.instance).await;
    let server = sockets.listen(&config.socket, &config).await;
    let server = server.with_context(privileges)?;
    state_dir::prepare(&config);
    let docker = Listeners::bind(&config, &mut sockets).await?;
    let discovery = discovery::Listeners::bind(&config).await?;
    log_start(&config);
    let peers = start_peers(&config).await?;
    let (live, questions, drains) = Live::new(BACKLOG);
    inputs.drains = drains;
    let managed = config.source.managed();
    let managed = managed.map(|it| (config.membership(), it.clone()));
    ShortGrace::recover();
    let others = cluster_node::OtherNodes::default();
    let (images, containers) = open_stores(&config, &others)?;
    inputs.local = containers.part();
    let local = inputs.local.borrow_and_update().clone();
    let (host, listeners) = (config.host(), config.listeners());
    let mut agent = NodeAgent::new(config, peers, local, inputs.reports.clone());
    agent.proxies = containers.assigned().proxies().clone();
    tokio::spawn(answer::serve(questions, agent.views()));
    sockets.hold();
    containers.start(agent.states());
    let place = managed.map(|(config, managed)| {
        let stored = (images.clone(), containers.clone());
        cluster_node::start(
            (config, managed),
            stored,
            others.clone(),
            (live.clone(), agent.cluster()),
            agent.states(),
        )
    });
    let is_leaving = watch::Sender::new(false);
    if let Some(place) = &place {
        agent.hold_addresses(is_leaving.subscribe());
        agent.rejoin(place.desired_state.clone()).await;
    }
    agent.reload().await;

    let (stop, stopped) = oneshot::channel::<()>();
    let (membership, manager) = match place {
        Some(place) => {
            inputs.desired_state = Some(place.desired_state);
            (Some(place.membership), place.manager)
        }
        None => (None, watch::channel(None).1),
    };
    tokio::spawn(events::follow_agent(agent.states(), containers.events()));
    tokio::spawn(shut_down(power_off, containers.clone(), inputs.end.clone()));
    let managers = manager.clone();
    images.keep_for(move || Some(managers.borrow().as_ref()?.state()));

    let handle = Handle::from(Parts {
        state: agent.states(),
        live,
        cluster: agent.cluster(),
        end: Arc::clone(&inputs.end),
        is_leaving,
        names: agent.names(),
        manager,
        membership: membership.clone(),
        images,
        others: others.clone(),
        containers,
        host,
        listeners,
        accepts_certificates: docker.accepts_certificates(),
        runtime: tokio::runtime::Handle::current(),
    });
    let this_node = api_server::ThisNode::new(handle);
    docker.serve(this_node.clone(), &others);
    discovery.serve(&this_node);
    start_drivers(&this_node);
    // Whichever way the sender goes, serving is over.
    let mut serving = tokio::spawn(server.serve(this_node, async { drop(stopped.await) }));
    supervisor::ready(&agent.states().borrow());

    let outcome = tokio::select! {
        ended = drive(&mut agent, &mut inputs) => Ok(ended),
        ended = &mut serving => Err(ended),
    };
    supervisor::stopping();
    if let Some(membership) = membership {
        membership.close().await;
    }
    drop(stop);
    let outcome = match outcome {
        Ok(ended) => {
            let wound_up = wind_up(agent, inputs, serving).await;
            ended.context("run gossip").and(wound_up)
        }
        Err(Ok(())) => bail!("the local API stopped unexpectedly"),
        Err(Err(error)) => Err(error).context("serve the local API"),
    };
    info!("netd exits; the data plane keeps running");
    outcome
}

/// Starts the work that runs beside the agent and the leader.
fn start_drivers(this_node: &api_server::ThisNode) {
    api_server::remove_interrupted_builds(this_node);
    tokio::spawn(api_server::run_alerts(this_node.clone()));
    tokio::spawn(api_server::run_backups(this_node.clone()));
    tokio::spawn(api_server::run_certificates(this_node.clone()));
    tokio::spawn(api_server::run_canaries(this_node.clone()));
}

async fn start_peers(config: &Config) -> Result<Option<Peers>> {
    Ok(match config.source.gossip() {
        Some(gossip) => Some(Peers::start(config, gossip).await?),
        None => None,
    })
}

fn open_stores(config: &Config, others: &cluster_node::OtherNodes) -> Result<(Images, Containers)> {
    let images = Images::new(&config.state_dir)
        .with_registries(config.registries.clone())
        .with_peers(Arc::new(others.clone()));
    let containers = Containers::open(
        &config.state_dir,
        &config.instance,
        images.clone(),
        config.containers(),
    )?;
    if config.source.is_managed() && cluster_node::is_member(&config.state_dir) {
        containers.expect_managers();
    }
    Ok((images, containers))
}

fn log_start(config: &Config) {
    info!(
        version = env!("CARGO_PKG_VERSION"),
        node = %config.node,
        instance = %config.instance,
        state_dir = %config.state_dir.display(),
        topology = %config.topology.display(),
        "netd starts"
    );
}

/// Stops all tasks and containers at the signal, and then the loop, which drains them meanwhile.
async fn shut_down(mut power_off: Signal, containers: Containers, end: Arc<Notify>) {
    if power_off.recv().await.is_some() {
        info!("the node shuts down: stopping all tasks and containers");
        containers.shut_down().await;
        end.notify_one();
    }
}

/// Describes the privileges that may explain a permission error.
fn privileges() -> String {
    match rustix::process::geteuid() {
        user if user.is_root() => "open the local API".to_owned(),
        user => format!(
            "open the local API as user {}, where root is needed",
            user.as_raw()
        ),
    }
}

/// Answers what has been asked before the API stops listening.
async fn wind_up(
    mut agent: NodeAgent,
    mut inputs: Inputs,
    mut serving: tokio::task::JoinHandle<()>,
) -> Result<()> {
    loop {
        tokio::select! {
            ended = &mut serving => {
                agent.close().await;
                return ended.context("serve the local API");
            }
            Some(request) = inputs.drains.recv() => agent.drain(request),
        }
    }
}

/// Everything that wakes the loop.
struct Inputs {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
    /// `None` where there is no file.
    edits: Option<Watch>,
    /// Containers that only this node has.
    local: watch::Receiver<Arc<LocalPart>>,
    /// Desired state from the managers; `None` with a topology file.
    desired_state: Option<watch::Receiver<DesiredState>>,
    drains: mpsc::Receiver<DrainRequest>,
    /// DNS answers that wait for the policy, and their sender.
    resolved: mpsc::Receiver<Resolved>,
    reports: mpsc::Sender<Resolved>,
    /// Signals a shutdown requested over the API.
    end: Arc<Notify>,
}

impl Inputs {
    fn open(config: &Config) -> Result<Self> {
        let listen = |kind| signal(kind).context("listen for signals");

        let (reports, resolved) = mpsc::channel(BACKLOG);
        Ok(Self {
            resolved,
            reports,
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hangup: listen(SignalKind::hangup())?,
            edits: follow_file(config)?,
            local: watch::channel(Arc::default()).1,
            desired_state: None,
            drains: mpsc::channel(1).1,
            end: Arc::default(),
        })
    }

    /// Waits until there is another version of the file.
    async fn edited(edits: &mut Option<Watch>) {
        match edits {
            Some(edits) => edits.edited().await,
            None => std::future::pending().await,
        }
    }

    /// Waits for a new desired state from the managers.
    async fn told(desired_state: &mut Option<watch::Receiver<DesiredState>>) -> DesiredState {
        if let Some(desired_state) = desired_state
            && desired_state.changed().await.is_ok()
        {
            return desired_state.borrow_and_update().clone();
        }
        std::future::pending().await
    }
}

/// Follows the topology file, if there is one. That of one node need not exist, nor the place for it.
fn follow_file(config: &Config) -> Result<Option<Watch>> {
    if config.source.is_managed() {
        return Ok(None);
    }
    if let (Some(_), Some(directory)) = (config.source.gossip(), config.topology.parent())
        && directory != Path::new("")
    {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("create {}", directory.display()))?;
    }
    Watch::new(&config.topology).map(Some)
}

/// One input at a time, in this order when several wait; returns when asked to end.
///
/// # Errors
/// When gossip has stopped.
async fn drive(agent: &mut NodeAgent, inputs: &mut Inputs) -> Result<(), swim::Ended> {
    let audit_trigger = agent.audit_trigger();
    let mut audit_reports = agent.audit_reports();
    let mut garbage = tick::interval(GARBAGE_INTERVAL);
    let mut loads = time::interval(LOADS_INTERVAL);
    loads.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut watchdog = time::interval(supervisor::watchdog().unwrap_or(NEVER));
    // The first round also removes the loads that an earlier netd has left.
    let mut has_loads = true;
    loop {
        let next = agent.next();
        has_loads |= agent.compares_loads();
        tokio::select! {
            biased;
            _ = inputs.terminate.recv() => return Ok(()),
            _ = inputs.interrupt.recv() => return Ok(()),
            () = inputs.end.notified() => return Ok(()),
            _ = watchdog.tick() => supervisor::alive(),
            _ = inputs.hangup.recv() => {
                info!("SIGHUP: reloading the topology and auditing the kernel");
                supervisor::reloading();
                agent.reload_and_audit().await;
                supervisor::ready(&agent.states().borrow());
            }
            () = Inputs::edited(&mut inputs.edits) => reload(agent).await,
            desired_state = Inputs::told(&mut inputs.desired_state) => agent.follow(desired_state).await,
            Ok(()) = inputs.local.changed() => {
                let local = inputs.local.borrow_and_update().clone();
                agent.follow_local(local).await;
            }
            () = audit_trigger.notified() => agent.audit().await,
            Ok(()) = audit_reports.changed() => agent.finish_audit().await,
            () = time::sleep_until(next) => agent.pass().await,
            _ = garbage.tick() => agent.collect_garbage().await,
            _ = loads.tick(), if has_loads && agent.has_peers() => has_loads = !agent.share_loads().await,
            request = inputs.drains.recv() => match request {
                Some(request) => agent.drain(request),
                None => {
                    error!("the API is unavailable");
                    return Ok(());
                }
            },
            heard = agent.heard() => {
                heard?;
                agent.pass().await;
            }
            Some(first) = inputs.resolved.recv() => {
                let more = std::iter::from_fn(|| inputs.resolved.try_recv().ok());
                agent.allow_resolved([first].into_iter().chain(more).collect()).await;
            }
        }
    }
}

/// Longer than any daemon runs.
const NEVER: Duration = Duration::from_secs(100 * 365 * 86_400);

async fn reload(agent: &mut NodeAgent) {
    supervisor::reloading();
    agent.reload().await;
    supervisor::ready(&agent.states().borrow());
}
