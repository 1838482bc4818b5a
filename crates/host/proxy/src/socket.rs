//! The options of TCP sockets.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::net::sockopt;

use crate::limits;

/// Sends without delay, and lets the kernel notice a peer that has vanished. A listener passes this on to its connections.
pub(crate) fn configure(socket: impl AsFd) -> io::Result<()> {
    let timeout_ms = u32::try_from(limits::STALL.as_millis()).unwrap_or(u32::MAX);
    sockopt::set_tcp_nodelay(&socket, true)?;
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, limits::STALL)?;
    sockopt::set_tcp_keepintvl(&socket, limits::STALL / 4)?;
    // It also decides when unanswered probes end the connection, so it is longer than the time until the first.
    Ok(sockopt::set_tcp_user_timeout(&socket, timeout_ms * 2)?)
}

/// Makes the close a reset. An HTTP/1.0 client would take an orderly one for the end of the answer.
pub(crate) fn reset_on_close(socket: impl AsFd) {
    let _ = sockopt::set_socket_linger(socket, Some(Duration::ZERO));
}
