//! Lists connections, and closes sockets connected to removed backends or forbidden peers (sock_diag(7)).
//!
//! TCP sockets are listed together with their entries in a map of socket-local storage
//! (`INET_DIAG_REQ_SK_BPF_STORAGES`), which selects those that the socket hooks have translated.
//! For UDP, the kernel omits that storage (`inet_sk_diag_fill` of net/ipv4/inet_diag.c), so those
//! sockets are matched by cookie. `SOCK_DESTROY` then closes each socket: blocked calls return
//! `ECONNABORTED`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr as Place};
use std::os::fd::{AsFd, AsRawFd};

use abi::{SocketTranslation, TrafficCount, protocol};
use rtnetlink::sys::{Socket, SocketAddr, protocols::NETLINK_SOCK_DIAG};

use super::bpf::read_plain;

/// From linux/sock_diag.h, linux/inet_diag.h and linux/bpf.h.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;
const INET_DIAG_INFO: u16 = 2;
const INET_DIAG_REQ_SK_BPF_STORAGES: u16 = 2;
const INET_DIAG_SK_BPF_STORAGES: u16 = 20;
const SK_DIAG_BPF_STORAGE_REQ_MAP_FD: u16 = 1;
const SK_DIAG_BPF_STORAGE: u16 = 1;
const SK_DIAG_BPF_STORAGE_MAP_VALUE: u16 = 3;

/// Lengths of `struct nlmsghdr`, `inet_diag_req_v2`, `inet_diag_sockid` and `inet_diag_msg`.
const HEADER: usize = 16;
const REQUEST: usize = 56;
const ID: usize = 48;
const MESSAGE: usize = 72;

/// States of TCP, from include/net/tcp_states.h.
const ESTABLISHED: u8 = 1;
const SYN_SENT: u8 = 2;
const SYN_RECV: u8 = 3;
const FIN_WAIT1: u8 = 4;
const FIN_WAIT2: u8 = 5;
const TIME_WAIT: u8 = 6;
const CLOSE: u8 = 7;
const CLOSE_WAIT: u8 = 8;
const LISTEN: u8 = 10;

/// The sockets that a request is about.
#[derive(Clone, Copy)]
struct Kind {
    family: i32,
    protocol: u8,
    /// Whether `struct tcp_info` is wanted, which sockets in `TIME_WAIT` do not have.
    has_info: bool,
}

/// A socket's identity: `struct inet_diag_sockid`.
type Id = [u8; ID];

/// Closes the TCP sockets of the calling thread's namespace whose translated destination, stored in
/// `connected`, matches `is_stale`; returns their number.
///
/// # Errors
/// The kernel rejects the request: it may have been built without `CONFIG_INET_DIAG_DESTROY`.
pub(crate) fn close_tcp_sockets(
    connected: &impl AsFd,
    is_stale: impl Fn(&SocketTranslation) -> bool,
) -> io::Result<usize> {
    let map = connected.as_fd().as_raw_fd().to_ne_bytes();
    let storages = attribute(SK_DIAG_BPF_STORAGE_REQ_MAP_FD, &map);
    let wanted = attribute(INET_DIAG_REQ_SK_BPF_STORAGES, &storages);
    close_matching(protocol::TCP, &wanted, |body| {
        read_connected(body).is_some_and(|translation| is_stale(&translation))
    })
}

/// A TCP connection of a namespace.
pub(crate) struct Established {
    pub(crate) local: Place,
    pub(crate) remote: Place,
    /// Whether the other end has opened it.
    pub(crate) is_accepted: bool,
}

/// Resets the TCP connections of the calling thread's namespace that match; returns their number.
///
/// # Errors
/// As [`close_tcp_sockets`].
pub(crate) fn close_connections(is_meant: impl Fn(&Established) -> bool) -> io::Result<usize> {
    let mut directions = Directions::new();
    each_tcp_socket(|body| directions.add(body))?;
    close_matching(protocol::TCP, &[], |body| {
        read_ends(body).is_some_and(|(state, local, remote)| {
            ![LISTEN, TIME_WAIT].contains(&state) && is_meant(&directions.connection(local, remote))
        })
    })
}

/// The TCP connections of the calling thread's namespace after their handshake, with their counters.
///
/// # Errors
/// The kernel rejects the request.
pub(crate) fn connections() -> io::Result<Vec<(Established, TrafficCount)>> {
    let (mut directions, mut all) = (Directions::new(), Vec::new());
    each_tcp_socket(|body| {
        directions.add(body);
        let ends =
            read_ends(body).filter(|it| ![SYN_SENT, SYN_RECV, CLOSE, LISTEN].contains(&it.0));
        all.extend(ends.zip(read_count(body)));
    })?;
    let all = all.into_iter();
    let all = all.map(|((_, local, remote), count)| (directions.connection(local, remote), count));
    Ok(all.collect())
}

/// Tells accepted connections from a namespace's own, which no field does: by listeners, else by counters, else by ports.
struct Directions {
    /// The addresses of listening sockets; `None` for a wildcard.
    bound: BTreeSet<(Option<IpAddr>, u16)>,
    /// The results of [`read_is_accepted`], by the local and the remote end.
    counted: BTreeMap<(Place, Place), bool>,
    /// The lowest port that the namespace gives to its own connections.
    first_ephemeral: u16,
}

impl Directions {
    fn new() -> Self {
        let range = super::sysctl::read("net/ipv4/ip_local_port_range")
            .ok()
            .flatten();
        let first = range.and_then(|it| it.split_whitespace().next()?.parse().ok());
        Self {
            bound: BTreeSet::new(),
            counted: BTreeMap::new(),
            first_ephemeral: first.unwrap_or(0),
        }
    }

    fn add(&mut self, body: &[u8]) {
        match read_ends(body) {
            Some((LISTEN, local, _)) => {
                let address = Some(local.ip()).filter(|it| !it.is_unspecified());
                self.bound.insert((address, local.port()));
            }
            Some((_, local, remote)) => self
                .counted
                .extend(read_is_accepted(body).map(|it| ((local, remote), it))),
            None => {}
        }
    }

    fn connection(&self, local: Place, remote: Place) -> Established {
        let has = |address| self.bound.contains(&(address, local.port()));
        let has_listened = self.counted.get(&(local, remote)).copied().unwrap_or(
            local.port() < self.first_ephemeral && remote.port() >= abi::ReplyKey::FIRST_EPHEMERAL,
        );
        Established {
            local,
            remote,
            is_accepted: has(None) || has(Some(local.ip())) || has_listened,
        }
    }
}

fn each_tcp_socket(mut visit: impl FnMut(&[u8])) -> io::Result<()> {
    let socket = open()?;
    for family in [libc::AF_INET, libc::AF_INET6] {
        let kind = Kind {
            family,
            protocol: protocol::TCP,
            has_info: true,
        };
        list(&socket, kind, &[], |body| {
            visit(body);
            false
        })?;
    }
    Ok(())
}

fn open() -> io::Result<Socket> {
    let mut socket = Socket::new(NETLINK_SOCK_DIAG)?;
    socket.bind_auto()?;
    socket.connect(&SocketAddr::new(0, 0))?;
    Ok(socket)
}

fn close_matching(
    protocol: u8,
    wanted: &[u8],
    is_stale: impl Fn(&[u8]) -> bool,
) -> io::Result<usize> {
    let socket = open()?;
    let mut ended = 0;
    for family in [libc::AF_INET, libc::AF_INET6] {
        let kind = Kind {
            family,
            protocol,
            has_info: false,
        };
        for id in list(&socket, kind, wanted, &is_stale)? {
            let request = message(SOCK_DESTROY, libc::NLM_F_ACK, &request(kind, &id));
            socket.send(&request, 0)?;
            match read_ack(&socket) {
                Ok(()) => ended += 1,
                // The socket was closed meanwhile.
                Err(error) if error.raw_os_error() == Some(libc::ENOENT) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(ended)
}

/// Lists matching sockets, requesting the attributes in `wanted`.
fn list(
    socket: &Socket,
    kind: Kind,
    wanted: &[u8],
    mut is_stale: impl FnMut(&[u8]) -> bool,
) -> io::Result<Vec<Id>> {
    let mut body = request(kind, &[0; ID]);
    body.extend(wanted);
    socket.send(&message(SOCK_DIAG_BY_FAMILY, libc::NLM_F_DUMP, &body), 0)?;
    let mut over = Vec::new();
    loop {
        let (datagram, _) = socket.recv_from_full()?;
        let mut rest = &datagram[..];
        while let Some((number, body, next)) = split(rest) {
            match i32::from(number) {
                libc::NLMSG_DONE => return Ok(over),
                libc::NLMSG_ERROR => return result(body).map(|()| over),
                _ if is_stale(body) => over.extend(read_id(body)),
                _ => {}
            }
            rest = next;
        }
    }
}

fn read_ack(socket: &Socket) -> io::Result<()> {
    let (datagram, _) = socket.recv_from_full()?;
    let (_, body, _) =
        split(&datagram).ok_or_else(|| io::Error::other("an answer without a header"))?;
    result(body)
}

/// `struct inet_diag_req_v2`: all sockets of a kind, or the one with this identity.
fn request(kind: Kind, id: &Id) -> Vec<u8> {
    let family = u8::try_from(kind.family).unwrap_or(0);
    let extensions = u8::from(kind.has_info) << (INET_DIAG_INFO - 1);
    let mut body = vec![family, kind.protocol, extensions, 0];
    let left_out = u32::from(kind.has_info) << TIME_WAIT;
    body.extend((!left_out).to_ne_bytes());
    body.extend(id);
    debug_assert_eq!(body.len(), REQUEST);
    body
}

fn message(number: u16, flags: libc::c_int, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(HEADER + body.len()).unwrap_or(u32::MAX);
    let flags = u16::try_from(libc::NLM_F_REQUEST | flags).unwrap_or(0);
    let mut bytes = length.to_ne_bytes().to_vec();
    bytes.extend(number.to_ne_bytes());
    bytes.extend(flags.to_ne_bytes());
    bytes.extend([0; 8]);
    bytes.extend(body);
    bytes
}

/// An attribute whose value has a length that needs no padding.
fn attribute(number: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).unwrap_or(u16::MAX);
    let mut bytes = length.to_ne_bytes().to_vec();
    bytes.extend(number.to_ne_bytes());
    bytes.extend(value);
    bytes
}

/// Splits off the first message: its type, its body, and the rest.
fn split(bytes: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let length = usize::try_from(u32::from_ne_bytes(*bytes.first_chunk()?)).ok()?;
    let number = u16::from_ne_bytes(*bytes.get(4..)?.first_chunk()?);
    let body = bytes.get(HEADER..length)?;
    let next = bytes.get(length.next_multiple_of(4)..);
    Some((number, body, next.unwrap_or_default()))
}

/// The error number at the beginning of `struct nlmsgerr`.
fn result(body: &[u8]) -> io::Result<()> {
    match body.first_chunk().map(|bytes| i32::from_ne_bytes(*bytes)) {
        Some(0) => Ok(()),
        Some(error) => Err(io::Error::from_raw_os_error(-error)),
        None => Err(io::Error::other("an answer without an error number")),
    }
}

/// The socket identity in a `struct inet_diag_msg`.
fn read_id(body: &[u8]) -> Option<Id> {
    body.get(4..4 + ID)?.first_chunk().copied()
}

/// The state, the local and the remote end in a `struct inet_diag_msg`.
fn read_ends(body: &[u8]) -> Option<(u8, Place, Place)> {
    let (&[family, state], id) = (body.first_chunk()?, read_id(body)?);
    let end = |port: usize, address: usize| {
        let address = match i32::from(family) {
            libc::AF_INET => IpAddr::from(*id[address..].first_chunk::<4>()?),
            _ => IpAddr::from(*id[address..].first_chunk::<16>()?).to_canonical(),
        };
        Some(Place::new(
            address,
            u16::from_be_bytes(*id[port..].first_chunk()?),
        ))
    };
    Some((state, end(0, 4)?, end(2, 20)?))
}

/// The counters in the `struct tcp_info` after a `struct inet_diag_msg`.
fn read_count(body: &[u8]) -> Option<TrafficCount> {
    let info = find(body.get(MESSAGE..)?, INET_DIAG_INFO)?;
    let short = |at: usize| Some(u32::from_ne_bytes(*info.get(at..)?.first_chunk()?).into());
    let long = |at: usize| Some(u64::from_ne_bytes(*info.get(at..)?.first_chunk()?));
    Some(TrafficCount {
        connections: 1,
        failures: 0,
        sent: long(120)?,
        received: long(128)?,
        retransmissions: short(100)?,
        rtt_us: short(68)?,
    })
}

/// Whether a connection has been accepted, if its counters add up: `tcpi_bytes_acked` includes the SYN only on the side
/// that has connected. A segment that the host has dropped counts as sent twice.
fn read_is_accepted(body: &[u8]) -> Option<bool> {
    let short = |bytes: &[u8], at: usize| {
        Some(i128::from(u32::from_ne_bytes(
            *bytes.get(at..)?.first_chunk()?,
        )))
    };
    let info = find(body.get(MESSAGE..)?, INET_DIAG_INFO)?;
    let long = |at: usize| {
        Some(i128::from(u64::from_ne_bytes(
            *info.get(at..)?.first_chunk()?,
        )))
    };
    let (acked, sent, repeated) = (long(120)?, long(200)?, long(208)?);
    let (queued, unsent) = (short(body, 60)?, short(info, 144)?);
    let fin = match *body.get(1)? {
        SYN_SENT => return Some(false),
        ESTABLISHED | CLOSE_WAIT => 0,
        FIN_WAIT1 | FIN_WAIT2 if unsent == 0 => 1,
        _ => return None,
    };
    match acked + (queued - unsent) - (sent - repeated) - fin {
        0 => Some(true),
        1 => Some(false),
        _ => None,
    }
}

/// The translated destination, from the attributes after a `struct inet_diag_msg`; `None` for a
/// socket that was not translated.
fn read_connected(body: &[u8]) -> Option<SocketTranslation> {
    let storages = find(body.get(MESSAGE..)?, INET_DIAG_SK_BPF_STORAGES)?;
    let storage = find(storages, SK_DIAG_BPF_STORAGE)?;
    let value = find(storage, SK_DIAG_BPF_STORAGE_MAP_VALUE)?;
    let translation: SocketTranslation = read_plain(value.get(..size_of::<SocketTranslation>())?)?;
    (translation.backend != 0).then_some(translation)
}

/// The value of an attribute.
fn find(mut bytes: &[u8], wanted: u16) -> Option<&[u8]> {
    const NESTED: u16 = 1 << 15;
    loop {
        let length = usize::from(u16::from_ne_bytes(*bytes.first_chunk()?));
        let number = u16::from_ne_bytes(*bytes.get(2..)?.first_chunk()?);
        let value = bytes.get(4..length)?;
        if number & !NESTED == wanted {
            return Some(value);
        }
        bytes = bytes.get(length.next_multiple_of(4)..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_show_the_direction_once_the_listener_is_closed() {
        let directions = Directions {
            bound: BTreeSet::new(),
            counted: BTreeMap::new(),
            first_ephemeral: 32768,
        };
        let is_accepted = |local, remote| {
            let [local, remote] = [local, remote].map(|it| Place::from(([10, 0, 0, 2], it)));
            directions.connection(local, remote).is_accepted
        };
        assert!(is_accepted(6100, 40000));
        assert!(!is_accepted(40000, 50000) && !is_accepted(665, 2049));
    }

    #[test]
    fn counters_show_the_direction_whatever_the_ports_and_the_traffic() {
        use std::io::Write as _;
        use std::net::{Shutdown, TcpListener, TcpStream};

        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let server = listener.accept().unwrap().0;
        drop(listener);
        let check = || {
            let is_right = |all: Vec<(Established, TrafficCount)>| {
                [(&client, false), (&server, true)]
                    .iter()
                    .all(|(socket, is_accepted)| {
                        let ends = (socket.local_addr().unwrap(), socket.peer_addr().unwrap());
                        let mut all = all.iter().map(|it| &it.0);
                        all.any(|it| {
                            (it.local, it.remote) == ends && it.is_accepted == *is_accepted
                        })
                    })
            };
            // A dump may miss a socket while others come and go.
            assert!((0..20).any(|_| is_right(connections().unwrap())));
        };
        check();
        // Until the window is closed, and the queue is full.
        client.set_nonblocking(true).unwrap();
        while (&client).write(&[0; 4096]).is_ok() {}
        (&server).write_all(b"reply").unwrap();
        check();
        server.shutdown(Shutdown::Write).unwrap();
        check();
    }

    #[test]
    fn malformed_netlink_messages_are_skipped() {
        let inner = attribute(7, &[1, 2, 3, 4]);
        let bytes = [attribute(3, &[0; 8]), attribute(9 | 1 << 15, &inner)].concat();
        assert_eq!(find(find(&bytes, 9).unwrap(), 7), Some(&[1, 2, 3, 4][..]));
        assert_eq!(find(&bytes, 5), None);
        for end in 0..bytes.len() {
            assert_eq!(find(&bytes[..end], 9), None, "{end} bytes");
        }
        assert_eq!(find(&[0; 8], 9), None);
        let message = message(3, 0, &[5; 4]);
        assert_eq!(split(&message), Some((3, &[5; 4][..], &[][..])));
        assert_eq!(split(&message[..19]), None);
        assert_eq!(read_connected(&[0; 71]), None);
    }
}
