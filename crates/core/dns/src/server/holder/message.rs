//! Messages between netd and the holder, a packet each: a letter, then a namespace's path.

use std::ffi::OsStr;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use dataplane::ResolverSockets;
use rustix::cmsg_space;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};

/// The longest path that the kernel takes (`PATH_MAX`), and the letter.
const LONGEST: usize = 4096 + 1;

const HOLD: u8 = b'h';
const RELEASE: u8 = b'r';
const END: u8 = b'e';

#[derive(Debug)]
pub(super) enum Message {
    /// These sockets are in this namespace.
    Hold(PathBuf, ResolverSockets),
    /// The sockets of this namespace are no longer needed.
    Release(PathBuf),
    /// To netd: that was all. To the holder: it is not needed any more.
    End,
}

pub(super) fn hold(to: &OwnedFd, namespace: &Path, sockets: &ResolverSockets) -> io::Result<()> {
    let sockets = [sockets.udp.as_fd(), sockets.tcp.as_fd()];
    send(to, HOLD, namespace, &sockets)
}

pub(super) fn release(to: &OwnedFd, namespace: &Path) -> io::Result<()> {
    send(to, RELEASE, namespace, &[])
}

pub(super) fn end(to: &OwnedFd) -> io::Result<()> {
    send(to, END, Path::new(""), &[])
}

fn send(to: &OwnedFd, letter: u8, namespace: &Path, sockets: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(2))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !sockets.is_empty() {
        control.push(SendAncillaryMessage::ScmRights(sockets));
    }
    let letter = [letter];
    let parts = [
        IoSlice::new(&letter),
        IoSlice::new(namespace.as_os_str().as_bytes()),
    ];
    sendmsg(to, &parts, &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// The next message; `None` when the other one has gone.
pub(super) fn receive(from: &OwnedFd) -> io::Result<Option<Message>> {
    let mut bytes = [0; LONGEST];
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(2))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut parts = [IoSliceMut::new(&mut bytes)];
    let received = recvmsg(from, &mut parts, &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let Some((letter, path)) = bytes[..received.bytes].split_first() else {
        return Ok(None);
    };
    let namespace = PathBuf::from(OsStr::from_bytes(path));
    let sockets = control.drain().flat_map(|message| match message {
        RecvAncillaryMessage::ScmRights(sockets) => sockets.collect(),
        RecvAncillaryMessage::ScmCredentials(_) | _ => Vec::new(),
    });
    let sockets = <[OwnedFd; 2]>::try_from(sockets.collect::<Vec<_>>());
    match (*letter, sockets) {
        (HOLD, Ok([udp, tcp])) => {
            let (udp, tcp) = (udp.into(), tcp.into());
            Ok(Some(Message::Hold(namespace, ResolverSockets { udp, tcp })))
        }
        (RELEASE, _) => Ok(Some(Message::Release(namespace))),
        (END, _) => Ok(Some(Message::End)),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}
