//! The sinks: two sockets that get the packets which the host's firewall has admitted (`ebpf/src/mesh/firewall/sink.rs`).
//!
//! They exist only while a process has them open. Each netd replaces those of its predecessor.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd};

use abi::Inquiry;
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, listen, socket_with, sockopt};

use super::maps::FirewallMaps;
use super::object::Programs;
use super::pins::{self, PinError, Pins};
use super::sys;
use super::table::TableError;

/// No published port answers there, so the sinks take a number from none.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 12);
/// `BPF_SK_LOOKUP` of `enum bpf_attach_type`.
const SK_LOOKUP: u32 = 36;
/// The pin of the link.
const LINK: &str = "select_sink";

/// The programs of the sinks.
#[derive(Debug)]
pub(super) struct SinkPrograms {
    pub(super) select: OwnedFd,
    pub(super) tcp: OwnedFd,
    pub(super) udp: OwnedFd,
}

/// The sinks cannot be set up; those of an earlier netd go on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SinkError {
    #[error("open the sockets through which the host's firewall is asked")]
    Socket(#[source] io::Error),
    #[error("attach select_sink to the node's network namespace")]
    Attach(#[source] io::Error),
    #[error(transparent)]
    Pin(#[from] PinError),
    #[error(transparent)]
    Table(#[from] TableError),
}

/// The sinks in use.
#[derive(Debug)]
pub(crate) struct Sinks {
    sockets: [OwnedFd; 2],
    link: OwnedFd,
}

impl Sinks {
    /// Opens new sinks in the thread's network namespace, and puts them in use without a gap.
    pub(crate) fn open(programs: &Programs, maps: &FirewallMaps) -> Result<Self, SinkError> {
        let own = &programs.sinks;
        let tcp = socket(SocketType::STREAM, &own.tcp).map_err(SinkError::Socket)?;
        listen(&tcp, 1).map_err(|error| SinkError::Socket(error.into()))?;
        let udp = socket(SocketType::DGRAM, &own.udp).map_err(SinkError::Socket)?;
        let link = File::open("/proc/thread-self/ns/net").and_then(|namespace| {
            sys::link_create_at(own.select.as_fd(), namespace.as_fd(), SK_LOOKUP)
        });
        let link = link.map_err(SinkError::Attach)?;
        let (path, new) = (
            programs.pins().root().join(LINK),
            programs.pins().root().join("new_sink"),
        );
        pins::remove(&new)?;
        sys::object_pin(link.as_fd(), &new)
            .and_then(|()| fs::rename(&new, &path))
            .map_err(|source| PinError::new("pin", &path, source))?;
        maps.sinks.put(&Inquiry::UDP_SINK, &udp.as_raw_fd())?;
        maps.sinks.put(&Inquiry::TCP_SINK, &tcp.as_raw_fd())?;
        Ok(Self {
            sockets: [tcp, udp],
            link,
        })
    }

    pub(crate) fn sockets(&self) -> [BorrowedFd<'_>; 2] {
        self.sockets.each_ref().map(OwnedFd::as_fd)
    }

    /// Recreates the link's pin if another program has deleted it; returns whether it was missing.
    pub(crate) fn restore_pin(&self, pins: &Pins) -> Result<bool, PinError> {
        pins.restore(&pins.root().join(LINK), &self.link)
    }
}

/// One socket serves both families, unless the kernel runs without IPv6.
fn socket(kind: SocketType, filter: &OwnedFd) -> io::Result<OwnedFd> {
    let open = |family| socket_with(family, kind, SocketFlags::CLOEXEC, None);
    let (socket, address) = match open(AddressFamily::INET6) {
        Err(Errno::AFNOSUPPORT) => (open(AddressFamily::INET)?, ADDRESS.into()),
        socket => {
            let socket = socket?;
            sockopt::set_ipv6_v6only(&socket, false)?;
            (socket, ADDRESS.to_ipv6_mapped().into())
        }
    };
    // The loopback interface may be down.
    sockopt::set_ip_freebind(&socket, true)?;
    sys::attach_filter(socket.as_fd(), filter.as_fd())?;
    bind(&socket, &SocketAddr::new(address, 0))?;
    Ok(socket)
}
