//! Three members of etcd on loopback, and a client that writes to them, as etcd's own clients do: gRPC over HTTP/2.

use std::net::TcpListener;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use h2::client::{SendRequest, handshake};
use http::Request;
use integration::process::Process;
use integration::wait;
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::council::directory;

/// How long it may take to start.
const PATIENCE: Duration = Duration::from_secs(30);

/// A cluster that ends with this value.
#[derive(Debug)]
pub(super) struct Etcd {
    members: Vec<Process>,
    directory: TempDir,
    /// Where clients ask.
    clients: Vec<String>,
}

impl Etcd {
    /// Starts three members with their logs on disk.
    pub(super) fn start() -> Result<Self> {
        let directory = directory()?;
        let ports: Vec<_> = (0..6).map(|_| free_port()).collect::<Result<_>>()?;
        let (clients, peers) = ports.split_at(3);
        let url = |port: &u16| format!("http://127.0.0.1:{port}");
        let all: Vec<_> = peers
            .iter()
            .enumerate()
            .map(|(number, port)| format!("m{number}={}", url(port)))
            .collect();
        let mut members = Vec::new();
        for (number, (client, peer)) in clients.iter().zip(peers).enumerate() {
            let name = format!("m{number}");
            let options = [
                ("name", name.clone()),
                ("log-level", "error".to_owned()),
                (
                    "data-dir",
                    directory.path().join(&name).display().to_string(),
                ),
                ("listen-client-urls", url(client)),
                ("advertise-client-urls", url(client)),
                ("listen-peer-urls", url(peer)),
                ("initial-advertise-peer-urls", url(peer)),
                ("initial-cluster", all.join(",")),
            ];
            let options = options.map(|(option, value)| format!("--{option}={value}"));
            let words: Vec<_> = ["etcd".to_owned()].into_iter().chain(options).collect();
            let log = directory.path().join(format!("{name}.log"));
            members.push(Process::spawn(&words, &log, &name)?);
        }
        let clients = clients.iter().map(|port| format!("127.0.0.1:{port}"));
        Ok(Self {
            members,
            directory,
            clients: clients.collect(),
        })
    }

    /// A client of the member that leads: no write has to be passed on.
    pub(super) async fn client(&self) -> Result<Client> {
        let deadline = std::time::Instant::now() + wait::scaled(PATIENCE);
        loop {
            for address in &self.clients {
                if let Ok(client) = Client::connect(address).await
                    && client.is_leader().await.unwrap_or(false)
                {
                    return Ok(client);
                }
            }
            ensure!(std::time::Instant::now() < deadline, "etcd has no leader");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Ends it, and leaves nothing on disk.
    pub(super) fn stop(self) -> Result<()> {
        for member in &self.members {
            ensure!(member.terminate(PATIENCE), "etcd does not end");
        }
        self.directory.close().context("remove the logs of etcd")
    }
}

fn free_port() -> Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0").context("find a free port")?;
    Ok(listener.local_addr()?.port())
}

/// A connection. Clones share it.
#[derive(Clone)]
pub(super) struct Client {
    requests: SendRequest<Bytes>,
    address: String,
}

impl Client {
    async fn connect(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (requests, connection) = handshake(stream).await?;
        tokio::spawn(connection);
        let address = address.to_owned();
        Ok(Self { requests, address })
    }

    /// Returns when a majority has it on disk.
    pub(super) async fn put(&self, key: &str, value: &[u8]) -> Result<()> {
        // PutRequest: 1 is the key, 2 the value.
        let mut message = BytesMut::new();
        for (tag, content) in [(0x0a, key.as_bytes()), (0x12, value)] {
            message.put_u8(tag);
            put_length(&mut message, content.len());
            message.put_slice(content);
        }
        self.call("etcdserverpb.KV/Put", &message).await.map(drop)
    }

    /// Whether the member that is asked leads.
    async fn is_leader(&self) -> Result<bool> {
        let answer = self.call("etcdserverpb.Maintenance/Status", &[]).await?;
        // StatusResponse: 1 is the header, whose 2 is the member; 4 is the leader.
        let header = field(&answer, 1).context("no header")?;
        let own = match header {
            Field::Bytes(header) => field(header, 2),
            Field::Number(_) => None,
        };
        let leader = field(&answer, 4);
        Ok(leader.is_some() && leader == own)
    }

    async fn call(&self, method: &str, message: &[u8]) -> Result<Bytes> {
        let request = Request::post(format!("http://{}/{method}", self.address))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let mut requests = self.requests.clone().ready().await?;
        let (answer, mut body) = requests.send_request(request, false)?;
        let mut frame = BytesMut::with_capacity(5 + message.len());
        frame.put_u8(0);
        frame.put_u32(u32::try_from(message.len())?);
        frame.put_slice(message);
        body.send_data(frame.freeze(), true)?;
        let mut answer = answer.await?.into_body();
        let mut received = BytesMut::new();
        while let Some(data) = answer.data().await {
            let data = data?;
            answer.flow_control().release_capacity(data.len())?;
            received.put(data);
        }
        let trailers = answer.trailers().await?.context("no status")?;
        let status = trailers.get("grpc-status").context("no status")?;
        if status != "0" {
            bail!("etcd refuses: {trailers:?}");
        }
        ensure!(received.len() >= 5, "etcd says nothing");
        Ok(received.split_off(5).freeze())
    }
}

/// A length as protobuf writes it: 7 bits a byte, the lowest first.
fn put_length(message: &mut BytesMut, mut length: usize) {
    while length > 0x7f {
        message.put_u8(u8::try_from(length & 0x7f).unwrap_or_default() | 0x80);
        length >>= 7;
    }
    message.put_u8(u8::try_from(length).unwrap_or_default());
}

/// What a field of a message holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// The first field with a number.
fn field(mut message: &[u8], wanted: u64) -> Option<Field<'_>> {
    while !message.is_empty() {
        let tag = number(&mut message)?;
        let value = match tag & 7 {
            0 => Field::Number(number(&mut message)?),
            2 => {
                let length = usize::try_from(number(&mut message)?).ok()?;
                let (content, rest) = message.split_at_checked(length)?;
                message = rest;
                Field::Bytes(content)
            }
            _ => return None,
        };
        if tag >> 3 == wanted {
            return Some(value);
        }
    }
    None
}

fn number(message: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = message.split_first()?;
        *message = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_by_their_numbers() {
        let mut message = BytesMut::new();
        message.put_slice(&[0x08, 0xac, 0x02, 0x12]);
        put_length(&mut message, 300);
        message.put_bytes(7, 300);
        assert_eq!(field(&message, 1), Some(Field::Number(300)));
        assert_eq!(field(&message, 2), Some(Field::Bytes(&[7; 300])));
        assert_eq!(field(&message, 3), None);
    }
}
