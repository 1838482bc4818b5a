//! The input and output of a process in a container, as frames.

use std::fmt::Debug;
use std::path::{Path, PathBuf};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf, split};

use crate::ClientError;

/// Kinds of frames; see `shim::stream`.
const INPUT: u8 = 0;
const OUTPUT: u8 = 1;
const ERROR: u8 = 2;
const END: u8 = 3;
const FAILED: u8 = 4;
const SIZE: u8 = 5;

const HEADER: usize = 8;
/// Maximum length of the data in a frame.
const MAX_LENGTH: usize = 1 << 20;

/// Something that a process says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// On its standard output, or its terminal.
    Output(Vec<u8>),
    /// On its standard error.
    Error(Vec<u8>),
    /// It has ended with this exit code; nothing follows.
    End(i32),
    /// It could not be started; nothing follows.
    Failed(String),
}

/// The output of a process.
#[derive(Debug)]
pub struct OutputStream {
    socket: PathBuf,
    stream: ReadHalf<Box<dyn Frames>>,
}

/// The input of a process.
#[derive(Debug)]
pub struct InputStream {
    socket: PathBuf,
    stream: WriteHalf<Box<dyn Frames>>,
}

/// Both directions.
pub type Streams = (InputStream, OutputStream);

/// A connection that carries frames.
pub trait Frames: AsyncRead + AsyncWrite + Debug + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Unpin> Frames for T {}

/// The streams of a connection with the protocol [`crate::path::STREAM`]. Errors name `socket`.
pub fn streams(connection: impl Frames + 'static, socket: &Path) -> Streams {
    let (output, input) = split::<Box<dyn Frames>>(Box::new(connection));
    let input = InputStream {
        socket: socket.to_owned(),
        stream: input,
    };
    let output = OutputStream {
        socket: socket.to_owned(),
        stream: output,
    };
    (input, output)
}

impl OutputStream {
    /// The frames as they arrive.
    pub fn into_frames(self) -> impl AsyncRead + Send + Unpin {
        self.stream
    }

    /// What the process says next; `None` if the stream ends without its exit code.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn next(&mut self) -> Result<Option<Output>, ClientError> {
        loop {
            let mut header = [0; HEADER];
            if self.stream.read_exact(&mut header).await.is_err() {
                return Ok(None);
            }
            let [kind, _, _, _, a, b, c, d] = header;
            let length = u32::from_be_bytes([a, b, c, d]) as usize;
            if length > MAX_LENGTH {
                return Err(ClientError::hung_up(&self.socket, "a frame is too long"));
            }
            let mut data = vec![0; length];
            let read = self.stream.read_exact(&mut data).await;
            read.map_err(|error| ClientError::hung_up(&self.socket, error))?;
            return Ok(Some(match (kind, data.as_slice()) {
                (OUTPUT, _) => Output::Output(data),
                (ERROR, _) => Output::Error(data),
                (END, &[a, b, c, d]) => Output::End(i32::from_be_bytes([a, b, c, d])),
                (FAILED, _) => Output::Failed(String::from_utf8_lossy(&data).into_owned()),
                // Of a later release.
                _ => continue,
            }));
        }
    }
}

impl InputStream {
    /// Takes frames that are encoded already.
    pub fn into_frames(self) -> impl AsyncWrite + Send + Unpin {
        self.stream
    }

    /// Gives the process input.
    ///
    /// # Errors
    /// When the process has ended.
    pub async fn write(&mut self, data: &[u8]) -> Result<(), ClientError> {
        for part in data.chunks(MAX_LENGTH) {
            self.frame(INPUT, part).await?;
        }
        Ok(())
    }

    /// Ends its input.
    ///
    /// # Errors
    /// When the process has ended.
    pub async fn end(&mut self) -> Result<(), ClientError> {
        self.frame(INPUT, &[]).await
    }

    /// Tells the size of its terminal.
    ///
    /// # Errors
    /// When the process has ended.
    pub async fn resize(&mut self, rows: u16, columns: u16) -> Result<(), ClientError> {
        let ([a, b], [c, d]) = (rows.to_be_bytes(), columns.to_be_bytes());
        self.frame(SIZE, &[a, b, c, d]).await
    }

    async fn frame(&mut self, kind: u8, data: &[u8]) -> Result<(), ClientError> {
        let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
        let mut frame = vec![kind, 0, 0, 0];
        frame.extend(length.to_be_bytes());
        frame.extend_from_slice(data);
        let written = async {
            self.stream.write_all(&frame).await?;
            self.stream.flush().await
        };
        let written = written.await;
        written.map_err(|error| ClientError::hung_up(&self.socket, error))
    }
}
