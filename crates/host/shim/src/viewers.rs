//! Clients that see what a task writes while it writes it. A task waits for a slow client, as for any reader of a pipe.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{SendFlags, send};
use shim::stream;

/// Output that may wait for a client before the task has to.
const MAX_PENDING: usize = 1 << 20;
/// How long a client may take nothing after the end of the task.
const PATIENCE: Duration = Duration::from_secs(600);

/// A client, and what it has not taken yet.
#[derive(Debug)]
pub(crate) struct Viewer {
    stream: UnixStream,
    pending: Vec<u8>,
}

/// All clients of a task.
#[derive(Debug, Default)]
pub(crate) struct Viewers(Vec<Viewer>);

impl Viewers {
    pub(crate) fn add(&mut self, stream: UnixStream) {
        self.0.push(Viewer {
            stream,
            pending: Vec::new(),
        });
    }

    /// Gives data to all clients.
    pub(crate) fn send(&mut self, kind: u8, data: &[u8]) {
        for viewer in &mut self.0 {
            viewer.pending.extend(stream::header(kind, data));
            viewer.pending.extend_from_slice(data);
        }
        self.flush();
    }

    /// Writes what clients take, and forgets those who have gone.
    pub(crate) fn flush(&mut self) {
        self.0.retain_mut(Viewer::flush);
    }

    /// Forgets the clients that have gone; `gone` is in the order of [`Self::streams`].
    pub(crate) fn forget(&mut self, gone: &[bool]) {
        let mut gone = gone.iter();
        self.0.retain(|_| gone.next() != Some(&true));
    }

    /// Whether the task has to wait for a client.
    pub(crate) fn is_behind(&self) -> bool {
        self.0.iter().any(|it| it.pending.len() >= MAX_PENDING)
    }

    /// The connections, and whether each is waited for.
    pub(crate) fn streams(&self) -> impl Iterator<Item = (BorrowedFd<'_>, bool)> {
        let stream = |it: &Viewer| !it.pending.is_empty();
        self.0.iter().map(move |it| (it.stream.as_fd(), stream(it)))
    }

    /// Tells the end, and waits until all clients know.
    pub(crate) fn end(mut self, kind: u8, data: &[u8]) {
        self.send(kind, data);
        for viewer in self.0 {
            // A client that has gone needs no end.
            let _ = viewer.finish();
        }
    }
}

impl Viewer {
    /// False when the client has gone.
    fn flush(&mut self) -> bool {
        let mut done = 0;
        while done < self.pending.len() {
            let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
            match send(&self.stream, &self.pending[done..], flags) {
                Ok(count) => done += count,
                Err(Errno::AGAIN) => break,
                Err(Errno::INTR) => {}
                Err(_) => return false,
            }
        }
        self.pending.drain(..done);
        true
    }

    fn finish(self) -> io::Result<()> {
        use io::Write as _;

        let mut stream = &self.stream;
        stream.set_write_timeout(Some(PATIENCE))?;
        stream.write_all(&self.pending)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn a_slow_client_gets_everything_and_a_lost_one_is_forgotten() {
        let (mut client, server) = UnixStream::pair().unwrap();
        let (lost, other) = UnixStream::pair().unwrap();
        let mut viewers = Viewers::default();
        viewers.add(server);
        viewers.add(other);
        drop(lost);
        let data = vec![7; 1 << 16];
        while !viewers.is_behind() {
            viewers.send(stream::OUTPUT, &data);
        }
        assert_eq!(viewers.streams().count(), 1);
        let reader = std::thread::spawn(move || {
            let mut all = Vec::new();
            client.read_to_end(&mut all).map(|_| all)
        });
        viewers.end(stream::END, &[0; 4]);
        let all = reader.join().unwrap().unwrap();
        let mut rest = all.as_slice();
        let mut total = 0;
        while let Some((kind, frame)) = stream::read(&mut rest).unwrap() {
            total += usize::from(kind == stream::OUTPUT) * frame.len();
        }
        assert!(total >= MAX_PENDING && total % data.len() == 0);
    }
}
