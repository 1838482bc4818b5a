//! The queues of the device, passed from one process to the next: no packet in them is lost.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use rustix::cmsg_space;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};

use crate::message::{Request, write};

/// Most queues: those of a process of any release.
const MAX_QUEUES: usize = 32;
/// Timeout of the request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Sends the queues with the first octet of an answer.
pub(crate) fn send(connection: &UnixStream, queues: &[File]) -> io::Result<()> {
    let queues: Vec<BorrowedFd<'_>> = queues.iter().take(MAX_QUEUES).map(File::as_fd).collect();
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(MAX_QUEUES))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&queues));
    let first = [IoSlice::new(b" ")];
    sendmsg(connection, &first, &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Asks the process whose socket has the name `place` for its queues, and to leave handshakes to this one.
pub(crate) fn take(place: &Path) -> io::Result<Vec<File>> {
    let connection = UnixStream::connect(place)?;
    connection.set_read_timeout(Some(TIMEOUT))?;
    write(&mut &connection, &Request::Retire)?;
    (&connection).flush()?;
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(MAX_QUEUES))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut first = [0];
    let mut data = [IoSliceMut::new(&mut first)];
    recvmsg(
        &connection,
        &mut data,
        &mut control,
        RecvFlags::CMSG_CLOEXEC,
    )?;
    let mut queues = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(files) = message {
            queues.extend(files.map(|it: OwnedFd| File::from(it)));
        }
    }
    if queues.is_empty() {
        return Err(io::Error::other("the former process has no queues"));
    }
    Ok(queues)
}
