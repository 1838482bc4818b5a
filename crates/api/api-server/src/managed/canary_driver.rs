//! Gathers the requests of canaries that have a limit of errors, while this manager is the leader. `control` judges them.
//!
//! Without such a canary the driver has no timer, and asks no node.

use std::sync::Arc;
use std::time::Duration;

use control::{CanaryState, Key, Service, State, command};
use raft::Manager;
use tokio::time::sleep;
use tracing::debug;

use super::http_traffic::{collect, of_canary};
use crate::ThisNode;

/// Time between two rounds of counts.
const PERIOD: Duration = Duration::from_secs(5);

/// Runs until netd ends.
pub async fn run_canaries(agent: ThisNode) {
    let mut managers = agent.manager.clone();
    loop {
        let manager = managers.borrow_and_update().clone();
        let driving = async {
            match manager {
                Some(manager) => drive(&agent, &manager).await,
                None => std::future::pending().await,
            }
        };
        if tokio::select! { changed = managers.changed() => changed.is_err(), () = driving => true }
        {
            return;
        }
    }
}

async fn drive(agent: &ThisNode, manager: &Manager) {
    loop {
        let (index, state) = manager.indexed_state();
        let services = limited(&state);
        if services.is_empty() {
            drop(state);
            manager.changed(index).await;
            continue;
        }
        if manager.leads() {
            judge(agent, manager, &state, &services).await;
        }
        drop((state, services));
        sleep(tick::delay(PERIOD)).await;
    }
}

/// The services whose canary is open and has a limit of errors.
fn limited(state: &State) -> Vec<Arc<Service>> {
    let has_limit = |service: &&Arc<Service>| {
        let canary = service.canary.as_ref();
        canary.is_some_and(|canary| {
            canary.state == CanaryState::Open && canary.settings.max_errors.is_some()
        })
    };
    let candidates = state.candidates::<Service>(Key::Canary);
    candidates.filter(has_limit).cloned().collect()
}

async fn judge(agent: &ThisNode, manager: &Manager, state: &State, services: &[Arc<Service>]) {
    let names = Vec::from_iter(services.iter().map(|service| service.spec.name.to_string()));
    let (counters, warnings) = collect(agent, state, &names).await;
    if !warnings.is_empty() {
        debug!(?warnings, "canaries are judged by the other proxies");
    }
    for service in services {
        let traffic = of_canary(state, service, &counters);
        let (requests, errors) = (traffic.requests, traffic.errors);
        let Some(canary) = &service.canary else {
            continue;
        };
        if !canary.has_too_many_errors(requests, errors) {
            continue;
        }
        let judging = manager.command(|draft| {
            command::judge_canary(draft, service.id, canary.started, requests, errors);
            Ok(())
        });
        if let Err(error) = judging.await {
            debug!(%error, service = %service.spec.name, "the canary is not aborted yet");
        }
    }
}
