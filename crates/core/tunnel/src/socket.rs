//! UDP sockets of the tunnel, one per worker on the same port.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd};

use nix::errno::Errno;
use nix::sys::socket::sockopt::{RcvBufForce, SndBufForce, UdpGroSegment};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, MultiHeaders, RecvMsg, SockaddrIn6, recvmmsg,
    sendmsg, setsockopt,
};
use rustix::net::addr::SocketAddrArg as _;
use rustix::net::{MMsgHdr, SendAncillaryBuffer, SendFlags, sendmmsg};
use socket2::{Domain, Protocol, Socket, Type};

use crate::batch::{Batch, Run};

/// Queues of the socket in octets: some milliseconds at 10 Gb/s.
const QUEUE: usize = 4 << 20;

/// A socket for both address families.
#[derive(Debug)]
pub(crate) struct TunnelSocket {
    socket: UdpSocket,
}

/// Received packets of one peer.
pub(crate) struct Received {
    pub(crate) length: usize,
    /// The length of each packet but the last.
    pub(crate) segment: usize,
    pub(crate) from: SocketAddr,
}

impl TunnelSocket {
    pub(crate) fn bind(port: u16) -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV6, Type::DGRAM, Some(Protocol::UDP))?;
        socket.set_only_v6(false)?;
        // The kernel gives all packets of a peer to the same socket. With this option it may also pick a port that is in use.
        socket.set_reuse_port(port != 0)?;
        socket.set_nonblocking(true)?;
        // Without the privilege the system's limits hold, and without GRO packets come one by one.
        let _ = setsockopt(&socket, RcvBufForce, &QUEUE);
        let _ = setsockopt(&socket, SndBufForce, &QUEUE);
        let _ = setsockopt(&socket, UdpGroSegment, &true);
        socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
        socket.set_reuse_port(true)?;
        Ok(Self {
            socket: socket.into(),
        })
    }

    #[cfg(test)]
    pub(crate) fn port(&self) -> io::Result<u16> {
        Ok(self.socket.local_addr()?.port())
    }

    pub(crate) fn send(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        self.socket.send_to(packet, mapped(to)).map(drop)
    }

    /// Sends all packets of a batch in their order; returns how many the kernel refused.
    pub(crate) fn send_batch(&self, batch: &Batch) -> usize {
        let send = |runs: &[Run]| match runs {
            [run] if run.is_single() => usize::from(self.send(batch.bytes(run), run.to).is_err()),
            [run] => self.send_segmented(batch.bytes(run), run),
            singles => {
                let packets = singles.iter().map(|it| (batch.bytes(it), it.to));
                self.send_each(&packets.collect::<Vec<_>>())
            }
        };
        let runs = batch.runs();
        let parts = runs.chunk_by(|one, next| one.is_single() && next.is_single());
        parts.map(send).sum()
    }

    fn send_segmented(&self, bytes: &[u8], run: &Run) -> usize {
        let size = u16::try_from(run.segment).unwrap_or(u16::MAX);
        let control = [ControlMessage::UdpGsoSegments(&size)];
        let address = SockaddrIn6::from(mapped(run.to));
        let (fd, data) = (self.socket.as_raw_fd(), [IoSlice::new(bytes)]);
        let packets = bytes.chunks(run.segment);
        match sendmsg(fd, &data, &control, MsgFlags::empty(), Some(&address)) {
            Ok(_) => 0,
            // The interface to this peer computes no checksums, or its path has a smaller MTU: `EMSGSIZE` since Linux 6.14.
            Err(Errno::EIO | Errno::EINVAL | Errno::EOPNOTSUPP | Errno::EMSGSIZE) => {
                self.send_each(&packets.map(|it| (it, run.to)).collect::<Vec<_>>())
            }
            Err(_) => packets.len(),
        }
    }

    fn send_each(&self, packets: &[(&[u8], SocketAddr)]) -> usize {
        let parts = packets
            .iter()
            .map(|(bytes, to)| (mapped(*to).as_any(), [IoSlice::new(bytes)]));
        let parts: Vec<_> = parts.collect();
        let mut controls: Vec<_> = parts
            .iter()
            .map(|_| SendAncillaryBuffer::default())
            .collect();
        let messages = parts.iter().zip(&mut controls);
        let mut messages: Vec<_> = messages
            .map(|((to, data), control)| MMsgHdr::new_with_addr(to, data, control))
            .collect();
        let (mut done, mut refused) = (0, 0);
        while done < messages.len() {
            // The call ends before a packet that the kernel refuses, and fails if that is the first.
            match sendmmsg(&self.socket, &mut messages[done..], SendFlags::empty()) {
                Ok(count) => done += count,
                Err(_) => (done, refused) = (done + 1, refused + 1),
            }
        }
        refused
    }

    /// Receives packets into the first buffers, those of one peer into each; none if none are waiting.
    pub(crate) fn receive(&self, buffers: &mut [Vec<u8>]) -> io::Result<Vec<Received>> {
        // The kernel overwrites their lengths, so they cannot be used again.
        let mut headers = MultiHeaders::preallocate(buffers.len(), Some(nix::cmsg_space!(i32)));
        let mut data: Vec<_> = buffers.iter_mut().map(|it| [IoSliceMut::new(it)]).collect();
        let (fd, flags) = (self.socket.as_raw_fd(), MsgFlags::empty());
        match recvmmsg(fd, &mut headers, &mut data, flags, None) {
            Ok(messages) => messages.map(|it| Received::of(&it)).collect(),
            Err(Errno::EAGAIN) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }
}

impl Received {
    fn of(message: &RecvMsg<'_, '_, SockaddrIn6>) -> io::Result<Self> {
        let mut segment = message.bytes;
        for message in message.cmsgs()? {
            if let ControlMessageOwned::UdpGroSegments(size) = message {
                segment = usize::try_from(size).unwrap_or(segment);
            }
        }
        Ok(Self {
            length: message.bytes,
            segment,
            from: canonical(message.address.ok_or(Errno::EDESTADDRREQ)?.into()),
        })
    }
}

impl AsFd for TunnelSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// The address on a socket of IPv6.
fn mapped(address: SocketAddr) -> SocketAddrV6 {
    match address {
        SocketAddr::V4(v4) => SocketAddrV6::new(v4.ip().to_ipv6_mapped(), v4.port(), 0, 0),
        SocketAddr::V6(v6) => v6,
    }
}

fn canonical(address: SocketAddrV6) -> SocketAddr {
    match address.ip().to_canonical() {
        IpAddr::V4(v4) => SocketAddr::from((v4, address.port())),
        IpAddr::V6(_) => address.into(),
    }
}

#[cfg(test)]
mod tests {
    use std::thread::sleep;
    use std::time::{Duration, Instant};

    use super::*;

    /// Sends packets of these lengths, and checks that they arrive in order. Port 0 is refused.
    fn pass(from: &TunnelSocket, lengths: &[usize]) {
        let other = TunnelSocket::bind(0).unwrap();
        let to = SocketAddr::from((Ipv6Addr::LOCALHOST, other.port().unwrap()));
        let mut batch = Batch::new();
        batch.add(9, SocketAddr::new(to.ip(), 0), |_| unreachable!("it fits"));
        for (length, number) in lengths.iter().zip(0..) {
            batch.room()[..*length].fill(number);
            batch.add(*length, to, |_| unreachable!("they fit"));
        }
        batch.flush(|batch| assert_eq!(from.send_batch(batch), 1));
        let mut buffers = vec![vec![0; 65_536]; 2];
        let mut all = Vec::new();
        let deadline = Instant::now() + Duration::from_secs(30);
        while all.len() < lengths.len() && Instant::now() < deadline {
            for (received, buffer) in other.receive(&mut buffers).unwrap().iter().zip(&buffers) {
                assert_eq!(received.from.port(), from.port().unwrap());
                let packets = buffer[..received.length].chunks(received.segment);
                all.extend(packets.map(|it| (it.len(), it[0])));
            }
            sleep(Duration::from_millis(1));
        }
        assert_eq!(all, lengths.iter().copied().zip(0..).collect::<Vec<_>>());
    }

    #[test]
    fn a_batch_arrives_as_the_packets_that_it_has() {
        pass(&TunnelSocket::bind(0).unwrap(), &[10, 30, 50, 50, 20, 60]);
    }
}
