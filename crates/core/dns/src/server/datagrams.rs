//! UDP queries, in batches: system calls dominate the cost of a query.

use std::cell::RefCell;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::AsRawFd as _;
use std::rc::{Rc, Weak};
use std::time::Duration;

use crate::{Channel, LARGEST_DATAGRAM};
use nix::sys::socket::{MsgFlags, MultiHeaders, SockaddrIn, recvmmsg, sendmmsg};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::task;
use tokio::time::sleep;

use super::client::{Client, Reply};
use super::counts::Loss;

/// How many queries of a task are answered before it is another one's turn.
const BATCH: usize = 32;
/// How long nothing is read after the kernel has refused to.
const REST: Duration = Duration::from_millis(100);

/// Room for one batch; all tasks use it in turn.
pub(super) struct Batch {
    room: Vec<[u8; LARGEST_DATAGRAM as usize]>,
    heard: MultiHeaders<SockaddrIn>,
    told: MultiHeaders<SockaddrIn>,
}

impl Batch {
    pub(super) fn new() -> Self {
        Self {
            room: vec![[0; LARGEST_DATAGRAM as usize]; BATCH],
            heard: MultiHeaders::preallocate(BATCH, None),
            told: MultiHeaders::preallocate(BATCH, None),
        }
    }
}

/// Answers a task's datagrams.
pub(super) async fn serve(socket: UdpSocket, client: &Rc<Client>, batch: &RefCell<Batch>) {
    let socket = Rc::new(socket);
    loop {
        let turn = || turn(&socket, client, &mut batch.borrow_mut());
        match socket.async_io(Interest::READABLE, turn).await {
            Ok(()) => task::yield_now().await,
            // The kernel is short of memory: it will not stay so.
            Err(_) => sleep(REST).await,
        }
    }
}

/// Answers one batch. `WouldBlock` means that no query is waiting.
fn turn(socket: &Rc<UdpSocket>, client: &Rc<Client>, batch: &mut Batch) -> io::Result<()> {
    let mut room: Vec<_> = batch
        .room
        .iter_mut()
        .map(|it| [IoSliceMut::new(it)])
        .collect();
    let heard = recvmmsg(
        socket.as_raw_fd(),
        &mut batch.heard,
        room.iter_mut(),
        MsgFlags::MSG_DONTWAIT,
        None,
    )?;
    let (mut count, mut replies, mut askers) = (0, Vec::new(), Vec::new());
    for message in heard {
        count += 1;
        let query = message.iovs().next().unwrap_or_default();
        let Some(asker) = message.address else {
            continue;
        };
        match client.answer(query, Channel::Datagram) {
            Reply::Bytes(reply) => {
                replies.push(reply);
                askers.push(Some(asker));
            }
            Reply::Later => {
                let errand = forward(
                    Rc::downgrade(socket),
                    Rc::clone(client),
                    query.into(),
                    asker,
                );
                task::spawn_local(errand);
            }
            Reply::None => {}
        }
    }
    if !replies.is_empty() {
        let sent = send(socket, &mut batch.told, &replies, &askers);
        (sent..replies.len()).for_each(|_| client.context.counters.loss(Loss::Unsent));
    }
    if count < BATCH {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    Ok(())
}

/// Sends each reply to its asker; returns how many the kernel has taken.
fn send(
    socket: &UdpSocket,
    headers: &mut MultiHeaders<SockaddrIn>,
    replies: &[Vec<u8>],
    askers: &[Option<SockaddrIn>],
) -> usize {
    let slices: Vec<_> = replies.iter().map(|it| [IoSlice::new(it)]).collect();
    let (socket, flags) = (socket.as_raw_fd(), MsgFlags::MSG_DONTWAIT);
    let sent = sendmmsg(socket, headers, &slices, askers, [], flags);
    sent.map_or(0, Iterator::count)
}

/// Answers when others have; by then the task may be gone, and its socket with it.
async fn forward(socket: Weak<UdpSocket>, client: Rc<Client>, query: Box<[u8]>, asker: SockaddrIn) {
    let reply = client.forward(&query, Channel::Datagram).await;
    if let (Some(reply), Some(socket)) = (reply, socket.upgrade())
        && socket
            .try_send_to(&reply, std::net::SocketAddrV4::from(asker).into())
            .is_err()
    {
        client.context.counters.loss(Loss::Unsent);
    }
}
