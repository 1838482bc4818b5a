//! Long work with a repository of backups, as a feed.

use std::time::Duration;

use api::{BackupEvent, BackupOutcome, Feed, NodeKey, RepositoryAccess};
use backup::{Activity, Repository};
use tokio::time::sleep;

use crate::ThisNode;
use crate::refusal::Refusal;

/// Runs work, and reports its activity and its end. It is dropped with the feed.
pub(crate) fn as_feed<F>(work: impl FnOnce(Activity) -> F) -> Feed<BackupEvent>
where
    F: Future<Output = Result<BackupOutcome, Refusal>> + Send + 'static,
{
    as_lease(|activity| {
        let work = work(activity);
        async { Ok((work.await?, None::<()>)) }
    })
}

/// The same for work that may leave a guard, which lasts until the client closes the feed.
pub(crate) fn as_lease<F, G: Send>(work: impl FnOnce(Activity) -> F) -> Feed<BackupEvent>
where
    F: Future<Output = Result<(BackupOutcome, Option<G>), Refusal>> + Send + 'static,
{
    let ((feeder, feed), activity) = (Feed::new(4), Activity::default());
    let (mut shown, work) = (activity.subscribe(), work(activity.clone()));
    tokio::spawn(async move {
        let reporting = async {
            loop {
                feeder.offer(BackupEvent::Progress(activity.borrow().clone()));
                tokio::select! {
                    () = feeder.closed() => return,
                    () = sleep(Duration::from_millis(500)) => {}
                    _ = shown.changed() => {}
                }
            }
        };
        let (last, guard) = tokio::select! {
            result = work => match result {
                Ok((outcome, guard)) => (BackupEvent::Done(outcome), guard),
                Err(error) => (BackupEvent::Failed(error.to_string()), None),
            },
            () = reporting => return,
        };
        // The client may have gone.
        let _ = feeder.send(vec![last]).await;
        if guard.is_some() {
            feeder.closed().await;
        }
    });
    feed
}

/// The repository at a path below the location. A node's key takes the place of the password.
pub(crate) fn open(
    agent: &ThisNode,
    access: &RepositoryAccess,
    (path, key): (&str, Option<&NodeKey>),
    activity: &Activity,
) -> Result<Repository, Refusal> {
    Repository::new(
        access,
        (path, key),
        agent.host.state_dir.as_ref(),
        activity.clone(),
    )
    .map_err(|it| Refusal::Unusable(model::chain(&it)))
}

pub(crate) fn failed(error: impl std::fmt::Display) -> Refusal {
    Refusal::Failed(format!("{error:#}"))
}
