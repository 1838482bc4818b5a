//! A connection between two members: encrypted messages with their lengths.
//!
//! | offset | bytes | content |
//! |-------:|------:|---------|
//! | 0      | 1     | `FRAME` |
//! | 1      | 4     | length of the rest, big endian |
//! | 5      | n     | the sealed message |
//!
//! The accepting side answers with the key of the first message, so that a node that has missed a rotation can still
//! join.

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use memberlist::proto::{ProtoReader, ProtoWriter};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::refusal::Reason;
use crate::seal::{KeyId, Way};
use crate::wire::Wire;

/// First byte of a frame: neither memberlist nor TLS starts with it.
const FRAME: u8 = 0xd2;
/// Maximum length of a message; the state of 10,000 members is shorter.
const MAX_FRAME: usize = 16 << 20;

/// The reason why a message was refused; memberlist passes it on inside an `io::Error`.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Refused(pub(super) Reason);

/// An exchange with another member, or with memberlist itself.
#[derive(Debug)]
pub(crate) struct Connection {
    reader: Reader,
    writer: Writer,
}

/// Decrypts messages.
#[derive(Debug)]
pub(crate) struct Reader {
    /// `None` when everything has been read.
    source: Option<Source>,
    message: Vec<u8>,
    position: usize,
    /// memberlist peeks repeatedly for the rest of a header that may never come.
    short_peeks: u8,
}

#[derive(Debug)]
struct Source {
    stream: OwnedReadHalf,
    from: IpAddr,
    wire: Arc<Wire>,
    /// Key of the first message, which the writer uses, too.
    key: Arc<OnceLock<KeyId>>,
    _room: Option<OwnedSemaphorePermit>,
}

/// Encrypts messages.
#[derive(Debug)]
pub(crate) enum Writer {
    Stream {
        stream: OwnedWriteHalf,
        wire: Arc<Wire>,
        key: Arc<OnceLock<KeyId>>,
    },
    /// Sends the answer to a task of this process.
    Here(Option<oneshot::Sender<Vec<u8>>>),
}

impl Connection {
    /// An outgoing connection; `key` replaces the present one, if there is one.
    pub(super) fn opened(
        stream: TcpStream,
        to: IpAddr,
        wire: Arc<Wire>,
        key: Option<KeyId>,
    ) -> Self {
        let cell = OnceLock::new();
        if let Some(key) = key {
            let _ = cell.set(key);
        }
        Self::new(stream, to, wire, cell, None)
    }

    /// An accepted connection.
    pub(super) fn accepted(
        stream: TcpStream,
        from: IpAddr,
        wire: Arc<Wire>,
        room: OwnedSemaphorePermit,
    ) -> Self {
        Self::new(stream, from, wire, OnceLock::new(), Some(room))
    }

    /// A connection for a request of this process to memberlist.
    pub(crate) fn inner(question: Vec<u8>) -> (Self, oneshot::Receiver<Vec<u8>>) {
        let (answer, answered) = oneshot::channel();
        let connection = Self {
            reader: Reader {
                source: None,
                message: question,
                position: 0,
                short_peeks: 0,
            },
            writer: Writer::Here(Some(answer)),
        };
        (connection, answered)
    }

    fn new(
        stream: TcpStream,
        peer: IpAddr,
        wire: Arc<Wire>,
        key: OnceLock<KeyId>,
        room: Option<OwnedSemaphorePermit>,
    ) -> Self {
        // Each message is written in one piece.
        let _ = stream.set_nodelay(true);
        let (read, write) = stream.into_split();
        let key = Arc::new(key);
        Self {
            reader: Reader {
                source: Some(Source {
                    stream: read,
                    from: peer,
                    wire: wire.clone(),
                    key: key.clone(),
                    _room: room,
                }),
                message: Vec::new(),
                position: 0,
                short_peeks: 0,
            },
            writer: Writer::Stream {
                stream: write,
                wire,
                key,
            },
        }
    }
}

impl Source {
    /// Reads the next message; `None` when the peer has closed the connection.
    async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        match self.frame().await {
            Ok(message) => Ok(message),
            Err(reason) => {
                self.wire.refusals.count(reason, self.from, &"a connection");
                Err(io::Error::new(io::ErrorKind::InvalidData, Refused(reason)))
            }
        }
    }

    async fn frame(&mut self) -> Result<Option<Vec<u8>>, Reason> {
        let Ok(first) = self.stream.read_u8().await else {
            return Ok(None);
        };
        if first != FRAME {
            return Err(Reason::NotSealed);
        }
        let length = self
            .stream
            .read_u32()
            .await
            .map_err(|_| Reason::Truncated)?;
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if length > MAX_FRAME {
            return Err(Reason::Oversized);
        }
        // The buffer grows with the received data, not with the claimed length.
        let mut sealed = Vec::new();
        let mut limited = (&mut self.stream).take(length as u64);
        let read = limited.read_to_end(&mut sealed).await;
        if read.is_err() || sealed.len() < length {
            return Err(Reason::Truncated);
        }
        let opened = self.wire.seals.open(Way::Stream, &sealed)?;
        let _ = self.key.set(opened.key);
        self.wire.traffic.received(sealed.len());
        Ok(Some(opened.message))
    }
}

impl Reader {
    fn rest(&self) -> &[u8] {
        &self.message[self.position..]
    }

    /// Reads until there are `wanted` bytes, or the peer has closed the connection.
    async fn fill(&mut self, wanted: usize) -> io::Result<()> {
        while self.rest().len() < wanted {
            let Some(source) = &mut self.source else {
                return Ok(());
            };
            let Some(next) = source.next().await? else {
                self.source = None;
                return Ok(());
            };
            self.message.drain(..self.position);
            self.position = 0;
            self.message.extend_from_slice(&next);
        }
        Ok(())
    }

    fn copy(&self, buffer: &mut [u8]) -> usize {
        let length = buffer.len().min(self.rest().len());
        buffer[..length].copy_from_slice(&self.rest()[..length]);
        length
    }
}

impl ProtoReader for Reader {
    async fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill(1).await?;
        let length = self.copy(buffer);
        self.position += length;
        Ok(length)
    }

    async fn read_exact(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.peek_exact(buffer).await?;
        self.position += buffer.len();
        Ok(())
    }

    async fn peek(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill(1).await?;
        let length = self.copy(buffer);
        if length < buffer.len() {
            self.short_peeks += 1;
            if self.short_peeks > 2 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(length)
    }

    async fn peek_exact(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.fill(buffer.len()).await?;
        if self.copy(buffer) < buffer.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }
}

impl ProtoWriter for Writer {
    async fn write_all(&mut self, message: &[u8]) -> io::Result<()> {
        match self {
            Self::Stream { stream, wire, key } => {
                let sealed = match key.get() {
                    Some(key) => wire.seals.seal_with(*key, Way::Stream, message),
                    None => wire.seals.seal(Way::Stream, message),
                };
                let length = u32::try_from(sealed.len()).ok();
                let length = length.filter(|_| sealed.len() <= MAX_FRAME);
                let length = length.ok_or(io::ErrorKind::FileTooLarge)?;
                let mut frame = Vec::with_capacity(sealed.len() + 5);
                frame.push(FRAME);
                frame.extend_from_slice(&length.to_be_bytes());
                frame.extend_from_slice(&sealed);
                wire.traffic.sent(frame.len());
                stream.write_all(&frame).await
            }
            Self::Here(answer) => {
                if let Some(answer) = answer.take() {
                    // The caller may have given up.
                    let _ = answer.send(message.to_vec());
                }
                Ok(())
            }
        }
    }

    async fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    async fn close(&mut self) -> io::Result<()> {
        match self {
            Self::Stream { stream, .. } => stream.shutdown().await,
            Self::Here(_) => Ok(()),
        }
    }
}

impl memberlist::transport::Connection for Connection {
    type Reader = Reader;
    type Writer = Writer;

    fn split(self) -> (Reader, Writer) {
        (self.reader, self.writer)
    }

    async fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.reader.read(buffer).await
    }

    async fn read_exact(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.reader.read_exact(buffer).await
    }

    async fn peek(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.reader.peek(buffer).await
    }

    async fn peek_exact(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.reader.peek_exact(buffer).await
    }

    async fn write_all(&mut self, message: &[u8]) -> io::Result<()> {
        self.writer.write_all(message).await
    }

    async fn flush(&mut self) -> io::Result<()> {
        self.writer.flush().await
    }

    async fn close(&mut self) -> io::Result<()> {
        self.writer.close().await
    }
}
