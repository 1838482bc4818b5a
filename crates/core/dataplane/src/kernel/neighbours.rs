//! Tells the machines on a link about an address, and asks them about it: ARP (RFC 5227) and neighbour discovery
//! (RFC 4861, RFC 4862).
#![expect(unsafe_code, reason = "rustix has no addresses of packet sockets")]

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use abi::{Mac, protocol};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, recv, send, socket_with};

const PROBES: usize = 3;
const PROBE_TIMEOUT: Duration = Duration::from_millis(150);

const ARP: u16 = 0x0806;
const ARP_REPLY: [u8; 2] = [0, 2];
const IPV6: u16 = 0x86dd;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
/// The flag of an advertisement that replaces a cached link-layer address.
const OVERRIDE: u8 = 0x20;

/// Sends a gratuitous ARP request or an unsolicited advertisement on the interface with this index and address.
pub(crate) fn announce((index, mac): (u32, Mac), address: IpAddr) -> io::Result<()> {
    let frame = match address {
        IpAddr::V4(address) => arp(mac, address, address),
        IpAddr::V6(address) => {
            let head = [ADVERTISEMENT, 0, 0, 0, OVERRIDE, 0, 0, 0];
            let message = [&head[..], &address.octets(), &[2, 1], &mac].concat();
            icmp(
                mac,
                address,
                Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1),
                message,
            )
        }
    };
    send(open(index, 0)?, &frame, rustix::net::SendFlags::DONTWAIT)?;
    Ok(())
}

/// Asks who has an address, without a source that others would cache. Blocks for up to half a second.
/// Answers from `own` do not count: each interface of a node answers ARP for all its addresses.
pub(crate) fn probe(
    (index, mac): (u32, Mac),
    address: IpAddr,
    own: &[Mac],
) -> io::Result<Option<Mac>> {
    ask((index, mac), (None, address), |frame| {
        owner(frame, address).filter(|it| !own.contains(it))
    })
}

/// Whether a neighbour hears this interface, and replies to it. Blocks for up to half a second.
/// A question without a `source` makes a machine that is just configuring the address give it up.
pub(crate) fn answers(
    (index, mac): (u32, Mac),
    source: Option<IpAddr>,
    address: IpAddr,
) -> io::Result<bool> {
    let reply = ask((index, mac), (source, address), |frame| {
        let is_reply = address.is_ipv6() || frame.get(20..22)? == ARP_REPLY;
        owner(frame, address).filter(|_| is_reply && frame.starts_with(&mac))
    });
    Ok(reply?.is_some())
}

/// Asks for an address until `read` accepts a frame.
fn ask(
    (index, mac): (u32, Mac),
    (source, address): (Option<IpAddr>, IpAddr),
    read: impl Fn(&[u8]) -> Option<Mac>,
) -> io::Result<Option<Mac>> {
    let (kind, frame) = match (source, address) {
        (Some(IpAddr::V4(source)), IpAddr::V4(address)) => (ARP, arp(mac, source, address)),
        (_, IpAddr::V4(address)) => (ARP, arp(mac, Ipv4Addr::UNSPECIFIED, address)),
        (Some(IpAddr::V6(source)), IpAddr::V6(address)) => {
            (IPV6, solicitation(mac, source, address))
        }
        (_, IpAddr::V6(address)) => (IPV6, solicitation(mac, Ipv6Addr::UNSPECIFIED, address)),
    };
    let socket = open(index, kind)?;
    set_socket_timeout(&socket, Timeout::Recv, Some(PROBE_TIMEOUT))?;
    let mut answer = [0; 128];
    for _ in 0..PROBES {
        send(&socket, &frame, rustix::net::SendFlags::DONTWAIT)?;
        let sent = Instant::now();
        while sent.elapsed() < PROBE_TIMEOUT {
            let length = recv(&socket, &mut answer, RecvFlags::empty()).map_or(0, |it| it.0);
            if let Some(owner) = read(&answer[..length]) {
                return Ok(Some(owner));
            }
        }
    }
    Ok(None)
}

/// The sender of a frame that claims an address.
fn owner(frame: &[u8], address: IpAddr) -> Option<Mac> {
    let is_claim = match address {
        IpAddr::V4(address) => frame.get(28..32)? == address.octets(),
        IpAddr::V6(address) => {
            frame.get(62..78)? == address.octets()
                && (frame[20], frame[54]) == (protocol::ICMPV6, ADVERTISEMENT)
        }
    };
    frame[6..].first_chunk().copied().filter(|_| is_claim)
}

fn arp(mac: Mac, sender: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    const REQUEST: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 1];
    let ethernet = [&[0xff; 6][..], &mac, &ARP.to_be_bytes()].concat();
    let ends = [&mac[..], &sender.octets(), &[0; 6], &target.octets()].concat();
    [&ethernet[..], &REQUEST, &ends].concat()
}

fn solicitation(mac: Mac, source: Ipv6Addr, target: Ipv6Addr) -> Vec<u8> {
    let [.., high, low] = target.segments();
    let group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00 | high, low);
    let mut message = [&[SOLICITATION, 0, 0, 0, 0, 0, 0, 0][..], &target.octets()].concat();
    if !source.is_unspecified() {
        // The option with the source's link-layer address.
        message.extend([1, 1].into_iter().chain(mac));
    }
    icmp(mac, source, group, message)
}

/// A frame with a message of neighbour discovery to a group.
fn icmp(mac: Mac, source: Ipv6Addr, group: Ipv6Addr, mut message: Vec<u8>) -> Vec<u8> {
    let length = u8::try_from(message.len()).expect("these messages are short");
    let ends = [source.octets(), group.octets()].concat();
    let summed = [&ends[..], &[0, length, 0, protocol::ICMPV6], &message].concat();
    let words = summed.chunks_exact(2);
    let sum = words.map(|it| u32::from(u16::from_be_bytes([it[0], it[1]])));
    let sum = !abi::checksum::fold(sum.sum());
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    let ethernet = [&[0x33; 2], &group.octets()[12..], &mac, &IPV6.to_be_bytes()].concat();
    let header = [0x60, 0, 0, 0, 0, length, protocol::ICMPV6, 255];
    [&ethernet[..], &header, &ends, &message].concat()
}

/// A packet socket on an interface that receives the frames of one type; none for 0.
pub(crate) fn open(index: u32, kind: u16) -> io::Result<OwnedFd> {
    const LENGTH: libc::socklen_t = 20;
    const _: () = assert!(size_of::<libc::sockaddr_ll>() == 20);
    let socket = socket_with(
        AddressFamily::PACKET,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        None,
    )?;
    let address = libc::sockaddr_ll {
        sll_family: AddressFamily::PACKET.as_raw(),
        sll_protocol: kind.to_be(),
        sll_ifindex: index.cast_signed(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    // SAFETY: `address` has that length and outlives the call, which copies it.
    let result = unsafe {
        libc::bind(
            socket.as_raw_fd(),
            std::ptr::from_ref(&address).cast(),
            LENGTH,
        )
    };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(socket)
}
