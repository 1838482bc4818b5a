//! Keeps the catalog up to date: on a manager from its own state, elsewhere from a manager's feed.
//!
//! There is one task for each choice of addresses that has readers, however many these are.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use api::{Catalog, CatalogAddresses, CatalogChange, CatalogQuery, ClientError, Feed, Feeder};
use cluster_node::Membership;
use control::Network;
use model::chain;
use raft::{Leadership, Manager};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, interval, sleep};
use tracing::warn;

use crate::ThisNode;
use crate::refusal::Refusal;
use crate::this_node::SharedCatalog;

/// Time between two attempts to reach a manager or a quorum.
const RETRY: Duration = Duration::from_millis(500);
/// Time between two keepalives.
const KEEPALIVE: Duration = Duration::from_secs(5);

type Latest = Option<Arc<Catalog>>;

/// The catalog, and again after each change. Slow readers skip versions.
pub(crate) async fn catalog(
    node: &ThisNode,
    query: &CatalogQuery,
) -> Result<Feed<Catalog>, Refusal> {
    open(node, query, |_, new| new.clone()).await
}

pub(crate) async fn catalog_changes(
    node: &ThisNode,
    query: &CatalogQuery,
) -> Result<Feed<CatalogChange>, Refusal> {
    open(node, query, Catalog::change_to).await
}

/// Makes the item of a feed from the catalog that its reader has, and the new one.
type Encoder<T> = fn(&Catalog, &Catalog) -> T;

async fn open<T: Send + 'static>(
    node: &ThisNode,
    query: &CatalogQuery,
    encode: Encoder<T>,
) -> Result<Feed<T>, Refusal> {
    match node.manager() {
        Ok(manager) => {
            let state = manager.latest().await?;
            if let CatalogAddresses::Network(name) = &query.addresses
                && state.named::<Network>(name).is_none()
            {
                let (noun, name) = ("network", name.clone());
                return Err(Refusal::NotFound { noun, name });
            }
        }
        Err(Refusal::NoManager) if node.membership.is_none() => return Err(Refusal::Unmanaged),
        Err(Refusal::NoManager) => {
            // The client gets the manager's refusal, instead of waiting for a catalog that cannot come.
            let answer = node.managers().catalog(query).await;
            answer.map_err(|error| Refusal::OtherNode {
                node: "manager".to_owned(),
                error: Box::new(error),
            })?;
        }
        Err(refusal) => return Err(refusal),
    }
    let (feeder, feed) = Feed::new(1);
    let latest = follow(node, query.addresses.clone());
    node.runtime
        .spawn(forward(node.clone(), latest, feeder, encode));
    Ok(feed)
}

/// Ends with the catalog, and when this node's manager loses the quorum: a worker then turns to another.
async fn forward<T: Send + 'static>(
    node: ThisNode,
    mut latest: watch::Receiver<Latest>,
    feeder: Feeder<T>,
    encode: Encoder<T>,
) {
    let mut sent = Arc::default();
    let mut keepalive = interval(KEEPALIVE);
    if latest.borrow_and_update().is_some() {
        latest.mark_changed();
    }
    loop {
        let batch = tokio::select! {
            Ok(()) = latest.changed() => {
                let Some(catalog) = latest.borrow_and_update().clone() else {
                    return;
                };
                let known = std::mem::replace(&mut sent, catalog.clone());
                spawn_blocking(move || vec![encode(&known, &catalog)]).await
            }
            _ = keepalive.tick() => match node.manager() {
                Ok(it) if it.leader().is_none() && it.latest().await.is_err() => return,
                Err(Refusal::NoCluster) => return,
                Ok(_) | Err(_) => Ok(Vec::new()),
            },
            () = feeder.closed() => return,
        };
        let Ok(batch) = batch else { return };
        if feeder.send(batch).await.is_err() {
            return;
        }
    }
}

/// The newest catalog: `None` outside a cluster, until its state is loaded, and without the network of `addresses`.
/// Without managers the last one stays.
pub(crate) fn follow(node: &ThisNode, addresses: CatalogAddresses) -> watch::Receiver<Latest> {
    let mut all = catalogs(node);
    let shared = all.entry(addresses).or_insert_with_key(|addresses| {
        let shared = SharedCatalog::default();
        let source = Source {
            node: node.clone(),
            addresses: addresses.clone(),
            latest: shared.latest.clone(),
            cut_off: shared.cut_off.clone(),
        };
        source.set_contact(false);
        node.runtime.spawn(source.run());
        shared
    });
    shared.latest.subscribe()
}

/// The time for which a catalog that has readers has been without a leader; `None` while it has one.
pub(super) fn silence(node: &ThisNode, addresses: &CatalogAddresses) -> Option<Duration> {
    let since = *catalogs(node).get(addresses)?.cut_off.borrow();
    since.map(|it| it.elapsed())
}

fn catalogs(node: &ThisNode) -> MutexGuard<'_, BTreeMap<CatalogAddresses, SharedCatalog>> {
    node.catalogs.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The writer of one catalog.
struct Source {
    node: ThisNode,
    addresses: CatalogAddresses,
    latest: watch::Sender<Latest>,
    cut_off: watch::Sender<Option<Instant>>,
}

impl Source {
    /// Returns when the last reader has gone.
    async fn run(self) {
        let mut updates = pin!(self.follow_role());
        loop {
            tokio::select! {
                never = &mut updates => match never {},
                () = self.latest.closed() => {}
            }
            // Readers subscribe under this lock.
            let mut all = catalogs(&self.node);
            if self.latest.is_closed() {
                all.remove(&self.addresses);
                return;
            }
        }
    }

    async fn follow_role(&self) -> Infallible {
        let mut own = self.node.manager.clone();
        loop {
            let manager = own.borrow_and_update().clone();
            let updates = async {
                match &manager {
                    Some(manager) => self.follow_state(manager).await,
                    None => self.follow_managers().await,
                }
            };
            tokio::select! {
                never = updates => return never,
                Ok(()) = own.changed() => self.set_contact(false),
            }
        }
    }

    async fn follow_state(&self, manager: &Manager) -> Infallible {
        // A manager that has just started or joined has an old state, or none.
        while !manager
            .latest()
            .await
            .is_ok_and(|it| it.cluster().is_some())
        {
            sleep(RETRY).await;
        }
        let (mut problem, mut leadership) = (Problem::default(), manager.leadership());
        let mut builder = ::catalog::Builder::default();
        loop {
            self.set_contact(*leadership.borrow_and_update() != Leadership::Unknown);
            let (index, state) = manager.indexed_state();
            let (begin, addresses) = (Instant::now(), self.addresses.clone());
            let known = self.latest.borrow().clone();
            let mut lent = std::mem::take(&mut builder);
            let build = move || {
                let built = lent.update(&state, &addresses).map(|it| {
                    let is_new = known.is_none_or(|known| {
                        (&known.nodes, &known.services) != (&it.nodes, &it.services)
                    });
                    is_new.then(|| Catalog {
                        index,
                        ..it.clone()
                    })
                });
                (lent, built)
            };
            let built = spawn_blocking(build).await.map(|(lent, built)| {
                builder = lent;
                built
            });
            match built {
                Ok(Ok(None)) => {}
                Ok(Ok(Some(catalog))) => drop(self.latest.send_replace(Some(catalog.into()))),
                Ok(Err(error)) => {
                    problem.log(chain(&error));
                    self.clear();
                }
                Err(error) => problem.log(chain(&error)),
            }
            // A large cluster that keeps changing takes at most half a CPU.
            sleep(begin.elapsed()).await;
            tokio::select! {
                _ = manager.changed(index) => {}
                Ok(()) = leadership.changed() => {}
            }
        }
    }

    async fn follow_managers(&self) -> Infallible {
        let mut problem = Problem::default();
        let cluster = || self.node.membership.as_ref().and_then(Membership::status);
        let cluster = || cluster().map(|it| it.cluster);
        loop {
            if let Some(own) = cluster() {
                let has_left = async {
                    while cluster() == Some(own) {
                        sleep(RETRY).await;
                    }
                };
                tokio::select! {
                    copied = self.copy() => copied.unwrap_or_else(|error| problem.log(chain(&error))),
                    () = has_left => {}
                }
            } else {
                self.clear();
            }
            self.set_contact(false);
            sleep(RETRY).await;
        }
    }

    /// Copies the feed of a manager until it ends.
    async fn copy(&self) -> Result<(), ClientError> {
        let query = CatalogQuery {
            addresses: self.addresses.clone(),
        };
        let changes = self.node.managers().catalog_changes(&query).await;
        if changes
            .as_ref()
            .is_err_and(|error| error.status() == Some(404))
        {
            // The network has been removed.
            self.clear();
        }
        let (mut changes, mut known) = (changes?, Catalog::default());
        while let Some(change) = changes.next().await? {
            known.apply(change);
            self.take(known.clone());
        }
        Ok(())
    }

    fn take(&self, catalog: Catalog) {
        self.set_contact(true);
        if self.latest.borrow().as_deref() != Some(&catalog) {
            self.latest.send_replace(Some(catalog.into()));
        }
    }

    fn clear(&self) {
        self.latest.send_if_modified(|it| it.take().is_some());
    }

    fn set_contact(&self, has_leader: bool) {
        let since = |it: Option<Instant>| (!has_leader).then(|| it.unwrap_or_else(Instant::now));
        self.cut_off.send_modify(|it| *it = since(*it));
    }
}

/// The last error, which is not logged again.
#[derive(Default)]
struct Problem(String);

impl Problem {
    fn log(&mut self, error: String) {
        if self.0 != error {
            warn!(error, "the catalog is not updated");
            self.0 = error;
        }
    }
}
