//! A node's side: reports its images that no registry has, and copies and protects those of the leader's order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use images::{Digest, Error, KeptImages, Name, Store};
use model::chain;
use rpc::{CopyState, FromNode, ImageCopy, MessageSender};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};
use workloads::images::{Images, blocking};

use super::{Order, Report};

/// Delay after a failure.
const RETRY: Duration = Duration::from_secs(30);
/// Images in one message, whose size is limited.
const PART: usize = 100;
/// Bytes of the longest name in a report. Only the host of a registry has no limit of its own.
const MAX_NAME: usize = 1024;

/// Handle of the task that keeps images. The task outlasts sessions, and ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Holder {
    orders: watch::Sender<Order>,
    reports: watch::Receiver<Option<Report>>,
    _task: JoinSet<()>,
}

impl Holder {
    pub(crate) fn start(images: Images) -> Self {
        let (orders, received) = watch::channel(Order::new());
        let (sent, reports) = watch::channel(None);
        let mut holder = HolderTask {
            images,
            orders: received,
            reports: sent,
            copying: JoinSet::new(),
            failed: BTreeMap::new(),
        };
        let mut task = JoinSet::new();
        task.spawn(async move {
            while let Err(error) = holder.run().await {
                warn!(error = chain(&error), "this node cannot keep images");
                // Other nodes take its place.
                holder.report_failure();
                sleep(RETRY).await;
            }
        });
        Self {
            orders,
            reports,
            _task: task,
        }
    }

    pub(crate) fn keep(&self, order: Order) {
        self.orders.send_replace(order);
    }

    /// The reports for a new session, starting with the present one.
    pub(crate) fn reports(&self) -> watch::Receiver<Option<Report>> {
        let mut reports = self.reports.clone();
        reports.mark_changed();
        reports
    }
}

/// Sends the newest report.
pub(crate) async fn send_report(
    sender: &mut MessageSender<FromNode>,
    reports: &mut watch::Receiver<Option<Report>>,
) -> Result<(), rpc::Error> {
    let report = reports.borrow_and_update().clone();
    let Some(report) = report else {
        return Ok(());
    };
    for part in report.chunks(PART) {
        sender.send(&FromNode::Images(part.to_vec())).await?;
    }
    sender.send(&FromNode::EndOfImages).await
}

#[derive(Debug)]
struct HolderTask {
    images: Images,
    orders: watch::Receiver<Order>,
    reports: watch::Sender<Option<Report>>,
    /// At most one copy, which runs to its end. The result is the image if it has failed.
    copying: JoinSet<Option<ImageCopy>>,
    /// Images that were not copied, with the time from which they may be tried again.
    failed: BTreeMap<ImageCopy, Instant>,
}

impl HolderTask {
    async fn run(&mut self) -> Result<(), Error> {
        let images = self.images.clone();
        let store = blocking(move || images.store()).await?;
        let mut names = store.name_changes();
        loop {
            self.review(&store).await?;
            let retry = self.failed.values().min().copied();
            tokio::select! {
                changed = self.orders.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    let (store, order) = (store.clone(), self.orders.borrow_and_update().clone());
                    if let Err(error) = blocking(move || accept(&store, &order)).await {
                        self.orders.mark_changed();
                        return Err(error);
                    }
                }
                Ok(()) = names.changed() => {}
                Some(ended) = self.copying.join_next() => {
                    let failed = ended.ok().flatten();
                    self.failed.extend(failed.map(|image| (image, Instant::now() + RETRY)));
                }
                () = sleep_until(retry.unwrap_or_else(Instant::now)), if retry.is_some() => {}
            }
        }
    }

    /// Publishes the report, and starts the next copy.
    async fn review(&mut self, store: &Store) -> Result<(), Error> {
        let (images, store) = (self.images.clone(), store.clone());
        let mut report = blocking(move || observe(&images, &store)).await?;
        self.failed.retain(|_, retry| *retry > Instant::now());
        report.retain(|(image, state)| {
            *state != CopyState::Copying || !self.failed.contains_key(image)
        });
        let failed = self.failed.keys().cloned();
        report.extend(failed.map(|image| (image, CopyState::Failed)));
        let mut all = report.iter();
        let missing = all.find(|(_, state)| *state == CopyState::Copying);
        if let Some((image, _)) = missing.filter(|_| self.copying.is_empty()) {
            self.copying.spawn(copy(self.images.clone(), image.clone()));
        }
        self.reports.send_if_modified(|sent| {
            let is_new = sent.as_ref() != Some(&report);
            *sent = Some(report);
            is_new
        });
        Ok(())
    }

    fn report_failure(&self) {
        let order = self.orders.borrow().clone();
        let failed = order.into_iter().map(|image| (image, CopyState::Failed));
        self.reports.send_modify(|sent| {
            let report = sent.get_or_insert_default();
            report.retain(|(_, state)| matches!(state, CopyState::Loaded | CopyState::Kept));
            report.extend(failed);
        });
    }
}

/// The loaded and the kept images, and on a manager those of services that have lost their names: a tag moves with each
/// build. Blocks.
fn observe(images: &Images, store: &Store) -> Result<Report, Error> {
    let loaded = store.all_loaded().into_iter();
    let mut all = Vec::from_iter(loaded.map(|image| (image, CopyState::Loaded)));
    // The next order replaces a damaged list.
    for image in store.kept().unwrap_or_default() {
        let state = if is_complete(store, &image.1) {
            CopyState::Kept
        } else {
            CopyState::Copying
        };
        all.push((image, state));
    }
    let named = store.named()?;
    let of_services = images.named_by_managers().into_iter();
    let pinned = of_services.filter_map(|name| Some((name.to_string(), name.digest()?)));
    let unnamed = BTreeSet::from_iter(pinned)
        .into_iter()
        .filter(|(_, digest)| !named.contains(digest) && is_complete(store, digest));
    all.extend(unnamed.map(|image| (image, CopyState::Kept)));
    all.retain(|((name, _), _)| name.len() <= MAX_NAME);
    let report = all.into_iter().map(|((name, digest), state)| {
        let digest = digest.to_string();
        (ImageCopy { name, digest }, state)
    });
    Ok(report.collect())
}

/// Protects the images of an order, and no others. Those that the node has already get their tags. Blocks.
fn accept(store: &Store, order: &Order) -> Result<(), Error> {
    let before = store.kept().unwrap_or_default();
    let mut kept = KeptImages::new();
    for (name, digest) in order.iter().filter_map(parse) {
        let image = (name.to_string(), digest);
        if name.digest().is_none() && !before.contains(&image) && is_complete(store, &image.1) {
            store.tag_copy(&name, &image.1)?;
        }
        kept.insert(image);
    }
    store.keep(&kept)
}

/// Copies an image from other nodes; returns it if that has failed.
async fn copy(images: Images, image: ImageCopy) -> Option<ImageCopy> {
    let Some((name, digest)) = parse(&image) else {
        return Some(image);
    };
    let error = match images.copy_to_keep(&name, &digest).await {
        Ok(Some(_)) => {
            info!(image = name.short(), "this node keeps a copy of an image");
            return None;
        }
        Ok(None) => "no other node has sent all of it".to_owned(),
        Err(error) => chain(&error),
    };
    warn!(
        image = name.short(),
        error, "an image that no registry has is not copied to this node"
    );
    Some(image)
}

fn parse(image: &ImageCopy) -> Option<(Name, Digest)> {
    Some((image.name.parse().ok()?, image.digest.parse().ok()?))
}

fn is_complete(store: &Store, digest: &Digest) -> bool {
    matches!(store.image(digest), Ok(Some(_)))
}
