//! The target's side of a move.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use control::{Move, MoveProgress, MoveState, Volume, VolumeEvent};
use model::Id;
use rpc::{Pass, Tunnel, VolumeOffer, VolumeRequest, pull_volume};
use runtime::{Staging, VolumeSettings, Volumes};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::{Context, REPEAT, rsync};

/// Time for the owner to open its port.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// After a longer pass there is another one while the tasks run, if passes get much shorter.
const LONG_PASS: Duration = Duration::from_secs(10);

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
        let checking = self.context.disk(move |it| it.check_replaceable(&name));
        checking.await.context("on the target")?;
        let checked = self.context.check_unused(&self.volume).await;
        checked.context("on the target")?;
        if self.moving.state == MoveState::Copying {
            let progress = self.copy(&staging).await?;
            self.report(VolumeEvent::Copied(progress));
        }
        let has_stopped = |it: Option<&Move>| it.is_some_and(|it| it.state >= MoveState::Verifying);
        let stopped = self.context.until(self.volume.id, has_stopped).await;
        stopped.context("the node has left the cluster")?;
        let Some((_, tunnel)) = self.open(Pass::Last).await? else {
            return Ok(());
        };
        let copy = self.moving.id;
        rsync::fetch(&staging.data(), tunnel, Pass::Last, |_| {}).await?;
        let checked = self.context.check_unused(&self.volume).await;
        checked.context("on the target")?;
        self.context.disk(move |_| staging.complete(copy)).await?;
        info!(volume = self.volume.name, "a volume is copied and verified");
        Ok(())
    }

    /// The passes while tasks run.
    async fn copy(&self, staging: &Staging) -> Result<MoveProgress> {
        let mut progress = MoveProgress::default();
        let (mut pass, mut last) = (Pass::First, Duration::MAX);
        while let Some((offer, tunnel)) = self.open(pass).await? {
            let begin = Instant::now();
            let total_bytes = offer.total_bytes;
            // Verifying reads all files, as the first pass does.
            let estimate = |copied_bytes: u64| {
                let whole = begin.elapsed().as_millis() * u128::from(total_bytes);
                let is_early = copied_bytes < total_bytes / 20;
                let pause_ms = whole
                    .checked_div(copied_bytes.into())
                    .filter(|_| !is_early)
                    .unwrap_or(0);
                MoveProgress {
                    copied_bytes: copied_bytes.min(total_bytes),
                    total_bytes,
                    pause_ms: pause_ms.try_into().unwrap_or(u64::MAX),
                }
            };
            let show = |bytes| {
                if pass == Pass::First {
                    let event = VolumeEvent::Copying(estimate(bytes));
                    self.event.send_replace(Some(event));
                }
            };
            show(0);
            rsync::fetch(&staging.data(), tunnel, pass, show).await?;
            if pass == Pass::First {
                progress = estimate(total_bytes);
            }
            let (took, staging) = (begin.elapsed(), staging.clone());
            self.context.disk(move |_| staging.sync()).await?;
            if took < LONG_PASS || took > last / 2 {
                break;
            }
            (pass, last) = (Pass::Further, took);
        }
        Ok(progress)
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
                Pass::Further => Ok(0),
                Pass::Last => staging.break_links().map(|()| 0),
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
            "no space left on the target: the volume takes {} bytes, and {room} are free",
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
