//! The target's side of a move.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use control::{Move, MoveProgress, MoveState, ScopeLabel, Volume, VolumeEvent};
use model::Id;
use rpc::{Pass, Tunnel, VolumeOffer, VolumeRequest, pull_volume};
use runtime::{Staging, VolumeSettings, Volumes};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::rsync::{self, Comparison, Progress};
use super::{Context, REPEAT, sparse};

/// Time for the owner to open its port.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// After a longer pass there is another one while the tasks run, if passes get much shorter.
const LONG_PASS: Duration = Duration::from_secs(10);

/// Interval at which a copy is written to disk during a pass, so that little is left for its end.
const WRITE_BACK: Duration = Duration::from_millis(250);

const VANISHED: &str = "the volume has vanished from its owner";

struct Pull {
    context: Context,
    volume: Arc<Volume>,
    moving: Move,
    /// The report that is repeated.
    event: watch::Sender<Option<VolumeEvent>>,
}

/// Fetches a volume, and reports until it is dropped.
pub(super) async fn pull(context: Context, volume: Arc<Volume>, moving: Move) {
    let pull = Pull {
        context,
        volume,
        moving,
        event: watch::Sender::new(None),
    };
    let working = async {
        let event = match pull.run().await {
            Ok(()) => VolumeEvent::Verified,
            Err(error) => {
                warn!(volume = pull.volume.name, "a move has failed: {error:#}");
                VolumeEvent::Failed(format!("{error:#}"))
            }
        };
        pull.report(event);
    };
    let repeating = async {
        while !pull.context.reports.is_closed() {
            sleep(REPEAT).await;
            let event = pull.event.borrow().clone();
            event
                .into_iter()
                .for_each(|it| pull.context.report(pull.ids(), it));
        }
    };
    tokio::join!(working, repeating);
}

impl Pull {
    fn ids(&self) -> (Id, Id) {
        (self.volume.id, self.moving.id)
    }

    fn report(&self, event: VolumeEvent) {
        self.event.send_replace(Some(event.clone()));
        self.context.report(self.ids(), event);
    }

    /// After a restart of netd it goes on in the move's present state.
    async fn run(&self) -> Result<()> {
        let staging = self.context.containers.volume_store().incoming(self.ids());
        if self.moving.state == MoveState::Verified || staging.is_complete() {
            return Ok(());
        }
        let name = self.volume.name.clone();
        let checking = self
            .context
            .disk(move |it| it.check_replaceable(&name).map(|()| it.find(&name).ok()));
        let own = checking.await.context("on the target")?;
        ensure!(
            own.is_none_or(|it| ScopeLabel::of(&it.settings.labels) != Some(ScopeLabel::Node)),
            "the target has a volume of its own with this name, labelled netd.scope=node"
        );
        let checked = self.context.check_unused(&self.volume).await;
        checked.context("on the target")?;
        let mut images = Vec::new();
        if self.moving.state == MoveState::Copying {
            for process in &self.moving.processes {
                let prepared = self.context.containers.prepare_for(process).await;
                images.push(prepared.context("a task cannot run on the target")?);
            }
            let progress = self.copy(&staging).await?;
            self.report(VolumeEvent::Copied(progress));
        }
        let has_stopped = |it: Option<&Move>| it.is_some_and(|it| it.state >= MoveState::Verifying);
        let stopped = self.context.until(self.volume.id, has_stopped).await;
        stopped.context("the node has left the cluster")?;
        if self.moving.is_return {
            let (name, copy) = (self.volume.name.clone(), staging.clone());
            let bytes = self.moving.progress.total_bytes;
            self.context
                .disk(move |it| it.lend_moved(&name, &copy, bytes))
                .await?;
        }
        let Some((offer, tunnel)) = self.open(Pass::Last).await? else {
            return Ok(());
        };
        let (copy, data) = (self.moving.id, staging.data());
        rsync::fetch(&data, tunnel, (Comparison::Content, &offer), |_| {}).await?;
        if !offer.sparse.is_empty() {
            let is_complete = self.fetch_sparse(&staging, &offer.sparse, |_| {}).await?;
            ensure!(is_complete, "a file has vanished during the last pass");
            let (offer, tunnel) = self.open(Pass::Further).await?.context(VANISHED)?;
            rsync::fetch(&data, tunnel, (Comparison::Attributes, &offer), |_| {}).await?;
        }
        let checked = self.context.check_unused(&self.volume).await;
        checked.context("on the target")?;
        self.context.disk(move |_| staging.complete(copy)).await?;
        info!(volume = self.volume.name, "a volume is copied and verified");
        Ok(())
    }

    /// The passes while tasks run.
    async fn copy(&self, staging: &Staging) -> Result<MoveProgress> {
        let Some((offer, tunnel)) = self.open(Pass::First).await? else {
            return Ok(MoveProgress::default());
        };
        let begin = Instant::now();
        let estimate = |done| estimate(done, offer.total_bytes, begin.elapsed());
        let show = |done| {
            self.event
                .send_replace(Some(VolumeEvent::Copying(estimate(done))));
        };
        show(Progress::default());
        let done = self
            .pass(staging, tunnel, (Comparison::First, &offer), show)
            .await?;
        let progress = estimate(Progress {
            bytes: offer.total_bytes,
            ..done
        });
        // Files with holes may appear meanwhile.
        let offer = VolumeOffer {
            is_dense: false,
            ..offer
        };
        let (mut took, mut last) = (begin.elapsed(), Duration::MAX);
        while took >= LONG_PASS && took <= last / 2 {
            let begin = Instant::now();
            let (_, tunnel) = self.open(Pass::Further).await?.context(VANISHED)?;
            self.pass(staging, tunnel, (Comparison::Running, &offer), |_| {})
                .await?;
            (took, last) = (begin.elapsed(), took);
        }
        Ok(progress)
    }

    /// One of them. The files are on disk when it returns.
    async fn pass(
        &self,
        staging: &Staging,
        tunnel: Tunnel,
        (comparison, offer): (Comparison, &VolumeOffer),
        show: impl Fn(Progress),
    ) -> Result<Progress> {
        let sync = async || {
            let staging = staging.clone();
            self.context
                .disk(move |_| staging.check_room().and_then(|()| staging.sync()))
                .await
        };
        let copying = async {
            let done = rsync::fetch(&staging.data(), tunnel, (comparison, offer), &show).await?;
            let show = |more| {
                show(Progress {
                    bytes: done.bytes + more,
                    ..done
                })
            };
            self.fetch_sparse(staging, &offer.sparse, show).await?;
            anyhow::Ok(done)
        };
        let syncing = async {
            loop {
                sleep(WRITE_BACK).await;
                if let Err(error) = sync().await {
                    return Err(error.into());
                }
            }
        };
        let done = tokio::select! { done = copying => done, failed = syncing => failed }?;
        sync().await?;
        Ok(done)
    }

    /// Returns whether all of these files exist.
    async fn fetch_sparse(
        &self,
        staging: &Staging,
        paths: &[Vec<u8>],
        show: impl Fn(u64),
    ) -> Result<bool> {
        if paths.is_empty() {
            return Ok(true);
        }
        let (_, tunnel) = self.open(Pass::Sparse).await?.context(VANISHED)?;
        let fetching = sparse::fetch(staging.data(), paths.to_vec(), tunnel, show);
        fetching.await.context("copy a sparse file")
    }

    /// Connects with the owner and prepares the directory; `None` if there are no files yet.
    async fn open(&self, pass: Pass) -> Result<Option<(VolumeOffer, Tunnel)>> {
        let address = SocketAddr::new(self.moving.source, self.context.port);
        let owner = self.volume.owner.context("the volume has no owner")?;
        let (volume, moving) = self.ids();
        let request = VolumeRequest {
            volume,
            moving,
            pass,
        };
        let prepare = move |store: &Volumes| {
            let staging = store.incoming((volume, moving));
            staging.create(&VolumeSettings::default())?;
            match pass {
                Pass::First => staging.room_bytes(),
                Pass::Further | Pass::Sparse => Ok(u64::MAX),
                Pass::Last => staging.break_links().map(|()| u64::MAX),
            }
        };
        let room = self.context.disk(prepare).await?;
        let begin = Instant::now();
        let answer = loop {
            match pull_volume((address, owner), &self.context.tls, &request).await {
                Ok(answer) => break answer,
                Err(_) if begin.elapsed() < CONNECT_TIMEOUT => sleep(REPEAT / 20).await,
                Err(error) => {
                    let text =
                        format!("connect to the owner at {address} (is that TCP port open?)");
                    return Err(error).context(text);
                }
            }
        };
        let Some((offer, tunnel)) = answer.map_err(|reason| anyhow!(reason))? else {
            return Ok(None);
        };
        ensure!(
            offer.allocated_bytes <= room,
            "no space left on the target node: the volume takes {} bytes, and {room} are free",
            offer.allocated_bytes
        );
        let settings = VolumeSettings {
            labels: offer.labels.clone(),
            ..VolumeSettings::default()
        };
        let create = move |store: &Volumes| store.incoming((volume, moving)).create(&settings);
        self.context.disk(create).await?;
        Ok(Some((offer, tunnel)))
    }
}

/// Verifying reads all files, as the first pass does.
fn estimate(done: Progress, total_bytes: u64, elapsed: Duration) -> MoveProgress {
    let whole = elapsed.as_millis() * u128::from(total_bytes);
    let pause_ms = whole.checked_div(done.bytes.into());
    let pause_ms = pause_ms
        .filter(|_| done.bytes >= total_bytes / 20)
        .unwrap_or(0);
    MoveProgress {
        copied_bytes: done.bytes.min(total_bytes),
        total_bytes,
        pause_ms: pause_ms.try_into().unwrap_or(u64::MAX),
        copied_files: done.files,
        total_files: done.known_files,
    }
}
