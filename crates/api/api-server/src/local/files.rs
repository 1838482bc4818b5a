//! Files of containers, as tar archives.

use api::body::Channel;
use api::cluster::Reference;
use api::{Archive, FileStat};
use http_body_util::BodyExt as _;
use hyper::body::Bytes;
use runtime::FilesError;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

use crate::ThisNode;
use crate::refusal::Refusal;
use workloads::containers::{ContainerError, Entry, OpenFiles};

/// Size of the parts of an archive.
const STEP: usize = 64 << 10;
/// Parts that may wait for the client.
const QUEUE: usize = 4;

fn failed(path: &str, container: &str) -> impl Fn(FilesError) -> Refusal {
    let (path, container) = (path.to_owned(), container.to_owned());
    move |error| {
        let path = path.clone();
        let container = container.clone();
        ContainerError::Files {
            path,
            container,
            error,
        }
        .into()
    }
}

/// The volumes of a container that does not run are mounted for the copy, and pass the checks of a start.
async fn lookup(agent: &ThisNode, name: &str) -> Result<Entry, Refusal> {
    let container = agent.containers.lookup(name)?;
    if container.process().is_err()
        && let Ok(own) = agent.containers.own(name)
    {
        super::check_volumes(agent, &agent.containers.describe(&own).spec).await?;
    }
    Ok(container)
}

pub(crate) async fn stat(agent: &ThisNode, name: &str, path: &str) -> Result<FileStat, Refusal> {
    let container = lookup(agent, name).await?;
    let open = container.files().await?;
    let stat = open.files.stat(path).await;
    let stat = stat.map_err(failed(path, container.name()))?;
    Ok(FileStat {
        name: stat.name.to_string_lossy().into_owned(),
        size: stat.size,
        mode: stat.mode,
        modified: stat.modified.into(),
        target: stat.target.to_string_lossy().into_owned(),
    })
}

pub(crate) async fn read(agent: &ThisNode, name: &str, path: &str) -> Result<Archive, Refusal> {
    let container = lookup(agent, name).await?;
    let open = container.files().await?;
    // Report a missing path before the archive begins.
    let stat = open.files.stat(path).await;
    stat.map_err(failed(path, container.name()))?;
    container.emit("archive-path");
    send(path, container.name(), open)
}

/// Packs an archive.
pub(super) fn send(path: &str, container: &str, open: OpenFiles) -> Result<Archive, Refusal> {
    let packing = open.files.pack(path);
    let mut packing = packing.map_err(failed(path, container))?;
    let (mut parts, body) = Channel::<Bytes, std::io::Error>::new(QUEUE);
    tokio::spawn(async move {
        // Files that are mounted stay until the archive is complete.
        let _open = open;
        let Some(mut archive) = packing.stdout.take() else {
            return;
        };
        loop {
            let mut part = Vec::with_capacity(STEP);
            match archive.read_buf(&mut part).await {
                Ok(0) => break,
                Ok(_) if parts.send_data(part.into()).await.is_ok() => {}
                Ok(_) | Err(_) => return,
            }
        }
        let ended = packing.wait_with_output().await;
        if !ended.is_ok_and(|output| output.status.success()) {
            // The client sees that the archive is cut off.
            parts.abort(std::io::Error::other("the archive is not complete"));
        }
    });
    Ok(body.boxed_unsync())
}

pub(crate) async fn write(
    agent: &ThisNode,
    name: &str,
    path: &str,
    body: Archive,
) -> Result<Reference, Refusal> {
    unpack(&lookup(agent, name).await?, path, body, None).await
}

pub(crate) async fn write_own(
    agent: &ThisNode,
    name: &str,
    path: &str,
    body: Archive,
) -> Result<Reference, Refusal> {
    let container = lookup(agent, name).await?;
    let user = container.describe()?.spec.task.user;
    unpack(&container, path, body, user.as_deref()).await
}

async fn unpack(
    container: &Entry,
    path: &str,
    mut body: Archive,
    owner: Option<&str>,
) -> Result<Reference, Refusal> {
    let open = container.files().await?;
    let (mut sender, archive) = duplex(STEP);
    let receive = async move {
        while let Some(frame) = body.frame().await {
            let part = frame.map_err(|error| FilesError::Failed(error.to_string()))?;
            let part = part.into_data().unwrap_or_default();
            if sender.write_all(&part).await.is_err() {
                // The archive has ended, or its extraction has failed and reports the error.
                break;
            }
        }
        Ok(())
    };
    let write = async {
        match owner {
            Some(user) => open.files.unpack_as(path, archive, user).await,
            None => open.files.unpack(path, archive).await,
        }
    };
    let (received, written) = tokio::join!(receive, write);
    written
        .and(received)
        .map_err(failed(path, container.name()))?;
    container.emit("extract-to-dir");
    let id = container.id();
    Ok(Reference { id })
}
