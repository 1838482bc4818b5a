//! The eBPF programs of netd: one module per hook, and one per packet operation.
//!
//! Programs on interfaces return `Result<Verdict, DropReason>`, which only [`action`] turns into
//! the kernel's action. Dropped and rejected packets and refused sockets are counted and sampled.
//! Nothing here allocates, logs or loops without a bound.
#![no_std]
#![no_main]
#![feature(core_intrinsics)]
#![expect(internal_features, reason = "atomic read-modify-write; see `atomic`")]

mod action;
mod answer;
mod atomic;
mod balance;
mod deliver;
mod direct;
mod drops;
mod encapsulation;
mod flows;
mod fragments;
mod from_overlay;
mod from_task;
mod from_uplink;
mod global;
mod icmp;
mod link;
mod loads;
mod maps;
mod masquerade;
mod mesh;
mod multicast;
mod node;
mod recent;
mod rewrite;
mod route;
mod shares;
mod size;
mod skb;
mod socket;
mod test_run;
mod to_task;
mod trace;
mod vip;

use abi::{Observer, protocol};
use aya_ebpf::{
    EbpfContext as _,
    macros::{cgroup_sock, cgroup_sock_addr, classifier, sk_lookup, sock_ops, socket_filter},
    programs::{
        SkBuffContext, SkLookupContext, SockAddrContext, SockContext, SockOpsContext, TcContext,
    },
};

use crate::{skb::Skb, socket::Dial};

/// Ingress of the host side of a task's veth: packets sent by the task.
#[classifier]
pub(crate) fn from_task(context: TcContext) -> i32 {
    action::run(Skb::new(&context), Observer::FromTask, from_task::run)
}

/// Egress of the host side of a gateway attachment: packets from the node's stack to the task.
#[classifier]
pub(crate) fn to_task(context: TcContext) -> i32 {
    action::run(Skb::new(&context), Observer::ToTask, to_task::run)
}

/// Ingress of the VXLAN device: packets from other nodes.
#[classifier]
pub(crate) fn from_overlay(context: TcContext) -> i32 {
    action::run(Skb::new(&context), Observer::FromOverlay, from_overlay::run)
}

/// Ingress of an uplink: packets from outside, and encapsulated ones from other nodes.
#[classifier]
pub(crate) fn from_uplink(context: TcContext) -> i32 {
    from_uplink::receive(Skb::new(&context))
}

/// As [`from_uplink`], on an interface without Ethernet header.
#[classifier]
pub(crate) fn from_uplink_ip(context: TcContext) -> i32 {
    from_uplink::receive_l3(Skb::new(&context))
}

/// [`from_overlay`] for test runs, which cannot set tunnel metadata. Never attached.
#[classifier]
pub(crate) fn from_overlay_test(context: TcContext) -> i32 {
    action::run(Skb::new(&context), Observer::FromOverlay, test_run::run)
}

/// Applies corrections from user space to `LOADS`, in a test run. Never attached.
#[classifier]
pub(crate) fn correct(context: TcContext) -> i32 {
    loads::correct(&context)
}

/// connect(2) to an IPv4 address.
#[cgroup_sock_addr(connect4)]
pub(crate) fn connect4(context: SockAddrContext) -> i32 {
    socket::connect::run(Dial::v4(&context))
}

/// connect(2) to an IPv6 address, possibly IPv4-mapped.
#[cgroup_sock_addr(connect6)]
pub(crate) fn connect6(context: SockAddrContext) -> i32 {
    socket::connect::run(Dial::v6(&context))
}

/// sendmsg(2) with an IPv4 destination.
#[cgroup_sock_addr(sendmsg4)]
pub(crate) fn sendmsg4(context: SockAddrContext) -> i32 {
    socket::send::run(Dial::v4(&context))
}

/// sendmsg(2) with an IPv6 destination, possibly IPv4-mapped.
#[cgroup_sock_addr(sendmsg6)]
pub(crate) fn sendmsg6(context: SockAddrContext) -> i32 {
    socket::send::run(Dial::v6(&context))
}

/// recvmsg(2): the IPv4 source address of a datagram.
#[cgroup_sock_addr(recvmsg4)]
pub(crate) fn recvmsg4(context: SockAddrContext) -> i32 {
    socket::receive::run(Dial::v4(&context))
}

/// recvmsg(2): the IPv6 source address of a datagram, possibly IPv4-mapped.
#[cgroup_sock_addr(recvmsg6)]
pub(crate) fn recvmsg6(context: SockAddrContext) -> i32 {
    socket::receive::run(Dial::v6(&context))
}

/// getpeername(2) of an IPv4 socket.
#[cgroup_sock_addr(getpeername4)]
pub(crate) fn getpeername4(context: SockAddrContext) -> i32 {
    socket::peer_name::run(Dial::v4(&context))
}

/// getpeername(2) of an IPv6 socket, possibly with an IPv4-mapped address.
#[cgroup_sock_addr(getpeername6)]
pub(crate) fn getpeername6(context: SockAddrContext) -> i32 {
    socket::peer_name::run(Dial::v6(&context))
}

/// bind(2) to an IPv4 address.
#[cgroup_sock_addr(bind4)]
pub(crate) fn bind4(context: SockAddrContext) -> i32 {
    socket::bind::run(Dial::v4(&context))
}

/// bind(2) to an IPv6 address.
#[cgroup_sock_addr(bind6)]
pub(crate) fn bind6(context: SockAddrContext) -> i32 {
    socket::bind::run(Dial::v6(&context))
}

/// Release of a socket.
#[cgroup_sock(sock_release)]
pub(crate) fn sock_release(context: SockContext) -> i32 {
    socket::release::run(&context)
}

/// Events of TCP sockets.
#[sock_ops]
pub(crate) fn count_traffic(context: SockOpsContext) -> u32 {
    socket::traffic::run(&context)
}

/// The look-up of a listening socket in the node's namespace.
#[sk_lookup]
pub(crate) fn select_sink(context: SkLookupContext) -> u32 {
    mesh::firewall::sink::select(&context)
}

/// The filter of the TCP sink, which keeps no byte.
#[socket_filter]
pub(crate) fn tcp_sink(context: SkBuffContext) -> i64 {
    mesh::firewall::sink::admit(context.as_ptr().cast(), protocol::TCP);
    0
}

/// The filter of the UDP sink, which keeps no byte.
#[socket_filter]
pub(crate) fn udp_sink(context: SkBuffContext) -> i64 {
    mesh::firewall::sink::admit(context.as_ptr().cast(), protocol::UDP);
    0
}

/// Encapsulates and decapsulates a frame, to test that the kernel supports it. Never attached.
#[classifier]
pub(crate) fn carrier_probe(context: TcContext) -> i32 {
    encapsulation::probe::run(Skb::new(&context))
}

/// License the kernel reads: GPL-only helpers need one that it takes for GPL-compatible.
// SAFETY: the section is read by the loader alone and no other symbol is placed in it.
#[unsafe(link_section = "license")]
// SAFETY: no other symbol of the object has this name.
#[unsafe(no_mangle)]
static LICENSE: [u8; 4] = *b"GPL\0";

#[panic_handler]
fn panic(_info: &core::panic::PanicInfo<'_>) -> ! {
    loop {}
}
