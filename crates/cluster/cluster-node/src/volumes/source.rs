//! The owner's side of a move.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use control::{Move, MoveState, Volume};
use model::Id;
use rpc::{Pass, VolumeClient, VolumeOffer, VolumeRequest};
use runtime::{CopyState, Hold, Measure, VolumeError};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use super::{Context, REPEAT, rsync, sparse};
use workloads::worker::open_owned;

/// Time by which the target's assignment may be ahead of this node's.
const LAG: Duration = Duration::from_secs(10);

/// Serves one pass. After the last one the volume is held until the move has ended.
pub(super) async fn serve(context: Context, tcp: TcpStream) {
    let served = async {
        let client = VolumeClient::accept(tcp, &context.tls).await?;
        let (request, mut hold) = (client.request, None);
        let offered = offer(&context, client.node, request, &mut hold).await;
        let answer = match &offered {
            Ok(offered) => Ok(offered.as_ref().map(|(offer, _)| offer.clone())),
            Err(error) => Err(format!("the owner refuses: {error:#}")),
        };
        let tunnel = client.answer(&answer).await?;
        let directory = offered?.map(|(_, directory)| directory);
        let sending = async {
            match directory {
                Some(it) if request.pass == Pass::Sparse => sparse::send(it, tunnel).await?,
                Some(it) => rsync::send(&it, &context.socket, tunnel).await?,
                None => {}
            }
            if hold.is_some() {
                std::future::pending::<()>().await;
            }
            anyhow::Ok(())
        };
        let has_ended = |it: Option<&Move>| it.is_none_or(|it| it.id != request.moving);
        tokio::select! {
            sent = sending => sent,
            _ = context.until(request.volume, has_ended) => Ok(()),
        }
    };
    // The target reports the failure.
    if let Err(error) = served.await {
        debug!("a pass over a volume has failed: {error:#}");
    }
}

/// Checks a request against the assignment; returns the offer, and the directory of the files.
async fn offer(
    context: &Context,
    client: Id,
    request: VolumeRequest,
    hold: &mut Option<Hold>,
) -> Result<Option<(VolumeOffer, PathBuf)>> {
    let is_last = request.pass == Pass::Last;
    let is_allowed = |it: &Move| {
        it.id == request.moving && it.to == client && (!is_last || it.state >= MoveState::Verifying)
    };
    let allowed = context.until(request.volume, |it| it.is_some_and(is_allowed));
    let volume = timeout(LAG, allowed).await.ok().flatten();
    let volume = volume.context("the node knows of no such move")?;
    ensure!(
        volume.owner == Some(context.node),
        "the node is not the owner of the volume"
    );
    // An export or import holds the volume. Tasks still run before the first pass; before the last, their stop ends an export.
    let store = context.containers.volume_store();
    let is_under_way = || {
        let assignment = context.assignments.borrow();
        let moving = assignment
            .get::<Volume>(volume.id)
            .and_then(|it| it.moving.as_ref());
        moving.is_some_and(is_allowed)
    };
    while matches!(request.pass, Pass::First | Pass::Last)
        && store.is_held(&volume.name)
        && is_under_way()
    {
        sleep(REPEAT / 10).await;
    }
    if is_last {
        let name = volume.name.clone();
        *hold = Some(context.disk(move |store| store.hold(&name)).await?);
    }
    context.check_unused(&volume).await?;
    let offer = context.disk(move |store| {
        open_owned(store, &volume)?;
        store.check_loaded(&volume.name)?;
        let found = match store.find(&volume.name) {
            Err(VolumeError::NotFound(_)) => return Ok(None),
            found => found?,
        };
        if !found.settings.options.is_empty() {
            return Err(VolumeError::Mount(found.name));
        }
        let measure = match request.pass {
            Pass::First | Pass::Last => store.measure(&found.name),
            Pass::Further | Pass::Sparse => Measure::default(),
        };
        if is_last && let Err(error) = store.mark(&found.name, volume.copy, CopyState::Sent) {
            let error = model::chain(&error);
            warn!(
                volume = found.name,
                error, "the old copy will keep its name"
            );
        }
        let offer = VolumeOffer {
            total_bytes: measure.total_bytes,
            // The target checks its room by this, which it knows only for the first pass.
            allocated_bytes: if is_last { 0 } else { measure.allocated_bytes },
            labels: found.settings.labels,
            is_dense: request.pass == Pass::First && !measure.has_holes,
            sparse: measure.sparse,
        };
        Ok(Some((offer, found.directory)))
    });
    let offer = offer.await?;
    if offer.is_some() {
        rsync::check().await?;
    }
    Ok(offer)
}
