//! A transfer to or from the server, as fast as it goes. The client's first byte is 1 for a download.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Where the server takes transfers.
pub(crate) const PORT: u16 = 9002;
/// Octets of an operation, and of a write.
const SIZE: usize = 64 << 10;
/// When nothing has been taken for so long, nothing works.
const SILENCE: Duration = Duration::from_secs(4);

/// Some CPUs copy at half the speed 16 bytes after a page boundary, where a large `Vec` begins.
#[derive(Debug)]
#[repr(align(4096))]
struct Buffer([u8; 4 * SIZE]);

/// Either end of a transfer.
#[derive(Debug)]
pub(super) struct Transfer {
    socket: TcpStream,
    sends: bool,
    buffer: Box<Buffer>,
    bytes: usize,
}

impl Transfer {
    /// Begins with the first of `targets`, from the namespace of the calling thread.
    pub(super) fn start(targets: &[SocketAddr], is_download: bool) -> Result<Self> {
        let target = targets.first().context("a target")?;
        let mut socket = TcpStream::connect_timeout(target, SILENCE).context("connect")?;
        socket.write_all(&[is_download.into()])?;
        Ok(Self::new(socket, !is_download)?)
    }

    /// Serves a client until it leaves.
    pub(super) fn serve(mut socket: TcpStream) -> io::Result<()> {
        let mut first = [0];
        socket.read_exact(&mut first)?;
        let mut transfer = Self::new(socket, first == [1])?;
        loop {
            transfer.step()?;
        }
    }

    fn new(socket: TcpStream, sends: bool) -> io::Result<Self> {
        socket.set_write_timeout(Some(SILENCE))?;
        socket.set_read_timeout(Some(SILENCE))?;
        Ok(Self {
            socket,
            sends,
            buffer: Box::new(Buffer([1; _])),
            bytes: 0,
        })
    }

    pub(super) const fn operations(&self) -> u64 {
        (self.bytes / SIZE) as u64
    }

    /// Goes on until `deadline`.
    pub(super) fn run_until(&mut self, deadline: Instant) -> Result<()> {
        while Instant::now() < deadline {
            self.step().context("transfer")?;
        }
        Ok(())
    }

    fn step(&mut self) -> io::Result<()> {
        let count = if self.sends {
            self.socket.write(&self.buffer.0[..SIZE])?
        } else {
            self.socket.read(&mut self.buffer.0)?
        };
        self.bytes += count;
        if count == 0 {
            Err(io::ErrorKind::UnexpectedEof.into())
        } else {
            Ok(())
        }
    }
}
