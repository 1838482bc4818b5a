//! A task with ports in host mode stops after the floating addresses of its node have moved: no other node serves those ports for it.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use control::Task;
use model::PublishMode;
use model::edge::HostPort;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::host::lock;

/// The time that a call of the next holder's hook may take.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The tasks with such ports that are about to stop. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Departures(Arc<Mutex<Vec<Weak<Departure>>>>);

/// One of them, until it is dropped.
#[derive(Debug)]
pub struct Departure {
    pub ports: Vec<HostPort>,
    pub since: Instant,
    /// Notified once no address has to move first.
    pub released: Notify,
}

impl Departures {
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Departure>> {
        let mut all = lock(&self.0);
        all.retain(|it| it.strong_count() > 0);
        all.iter().filter_map(Weak::upgrade).collect()
    }

    /// Announces the stop of a task, and waits for its release.
    pub(super) async fn announce(&self, task: &Task) -> Option<Arc<Departure>> {
        let ports = task
            .endpoint
            .ports
            .iter()
            .filter(|it| it.spec.mode == PublishMode::Host);
        let ports = Some(Vec::from_iter(ports.map(|it| (it.port, it.spec.protocol))))
            .filter(|it| !it.is_empty())?;
        let departure = Arc::new(Departure {
            ports,
            since: Instant::now(),
            released: Notify::new(),
        });
        lock(&self.0).push(Arc::downgrade(&departure));
        let _ = timeout(TIMEOUT, departure.released.notified()).await;
        Some(departure)
    }
}
