//! Keeps this node's address in a store. No other task waits for the store's answers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tracing::{info, warn};

use super::store::{Group, Store, StoreError};

/// Delay between attempts to register.
const RETRY: Duration = Duration::from_secs(2);
/// Timeout for the removal of the address.
const WITHDRAWAL: Duration = Duration::from_secs(4);

/// Handle of the task that renews an address in a store. When it is dropped, the entry stays until it expires, so that
/// a restart leaves no gap.
#[derive(Debug)]
pub struct Registration {
    client: Arc<StoreClient>,
    is_withdrawn: watch::Sender<bool>,
    task: JoinHandle<()>,
}

/// A list in a store, and the errors of its last uses.
#[derive(Debug)]
pub(crate) struct StoreClient {
    store: Store,
    group: Group,
    /// By [`Operation`].
    errors: watch::Sender<[Option<String>; 2]>,
}

#[derive(Clone, Copy)]
enum Operation {
    Register,
    List,
}

impl Registration {
    /// Registers an address in the background, and again whenever the store has lost it.
    #[must_use]
    pub fn start(store: Store, group: Group, address: SocketAddr) -> Self {
        let client = Arc::new(StoreClient {
            store,
            group,
            errors: watch::Sender::default(),
        });
        let (is_withdrawn, withdrawn) = watch::channel(false);
        Self {
            task: tokio::spawn(client.clone().keep(address, withdrawn)),
            client,
            is_withdrawn,
        }
    }

    #[must_use]
    pub fn store(&self) -> &Store {
        &self.client.store
    }

    /// The error of the store, while it fails.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.client.errors.borrow().iter().flatten().next().cloned()
    }

    /// Removes the address, or leaves it to expire if the store does not answer in time.
    pub async fn withdraw(&self) {
        self.is_withdrawn.send_replace(true);
        let _ = timeout(WITHDRAWAL, self.is_withdrawn.closed()).await;
        self.stop();
    }

    /// Stops renewing the address.
    pub(crate) fn stop(&self) {
        self.task.abort();
    }

    pub(crate) fn client(&self) -> Arc<StoreClient> {
        self.client.clone()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.stop();
    }
}

impl StoreClient {
    /// The registered addresses; `None` if the store fails.
    pub(super) async fn list(&self) -> Option<Vec<SocketAddr>> {
        self.note(Operation::List, self.store.list(self.group).await)
    }

    async fn keep(self: Arc<Self>, address: SocketAddr, mut withdrawn: watch::Receiver<bool>) {
        loop {
            let registered = self.store.register(self.group, address).await;
            let Some(mut entry) = self.note(Operation::Register, registered) else {
                match timeout(RETRY, withdrawn.changed()).await {
                    Ok(_) => return,
                    Err(_) => continue,
                }
            };
            loop {
                if timeout(entry.period(), withdrawn.changed()).await.is_ok() {
                    return entry.remove().await;
                }
                if !entry.renew().await {
                    break;
                }
            }
        }
    }

    /// Logs only the start and the end of an outage.
    fn note<T>(&self, operation: Operation, result: Result<T, StoreError>) -> Option<T> {
        self.errors.send_modify(|errors| {
            let was_usable = errors.iter().all(Option::is_none);
            errors[operation as usize] = result.as_ref().err().map(ToString::to_string);
            match errors.iter().flatten().next() {
                Some(error) if was_usable => warn!(error, "nodes cannot join through the store"),
                None if !was_usable => info!(store = %self.store, "the store is usable again"),
                Some(_) | None => {}
            }
        });
        result.ok()
    }
}
