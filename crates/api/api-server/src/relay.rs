//! Copies frames between a client and a process, without reading them.

use std::pin::pin;

use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, duplex, sink, split,
};

/// Bytes that a client may send before the process runs, and that may wait in each direction.
const BUFFER: usize = 64 << 10;

/// The streams of a process, which may start later.
pub(crate) fn connect<I, O>(
    process: impl Future<Output = Option<(I, O)>> + Send + 'static,
) -> api::Streams
where
    I: AsyncWrite + Unpin + Send + 'static,
    O: AsyncRead + Unpin + Send + 'static,
{
    let (near, far) = duplex(BUFFER);
    tokio::spawn(relay(far, process));
    api::streams(near, "this node".as_ref())
}

/// Returns when the client or the process has gone.
pub(crate) async fn relay<I, O>(
    client: impl AsyncRead + AsyncWrite,
    process: impl Future<Output = Option<(I, O)>>,
) where
    I: AsyncWrite + Unpin,
    O: AsyncRead + Unpin,
{
    let (mut from_client, mut to_client) = split(client);
    let mut early = Vec::with_capacity(BUFFER);
    let mut process = pin!(process);
    let connected = tokio::select! {
        connected = &mut process => connected,
        // A client that has gone need not be connected.
        read = from_client.read_buf(&mut early) => match read {
            Ok(1..) => process.await,
            _ => None,
        },
    };
    let Some((mut input, mut output)) = connected else {
        return;
    };
    let speak = async {
        let mut rest = early.as_slice().chain(&mut from_client);
        if copy(&mut rest, &mut input).await.is_err() {
            // The process has ended, and its last output is on its way.
            let _ = copy(&mut from_client, &mut sink()).await;
        }
    };
    // A client that sends nothing more has gone: the end of input is a frame.
    tokio::select! {
        () = speak => {}
        _ = copy(&mut output, &mut to_client) => drop(to_client.shutdown().await),
    }
}
