//! The daemon: wires the agent, the workloads, the node's place in its cluster and the APIs together.

mod discovery;
mod docker;
mod state_dir;
mod supervisor;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use api_server::{Handle, Parts};
use dataplane::ShortGrace;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{Notify, oneshot, watch};
use tracing::info;
use workloads::containers::Containers;
use workloads::events;
use workloads::images::Images;

use self::docker::Listeners;
use self::supervisor::Process;
use crate::config::Config;
use crate::shutdown;
use crate::sockets::Sockets;

/// Runs the daemon until shutdown.
///
/// # Errors
/// When it cannot start, or cannot go on.
pub(crate) async fn run(config: Config) -> Result<()> {
    let mut process = Process::listen()?;
    let power_off = signal(SignalKind::from_raw(shutdown::SIGNAL.as_raw()));
    let power_off = power_off.context("listen for signals")?;
    let mut sockets = Sockets::inherit(&config.instance).await;
    let server = sockets.listen(&config.socket, &config).await;
    let server = server.with_context(privileges)?;
    state_dir::prepare(&config);
    let docker = Listeners::bind(&config, &mut sockets).await?;
    let discovery = discovery::Listeners::bind(&config).await?;
    log_start(&config);
    ShortGrace::recover();
    let others = cluster_node::OtherNodes::default();
    let (images, containers) = open_stores(&config, &others)?;
    let inputs = agent::Inputs {
        local: containers.part(),
        applied: containers.assigned().proxies().follow_topologies(),
    };
    let mut agent = agent::start(config.agent(), inputs).await?;
    sockets.hold();
    containers.start(agent.states.clone());
    let place = config.source.managed().map(|managed| {
        cluster_node::start(
            (config.membership(), managed.clone()),
            (images.clone(), containers.clone()),
            others.clone(),
            (agent.live.clone(), agent.cluster.clone()),
            agent.states.clone(),
        )
    });
    let is_leaving = watch::Sender::new(false);
    let managers = place.as_ref().map(|place| agent::Managers {
        desired_state: place.desired_state.clone(),
        is_leaving: is_leaving.subscribe(),
    });
    agent.first_pass(managers).await;

    let (stop, stopped) = oneshot::channel::<()>();
    let (membership, manager) = match place {
        Some(place) => (Some(place.membership), place.manager),
        None => (None, watch::channel(None).1),
    };
    tokio::spawn(events::follow_agent(
        agent.states.clone(),
        containers.events(),
    ));
    tokio::spawn(shut_down(
        power_off,
        containers.clone(),
        process.end.clone(),
    ));
    let managers = manager.clone();
    images.keep_for(move || Some(managers.borrow().as_ref()?.state()));

    let handle = Handle::from(Parts {
        state: agent.states.clone(),
        live: agent.live.clone(),
        cluster: agent.cluster.clone(),
        end: process.end.clone(),
        is_leaving,
        names: agent.names.clone(),
        manager,
        membership: membership.clone(),
        images,
        others: others.clone(),
        containers,
        host: config.host(),
        listeners: config.listeners(),
        accepts_certificates: docker.accepts_certificates(),
        runtime: tokio::runtime::Handle::current(),
    });
    let this_node = api_server::ThisNode::new(handle);
    docker.serve(this_node.clone(), &others);
    discovery.serve(&this_node);
    start_drivers(&this_node);
    // Whichever way the sender goes, serving is over.
    let mut serving = tokio::spawn(server.serve(this_node, async { drop(stopped.await) }));

    let outcome = tokio::select! {
        ended = agent.run(&mut process) => Ok(ended),
        ended = &mut serving => Err(ended),
    };
    supervisor::stopping();
    if let Some(membership) = membership {
        membership.close().await;
    }
    drop(stop);
    let outcome = match outcome {
        Ok(ended) => {
            let wound_up = agent.close_after(serving).await;
            ended
                .context("run gossip")
                .and(wound_up.context("serve the local API"))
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
