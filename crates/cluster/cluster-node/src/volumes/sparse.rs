//! The pass over files with large holes, through a tunnel.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use anyhow::Result;
use rpc::Tunnel;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

/// Serves the files of a directory.
pub(super) async fn send(directory: PathBuf, tunnel: Tunnel) -> Result<()> {
    through(tunnel, move |it| runtime::send_sparse(&directory, it)).await
}

/// Fetches these files of a directory; `show` gets the bytes so far. Returns whether all of them exist.
pub(super) async fn fetch(
    directory: PathBuf,
    paths: Vec<Vec<u8>>,
    tunnel: Tunnel,
    show: impl Fn(u64),
) -> Result<bool> {
    let (copied, mut progress) = watch::channel(0);
    let fetching = through(tunnel, move |it| {
        runtime::fetch_sparse(&directory, &paths, it, |bytes| {
            copied.send_replace(bytes);
        })
    });
    let showing = async {
        while progress.changed().await.is_ok() {
            show(*progress.borrow_and_update());
        }
    };
    tokio::join!(fetching, showing).0
}

/// Does work that blocks, with the tunnel as a stream. That ends if the future is dropped.
async fn through<T: Send + 'static>(
    tunnel: Tunnel,
    work: impl FnOnce(&UnixStream) -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let (near, far) = super::rsync::pair()?;
    let working = spawn_blocking(move || work(&far.into()));
    let (worked, joined) = tokio::join!(working, tunnel.join(near));
    match (worked?, joined) {
        (Err(error), Err(broken)) if error.kind() == io::ErrorKind::UnexpectedEof => {
            Err(broken.into())
        }
        (worked, _) => Ok(worked?),
    }
}
