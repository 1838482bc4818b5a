//! Socket hooks: translate connections to VIPs and published ports at connect(2) or sendmsg(2), so
//! that their packets need no translation.
//!
//! They run for every socket of the host, and first look up the socket's network namespace; sockets
//! in other namespaces are not changed. Connections that cannot be translated here are translated
//! per packet.
//!
//! Packet programs may interrupt a hook on the same CPU, so hooks use none of their per-CPU slots.

pub(crate) mod bind;
pub(crate) mod connect;
mod dial;
mod frontend;
pub(crate) mod peer_name;
pub(crate) mod receive;
pub(crate) mod release;
mod resolver;
pub(crate) mod send;
pub(crate) mod traffic;
mod translation;

use abi::{DropReason, Netns, SocketRole};
use aya_ebpf::helpers::generated::bpf_set_retval;

pub(crate) use self::dial::Dial;
use crate::{
    drops,
    maps::{NETNS, ROLES},
    trace,
};

/// Allows the system call.
const ALLOW: i32 = 1;
/// Fails the system call.
const REFUSE: i32 = 0;

/// `ECONNREFUSED` of asm-generic/errno.h.
const CONNECTION_REFUSED: i32 = 111;
/// `EADDRINUSE` of asm-generic/errno.h.
const ADDRESS_IN_USE: i32 = 98;

/// The socket's namespace, if it is known and the protocol is TCP or UDP.
#[inline(always)]
fn balanced(dial: Dial) -> Option<&'static Netns> {
    let netns = netns(dial)?;
    dial.is_balanced().then_some(netns)
}

/// Allows or refuses a connect or sendmsg.
#[inline(always)]
fn answer(dial: Dial, decided: Result<(), DropReason>) -> i32 {
    match decided {
        Ok(()) => ALLOW,
        Err(reason) => {
            trace::record_refused_dial(reason, dial);
            refuse(dial, reason, CONNECTION_REFUSED)
        }
    }
}

/// The entry of the socket's namespace; `None` for other namespaces.
#[inline(always)]
fn netns(dial: Dial) -> Option<&'static Netns> {
    let netns = NETNS.get_ptr(dial.netns_cookie())?;
    // SAFETY: the pointer came from the map during this run. A value that user space replaces at the
    // same moment may be read half old, half new: each network of either is one of the namespace's.
    Some(unsafe { &*netns })
}

/// The socket's role, which begins as all zero; `None` if the socket's memory limit is reached.
#[inline(always)]
fn role(dial: Dial) -> Option<&'static mut SocketRole> {
    // SAFETY: the context is that of this run, and so is its socket.
    let role = unsafe { ROLES.get_or_insert_ptr_mut(&dial.context(), None) };
    // SAFETY: what belongs to a socket outlives the run, and the kernel holds the socket's lock.
    unsafe { role.as_mut() }
}

/// Fails the system call with `error`, and counts it.
#[inline(always)]
fn refuse(dial: Dial, reason: DropReason, error: i32) -> i32 {
    drops::count_dial(reason, &dial.header());
    // SAFETY: takes a number and returns one.
    unsafe { bpf_set_retval(-error) };
    REFUSE
}
