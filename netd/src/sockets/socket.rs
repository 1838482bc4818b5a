//! A listening socket with its file, and the message that passes such sockets to another process.

use std::fs;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{self, Path, PathBuf};

use rustix::cmsg_space;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};

/// Maximum number of sockets in a message.
const MAX_SOCKETS: usize = 8;
/// Maximum length of a message.
const MAX_BYTES: usize = 16 << 10;

/// Device and inode.
type Identity = (u64, u64);

#[derive(Debug)]
pub(super) struct Socket {
    path: PathBuf,
    identity: Identity,
    pub(super) listener: UnixListener,
}

impl Socket {
    pub(super) fn new(path: &Path, listener: UnixListener) -> io::Result<Self> {
        Ok(Self {
            path: path::absolute(path)?,
            identity: identity(path)?,
            listener,
        })
    }

    /// Whether clients of this path reach this socket.
    pub(super) fn is_at(&self, path: &Path) -> bool {
        identity(path).is_ok_and(|it| it == self.identity)
    }

    /// Whether its file has been neither removed nor replaced.
    pub(super) fn is_current(&self) -> bool {
        self.is_at(&self.path)
    }

    /// Removes its file, but not that of a successor.
    pub(super) fn remove(&self) {
        if self.is_current() {
            // The next bind replaces a file that stays.
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn identity(path: &Path) -> io::Result<Identity> {
    fs::symlink_metadata(path).map(|it| (it.dev(), it.ino()))
}

/// Sends sockets in one message. Holders and daemons of different releases exchange it, so its format must not change.
pub(super) fn send(to: &UnixStream, sockets: &[&Socket]) -> io::Result<()> {
    let files: Vec<_> = sockets.iter().map(|it| (&it.path, it.identity)).collect();
    let bytes = postcard::to_allocvec(&files).map_err(io::Error::other)?;
    let listeners: Vec<_> = sockets.iter().map(|it| it.listener.as_fd()).collect();
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(MAX_SOCKETS))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&listeners));
    let parts = [IoSlice::new(&bytes)];
    sendmsg(to, &parts, &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

pub(super) fn receive(from: &UnixStream) -> io::Result<Vec<Socket>> {
    let mut bytes = vec![0; MAX_BYTES];
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(MAX_SOCKETS))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut parts = [IoSliceMut::new(&mut bytes)];
    let length = recvmsg(from, &mut parts, &mut control, RecvFlags::CMSG_CLOEXEC)?.bytes;
    if length == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let files: Vec<(PathBuf, Identity)> =
        postcard::from_bytes(&bytes[..length]).map_err(io::Error::other)?;
    let Some(RecvAncillaryMessage::ScmRights(listeners)) = control.drain().next() else {
        return Ok(Vec::new());
    };
    let all = files.into_iter().zip(listeners);
    let sockets = all.map(|((path, identity), listener)| Socket {
        path,
        identity,
        listener: listener.into(),
    });
    Ok(sockets.collect())
}
