//! Frames on a byte stream: length in four bytes, little-endian, then the message, which may be compressed.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use formats::{Format, Unknown};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tracing::warn;

use crate::error::Error;
use crate::message::Message;
use crate::quota::Quota;
use crate::tls::Stream;

const HEAD: usize = size_of::<u32>();
/// Buffers grow in such steps as data arrives, whatever length the peer has announced.
const STEP: usize = 64 << 10;

static REFUSED: AtomicU64 = AtomicU64::new(0);

/// Number of oversized and malformed messages that this process has refused.
pub fn refused_messages() -> u64 {
    REFUSED.load(Ordering::Relaxed)
}

/// Reads messages.
#[derive(Debug)]
pub(crate) struct FrameReader {
    from: ReadHalf<Stream>,
    read: Vec<u8>,
    limit: usize,
    quota: Option<Quota>,
    peer: Option<SocketAddr>,
    format: Format,
}

/// Writes messages.
#[derive(Debug)]
pub(crate) struct FrameWriter {
    to: WriteHalf<Stream>,
    format: Format,
}

/// Splits a stream for messages of a format and up to `limit` bytes.
pub(crate) fn split(stream: Stream, format: Format, limit: usize) -> (FrameReader, FrameWriter) {
    let peer = stream.get_ref().0.get_ref().peer_addr().ok();
    let (from, to) = tokio::io::split(stream);
    let reader = FrameReader {
        from,
        read: Vec::new(),
        limit,
        quota: None,
        peer,
        format,
    };
    (reader, FrameWriter { to, format })
}

impl FrameReader {
    pub(crate) fn limit_rate(&mut self, quota: Quota) {
        self.quota = Some(quota);
    }

    pub(crate) const fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    /// Reads the next message. Dropping the future loses no data.
    pub(crate) async fn bytes(&mut self) -> Result<Vec<u8>, Error> {
        if let Some(quota) = &self.quota {
            quota.ready().await;
        }
        let limit = self.limit;
        loop {
            let missing = match self.read.first_chunk::<HEAD>() {
                None => HEAD - self.read.len(),
                Some(length) => {
                    let length = usize::try_from(u32::from_le_bytes(*length));
                    let length = length.ok().filter(|it| *it <= self.limit);
                    let end =
                        HEAD + length.ok_or_else(|| self.refuse(Error::TooLarge { limit }))?;
                    if self.read.len() >= end {
                        let rest = self.read.split_off(end);
                        let mut message = std::mem::replace(&mut self.read, rest);
                        message.drain(..HEAD);
                        let message = formats::unpack(self.format, message, self.limit);
                        let message = message.ok_or_else(|| self.refuse(Error::Malformed))?;
                        if let Some(quota) = &self.quota {
                            quota.charge(message.len());
                        }
                        return Ok(message);
                    }
                    end - self.read.len()
                }
            };
            self.read.reserve(missing.min(STEP));
            if self.from.read_buf(&mut self.read).await? == 0 {
                return Err(Error::Closed);
            }
        }
    }

    pub(crate) async fn next<T: Message>(&mut self) -> Result<T, Error> {
        let bytes = self.bytes().await?;
        T::decode(self.format, &bytes).map_err(|_| self.refuse(Error::Malformed))
    }

    /// Counts a refused message. The log has fewer and fewer of them.
    fn refuse(&self, error: Error) -> Error {
        let count = REFUSED.fetch_add(1, Ordering::Relaxed) + 1;
        if count.is_power_of_two() {
            warn!(peer = ?self.peer, %error, count, "a message is refused, and its connection closed");
        }
        error
    }
}

impl FrameWriter {
    pub(crate) const fn format(&self) -> Format {
        self.format
    }

    /// Sends a message. After the future was dropped the connection is unusable.
    pub(crate) async fn bytes(&mut self, message: Vec<u8>) -> Result<(), Error> {
        let frame = self.frame(message)?;
        self.write(&frame).await
    }

    fn frame(&self, message: Vec<u8>) -> Result<Vec<u8>, Error> {
        let message = formats::pack(self.format, message);
        let length = u32::try_from(message.len()).map_err(|_| Error::Malformed)?;
        Ok([&length.to_le_bytes()[..], &message].concat())
    }

    async fn write(&mut self, frames: &[u8]) -> Result<(), Error> {
        self.to.write_all(frames).await?;
        Ok(self.to.flush().await?)
    }

    /// Sends a message without the fields that its format does not have: the peer could not read them.
    pub(crate) async fn send<T: Message>(&mut self, message: &T) -> Result<(), Error> {
        let message = message.encode(self.format, Unknown::Drop);
        self.bytes(message.map_err(|_| Error::Version)?).await
    }

    /// Sends messages in one write.
    pub(crate) async fn send_all<T: Message>(
        &mut self,
        messages: impl Iterator<Item = T>,
    ) -> Result<(), Error> {
        let mut frames = Vec::new();
        for message in messages {
            let message = message.encode(self.format, Unknown::Drop);
            frames.extend(self.frame(message.map_err(|_| Error::Version)?)?);
        }
        self.write(&frames).await
    }

    /// Closes the sending side.
    pub(crate) async fn close(&mut self) {
        // The peer may have closed the connection.
        let _ = self.to.shutdown().await;
    }
}
