//! TUN devices (`Documentation/networking/tuntap.rst`).
#![expect(unsafe_code, reason = "an ioctl that takes an address")]

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;

use crate::names::LinkName;

const DEVICE: &str = "/dev/net/tun";
// The kernel defines these requests for `int`, but reads them by their own rules.
const TUNSETIFF: libc::Ioctl = 0x4004_54ca;
const TUNSETPERSIST: libc::Ioctl = 0x4004_54cb;
const TUNSETOFFLOAD: libc::Ioctl = 0x4004_54d0;
const TUNSETVNETHDRSZ: libc::Ioctl = 0x4004_54d8;
const TUNSETVNETLE: libc::Ioctl = 0x4004_54dc;
/// `struct virtio_net_hdr_v1_hash_tunnel`, which begins like the shorter ones.
const HEADER: libc::c_int = 24;
/// `TUN_F_CSUM`, `TUN_F_TSO4` and `TUN_F_TSO6`.
const OFFLOADS: libc::c_ulong = 0x01 | 0x02 | 0x04;
/// `TUN_F_UDP_TUNNEL_GSO`, since Linux 6.17: before, the kernel cuts packets in tunnels apart itself.
const TUNNEL_OFFLOADS: libc::c_ulong = 0x80;

/// Opens a queue of a device for Ethernet frames, which is created if it does not exist, and remains when
/// all queues are closed. Reading and writing does not block. Each packet begins with a header that
/// describes its segments.
pub(crate) fn open_queue(name: &LinkName) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    let queue = options.custom_flags(libc::O_NONBLOCK).open(DEVICE)?;
    // SAFETY: all zeroes is a valid request.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    // A link name is shorter than the field, whose rest is zero.
    for (place, byte) in request.ifr_name.iter_mut().zip(name.as_str().bytes()) {
        *place = libc::c_char::from_ne_bytes([byte]);
    }
    let flags = libc::IFF_TAP | libc::IFF_NO_PI | libc::IFF_MULTI_QUEUE | libc::IFF_VNET_HDR;
    request.ifr_ifru.ifru_flags = libc::c_short::try_from(flags).unwrap_or(0);
    let request = std::ptr::from_mut(&mut request);
    // SAFETY: `TUNSETIFF` reads and writes one `ifreq`.
    check(unsafe { libc::ioctl(queue.as_raw_fd(), TUNSETIFF, request) })?;
    // SAFETY: `TUNSETPERSIST` takes a number.
    check(unsafe { libc::ioctl(queue.as_raw_fd(), TUNSETPERSIST, 1) })?;
    for (request, value) in [(TUNSETVNETHDRSZ, HEADER), (TUNSETVNETLE, 1)] {
        // SAFETY: both read one `int`.
        check(unsafe { libc::ioctl(queue.as_raw_fd(), request, &raw const value) })?;
    }
    let offload = |flags: libc::c_ulong| {
        // SAFETY: `TUNSETOFFLOAD` takes a number.
        check(unsafe { libc::ioctl(queue.as_raw_fd(), TUNSETOFFLOAD, flags) })
    };
    offload(OFFLOADS | TUNNEL_OFFLOADS).or_else(|_| offload(OFFLOADS))?;
    Ok(queue)
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(())
    }
}
