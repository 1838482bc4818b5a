//! UDP sockets of the tunnel, one per worker on the same port.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd};

use nix::errno::Errno;
use nix::sys::socket::sockopt::{RcvBufForce, SndBufForce, UdpGroSegment};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn6, recvmsg, sendmsg, setsockopt,
};
use socket2::{Domain, Protocol, Socket, Type};

use crate::batch::Batch;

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
        // The kernel gives all packets of a peer to the same socket.
        socket.set_reuse_port(true)?;
        socket.set_nonblocking(true)?;
        // Without the privilege the system's limits hold, and without GRO packets come one by one.
        let _ = setsockopt(&socket, RcvBufForce, &QUEUE);
        let _ = setsockopt(&socket, SndBufForce, &QUEUE);
        let _ = setsockopt(&socket, UdpGroSegment, &true);
        socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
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

    /// Sends all packets of a batch; returns how many the kernel refused.
    pub(crate) fn send_batch(&self, batch: &Batch) -> usize {
        let Some((bytes, segment, to)) = batch.content() else {
            return 0;
        };
        if segment < bytes.len() {
            let Ok(size) = u16::try_from(segment) else {
                return 1;
            };
            let control = [ControlMessage::UdpGsoSegments(&size)];
            let address = SockaddrIn6::from(mapped(to));
            let (fd, data) = (self.socket.as_raw_fd(), [IoSlice::new(bytes)]);
            match sendmsg(fd, &data, &control, MsgFlags::empty(), Some(&address)) {
                Ok(_) => return 0,
                // The interface to this peer computes no checksums, or its path has a smaller MTU.
                Err(Errno::EIO | Errno::EINVAL | Errno::EOPNOTSUPP) => {}
                Err(_) => return bytes.len().div_ceil(segment),
            }
        }
        let packets = bytes.chunks(segment.max(1));
        packets.filter(|it| self.send(it, to).is_err()).count()
    }

    /// Receives packets of one peer; `None` if there are none.
    pub(crate) fn receive(&self, buffer: &mut [u8]) -> io::Result<Option<Received>> {
        let mut control = nix::cmsg_space!(i32);
        let mut data = [IoSliceMut::new(buffer)];
        let fd = self.socket.as_raw_fd();
        let flags = MsgFlags::empty();
        let message = match recvmsg::<SockaddrIn6>(fd, &mut data, Some(&mut control), flags) {
            Ok(message) => message,
            Err(Errno::EAGAIN) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let mut segment = message.bytes;
        for message in message.cmsgs()? {
            if let ControlMessageOwned::UdpGroSegments(size) = message {
                segment = usize::try_from(size).unwrap_or(segment);
            }
        }
        let from = message.address.map(SocketAddrV6::from);
        Ok(from.map(|from| Received {
            length: message.bytes,
            segment,
            from: canonical(from),
        }))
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
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_batch_arrives_as_the_packets_that_it_has() {
        let [a, b] = [(); 2].map(|()| TunnelSocket::bind(0).unwrap());
        let port = b.socket.local_addr().unwrap().port();
        let to = SocketAddr::from(([127, 0, 0, 1], port));
        let mut batch = Batch::new();
        for (number, length) in [(1, 50), (2, 50), (3, 20)] {
            batch.room()[..length].fill(number);
            batch.add(length, to, |_| unreachable!("they fit"));
        }
        batch.flush(|batch| assert_eq!(a.send_batch(batch), 0));
        let mut buffer = vec![0; 65_536];
        let mut all = Vec::new();
        while all.len() < 3 {
            let Some(received) = b.receive(&mut buffer).unwrap() else {
                sleep(Duration::from_millis(1));
                continue;
            };
            let source = a.socket.local_addr().unwrap().port();
            assert_eq!(received.from, SocketAddr::from(([127, 0, 0, 1], source)));
            let packets = buffer[..received.length].chunks(received.segment);
            all.extend(packets.map(|it| (it[0], it.len())));
        }
        assert_eq!(all, [(1, 50), (2, 50), (3, 20)]);
    }
}
