//! Queries by TCP: any number of them on a connection, one after the other.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use crate::Channel;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::client::{Client, Reply};
use super::counts::Loss;

/// How many connections a task may have.
const CONNECTIONS: usize = 64;
/// Timeout for reading a query or writing an answer.
const IDLE: Duration = Duration::from_secs(10);
/// Backoff after `accept` runs out of resources.
const REST: Duration = Duration::from_millis(100);

/// Answers a task's connections. They end with this.
pub(super) async fn serve(listener: TcpListener, client: &Rc<Client>) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let Ok((stream, _)) = listener.accept().await else {
            sleep(REST).await;
            continue;
        };
        if connections.len() >= CONNECTIONS {
            client.context.counters.loss(Loss::Connections);
            continue;
        }
        let client = Rc::clone(client);
        connections.spawn_local(async move {
            // A client that disconnects early needs no error report.
            let _ = converse(stream, &client).await;
        });
    }
}

async fn converse(mut stream: TcpStream, client: &Client) -> io::Result<()> {
    loop {
        let query = timeout(IDLE, read(&mut stream)).await??;
        let reply = match client.answer(&query, Channel::Stream) {
            Reply::Bytes(reply) => Some(reply),
            Reply::Later => client.forward(&query, Channel::Stream).await,
            Reply::None => None,
        };
        let Some(reply) = reply else { return Ok(()) };
        timeout(IDLE, write(&mut stream, &reply)).await??;
    }
}

/// Reads a message, which comes after its length (RFC 1035, 4.2.2).
pub(super) async fn read(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

/// Writes a message after its length, in one piece: some take no other.
pub(super) async fn write(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    let whole = [&length.to_be_bytes(), message].concat();
    stream.write_all(&whole).await
}
