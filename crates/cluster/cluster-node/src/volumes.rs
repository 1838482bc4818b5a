//! This node's part in the ownership of volumes: it marks those that it owns, sends and fetches those that move, and
//! reports to managers.
//!
//! Each round compares the assignment with the disk, and reports are repeated until the assignment shows their effect.
//! So netd may end at any moment.

mod rsync;
mod source;
mod sparse;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use control::{
    Assignment, Move, Node, Slot, Task, Volume, VolumeEvent, VolumeFiles, VolumeReport,
    is_shared_device,
};
use model::spec::Source;
use model::{Id, Port};
use rpc::Tls;
use runtime::{CopyState, VolumeError, Volumes};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;
use tracing::warn;

use workloads::containers::Containers;
use workloads::worker::open_owned;

/// Interval of rounds and of repeated reports.
const REPEAT: Duration = Duration::from_secs(1);
/// Rounds in which a valid copy without a record on this node is reported: its former owner may not be down yet.
const FOUND_ROUNDS: u32 = 120;
/// Reports that may wait for the leader.
const QUEUE: usize = 64;

/// The parts of a [`Keeper`] that its transfers share.
#[derive(Clone, Debug)]
struct Context {
    node: Id,
    containers: Containers,
    tls: Tls,
    /// TCP port on which an owner listens during a move.
    port: u16,
    /// The socket of the local API.
    socket: PathBuf,
    assignments: watch::Receiver<Arc<Assignment>>,
    reports: mpsc::Sender<VolumeReport>,
}

impl Context {
    fn report(&self, (volume, copy): (Id, Id), event: VolumeEvent) {
        let report = VolumeReport {
            volume,
            copy,
            event,
        };
        // It is repeated.
        let _ = self.reports.try_send(report);
    }

    /// Returns a volume when its move, or the lack of one, meets a condition.
    async fn until(
        &self,
        volume: Id,
        holds: impl Fn(Option<&Move>) -> bool,
    ) -> Option<Arc<Volume>> {
        let find = |all: &Assignment| all.get::<Volume>(volume).cloned();
        let mut assignments = self.assignments.clone();
        let found =
            assignments.wait_for(|all| holds(find(all).as_ref().and_then(|it| it.moving.as_ref())));
        find(&*found.await.ok()?)
    }

    /// Does work on the disk, off the runtime's threads.
    async fn disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Volumes) -> Result<T, VolumeError> + Send + 'static,
    ) -> Result<T, VolumeError> {
        let work = move |it: &Containers| work(&it.volume_store());
        self.containers.blocking(work).await
    }

    /// Refuses a volume that containers have which managers will neither stop nor replace.
    async fn check_unused(&self, volume: &Volume) -> anyhow::Result<()> {
        let mut others = Vec::new();
        // The worker may not have taken the assignment yet.
        for _ in 0..20 {
            let assignment = self.assignments.borrow().clone();
            let is_managed = |id: Id| {
                let known = assignment.get::<Volume>(volume.id);
                known.is_some_and(|it| it.users.contains_key(&id))
                    || assignment
                        .get::<Task>(id)
                        .is_some_and(|it| only_reads(it, &volume.name))
            };
            others = match self.containers.volume(volume.name.clone()).await {
                Err(VolumeError::NotFound(_)) => Vec::new(),
                found => found?.1,
            };
            others.retain(|it| !it.parse().is_ok_and(is_managed));
            if others.is_empty() {
                return Ok(());
            }
            sleep(REPEAT / 10).await;
        }
        let (name, others) = (&volume.name, others.join(", "));
        anyhow::bail!("other containers have a volume {name} there: {others}")
    }
}

/// Whether a task of a global service only reads a volume. A replica might be placed on an empty copy instead.
fn only_reads(task: &Task, volume: &str) -> bool {
    let container = task.spec.process.container.iter();
    let mounts = container.flat_map(|it| &it.mounts);
    let mut own = mounts
        .filter(|it| it.volume_name() == Some(volume))
        .peekable();
    matches!(task.slot, Slot::Node(_)) && own.peek().is_some() && own.all(|it| it.is_read_only)
}

/// Keeps the node's volumes as its assignment says.
#[derive(Debug)]
pub(crate) struct Keeper {
    context: Context,
    /// Open while a volume of this node moves.
    listener: Option<TcpListener>,
    /// By the identifiers of volume and move.
    pulls: BTreeMap<(Id, Id), AbortHandle>,
    transfers: JoinSet<()>,
    /// The volumes of the last round; `None` before the first.
    known: Option<Vec<Arc<Volume>>>,
    /// The other data whose checkpoints were last pruned.
    known_data: Vec<Arc<control::NodeData>>,
    /// Valid copies that this node does not own, and the rounds for which they are still reported.
    found: (Vec<(String, Id)>, u32),
    /// The volumes that managers have assigned to it in this membership. Only of those does it know that they have left.
    owned: BTreeSet<String>,
    /// The last failure, which is logged once.
    problem: String,
}

impl Keeper {
    /// Follows assignments until their channel closes; returns the reports. Moves use the port after that of gossip.
    pub(crate) fn start(
        containers: Containers,
        (tls, gossip_port): (Tls, Port),
        socket: PathBuf,
        assignments: watch::Receiver<Arc<Assignment>>,
    ) -> mpsc::Receiver<VolumeReport> {
        let (reports, receiver) = mpsc::channel(QUEUE);
        let keeper = Self {
            context: Context {
                node: tls.identity().node,
                containers,
                tls,
                port: gossip_port.get().checked_add(1).unwrap_or(u16::MAX - 1),
                socket,
                assignments,
                reports,
            },
            listener: None,
            pulls: BTreeMap::new(),
            transfers: JoinSet::new(),
            known: None,
            known_data: Vec::new(),
            found: (Vec::new(), 0),
            owned: BTreeSet::new(),
            problem: String::new(),
        };
        tokio::spawn(keeper.run());
        receiver
    }

    async fn run(mut self) {
        let mut assignments = self.context.assignments.clone();
        let mut repeat = tick::interval(REPEAT);
        loop {
            let is_idle = self.found.1 == 0
                && self.known_data.is_empty()
                && self.known.as_ref().is_some_and(Vec::is_empty);
            let accepted = async { self.listener.as_ref()?.accept().await.ok() };
            let (mut is_due, mut is_removed) = (false, false);
            tokio::select! {
                changed = assignments.changed() => if changed.is_err() {
                    return;
                },
                _ = repeat.tick(), if !is_idle => is_due = true,
                () = self.context.containers.volume_removed() => is_removed = true,
                Some((tcp, _)) = accepted => {
                    self.transfers.spawn(source::serve(self.context.clone(), tcp));
                    continue;
                }
                Some(_) = self.transfers.join_next() => continue,
            }
            if is_due && let (copies, rounds @ 1..) = &mut self.found {
                *rounds -= 1;
                copies.iter().for_each(|(name, it)| {
                    self.context
                        .report((*it, *it), VolumeEvent::Found(name.clone()))
                });
            }
            let assignment = assignments.borrow_and_update().clone();
            let volumes: Vec<_> = assignment.all::<Volume>().cloned().collect();
            let is_new = self.known.as_ref() != Some(&volumes);
            let data = Vec::from_iter(assignment.all::<control::NodeData>().cloned());
            let is_due = (is_due || is_removed) && !(volumes.is_empty() && data.is_empty());
            if std::mem::replace(&mut self.known_data, data.clone()) != data || is_new || is_due {
                self.follow_moves(&volumes).await;
                // Without managers nothing is known about the copies.
                if assignment.all::<Node>().next().is_some() {
                    self.settle(volumes, is_new).await;
                }
            }
        }
    }

    /// Starts and ends the transfers.
    async fn follow_moves(&mut self, volumes: &[Arc<Volume>]) {
        let context = &self.context;
        let moves = volumes
            .iter()
            .filter_map(|it| Some((it, it.moving.as_ref()?)));
        let (incoming, outgoing): (Vec<_>, Vec<_>) =
            moves.partition(|(_, it)| it.to == context.node);
        let is_wanted = |ids: &(Id, Id)| {
            incoming
                .iter()
                .any(|(volume, it)| (volume.id, it.id) == *ids)
        };
        for (_, pull) in self.pulls.extract_if(.., |ids, _| !is_wanted(ids)) {
            pull.abort();
        }
        for (volume, moving) in incoming {
            self.pulls.entry((volume.id, moving.id)).or_insert_with(|| {
                let pull = target::pull(context.clone(), volume.clone(), moving.clone());
                self.transfers.spawn(pull)
            });
        }
        let Some((volume, moving)) = outgoing
            .iter()
            .find(|(it, _)| it.owner == Some(context.node))
        else {
            self.listener = None;
            return;
        };
        if self.listener.is_none() {
            let any: IpAddr = match moving.source {
                IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
            };
            match crate::ports::listen((any, context.port).into()).await {
                Ok(listener) => self.listener = Some(listener),
                Err(error) => {
                    let reason =
                        format!("listen at TCP port {} of the owner: {error}", context.port);
                    context.report((volume.id, moving.id), VolumeEvent::Failed(reason));
                }
            }
        }
    }

    /// Brings markers and copies in line with the volumes.
    async fn settle(&mut self, volumes: Vec<Arc<Volume>>, is_new: bool) {
        let (context, all) = (self.context.clone(), volumes.clone());
        let owned = volumes.iter().filter(|it| it.owner == Some(context.node));
        self.owned.extend(owned.map(|it| it.name.clone()));
        let had = if is_new {
            self.owned.clone()
        } else {
            BTreeSet::new()
        };
        let settled = self.context.disk(move |store| {
            let mut results: Vec<_> = all.iter().map(|it| mark(&context, store, it)).collect();
            let next = |it: &Arc<Volume>| it.moving.as_ref().map(|moving| (it.id, moving.id));
            let wanted = all.iter().flat_map(|it| [Some((it.id, it.copy)), next(it)]);
            store.keep_incoming(&wanted.flatten().collect::<Vec<_>>());
            let is_owned = |name: &str| {
                all.iter()
                    .any(|it| it.name == name && it.owner == Some(context.node))
            };
            let mut found = Vec::new();
            for (name, marker) in if is_new { store.markers() } else { Vec::new() } {
                match marker.state {
                    _ if is_owned(&name) => {}
                    CopyState::Removed => results.push(store.disown(&name)),
                    _ if all
                        .iter()
                        .any(|it| it.has_superseded(marker.copy) && it.name == name) =>
                    {
                        results.push(store.retire(&name))
                    }
                    CopyState::Sent if had.contains(&name) => results.push(store.disown(&name)),
                    // It may be that of another cluster, of one that is restored from a backup, or of this node before it left.
                    CopyState::Valid | CopyState::Sent => {
                        let opened = store.open(&name, (marker.copy, marker.copy), true);
                        found.extend(opened.map(|()| (name, marker.copy)));
                    }
                }
            }
            context.containers.prune_checkpoints();
            let outdated = if is_new {
                store.outdated_copies()
            } else {
                Vec::new()
            };
            Ok((
                results.into_iter().collect::<Result<(), _>>(),
                found,
                outdated,
            ))
        });
        let (mut result, found, outdated) = settled
            .await
            .unwrap_or_else(|it| (Err(it), Vec::new(), Vec::new()));
        if is_new && found != self.found.0 {
            self.found = (found, FOUND_ROUNDS);
        }
        for name in outdated {
            result = result.and(self.context.containers.remove_volume(name).await.map(drop));
        }
        let problem = result.err().map(|it| model::chain(&it));
        let problem = problem.unwrap_or_default();
        if !problem.is_empty() && problem != self.problem {
            warn!("{problem}");
        }
        (self.known, self.problem) = (Some(volumes), problem);
    }
}

/// Where the files of a volume are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Directory,
    /// A disk or a directory of this node, by the volume's options.
    Device,
    SharedDevice,
}

/// `None` if the node lacks the volume, or has to mount it to tell.
fn kind(context: &Context, store: &Volumes, volume: &Volume) -> Result<Option<Kind>, VolumeError> {
    let settings = match store.find(&volume.name) {
        Err(VolumeError::NotFound(_)) => return Ok(None),
        found => found?.settings,
    };
    if settings.options.is_empty() {
        return Ok(Some(Kind::Directory));
    }
    // A volume keeps the labels that it was created with, and a service may have got the label since.
    let assignment = context.assignments.borrow().clone();
    let tasks = volume
        .users
        .keys()
        .filter_map(|it| assignment.get::<Task>(*it));
    let mounts = tasks
        .flat_map(|it| &it.spec.process.container)
        .flat_map(|it| &it.mounts);
    let labels = mounts.filter_map(|mount| match &mount.source {
        Source::Volume { name, labels, .. } => {
            Some(labels).filter(|_| name.as_ref() == Some(&volume.name))
        }
        Source::Bind { .. } | Source::Memory { .. } => None,
    });
    if labels
        .chain([&settings.labels])
        .any(|it| is_shared_device(&settings.options, it))
    {
        return Ok(Some(Kind::SharedDevice));
    }
    let kind = |file_system| {
        let is_shared =
            is_shared_device(&[("type".to_owned(), file_system)].into(), &settings.labels);
        if is_shared {
            Kind::SharedDevice
        } else {
            Kind::Device
        }
    };
    Ok(store.file_system(&volume.name).map(kind))
}

/// Marks a volume that this node owns, and reports what managers do not know yet.
fn mark(context: &Context, store: &Volumes, volume: &Volume) -> Result<(), VolumeError> {
    let (name, ids) = (&volume.name, (volume.id, volume.copy));
    if volume.owner.is_none()
        && !volume.users.is_empty()
        && kind(context, store, volume)? == Some(Kind::Device)
    {
        context.report(ids, VolumeEvent::Local);
    }
    if volume.owner != Some(context.node) {
        return Ok(());
    }
    open_owned(store, volume)?;
    let marker = store.marker(name).filter(|it| it.copy == volume.copy);
    match (marker.map(|it| it.state), kind(context, store, volume)?) {
        (Some(CopyState::Removed), _) => context.report(ids, VolumeEvent::Removed),
        (_, Some(Kind::SharedDevice)) => context.report(ids, VolumeEvent::Mounted),
        (_, None) => {}
        (state, Some(Kind::Directory | Kind::Device)) => {
            if state.is_none() || state == Some(CopyState::Sent) && volume.moving.is_none() {
                store.mark(name, volume.copy, CopyState::Valid)?;
            }
            if volume.files != VolumeFiles::Marked {
                context.report(ids, VolumeEvent::Marked);
            }
        }
    }
    Ok(())
}
