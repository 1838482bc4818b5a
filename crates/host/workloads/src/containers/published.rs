//! The standalone containers that managers list in the catalog: those that run and publish ports.

use api::{ContainerPort, ContainerState};
use control::{StandaloneContainer, StandalonePort};
use runtime::Condition;
use tokio::sync::watch;

use super::{Container, Containers};
use crate::host::lock;
use crate::spec::Same as _;

impl Containers {
    /// The running containers with published ports, the oldest first.
    pub fn published(&self) -> Vec<StandaloneContainer> {
        let publishes = |it: &Container| {
            let has_process = lock(&it.running).is_some();
            let record = lock(&it.record);
            let is_launched = record.started.is_some() && record.finished.is_none();
            has_process && is_launched && !record.ports.is_empty()
        };
        let mut all: Vec<_> = lock(&self.0.all).values().cloned().collect();
        all.retain(|it| publishes(it));
        all.sort_by_cached_key(|it| lock(&it.record).created);
        all.iter().map(|it| describe(it)).collect()
    }

    /// Changes whenever [`published`](Self::published) may have changed.
    pub fn published_changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    pub(super) fn note_change(&self) {
        self.0.changes.send_replace(());
    }
}

fn describe(container: &Container) -> StandaloneContainer {
    let stored = container.stored();
    let mut labels = stored.spec.task.labels;
    labels.retain(|name, _| StandaloneContainer::is_reported(name));
    let phase = container.phase.borrow().clone();
    let passes = phase.health.is_empty() || phase.health == Condition::Healthy.as_str();
    let is_stopping = container.request.borrow().stop.is_some();
    StandaloneContainer {
        id: container.id,
        name: stored.name,
        labels,
        ports: stored.ports.iter().filter_map(port).collect(),
        is_healthy: passes && !is_stopping && phase.state != ContainerState::Paused,
    }
}

fn port(port: &ContainerPort) -> Option<StandalonePort> {
    Some(StandalonePort {
        address: port.address.filter(|it| !it.is_unspecified()),
        port: port.port?,
        target: port.target,
        protocol: port.protocol.same(),
    })
}
