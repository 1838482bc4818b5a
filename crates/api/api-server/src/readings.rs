//! The values of `status` that come from the kernel. Counting a million flows takes long, and `status` must not wait for
//! that: it gets the last reading then.

use std::sync::Arc;
use std::time::Duration;

use agent::{Attached, Live, Unanswered};
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

/// Longest wait for a new reading.
const PATIENCE: Duration = Duration::from_millis(500);

/// One reading.
#[derive(Clone, Debug, Default)]
pub(crate) struct Kernel {
    pub(crate) attached: Attached,
    pub(crate) flows: u64,
    pub(crate) drops: u64,
}

/// Takes readings, and keeps the last one.
#[derive(Clone, Debug)]
pub(crate) struct Readings {
    live: Live,
    /// Locked during a reading, so that requests do not pile up.
    turn: Arc<Mutex<()>>,
    last: watch::Sender<Result<Kernel, Unanswered>>,
}

impl Readings {
    /// Takes the first reading in the background.
    pub(crate) fn start(live: &Live) -> Self {
        let readings = Self {
            live: live.clone(),
            turn: Arc::default(),
            last: watch::Sender::new(Ok(Kernel::default())),
        };
        tokio::spawn(readings.clone().renew());
        readings
    }

    pub(crate) async fn latest(&self) -> Result<Kernel, Unanswered> {
        let _ = timeout(PATIENCE, self.clone().renew()).await;
        self.last.borrow().clone()
    }

    async fn renew(self) {
        let turn = self.turn.lock_owned().await;
        // A reading that is late for this request serves the next one.
        let reading = tokio::spawn(async move {
            drop(self.last.send_replace(read(&self.live).await));
            drop(turn);
        });
        let _ = reading.await;
    }
}

async fn read(live: &Live) -> Result<Kernel, Unanswered> {
    let (drops, attached, flows) = tokio::join!(live.drops(), live.attached(), live.flow_count());
    Ok(Kernel {
        drops: drops?.iter().map(|drop| drop.count).sum(),
        attached: attached?,
        flows: flows? as u64,
    })
}
