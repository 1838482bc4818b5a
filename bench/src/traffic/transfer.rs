//! A transfer to the server, as fast as it goes.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Where the server takes transfers.
pub(crate) const PORT: u16 = 9002;
/// Octets of an operation.
const SIZE: usize = 64 << 10;
/// When nothing has been taken for so long, nothing works.
const SILENCE: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub(super) struct Transfer {
    socket: TcpStream,
    operations: u64,
}

impl Transfer {
    /// Begins towards the first of `targets`, from the namespace of the calling thread.
    pub(super) fn start(targets: &[SocketAddr]) -> Result<Self> {
        let target = targets.first().context("a target")?;
        let socket = TcpStream::connect_timeout(target, SILENCE).context("connect")?;
        socket.set_write_timeout(Some(SILENCE))?;
        Ok(Self {
            socket,
            operations: 0,
        })
    }

    pub(super) const fn operations(&self) -> u64 {
        self.operations
    }

    /// Goes on until `deadline`.
    pub(super) fn run_until(&mut self, deadline: Instant) -> Result<()> {
        let bytes = vec![0; SIZE];
        while Instant::now() < deadline {
            self.socket.write_all(&bytes).context("transfer")?;
            self.operations += 1;
        }
        Ok(())
    }
}
